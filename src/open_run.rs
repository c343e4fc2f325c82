//! A run folder opened to run its study: the data folder of a cluster of one node, and the study in
//! it. Which folder that is, whose it is, and what an earlier process left there.

use crate::changes::{choices, with_its_budget};
use crate::error::Error;
use crate::launch::{
    Prepared, THIS_NODE, read_study, restore_data, slots_of, source_of, understand, workbench_on,
};
use crate::recorded::{Facts, Recorded, facts, migrate, replay, study_file};
use crate::run_folder::resume_command;
use crate::run_folder::{About, FolderError, Lock, RunFolder};
use crate::same_study::adopt;
use crate::study_file::StudyFile;
use std::path::Path;
use std::sync::Arc;
use wallaby_actors::MakeBench;
use wallaby_actors::blobs::BlobStore;
use wallaby_actors::history::entries_of;
use wallaby_actors::journal::{Journal, Recovery};
use wallaby_actors::memory::{Memory, granted};
use wallaby_actors::workbench::Workbench;
use wallaby_core::cluster::StudyId;
use wallaby_core::ids::Seq;
use wallaby_core::record::{Creation, Entry};
use wallaby_core::study::Study;
use wallaby_train::{Devices, Registry};

/// Where a run keeps what the programs of its trials print.
pub(crate) const LOGS: &str = "logs";

/// The number of the study of a run folder.
pub(crate) const THE_STUDY: StudyId = StudyId(0);

/// Which run folder a command is to work in.
pub(crate) fn choose_folder(
    prepared: &mut Prepared,
    run: Option<&Path>,
    runs: &Path,
    new: bool,
) -> Result<(RunFolder, Lock), Error> {
    if !new {
        recognise(prepared, run, runs)?;
    }
    let study = &prepared.creation.spec.name;
    let fingerprint = prepared.creation.fingerprint.to_string();
    if let Some(path) = run {
        let folder = RunFolder::at(path);
        // Before the lock, whose file is not to lie in a folder that is somebody else's; and once
        // more, because another process may have made the folder its own in between.
        require_ours(&folder, &fingerprint, new)?;
        let lock = folder.lock()?;
        require_ours(&folder, &fingerprint, new)?;
        return Ok((folder, lock));
    }
    let known = RunFolder::runs_of(runs, study)?;
    let last = known.last().map_or(0, |(number, _)| *number);
    let newest = known.last().map(|(_, folder)| folder.clone());
    for (_, folder) in known.into_iter().rev().filter(|_| !new) {
        if is_unfinished(&folder, &fingerprint) {
            let lock = folder.lock()?;
            if is_unfinished(&folder, &fingerprint) {
                return Ok((folder, lock));
            }
        }
    }
    if let Some(run) = newest.filter(|run| !new && waits_for_its_user(run)) {
        let lock = run.lock()?;
        let document = &prepared.creation.document;
        let then = match Recorded::read_locked(run.clone(), &lock) {
            Ok(Recorded { study, .. }) => with_its_budget(&study, &prepared.file),
            Err(_) => std::fs::read_to_string(run.join("study.json")).unwrap_or_default(),
        };
        let choices = choices(run.path(), &then, document);
        return Err(FolderError::Changed { choices }.into());
    }
    new_folder(runs, study, last)
}

