//! A study replayed from its journal, for read-only commands.

use crate::api::responses::BestTrial;
use crate::cluster::{RemoteSource, RemoteStudy};
use crate::error::Error;
use crate::run::baseline::BaselineScores;
use crate::run::code::InlineCode;
use crate::run::folder::{FolderError, Lock, RunFolder};
use crate::run::open::LOCAL_STUDY;
use crate::run::results::best_trial;
use crate::study_file::{FileOrigin, StudyFile};
use crate::system::scratch::ScratchDir;
use crate::system::stderr::report;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::{CauseInfo, StudyInfo};
use wallaby_actors::history::entries_of;
use wallaby_core::cluster::label::Label;
use wallaby_core::ids::Digest;
use wallaby_core::record::{Creation, JournalEntry, Manifest};
use wallaby_core::study::{Contradiction, Phase, Study};
use wallaby_data::raw::Schema;
use wallaby_data::{Problem, Task, Transform};
use wallaby_journal::{JournalError, Recovery, format1, read_journal};
use wallaby_programs::project::sources::Sources;
use wallaby_train::Registry;
use wallaby_util::private;

/// Metadata about the data and code. The manifest stores it as JSON that is opaque to core.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct StudyMetadata {
    /// The task, and the model's inputs and outputs.
    pub(crate) problem: Problem,
    /// The fitted preprocessing.
    pub(crate) transform: Transform,
    /// Written only by format 2.
    #[serde(default, skip_serializing_if = "InlineCode::is_empty")]
    pub(crate) code: InlineCode,
    /// The files that a program which runs in place depends on.
    #[serde(default, skip_serializing_if = "Sources::is_empty")]
    pub(crate) sources: Sources,
    /// See [`crate::run::code::submitter_id`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<String>,
    /// The columns of a raw table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) table: Option<Schema>,
    /// The epoch budget that a class or worker started with. Older studies lack it, and their code
    /// receives only what it received then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) epochs: Option<u32>,
    /// `data.partitions_per_epoch`, for a class or worker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) partitions_per_epoch: Option<u32>,
    /// Where `--accept-changes` looks for the study file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<FileOrigin>,
    /// The scores of a predictor that uses no feature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) baseline: Option<BaselineScores>,
    /// The variables of `submit --env`, with encrypted values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) variables: BTreeMap<String, String>,
    /// Another user than the study's owner has supplied them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_guest_variables: bool,
}

impl StudyMetadata {
    /// Without code.
    pub(crate) fn new(problem: Problem, transform: Transform) -> Self {
        Self {
            problem,
            transform,
            code: InlineCode::default(),
            sources: Sources::default(),
            owner: None,
            table: None,
            epochs: None,
            partitions_per_epoch: None,
            origin: None,
            baseline: None,
            variables: BTreeMap::new(),
            has_guest_variables: false,
        }
    }

    /// The number of a model's inputs.
    pub(crate) fn features(&self) -> usize {
        let columns =
            |table: &Schema| table.columns.iter().filter(|column| column.is_input).count();
        self.table.as_ref().map_or(self.transform.inputs_len(), columns)
    }

    /// The dataset description for a class or worker. It extends or overrides `problem`.
    pub(crate) fn dataset(&self, manifest: &Manifest) -> Option<Json> {
        let rows: u64 = manifest.partitions.iter().map(|blob| blob.rows).sum();
        let mut description = json!({
            "format": "preprocessed",
            "rows": Some(rows).filter(|rows| *rows > 0),
            "partitions": manifest.partitions.len(),
            "epochs": self.epochs?,
        });
        if let Some(visits) = self.partitions_per_epoch {
            description["partitions_per_epoch"] =
                json!(manifest.partitions.len().min(visits as usize));
        }
        if self.problem.task == Task::Own {
            (description["format"], description["task"]) = (json!("files"), Json::Null);
        }
        if let Some(table) = &self.table {
            let inputs =
                table.columns.iter().filter(|column| column.is_input).map(|column| &column.name);
            let inputs: Vec<&String> = inputs.collect();
            (description["format"], description["inputs"]) = (json!("raw"), json!(inputs.len()));
            (description["columns"], description["targets"]) =
                (json!(inputs), json!(table.targets));
            if table.targets.len() > 1 {
                description["outputs"] = json!(table.targets.len());
            }
        }
        Some(description)
    }

    /// The names of the validation metrics. For a program: the objectives, plus everything else
    /// that it reported.
    pub(crate) fn metrics<'a>(&self, study: &'a Study) -> Vec<&'a str> {
        if !study.creation.spec.workload().is_user_code() {
            return self.problem.metrics();
        }
        let objectives = study.creation.spec.objectives().map(|objective| &objective.metric);
        let results = study.trials.iter().flat_map(|trial| &trial.results);
        let names = objectives.chain(results.flat_map(|result| result.metrics.keys()));
        let names = names.map(String::as_str);
        names.filter(|name| *name != "train_loss").collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The form stored in the manifest.
    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("texts and finite numbers are JSON")
    }
}

