//! Handles trainers' reports: accepts or rejects them by fence, commits results, and applies the
//! policy.

use super::costs::UnitKind;
use super::running::Assignment;
use super::visits::working_millis;
use super::{Command, Engine, UnitAttempt};
use crate::curve::CurvePart;
use crate::ids::{SlotId, Timestamp, TrialId};
use crate::membership::NodeStatus;
use crate::program::{Annotations, Exit, ProgramOutput};
use crate::record::{Commit, Decision, Pause, Record, TrialEnd};
use crate::trouble::Others;
use crate::unit::{Discard, Failure, Unit, UnitOutput, UnitStep};

/// A unit whose model panics this many times in a row fails its trial.
pub(crate) const PANICS_MAX: u32 = 3;

/// The same for a program that is killed while its node keeps running: a configuration that always
/// runs out of memory must end. Preemption of the node is not counted.
pub(crate) const KILLS_MAX: u32 = 5;

/// A unit whose input checkpoint is unusable this many times in a row fails its trial. Higher than
/// the others, because the checkpoint may not be the cause.
pub(crate) const UNUSABLE_MAX: u32 = 16;

impl Engine {
    /// Frees a slot and returns its assignment, if it has one.
    pub(super) fn reclaim_slot(&mut self, slot: SlotId) -> Option<Assignment> {
        let assignment = self.running.remove(slot)?;
        self.backups.forget(slot);
        self.with_planner(|planner, situation| planner.release(slot, situation));
        Some(assignment)
    }

    /// Ends the assignment that this report belongs to, and returns its start time. `None` for a
    /// report that does not count: late, duplicate, or from an earlier term and since superseded.
    fn accept(&mut self, attempt: &UnitAttempt) -> Option<Timestamp> {
        let current = self.running.get(attempt.slot);
        if current.is_some_and(|assignment| assignment.attempt == *attempt) {
            return self.reclaim_slot(attempt.slot).map(|assignment| assignment.started);
        }
        self.may_adopt(attempt).then_some(self.now)
    }

    /// Whether an attempt that this leader does not track still fits the trial: one that an earlier
    /// leader started, or whose node was silent for a while.
    fn may_adopt(&self, attempt: &UnitAttempt) -> bool {
        let id = attempt.unit.trial;
        let idle = self.running.slot_of(id).is_none() && !self.residents.contains(id);
        let Some(trial) = self.study.trial(id).filter(|_| idle) else { return false };
        let is_newest = |failed| {
            failed < attempt.fence || (failed, trial.lost) == (attempt.fence, Some(failed))
        };
        let is_inherited =
            self.attempts.is_inherited(attempt) && trial.failed.is_none_or(is_newest);
        (is_inherited || self.attempts.is_orphan(attempt))
            && self.view.holds(attempt.slot.node, attempt.unit.step)
            && self.study.rejection_reason(trial, &attempt.unit).is_none()
            && trial.newest().map(|checkpoint| checkpoint.state) == attempt.input
    }

    /// Handles a trainer's heartbeat: renews the lease, adopts the attempt, or stops it if it is
    /// superseded.
    pub(super) fn unit_running(&mut self, attempt: UnitAttempt) {
        let slot = attempt.slot;
        let trial = attempt.unit.trial;
        if self.running.get(slot).is_some_and(|assignment| assignment.attempt == attempt) {
            self.running.renew_lease(slot, self.now);
        } else if !self.may_adopt(&attempt) {
            // A late report must not end the process that waits for the trial's next unit.
            if self.residents.on(slot) != Some(trial) {
                self.outbox.push(Command::StopUnit(attempt));
            }
        } else if self.is_idle(slot) {
            self.attempts.forget_orphan(trial);
            self.active_trials.mark_found(trial);
            // Its duration says nothing about the node.
            let kind = if attempt.unit.step == UnitStep::Validate {
                UnitKind::Validation
            } else {
                UnitKind::Cold
            };
            self.running.insert(attempt, kind, self.is_suspect(trial), self.now);
            self.note_route(slot, self.route_of(&attempt).as_ref());
            self.backdate(&attempt);
            self.dequeue_trial(trial);
            self.planner.occupy(slot, self.costs.millis_on(trial, slot.node), self.now);
            self.checkpoints.mark_changed(trial);
            self.watch_timeout(&attempt);
            self.watch_unit(slot);
            self.outbox.audit(|auditor| auditor.adopt(&attempt));
        }
    }

    pub(super) fn is_idle(&self, slot: SlotId) -> bool {
        self.view.has_slot(slot) && !self.holds(slot)
    }

