//! The records of format 1, frozen, and their conversion. Only ids, digests and hyperparameter
//! values are shared with today's types.

use super::creation::Creation;
use super::file::JournalKind;
use crate::journal_of;
use serde::Deserialize;
use std::collections::BTreeMap;
use wallaby_core::cluster::{self, StudyId};
use wallaby_core::ids::{
    Digest, Epoch, Fence, NodeId, PartitionId, SlotId, Term, Timestamp, TrialId,
};
use wallaby_core::models::FAMILY;
use wallaby_core::stored::FORMAT_1_CLASS;
use wallaby_core::trouble::Others;
use wallaby_core::value::{Config, Value};
use wallaby_core::{record, unit};

pub(super) type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The only node of a run folder.
const LOCAL_NODE: NodeId = NodeId(1);

/// Converts the records of one journal, in order.
#[derive(Default)]
pub(super) struct Converter {
    /// The model family of each study: format 1 did not repeat it in a trial's configuration.
    families: BTreeMap<StudyId, String>,
}

impl Converter {
    /// The encoded records that replace one of format 1.
    pub(super) fn convert(&mut self, bytes: &[u8], kind: JournalKind) -> Result<Vec<Vec<u8>>> {
        let body = bytes.get(2..).ok_or("too short")?;
        let mut old = match kind {
            JournalKind::Run => ClusterRecord::Study(StudyId(0), postcard::from_bytes(body)?),
            JournalKind::Node => postcard::from_bytes(body)?,
        };
        match &mut old {
            ClusterRecord::Study(study, Entry(_, Record::StudyCreated(creation))) => {
                self.families.insert(*study, creation.family.clone());
            }
            ClusterRecord::Study(study, Entry(_, Record::TrialProposed(_, config))) => {
                let family = self.families.get(study).cloned();
                config.extend(family.map(|name| (FAMILY.to_owned(), Value::Text(name))));
            }
            _ => {}
        }
        Ok(match (old.convert()?, kind) {
            (cluster::ClusterRecord::Study { entry, .. }, JournalKind::Run) => {
                journal_of(&[entry], LOCAL_NODE)
            }
            (record, _) => vec![record.encode()],
        })
    }
}

/// Declares an enum of format 1 whose variants all still exist, by name, in `$today`.
macro_rules! renumbered {
    ($name:ident => $today:ty { $($variant:ident $(($field:ident: $type:ty))?),* }) => {
        #[derive(Deserialize)]
        enum $name { $($variant $(($type))?),* }

        impl From<$name> for $today {
            fn from(old: $name) -> Self {
                match old { $($name::$variant $(($field))? => Self::$variant $(($field.into()))?),* }
            }
        }
    };
}
pub(super) use renumbered;

renumbered!(Wanted => cluster::DesiredState { Running, Paused, Cancelled });
renumbered!(Step => unit::UnitStep { Train(partition: PartitionId), Validate });
renumbered!(Decision => record::Decision { Continue, Stop });
renumbered!(End => record::TrialEnd { Completed, Stopped, OutOfBudget, Failed(why: Failure), Cancelled });
renumbered!(Conclusion => record::Conclusion { TrialsSpent, WallClockSpent, Cancelled });
renumbered!(Pause => record::Pause {
    Requested, StorageFull(why: String), DataLost(why: String), StorageBroken(why: String)
});

#[derive(Deserialize)]
enum ClusterRecord {
    NodeNamed(NodeId, String),
    Study(StudyId, Entry),
    Placed(StudyId, Vec<Vec<NodeId>>),
    Prioritised(StudyId, u32),
    Wanted(StudyId, Wanted),
    Removed(StudyId),
}

impl ClusterRecord {
    fn convert(self) -> Result<cluster::ClusterRecord> {
        use cluster::ClusterRecord as New;
        Ok(match self {
            Self::NodeNamed(node, name) => New::NodeNamed { node, name, at: Timestamp(0) },
            Self::Study(study, entry) => New::Study { study, entry: entry.convert()? },
            Self::Placed(study, placement) => New::Placed { study, placement },
            Self::Prioritised(study, priority) => New::Prioritised { study, priority },
            Self::Wanted(study, wanted) => New::StateRequested { study, wanted: wanted.into() },
            Self::Removed(study) => New::Removed { study },
        })
    }
}

