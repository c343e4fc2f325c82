//! Asks the sampler for trials and the policy for decisions, and knows when asking again is pointless.
//! It only reads the study: the engine records what it returns.

use super::legs;
use super::repeats::{NextRepeat, next_repeat};
use super::suggestions::{Proposal, Suggestions};
use crate::ids::{Epoch, TrialId};
use crate::policy::{self, Auto, Boundary, Policy, Successor};
use crate::record::{Decision, Record};
use crate::study::Study;
use crate::unit::UnitStep;

pub(super) struct Searcher {
    suggestions: Suggestions,
    pub(super) policy: Box<dyn Policy>,
    /// The sampler has no more configurations.
    is_exhausted: bool,
    /// Results have arrived since the trials that wait for a policy decision were last checked.
    has_new_results: bool,
    /// The next proposal depends on results that have not arrived.
    awaits_results: bool,
    /// `auto` has had no step since the last record, for a slot that is spare or not.
    has_no_step: Option<bool>,
}

impl Searcher {
    pub(super) fn of(study: &Study) -> Self {
        Self {
            suggestions: Suggestions::of(study),
            policy: policy::policy(&study.creation.spec.search),
            is_exhausted: false,
            has_new_results: true,
            awaits_results: false,
            has_no_step: None,
        }
    }

    pub(super) fn observe(&mut self, record: &Record) {
        self.has_no_step = None;
        if changes_results(record) {
            (self.has_new_results, self.awaits_results) = (true, false);
        } else if matches!(record, Record::ConfigEnqueued { .. }) {
            (self.is_exhausted, self.awaits_results) = (false, false);
        }
    }

    pub(super) fn take_new_results(&mut self) -> bool {
        std::mem::take(&mut self.has_new_results)
    }

    /// Rebuilds the sampler's history, since reopened trials will produce new results.
    pub(super) fn reopen(&mut self, study: &Study) {
        self.is_exhausted = false;
        self.suggestions = Suggestions::of(study);
    }

    /// Whether only repeats are left to propose.
    pub(super) fn is_over(&self, study: &Study) -> bool {
        self.is_exhausted || study.trials.len() as u64 >= study.search_end()
    }

    /// The expected number of trials at the end of the search.
    pub(super) fn trials_expected(&self, study: &Study) -> u32 {
        let proposed = study.trials.len() as u64;
        let total = if self.is_exhausted { proposed } else { study.search_end().max(proposed) };
        u32::try_from(total).unwrap_or(u32::MAX)
    }

    /// How many more trials may be proposed, repeats included.
    pub(super) fn trials_left(&self, study: &Study) -> u64 {
        let remaining = study.trials_max() - study.trials.len() as u64;
        if self.is_exhausted { study.repeats_left().into() } else { remaining }
    }

    /// Whether to propose another trial. The last trials all start together, because a
    /// remainder that starts late would run alone.
    pub(super) fn should_propose(&self, study: &Study, active: u64, slots: u64) -> bool {
        let remaining = match self.is_over(study) {
            true => study.repeats_left().into(),
            false if study.has_legs() => 0,
            false => study.search_end() - study.trials.len() as u64,
        };
        if remaining == 0 || self.awaits_results || slots == 0 {
            return false;
        }
        let starts_together = study.creation.spec.search.concurrency.is_none()
            && !self.suggestions.is_adaptive()
            && !study.is_asynchronous;
        active < active_max(study, slots) || (starts_together && remaining <= 2 * slots)
    }

    /// The record that proposes `trial`. After `None`, [`Self::should_propose`] says whether to
    /// ask again.
    pub(super) fn propose(&mut self, study: &Study, trial: TrialId) -> Option<Record> {
        if self.is_over(study) {
            let NextRepeat::Start(origin, config) = next_repeat(study) else {
                self.awaits_results = true;
                return None;
            };
            return Some(Record::TrialProposed {
                trial,
                config,
                from: None,
                origin: Some(origin),
                leg: None,
            });
        }
        let (config, from) = match self.suggestions.next(study) {
            Proposal::Begin(point) => (study.creation.spec.models.complete(point), None),
            Proposal::GoOn(Successor { donor, epoch, config }) => (config, Some((donor, epoch))),
            Proposal::Wait => {
                self.awaits_results = true;
                return None;
            }
            Proposal::Nothing => {
                (self.is_exhausted, self.has_new_results) = (true, true);
                return None;
            }
        };
        Some(Record::TrialProposed { trial, config, from, origin: None, leg: None })
    }

    /// The record of the next step of a study with legs.
    pub(super) fn next_step(&mut self, study: &Study, is_spare: bool) -> Option<Record> {
        if self.has_no_step == Some(is_spare) {
            return None;
        }
        let legs::Next { record, is_exhausted } =
            legs::next(study, &mut self.suggestions, is_spare);
        // Under `budget.trainings`, a record ends the search.
        self.is_exhausted |= is_exhausted && !study.creation.spec.reinvests();
        self.has_no_step = record.is_none().then_some(is_spare);
        record
    }

    /// `None` while the decision waits for other trials.
    pub(super) fn decide(&self, study: &Study, trial: TrialId, epoch: Epoch) -> Option<Decision> {
        let trials = self.trials_expected(study);
        policy::decide(&*self.policy, &Boundary { study, trial, epoch, trials })
    }
}

/// How many trials may need a slot at once. More trials than slots keep the slots busy while some
/// wait for their partition. An asynchronous study has few to spare, since a later decision knows more,
/// and trials that share slots may all miss the deadline. Without hopping, `auto` has none to spare:
/// new trials would delay the promoted ones, which show whether its rungs mislead.
pub(super) fn active_max(study: &Study, slots: u64) -> u64 {
    let search = &study.creation.spec.search;
    match search.concurrency {
        Some(concurrency) => concurrency.max(1).into(),
        None if Auto::of(search.policy).is_some() && study.partitions() == 1 => slots,
        None if !study.is_asynchronous => 2 * slots,
        None if study.partitions() > 1 => slots + slots.div_ceil(4),
        None => slots,
    }
}

fn changes_results(record: &Record) -> bool {
    match record {
        Record::UnitCommitted(commit) => commit.unit.step == UnitStep::Validate,
        Record::TrialEnded { .. }
        | Record::TrialRolledBack { .. }
        | Record::TrialRetried { .. }
        | Record::TrialRestarted { .. }
        | Record::TrialRevised { .. }
        | Record::TrialSteered { .. }
        | Record::StudyRevised(_)
        | Record::BudgetChanged { .. } => true,
        _ => false,
    }
}