    /// Records the new points of a curve. Those of a backup attempt would repeat the original's.
    pub(super) fn unit_reported(&mut self, attempt: UnitAttempt, part: CurvePart) {
        let (trial, fence) = (attempt.unit.trial, attempt.fence);
        let is_tracked = self.running_on(attempt.slot) == Some(&attempt);
        let is_finite =
            part.points.iter().flat_map(|it| it.metrics.values()).all(|it| it.is_finite());
        if is_finite
            && !self.is_backup(&attempt)
            && (is_tracked || self.may_adopt(&attempt))
            && let Some(active) = self.study.trial(trial).filter(|it| it.end.is_none())
            && let Some(part) = active.curve.unknown_part(fence, part)
        {
            self.record(Record::CurveExtended { trial, fence, part });
        }
    }

    /// Takes the metrics out of a program's result. They stand for the validation of its epoch, which
    /// then needs no unit.
    fn take_validation(&self, attempt: &UnitAttempt, output: &mut UnitOutput) -> Option<Commit> {
        let metrics = output.program.as_mut()?.reported.take()?;
        let holding = ProgramOutput { holds_slot: true, ..ProgramOutput::default() };
        let program = output.holds_slot().then(|| Box::new(holding));
        let (state, bytes) = (output.state, output.bytes);
        let output = UnitOutput { state, bytes, metrics, millis: 0, program };
        let unit = Unit { step: UnitStep::Validate, ..attempt.unit };
        let UnitAttempt { fence, slot, .. } = *attempt;
        let numerics = self.other_classes.get(&slot.node).copied();
        self.failure_in(&UnitAttempt { unit, ..*attempt }, &output).is_none().then_some(Commit {
            unit,
            fence,
            slot,
            started: self.now,
            output,
            numerics,
        })
    }

    pub(super) fn unit_finished(&mut self, attempt: UnitAttempt, mut output: UnitOutput) {
        if self.is_backup(&attempt) && !self.backup_finished(&attempt, &output) {
            return;
        }
        let tracked =
            self.running.get(attempt.slot).filter(|assignment| assignment.attempt == attempt);
        let untracked = if attempt.unit.step == UnitStep::Validate {
            UnitKind::Validation
        } else {
            UnitKind::Cold
        };
        let kind = tracked.map_or(untracked, |assignment| assignment.kind);
        if let Some(loaded) = tracked.and_then(|assignment| assignment.loaded) {
            self.costs.observe_delay(
                self.now.millis_since(loaded).saturating_sub(working_millis(&output)),
            );
        }
        let Some(started) = self.accept(&attempt) else {
            if output.holds_slot() {
                self.adopt_resident(attempt, &output);
            }
            return;
        };
        if let Some(failure) = self.failure_in(&attempt, &output) {
            if output.program.as_ref().is_some_and(|program| program.has_left_files.is_some()) {
                let (trial, node) = (attempt.unit.trial, attempt.slot.node);
                let UnitOutput { state, bytes, .. } = output;
                self.checkpoints.add_copy(node, state);
                self.record(Record::FilesLeft { trial, state, bytes, node });
            }
            return self.fail_with(
                &attempt,
                failure,
                output.program.and_then(|program| program.annotations),
            );
        }
        self.note_continued(&attempt);
        let unit = attempt.unit;
        let is_snapshot = output.is_snapshot();
        // A part of an epoch says nothing about the speed of a trial or node.
        if !is_snapshot && !self.study.trials[unit.trial.0 as usize].is_at_snapshot() {
            self.observe_cost(&attempt, kind, &output);
        }
        self.watch_unwatched_units();
        self.stalls.last_progress = self.now;
        let fence = attempt.fence;
        let slot = attempt.slot;
        self.checkpoints.add_copy(slot.node, output.state);
        if output.holds_slot() {
            self.reserve(attempt);
        }
        if let Some(visit) = output.program.as_mut().and_then(|program| program.visit.as_mut()) {
            let taken = self.taken_slots.iter().filter(|slot| self.view.has_slot(**slot)).count();
            visit.slots = self.view.slots_len().saturating_sub(taken).max(1) as u32;
        }
        let validation = self.take_validation(&attempt, &mut output);
        let exit = output.program.as_ref().and_then(|program| program.exit.as_ref());
        let early_end = exit.filter(|exit| exit.early).map(Exit::end);
        let numerics = self.other_classes.get(&slot.node).copied();
        self.record(Record::UnitCommitted(Commit { unit, fence, slot, started, output, numerics }));
        let timeout = self.timeout(unit.trial, self.now).filter(|_| is_snapshot);
        if let Some(end) = early_end.or(timeout.map(TrialEnd::Failed)) {
            self.record(Record::TrialEnded { trial: unit.trial, end });
        } else if unit.step == UnitStep::Validate {
            self.decide(unit.trial);
        } else if let Some(validation) = validation.filter(|it| self.is_due(&it.unit)) {
            self.record(Record::UnitCommitted(validation));
            self.decide(unit.trial);
        } else {
            self.keep_loaded(unit.trial, slot);
        }
        self.stalls.unreadable.remove(&unit.step);
        self.reschedule(unit.trial);
        self.retry(&self.study.health.wrongly_failed());
    }

