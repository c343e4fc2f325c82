//! Studies whose code exists only in the Python process that started them, and the guard that keeps
//! every other process from running them. Without it, each trial would fail and spend the budget.
//!
//! The journal does not record this, because it can change from one call of `wallaby.run` to the
//! next. It follows from the script that `python/wallaby/_code/stored_code.py` generates on each call.

use crate::error::Error;
use crate::run::folder::{FolderError, RunFolder, resume_command};
use crate::run::recorded::{RecordedStudy, metadata_of};
use crate::study_file::StudyFile;
use crate::system::scratch::ScratchDir;
use std::path::{Path, PathBuf};
use std::{env, fs, io};
use wallaby_blobs::BlobStore;
use wallaby_core::models::Models;
use wallaby_core::record::Creation;
use wallaby_core::workload::ProgramKind;
use wallaby_programs::FOLDER;
use wallaby_programs::project::archive;

/// The name of the generated script. It is in a folder whose name ends in `.study`.
const SCRIPT: &str = "study_code.py";

/// The first line of the placeholder for a function or class. Stored runs have it, so it is frozen.
const CALL_HEADER: &str =
    r#""""The code of this study lives in the script or notebook that has started it.""""#;

/// The whole script of a `wallaby.Loop`, and the function in it. Frozen likewise.
const LOOP_SCRIPT: &str = "from wallaby.loop import pass_on\n";
const LOOP_FUNCTION: &str = "pass_on";

/// The `model.function` of a study of `wallaby.optuna`, which has no script. Frozen likewise.
const IN_CALLER: &str = "study_code.py:objective_in_caller";

/// The Python process that a study's trials cannot run without.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PythonHost {
    pub(crate) kind: HostKind,
    /// Where the study has recorded its generated script, if it is no longer there.
    missing_script: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HostKind {
    /// A call of `wallaby.run`, whose trials are forks of the calling process.
    Call,
    /// A `wallaby.Loop`, which evaluates the trials itself.
    Loop,
    /// A study of `wallaby.optuna`, whose trials the caller asks for.
    Optuna,
}

/// What the code is needed for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Purpose {
    RunTrials,
    Retrain,
    Predict,
}

impl PythonHost {
    /// For code that runs in place. `None` if any process can load it.
    fn for_models(models: &Models) -> Option<Self> {
        if ProgramKind::Function.code(models.0.first()?) == Some(IN_CALLER) {
            return Some(Self { kind: HostKind::Optuna, missing_script: None });
        }
        let entry = GeneratedEntry::of(models)?;
        match fs::read_to_string(entry.folder.join(&entry.script)) {
            Ok(script) => Self::from_script(&script),
            Err(error) if error.kind() == io::ErrorKind::NotFound => entry.host_if_deleted(),
            Err(_) => None,
        }
    }

    /// For a stored study, which may run from a snapshot among the blobs in the folder `blobs`.
    pub(crate) fn for_study(creation: &Creation, blobs: &Path) -> Option<Self> {
        let Some(snapshot) = creation.manifest.code else {
            // Format 2 kept the code of a cluster study in its first record.
            let has_inline_code = metadata_of(creation).is_ok_and(|facts| !facts.code.is_empty());
            return if has_inline_code { None } else { Self::for_models(&creation.spec.models) };
        };
        let entry = GeneratedEntry::of(&creation.spec.models)?;
        let bytes = BlobStore::open_read_only(blobs).get(&snapshot.digest).ok()?;
        let scratch = ScratchDir::new(&env::temp_dir()).ok()?;
        archive::unpack(&bytes, scratch.path()).ok()?;
        Self::from_script(&fs::read_to_string(scratch.path().join(&entry.script)).ok()?)
    }

    pub(crate) fn for_recorded(recorded: &RecordedStudy) -> Option<Self> {
        Self::for_study(&recorded.study.creation, &recorded.folder.blobs())
    }

    /// Reads the journal only if the run was started from Python.
    pub(crate) fn for_run(folder: &RunFolder) -> Option<Self> {
        let document = fs::read_to_string(folder.join("study.json")).ok()?;
        if !document.contains(SCRIPT) {
            return None;
        }
        Self::for_recorded(&RecordedStudy::read_snapshot(folder.clone()).ok()?)
    }

    /// Set if the run is a study of `wallaby.optuna`. Does not read the journal.
    pub(crate) fn for_ask_and_tell(folder: &RunFolder) -> Option<Self> {
        let document = fs::read_to_string(folder.join("study.json")).ok()?;
        document
            .contains(IN_CALLER)
            .then_some(Self { kind: HostKind::Optuna, missing_script: None })
    }