/// A study loaded from its journal.
pub(crate) struct RecordedStudy {
    pub(crate) folder: RunFolder,
    pub(crate) entries: Vec<JournalEntry>,
    pub(crate) study: Study,
    pub(crate) recovery: Recovery,
    /// The pid of the process that runs it, if any.
    pub(crate) in_use: Option<String>,
    /// Keeps other processes out of the folder while this value lives. `None` for a copy, or if the
    /// caller holds the lock.
    pub(crate) lock: Option<Lock>,
    /// Set for a cluster study, whose `folder` is then temporary.
    remote: Option<RemoteSource>,
}

/// Keeps a study's blobs available: the lock of a run folder, or a cluster study's temporary folder.
pub(crate) struct BlobGuard {
    _lock: Option<Lock>,
    _distant: Option<RemoteSource>,
}

/// Attempts to copy a live journal. A copy that races with a commit is corrupt, but the next one is
/// usually intact.
const COPIES_MAX: usize = 5;

/// A process that starts a run holds its lock before the journal is readable.
const START_WAIT: Duration = Duration::from_secs(5);
const START_POLL: Duration = Duration::from_millis(50);

impl RecordedStudy {
    /// Reads a run. The folder must not be in use. Where this process may not write, it reads
    /// a copy of the journal, because opening a journal writes to it.
    ///
    /// # Errors
    /// There is no run, it is in use, or its journal is corrupt or too new.
    pub(crate) fn read(folder: RunFolder) -> Result<Self, Error> {
        folder.require()?;
        let lock = match folder.lock() {
            Err(error) if error.is_denied() => {
                let _lock = folder.lock_shared()?;
                return Self::from_copy(&folder);
            }
            lock => lock?,
        };
        let recorded = Self::read_locked(folder, &lock)?;
        Ok(Self { lock: Some(lock), ..recorded })
    }

    /// Like [`RecordedStudy::read`], for a caller that holds the lock.
    ///
    /// # Errors
    /// The journal is corrupt or too new.
    pub(crate) fn read_locked(folder: RunFolder, lock: &Lock) -> Result<Self, Error> {
        let journal = folder.journal();
        let read =
            migrate(&folder, lock).and_then(|()| Self::from_journal(folder.clone(), &journal));
        match read {
            // The lock file may be writable although the journal is not.
            Err(
                error @ Error::Journal(JournalError::Storage { .. } | JournalError::Full { .. }),
            ) => Self::from_copy(&folder).map_err(|_| error),
            read => read,
        }
    }

    /// Like [`RecordedStudy::read`], but reads a copy of the journal, so it works while the run is in
    /// use. Changes nothing, and blocks other processes only during the copy.
    ///
    /// # Errors
    /// As [`RecordedStudy::read`]. A run in use is an error only if no copy can be read.
    pub(crate) fn read_snapshot(folder: RunFolder) -> Result<Self, Error> {
        let deadline = Instant::now() + START_WAIT;
        loop {
            match Self::try_read_snapshot(folder.clone()) {
                Err(Error::Folder(FolderError::InUse { .. })) if Instant::now() < deadline => {
                    std::thread::sleep(START_POLL);
                }
                outcome => return outcome,
            }
        }
    }

    fn try_read_snapshot(folder: RunFolder) -> Result<Self, Error> {
        folder.require()?;
        let mut recorded = match folder.lock_shared() {
            Ok(lock) => match Self::from_copy(&folder) {
                Ok(recorded) => recorded,
                // Report the error of the journal itself, not of its copy.
                Err(_) => {
                    drop(lock);
                    return Self::read(folder);
                }
            },
            Err(FolderError::InUse { path, process }) => {
                let copied = (0..COPIES_MAX).find_map(|_| Self::from_copy(&folder).ok());
                let mut recorded =
                    copied.ok_or(FolderError::InUse { path, process: process.clone() })?;
                recorded.in_use = Some(process);
                recorded
            }
            Err(error) => return Err(error.into()),
        };
        // A copy is never closed cleanly, so that is not reported.
        recorded.recovery.torn = None;
        Ok(recorded)
    }

