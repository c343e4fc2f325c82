//! What a trainer works with: the model family, the data, the device, the store of checkpoints.
//! Turns the order to start a unit into a result or a failure, on the calling thread.

mod checkpoints;
mod format1;
mod inputs;

use crate::blobs::{BlobError, BlobStore};
use crate::fault::Faults;
use crate::logs;
use crate::memory::{Memory, NoRoom, Room};
use checkpoints::Streamed;
use std::sync::Arc;
use std::time::Instant;
use wallaby_core::engine::Start;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::program::ProgramOutput;
use wallaby_core::record::{Blob, Manifest, Shard};
use wallaby_core::seed::Seed;
use wallaby_core::unit::{Failure, Metrics, Output, Step, Unit};
use wallaby_core::value::Config;
use wallaby_data::{PartitionRows, Problem};
use wallaby_programs::Error as ProgramError;
use wallaby_train::{Devices, Family, Folded, Hosting, Progress, Registry, UnitError};

/// Brings a partition to the store again, from where the data came from; an error says why not.
pub type Source = dyn Fn(Digest) -> Result<(), String> + Send + Sync;

/// Everything a unit needs; one value serves all trainers of a node.
pub struct Workbench {
    /// The families that trials may be of.
    pub families: Registry,
    /// What the data asks of a model.
    pub problem: Problem,
    /// Where to compute.
    pub devices: Devices,
    /// Partitions and checkpoints.
    pub blobs: Arc<BlobStore>,
    /// Which blob is which partition.
    pub manifest: Manifest,
    /// The study's seed.
    pub seed: u64,
    /// Where a damaged or missing partition can be had again.
    pub source: Box<Source>,
    /// Faults to inject; none outside tests.
    pub faults: Faults,
    /// The memory of all studies.
    pub memory: Arc<Memory>,
    /// What programs of the user are told.
    pub hosting: Hosting,
}

/// A model with all that it needs to compute.
pub type Call<'a, T> =
    &'a dyn Fn(&dyn Family, &wallaby_train::Unit<'_>, &dyn PartitionRows) -> Result<T, UnitError>;

/// The data that a model is given.
#[derive(Clone, Copy)]
pub enum Input<'a> {
    /// A partition in the store.
    Stored(Blob),
    /// Shards in the store.
    Shards(&'a [Shard]),
    /// Rows that are in no store.
    Given(&'a dyn PartitionRows),
}

/// A model to compute with.
struct Model<'a> {
    config: &'a Config,
    state: Option<Digest>,
    /// Where that is, and where the next one goes.
    states: &'a Arc<BlobStore>,
    streamed: Arc<Streamed>,
    hosting: Hosting,
    part: [f64; 2],
    unit_seed: Seed,
}

impl Workbench {
    /// Runs a unit as ordered: restores its state from the store, and stores the next one. Tells
    /// `progress` of every batch, and ends after one if that says so.
    ///
    /// # Errors
    /// Why it gave no result. A panic of the model is for the caller to catch.
    pub fn execute(&self, start: &Start, progress: &Progress) -> Result<Output, Failure> {
        let began = Instant::now();
        self.faults.strike(&start.attempt.unit);
        let hosting = self.hosting_of(start);
        if let Some(machine) = hosting.machine.as_ref().filter(|it| !it.has_resident(&hosting)) {
            machine.vacate(hosting.slot);
        }
        let output = self.execute_in(&self.blobs, start, progress)?;
        Ok(Output { millis: began.elapsed().as_millis() as u64, ..output })
    }

