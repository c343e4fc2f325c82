//! Chooses a study's next trial, and the results on which that choice is based.
//!
//! A fixed rule selects these results before they exist, and the study waits only for them, so one
//! slot and a hundred produce the same trials. A proposal uses all trials that were proposed more
//! than the lag before it. Under successive halving it uses their results at a rung: the older the
//! trial, the higher the rung.

use super::{dynamic, screening};
use crate::ids::{Epoch, TrialId};
use crate::policy::{Auto, Halving, PROPOSALS_PER_RUNG, Population, Successor};
use crate::record::TrialEnd;
use crate::search::{Ask, History, Measurement, Sampler, TrialOutcome, sampler};
use crate::spec::{Inputs, Ranking, SamplerKind, Spec};
use crate::study::Study;
use crate::trial::Trial;
use crate::unit::Metrics;
use crate::value::Config;
use std::ops::Range;

/// The sampler and its history.
pub(super) struct Suggestions {
    sampler: Box<dyn Sampler>,
    halving: Option<Halving>,
    history: History,
    /// Each trial's index in the history; `None` if a revision has put it outside the space.
    positions: Vec<Option<usize>>,
    /// In a revised grid, the points before this one have been tried.
    grid_cursor: u32,
    /// The outcomes of this many first trials are final.
    settled: u32,
}

/// The next proposal. Its `Debug` output is shown to users.
#[derive(Debug, PartialEq)]
pub(super) enum Proposal {
    /// A new trial with the searched part of its configuration.
    Begin(Config),
    /// A PBT successor, which starts from another trial's checkpoint.
    GoOn(Successor),
    /// No proposal until more results arrive.
    Wait,
    /// The sampler is exhausted.
    Nothing,
}

impl Suggestions {
    pub(super) fn of(study: &Study) -> Self {
        let spec = &study.creation.spec;
        let search = &spec.search;
        let mut history = History::of(search);
        for prior in &search.known {
            let measured = prior.measurement(spec);
            history.push(&search.space, &prior.config, TrialOutcome::Measured(measured));
        }
        let halving = Halving::of(search.policy);
        let sampler = sampler(search.sampler);
        Self { sampler, halving, positions: Vec::new(), grid_cursor: 0, history, settled: 0 }
    }

    /// Whether the sampler's proposals depend on results.
    pub(super) fn is_adaptive(&self) -> bool {
        self.sampler.learns()
    }

    /// Proposes the study's next trial.
    pub(super) fn next(&mut self, study: &Study) -> Proposal {
        let spec = &study.creation.spec;
        let trial = study.trials.len() as u32;
        if let Some(population) = Population::of(spec).filter(|population| trial >= population.size)
        {
            return match population.successor(study) {
                None => Proposal::Wait,
                Some(Ok(successor)) => Proposal::GoOn(successor),
                Some(Err(())) => self.ask(study, trial),
            };
        }
        if let Some(dynamic) = spec.dynamic() {
            return self.next_in_dynamic_space(study, trial, dynamic.chooses_sampler);
        }
        let space = &spec.search.space;
        for earlier in &study.trials[self.positions.len()..] {
            let is_outside = study.is_outside_space(earlier);
            let position = (!is_outside)
                .then(|| self.history.push(space, &earlier.config, TrialOutcome::Pending));
            self.positions.push(position);
        }
        if self.is_adaptive()
            && !self.history.is_in_initial_design()
            && !self.update_history(study, trial)
            || screening::screening_trials(study).is_none()
        {
            return Proposal::Wait;
        }
        self.history.bonus = screening::speed_bonus(study, space);
        self.ask(study, trial)
    }

