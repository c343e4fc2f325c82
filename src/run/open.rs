//! Opens a run folder to run its study. The folder is the data folder of a single-node cluster.
//! Stores a new study's data, or recovers from an earlier process.

use crate::error::Error;
use crate::run::code;
use crate::run::device;
use crate::run::folder::{LOGS, Lock, RunFolder, RunMetadata};
use crate::run::launch::{
    Execution, ExecutionHost, PreparedStudy, THIS_NODE, blob_restorer, inspect, read_study,
    restore_data,
};
use crate::run::recorded::{
    StudyMetadata, decode_metadata, metadata_of, migrate, replay, study_file,
};
use crate::study_file::{DataLayout, StudyFile};
use crate::system::scratch::remove_stale_temporary_folders;
use crate::system::stderr::report;
use std::sync::Arc;
use wallaby_actors::MakeExecutor;
use wallaby_actors::history::entries_of;
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::StudyId;
use wallaby_core::ids::{Seq, Timestamp};
use wallaby_core::record::{Creation, JournalEntry, Record};
use wallaby_core::study::Study;
use wallaby_journal::{Journal, Recovery};
use wallaby_train::{DeviceKind, Devices, Registry};
use wallaby_util::scratch::remove_stale;

/// The id of the only study in a run folder.
pub(crate) const LOCAL_STUDY: StudyId = StudyId(0);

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
    /// When its code last finished a unit or a trial. `None` if it never has.
    pub(crate) last_ran_at: Option<Timestamp>,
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
    /// it again. `slots` and `device` replace the study's own settings.
    pub(crate) async fn open(
        folder: RunFolder,
        lock: Lock,
        prepared: Option<PreparedStudy>,
        slots: Option<u32>,
        device: Option<Option<DeviceKind>>,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let stored_metadata = folder.metadata()?;
        let is_restated = prepared.is_some();
        remove_stale_temporary_folders();
        // A run prepares its data beside its folder.
        remove_stale(&folder.join(".."));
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
        file.run.device = device.unwrap_or(file.run.device);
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
        let class = study.numerics.last().copied();
        let mut host = ExecutionHost::local_in_class(&file, class)?;
        let is_choosing = class.is_none() && file.local_device().is_none();
        if let Some(name) = host.devices.first().name().filter(|_| is_choosing) {
            let on_gpus = execution(&host, &folder, &file, registry, &study.creation, &blobs)?;
            if let Some(why) = device::why_slower(&on_gpus, &study.creation, file.run.slots) {
                report(&format!(
                    "built-in models train on the CPU, since {name} {why}; run.device = \"{}\" uses it anyway",
                    host.devices.kind()
                ));
                host = ExecutionHost::with_devices(&file, Devices::cpu());
            }
        }
        if entries.is_empty() {
            study.creation.spec.search.fit_lag(host.slots);
            study.creation.spec.search.fit_paused_bytes(blobs.free_space());
        }
        let is_result = |entry: &&JournalEntry| {
            matches!(entry.record, Record::UnitCommitted(_) | Record::TrialEnded { .. })
        };
        let run = Self {
            host,
            last_ran_at: entries.iter().rfind(is_result).map(|entry| entry.at),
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
    execution.hosting.folders = Some(folder.join(super::folder::TRIAL_FOLDERS).join("trial"));
    execution.hosting.outputs = Some(folder.join(".wallaby-outputs"));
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
    let mut needed = study.blobs();
    // A run from a mirror may have only an older checkpoint of a trial.
    for trial in study.trials.iter().filter(|trial| trial.end.is_none()) {
        needed.extend(trial.resume_points().iter().map(|checkpoint| checkpoint.state));
    }
    for digest in blobs.list()?.iter().filter(|digest| !needed.contains(digest)) {
        blobs.remove(digest)?;
    }
    Ok(())
}