    /// Computes a unit whose checkpoints are in `states`. Metrics are in the units of the data file.
    ///
    /// # Errors
    /// As [`Workbench::execute`].
    pub fn execute_in(
        &self,
        states: &Arc<BlobStore>,
        start: &Start,
        progress: &Progress,
    ) -> Result<Output, Failure> {
        let (unit, state) = (start.attempt.unit, start.attempt.input);
        let streamed = Streamed::new(states, state, start.closes_epoch);
        let model = |unit_seed| Model {
            config: &start.config,
            state,
            states,
            streamed: Arc::clone(&streamed),
            hosting: self.hosting_of(start),
            part: self.part(&unit),
            unit_seed,
        };
        let input = self.input_of(unit.step)?;
        let ((state, bytes), mut metrics, program) = match unit.step {
            Step::Train(id) => {
                let model = model(Seed::of_unit(self.seed, unit.trial, unit.epoch, id));
                let train: Call<'_, _> = &|family, unit, rows| family.train_with_output(unit, rows);
                let ((trained, program), _room) = self.call(model, input, progress, train)?;
                let (kept, bytes) = (streamed.outcome().kept, trained.state.len() as u64);
                let store = || {
                    states.put_whole_state(&trained.state, start.closes_epoch).map(|it| (it, bytes))
                };
                let stored =
                    kept.map_or_else(store, Ok).map_err(|error| storage_failure(&error))?;
                (stored, trained.metrics, program)
            }
            Step::Validate => {
                let state = state.ok_or_else(untrained)?;
                let bytes = states.len(&state).map_err(|error| state_failure(state, &error))?;
                let model = model(Seed::of_trial(self.seed, unit.trial).child("validation"));
                let machine = model.hosting.machine.as_ref();
                let holds_slot = machine.is_some_and(|it| it.has_resident(&model.hosting));
                let validate: Call<'_, _> = &|family, unit, rows| family.validate(unit, rows);
                let (metrics, _) = self.call(model, input, progress, validate)?;
                let warnings = std::mem::take(&mut streamed.outcome().warnings);
                let program = ProgramOutput { holds_slot, warnings, ..ProgramOutput::default() };
                (
                    (state, bytes),
                    metrics,
                    Some(program).filter(|it| *it != ProgramOutput::default()),
                )
            }
        };
        self.problem.restore_metrics(&mut metrics);
        Ok(Output { state, bytes, metrics, millis: 0, program: program.map(Box::new) })
    }

    /// Asks the trained model of a trial, outside any unit.
    ///
    /// # Errors
    /// As [`Workbench::execute`].
    pub fn ask<T>(
        &self,
        (trial, config, state): (TrialId, &Config, Digest),
        hosting: Hosting,
        input: Input<'_>,
        ask: Call<'_, T>,
    ) -> Result<T, Failure> {
        let model = Model {
            config,
            state: Some(state),
            states: &self.blobs,
            streamed: Streamed::new(&self.blobs, Some(state), false),
            hosting: Hosting { trial: trial.0, log: None, ..hosting },
            part: [0.0, 1.0],
            unit_seed: Seed::of_trial(self.seed, trial).child("prediction"),
        };
        self.call(model, input, &Progress::default(), ask).map(|(answer, _)| answer)
    }

    /// The metrics of such a model on the test set; `None` if the study has none.
    ///
    /// # Errors
    /// As [`Workbench::execute`].
    pub fn test(
        &self,
        model: (TrialId, &Config, Digest),
        hosting: Hosting,
    ) -> Result<Option<Metrics>, Failure> {
        let Some(blob) = self.manifest.test else { return Ok(None) };
        let input =
            self.manifest.shards.as_ref().map_or(Input::Stored(blob), |it| Input::Shards(&it.test));
        let mut metrics =
            self.ask(model, hosting, input, &|family, unit, rows| family.validate(unit, rows))?;
        self.problem.restore_metrics(&mut metrics);
        Ok(Some(metrics))
    }

    fn hosting_of(&self, start: &Start) -> Hosting {
        let Unit { trial, epoch, .. } = start.attempt.unit;
        Hosting {
            log: self.hosting.log.as_ref().map(|folder| logs::file_of(folder, trial)),
            trial: trial.0,
            slot: start.attempt.slot.index,
            epoch: epoch.0,
            epochs: start.epochs,
            history: start.history.clone(),
            ..self.hosting.clone()
        }
    }

    /// Waits until there is memory for a model of this configuration that works on so many rows.
    ///
    /// # Errors
    /// There will never be enough, or the configuration makes no model.
    fn room_for(&self, config: &Config, rows: u64, progress: &Progress) -> Result<Room, Failure> {
        let (family, config) = self.families.of(config).map_err(|error| failure(error, None))?;
        let folded = self.problem.folds.as_ref().map(|folds| Folded { family, folds });
        let family = folded.as_ref().map_or(family, |folded| folded);
        let needed = family.memory(&config, &self.problem, self.devices.kind(), rows);
        let needed = needed.map_err(|error| failure(error, None))?;
        self.memory.room(needed, progress).map_err(|error| match error {
            NoRoom::Never(error) => refused(error),
            NoRoom::Stopped(error) => failure(error, None),
        })
    }