    fn ask(&mut self, study: &Study, trial: u32) -> Proposal {
        let Spec { search, seed, models, .. } = &study.creation.spec;
        let planned = u32::try_from(study.search_end()).unwrap_or(u32::MAX);
        let history = &self.history;
        let ask = Ask { space: &search.space, models, history, seed: *seed, trial, planned };
        let config = match study.enqueued.front() {
            None if search.sampler == SamplerKind::Grid
                && study.is_from_earlier_space(TrialId(0)) =>
            {
                loop {
                    let config = self.sampler.propose(&Ask { trial: self.grid_cursor, ..ask });
                    match &config {
                        Some(point) if history.has(&search.space.point_of(point)) => {
                            self.grid_cursor += 1
                        }
                        _ => break config,
                    }
                }
            }
            None if search.sampler == SamplerKind::Grid => {
                let point = trial - study.wanted - study.repeats - study.clones;
                self.sampler.propose(&Ask { trial: point, ..ask })
            }
            None => ask.near_guess().or_else(|| screening::propose(study, &*self.sampler, &ask)),
            Some(enqueued) => Some(ask.completed(enqueued)),
        };
        config.map_or(Proposal::Nothing, Proposal::Begin)
    }

    fn next_in_dynamic_space(&self, study: &Study, trial: u32, chooses_sampler: bool) -> Proposal {
        let Spec { search, seed, models, .. } = &study.creation.spec;
        let is_random = match search.sampler {
            SamplerKind::Sobol => false,
            _ => !self.is_adaptive() || search.known.len() + (trial as usize) < search.design(),
        };
        // Prior results are of use once the first trial has shown the space.
        let first = u32::from(!search.known.is_empty()).min(trial);
        let through = if is_random { 0 } else { visible_trials(study, trial).max(first) };
        let Some(epochs) = self.visible_epochs(study, 0..through) else { return Proposal::Wait };
        let results =
            (0..).zip(epochs).map(|(other, epoch)| Some((epoch, result(study, other, epoch)?)));
        let Some(results) = results.collect::<Option<Vec<_>>>() else { return Proposal::Wait };
        let dynamic::Inferred { space, mut history, is_static } = dynamic::infer(study, &results);
        history.bonus = screening::speed_bonus(study, &space);
        let planned = u32::try_from(study.search_end()).unwrap_or(u32::MAX);
        let ask = Ask { space: &space, models, history: &history, seed: *seed, trial, planned };
        let kind = match SamplerKind::fit_for(&space, search.policy, planned) {
            SamplerKind::Gp | SamplerKind::Grid if chooses_sampler && is_static => SamplerKind::Gp,
            _ => search.sampler,
        };
        // The function draws what is not proposed.
        let proposed = (!space.is_empty()).then(|| sampler(kind).propose(&ask)).flatten();
        let mut config = proposed.unwrap_or_default();
        config.extend(study.enqueued.front().cloned().unwrap_or_default());
        Proposal::Begin(config)
    }

    /// Adds the results that the proposal of `trial` depends on to the history. Returns false if
    /// one is missing.
    fn update_history(&mut self, study: &Study, trial: u32) -> bool {
        let through = visible_trials(study, trial);
        let unsettled = self.settled..through;
        let Some(epochs) = self.visible_epochs(study, unsettled.clone()) else { return false };
        for (other, epoch) in unsettled.zip(epochs) {
            let Some(outcome) = result(study, other, epoch) else { return false };
            if let Some(position) = self.positions[other as usize] {
                self.history.set(position, outcome);
            }
            if is_settled(&study.trials[other as usize], epoch) && other == self.settled {
                self.settled += 1;
            }
        }
        true
    }

    /// The last epoch that counts of each of `trials`, for a proposal based on all trials up to
    /// their end. `None` if one is not known yet. The `auto` policy hides the newest cohorts, which
    /// are left out.
    fn visible_epochs(&self, study: &Study, trials: Range<u32>) -> Option<Vec<Epoch>> {
        let search = &study.creation.spec.search;
        let through = trials.end;
        if search.inputs == Inputs::Arrived {
            return Some(vec![Epoch(u32::MAX); trials.len()]);
        }
        let Some(auto) = Auto::of(search.policy) else {
            return Some(trials.map(|trial| self.visible_epoch(trial, through)).collect());
        };
        auto.visible_epochs(study, trials)
    }

    /// The last epoch of `trial` that counts for a proposal based on all trials below `through`.
    fn visible_epoch(&self, trial: u32, through: u32) -> Epoch {
        let Some(halving) = &self.halving else { return Epoch(u32::MAX) };
        let (cohort, bracket) = halving.cohort_of(TrialId(trial));
        // A trial passes a rung only when its whole cohort has reached it.
        let rungs = u64::from(through.saturating_sub(cohort.end)) / PROPOSALS_PER_RUNG;
        if rungs < u64::from(halving.eta()) {
            return Epoch(bracket.min_epochs);
        }
        let mut rung = u64::from(bracket.min_epochs);
        while rung * u64::from(halving.eta()) <= rungs * u64::from(bracket.min_epochs) {
            rung *= u64::from(halving.eta());
        }
        Epoch(rung.min(u32::MAX.into()) as u32)
    }
}