#[derive(Deserialize)]
struct Entry(Timestamp, Record);

#[derive(Deserialize)]
enum Record {
    StudyCreated(Box<Creation>),
    TermBegan(Term, #[expect(dead_code, reason = "replaced by FORMAT_1_CLASS")] Digest),
    TrialProposed(TrialId, Config),
    UnitCommitted(Unit, Fence, SlotId, Timestamp, (Digest, u64, unit::Metrics, u64)),
    EpochDecided(TrialId, Epoch, Decision),
    UnitFailed(Unit, Fence, SlotId, Failure),
    TrialRolledBack(TrialId, Epoch, u32),
    TrialEnded(TrialId, End),
    StudyPaused(Pause),
    StudyResumed,
    StudyEnded(Conclusion),
}

impl Entry {
    fn convert(self) -> Result<record::JournalEntry> {
        use record::Record as New;
        let record = match self.1 {
            Record::StudyCreated(creation) => New::StudyCreated(Box::new(creation.convert()?)),
            Record::TermBegan(term, _) => {
                New::TermBegan { term, numerics: FORMAT_1_CLASS, rules: None }
            }
            Record::TrialProposed(trial, config) => {
                New::TrialProposed { trial, config, from: None, origin: None, leg: None }
            }
            Record::UnitCommitted(unit, fence, slot, started, (state, bytes, metrics, millis)) => {
                let (unit, output) = (
                    unit.into(),
                    unit::UnitOutput { state, bytes, metrics, millis, program: None },
                );
                New::UnitCommitted(record::Commit {
                    unit,
                    fence,
                    slot,
                    started,
                    output,
                    numerics: None,
                })
            }
            Record::EpochDecided(trial, epoch, decision) => {
                New::EpochDecided { trial, epoch, decision: decision.into(), leg: None }
            }
            Record::UnitFailed(unit, fence, slot, failure) => {
                let unit = unit.into();
                let failure = failure.into();
                New::UnitFailed {
                    unit,
                    fence,
                    slot,
                    failure,
                    others: Others::default(),
                    annotations: None,
                }
            }
            Record::TrialRolledBack(trial, epoch, visited) => {
                New::TrialRolledBack { trial, epoch, visited, snapshot: None }
            }
            Record::TrialEnded(trial, end) => New::TrialEnded { trial, end: end.into() },
            Record::StudyPaused(cause) => New::StudyPaused { cause: cause.into() },
            Record::StudyResumed => New::StudyResumed,
            Record::StudyEnded(cause) => New::StudyEnded { cause: cause.into() },
        };
        Ok(record::JournalEntry { at: self.0, record })
    }
}

#[derive(Deserialize)]
struct Unit(TrialId, Epoch, Step);

impl From<Unit> for unit::Unit {
    fn from(Unit(trial, epoch, step): Unit) -> Self {
        Self { trial, epoch, step: step.into() }
    }
}

#[derive(Deserialize)]
enum Failure {
    Diverged(String),
    Refused(String),
    Panicked(String),
    TrainerLost,
    StorageFull(String),
    StateUnusable(Digest, String),
    StorageBroken(String),
    DataUnusable(String),
}

impl From<Failure> for unit::Failure {
    fn from(old: Failure) -> Self {
        match old {
            Failure::Diverged(reason) => Self::Diverged(reason),
            Failure::Refused(reason) => Self::Refused(reason),
            Failure::Panicked(reason) => Self::Panicked(reason),
            Failure::TrainerLost => Self::TrainerLost,
            Failure::StorageFull(reason) => Self::StorageFull(reason),
            Failure::StateUnusable(state, detail) => Self::StateUnusable { state, detail },
            Failure::StorageBroken(reason) => Self::StorageBroken(reason),
            Failure::DataUnusable(reason) => Self::DataUnusable(reason),
        }
    }
}
