//! What a trainer works with: the model family, the data, the device, the store of checkpoints.
//! Turns the order to start a unit into a result or a failure, on the calling thread.

use crate::blobs::{BlobError, BlobStore};
use crate::fault::Faults;
use crate::journal::format1;
use crate::logs;
use crate::memory::{Memory, NoRoom, Room, Rows};
use std::sync::Arc;
use std::time::Instant;
use wallaby_core::engine::Start;
use wallaby_core::ids::Digest;
use wallaby_core::program::ProgramOutput;
use wallaby_core::record::{Blob, Manifest};
use wallaby_core::seed::Seed;
use wallaby_core::unit::{Failure, Metrics, Output, Step, Unit};
use wallaby_core::value::Config;
use wallaby_data::{OpenError, PartitionRows, Problem, open_partition};
use wallaby_programs::Error as ProgramError;
use wallaby_train::{Devices, Hosting, Progress, Registry, UnitError};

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

/// What a unit gives.
pub struct Computed {
    /// The next state; `None` for a validation.
    pub next: Option<Vec<u8>>,
    /// In the units of the data file.
    pub metrics: Metrics,
    /// Set by commands and functions.
    pub program: Option<ProgramOutput>,
}

impl Workbench {
    /// Runs a unit as ordered: restores its state from the store, and stores the next one. Tells
    /// `progress` of every batch, and ends after one if that says so.
    ///
    /// # Errors
    /// Why it gave no result. A panic of the model is for the caller to catch.
    pub fn execute(&self, start: &Start, progress: &Progress) -> Result<Output, Failure> {
        let began = Instant::now();
        let unit = start.attempt.unit;
        self.faults.strike(&unit);
        let hosting = self.hosting_of(&unit, start.attempt.slot.index, start.epochs);
        if let Some(machine) = hosting.machine.as_ref().filter(|it| !it.has_resident(&hosting)) {
            machine.vacate(hosting.slot);
        }
        // Before anything of it is in memory.
        let _room = self.room(&unit, &start.config, progress)?;
        let state = start.attempt.input.map(|digest| self.load_state(digest)).transpose()?;
        let input = start.attempt.input.zip(state.as_deref());
        let Computed { next, metrics, program } =
            self.compute_in_room(&unit, &start.config, input, hosting, progress)?;
        let (state, bytes) = match (next, input) {
            (Some(next), _) => self.store_state(next, start.closes_epoch)?,
            (None, Some((digest, bytes))) => (digest, bytes.len() as u64),
            (None, None) => return Err(untrained()),
        };
        Ok(Output {
            state,
            bytes,
            metrics,
            millis: began.elapsed().as_millis() as u64,
            program: program.map(Box::new),
        })
    }

    fn hosting_of(&self, unit: &Unit, slot: u32, epochs: Option<u32>) -> Hosting {
        let log = self.hosting.log.as_ref().map(|folder| logs::file_of(folder, unit.trial));
        Hosting { log, trial: unit.trial.0, slot, epochs, ..self.hosting.clone() }
    }

    /// Computes a unit from the state it starts from (digest and bytes): the next state, `None`
    /// for a validation, and the metrics, in the units of the data file.
    ///
    /// # Errors
    /// As [`Workbench::execute`].
    pub fn compute(
        &self,
        unit: &Unit,
        config: &Config,
        input: Option<(Digest, &[u8])>,
        progress: &Progress,
    ) -> Result<(Option<Vec<u8>>, Metrics), Failure> {
        self.compute_within(None, unit, config, input, progress).map(|it| (it.next, it.metrics))
    }

    /// The same, for a trial with a budget of `epochs`.
    ///
    /// # Errors
    /// As [`Workbench::execute`].
    pub fn compute_within(
        &self,
        epochs: Option<u32>,
        unit: &Unit,
        config: &Config,
        input: Option<(Digest, &[u8])>,
        progress: &Progress,
    ) -> Result<Computed, Failure> {
        let _room = self.room(unit, config, progress)?;
        self.compute_in_room(unit, config, input, self.hosting_of(unit, 0, epochs), progress)
    }

    /// Waits until there is memory for the model of a unit; while the result lives, it is the unit's.
    fn room(&self, unit: &Unit, config: &Config, progress: &Progress) -> Result<Room, Failure> {
        let rows = self.blob_of(unit.step)?.rows;
        self.room_for(config, rows, progress)
    }

    /// Waits until there is memory for a model of this configuration that works on so many rows.
    ///
    /// # Errors
    /// There will never be enough, or the configuration makes no model.
    pub fn room_for(
        &self,
        config: &Config,
        rows: u64,
        progress: &Progress,
    ) -> Result<Room, Failure> {
        let (family, config) = self.families.of(config).map_err(|error| failure(error, None))?;
        let needed = family.memory(&config, &self.problem, self.devices.kind(), rows);
        let needed = needed.map_err(|error| failure(error, None))?;
        self.memory.room(needed, progress).map_err(|error| match error {
            NoRoom::Never(error) => refused(error),
            NoRoom::Stopped(error) => failure(error, None),
        })
    }

