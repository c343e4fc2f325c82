//! Draws possible futures of a study with a fixed number of trials, and schedules each on the slots.
//!
//! A trial is modelled by its rank among the others and by its speed. A future trial draws both.

use crate::ids::{Epoch, TrialId};
use crate::policy::promotion::expected_shares;
use crate::policy::{Halving, Population, survivors_min};
use crate::random::Random;
use crate::record::TrialEnd;
use crate::spec::PolicyKind;
use crate::study::Study;
use crate::study::progress::{AUTO_SHARE_MAX, rungs};
use crate::trial::Trial;
use std::collections::BTreeMap;

/// Futures are drawn for at most this many open trials, which are compared with as many ended ones.
const TRIALS_MAX: usize = 1024;

const FUTURES: usize = 31;

/// The range extends beyond the shortest and the longest future by this factor.
const MARGIN: f64 = 1.1;

/// The standard deviation of the logarithm of a trial's rank at a later rung.
const RANK_NOISE: f64 = 0.5;

/// The median rule has pruned nearly all that it will after this many epochs.
const MEDIAN_RUNGS: usize = 16;

/// A trial, past or future.
#[derive(Clone, Copy, Default)]
struct Entrant {
    epoch: u32,
    /// The policy has yet to decide on `epoch`.
    is_paused: bool,
    has_ended: bool,
    /// The share of all trials that are better.
    quantile: Option<f64>,
    epoch_millis: Option<f64>,
    /// It trains this far whatever its results are.
    own_epochs: Option<u32>,
    /// The part of its next epoch that is done.
    partial: f64,
}

/// Trials that are compared with each other.
struct Cohort {
    entrants: Vec<Entrant>,
    /// Each rung's epoch, and the share that passes it.
    rungs: Vec<(u32, f64)>,
}

/// What is known of the rest of a study with a fixed number of trials.
pub(super) struct Forecast<'a> {
    study: &'a Study,
    length: u32,
    cohorts: Vec<Cohort>,
    /// The epochs after which trials have ended by themselves, and `length`.
    lengths: Vec<u32>,
    /// Those of the entrants that have one. A learning sampler's future trials are like the newer half.
    quantiles: Vec<f64>,
    epoch_millis: Vec<f64>,
    startup_millis: f64,
    /// A paused trial starts over in a new process.
    restarts: bool,
}

impl<'a> Forecast<'a> {
    pub(super) fn of(study: &'a Study) -> Option<Self> {
        let spec = &study.creation.spec;
        let (started, trials) = (study.trials.len(), usize::try_from(study.trials_max()).ok()?);
        let open = study.active().count().saturating_add(trials.saturating_sub(started));
        if open > TRIALS_MAX || spec.reinvests() || Population::of(spec).is_some() {
            return None;
        }
        let is_known = |it: &&Trial| it.end.is_none() || it.id.0 as usize + TRIALS_MAX >= started;
        let known: Vec<&Trial> = study.trials.iter().filter(is_known).collect();
        let length = study.training_length()?;
        let mut forecast = Self {
            study,
            length,
            cohorts: Vec::new(),
            lengths: vec![length],
            quantiles: Vec::new(),
            epoch_millis: Vec::new(),
            startup_millis: 0.0,
            restarts: study.repeats_epochs(),
        };
        let halving = Halving::of(spec.search.policy);
        let cohort_of = |id: u32| halving.as_ref().map(|it| it.cohort_of(TrialId(id)));
        let future = started as u32..trials as u32;
        let mut cohorts: BTreeMap<u32, Cohort> = BTreeMap::new();
        let mut places = Vec::new();
        for id in known.iter().map(|trial| trial.id.0).chain(future) {
            let cohort = cohort_of(id);
            let first = cohort.as_ref().map_or(0, |(ids, _)| ids.start);
            let rungs = || forecast.rungs(cohort.map(|(_, bracket)| bracket.min_epochs));
            let new = || Cohort { entrants: Vec::new(), rungs: rungs() };
            let entrants = &mut cohorts.entry(first).or_insert_with(new).entrants;
            places.push((first, entrants.len()));
            entrants.push(Entrant::default());
        }
        let partial = |trial: &Trial| match trial.end.is_none() && !trial.undecided {
            true => trial.visited.len() as f64 / f64::from(study.visits_per_epoch()),
            false => 0.0,
        };
        let work = |(trial, (first, _)): (&&Trial, &(u32, usize))| {
            let (starts, epochs) = forecast.work(&cohorts[first].rungs, 0, trial.last_epoch().0);
            (starts, epochs + partial(trial))
        };
        let works: Vec<(f64, f64)> = known.iter().zip(&places).map(work).collect();
        let speeds = forecast.measure(&known, &works);
        for (at, (trial, (first, place))) in known.iter().zip(places).enumerate() {
            let (cohort, epoch) = (cohorts.get_mut(&first)?, trial.last_epoch().0);
            let is_at_rung = cohort.rungs.iter().any(|(rung, _)| *rung == epoch);
            if trial.end.as_ref().is_some_and(|end| *end != TrialEnd::Stopped || !is_at_rung) {
                forecast.lengths.push(epoch.max(1));
            }
            cohort.entrants[place] = Entrant {
                epoch,
                is_paused: trial.undecided,
                has_ended: trial.end.is_some(),
                quantile: quantile(study, trial),
                epoch_millis: speeds[at],
                own_epochs: trial.own_epochs,
                partial: partial(trial),
            };
        }
        forecast.lengths.sort_unstable();
        forecast.cohorts = cohorts.into_values().collect();
        forecast.quantiles = known.iter().filter_map(|trial| quantile(study, trial)).collect();
        forecast.epoch_millis = speeds.into_iter().flatten().collect();
        (!forecast.epoch_millis.is_empty()).then_some(forecast)
    }

