//! Recently read studies, kept up to date record by record, so that a server replays a journal once.

use super::Service;
use crate::api::requests::StudyRef;
use crate::api::roles::Operation;
use crate::error::Error;
use crate::report::html::{self, Timeline};
use crate::run::folder::{FolderError, LABEL, RunFolder};
use crate::run::overview::{Overview, runs_in, state_and_progress};
use crate::run::recorded::RecordedStudy;
use crate::run::tail::{self, TailReader};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Instant, SystemTime};
use wallaby_actors::cluster::api_types::{StudyInfo, StudyPhase};
use wallaby_core::cluster::label::Label;
use wallaby_core::record::JournalEntry;

const STUDIES_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Cache {
    /// With the time of the last access.
    studies: Mutex<BTreeMap<StudyRef, (Instant, CacheEntry)>>,
    overviews: Mutex<BTreeMap<PathBuf, (Version, Overview)>>,
}

/// Concurrent readers of a study wait for the one that loads it.
type CacheEntry = Arc<Mutex<Option<Snapshot>>>;

/// A study replayed from its records, of which only the first and the last are kept.
pub(super) struct Snapshot {
    pub(super) recorded: RecordedStudy,
    pub(super) timeline: Timeline,
    pub(super) records: u64,
    /// As of the last full read.
    pub(super) version: Version,
    pub(super) tail: TailReader,
}

impl Snapshot {
    pub(super) fn new(mut recorded: RecordedStudy, version: Version) -> Self {
        let timeline = Timeline::from_entries(&recorded.entries);
        let records = recorded.entries.len() as u64;
        recorded.forget_entries();
        // A journal that could not be copied was read under its lock, which others need.
        recorded.lock = None;
        Self { recorded, timeline, records, version, tail: TailReader::default() }
    }

    pub(super) fn extend(&mut self, entries: Vec<JournalEntry>) -> Result<(), Error> {
        for entry in entries {
            self.records += 1;
            self.timeline.add(&entry);
            self.recorded.apply(entry)?;
        }
        Ok(())
    }
}

/// A cheap token that changes whenever a study does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Version {
    Run { journal: Option<SystemTime>, others: [Option<SystemTime>; 3], process: Option<String> },
    Cluster { id: u64, records: u64, settings: (StudyPhase, Label, u32), causes: Vec<String> },
}

impl Version {
    pub(super) fn of_run(folder: &RunFolder) -> Self {
        let modified =
            |path: PathBuf| path.metadata().and_then(|metadata| metadata.modified()).ok();
        let process = match folder.lock_shared() {
            Err(FolderError::InUse { process, .. }) => Some(process),
            _ => None,
        };
        let others = [tail::FILE, html::FILE, LABEL].map(|name| modified(folder.join(name)));
        Self::Run { journal: modified(folder.journal()), others, process }
    }

    /// The process that has locked the run.
    pub(super) fn process(&self) -> Option<&str> {
        let Self::Run { process, .. } = self else { return None };
        process.as_deref()
    }

    pub(super) fn has_same_journal(&self, other: &Self) -> bool {
        matches!((self, other), (Self::Run { journal, .. }, Self::Run { journal: theirs, .. })
            if journal == theirs && self.process() == other.process())
    }

    /// False if the study was deleted, and another one took its name.
    pub(super) fn is_same_study(&self, other: &Self) -> bool {
        matches!((self, other), (Self::Cluster { id, .. }, Self::Cluster { id: theirs, .. }) if id == theirs)
    }
}

impl From<&StudyInfo> for Version {
    fn from(study: &StudyInfo) -> Self {
        let settings = (study.phase, study.label.clone(), study.priority);
        let causes = study.causes.iter().map(|cause| cause.cause.clone()).collect();
        Self::Cluster { id: study.id, records: study.records, settings, causes }
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Cache {
    fn entry(&self, study: &StudyRef) -> CacheEntry {
        let mut studies = locked(&self.studies);
        let slot = studies.remove(study).map(|(_, slot)| slot).unwrap_or_default();
        studies.insert(study.clone(), (Instant::now(), Arc::clone(&slot)));
        while studies.len() > STUDIES_MAX {
            let unused = studies.iter().filter(|(_, (_, slot))| Arc::strong_count(slot) == 1);
            let oldest = unused.min_by_key(|(_, (accessed, _))| *accessed);
            let Some(oldest) = oldest.map(|(study, _)| study.clone()) else { break };
            studies.remove(&oldest);
        }
        slot
    }

    pub(super) fn contains(&self, study: &StudyRef) -> bool {
        locked(&self.studies).contains_key(study)
    }
}

impl Service {
    /// Authorises, and computes something from the study as it is now.
    pub(super) fn view<T>(
        &self,
        operation: Operation,
        study: &StudyRef,
        compute: impl FnOnce(&Snapshot) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let handle = self.open(operation, study)?;
        let slot = self.cache.entry(study);
        let mut snapshot = locked(&slot);
        handle.refresh(&mut snapshot)?;
        compute(snapshot.as_ref().expect("a refresh that succeeds leaves a snapshot"))
    }

    /// The runs in a folder. One that has not changed is not read again.
    pub(super) fn overviews(&self, runs: &Path, archived: bool) -> Result<Vec<Overview>, Error> {
        let mut known = locked(&self.cache.overviews);
        let runs = runs_in(runs)?.into_iter().filter(|run| archived || !run.label().archived);
        let overview = |folder: RunFolder| {
            let path = folder.path().to_owned();
            let version = Version::of_run(&folder);
            if let Some((_, overview)) = known.get(&path).filter(|(last, _)| *last == version) {
                return Some(overview.clone());
            }
            let study = StudyRef::Local(path.clone());
            let overview = Overview::read_with(folder, |_| {
                self.view(Operation::ListStudies, &study, |snapshot| {
                    Ok(state_and_progress(&snapshot.recorded))
                })
            })?;
            known.insert(path, (version, overview.clone()));
            Some(overview)
        };
        Ok(runs.filter_map(overview).collect())
    }

    /// The version of a study. Asynchronous, since every open page polls it.
    pub(crate) async fn version(&self, study: &StudyRef) -> Result<Version, Error> {
        let handle = self.open(Operation::FollowStudy, study)?;
        handle.version().await
    }

    /// A token that changes whenever any study or node does. What cannot be read counts as absent.
    pub(crate) async fn version_of_all(&self) -> String {
        let runs = self.runs().and_then(|runs| runs_in(runs).ok()).unwrap_or_default();
        let runs: Vec<_> = runs.iter().map(|run| (run, Version::of_run(run))).collect();
        let Ok(client) = self.client(Operation::FollowStudies) else { return format!("{runs:?}") };
        let studies = client.studies().await.unwrap_or_default();
        let studies: Vec<_> = studies.iter().map(Version::from).collect();
        let nodes = client.nodes().await.unwrap_or_default();
        let nodes: Vec<_> = nodes.iter().map(|node| (node.id, node.role, node.state)).collect();
        format!("{runs:?} {studies:?} {nodes:?}")
    }
}
