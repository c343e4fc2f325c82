//! Runs the units of code that trains on the study's partitions: a class, a worker, or a function or
//! command with `[data]`.

use super::streamed::CheckpointStream;
use super::with_job;
use crate::checkpoint::Checkpoint;
use crate::visit::{Phase, Visit};
use crate::worker::{Rows, WorkResult, WorkerUnit, Workers, usable};
use crate::{Error, Hosting, Job, hopping_command, locked};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use wallaby_contract::Header;
use wallaby_core::ids::{Digest, PartitionId};
use wallaby_core::program::{Exit, ProgramOutput};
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

    /// Whether the data is in a cache, which may evict what is not open.
    fn is_cached(&self) -> bool;

    /// Tells such a cache which steps a slot opens next.
    fn expect(&self, slot: u32, steps: &mut dyn Iterator<Item = UnitStep>);

    /// Tells it to free up space for a checkpoint of this size.
    fn reserve_space(&self, checkpoint_bytes: u64);

    /// Tells it that a write did not fit. Returns whether it has freed more of the disk.
    fn give_way(&self) -> bool;
}

/// How the system and PyTorch report a write to a full disk.
const FULL_DISK: [&str; 4] =
    ["No space left", "Disk quota exceeded", "file write failed", "unexpected pos"];

fn is_full_disk(failure: &Failure) -> bool {
    let text = failure.to_string();
    matches!(failure, Failure::StorageFull(_)) || FULL_DISK.iter().any(|it| text.contains(it))
}

const RETURNED_EARLY: &str =
    "the function has returned before budget.epochs, so its later epochs repeat its last report";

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
    /// By slot: what its last save has cost.
    save_costs: Mutex<BTreeMap<u32, Duration>>,
    /// The size of the largest checkpoint so far.
    checkpoint_bytes: AtomicU64,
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
        Self {
            workers: Workers::new(kind),
            seed,
            hosting,
            dataset,
            save_costs: Mutex::default(),
            checkpoint_bytes: AtomicU64::new(0),
        }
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

    /// Trains on the unit's own partition, and on as many of its route as it takes.
    fn train(
        &self,
        context: &UnitContext<'_>,
        first: PartitionId,
        hosting: Hosting,
        checkpoints: &Arc<CheckpointStream>,
    ) -> Result<(Metrics, ProgramOutput), Failure> {
        let hosting = Hosting { checkpoints: Some(checkpoints.clone()), ..hosting };
        let (start, progress) = (context.start, context.progress);
        let time = {
            let costs = locked(&self.save_costs);
            costs.get(&hosting.slot).or(costs.values().max()).copied().unwrap_or_default()
        };
        let cost = (time, self.checkpoint_bytes.load(Ordering::Relaxed));
        let visit =
            Visit::begin(context, &*self.dataset, (self.seed, first), hosting.clone(), cost)?;
        let mut output = ProgramOutput::default();
        // Reading the header verifies the whole checkpoint, and a function ends only with an epoch.
        let begins_epoch =
            start.history.as_ref().is_some_and(|it| it.metrics.is_some() || it.donor.is_some());
        let may_have_ended =
            self.kind() == ProgramKind::HoppingFunction && (begins_epoch || !visit.has_route());
        if may_have_ended && start.attempt.input.is_some() {
            let input = context.validated_checkpoint()?;
            if header_of(context, input.0)?.has_ended {
                checkpoints.keep_input(input)?;
                checkpoints.warn(RETURNED_EARLY.to_owned());
                output.visit = visit.finish(true).1;
                return Ok((Metrics::new(), output));
            }
        }
        let visit = RefCell::new(visit);
        let result =
            with_job(&start.config, self.seed, &hosting, progress, |job| match self.kind() {
                ProgramKind::HoppingCommand => {
                    hopping_command::run(job, &visit).map(WorkResult::of_folder)
                }
                _ => self
                    .workers
                    .train_along(job, &visit, &|done, expected| progress.set(done, expected)),
            });
        let visit = visit.into_inner();
        visit.check_unchanged()?;
        let result = result.map_err(|error| error.into_failure(start.attempt.input))?;
        // A model that cannot stay in memory is loaded again after each save.
        let is_reloaded = visit.is_cut() && !result.is_loaded;
        let reloading = if is_reloaded { visit.spent(Phase::Loading) } else { Duration::ZERO };
        locked(&self.save_costs).insert(hosting.slot, visit.spent(Phase::Saving) + reloading);
        let file_order = result.folder.as_ref().map(|folder| &folder.file_order);
        output.file_order = file_order.filter(|order| order.len() > 1).cloned();
        if let Some(folder) = result.folder.filter(|_| visit.has_route()) {
            let Header { reports, has_ended, mut metrics, .. } = folder.header;
            visit.restore_metrics(&mut metrics);
            let early = reports < hosting.epoch;
            output.exit = (has_ended && result.has_broken).then_some(Exit {
                early,
                returned: None,
                pruned: None,
            });
            output.reported = usable(metrics, &hosting).ok().filter(|_| !early);
        }
        let metrics;
        (metrics, output.visit) = visit.finish(result.has_broken);
        Ok((metrics, output))
    }

    fn validate(
        &self,
        context: &UnitContext<'_>,
        hosting: Hosting,
        checkpoints: &Arc<CheckpointStream>,
    ) -> Result<Metrics, Failure> {
        let (state, _) = context.validated_checkpoint()?;
        let data = self.dataset.open(UnitStep::Validate, context.progress)?;
        let mut metrics = if self.kind().hops_with_folder() {
            // It has validated by itself, within the last training unit of its epoch.
            usable(header_of(context, state)?.metrics, &hosting)
                .map_err(|error| error.into_failure(Some(state)))?
        } else {
            let (config, progress) = (&context.start.config, context.progress);
            let unit_seed = context.unit_seed(self.seed);
            let call = Call { config, hosting, checkpoints, unit_seed, data: &*data, progress };
            self.call(call, Workers::validate)?
        };
        data.restore_metrics(&mut metrics);
        Ok(metrics)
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
        let hosting = self.hosting.enter_slot(context);
        let checkpoints =
            CheckpointStream::new(context.checkpoints, start.attempt.input, start.closes_epoch);
        let ((metrics, mut program), (state, bytes)) = match start.attempt.unit.step {
            UnitStep::Train(first) => {
                // The size of a first or growing checkpoint is not known before it is written.
                let trained = loop {
                    match self.train(context, first, hosting.clone(), &checkpoints) {
                        Err(failure) if is_full_disk(&failure) && self.dataset.give_way() => {}
                        result => break result?,
                    }
                };
                let kept = checkpoints.kept().expect("a trained checkpoint is streamed");
                self.checkpoint_bytes.fetch_max(kept.1, Ordering::Relaxed);
                (trained, kept)
            }
            UnitStep::Validate => {
                let metrics = self.validate(context, hosting, &checkpoints)?;
                ((metrics, ProgramOutput::default()), context.validated_checkpoint()?)
            }
        };
        program.warnings = checkpoints.take_warnings();
        let program = (program != ProgramOutput::default()).then(|| Box::new(program));
        Ok(UnitOutput { state, bytes, metrics, millis: 0, program })
    }

    fn keeps_processes(&self) -> bool {
        true
    }

    fn vacate(&self, slot: u32) {
        self.hosting.machine().vacate(slot);
    }
}

fn header_of(context: &UnitContext<'_>, state: Digest) -> Result<Header, Failure> {
    let content = context.checkpoints.reader(state).map_err(|error| error.for_checkpoint(state))?;
    Checkpoint::header(content).map_err(|error| error.into_failure(Some(state)))
}
