//! Opens a run folder to run its study. The folder is the data folder of a single-node cluster.
//! Chooses the folder, checks that it belongs to this study, and recovers from an earlier process.

use crate::error::Error;
use crate::format::text::truncated_list;
use crate::run::changes::{explain_changes, with_current_budget};
use crate::run::code;
use crate::run::folder::{FolderError, LOGS, Lock, RunFolder, RunMetadata, resume_command};
use crate::run::launch::{
    Execution, ExecutionHost, PreparedStudy, THIS_NODE, blob_restorer, inspect, read_study,
    restore_data,
};
use crate::run::recorded::{
    RecordedStudy, StudyMetadata, decode_metadata, metadata_of, migrate, replay, study_file,
};
use crate::run::same_study::adopt;
use crate::run::shards;
use crate::study_file::{DataLayout, StudyFile};
use std::path::Path;
use std::sync::Arc;
use wallaby_actors::MakeExecutor;
use wallaby_actors::history::entries_of;
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::StudyId;
use wallaby_core::ids::Seq;
use wallaby_core::record::{Creation, JournalEntry};
use wallaby_core::study::Study;
use wallaby_journal::{Journal, Recovery};
use wallaby_train::Registry;

/// The id of the only study in a run folder.
pub(crate) const LOCAL_STUDY: StudyId = StudyId(0);

/// Chooses and locks the run folder: `run` if given, else an unfinished run of the same study in
/// `runs`, else a new one.
pub(crate) fn choose_folder(
    prepared: &mut PreparedStudy,
    run: Option<&Path>,
    runs: &Path,
    new: bool,
) -> Result<(RunFolder, Lock), Error> {
    if !new {
        adopt_resumable_study(prepared, run, runs)?;
    }
    let study = &prepared.creation.spec.name;
    let fingerprint = prepared.creation.fingerprint.to_string();
    if let Some(path) = run {
        let folder = RunFolder::at(path);
        // Check before locking, so that no lock file is created in an unrelated folder. Check again
        // afterwards, because another process may have claimed the folder in between.
        require_same_study(&folder, &fingerprint, new)?;
        let lock = folder.lock()?;
        require_same_study(&folder, &fingerprint, new)?;
        return Ok((folder, lock));
    }
    let existing = RunFolder::runs_of(runs, study)?;
    let last = existing.last().map_or(0, |(number, _)| *number);
    let newest = existing.last().map(|(_, folder)| folder.clone());
    for (_, folder) in existing.into_iter().rev().filter(|_| !new) {
        if is_unfinished(&folder, &fingerprint) {
            let lock = folder.lock()?;
            if is_unfinished(&folder, &fingerprint) {
                return Ok((folder, lock));
            }
        }
    }
    if let Some(run) = newest.filter(|run| !new && is_idle_and_unfinished(run)) {
        let lock = run.lock()?;
        let document = &prepared.creation.document;
        let stored_document = match RecordedStudy::read_locked(run.clone(), &lock) {
            Ok(RecordedStudy { study, .. }) => with_current_budget(&study, &prepared.file),
            Err(_) => std::fs::read_to_string(run.join("study.json")).unwrap_or_default(),
        };
        let choices = explain_changes(run.path(), &stored_document, document);
        return Err(FolderError::Changed { choices }.into());
    }
    new_folder(runs, study, last)
}

/// Replaces the study in `prepared` with that of a resumable run, if they differ only in defaults
/// or in a budget that was extended since.
fn adopt_resumable_study(
    prepared: &mut PreparedStudy,
    run: Option<&Path>,
    runs: &Path,
) -> Result<(), Error> {
    let folders = match run {
        Some(path) => vec![(0, RunFolder::at(path))],
        None => RunFolder::runs_of(runs, &prepared.creation.spec.name)?,
    };
    let fingerprint = prepared.creation.fingerprint.to_string();
    for (age, (_, folder)) in folders.into_iter().rev().enumerate() {
        match folder.metadata() {
            Ok(Some(metadata)) if metadata.ended && run.is_none() => continue,
            Ok(Some(metadata)) if metadata.fingerprint == fingerprint => break,
            _ => {}
        }
        let Ok(RecordedStudy { entries, study, folder, .. }) = RecordedStudy::read_snapshot(folder)
        else {
            continue;
        };
        if adopt(prepared, &entries, Some(&study)) {
            break;
        }
        if age == 0 && (run.is_some() || is_idle_and_unfinished(&folder)) {
            require_unchanged_code(prepared, &study, &folder, run.is_some())?;
            if let Some(differences) =
                shards::differences(&study.creation.manifest, &prepared.creation.manifest)
            {
                let path = folder.path().display();
                let other = if run.is_some() { "another `--run`" } else { "`--new`" };
                let choices = format!(
                    "the shards differ from those that {path} started with ({differences})\nrestore them to \
                     resume it; {other} starts a run with these"
                );
                return Err(FolderError::Changed { choices }.into());
            }
        }
        if age == 0 && study.began_in_format_1() {
            let path = folder.path().display();
            let resume = resume_command(folder.path());
            let other = if run.is_some() { "another `--run`" } else { "`--new`" };
            let choices = format!(
                "{path} was started in format 1, so its data cannot be compared with this study's\n\
                 `{resume}` resumes it with its stored data and settings\n{other} starts a new run"
            );
            return Err(FolderError::Changed { choices }.into());
        }
    }
    Ok(())
}

