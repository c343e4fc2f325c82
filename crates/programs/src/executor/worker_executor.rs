//! Runs the units of a class or worker, which trains on the study's partitions.

use super::streamed::CheckpointStream;
use super::with_job;
use crate::checkpoint::Checkpoint;
use crate::worker::{Rows, WorkerUnit, Workers, usable};
use crate::{Error, Hosting, Job};
use std::sync::Arc;
use wallaby_core::ids::Digest;
use wallaby_core::program::ProgramOutput;
use wallaby_core::seed::Seed;
use wallaby_core::unit::{Failure, Metrics, UnitOutput, UnitStep};
use wallaby_core::value::Config;
use wallaby_core::workload::ProgramKind;
use wallaby_executor::{Executor, Progress, Store, TrainedModel, UnitContext, rejected};

/// A study's data. This crate decodes none of it.
pub trait Dataset: Send + Sync {
    /// Verifies the data of a step, and restores what is missing or corrupt.
    ///
    /// # Errors
    /// No intact copy was found.
    fn open(&self, step: UnitStep, progress: &Progress) -> Result<Box<dyn UnitData + '_>, Failure>;
}

/// The verified data of one unit.
pub trait UnitData {
    /// Sets [`Hosting::rows`] or [`Hosting::shards`] if the data is in files.
    fn locate(&self, hosting: &mut Hosting);

    /// What a worker needs to know of the rows, once they are located.
    ///
    /// # Errors
    /// They cannot be read.
    fn worker_rows(&self, hosting: &Hosting) -> Result<Rows<'_>, Failure>;

    /// Checks that no shard has changed since it was opened.
    ///
    /// # Errors
    /// One has. Neither the unit's result nor its error counts then.
    fn check_unchanged(&self) -> Result<(), Failure>;

    /// Converts metrics from the scale of the partitions to that of the data file.
    fn restore_metrics(&self, metrics: &mut Metrics);
}

/// The executor of a study whose trials hop between worker processes.
pub struct WorkerExecutor {
    workers: Workers,
    seed: u64,
    hosting: Hosting,
    dataset: Arc<dyn Dataset>,
}

/// One request to a worker.
struct Call<'a> {
    config: &'a Config,
    hosting: Hosting,
    checkpoints: &'a Arc<CheckpointStream>,
    unit_seed: Seed,
    data: &'a dyn UnitData,
    progress: &'a Progress,
}

/// A method of [`Workers`].
type Action<T> = fn(&Workers, &Job<'_>, &WorkerUnit<'_>) -> Result<T, Error>;

impl WorkerExecutor {
    /// Creates the executor of a study whose user code is a Python class or a worker program.
    pub fn new(kind: ProgramKind, seed: u64, hosting: Hosting, dataset: Arc<dyn Dataset>) -> Self {
        Self { workers: Workers::new(kind), seed, hosting, dataset }
    }

    /// Its kind of user code.
    pub fn kind(&self) -> ProgramKind {
        self.workers.kind()
    }

    /// A model's raw outputs for each row; empty if the code only reports metrics.
    ///
    /// # Errors
    /// As [`Executor::run`].
    pub fn scores(
        &self,
        model: TrainedModel<'_>,
        store: &Arc<dyn Store>,
        data: &dyn UnitData,
    ) -> Result<Vec<f32>, Failure> {
        self.call_model(model, store, data, Workers::scores).map(|(_, scores)| scores)
    }

    /// A model's metrics, in the units of the data file.
    ///
    /// # Errors
    /// As [`Executor::run`].
    pub fn evaluate(
        &self,
        model: TrainedModel<'_>,
        store: &Arc<dyn Store>,
        data: &dyn UnitData,
    ) -> Result<Metrics, Failure> {
        let mut metrics = self.call_model(model, store, data, Workers::validate)?;
        data.restore_metrics(&mut metrics);
        Ok(metrics)
    }

    /// Stores a class's checkpoint with the frozen weights that it had left out, and returns its digest.
    ///
    /// # Errors
    /// As [`Executor::run`].
    pub fn complete(
        &self,
        model: TrainedModel<'_>,
        store: &Arc<dyn Store>,
        description: serde_json::Value,
    ) -> Result<Digest, Failure> {
        let stream = CheckpointStream::new(store, Some(model.state), false);
        let mut hosting = Hosting { trial: model.trial.0, ..self.hosting.clone() };
        hosting.checkpoints = Some(stream.clone());
        let metrics = Box::new(|_: &[f32]| Metrics::new());
        let unit = WorkerUnit {
            rows: Rows { description, count: 0, outputs: None, encoded: Vec::new(), metrics },
            unit_seed: model.unit_seed(self.seed),
            state: None,
            progress: &|_, _| {},
        };
        with_job(model.config, self.seed, &hosting, &Progress::default(), |job| {
            self.workers.complete(job, &unit)
        })
        .map_err(|error| error.into_failure(None))?;
        stream.kept().map(|(digest, _)| digest).ok_or_else(|| rejected("it saves no state"))
    }

