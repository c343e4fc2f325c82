//! The cluster's replicated state: a pure fold over the records of its journal.

use super::event_log::EventLog;
use super::label::Label;
use super::members::Members;
use super::placement::Placement;
use super::record::{ClusterRecord, DEFAULT_PRIORITY, DesiredState, StudyId};
use super::user::User;
use crate::ids::{NodeId, Timestamp};
use crate::record::Record;
use crate::study::{Contradiction, Phase, Study};
use std::collections::BTreeMap;
use std::mem::{Discriminant, discriminant};
use thiserror::Error;

/// A study's entry in the [`Catalog`].
#[derive(Debug, Clone, PartialEq)]
pub struct CatalogEntry {
    /// The study's state after all its records.
    pub study: Study,
    /// When it was created.
    pub created: Timestamp,
    /// The time of its last record, apart from its cleaning.
    pub updated: Timestamp,
    /// Number of its records.
    pub records: u64,
    /// Its share of the slots is proportional to this.
    pub priority: u32,
    /// The desired state that users requested.
    pub wanted: DesiredState,
    /// User-supplied metadata.
    pub label: Label,
    /// Its record count when it last paused or ended; 0 if it never did.
    pub rested: u64,
    /// The phase it entered then, and its number of committed units.
    last_stop: Option<(Discriminant<Phase>, u64)>,
    /// Its record count at the last webhook notification.
    pub told: u64,
    /// Which nodes hold its partitions.
    pub placement: Placement,
}

/// The state of a cluster, derived from its journal.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Catalog {
    /// Excludes removed studies. Their ids are not reused.
    studies: BTreeMap<StudyId, CatalogEntry>,
    next_study: StudyId,
    event_log: EventLog,
    members: Members,
    users: BTreeMap<String, User>,
}

/// A record that cannot follow the records before it.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CatalogError {
    /// The record does not fit its study.
    #[error("{study}: {contradiction}")]
    Study { study: StudyId, contradiction: Contradiction },
    /// The study does not exist. Study ids increase, and a study's first record is its creation.
    #[error("a record of {0}, which does not exist")]
    Unknown(StudyId),
}

impl Catalog {
    /// Applies the next record.
    ///
    /// # Errors
    /// Fails if the record contradicts earlier ones. The catalog is then unchanged.
    pub fn apply(&mut self, record: &ClusterRecord) -> Result<(), CatalogError> {
        match record {
            ClusterRecord::Bootstrapped { cluster, voters, after } => {
                self.members.bootstrap(*cluster, *voters, *after);
            }
            ClusterRecord::NodeNamed { node, name, at } => {
                self.members.set_name(*node, name.clone(), *at);
            }
            ClusterRecord::MembersOrdered(order) => self.members.apply(*order),
            // Compaction may have dropped the records of removed studies, so ids can have gaps.
            ClusterRecord::Study { study: id, entry } => match &entry.record {
                Record::StudyCreated(creation) if *id >= self.next_study => {
                    let study = Study::new((**creation).clone());
                    let listed = CatalogEntry {
                        study,
                        created: entry.at,
                        updated: entry.at,
                        records: 1,
                        priority: DEFAULT_PRIORITY,
                        wanted: DesiredState::Running,
                        label: Label::default(),
                        rested: 0,
                        last_stop: None,
                        told: 0,
                        placement: Placement::new(),
                    };
                    self.studies.insert(*id, listed);
                    self.next_study = StudyId(id.0 + 1);
                }
                _ => {
                    let listed = self.entry_mut(*id)?;
                    let applied = listed.study.apply(entry);
                    applied.map_err(|contradiction| CatalogError::Study {
                        study: *id,
                        contradiction,
                    })?;
                    listed.records += 1;
                    if entry.record != Record::StudyCleaned {
                        listed.updated = entry.at;
                    }
                    let is_stopped = listed.study.phase != Phase::Running;
                    let stop = Some((discriminant(&listed.study.phase), listed.study.commits));
                    // A reopened study may end again at once in the same state. That is not a new
                    // stop.
                    if is_stopped && listed.last_stop != stop {
                        (listed.last_stop, listed.rested) = (stop, listed.records);
                    }
                }
            },
            ClusterRecord::Placed { study, placement } => {
                self.entry_mut(*study)?.placement.clone_from(placement);
            }
            ClusterRecord::Prioritised { study, priority } => {
                self.entry_mut(*study)?.priority = *priority;
            }
            ClusterRecord::StateRequested { study, wanted } => {
                self.entry_mut(*study)?.wanted = *wanted
            }
            ClusterRecord::Labelled { study, label } => {
                self.entry_mut(*study)?.label.clone_from(label);
            }
            ClusterRecord::Notified { study, records } => self.entry_mut(*study)?.told = *records,
            ClusterRecord::Removed { study } => {
                self.studies.remove(study);
                self.next_study = self.next_study.max(StudyId(study.0 + 1));
            }
            ClusterRecord::Logged(entry) => self.event_log.add(entry.clone()),
            ClusterRecord::UserSet { name, user: Some(user) } => {
                self.users.insert(name.clone(), *user);
            }
            ClusterRecord::UserSet { name, user: None } => drop(self.users.remove(name)),
        }
        Ok(())
    }

    fn entry_mut(&mut self, id: StudyId) -> Result<&mut CatalogEntry, CatalogError> {
        self.studies.get_mut(&id).ok_or(CatalogError::Unknown(id))
    }

    /// Frees most of the memory of a study that has ended. See [`Study::is_unloaded`].
    pub fn unload(&mut self, id: StudyId) {
        self.studies.entry(id).and_modify(|listed| listed.study.unload());
    }

    /// Undoes [`Catalog::unload`], with the result of replaying the study's records.
    pub fn reload(&mut self, id: StudyId, study: Study) {
        self.studies.entry(id).and_modify(|listed| listed.study = study);
    }

    /// The id of the next study.
    pub fn next_study(&self) -> StudyId {
        self.next_study
    }

    /// The event log.
    pub fn event_log(&self) -> &EventLog {
        &self.event_log
    }

    /// All studies that were not removed, ordered by id.
    pub fn studies(&self) -> impl Iterator<Item = (StudyId, &CatalogEntry)> {
        self.studies.iter().map(|(id, listed)| (*id, listed))
    }

    /// The study with this id.
    pub fn study(&self, id: StudyId) -> Option<&CatalogEntry> {
        self.studies.get(&id)
    }

    /// The study with this name.
    pub fn study_by_name(&self, name: &str) -> Option<(StudyId, &CatalogEntry)> {
        self.studies().find(|(_, listed)| listed.study.creation.spec.name == name)
    }

    /// The name of a node, if the journal has recorded it.
    pub fn node_name(&self, node: NodeId) -> Option<&str> {
        self.members.get(node).map(|named| named.name.as_str())
    }

    /// The dashboard's user accounts, by name.
    pub fn users(&self) -> &BTreeMap<String, User> {
        &self.users
    }

    /// The cluster's membership.
    pub fn members(&self) -> &Members {
        &self.members
    }
}