    fn from_script(script: &str) -> Option<Self> {
        let kind = if script.starts_with(CALL_HEADER) {
            HostKind::Call
        } else if script == LOOP_SCRIPT {
            HostKind::Loop
        } else {
            return None;
        };
        Some(Self { kind, missing_script: None })
    }

    /// Whether the host has started this process, and can run its trials.
    pub(crate) fn is_attached(&self) -> bool {
        match self.kind {
            HostKind::Optuna => false,
            // Its trials are forks, which need no script.
            HostKind::Call => env::var_os("WALLABY_CALLER").is_some(),
            HostKind::Loop => {
                env::var_os("WALLABY_LOOP").is_some() && self.missing_script.is_none()
            }
        }
    }

    /// Fails unless the host is attached. `study` names the study in the message.
    pub(crate) fn require(&self, study: &str, purpose: Purpose) -> Result<(), Error> {
        if self.is_attached() { Ok(()) } else { Err(self.error(study, purpose)) }
    }

    pub(crate) fn error(&self, study: &str, purpose: Purpose) -> Error {
        let action = match purpose {
            Purpose::RunTrials => "run trials",
            Purpose::Retrain => "be retrained",
            Purpose::Predict => "predict",
        };
        if let Some(script) = &self.missing_script {
            let message = format!(
                "{study} cannot {action}: its code was in {}, which no longer exists; nothing was \
                 changed\nif its folder was moved, move it back; if it was deleted, repeat the \
                 Python call in its original place",
                script.display()
            );
            return FolderError::NeedsPython { message }.into();
        }
        let cause = match self.kind {
            HostKind::Call => "only the script or notebook that called `wallaby.run` has its code",
            HostKind::Loop => "its trials are evaluated by a `wallaby.Loop`",
            HostKind::Optuna => "its trials are started and stopped by `wallaby.optuna`",
        };
        let remedy = match (purpose, self.kind) {
            (Purpose::RunTrials, HostKind::Call) => {
                "repeat that call to resume the study, with more `trials` or `epochs` to extend it; \
                 the study that it returns has `retry()`"
            }
            (Purpose::RunTrials, HostKind::Loop) => {
                "create the same loop again to resume the study, with more `trials` to extend it; \
                 `loop.study.retry()` works while that loop has trials left"
            }
            (Purpose::RunTrials, HostKind::Optuna) => {
                "load the study in Python, and use its `optimize`, `enqueue_trial` or `stop`"
            }
            (Purpose::Retrain, _) => {
                "to verify or retrain trials, define the function or class in a file, and run a \
                 study file that names it in `model.function` or `model.class`"
            }
            (Purpose::Predict, _) => {
                "repeat that call, and use `best.predict(data)` of the study that it returns"
            }
        };
        let message =
            format!("{study} cannot {action} from here: {cause}; nothing was changed\n{remedy}");
        FolderError::NeedsPython { message }.into()
    }
}

/// Fails if the study file's code needs a host that is not attached.
pub(crate) fn require_for_file(file: &StudyFile) -> Result<(), Error> {
    match PythonHost::for_models(&file.models) {
        Some(host) => host.require(&file.name, Purpose::RunTrials),
        None => Ok(()),
    }
}

/// What resumes a run, as the subject of "… resumes it".
pub(crate) fn resume_advice(host: Option<&PythonHost>, run: &Path) -> String {
    match host.map(|host| host.kind) {
        None => format!("`{}`", resume_command(run)),
        Some(HostKind::Call) => "repeating the `wallaby.run` call".to_owned(),
        Some(HostKind::Loop) => "creating the same `wallaby.Loop` again".to_owned(),
        Some(HostKind::Optuna) => "loading it in Python and calling `optimize`".to_owned(),
    }
}

/// An entry point in the generated script.
struct GeneratedEntry {
    folder: PathBuf,
    /// Absolute, or relative to `folder`.
    script: PathBuf,
    name: String,
}

impl GeneratedEntry {
    fn of(models: &Models) -> Option<Self> {
        let model = models.0.first()?;
        let entry_point = ProgramKind::python_code(model)?;
        let (script, name) = entry_point.rsplit_once(':')?;
        if !Path::new(script).ends_with(SCRIPT) {
            return None;
        }
        let folder = model.get(FOLDER)?.as_text()?;
        Some(Self { folder: folder.into(), script: script.into(), name: name.to_owned() })
    }

    /// Only the host can write the script again.
    fn host_if_deleted(&self) -> Option<PythonHost> {
        let script = self.folder.join(&self.script);
        if script.parent()?.extension()? != "study" {
            return None;
        }
        let kind = if self.name == LOOP_FUNCTION { HostKind::Loop } else { HostKind::Call };
        Some(PythonHost { kind, missing_script: Some(script) })
    }
}