    /// Also returns the model's memory, which its result may still take.
    fn call<T>(
        &self,
        model: Model<'_>,
        input: Input<'_>,
        progress: &Progress,
        call: Call<'_, T>,
    ) -> Result<(T, Room), Failure> {
        let Model { config, state, states, streamed, mut hosting, part, unit_seed } = model;
        let count = match input {
            Input::Stored(blob) => blob.rows,
            Input::Shards(_) => 0,
            Input::Given(rows) => rows.rows() as u64,
        };
        // Before anything of it is in memory.
        let room = self.room_for(config, count, progress)?;
        let (family, config) = self.families.of(config).map_err(|error| failure(error, state))?;
        let folded = self.problem.folds.as_ref().map(|folds| Folded { family, folds });
        let family = folded.as_ref().map_or(family, |folded| folded);
        let streams = family.program().is_some() && !family.reads_own_data();
        hosting.checkpoints = streams.then(|| Arc::clone(&streamed) as _);
        let load = |state| states.get(&state).map_err(|error| state_failure(state, &error));
        let bytes = state.filter(|_| !streams).map(load).transpose()?;
        let (stored, targets);
        let (rows, partition): (&dyn PartitionRows, _) = match input {
            Input::Stored(blob) => {
                (stored, hosting.rows) = (self.rows(blob)?, Some(self.blobs.path(&blob.digest)));
                (&*stored, Some(blob.digest))
            }
            Input::Shards(shards) => {
                hosting.shards = Some(self.verified(shards, progress)?);
                targets = self.targets(shards)?;
                (&targets, None)
            }
            Input::Given(rows) => (rows, None),
        };
        let unit = wallaby_train::Unit {
            config: &config,
            problem: &self.problem,
            part,
            trial_seed: Seed::of_trial(self.seed, TrialId(hosting.trial)),
            unit_seed,
            state: bytes.as_deref(),
            partition,
            cache: Some(&*self.memory),
            device: self.devices.of_slot(hosting.slot),
            progress,
            hosting: &hosting,
        };
        let result = call(family, &unit, rows);
        if let Input::Shards(shards) = input {
            // Neither a result nor an error counts if a shard has changed meanwhile.
            shards.iter().try_for_each(|shard| self.check(shard)).map_err(Failure::DataUnusable)?;
        }
        let failed =
            |error| streamed.outcome().failure.take().unwrap_or_else(|| failure(error, state));
        Ok((result.map_err(failed)?, room))
    }

    /// Which part of its training a unit is, in epochs, if the trial visits the partitions in their
    /// cycle. In another order a unit has the same part, so that it can be done again alone.
    fn part(&self, unit: &Unit) -> [f64; 2] {
        let epochs = f64::from(unit.epoch.0.saturating_sub(1));
        let partitions = self.manifest.partitions.len().max(1) as u32;
        let visited = match unit.step {
            Step::Train(id) => (id.0 + partitions - unit.trial.0 % partitions) % partitions,
            Step::Validate => partitions - 1,
        };
        [visited, visited + 1].map(|visited| epochs + f64::from(visited) / f64::from(partitions))
    }

    /// Where the rows are that a step works on.
    fn input_of(&self, step: Step) -> Result<Input<'_>, Failure> {
        let first = self.manifest.blobs_of(step).next().copied();
        let first = first.ok_or_else(|| Failure::DataUnusable(format!("there is no {step}")))?;
        Ok(self
            .manifest
            .shards
            .as_ref()
            .map_or(Input::Stored(first), |it| Input::Shards(it.of(step))))
    }
}

fn state_failure(state: Digest, error: &BlobError) -> Failure {
    match error {
        BlobError::Missing { .. } | BlobError::Damaged { .. } => {
            Failure::StateUnusable { state, detail: error.to_string() }
        }
        error => storage_failure(error),
    }
}

/// A full disk is waited for, a broken one is not.
fn storage_failure(error: &BlobError) -> Failure {
    match error {
        BlobError::Full { .. } => Failure::StorageFull(error.to_string()),
        error => Failure::StorageBroken(error.to_string()),
    }
}

fn untrained() -> Failure {
    refused("cannot validate an untrained state")
}

fn refused(why: impl std::fmt::Display) -> Failure {
    Failure::Refused(format!("rejected by the model: {why}"))
}

/// What a model's error means for the study.
fn failure(error: UnitError, input: Option<Digest>) -> Failure {
    let detail = error.to_string();
    match (error, input) {
        (UnitError::Diverged { .. } | UnitError::Hosted(ProgramError::Diverged(_)), _) => {
            Failure::Diverged(detail)
        }
        (UnitError::Hosted(ProgramError::Misread(_)), _) => Failure::Misread(detail),
        (UnitError::Hosted(ProgramError::CodeChanged(_)), _) => Failure::CodeChanged(detail),
        (UnitError::Stopped, _) => Failure::Stopped,
        (UnitError::BadState(_), Some(state)) => Failure::StateUnusable { state, detail },
        (UnitError::RowsLost(_), _) => Failure::DataUnusable(detail),
        (UnitError::Device { .. }, _) => Failure::Panicked(detail),
        (UnitError::Program { .. }, _) => Failure::Program(detail),
        (UnitError::ProgramError { .. } | UnitError::NoReport { .. }, _) => {
            Failure::Refused(detail)
        }
        _ => refused(detail),
    }
}
