//! Chooses a study's next trial, and the results on which that choice is based.
//!
//! A fixed rule selects these results before they exist, and the study waits only for them, so one
//! slot and a hundred produce the same trials. A proposal uses all trials that were proposed more
//! than the lag before it. Under successive halving it uses their results at a rung: the older the
//! trial, the higher the rung. `auto` names the results itself, in the [`View`] of its step.

use super::{curves, dynamic, priors, screening};
use crate::ids::{Epoch, TrialId};
use crate::policy::{Halving, PROPOSALS_PER_RUNG, Population, Successor};
use crate::record::TrialEnd;
use crate::search::{Ask, CurveGp, History, Measurement, Sampler, TrialOutcome, sampler};
use crate::spec::{Inputs, Ranking, SamplerKind, Spec};
use crate::study::Study;
use crate::study::view::View;
use crate::trial::Trial;
use crate::unit::Metrics;
use crate::value::Config;
use std::ops::Range;

/// The sampler and its history.
pub(super) struct Suggestions {
    sampler: Box<dyn Sampler>,
    pub(super) curve_gp: CurveGp,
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
        for prior in search.trusted_known() {
            let measured = prior.measurement(spec);
            history.push(&search.space, &prior.config, TrialOutcome::Measured(measured));
        }
        let halving = Halving::of(search.policy);
        let sampler = sampler(search.sampler);
        let (curve_gp, positions) = Default::default();
        Self { sampler, curve_gp, halving, positions, grid_cursor: 0, history, settled: 0 }
    }

    /// Whether the sampler's proposals depend on results.
    pub(super) fn is_adaptive(&self) -> bool {
        self.sampler.learns()
    }

    /// Proposes the study's next trial.
    pub(super) fn next(&mut self, study: &Study) -> Proposal {
        self.next_from(study, None)
    }

    /// The same, from the results in `view` if the policy has chosen them.
    pub(super) fn next_from(&mut self, study: &Study, view: Option<&View>) -> Proposal {
        let spec = &study.creation.spec;
        let trial = study.trials.len() as u32;
        if let Some(population) = Population::of(spec).filter(|population| trial >= population.size)
        {
            return match population.successor(study) {
                None => Proposal::Wait,
                Some(Ok(successor)) => Proposal::GoOn(successor),
                Some(Err(())) => self.ask(study, None, &[]),
            };
        }
        if let Some(dynamic) = spec.dynamic() {
            return self.next_in_dynamic_space(study, view, dynamic.chooses_sampler);
        }
        let space = &spec.search.space;
        for earlier in &study.trials[self.positions.len()..] {
            let is_outside = study.is_outside_space(earlier);
            let position = (!is_outside)
                .then(|| self.history.push(space, &earlier.config, TrialOutcome::Pending));
            self.positions.push(position);
        }
        let uses_results = self.is_adaptive() && !self.history.is_in_initial_design();
        if uses_results && !self.update_history(study, view) {
            return Proposal::Wait;
        }
        let Some(screened) = screening::screening_trials(study, view) else {
            return Proposal::Wait;
        };
        self.history.bonus = screening::speed_bonus(study, space);
        let own_view = (view.is_none() && uses_results && curves::are_modelled(study))
            .then(|| self.visible_epochs(study, None, 0..visible_trials(study, trial)));
        let own_view = own_view.map(|epochs| View::through(study, &epochs));
        self.ask(study, view.or(own_view.as_ref()), &screened)
    }

    fn ask(&mut self, study: &Study, view: Option<&View>, screened: &[&Trial]) -> Proposal {
        let spec @ Spec { search, seed, models, .. } = &study.creation.spec;
        let (trial, planned) = (study.trials.len() as u32, planned_trials(study));
        let (space, history) = (&search.space, &self.history);
        let ask = Ask { space, models, history, seed: *seed, trial, planned };
        let sampled = trial - study.wanted - study.repeats - study.clones;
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
                self.sampler.propose(&Ask { trial: sampled, ..ask })
            }
            None => priors::next(spec, &ask, sampled).or_else(|| ask.near_guess()).or_else(|| {
                let propose = |sampler: &dyn Sampler, ask: &Ask<'_>| {
                    screening::propose(study, screened, sampler, ask)
                };
                let model = (&mut self.curve_gp, &self.positions[..]);
                let config = sample(study, view, &ask, model, &*self.sampler, propose);
                // The trainings that a small space leaves over are not spent on duplicates.
                let is_exhausted =
                    |it: &Config| self.sampler.learns() && history.has(&space.point_of(it));
                config.filter(|it| !(spec.reinvests() && is_exhausted(it)))
            }),
            Some(enqueued) => Some(ask.completed(enqueued)),
        };
        config.map_or(Proposal::Nothing, Proposal::Begin)
    }

    fn next_in_dynamic_space(
        &mut self,
        study: &Study,
        view: Option<&View>,
        chooses_sampler: bool,
    ) -> Proposal {
        let spec @ Spec { search, seed, models, .. } = &study.creation.spec;
        let trial = study.trials.len() as u32;
        let is_random = match search.sampler {
            SamplerKind::Sobol => false,
            _ => {
                !self.is_adaptive()
                    || search.trusted_known().len() + (trial as usize) < search.design()
            }
        };
        // Prior results are of use once the first trial has shown the space.
        let first = u32::from(!search.known.is_empty()).min(trial);
        let through = match view {
            _ if is_random => first * u32::from(search.known_order.is_some()),
            Some(_) => trial,
            None => visible_trials(study, trial).max(first),
        };
        let epochs = self.visible_epochs(study, view, 0..through);
        let own_view =
            (view.is_none() && curves::are_modelled(study)).then(|| View::through(study, &epochs));
        let results =
            (0..).zip(epochs).map(|(other, epoch)| Some((epoch, result(study, other, epoch)?)));
        let Some(results) = results.collect::<Option<Vec<_>>>() else { return Proposal::Wait };
        let dynamic::Inferred { space, mut history, is_static, positions } =
            dynamic::infer(study, &results);
        history.bonus = screening::speed_bonus(study, &space);
        let planned = planned_trials(study);
        let ask = Ask { space: &space, models, history: &history, seed: *seed, trial, planned };
        let kind = match SamplerKind::fit_for(&space, search.policy, planned) {
            SamplerKind::Gp | SamplerKind::Grid if chooses_sampler && is_static => SamplerKind::Gp,
            _ => search.sampler,
        };
        // The function draws what is not proposed.
        let propose = || {
            let sampled = (trial - study.wanted - study.repeats - study.clones).saturating_sub(1);
            let (view, model) = (view.or(own_view.as_ref()), (&mut self.curve_gp, &positions[..]));
            let propose = |sampler: &dyn Sampler, ask: &Ask<'_>| sampler.propose(ask);
            let adaptive = || {
                (!is_random).then(|| sample(study, view, &ask, model, &*sampler(kind), propose))?
            };
            priors::next(spec, &ask, sampled).or_else(adaptive)
        };
        let mut config = (!space.is_empty()).then(propose).flatten().unwrap_or_default();
        config.extend(study.enqueued.front().cloned().unwrap_or_default());
        Proposal::Begin(config)
    }

    /// Adds the results that the next proposal depends on to the history. Returns false if one is missing.
    fn update_history(&mut self, study: &Study, view: Option<&View>) -> bool {
        let trial = study.trials.len() as u32;
        let through = if view.is_some() { trial } else { visible_trials(study, trial) };
        let unsettled = self.settled..through;
        let epochs = self.visible_epochs(study, view, unsettled.clone());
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
    /// their end.
    fn visible_epochs(&self, study: &Study, view: Option<&View>, trials: Range<u32>) -> Vec<Epoch> {
        if let Some(view) = view {
            return trials.map(|trial| view.trials[trial as usize].through()).collect();
        }
        if study.creation.spec.search.inputs == Inputs::Arrived {
            return vec![Epoch(u32::MAX); trials.len()];
        }
        let through = trials.end;
        trials.map(|trial| self.visible_epoch(trial, through)).collect()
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

/// Proposes with the curve model where it applies, and otherwise with `sampler`. `positions` has each
/// trial's index in the history.
fn sample(
    study: &Study,
    view: Option<&View>,
    ask: &Ask<'_>,
    (curve_gp, positions): (&mut CurveGp, &[Option<usize>]),
    sampler: &dyn Sampler,
    propose: impl Fn(&dyn Sampler, &Ask<'_>) -> Option<Config>,
) -> Option<Config> {
    let view = view.filter(|_| curves::are_modelled(study) && CurveGp::suits(ask.space));
    if let Some(curves) = view.and_then(|view| curves::of(study, view, ask.space, positions)) {
        return propose(&curve_gp.sampler(ask.space, ask.history, &curves), ask);
    }
    let extended = priors::with_confirmed(&study.creation.spec, ask.space, ask.history);
    propose(sampler, &Ask { history: extended.as_ref().unwrap_or(ask.history), ..*ask })
}

/// How many trials the search is expected to have. It does not depend on timing.
fn planned_trials(study: &Study) -> u32 {
    let spec = &study.creation.spec;
    u32::try_from(if spec.reinvests() { spec.trials_max() } else { study.search_end() })
        .unwrap_or(u32::MAX)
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
        study.is_asynchronous && current.end.is_none() && !spec.search.policy.has_rungs();
    // Nothing of a trial is visible through epoch 0.
    if is_partial || epoch == Epoch(0) {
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