    /// A function validates by itself, within the last training unit of an epoch.
    fn train_function(&self, mut call: Call<'_>) -> Result<Metrics, Failure> {
        let validation = self.dataset.open(UnitStep::Validate, call.progress)?;
        let mut located = Hosting::default();
        validation.locate(&mut located);
        let table = located.rows.map(|rows| ("rows".to_owned(), rows));
        call.hosting.validation = located.shards.into_iter().flatten().chain(table).collect();
        let trained = self.call(call, Workers::train);
        validation.check_unchanged()?;
        trained.map(|(metrics, _)| metrics)
    }

    fn call_model<T>(
        &self,
        model: TrainedModel<'_>,
        store: &Arc<dyn Store>,
        data: &dyn UnitData,
        action: Action<T>,
    ) -> Result<T, Failure> {
        let call = Call {
            config: model.config,
            hosting: Hosting { trial: model.trial.0, ..self.hosting.clone() },
            checkpoints: &CheckpointStream::new(store, Some(model.state), false),
            unit_seed: model.unit_seed(self.seed),
            data,
            progress: &Progress::default(),
        };
        self.call(call, action)
    }

    fn call<T>(&self, call: Call<'_>, action: Action<T>) -> Result<T, Failure> {
        let Call { config, mut hosting, checkpoints, unit_seed, data, progress } = call;
        hosting.checkpoints = Some(checkpoints.clone());
        data.locate(&mut hosting);
        let unit = WorkerUnit {
            rows: data.worker_rows(&hosting)?,
            unit_seed,
            state: None,
            progress: &|done, expected| progress.set(done, expected),
        };
        let result = with_job(config, self.seed, &hosting, progress, |job| {
            action(&self.workers, job, &unit)
        });
        data.check_unchanged()?;
        result.map_err(|error| error.into_failure(None))
    }
}

impl Executor for WorkerExecutor {
    fn run(&self, context: &UnitContext<'_>) -> Result<UnitOutput, Failure> {
        let start = context.start;
        let step = start.attempt.unit.step;
        let hosting = self.hosting.enter_slot(context);
        let checkpoints =
            CheckpointStream::new(context.checkpoints, start.attempt.input, start.closes_epoch);
        let data = self.dataset.open(step, context.progress)?;
        let call = Call {
            config: &start.config,
            hosting,
            checkpoints: &checkpoints,
            unit_seed: context.unit_seed(self.seed),
            data: &*data,
            progress: context.progress,
        };
        let is_function = self.kind() == ProgramKind::HoppingFunction;
        let (mut metrics, (state, bytes)) = match step {
            UnitStep::Train(_) => {
                let metrics = match is_function {
                    true => self.train_function(call)?,
                    false => self.call(call, Workers::train)?.0,
                };
                (metrics, checkpoints.kept().expect("a trained checkpoint is streamed"))
            }
            UnitStep::Validate => {
                let validated = context.validated_checkpoint()?;
                let metrics = match is_function {
                    true => reported(context, validated.0, &call.hosting)?,
                    false => self.call(call, Workers::validate)?,
                };
                (metrics, validated)
            }
        };
        data.restore_metrics(&mut metrics);
        let warnings = checkpoints.take_warnings();
        let program = (!warnings.is_empty())
            .then(|| Box::new(ProgramOutput { warnings, ..ProgramOutput::default() }));
        Ok(UnitOutput { state, bytes, metrics, millis: 0, program })
    }

    fn keeps_processes(&self) -> bool {
        true
    }

    fn vacate(&self, slot: u32) {
        self.hosting.machine().vacate(slot);
    }
}

/// The metrics that a function has reported at the end of its epoch.
fn reported(
    context: &UnitContext<'_>,
    state: Digest,
    hosting: &Hosting,
) -> Result<Metrics, Failure> {
    let content = context.checkpoints.reader(state).map_err(|error| error.for_checkpoint(state))?;
    let metrics = Checkpoint::header(content).and_then(|header| usable(header.metrics, hosting));
    metrics.map_err(|error| error.into_failure(Some(state)))
}
