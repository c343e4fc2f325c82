//! Applies users' changes to single trials.

use super::Engine;
use crate::ids::{Digest, TrialId};
use crate::record::{Origin, Record, Steering, TrialEnd};

impl Engine {
    /// A request that no longer fits the trial is ignored.
    pub(super) fn steer(&mut self, id: TrialId, steering: Steering, key: Option<Digest>) {
        if self.study.check_steering(id, &steering).is_err() {
            return;
        }
        self.record(Record::TrialSteered { trial: id, steering: steering.clone(), key });
        match steering {
            Steering::Stop => self.stop_trial(id),
            Steering::Clone { changes, with_weights, epochs } => {
                let trial = TrialId(self.study.trials.len() as u32);
                let config =
                    self.study.config_of_clone(&self.study.trials[id.0 as usize], &changes);
                let checkpoint = self.study.checkpoint_to_clone(id).filter(|_| with_weights);
                let from = checkpoint.map(|checkpoint| (id, checkpoint.epoch));
                let origin = Some(Origin::Clone { of: id, epochs });
                self.record(Record::TrialProposed { trial, config, from, origin, leg: None });
                self.make_ready(trial);
            }
            Steering::Extend { .. } | Steering::Exclude | Steering::Include => {}
        }
        self.admit_reopened_trials();
        if self.study.trials[id.0 as usize].undecided {
            self.decide(id);
            self.reschedule(id);
        }
    }

    /// Ends a trial without waiting for its running unit, whose result will not count.
    fn stop_trial(&mut self, trial: TrialId) {
        let original = self.running.slot_of(trial).and_then(|slot| self.running.get(slot));
        let running = self.running.backup_of(trial).into_iter().chain(original);
        for attempt in running.map(|assignment| assignment.attempt).collect::<Vec<_>>() {
            self.cancel(attempt);
        }
        self.record(Record::TrialEnded { trial, end: TrialEnd::Cancelled });
        self.reschedule(trial);
    }

    /// Whether a record is about to extend a trial that has ended.
    pub(super) fn reopens_trial(&self, record: &Record) -> bool {
        let Record::TrialSteered { trial, steering: Steering::Extend { .. }, .. } = record else {
            return false;
        };
        self.study.trial(*trial).is_some_and(|trial| trial.end.is_some())
    }
}
