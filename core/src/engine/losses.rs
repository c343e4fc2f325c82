//! Handles lost trainers and checkpoints, and pauses a stalled study.

use super::{DownloadStatus, Engine, Event, UnitAttempt};
use crate::ids::{Digest, Epoch, SlotId, Timestamp, TrialId};
use crate::membership::NodeStatus;
use crate::record::{Pause, Record, TrialEnd};
use crate::trial::{Checkpoint, Position, Trial};
use crate::unit::{Discard, Failure};
use std::collections::BTreeSet;

impl Engine {
    pub(crate) fn set_download_status(&mut self, status: DownloadStatus, now: Timestamp) {
        self.stalls.set_downloads(status, now);
    }

    /// Reclaims the units of trainers whose leases have expired.
    pub(super) fn expire_leases(&mut self) {
        while let Some(slot) = self.running.pop_expired(self.now) {
            self.outbox.audit(|auditor| auditor.observe_event(&Event::SlotLost(slot)));
            self.slot_lost(slot);
        }
    }

    pub(super) fn slot_lost(&mut self, slot: SlotId) {
        let Some(attempt) = self.running.get(slot).map(|assignment| assignment.attempt) else {
            return;
        };
        let is_backup = self.is_backup(&attempt);
        self.reclaim_slot(slot);
        if is_backup {
            return;
        }
        if self.promote_backup(&attempt) {
            // Recorded anyway: a trial that crashes its nodes must become suspect.
            let UnitAttempt { unit, fence, .. } = attempt;
            self.record(Record::UnitFailed {
                unit,
                fence,
                slot,
                failure: Failure::TrainerLost,
                others: Default::default(),
                annotations: None,
            });
        } else {
            self.attempts.add_orphan(attempt);
            self.fail(&attempt, Failure::TrainerLost);
        }
    }

    /// The newest checkpoint on a live node that `trial` can resume from, among the wanted ones.
    fn newest_available(
        &self,
        trial: &Trial,
        is_wanted: impl Fn(&Checkpoint) -> bool,
    ) -> Option<Checkpoint> {
        let needed: BTreeSet<Digest> = trial.needed().map(|c| c.state).collect();
        let is_available = |c: &Checkpoint| {
            // A checkpoint that may have been released counts only if a copy is known. Where nodes
            // report their checkpoints, that applies to all.
            let has_copy = self.checkpoints.has_known_copy(&c.state);
            let exists = has_copy
                || (self.checkpoints.expected_nodes.is_none() && needed.contains(&c.state));
            let is_reachable = self.checkpoints.locate(c, &self.view).is_some();
            exists && is_reachable
        };
        self.newest_resumable(trial, |c| is_wanted(c) && is_available(c))
    }

    pub(super) fn newest_on_nodes(&self, trial: &Trial) -> Option<Checkpoint> {
        self.newest_available(trial, |_| true)
    }

    /// The newest of the wanted checkpoints that `trial` can resume from, wherever it is stored.
    pub(super) fn newest_resumable(
        &self,
        trial: &Trial,
        is_wanted: impl Fn(&Checkpoint) -> bool,
    ) -> Option<Checkpoint> {
        let fits = |c: &&Checkpoint| {
            trial.can_roll_back(self.resume_point(trial, **c), self.study.visits_per_epoch())
        };
        let all = trial.checkpoints.iter().chain(self.checkpoints.old_fallbacks(trial));
        let others = all.filter(|c| is_wanted(c) && self.checkpoints.is_kept(&c.state));
        others.filter(fits).max_by_key(|c| c.progress()).copied()
    }

    /// Rolls back to the previous checkpoint, because the newest is unusable.
    pub(super) fn discard_checkpoint(&mut self, id: TrialId, state: Digest) {
        let Some(trial) = self.study.trial(id) else { return };
        let target = self.newest_available(trial, |it| it.state != state);
        self.roll_back(id, target);
    }

