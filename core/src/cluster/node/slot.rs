//! A node's state for one slot: the running unit, the queued unit, and the last result.

use crate::cluster::record::StudyId;
use crate::engine::{Event, Start, Try};
use crate::ids::{Digest, Moment, Stamp};
use std::time::Duration;

/// The unit that the trainer is running.
#[derive(Debug, Clone, Copy)]
struct Running {
    study: StudyId,
    attempt: Try,
    /// How long it may run without progress.
    patience_millis: u64,
    /// The number of completed batches.
    batches: u64,
    progress: Moment,
}

/// The most recently assigned unit, until it starts.
#[derive(Debug, Clone)]
pub(super) struct Next {
    pub(super) study: StudyId,
    pub(super) start: Box<Start>,
    /// How long it may run without progress.
    pub(super) patience_millis: u64,
    /// Whether its inputs are ready.
    pub(super) ready: bool,
}

/// An event to report to the leader, with the stamp of the checkpoint that the unit wrote.
#[derive(Debug, Clone)]
pub(super) struct Finished {
    pub(super) study: StudyId,
    pub(super) event: Event,
    pub(super) stamp: Option<Stamp>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Slot {
    running: Option<Running>,
    next: Option<Next>,
    /// The last result, until a newer unit shows that the leader received it.
    finished: Option<Finished>,
    /// A unit may have left its process waiting here.
    has_resident: bool,
}

impl Slot {
    pub(super) fn is_busy(&self) -> bool {
        self.running.is_some() || self.next.is_some()
    }

    /// Queues a unit. Returns false if it is not newer than the running or queued one. Within a
    /// study the higher fence wins. Fences of different studies are not comparable, so the later
    /// command wins.
    pub(super) fn order(&mut self, order: Next) -> bool {
        let waits = self.next.as_ref().map(|next| (next.study, next.start.attempt.fence));
        let newest = waits.or(self.running.map(|it| (it.study, it.attempt.fence)));
        let fence = order.start.attempt.fence;
        if newest.is_some_and(|(id, known)| id == order.study && known >= fence) {
            return false;
        }
        (self.next, self.finished) = (Some(order), None);
        true
    }

    /// Whether this attempt is queued.
    pub(super) fn waits(&self, study: StudyId, attempt: &Try) -> bool {
        let next = self.next.as_ref();
        next.is_some_and(|next| next.study == study && next.start.attempt == *attempt)
    }

    /// Whether this attempt is running.
    pub(super) fn runs(&self, study: StudyId, attempt: &Try) -> bool {
        self.running.is_some_and(|it| it.study == study && it.attempt == *attempt)
    }

    /// Marks the queued unit's inputs as ready.
    pub(super) fn set_ready(&mut self) {
        if let Some(next) = &mut self.next {
            next.ready = true;
        }
    }

    /// Starts the queued unit, if it is ready and the slot is idle.
    pub(super) fn run_next(&mut self, now: Moment) -> Option<(StudyId, Box<Start>)> {
        let Next { study, start, patience_millis, .. } =
            self.next.take_if(|next| next.ready && self.running.is_none())?;
        let attempt = start.attempt;
        self.running = Some(Running { study, attempt, patience_millis, batches: 0, progress: now });
        Some((study, start))
    }

    /// Ends an attempt. Returns false if it no longer belongs to this slot. Its result is kept
    /// unless a newer unit is queued.
    pub(super) fn end(&mut self, attempt: &Try, result: Finished) -> bool {
        if self.waits(result.study, attempt) {
            self.next = None;
        } else if self.runs(result.study, attempt) {
            self.running = None;
        } else {
            return false;
        }
        if let Event::UnitFinished(_, output) = &result.event {
            self.has_resident = output.holds_slot();
        }
        if self.next.is_none() {
            self.finished = Some(result);
        }
        true
    }

    /// If this attempt is the last result, it stops holding the slot. Returns whether it held it.
    pub(super) fn release(&mut self, study: StudyId, attempt: &Try) -> bool {
        match self.finished.as_mut().filter(|it| it.study == study).map(|it| &mut it.event) {
            Some(Event::UnitFinished(last, output)) if last == attempt => {
                output.program.as_mut().is_some_and(|it| std::mem::take(&mut it.holds_slot))
            }
            _ => false,
        }
    }

    pub(super) fn take_resident(&mut self) -> bool {
        std::mem::take(&mut self.has_resident)
    }

    /// Updates the running unit's progress. If it has made none within its timeout, returns the
    /// unit and an error message.
    pub(super) fn watch(&mut self, now: Moment, batches: u64) -> Option<(StudyId, Try, String)> {
        let running = self.running.as_mut()?;
        if batches != running.batches {
            (running.batches, running.progress) = (batches, now);
        }
        let still = now.millis_since(running.progress);
        if still <= running.patience_millis {
            return None;
        }
        let still = Duration::from_millis(still).as_secs_f64();
        let why = format!("no batch for {still:.0} s, after {batches} batches");
        Some((running.study, running.attempt, why))
    }

    /// Clears the last result's stamp if its checkpoint is about to be removed.
    pub(super) fn removed(&mut self, blob: &Digest, stamp: Stamp) {
        if let Some(finished) = self.finished.as_mut().filter(|it| it.event.made() == Some(*blob)) {
            finished.stamp = finished.stamp.filter(|made| *made > stamp);
        }
    }

    /// The running unit, the queued unit, and the last result.
    pub(super) fn at_hand(&self) -> impl Iterator<Item = Finished> {
        let running = self.running.map(|it| (it.study, it.attempt));
        let next = self.next.as_ref().map(|next| (next.study, next.start.attempt));
        let under_way = running.into_iter().chain(next).map(|(study, attempt)| {
            let event = Event::UnitRunning(attempt);
            Finished { study, event, stamp: None }
        });
        under_way.chain(self.finished.clone())
    }
}
