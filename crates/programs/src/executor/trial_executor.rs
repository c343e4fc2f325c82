//! Runs the units of a command or function.
//!
//! A unit takes one epoch or snapshot from the trial's process, and returns the epoch's metrics. They
//! are also in the checkpoint's header, from which a validation unit reads them after a crash.

use super::with_job;
use crate::checkpoint::Checkpoint;
use crate::trial::{self, Storage};
use crate::{Error, Hosting, interrupted, locked};
use std::collections::VecDeque;
use std::io::Read;
use std::ops::Range;
use std::sync::Mutex;
use wallaby_contract::Header;
use wallaby_core::curve::Point;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::program::ProgramOutput;
use wallaby_core::unit::{Failure, Metrics, UnitOutput, UnitStep};
use wallaby_core::workload::ProgramKind;
use wallaby_executor::{Executor, Part, Source, Store, UnitContext};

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
    headers: Mutex<VecDeque<(Digest, Header)>>,
}

impl TrialExecutor {
    /// Creates the executor of a study whose user code is a command or a Python function.
    pub fn new(kind: ProgramKind, seed: u64, hosting: Hosting) -> Self {
        Self { kind, seed, hosting, headers: Mutex::default() }
    }

    fn train(&self, context: &UnitContext<'_>, hosting: &Hosting) -> Result<UnitOutput, Error> {
        let start = context.start;
        let epochs = start.epochs.ok_or_else(|| interrupted("the unit has no number of epochs"))?;
        let store = &**context.checkpoints;
        let before = start.attempt.input.map(|state| self.header(store, state)).transpose()?;
        let mut storage = InStore { context, kept: None };
        let program = with_job(&start.config, self.seed, hosting, context.progress, |job| {
            trial::run_epoch_after(job, self.kind, before.unwrap_or_default(), epochs, &mut storage)
        })?;
        let (state, bytes, header) = storage.kept.expect("an epoch that succeeds is stored");
        if let Some(header) = header {
            self.remember(state, header);
        }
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
    fn header(&self, store: &dyn Store, state: Digest) -> Result<Header, Error> {
        if let Some((_, header)) = locked(&self.headers).iter().rfind(|entry| entry.0 == state) {
            return Ok(header.clone());
        }
        let header = Checkpoint::header(open(store, state)?)?;
        self.remember(state, header.clone());
        Ok(header)
    }

    fn remember(&self, state: Digest, header: Header) {
        let mut headers = locked(&self.headers);
        if headers.len() == HEADERS_MAX {
            headers.pop_front();
        }
        headers.push_back((state, header));
    }
}

fn open(store: &dyn Store, state: Digest) -> Result<Box<dyn Read>, Error> {
    store.reader(state).map_err(|error| Error::Storage(error.for_checkpoint(state)))
}

struct InStore<'a> {
    context: &'a UnitContext<'a>,
    /// The digest and length of the unit's result, and its header if that is new.
    kept: Option<(Digest, u64, Option<Header>)>,
}

impl Storage for InStore<'_> {
    fn open_previous(&self) -> Result<Box<dyn Read + '_>, Error> {
        let (state, _) = self.context.validated_checkpoint().map_err(Error::Storage)?;
        open(&**self.context.checkpoints, state)
    }

    fn keep(
        &mut self,
        checkpoint: &Checkpoint,
        source: &mut dyn Source,
        parts: &[Part],
    ) -> Result<(), Error> {
        let stored = self.context.checkpoints.put_parts(source, parts, self.is_durable());
        let state = stored.map_err(|error| Error::Storage(error.into()))?;
        self.kept =
            Some((state, parts.iter().map(|part| part.0).sum(), Some(checkpoint.header.clone())));
        Ok(())
    }

    fn keep_previous(&mut self) -> Result<(), Error> {
        let (state, bytes) = self.context.validated_checkpoint().map_err(Error::Storage)?;
        self.kept = Some((state, bytes, None));
        self.context
            .checkpoints
            .renew(state, self.is_durable())
            .map_err(|error| Error::Storage(error.for_checkpoint(state)))
    }

    fn is_durable(&self) -> bool {
        self.context.start.closes_epoch
    }

    fn newest(&self) -> Option<Digest> {
        self.kept.as_ref().map(|kept| kept.0).or(self.context.start.attempt.input)
    }

    fn has_part(&self, version: Digest) -> bool {
        self.context.checkpoints.has_part(version)
    }

    fn add_point(&self, point: Point) {
        self.context.progress.add_point(point);
    }

    fn is_shortened(&self) -> bool {
        self.context.progress.is_shortened()
    }

    fn name_part(&self, range: Range<u64>, version: Digest) {
        if let Some(input) = self.context.start.attempt.input {
            self.context.checkpoints.name_part(input, range, version);
        }
    }
}

impl Executor for TrialExecutor {
    fn run(&self, context: &UnitContext<'_>) -> Result<UnitOutput, Failure> {
        let hosting = self.hosting.enter_slot(context);
        let attempt = &context.start.attempt;
        let as_failure = |error: Error| error.into_failure(attempt.input);
        if attempt.unit.step == UnitStep::Validate {
            return self.validate(context, &hosting).map_err(as_failure);
        }
        let (mut output, warnings) = hosting.machine().confirming(
            &hosting,
            || self.train(context, &hosting).map_err(as_failure),
            |output| match output {
                Ok(output) => output.program.as_ref()?.failure.clone(),
                Err(failure) => Some(failure.clone()),
            },
            |output| {
                let failure = match output {
                    Ok(output) => output.program.as_mut()?.failure.as_mut()?,
                    Err(failure) => failure,
                };
                if let Failure::Refused(message) = failure { Some(message) } else { None }
            },
        );
        if let Ok(UnitOutput { program: Some(program), .. }) = &mut output {
            program.warnings.extend(warnings);
        }
        output
    }

    fn keeps_processes(&self) -> bool {
        true
    }

    fn vacate(&self, slot: u32) {
        self.hosting.machine().vacate(slot);
    }

    fn suspend(&self, slot: u32) {
        self.hosting.machine().suspend(slot);
    }

    fn end_suspended(&self, trial: TrialId) {
        self.hosting.machine().end_suspended((self.hosting.study(), trial.0));
    }
}

#[cfg(test)]
#[path = "trial_executor_tests.rs"]
mod tests;