    fn is_due(&self, unit: &Unit) -> bool {
        let trial = self.study.trial(unit.trial);
        trial.is_some_and(|trial| self.study.rejection_reason(trial, unit).is_none())
    }

    /// Checks a result for a reported failure, non-finite metrics and a missing objective.
    pub(super) fn failure_in(&self, attempt: &UnitAttempt, output: &UnitOutput) -> Option<Failure> {
        if let Some(failure) = output.failure() {
            return Some(failure.clone());
        }
        // An adopted attempt may be from before a rollback to an equal checkpoint.
        let trial = self.study.trial(attempt.unit.trial);
        if trial.and_then(|it| self.study.onward_rejection(it, attempt.unit.step, output)).is_some()
        {
            return Some(Failure::Stopped);
        }
        let onward = output.onward().iter().flat_map(|pass| &pass.metrics);
        let non_finite = output.metrics.iter().chain(onward).find(|(_, value)| !value.is_finite());
        if let Some((name, value)) = non_finite {
            return Some(Failure::Diverged(format!("{name} is {value}")));
        }
        let objective = &self.study.creation.spec.objective.metric;
        let validated = attempt.unit.step == UnitStep::Validate;
        if validated && !output.metrics.contains_key(objective) {
            return Some(Failure::Refused(format!("no metric named {objective} was reported")));
        }
        None
    }

    pub(super) fn unit_failed(&mut self, attempt: UnitAttempt, failure: Failure) {
        if self.is_backup(&attempt) {
            return self.backup_failed(&attempt, failure);
        }
        // Unless it was adopted again, its loss is already recorded.
        let trial = self.study.trial(attempt.unit.trial);
        let is_tracked = self.running_on(attempt.slot) == Some(&attempt);
        if !is_tracked && trial.is_some_and(|trial| trial.lost == Some(attempt.fence)) {
            self.attempts.forget_orphan(attempt.unit.trial);
        } else if let Some(started) = self.accept(&attempt) {
            if !self.attempts.note_failure(&attempt) && !is_tracked {
                return;
            }
            self.longest_failure_millis =
                self.longest_failure_millis.max(self.now.millis_since(started));
            let timeout = self
                .timeout(attempt.unit.trial, started)
                .filter(|_| matches!(failure, Failure::Stopped | Failure::SaveDiscarded(..)));
            self.fail(&attempt, timeout.unwrap_or(failure));
        }
    }

    /// Handles the failure of an accepted attempt.
    pub(super) fn fail(&mut self, attempt: &UnitAttempt, failure: Failure) {
        self.fail_with(attempt, failure, None);
    }

    fn fail_with(
        &mut self,
        attempt: &UnitAttempt,
        failure: Failure,
        annotations: Option<Annotations>,
    ) {
        let trial = attempt.unit.trial;
        match &failure {
            Failure::StorageFull(_) | Failure::StorageBroken(_) => {
                let node = attempt.slot.node;
                let message = failure.to_string();
                self.change_node(node, |view| view.set_status(node, NodeStatus::Full));
                let cause = match failure {
                    Failure::StorageBroken(_) => Pause::StorageBroken(message),
                    _ => Pause::StorageFull(message),
                };
                self.full_nodes.insert(node, cause, self.now);
                let newest = self.records.newest();
                self.checkpoints.free_space(&self.study, newest, &self.view);
                self.release_checkpoints();
                return self.reschedule(trial);
            }
            Failure::Stopped => return self.reschedule(trial),
            Failure::SaveDiscarded(Discard::All, why) => return self.start_over(attempt, why),
            Failure::CodeChanged(files) => {
                self.control.unaccepted_edit = Some(files.clone());
                return self.reschedule(trial);
            }
            Failure::DataUnusable(reason) => {
                if self.study.creation.manifest.shards.is_some() {
                    self.stalls.unreadable.insert(attempt.unit.step, reason.clone());
                }
                let node = attempt.slot.node;
                let step = attempt.unit.step;
                self.outbox.auditor.lose_data(node, step);
                self.change_node(node, |view| view.drop_data(node, step));
                return self.reschedule(trial);
            }
            _ => {}
        }
        self.end_suspended(trial);
        let unit = attempt.unit;
        let fence = attempt.fence;
        let slot = attempt.slot;
        let may_be_node_fault = self.study.health.is_suspicious(slot.node, unit, &failure);
        self.record(Record::UnitFailed {
            unit,
            fence,
            slot,
            failure: failure.clone(),
            others: Others::default(),
            annotations,
        });
        if may_be_node_fault {
            self.exclusions.probe_failed(slot.node, self.now);
        }
        match failure {
            failure
                if self.is_fatal(unit, &failure)
                    && (!may_be_node_fault || self.confirm(trial, &failure)) =>
            {
                self.record(Record::TrialEnded { trial, end: TrialEnd::Failed(failure) });
            }
            Failure::StateUnusable { state, .. } => self.discard_checkpoint(trial, state),
            Failure::SaveDiscarded(discard, _) => self.discard_saves(trial, discard),
            _ => {}
        }
        self.reschedule(trial);
    }