    fn from_copy(folder: &RunFolder) -> Result<Self, Error> {
        let scratch = ScratchDir::new(&std::env::temp_dir())?;
        let journal = folder.journal();
        let copy = scratch.join("journal.redb");
        // Not `fs::copy`, which would make the copy of a read-only journal read-only.
        std::fs::File::open(&journal)
            .and_then(|mut source| std::io::copy(&mut source, &mut private::create(&copy)?))
            .map_err(|source| Error::file(&journal, source))?;
        match Self::from_journal(folder.clone(), &copy) {
            Err(Error::Journal(JournalError::Format1 { .. })) => {
                format1::convert_copy(&copy)?;
                Self::from_journal(folder.clone(), &copy)
            }
            Err(Error::Journal(JournalError::Newer { found, known, .. })) => {
                Err(JournalError::Newer { path: journal, found, known }.into())
            }
            read => read,
        }
    }

    fn from_journal(folder: RunFolder, journal: &Path) -> Result<Self, Error> {
        let (records, recovery) = read_journal(journal)?;
        let entries = entries_of(LOCAL_STUDY, &records)?;
        let study = replay(&folder, &entries)?;
        Ok(Self { folder, entries, study, recovery, in_use: None, lock: None, remote: None })
    }

    /// Wraps a cluster study as if it had a local run folder.
    ///
    /// # Errors
    /// The cluster does not respond, the study does not exist, or there is no space for temporary
    /// files.
    pub(crate) fn from_cluster(remote: RemoteStudy) -> Result<Self, Error> {
        let (entries, study, remote_study) = RemoteSource::new(remote)?;
        let folder = RunFolder::at(&remote_study.folder());
        let recovery = Recovery { entries: entries.len() as u64, torn: None };
        let remote_study = Some(remote_study);
        Ok(Self {
            folder,
            entries,
            study,
            recovery,
            in_use: None,
            lock: None,
            remote: remote_study,
        })
    }

    /// Applies a new entry. Only the first and last entries are retained.
    ///
    /// # Errors
    /// The entry contradicts the earlier ones.
    pub(crate) fn apply(&mut self, entry: JournalEntry) -> Result<(), Error> {
        let contradiction = |why: Contradiction| Error::Contradiction {
            path: self.folder.journal(),
            at: self.recovery.entries as usize,
            why: why.to_string(),
        };
        self.study.apply(&entry).map_err(contradiction)?;
        self.recovery.entries += 1;
        self.entries.push(entry);
        self.forget_entries();
        Ok(())
    }

    /// Drops all entries but the first and the last.
    pub(crate) fn forget_entries(&mut self) {
        let last = self.entries.len().saturating_sub(1);
        self.entries.drain(1.min(last)..last);
        self.entries.shrink_to(2);
    }

    /// The name shown to users: the run folder's path, or a cluster study's name.
    pub(crate) fn title(&self) -> String {
        match &self.remote {
            Some(remote_study) => remote_study.info.name.clone(),
            None => self.folder.path().display().to_string(),
        }
    }

    /// The user's tags and notes.
    pub(crate) fn label(&self) -> Label {
        match &self.remote {
            Some(remote_study) => remote_study.info.label.clone(),
            None => self.folder.label(),
        }
    }

    /// The folder that stores the study. `None` for a cluster study, whose `folder` is temporary.
    pub(crate) fn run_folder(&self) -> Option<&RunFolder> {
        self.remote.is_none().then_some(&self.folder)
    }

    /// The ID of the process that runs it; empty if a cluster does. `None` if nothing runs it.
    pub(crate) fn runner(&self) -> Option<String> {
        match &self.remote {
            Some(_) => matches!(self.study.phase, Phase::Running).then(String::new),
            None => self.in_use.clone(),
        }
    }

    /// Its share of a cluster's slots.
    pub(crate) fn priority(&self) -> Option<u32> {
        self.remote.as_ref().map(|remote_study| remote_study.info.priority)
    }

    /// Why a cluster makes no progress on it.
    pub(crate) fn causes(&self) -> &[CauseInfo] {
        self.remote.as_ref().map_or(&[], |remote_study| &remote_study.info.causes)
    }

    /// Replaces the cluster's latest description of the study.
    pub(crate) fn update_info(&mut self, info: StudyInfo) {
        if let Some(remote_study) = &mut self.remote {
            remote_study.info = info;
        }
    }

    /// Takes what keeps the blobs in `folder` available, for a caller that outlives `self`.
    pub(crate) fn take_blob_guard(&mut self) -> BlobGuard {
        BlobGuard { _lock: self.lock.take(), _distant: self.remote.take() }
    }

    /// The best trial in machine-readable form. A cluster study has no local weights file.
    pub(crate) fn best_trial(&self, weights: Option<Digest>) -> Option<BestTrial> {
        let best = best_trial(&self.folder, &self.study, weights)?;
        Some(BestTrial { weights: best.weights.filter(|_| self.remote.is_none()), ..best })
    }