fn require_unchanged_code(
    prepared: &PreparedStudy,
    study: &Study,
    folder: &RunFolder,
    is_named: bool,
) -> Result<(), Error> {
    let stored = &study.creation;
    let new = &prepared.creation;
    let Some(project) =
        code::folder_of(&new.spec.models).filter(|_| stored.spec.name == new.spec.name)
    else {
        return Ok(());
    };
    let facts = metadata_of(stored)?;
    let path = folder.path().display();
    let changed = code::changed(&facts, project);
    let resume = resume_command(folder.path());
    let detail = match stored.manifest.code {
        Some(snapshot) if Some(snapshot) != new.manifest.code => {
            format!("\n`{resume}` resumes it from its snapshot")
        }
        _ if changed.is_empty() => return Ok(()),
        _ => format!(
            ": {}\nto resume it, restore that from {path}/{}",
            truncated_list(changed),
            code::ORIGINALS
        ),
    };
    let other = if is_named { "another `--run`" } else { "`--new`" };
    let choices = format!(
        "the code has changed since {path} started{detail}\n{other} starts a run with the new code"
    );
    Err(FolderError::Changed { choices }.into())
}

/// Fails if the folder belongs to another study, or to any study when a `new` run is requested.
pub(crate) fn require_same_study(
    folder: &RunFolder,
    fingerprint: &str,
    new: bool,
) -> Result<(), FolderError> {
    let path = || folder.path().to_owned();
    match folder.metadata()? {
        Some(_) if new => Err(FolderError::Taken { path: path() }),
        Some(metadata) if metadata.fingerprint != fingerprint => {
            Err(FolderError::OtherStudy { path: path(), found: metadata.study })
        }
        _ => Ok(()),
    }
}

/// Whether the folder holds an unfinished run of this study. An unreadable or unrelated folder does
/// not, so it never blocks a new run.
fn is_unfinished(folder: &RunFolder, fingerprint: &str) -> bool {
    matches!(folder.metadata(), Ok(Some(metadata)) if metadata.fingerprint == fingerprint && !metadata.ended)
}

/// Whether a run has started but not ended, and no process is running it.
fn is_idle_and_unfinished(run: &RunFolder) -> bool {
    let is_open = matches!(run.metadata(), Ok(Some(metadata)) if !metadata.ended);
    is_open && run.journal().exists() && run.lock().is_ok()
}