    /// Rolls back to before the saves that a program has rejected.
    pub(super) fn discard_saves(&mut self, id: TrialId, discard: Discard) {
        let trial = &self.study.trials[id.0 as usize];
        match (discard, trial.newest()) {
            (Discard::Newest, Some(newest)) => self.discard_checkpoint(id, newest.state),
            (Discard::Epoch, Some(newest)) if newest.snapshot > 0 => {
                self.roll_back(id, self.newest_available(trial, |it| it.epoch < trial.epoch));
            }
            _ => {}
        }
    }

    /// If no live node has a trial's newest checkpoint, rolls back to the newest one that is
    /// available. One in the mirror counts, and the trial then waits for its download.
    pub(super) fn roll_back_if_lost(&mut self, id: TrialId) {
        let Some(trial) = self.study.trial(id) else { return };
        let Some(newest) = trial.newest() else { return };
        if self.checkpoints.locate(newest, &self.view).is_none() {
            // With no node left nothing could run anyway, and the next one may bring the checkpoint.
            if !self.view.is_empty() {
                let on_nodes = self.newest_on_nodes(trial);
                let mirrored = self.better_in_mirror(trial, on_nodes);
                if mirrored.is_none_or(|it| it.state != newest.state) {
                    self.roll_back(id, mirrored.or(on_nodes));
                }
            }
            self.reschedule(id);
        }
    }

    /// Rolls back to a checkpoint, or to an untrained model.
    fn roll_back(&mut self, id: TrialId, target: Option<Checkpoint>) {
        self.evict(id);
        let Some(trial) = self.study.trial(id) else { return };
        if let (None, Some((donor, epoch))) = (target, trial.from) {
            let state =
                trial.checkpoints.first().map_or(Digest([0; 32]), |checkpoint| checkpoint.state);
            let detail =
                format!("the state of {donor} after {epoch}, from which it continues, is lost");
            let end = TrialEnd::Failed(Failure::StateUnusable { state, detail });
            return self.record(Record::TrialEnded { trial: id, end });
        }
        let (epoch, visited, snapshot) =
            target.map_or((Epoch(1), 0, 0), |checkpoint| self.resume_point(trial, checkpoint));
        let snapshot = (snapshot > 0).then_some(snapshot);
        self.record(Record::TrialRolledBack { trial: id, epoch, visited, snapshot });
    }

    /// The epoch and partition count at which `trial` resumes from a checkpoint. One that closes
    /// the trial's current epoch leaves only the validation to do.
    fn resume_point(&self, trial: &Trial, checkpoint: Checkpoint) -> Position {
        if checkpoint.epoch == trial.epoch {
            checkpoint.progress()
        } else {
            let (epoch, visited) = checkpoint.resumes_at(self.study.visits_per_epoch());
            (epoch, visited, checkpoint.snapshot)
        }
    }

    /// Rolls back the trials whose newest checkpoint has been unavailable for too long.
    pub(super) fn roll_back_missing(&mut self) {
        if !self.accepts_units() || self.view.is_empty() {
            return;
        }
        while let Some(trial) = self.active_trials.pop_missing(self.now) {
            self.roll_back_if_lost(trial);
        }
    }

    /// If nothing runs for a while although trials are active, pauses the study with the cause.
    pub(super) fn watch_for_stalls(&mut self) {
        let waits = self.running.is_empty() && !self.active_trials.is_empty();
        if !waits || self.view.is_empty() || !self.records.are_all_durable() {
            self.stalls.end();
        } else if self.stalls.has_timed_out(self.now) {
            let lost_data = self.stalls.lost_data(&self.study, &self.view);
            let lost_data = lost_data.filter(|_| !self.stalls.awaits_download());
            if let Some(cause) = lost_data.or_else(|| self.pause_if_any_full()) {
                self.record(Record::StudyPaused { cause });
            }
        }
    }

    /// Retries the nodes that have been full for a while.
    pub(super) fn reopen_full_nodes(&mut self) {
        while let Some(node) = self.full_nodes.pop_due(self.now) {
            self.reopen(node);
        }
    }

    fn pause_if_any_full(&self) -> Option<Pause> {
        let mut nodes = self.view.nodes();
        let full = nodes.any(|(_, node)| node.standing == NodeStatus::Full);
        if full { self.full_nodes.last_error.clone() } else { None }
    }
}