    /// Downloads a cluster study's best checkpoints and code.
    ///
    /// # Errors
    /// The cluster does not respond. A checkpoint that no node has is not an error: it can be
    /// retrained.
    pub(crate) fn fetch_best(&self) -> Result<(), Error> {
        let best = self.study.ensemble().into_iter().map(|(_, best)| best.state);
        self.fetch_blobs(best.chain(self.study.snapshots().map(|blob| blob.digest)))
    }

    /// Downloads a cluster study's data.
    ///
    /// # Errors
    /// The cluster does not respond. Data that no node has is not an error: it can be read from its
    /// source.
    pub(crate) fn fetch_data(&self) -> Result<(), Error> {
        self.fetch_blobs(
            self.study
                .creation
                .manifest
                .data()
                .chain(self.study.snapshots())
                .map(|blob| blob.digest),
        )
    }

    /// Downloads blobs of a cluster study. Does nothing for a local run.
    ///
    /// # Errors
    /// The cluster does not respond. A blob that no node has is not an error.
    pub(crate) fn fetch_blobs(&self, digests: impl Iterator<Item = Digest>) -> Result<(), Error> {
        match &self.remote {
            Some(remote_study) => remote_study.fetch(digests, &self.folder.blobs()),
            None => Ok(()),
        }
    }

    /// The study file that the run was started from.
    pub(crate) fn study_file(&self, registry: &Registry) -> Result<StudyFile, Error> {
        study_file(&self.study, registry)
    }

    /// The metadata stored in the manifest.
    pub(crate) fn facts(&self) -> Result<StudyMetadata, Error> {
        decode_metadata(&self.folder, &self.study)
    }
}

/// Migrates a run folder of format 1; does nothing to others.
pub(crate) fn migrate(folder: &RunFolder, _lock: &Lock) -> Result<(), Error> {
    if let Some(original) = format1::migrate_run(folder.path())? {
        let run = folder.path().display();
        let original = original.display();
        report(&format!("migrated {run} from format 1; the original is kept in {original}"));
    }
    Ok(())
}

/// Replays a journal, and checks that it matches `run.json`.
pub(crate) fn replay(folder: &RunFolder, entries: &[JournalEntry]) -> Result<Study, Error> {
    if entries.is_empty() {
        let why = " yet: nothing is recorded, the same run or resume continues it".to_owned();
        return Err(Error::NoResult { run: folder.path().to_owned(), why });
    }
    let study = Study::replay(entries).map_err(|(at, why)| Error::Contradiction {
        path: folder.journal(),
        at,
        why: why.to_string(),
    })?;
    if folder.require()?.fingerprint != study.creation.fingerprint.to_string() {
        let why = "it names another study than the journal beside it".to_owned();
        return Err(FolderError::Corrupt { path: folder.join("run.json"), why }.into());
    }
    Ok(study)
}

/// Parses the study file stored in the journal.
pub(crate) fn study_file(study: &Study, registry: &Registry) -> Result<StudyFile, Error> {
    let families = registry.declared();
    let file = StudyFile::parse_stored(&study.creation.document, &[], &families);
    let mut file = file.map_err(Error::StudyFile)?;
    file.data.pin_defaults(&study.creation.manifest);
    if let Ok(StudyMetadata { problem, transform, .. }) = metadata_of(&study.creation) {
        file.data.pin_transform(problem, transform);
    }
    Ok(file)
}

/// Decodes the manifest's metadata. An error names the run's journal.
pub(crate) fn decode_metadata(folder: &RunFolder, study: &Study) -> Result<StudyMetadata, Error> {
    serde_json::from_str(&study.creation.manifest.problem).map_err(|error| Error::Contradiction {
        path: folder.journal(),
        at: 0,
        why: error.to_string(),
    })
}

/// Decodes the manifest's metadata for a study that is already validated, or has no run folder.
pub(crate) fn metadata_of(creation: &Creation) -> Result<StudyMetadata, Error> {
    serde_json::from_str(&creation.manifest.problem)
        .map_err(|error| Error::Unexpected(format!("the description of the data: {error}")))
}

/// Whether the data file would yield the study's partitions again. It does not if an earlier transform has
/// cut them.
pub(crate) fn has_rebuildable_partitions(study: &Study) -> bool {
    let is_current =
        |facts: StudyMetadata| facts.transform.version == wallaby_data::transform::VERSION;
    study.can_rebuild_partitions()
        && (study.creation.manifest.shards.is_some()
            || metadata_of(&study.creation).is_ok_and(is_current))
}

/// Tells the user if a torn journal was repaired. That is not an error.
pub(crate) fn report_recovery(recovery: &Recovery) {
    if recovery.torn.as_deref() == Some("it was not closed") {
        report("its last process was cut off; all recorded results are intact");
    } else if let Some(torn) = &recovery.torn {
        report(&format!(
            "the journal was repaired: {torn}; {} records are intact",
            recovery.entries
        ));
    }
}