/// Claims the first unused folder numbered above `last`.
fn new_folder(runs: &Path, study: &str, last: u64) -> Result<(RunFolder, Lock), Error> {
    let mut number = last;
    loop {
        let used_up = || {
            let path = RunFolder::numbered(runs, study, number).path().to_owned();
            FolderError::NoNumber { path }
        };
        number = number.checked_add(1).ok_or_else(used_up)?;
        let folder = RunFolder::numbered(runs, study, number);
        // Two processes may race for a number; the lock decides.
        match folder.lock() {
            Ok(lock) if folder.metadata()?.is_none() => return Ok((folder, lock)),
            Ok(_) | Err(FolderError::InUse { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// A locked run folder, ready to start or resume its study.
pub(crate) struct OpenRun {
    pub(crate) folder: RunFolder,
    pub(crate) journal: Journal,
    pub(crate) recovery: Recovery,
    pub(crate) blobs: Arc<BlobStore>,
    /// The study as replayed from its journal, or a new one.
    pub(crate) study: Study,
    /// The number of its records in the journal.
    pub(crate) record_count: usize,
    pub(crate) facts: StudyMetadata,
    pub(crate) file: StudyFile,
    pub(crate) host: ExecutionHost,
    pub(crate) registry: Registry,
    /// Whether the folder has blobs but no journal. The study then starts from scratch.
    pub(crate) journal_lost: bool,
    _lock: Lock,
}

impl OpenRun {
    /// Opens a run. If its journal is empty, stores the data first, from `prepared` or by reading
    /// it again.
    pub(crate) async fn open(
        folder: RunFolder,
        lock: Lock,
        prepared: Option<PreparedStudy>,
        slots: Option<u32>,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let stored_metadata = folder.metadata()?;
        let is_restated = prepared.is_some();
        migrate(&folder, &lock)?;
        if let (None, Some(prepared)) = (&stored_metadata, &prepared) {
            folder.write("study.json", prepared.creation.document.as_bytes())?;
            folder.set_metadata(&RunMetadata::new(
                &prepared.file.name,
                prepared.creation.fingerprint,
            ))?;
        }
        let journal_lost = !folder.journal().exists() && has_blobs(&folder);
        let (journal, recovery) = Journal::open(&folder.journal(), THIS_NODE).await?;
        let entries = entries_of(LOCAL_STUDY, &journal.read(Seq(0)).await?)?;
        let blobs = Arc::new(BlobStore::open(&folder.blobs())?);
        let mut study = if entries.is_empty() {
            let prepared = match (prepared, stored_metadata) {
                (Some(prepared), _) => prepared,
                (None, metadata) => prepare_again(&folder, metadata, registry)?,
            };
            create_study(prepared, &blobs)?
        } else {
            // The shards may have moved.
            if let Some(prepared) = &prepared
                && prepared.file.data.layout == DataLayout::Files
            {
                prepared.store(&blobs)?;
            }
            replay(&folder, &entries)?
        };
        remove_leftovers(&study, &blobs)?;
        let mut file = study_file(&study, registry)?;
        let facts = decode_metadata(&folder, &study)?;
        file.run.slots = slots.or(file.run.slots.filter(|_| !is_restated));
        if let Some(project) = code::folder_of(&file.models)
            && entries.is_empty()
        {
            let originals = folder.join(code::ORIGINALS);
            facts
                .sources
                .save(project, &originals)
                .map_err(|source| Error::file(&originals, source))?;
        }
        if !entries.is_empty() {
            restore_data(&file, &study.creation.manifest, &blobs)?;
        }
        let host = ExecutionHost::local(&file)?;
        if entries.is_empty() {
            study.creation.spec.search.fit_lag(host.slots);
        }
        let run = Self {
            host,
            record_count: entries.len(),
            registry: registry.clone(),
            folder,
            journal,
            recovery,
            blobs,
            study,
            facts,
            file,
            journal_lost,
            _lock: lock,
        };
        // Fail now on errors that would make every unit fail.
        run.execution()?;
        Ok(run)
    }

    /// The study's current journal entries.
    pub(crate) async fn entries(&self) -> Result<Vec<JournalEntry>, Error> {
        Ok(entries_of(LOCAL_STUDY, &self.journal.read(Seq(0)).await?)?)
    }

    /// An executor for the study's units.
    pub(crate) fn execution(&self) -> Result<Execution, Error> {
        execution(
            &self.host,
            &self.folder,
            &self.file,
            &self.registry,
            &self.study.creation,
            &self.blobs,
        )
    }

    /// An executor factory for the node.
    pub(crate) fn executor_factory(&self) -> Arc<MakeExecutor> {
        let host = self.host.clone();
        let folder = self.folder.clone();
        let file = self.file.clone();
        let registry = self.registry.clone();
        Arc::new(move |creation, blobs, _| {
            let execution = execution(&host, &folder, &file, &registry, creation, &blobs);
            execution.map(|execution| execution.executor()).map_err(|error| error.to_string())
        })
    }
}

fn execution(
    host: &ExecutionHost,
    folder: &RunFolder,
    file: &StudyFile,
    registry: &Registry,
    creation: &Creation,
    blobs: &Arc<BlobStore>,
) -> Result<Execution, Error> {
    let facts = metadata_of(creation)?;
    let mut execution =
        host.execution(creation, &facts, Arc::clone(blobs), blob_restorer(file, blobs), registry)?;
    execution.log_folder = Some(folder.join(LOGS));
    Ok(execution)
}

/// Whether the blob folder is non-empty. The journal is always created before any blob.
fn has_blobs(folder: &RunFolder) -> bool {
    std::fs::read_dir(folder.blobs()).is_ok_and(|mut entries| entries.next().is_some())
}

/// Reads and partitions the data of a run that died before its first record. The data must not have
/// changed since.
fn prepare_again(
    folder: &RunFolder,
    metadata: Option<RunMetadata>,
    registry: &Registry,
) -> Result<PreparedStudy, Error> {
    let study = folder.join("study.json");
    let inspection = inspect(read_study(&study, &[], registry)?, Arc::new(|_| ()))?;
    let prepared =
        inspection.with_prior_results()?.for_local_run()?.prepare(&std::env::temp_dir())?;
    match metadata {
        Some(metadata) if metadata.fingerprint != prepared.creation.fingerprint.to_string() => {
            let data = prepared.file.data.spec.source.path.clone().into();
            Err(Error::DataChanged { data, study })
        }
        _ => Ok(prepared),
    }
}

/// Stores the data of a new study.
fn create_study(prepared: PreparedStudy, blobs: &Arc<BlobStore>) -> Result<Study, Error> {
    prepared.store(blobs)?;
    Ok(Study::new(prepared.creation))
}

/// Deletes unreferenced blobs that an earlier process left behind.
fn remove_leftovers(study: &Study, blobs: &BlobStore) -> Result<(), Error> {
    let needed = study.blobs();
    for digest in blobs.list()?.iter().filter(|digest| !needed.contains(digest)) {
        blobs.remove(digest)?;
    }
    Ok(())
}