/// Makes `prepared` the study of a run that it would resume, if the two differ only in defaults or in
/// a budget that was extended since.
fn recognise(prepared: &mut Prepared, run: Option<&Path>, runs: &Path) -> Result<(), Error> {
    let folders = match run {
        Some(path) => vec![(0, RunFolder::at(path))],
        None => RunFolder::runs_of(runs, &prepared.creation.spec.name)?,
    };
    let fingerprint = prepared.creation.fingerprint.to_string();
    for (age, (_, folder)) in folders.into_iter().rev().enumerate() {
        match folder.about() {
            Ok(Some(about)) if about.ended && run.is_none() => continue,
            Ok(Some(about)) if about.fingerprint == fingerprint => break,
            _ => {}
        }
        let Ok(Recorded { entries, study, folder, .. }) = Recorded::look(folder) else { continue };
        if adopt(prepared, &entries, Some(&study)) {
            break;
        }
        if age == 0 && study.began_in_format_1() {
            let (path, resume) = (folder.path().display(), resume_command(folder.path()));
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

/// Refuses the folder of another study, and any study's if a `new` one is to begin.
pub(crate) fn require_ours(
    folder: &RunFolder,
    fingerprint: &str,
    new: bool,
) -> Result<(), FolderError> {
    let path = || folder.path().to_owned();
    match folder.about()? {
        Some(_) if new => Err(FolderError::Taken { path: path() }),
        Some(about) if about.fingerprint != fingerprint => {
            Err(FolderError::OtherStudy { path: path(), found: about.study })
        }
        _ => Ok(()),
    }
}

/// Whether the study can be gone on with here. A folder that cannot be read, or is something else,
/// is not in the way of a new one.
fn is_unfinished(folder: &RunFolder, fingerprint: &str) -> bool {
    matches!(folder.about(), Ok(Some(about)) if about.fingerprint == fingerprint && !about.ended)
}

/// Whether a run has begun, has not ended, and nobody runs it.
fn waits_for_its_user(run: &RunFolder) -> bool {
    let is_open = matches!(run.about(), Ok(Some(about)) if !about.ended);
    is_open && run.journal().exists() && run.lock().is_ok()
}

/// The first folder after number `last` that nobody has.
fn new_folder(runs: &Path, study: &str, last: u64) -> Result<(RunFolder, Lock), Error> {
    let mut number = last;
    loop {
        let used_up = || {
            let path = RunFolder::numbered(runs, study, number).path().to_owned();
            FolderError::NoNumber { path }
        };
        number = number.checked_add(1).ok_or_else(used_up)?;
        let folder = RunFolder::numbered(runs, study, number);
        // Two processes may look at the same moment: the lock tells who was first.
        match folder.lock() {
            Ok(lock) if folder.about()?.is_none() => return Ok((folder, lock)),
            Ok(_) | Err(FolderError::InUse { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// A run folder whose study can go on.
pub(crate) struct OpenRun {
    pub(crate) folder: RunFolder,
    pub(crate) journal: Journal,
    pub(crate) recovery: Recovery,
    pub(crate) blobs: Arc<BlobStore>,
    /// The study as its journal tells it, or as it is about to begin.
    pub(crate) study: Study,
    /// How many of its records there are.
    pub(crate) recorded: usize,
    pub(crate) facts: Facts,
    pub(crate) file: StudyFile,
    pub(crate) devices: Devices,
    /// What the run may take.
    pub(crate) memory: Arc<Memory>,
    pub(crate) registry: Registry,
    /// Whether there are blobs of a journal that is gone: the study starts from its beginning.
    pub(crate) journal_lost: bool,
    _lock: Lock,
}

impl OpenRun {
    /// Opens a run, or prepares its beginning if its journal is empty: then the data is needed,
    /// from `prepared` or read again.
    pub(crate) async fn open(
        folder: RunFolder,
        lock: Lock,
        prepared: Option<Prepared>,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let begun = folder.about()?;
        migrate(&folder, &lock)?;
        if let (None, Some(prepared)) = (&begun, &prepared) {
            folder.write("study.json", prepared.creation.document.as_bytes())?;
            folder.set_about(&About::new(&prepared.file.name, prepared.creation.fingerprint))?;
        }
        let journal_lost = !folder.journal().exists() && has_blobs(&folder);
        let (journal, recovery) = Journal::open(&folder.journal(), THIS_NODE).await?;
        let entries = entries_of(THE_STUDY, &journal.read(Seq(0)).await?)?;
        let blobs = Arc::new(BlobStore::open(&folder.blobs())?);
        let study = if entries.is_empty() {
            let prepared = match (prepared, begun) {
                (Some(prepared), _) => prepared,
                (None, about) => prepare_again(&folder, about, registry)?,
            };
            begin(prepared, &blobs)?
        } else {
            replay(&folder, &entries)?
        };
        remove_leftovers(&study, &blobs)?;
        let (file, facts) = (study_file(&study, registry)?, facts(&folder, &study)?);
        if !entries.is_empty() {
            restore_data(&file, &study.creation.manifest, &blobs)?;
        }
        let devices = Devices::open(file.run.device)?;
        let run = Self {
            memory: memory_of(&file, &devices),
            devices,
            recorded: entries.len(),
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
        // What keeps every unit from running is told at once.
        run.workbench()?;
        Ok(run)
    }

    /// The records of the study as they are now.
    pub(crate) async fn entries(&self) -> Result<Vec<Entry>, Error> {
        Ok(entries_of(THE_STUDY, &self.journal.read(Seq(0)).await?)?)
    }

    /// What the units of the study work with here.
    pub(crate) fn workbench(&self) -> Result<Workbench, Error> {
        let here = (&self.devices, &self.memory);
        bench(here, &self.folder, &self.file, &self.registry, &self.study.creation, &self.blobs)
    }

    /// Makes the same for the node.
    pub(crate) fn make_bench(&self) -> Arc<MakeBench> {
        let (devices, memory) = (self.devices.clone(), Arc::clone(&self.memory));
        let (folder, file, registry) =
            (self.folder.clone(), self.file.clone(), self.registry.clone());
        Arc::new(move |creation, blobs, _| {
            let bench = bench((&devices, &memory), &folder, &file, &registry, creation, &blobs);
            bench.map_err(|error| error.to_string())
        })
    }
}

/// What a run may take of this machine's memory.
fn memory_of(file: &StudyFile, devices: &Devices) -> Arc<Memory> {
    Memory::new(file.run.memory.unwrap_or_else(granted), slots_of(file, devices))
}

fn bench(
    (devices, memory): (&Devices, &Arc<Memory>),
    folder: &RunFolder,
    file: &StudyFile,
    registry: &Registry,
    creation: &Creation,
    blobs: &Arc<BlobStore>,
) -> Result<Workbench, Error> {
    let facts = crate::recorded::facts_of(creation)?;
    let slots = slots_of(file, devices);
    let (devices, memory) = (devices.clone(), Arc::clone(memory));
    let source = source_of(file, blobs);
    let mut bench =
        workbench_on(devices, memory, creation, &facts, Arc::clone(blobs), source, registry)?;
    bench.hosting.slots = slots;
    bench.hosting.log = Some(folder.join(LOGS));
    Ok(bench)
}

/// Whether there is anything in the folder of blobs, which a journal is opened before.
fn has_blobs(folder: &RunFolder) -> bool {
    std::fs::read_dir(folder.blobs()).is_ok_and(|mut entries| entries.next().is_some())
}

/// Reads and cuts the data of a run that has begun, but has not recorded that yet: it must be the
/// data that it began with.
fn prepare_again(
    folder: &RunFolder,
    about: Option<About>,
    registry: &Registry,
) -> Result<Prepared, Error> {
    let study = folder.join("study.json");
    let understood = understand(read_study(&study, &[], registry)?, Arc::new(|_| ()))?;
    let prepared = understood.with_known()?.prepare(&std::env::temp_dir())?;
    match about {
        Some(about) if about.fingerprint != prepared.creation.fingerprint.to_string() => {
            let data = prepared.file.data.spec.source.path.clone().into();
            Err(Error::DataChanged { data, study })
        }
        _ => Ok(prepared),
    }
}

/// Stores the data of a study that is about to begin.
fn begin(prepared: Prepared, blobs: &Arc<BlobStore>) -> Result<Study, Error> {
    prepared.store(blobs)?;
    Ok(Study::new(prepared.creation))
}

/// Removes what an earlier process left behind that nobody needs.
fn remove_leftovers(study: &Study, blobs: &BlobStore) -> Result<(), Error> {
    let needed = study.blobs();
    for digest in blobs.list()?.iter().filter(|digest| !needed.contains(digest)) {
        blobs.remove(digest)?;
    }
    Ok(())
}
