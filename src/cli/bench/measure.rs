//! Measures of search quality: the regret of the best trial, and the time to propose one.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;
use wallaby_core::models::Models;
use wallaby_core::replay::{Case, Curves, Replayed};
use wallaby_core::search::{Ask, History, Measurement, Problem, TrialOutcome, sampler};
use wallaby_core::space::{Domain, Scale, Space};
use wallaby_core::spec::SamplerKind;

/// The number of proposals timed for each history length.
const PROPOSALS: u32 = 20;
/// The dimension of the search space on which proposals are timed.
const PARAMETERS: usize = 6;

/// The quartiles and mean of a sample.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Quartiles {
    pub(super) q1: f64,
    pub(super) median: f64,
    pub(super) q3: f64,
    pub(super) mean: f64,
}

impl Quartiles {
    pub(super) fn of(mut values: Vec<f64>) -> Self {
        values.sort_by(f64::total_cmp);
        let quantile = |q: f64| {
            let rank = q * (values.len().max(1) - 1) as f64;
            let value_at = |index: f64| values.get(index as usize).copied().unwrap_or(f64::NAN);
            let below = value_at(rank.floor());
            let above = value_at(rank.ceil());
            if below == above { below } else { below + (above - below) * rank.fract() }
        };
        let mean = values.iter().sum::<f64>() / values.len() as f64;
        Self { q1: quantile(0.25), median: quantile(0.5), q3: quantile(0.75), mean }
    }
}

/// A benchmark of one sampler on a minimisation problem, repeated over seeds.
pub(super) struct SamplerBenchmark {
    pub(super) sampler: SamplerKind,
    pub(super) trials: usize,
    /// The number of concurrent trials; `None` for the default lag rule.
    pub(super) concurrency: Option<usize>,
    pub(super) seeds: u64,
}

impl SamplerBenchmark {
    /// Returns the quartiles of the final regret over all seeds, and the median milliseconds per
    /// proposal.
    pub(super) fn run(&self, problem: &Problem) -> (Quartiles, f64) {
        let seeds: Vec<u64> = (0..self.seeds).collect();
        let runs = in_parallel(&seeds, |seed| {
            let started = Instant::now();
            let regrets = match self.concurrency {
                Some(concurrency) => problem.regrets(self.sampler, self.trials, concurrency, *seed),
                None => problem.default_regrets(self.sampler, self.trials, *seed),
            };
            let regret = regrets.last().copied().unwrap_or(f64::NAN);
            (regret, started.elapsed().as_secs_f64() * 1e3 / regrets.len().max(1) as f64)
        });
        let (regrets, millis): (Vec<f64>, Vec<f64>) = runs.into_iter().unzip();
        (Quartiles::of(regrets), Quartiles::of(millis).median)
    }
}

/// Summary statistics of studies replayed on learning curves.
pub(super) struct ReplaySummary {
    pub(super) regret: Quartiles,
    /// The median number of trials.
    pub(super) trials: f64,
    /// The mean fraction of time for which slots were idle.
    pub(super) idle: f64,
    /// The standard error of the mean regret.
    pub(super) regret_error: f64,
    /// The mean number of epochs trained.
    pub(super) epochs: f64,
    /// The mean elapsed time, in epochs of average duration.
    pub(super) elapsed: f64,
    /// The fraction of studies in which an unfinished trial would have been the best.
    pub(super) missed_winner: f64,
    /// The largest initial lag; `None` if the sampler waits for no result.
    pub(super) lag: Option<u32>,
}

impl ReplaySummary {
    /// Replays `seeds` studies on each task. No two share a seed: tasks often have the same
    /// configurations, and correlated studies would make the standard error too small.
    pub(super) fn run(
        case: Case,
        wall_clock: Option<u64>,
        curves: &[(String, Curves)],
        seeds: u64,
    ) -> Self {
        let tasks = (0..seeds).flat_map(|_| curves.iter().map(|(_, curves)| curves));
        let cases: Vec<(&Curves, Case)> =
            tasks.zip(0..).map(|(curves, seed)| (curves, Case { seed, ..case })).collect();
        let runs = in_parallel(&cases, |(curves, case)| curves.study_within(case, wall_clock));
        Self::of(&runs)
    }