/// A trial's outcome up to `epoch`; `None` if a proposal has to wait for it.
fn result(study: &Study, trial: u32, epoch: Epoch) -> Option<TrialOutcome> {
    let spec = &study.creation.spec;
    let current = &study.trials[trial as usize];
    // The value of a clone with weights is not that of its configuration.
    if current.is_excluded || (current.origin.is_some() && current.from.is_some()) {
        return Some(TrialOutcome::Pending);
    }
    // Without rungs, a running trial's value so far would pass for its final one.
    let is_partial =
        study.is_asynchronous() && current.end.is_none() && !spec.search.policy.has_rungs();
    if is_partial || epoch == Auto::HIDDEN {
        return Some(TrialOutcome::Pending);
    }
    let has_arrived = spec.search.inputs == Inputs::Arrived;
    let is_known = has_arrived || is_settled(current, epoch) || current.last_epoch() >= epoch;
    is_known.then(|| outcome(study, current, epoch))
}

/// How many of the first trials the proposal of `trial` depends on.
fn visible_trials(study: &Study, trial: u32) -> u32 {
    match study.creation.spec.search.inputs {
        Inputs::Named { .. } => study.visible_trials(trial),
        Inputs::Arrived => trial,
    }
}

/// Whether a trial has ended before `epoch`. A failure after `epoch` does not affect its outcome
/// there.
fn is_settled(trial: &Trial, epoch: Epoch) -> bool {
    trial.end.is_some() && trial.last_epoch() < epoch
}

/// A trial's outcome up to an epoch: its best feasible result, or else the one with the smallest
/// violation.
fn outcome(study: &Study, trial: &Trial, through: Epoch) -> TrialOutcome {
    let spec = &study.creation.spec;
    // Under multi-fidelity policies, results are comparable only at equal epoch counts.
    let is_multi_fidelity = spec.search.policy.has_rungs();
    let epochs =
        if is_multi_fidelity { trial.last_epoch().min(through).0 } else { spec.budget.epochs };
    let measure = |metrics: &Metrics| {
        let value = |metric: &str| metrics.get(metric).copied();
        let values = spec
            .objectives()
            .map(|objective| Some(objective.direction.cost(value(&objective.metric)?)));
        let limits = spec.limits.iter();
        let violation =
            limits.map(|limit| limit.violation(&|name| value(name).map(Into::into))).sum();
        Some(Measurement { values: values.collect::<Option<_>>()?, violation, epochs })
    };
    let results = trial.results.iter().take_while(|result| result.epoch <= through);
    let is_final = trial.end == Some(TrialEnd::Completed) && trial.last_epoch() < through;
    let ranked = match spec.ranking {
        Some(Ranking::Last) => results.clone().last(),
        Some(Ranking::Returned) if is_final => trial.best_result(),
        _ => None,
    };
    // The constraints of an ask-and-tell trial are known only at its end.
    let told = trial.exit.as_ref().filter(|_| is_final && study.caller.is_some());
    let ranked =
        told.and_then(|exit| exit.returned.as_ref()).or(ranked.map(|result| &result.metrics));
    let others = results.filter(|_| ranked.is_none()).map(|result| &result.metrics);
    let results = ranked.into_iter().chain(others);
    let best = results.filter_map(measure).reduce(|best, next| {
        let order = next.violation.total_cmp(&best.violation);
        if order.then(next.values[0].total_cmp(&best.values[0])).is_lt() { next } else { best }
    });
    let has_failed = matches!(trial.end, Some(TrialEnd::Failed(_))) && trial.last_epoch() < through;
    match best {
        _ if has_failed => TrialOutcome::Failed,
        Some(best) => TrialOutcome::Measured(best),
        None if trial.end.is_some() => TrialOutcome::Failed,
        None => TrialOutcome::Pending,
    }
}