    fn compute_in_room(
        &self,
        unit: &Unit,
        config: &Config,
        input: Option<(Digest, &[u8])>,
        mut hosting: Hosting,
        progress: &Progress,
    ) -> Result<Computed, Failure> {
        let blob = self.blob_of(unit.step)?;
        let partition = self.rows(blob)?;
        let failed = |error| failure(error, input.map(|(digest, _)| digest));
        let (family, config) = self.families.of(config).map_err(failed)?;
        let part = self.part(unit);
        hosting.rows = Some(self.blobs.path(&blob.digest));
        let work = |unit_seed| wallaby_train::Unit {
            config: &config,
            problem: &self.problem,
            part,
            trial_seed: Seed::of_trial(self.seed, unit.trial),
            unit_seed,
            state: input.map(|(_, bytes)| bytes),
            partition: Some(blob.digest),
            device: self.devices.of_slot(hosting.slot),
            progress,
            hosting: &hosting,
        };
        let (next, mut metrics, program) = match unit.step {
            Step::Train(id) => {
                let seed = Seed::of_unit(self.seed, unit.trial, unit.epoch, id);
                let (trained, program) =
                    family.train_with_output(&work(seed), &*partition).map_err(failed)?;
                (Some(trained.state), trained.metrics, program)
            }
            Step::Validate if input.is_none() => return Err(untrained()),
            Step::Validate => {
                let seed = Seed::of_trial(self.seed, unit.trial).child("validation");
                let holds_slot =
                    hosting.machine.as_ref().is_some_and(|it| it.has_resident(&hosting));
                let program =
                    holds_slot.then(|| ProgramOutput { holds_slot, ..ProgramOutput::default() });
                (None, family.validate(&work(seed), &*partition).map_err(failed)?, program)
            }
        };
        self.problem.restore_metrics(&mut metrics);
        Ok(Computed { next, metrics, program })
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

    fn load_state(&self, state: Digest) -> Result<Vec<u8>, Failure> {
        self.blobs.get(&state).map_err(|error| match error {
            BlobError::Missing { .. } | BlobError::Damaged { .. } => {
                Failure::StateUnusable { state, detail: error.to_string() }
            }
            error => storage_failure(&error),
        })
    }

    fn store_state(&self, state: Vec<u8>, durable: bool) -> Result<(Digest, u64), Failure> {
        let bytes = state.len() as u64;
        match self.blobs.put(state, durable) {
            Ok(digest) => Ok((digest, bytes)),
            Err(error) => Err(storage_failure(&error)),
        }
    }

    /// Where the rows are that a step works on.
    fn blob_of(&self, step: Step) -> Result<Blob, Failure> {
        let blob = match step {
            Step::Train(id) => self.manifest.partitions.get(id.0 as usize).copied(),
            Step::Validate => Some(self.manifest.validation),
        };
        blob.ok_or_else(|| Failure::DataUnusable(format!("there is no {step}")))
    }

    /// The rows of a part of the data; one that is damaged or gone is made again from its source.
    ///
    /// # Errors
    /// The source is gone as well, or the store fails.
    pub fn rows(&self, blob: Blob) -> Result<Rows, Failure> {
        self.memory.rows(blob, |hold| {
            let damage = match self.open(blob.digest, hold) {
                Ok(rows) => return Ok(rows),
                Err(Unopened::Store(error)) => return Err(storage_failure(&error)),
                Err(Unopened::Damaged(damage)) => damage,
            };
            let digest = blob.digest;
            tracing::warn!(%digest, damage, "a partition is read from its source again");
            let unusable = |why: &str| Failure::DataUnusable(format!("{damage}; {why}"));
            (self.source)(digest).map_err(|why| unusable(&why))?;
            self.open(digest, hold).map_err(|error| match error {
                Unopened::Store(error) => storage_failure(&error),
                Unopened::Damaged(again) => unusable(&again),
            })
        })
    }

    fn open(&self, digest: Digest, hold: bool) -> Result<Box<dyn PartitionRows>, Unopened> {
        let (file, _) = self.blobs.open_read(&digest).map_err(|error| match error {
            BlobError::Missing { .. } => Unopened::Damaged(error.to_string()),
            error => Unopened::Store(error),
        })?;
        open_partition(file, digest.0, hold).or_else(|error| {
            match (format1::partition(&self.blobs, &digest), error) {
                (Some(rows), _) => Ok(Box::new(rows) as Box<dyn PartitionRows>),
                (None, OpenError::Unreadable(source)) => {
                    let path = digest.to_string().into();
                    Err(Unopened::Store(BlobError::Storage { path, source }))
                }
                (None, error) => Err(Unopened::Damaged(format!("blob {digest}: {error}"))),
            }
        })
    }
}

/// Why a partition of the store cannot be opened.
enum Unopened {
    /// It is gone or damaged, in words: there may be another copy.
    Damaged(String),
    Store(BlobError),
}

/// A full disk is waited for, a broken one is not.
fn storage_failure(error: &BlobError) -> Failure {
    match error {
        BlobError::Full { .. } => Failure::StorageFull(error.to_string()),
        error => Failure::StorageBroken(error.to_string()),
    }
}

fn untrained() -> Failure {
    refused("an untrained state is not validated")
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