    /// `first` is the first rung of a bracket.
    fn rungs(&self, first: Option<u32>) -> Vec<(u32, f64)> {
        let ladder = |first: u32, eta: u32| {
            rungs(first, eta, self.length).map(|rung| (rung, 1.0 / f64::from(eta.max(2)))).collect()
        };
        match self.study.creation.spec.search.policy {
            PolicyKind::Halving { eta, .. } | PolicyKind::Hyperband { eta, .. } => {
                ladder(first.unwrap_or(1), eta)
            }
            PolicyKind::Asha { min_epochs, eta } => ladder(min_epochs, eta),
            PolicyKind::Auto { .. } => expected_shares(self.study),
            PolicyKind::Median { grace_epochs, .. } => {
                let epochs = grace_epochs.max(1)..self.length;
                epochs.take(MEDIAN_RUNGS).map(|epoch| (epoch, 0.5)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The process starts and the epochs that it takes to get from one epoch to another.
    fn work(&self, rungs: &[(u32, f64)], from: u32, to: u32) -> (f64, f64) {
        let pauses = rungs.iter().map(|(rung, _)| *rung);
        let pauses = pauses.filter(|rung| self.restarts && (from..to).contains(rung));
        let (starts, repeated) = pauses.fold((0, 0), |(count, sum), rung| (count + 1, sum + rung));
        let epochs = to.saturating_sub(from) + repeated;
        ((starts + u32::from(from == 0 && to > 0)).into(), epochs.into())
    }

    /// Sets the time to start a process, and returns each trial's time for an epoch where the starts do not
    /// hide it.
    fn measure(&mut self, trials: &[&Trial], works: &[(f64, f64)]) -> Vec<Option<f64>> {
        let startup = |(trial, (starts, epochs)): (&&Trial, &(f64, f64))| {
            let first = trial.first_millis.filter(|_| epochs > starts)? as f64;
            Some(
                first - (trial.compute_millis as f64 - starts * first).max(0.0) / (epochs - starts),
            )
        };
        let mut startups: Vec<f64> = trials.iter().zip(works).filter_map(startup).collect();
        startups.sort_by(f64::total_cmp);
        self.startup_millis = startups.get(startups.len() / 2).map_or(0.0, |it| it.max(0.0));
        let speed = |(trial, (starts, epochs)): (&&Trial, &(f64, f64)), least: f64| {
            let training = trial.compute_millis as f64 - starts * self.startup_millis;
            (*epochs > 0.0 && training > least * starts * self.startup_millis)
                .then(|| training / epochs)
        };
        let speeds =
            |least| trials.iter().zip(works).map(|it| speed(it, least)).collect::<Vec<_>>();
        Some(speeds(0.5)).filter(|it| it.iter().any(Option::is_some)).unwrap_or_else(|| speeds(0.0))
    }

    /// The low end, the median and the high end. `computing` slots have computed at once on average.
    pub(super) fn millis(&self, computing: f64) -> [f64; 3] {
        let overhead = 1.0 + self.study.slot_time.hopping as f64 / self.study.compute_millis as f64;
        let busy = computing * overhead;
        let slots = (busy - 0.05).ceil().max(1.0);
        // On several slots, the schedule explains a part of the idle time.
        let stretch = overhead * if slots > 1.0 { (slots / busy).sqrt() } else { 1.0 / busy };
        let draw = |seed| stretch * self.draw(slots as usize, &mut Random::new(seed as u64));
        let mut futures: Vec<f64> = (0..FUTURES).map(draw).collect();
        futures.sort_by(f64::total_cmp);
        [futures[0] / MARGIN, futures[FUTURES / 2], futures[FUTURES - 1] * MARGIN]
    }

    /// The duration of one future. Each leg takes the slot that is free first.
    fn draw(&self, slots: usize, random: &mut Random) -> f64 {
        let pauses = self.study.creation.spec.search.policy.pauses_trials();
        let mut free_at = vec![0.0_f64; slots.min(TRIALS_MAX)];
        for cohort in &self.cohorts {
            let ends = self.draw_ends(cohort, random);
            let open = cohort.entrants.iter().zip(ends).filter(|(it, _)| !it.has_ended);
            let speed = |it: &Entrant| it.epoch_millis.unwrap_or(random.pick(&self.epoch_millis));
            let speeds: Vec<f64> = open.clone().map(|(it, _)| it).map(speed).collect();
            let mut ready_at = vec![0.0_f64; speeds.len()];
            let stops = cohort.rungs.iter().map(|(rung, _)| *rung).filter(|_| pauses);
            let mut previous = 0;
            for stop in stops.chain([u32::MAX]) {
                for (at, (entrant, end)) in open.clone().enumerate() {
                    let (from, to) = (entrant.epoch.max(previous), end.min(stop));
                    let slot = free_at.iter_mut().min_by(|a, b| a.total_cmp(b));
                    let Some(slot) = slot.filter(|_| from < to) else { continue };
                    let (starts, epochs) = self.work(&cohort.rungs, from, to);
                    let done = if from == entrant.epoch { entrant.partial } else { 0.0 };
                    let millis = starts * self.startup_millis + (epochs - done) * speeds[at];
                    *slot = slot.max(ready_at[at]) + millis;
                    ready_at[at] = *slot;
                }
                previous = stop;
            }
        }
        free_at.into_iter().fold(0.0, f64::max)
    }

    /// The last epoch of each entrant in one future.
    fn draw_ends(&self, cohort: &Cohort, random: &mut Random) -> Vec<u32> {
        let (entrants, policy) = (&cohort.entrants, self.study.creation.spec.search.policy);
        let length = |it: &Entrant| {
            let longer = &self.lengths[self.lengths.partition_point(|n| *n <= it.epoch)..];
            match it.has_ended || longer.is_empty() {
                true => it.epoch,
                false => random.pick(longer),
            }
            .max(it.own_epochs.filter(|_| !it.has_ended).unwrap_or(0))
        };
        let mut ends: Vec<u32> = entrants.iter().map(length).collect();
        let newer = &self.quantiles[self.quantiles.len() / 2..];
        let quantile = |it: &Entrant| match it.quantile {
            Some(known) => known * libm::exp(RANK_NOISE * random.normal()),
            None if newer.is_empty() || !self.study.creation.spec.search.sampler.learns() => {
                random.uniform()
            }
            None => random.pick(newer) + (random.uniform() - 0.5) / self.quantiles.len() as f64,
        };
        let quantiles: Vec<f64> = entrants.iter().map(quantile).collect();
        let widening = random.uniform();
        for &(rung, share) in &cohort.rungs {
            let is_open = |at: &usize| {
                let it = &entrants[*at];
                let is_before = it.epoch < rung || it.epoch == rung && it.is_paused;
                is_before && ends[*at] > rung && it.own_epochs.is_none()
            };
            let arrivals = (0..entrants.len()).filter(|at| ends[*at] >= rung);
            let (mut open, decided): (Vec<usize>, Vec<usize>) = arrivals.partition(is_open);
            let mut rivals: Vec<f64> = decided.iter().map(|at| quantiles[*at]).collect();
            rivals.sort_by(f64::total_cmp);
            let mut passed = decided.iter().filter(|at| ends[**at] > rung).count();
            let all = (open.len() + decided.len()) as f64;
            if policy.pauses_trials() {
                open.sort_by(|a, b| quantiles[*a].total_cmp(&quantiles[*b]));
            }
            for at in open {
                let ahead = rivals.partition_point(|it| *it < quantiles[at]);
                rivals.insert(ahead, quantiles[at]);
                let places = |of: f64, share: f64| ((of * share + 1e-9) as usize).max(1);
                let passes = match policy {
                    PolicyKind::Median { min_trials, .. } => {
                        rivals.len() <= min_trials as usize || 2 * ahead + 1 < rivals.len()
                    }
                    PolicyKind::Asha { .. } => ahead < places(rivals.len() as f64, share),
                    PolicyKind::Auto { .. } => {
                        let share = share + widening * (AUTO_SHARE_MAX - share).max(0.0);
                        ahead < places(all, share).max(survivors_min(rung, self.length, 1.0))
                    }
                    _ => passed < places(all, share),
                };
                passed += usize::from(passes);
                ends[at] = if passes { ends[at] } else { rung };
            }
        }
        ends
    }
}

/// The share of all trials that was ahead of this one after its last epoch.
fn quantile(study: &Study, trial: &Trial) -> Option<f64> {
    let (direction, epoch) = (study.creation.spec.objective.direction, trial.last_epoch());
    let own = trial.standing_at(epoch)?.objective;
    let ahead = study.standings(epoch)?.objectives.partition_point(|it| direction.better(*it, own));
    Some((ahead as f64 + 0.5) / study.standings(Epoch(1))?.objectives.len().max(1) as f64)
}
