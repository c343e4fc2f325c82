//! Changes of a study's code or search space: accepted ones, and edits that are not accepted yet.
//! Neither interrupts a process that is running.

use super::Engine;
use crate::ids::TrialId;
use crate::record::{Creation, Record};

impl Engine {
    /// Records the next revision. One that does not fit, such as a repeated request, is ignored.
    pub(super) fn revise(&mut self, revised: Box<Creation>) {
        if self.study.check_revision(&revised).is_ok() {
            self.control.unaccepted_edit = None;
            self.record(Record::StudyRevised(revised));
            self.admit_reopened_trials();
        }
    }

    /// Moves the trials that are about to get a new process to the current code.
    pub(super) fn revise_idle_trials(&mut self) {
        if self.study.revision() == 1 {
            return;
        }
        for trial in self.active_trials.trials().collect::<Vec<_>>() {
            if self.needs_current_code(trial) {
                self.end_suspended(trial);
                self.record(Record::TrialRevised { trial, fence: self.attempts.newest() });
                self.reschedule(trial);
                self.admit_reopened_trials();
            }
        }
    }

    fn needs_current_code(&self, id: TrialId) -> bool {
        let trial = &self.study.trials[id.0 as usize];
        // A program's validation only reads what it has already reported.
        let has_reported = self.study.creation.spec.workload().keeps_slots()
            && trial.is_at_boundary(self.study.visits_per_epoch());
        self.study.is_outdated(trial) && !self.has_process(id) && !trial.undecided && !has_reported
    }

    /// After an edit no process may start, but those that exist run on. The study pauses once each
    /// has ended or waits for a trial that has none.
    pub(super) fn drain_after_edit(&mut self) {
        if self.control.unaccepted_edit.is_none() || !self.accepts_units() {
            return;
        }
        self.continue_residents();
        let undecided = self.active_trials.undecided();
        if self.running.is_empty() && self.residents.all().all(|trial| undecided.contains(&trial)) {
            self.control.pause_for_edit();
        }
    }
}
