//! Runs the units of a command or function.
//!
//! A training unit takes one epoch from the trial's process, and stores the reported metrics in the
//! checkpoint's header. The validation unit only returns those metrics.

use super::with_job;
use crate::checkpoint::{Checkpoint, HeaderReader};
use crate::trial::{self, Previous};
use crate::{Error, Hosting, locked};
use std::collections::VecDeque;
use std::path::Path;
use std::sync::Mutex;
use wallaby_core::ids::Digest;
use wallaby_core::program::{ProgramOutput, SCHEDULE_EPOCHS};
use wallaby_core::unit::{Failure, Metrics, UnitOutput, UnitStep};
use wallaby_core::value::Value;
use wallaby_core::workload::ProgramKind;
use wallaby_executor::{Executor, Store, UnitContext};

/// Enough for the newest checkpoint of every trial that runs on one node.
const HEADERS_MAX: usize = 1024;

/// The executor of a study whose trials are one process each.
#[derive(Debug)]
pub struct TrialExecutor {
    kind: ProgramKind,
    seed: u64,
    hosting: Hosting,
    /// The headers of recent checkpoints, oldest first. A digest determines its header, so an entry
    /// never becomes stale.
    headers: Mutex<VecDeque<(Digest, Checkpoint)>>,
}

impl TrialExecutor {
    /// Creates the executor of a study whose user code is a command or a Python function.
    pub fn new(kind: ProgramKind, seed: u64, hosting: Hosting) -> Self {
        Self { kind, seed, hosting, headers: Mutex::default() }
    }

    fn train(&self, context: &UnitContext<'_>, hosting: &Hosting) -> Result<UnitOutput, Error> {
        let start = context.start;
        // The orders of a format 2 leader lack the number of epochs.
        let epochs = match (start.epochs, start.config.get(SCHEDULE_EPOCHS)) {
            (Some(epochs), _) => epochs,
            (None, Some(Value::Int(epochs))) => *epochs as u32,
            (None, _) => return Err(Error::Failed(format!("model.{SCHEDULE_EPOCHS} is missing"))),
        };
        let store = &**context.checkpoints;
        let previous = match start.attempt.input {
            Some(state) => Some(Previous {
                header: self.header(store, state)?,
                load: Box::new(move || {
                    store.get(state).map_err(|error| Error::Storage(error.for_checkpoint(state)))
                }),
            }),
            None => None,
        };
        let (checkpoint, program) =
            with_job(&start.config, self.seed, hosting, context.progress, |job| {
                trial::run_epoch_after(job, self.kind, previous, epochs)
            })?;
        let (state, bytes) = context.store_checkpoint(&checkpoint).map_err(Error::Storage)?;
        self.remember(state, Checkpoint::header(&checkpoint)?);
        let program = Some(Box::new(program));
        Ok(UnitOutput { state, bytes, metrics: Metrics::new(), millis: 0, program })
    }

    fn validate(&self, context: &UnitContext<'_>, hosting: &Hosting) -> Result<UnitOutput, Error> {
        let (state, bytes) = context.validated_checkpoint().map_err(Error::Storage)?;
        let metrics = self.header(&**context.checkpoints, state)?.metrics;
        let holding = ProgramOutput { holds_slot: true, ..ProgramOutput::default() };
        let program = hosting.holds_slot().then(|| Box::new(holding));
        Ok(UnitOutput { state, bytes, metrics, millis: 0, program })
    }

    /// The header of a checkpoint. It is usually cached from the unit that wrote it. After a restart,
    /// or on another node, only the digest of the whole checkpoint can vouch for the header, so the
    /// checkpoint is streamed through the hash once and its files are discarded.
    fn header(&self, store: &dyn Store, state: Digest) -> Result<Checkpoint, Error> {
        if let Some((_, header)) = locked(&self.headers).iter().rfind(|entry| entry.0 == state) {
            return Ok(header.clone());
        }
        let mut reader = HeaderReader::default();
        let copied = store.copy_to(state, &mut reader, Path::new("a checkpoint's header"));
        copied.map_err(|error| Error::Storage(error.for_checkpoint(state)))?;
        let header = reader.finish()?;
        self.remember(state, header.clone());
        Ok(header)
    }

    fn remember(&self, state: Digest, header: Checkpoint) {
        let mut headers = locked(&self.headers);
        if headers.len() == HEADERS_MAX {
            headers.pop_front();
        }
        headers.push_back((state, header));
    }
}

impl Executor for TrialExecutor {
    fn run(&self, context: &UnitContext<'_>) -> Result<UnitOutput, Failure> {
        let hosting = self.hosting.enter_slot(context);
        let attempt = &context.start.attempt;
        let output = match attempt.unit.step {
            UnitStep::Train(_) => self.train(context, &hosting),
            UnitStep::Validate => self.validate(context, &hosting),
        };
        output.map_err(|error| error.into_failure(attempt.input))
    }

    fn keeps_processes(&self) -> bool {
        true
    }

    fn vacate(&self, slot: u32) {
        self.hosting.machine().vacate(slot);
    }
}

#[cfg(test)]
#[path = "trial_executor_tests.rs"]
mod tests;