    /// Summarises the regret and the result of each study.
    pub(super) fn of(runs: &[(f64, Replayed)]) -> Self {
        let trials = runs.iter().map(|(_, replayed)| f64::from(replayed.trials)).collect();
        let count = runs.len().max(1) as f64;
        let mean = |value: fn(&Replayed) -> f64| {
            runs.iter().map(|(_, replayed)| value(replayed)).sum::<f64>() / count
        };
        let regret = Quartiles::of(runs.iter().map(|(regret, _)| *regret).collect());
        let squares: f64 = runs.iter().map(|(value, _)| (value - regret.mean).powi(2)).sum();
        Self {
            regret,
            regret_error: (squares / (count - 1.0).max(1.0) / count).sqrt(),
            trials: Quartiles::of(trials).median,
            lag: runs.iter().filter_map(|(_, replayed)| replayed.lag).max(),
            idle: mean(|replayed| replayed.idle),
            epochs: mean(|replayed| replayed.epochs),
            elapsed: mean(|replayed| replayed.elapsed),
            missed_winner: mean(|replayed| f64::from(u8::from(replayed.missed_winner))),
        }
    }
}

/// The fastest proposal time, in milliseconds, with a history of `trials` trials. Each trial's cost
/// is its squared distance from the origin.
pub(super) fn proposal_millis(kind: SamplerKind, trials: u32) -> f64 {
    let float = || Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
    let space: Space = (0..PARAMETERS).map(|index| (format!("x{index}"), float())).collect();
    let mut history = History::new();
    let models = Models::default();
    for trial in 0..trials {
        let empty_history = History::new();
        let ask = Ask {
            space: &space,
            models: &models,
            history: &empty_history,
            seed: 1,
            trial,
            planned: trials,
        };
        let config = sampler(SamplerKind::Random).propose(&ask).expect("random draws never end");
        let cost = space.point_of(&config).iter().map(|x| x * x).sum();
        history.push(&space, &config, TrialOutcome::Measured(Measurement::of(cost)));
    }
    let time = |trial: u32| {
        let ask = Ask {
            space: &space,
            models: &models,
            history: &history,
            seed: 1,
            trial,
            planned: trials,
        };
        let started = Instant::now();
        assert!(sampler(kind).propose(&ask).is_some(), "a space of real numbers has no end");
        started.elapsed().as_secs_f64() * 1e3
    };
    (trials..trials + PROPOSALS).map(time).fold(f64::INFINITY, f64::min)
}

/// Maps `work` over `jobs` on all cores, preserving their order.
pub(super) fn in_parallel<J: Sync, R: Send>(jobs: &[J], work: impl Fn(&J) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let cores = std::thread::available_parallelism();
    let worker = || {
        let take =
            || Some(next.fetch_add(1, Ordering::Relaxed)).filter(|index| *index < jobs.len());
        std::iter::from_fn(take).map(|index| (index, work(&jobs[index]))).collect::<Vec<_>>()
    };
    let mut results: Vec<(usize, R)> = std::thread::scope(|scope| {
        let workers = (0..cores.map_or(1, usize::from)).map(|_| scope.spawn(worker));
        let workers: Vec<_> = workers.collect();
        workers.into_iter().flat_map(|handle| handle.join().expect("no search panics")).collect()
    });
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::spec::{Inputs, PolicyKind};

    #[test]
    fn quartiles_are_interpolated() {
        let quartiles = Quartiles::of(vec![4.0, 1.0, 3.0, 2.0]);
        assert_eq!((quartiles.q1, quartiles.median, quartiles.q3), (1.75, 2.5, 3.25));
        assert!(Quartiles::of(vec![]).median.is_nan());
    }

    #[test]
    fn results_are_in_the_order_of_their_jobs() {
        let jobs: Vec<usize> = (0..100).collect();
        assert_eq!(in_parallel(&jobs, |job| job * 2), (0..200).step_by(2).collect::<Vec<_>>());
    }

    #[test]
    fn a_copy_of_a_task_adds_independent_studies() {
        let task = || {
            let row = |index| (vec![f64::from(index)], vec![f64::from(index * 37 % 100); 3]);
            (String::new(), Curves::new((0..100).map(row).collect()))
        };
        let case = Case {
            sampler: SamplerKind::Random,
            policy: PolicyKind::None,
            inputs: Inputs::Named { lag: 0 },
            slots: 1,
            epochs: 9,
            unevenness: 1.0,
            seed: 0,
            trials: None,
            default_lag: false,
            restarts: false,
        };
        let one = ReplaySummary::run(case, None, &[task()], 8);
        let two = ReplaySummary::run(case, None, &[task(), task()], 4);
        assert!(one.regret_error > 0.0);
        assert_eq!((two.regret, two.regret_error), (one.regret, one.regret_error));
    }

    #[test]
    fn tpe_has_lower_regret_than_random_search() {
        let problem = &Problem::all()[0];
        let regret = |sampler| {
            let search = SamplerBenchmark { sampler, trials: 60, concurrency: Some(1), seeds: 6 };
            search.run(problem).0.median
        };
        assert!(regret(SamplerKind::Tpe) < regret(SamplerKind::Random));
        assert!(proposal_millis(SamplerKind::Tpe, 100) > 0.0);
    }
}