    /// Whether a retry is pointless.
    fn is_fatal(&self, unit: Unit, failure: &Failure) -> bool {
        let trial = self.study.trial(unit.trial);
        let trouble = trial.and_then(|trial| trial.troubles.get(&unit)).copied();
        let trouble = trouble.unwrap_or_default();
        match failure {
            Failure::Diverged(_) | Failure::Refused(_) | Failure::Misread(_) => true,
            Failure::Program(_) => trouble.panics >= KILLS_MAX,
            Failure::Panicked(_) | Failure::Hung(_) => trouble.panics >= PANICS_MAX,
            Failure::TrainerLost => trouble.losses >= self.study.creation.spec.budget.losses_max(),
            _ => trouble.unusable >= UNUSABLE_MAX,
        }
    }

    /// Applies the policy to the epoch that a trial has validated. The decision may have to wait
    /// for other trials.
    pub(super) fn decide(&mut self, id: TrialId) {
        let trial = self.study.trial(id).expect("only a known trial is validated");
        let epoch = trial.epoch;
        if epoch.0 >= self.study.epochs_of(trial) && !trial.awaits_exit || trial.exit.is_some() {
            let end = trial.exit.as_ref().map_or(TrialEnd::Completed, Exit::end);
            return self.record(Record::TrialEnded { trial: id, end });
        }
        if let Some(failure) = self.timeout(id, self.now) {
            return self.record(Record::TrialEnded { trial: id, end: TrialEnd::Failed(failure) });
        }
        let is_decided = epoch <= trial.decided || trial.awaits_exit;
        self.suspend_after_leg(id);
        let decision = if is_decided {
            Some(Decision::Continue)
        } else {
            self.searcher.decide(&self.study, id, epoch)
        };
        let Some(decision) = decision else { return };
        self.record(Record::EpochDecided { trial: id, epoch, decision, leg: None });
        if decision == Decision::Stop {
            self.record(Record::TrialEnded { trial: id, end: TrialEnd::Stopped });
        }
    }

    /// Decides what an earlier leader left undecided.
    pub(super) fn decide_overdue(&mut self) {
        let overdue = self.study.active().filter(|trial| trial.undecided);
        let overdue: Vec<TrialId> = overdue.map(|trial| trial.id).collect();
        for trial in overdue {
            self.decide(trial);
            self.reschedule(trial);
        }
    }

    /// Applies the policy to the trials that wait for other trials' results. Repeats, because a
    /// trial that ends may unblock others.
    pub(super) fn decide_waiting(&mut self) {
        while self.searcher.take_new_results() {
            let waiting = self.active_trials.undecided();
            let trials = self.searcher.trials_expected(&self.study);
            for trial in self.searcher.policy.decidable(&self.study, trials, waiting) {
                self.decide(trial);
                if self.study.trial(trial).is_some_and(|trial| !trial.undecided) {
                    self.reschedule(trial);
                }
            }
        }
    }

    /// After a unit: requeues the trial, holds it for the policy, or drops it if it has ended.
    pub(super) fn reschedule(&mut self, trial: TrialId) {
        let active = self.study.trial(trial).filter(|trial| trial.end.is_none());
        if let Some(undecided) = active.map(|trial| trial.undecided) {
            self.make_ready(trial);
            if undecided {
                self.active_trials.hold(trial);
            }
        } else {
            self.evict(trial);
            self.active_trials.remove(trial);
            self.dequeue_trial(trial);
            self.costs.forget(trial);
            self.preemption.forget(trial);
        }
    }
}
