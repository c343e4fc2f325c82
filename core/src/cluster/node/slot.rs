//! A node's state for one slot: the running unit, the queued unit, and the last result.

use crate::cluster::record::StudyId;
use crate::engine::{Event, Start, UnitAttempt};
use crate::ids::{Digest, Stamp, Timestamp};
use std::time::Duration;

/// The unit that the trainer is running.
#[derive(Debug, Clone, Copy)]
struct RunningUnit {
    study: StudyId,
    attempt: UnitAttempt,
    /// How long it may run without progress.
    timeout_millis: u64,
    /// The number of completed batches.
    batches: u64,
    started_at: Timestamp,
    last_progress_at: Timestamp,
}

/// The most recently assigned unit, until it starts.
#[derive(Debug, Clone)]
pub(super) struct QueuedUnit {
    pub(super) study: StudyId,
    pub(super) start: Box<Start>,
    /// How long it may run without progress.
    pub(super) timeout_millis: u64,
    /// Whether its inputs are ready.
    pub(super) ready: bool,
}

/// An event to report to the leader, with the stamp of the checkpoint that the unit wrote.
#[derive(Debug, Clone)]
pub(super) struct UnitStatus {
    pub(super) study: StudyId,
    pub(super) event: Event,
    pub(super) stamp: Option<Stamp>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Slot {
    running: Option<RunningUnit>,
    queued: Option<QueuedUnit>,
    /// The last result, until a newer unit shows that the leader received it.
    last_result: Option<UnitStatus>,
    /// A unit may have left its process waiting here.
    has_resident: bool,
}

impl Slot {
    pub(super) fn is_busy(&self) -> bool {
        self.running.is_some() || self.queued.is_some()
    }

    /// Queues a unit. Returns false if it is not newer than the running or queued one. Within a
    /// study the higher fence wins. Fences of different studies are not comparable, so the later
    /// command wins.
    pub(super) fn enqueue(&mut self, unit: QueuedUnit) -> bool {
        let queued = self.queued.as_ref().map(|next| (next.study, next.start.attempt.fence));
        let newest = queued.or(self.running.map(|running| (running.study, running.attempt.fence)));
        let fence = unit.start.attempt.fence;
        if newest.is_some_and(|(id, known)| id == unit.study && known >= fence) {
            return false;
        }
        (self.queued, self.last_result) = (Some(unit), None);
        true
    }

    /// Whether this attempt is queued.
    pub(super) fn is_queued(&self, study: StudyId, attempt: &UnitAttempt) -> bool {
        let next = self.queued.as_ref();
        next.is_some_and(|next| next.study == study && next.start.attempt == *attempt)
    }

    /// Marks the queued unit as preempted, if it continues a waiting process. Stopping it would end that process.
    pub(super) fn preempt_queued(&mut self) -> bool {
        let next = self.queued.as_mut().filter(|_| self.has_resident);
        next.map(|it| it.start.history.get_or_insert_default().is_preempted = Some(true)).is_some()
    }

    /// Whether this attempt is running.
    pub(super) fn is_running(&self, study: StudyId, attempt: &UnitAttempt) -> bool {
        self.running.is_some_and(|running| running.study == study && running.attempt == *attempt)
    }

    /// Marks the queued unit's inputs as ready.
    pub(super) fn set_ready(&mut self) {
        if let Some(next) = &mut self.queued {
            next.ready = true;
        }
    }

    /// Starts the queued unit, if it is ready and the slot is idle.
    pub(super) fn run_next(&mut self, now: Timestamp) -> Option<(StudyId, Box<Start>)> {
        let QueuedUnit { study, start, timeout_millis, .. } =
            self.queued.take_if(|next| next.ready && self.running.is_none())?;
        let attempt = start.attempt;
        self.running = Some(RunningUnit {
            study,
            attempt,
            timeout_millis,
            batches: 0,
            started_at: now,
            last_progress_at: now,
        });
        Some((study, start))
    }

    /// Ends an attempt. Returns false if it no longer belongs to this slot. Its result is kept
    /// unless a newer unit is queued.
    pub(super) fn end(&mut self, attempt: &UnitAttempt, result: UnitStatus) -> bool {
        if self.is_queued(result.study, attempt) {
            self.queued = None;
        } else if self.is_running(result.study, attempt) {
            self.running = None;
        } else {
            return false;
        }
        if let Event::UnitFinished(_, output) = &result.event {
            self.has_resident = output.holds_slot();
        }
        if self.queued.is_none() {
            self.last_result = Some(result);
        }
        true
    }

    /// If this attempt is the last result, it stops holding the slot. If it held it, returns its checkpoint.
    pub(super) fn release(&mut self, study: StudyId, attempt: &UnitAttempt) -> Option<Digest> {
        match self
            .last_result
            .as_mut()
            .filter(|result| result.study == study)
            .map(|result| &mut result.event)
        {
            Some(Event::UnitFinished(last, output)) if last == attempt => {
                std::mem::take(&mut output.program.as_mut()?.holds_slot).then_some(output.state)
            }
            _ => None,
        }
    }

    pub(super) fn take_resident(&mut self) -> bool {
        std::mem::take(&mut self.has_resident)
    }

    /// Updates the running unit's progress. If it has made none within its timeout, returns the
    /// unit and an error message.
    pub(super) fn check_hung(
        &mut self,
        now: Timestamp,
        batches: u64,
    ) -> Option<(StudyId, UnitAttempt, String)> {
        let running = self.running.as_mut()?;
        if batches != running.batches {
            (running.batches, running.last_progress_at) = (batches, now);
        }
        let stalled_millis = now.millis_since(running.last_progress_at);
        if stalled_millis <= running.timeout_millis {
            return None;
        }
        let stalled_seconds = Duration::from_millis(stalled_millis).as_secs_f64();
        let why = format!("no batch for {stalled_seconds:.0} s, after {batches} batches");
        Some((running.study, running.attempt, why))
    }

    /// Clears the last result's stamp if its checkpoint is about to be removed.
    pub(super) fn blob_removed(&mut self, blob: &Digest, stamp: Stamp) {
        if let Some(finished) = self
            .last_result
            .as_mut()
            .filter(|result| result.event.output_checkpoint() == Some(*blob))
        {
            finished.stamp = finished.stamp.filter(|made| *made > stamp);
        }
    }

    /// The running unit, and for how many milliseconds it has run.
    pub(super) fn elapsed(&self, now: Timestamp) -> Option<(StudyId, UnitAttempt, u64)> {
        self.running.map(|unit| (unit.study, unit.attempt, now.millis_since(unit.started_at)))
    }

    /// The running unit, the queued unit, and the last result.
    pub(super) fn statuses(&self) -> impl Iterator<Item = UnitStatus> {
        let running = self.running.map(|running| (running.study, running.attempt));
        let next = self.queued.as_ref().map(|next| (next.study, next.start.attempt));
        let in_flight = running.into_iter().chain(next).map(|(study, attempt)| {
            let event = Event::UnitRunning(attempt);
            UnitStatus { study, event, stamp: None }
        });
        in_flight.chain(self.last_result.clone())
    }
}
