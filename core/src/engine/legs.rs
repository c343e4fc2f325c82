//! Turns the steps of `auto` into records. The engine and the verification of a journal share this.

use super::Engine;
use super::suggestions::{Proposal, Suggestions};
use crate::ids::TrialId;
use crate::policy::promotion::{Offer, Step, next_step};
use crate::record::{Decision, Record, TrialEnd};
use crate::study::Study;

/// The next record of a study with legs.
pub(super) struct Next {
    /// `None` while it depends on a missing result, and when the search is over.
    pub(super) record: Option<Record>,
    /// The sampler has no further configuration.
    pub(super) is_exhausted: bool,
}

pub(super) fn next(study: &Study, suggestions: &mut Suggestions, is_spare: bool) -> Next {
    let has_trials_left = (study.trials.len() as u64) < study.search_end();
    let offer = Offer { has_trials_left, is_spare };
    let mut step = next_step(study, offer);
    let mut is_exhausted = false;
    if let Some((Step::Start(leg), view)) = &step {
        match suggestions.next_from(study, Some(view)) {
            Proposal::Begin(point) => {
                let trial = TrialId(study.trials.len() as u32);
                let config = study.creation.spec.models.complete(point);
                let record = Record::TrialProposed {
                    trial,
                    config,
                    from: None,
                    origin: None,
                    leg: Some(*leg),
                };
                return Next { record: Some(record), is_exhausted };
            }
            Proposal::Nothing => {
                is_exhausted = true;
                step = next_step(study, Offer { has_trials_left: false, ..offer });
            }
            Proposal::Wait | Proposal::GoOn(_) => step = None,
        }
    }
    let decided = |trial: TrialId, decision, leg| {
        Some(Record::EpochDecided { trial, epoch: study.trial(trial)?.epoch, decision, leg })
    };
    let is_open = study.creation.spec.reinvests() && !study.legs.is_closed;
    let record = step.and_then(|(step, _)| match step {
        Step::Start(_) => None,
        Step::Resume(trial, leg) => decided(trial, Decision::Continue, Some(leg)),
        Step::Prune(trial) => decided(trial, Decision::Stop, None),
        Step::DropPruning => Some(Record::PruningDropped),
        Step::End => is_open.then_some(Record::SearchEnded),
    });
    Next { record, is_exhausted }
}

impl Engine {
    /// Takes the next step of `auto` for a free slot; false if there is none.
    pub(super) fn take_step(&mut self, is_spare: bool) -> bool {
        let Some(record) = self.searcher.next_step(&self.study, is_spare) else { return false };
        match record {
            Record::TrialProposed { .. } if self.withholds_proposals() => return false,
            Record::TrialProposed { trial, .. } => {
                self.record(record);
                self.make_ready(trial);
            }
            Record::EpochDecided { trial, decision, .. } => {
                self.record(record);
                if decision == Decision::Stop {
                    self.record(Record::TrialEnded { trial, end: TrialEnd::Stopped });
                }
                self.reschedule(trial);
            }
            Record::PruningDropped => {
                self.record(record);
                self.searcher = super::Searcher::of(&self.study);
                self.decide_waiting();
            }
            _ => self.record(record),
        }
        true
    }

    /// Suspends a process that has reached the end of a leg in a deterministic study. That happens on any
    /// number of slots, so what it costs a program that cannot be suspended does not depend on them.
    pub(super) fn suspend_after_leg(&mut self, id: TrialId) {
        let (Some(trial), Some(legs)) = (self.study.trial(id), self.study.legs.of(id)) else {
            return;
        };
        let is_at_pause =
            legs.pauses_at(&self.study, trial, trial.last_epoch().0) && !trial.is_at_snapshot();
        if is_at_pause && trial.own_epochs.is_none() && self.study.width().is_some() {
            self.suspend(id);
        }
    }
}
