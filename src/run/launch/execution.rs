//! Chooses a study's executor from its workload.

use crate::error::Error;
use crate::run::code;
use crate::run::recorded::metadata_of;
use std::path::PathBuf;
use std::sync::Arc;
use wallaby_actors::executor::StudyExecutor;
use wallaby_actors::fault::Faults;
use wallaby_blobs::BlobStore;
use wallaby_core::hop::Shuffle;
use wallaby_core::record::Creation;
use wallaby_core::study::Study;
use wallaby_core::workload::ProgramKind;
use wallaby_executor::Executor;
use wallaby_programs::Hosting;
use wallaby_programs::executor::{TrialExecutor, WorkerExecutor};
use wallaby_train::executor::{FamilyExecutor, Predictor, StudyData, WorkerPredictor};
use wallaby_train::{Devices, Registry};

/// Everything that an executor of one study is built from on this machine.
#[derive(Clone)]
pub(crate) struct Execution {
    /// `None` if the units run through a model family.
    pub(crate) program: Option<ProgramKind>,
    pub(crate) seed: u64,
    pub(crate) partitions_per_epoch: Option<u32>,
    pub(crate) shuffle: Option<Shuffle>,
    /// The families that its trials may name.
    pub(crate) registry: Registry,
    pub(crate) devices: Devices,
    pub(crate) data: Arc<StudyData>,
    pub(crate) blobs: Arc<BlobStore>,
    pub(crate) hosting: Hosting,
    /// Where the output of user code goes, one file per trial.
    pub(crate) log_folder: Option<PathBuf>,
    pub(crate) faults: Faults,
}

impl Execution {
    /// The same with the code of an earlier revision of the study.
    pub(crate) fn of_earlier_revision(&self, creation: &Creation) -> Result<Self, Error> {
        let facts = metadata_of(creation)?;
        let project =
            code::project(creation, &facts, &self.blobs, &self.data.source, std::env::temp_dir());
        let hosting = Hosting {
            project: project.map(|project| Arc::new(project.restored().unwrap_or(project))),
            is_earlier_revision: true,
            // A trial that has continued in a later revision names the code of that one.
            entry_point: entry_point(creation),
            spec: creation.spec.program.clone(),
            parameters: creation.spec.search.space.domains.keys().cloned().collect(),
            ..self.hosting.clone()
        };
        Ok(Self { hosting, ..self.clone() })
    }

    /// The same with the code that the best trial ran with.
    pub(crate) fn of_best_trial(self, study: &Study) -> Result<Self, Error> {
        let creation = study.best_definition();
        if creation.revision_number() == study.revision() {
            return Ok(self);
        }
        self.of_earlier_revision(creation)
    }

    /// The study's executor, with what a trainer needs besides.
    pub(crate) fn executor(&self) -> StudyExecutor {
        let hosting = self.hosting.clone();
        let executor: Box<dyn Executor> = match self.program {
            None => Box::new(self.family_executor(hosting)),
            Some(kind) if kind.is_process_per_trial() => {
                Box::new(TrialExecutor::new(kind, self.seed, hosting))
            }
            Some(kind) => Box::new(self.worker_executor(kind, hosting)),
        };
        StudyExecutor {
            executor,
            blobs: Arc::clone(&self.blobs),
            manifest: self.data.manifest.clone(),
            faults: self.faults.clone(),
            log_folder: self.log_folder.clone(),
        }
    }

    /// Applies the study's trained models; `None` for a command or function, which has no such model.
    pub(crate) fn predictor(&self, hosting: Hosting) -> Option<Box<dyn Predictor>> {
        match self.program {
            None => Some(Box::new(self.family_executor(hosting))),
            Some(kind) if kind.is_process_per_trial() => None,
            Some(kind) => {
                let executor = self.worker_executor(kind, hosting);
                Some(Box::new(WorkerPredictor { executor, data: Arc::clone(&self.data) }))
            }
        }
    }

    fn family_executor(&self, hosting: Hosting) -> FamilyExecutor {
        FamilyExecutor {
            families: self.registry.clone(),
            devices: self.devices.clone(),
            data: Arc::clone(&self.data),
            seed: self.seed,
            partitions_per_epoch: self.partitions_per_epoch,
            shuffle: self.shuffle.clone(),
            hosting,
        }
    }

    pub(crate) fn worker_executor(&self, kind: ProgramKind, hosting: Hosting) -> WorkerExecutor {
        WorkerExecutor::new(kind, self.seed, hosting, self.data.clone())
    }
}

/// The function or class of a revision, if all its trials have the same.
fn entry_point(creation: &Creation) -> Option<String> {
    let [model] = creation.spec.models.0.as_slice() else { return None };
    ProgramKind::python_code(model).map(str::to_owned)
}
