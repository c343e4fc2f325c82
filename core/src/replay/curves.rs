//! A tabular benchmark: recorded learning curves of many configurations of one model. A search over
//! them trains nothing but still sees real curves.

use super::{Replay, Replayed};
use crate::program::ProgramSpec;
use crate::search::{LagRule, Spread};
use crate::space::{Domain, Scale, Space};
use crate::spec::{Inputs, PolicyKind, SamplerKind, Spec};
use crate::study::Study;
use crate::value::{Config, Value};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// A table of learning curves.
pub struct Curves {
    /// For each configuration the rank of each setting among all, from 0 to 1.
    ranks: Vec<Vec<f64>>,
    /// For each configuration the loss after each epoch, up to where it diverges.
    losses: Vec<Vec<f64>>,
    /// For each configuration the time of an epoch relative to the mean; empty if unknown.
    durations: Vec<f64>,
    epochs: u32,
    spread: Spread,
}

/// The settings of one benchmark run.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Case {
    pub sampler: SamplerKind,
    pub policy: PolicyKind,
    /// Which results decisions depend on.
    pub inputs: Inputs,
    /// Slots that train at once.
    pub slots: u32,
    /// The total budget in epochs.
    pub epochs: u64,
    /// The ratio of the slowest trials' epoch time to the fastest trials'.
    pub unevenness: f64,
    /// The study's seed.
    pub seed: u64,
    /// The trial budget; `None` for as many as the table has.
    pub trials: Option<u32>,
    /// Whether the lag of `inputs` is replaced by that of a study file without `search.lag`.
    pub default_lag: bool,
    /// Whether trials are programs that cannot resume, and start again after each pause.
    pub restarts: bool,
}

impl Curves {
    /// Takes each configuration's settings and losses. All must have the same number of settings.
    pub fn new(configurations: Vec<(Vec<f64>, Vec<f64>)>) -> Self {
        let (settings, losses): (Vec<_>, Vec<Vec<f64>>) = configurations.into_iter().unzip();
        let epochs = losses.iter().map(Vec::len).max().unwrap_or(0) as u32;
        let finite = |curve: Vec<f64>| curve.into_iter().take_while(|loss| loss.is_finite());
        let losses: Vec<Vec<f64>> =
            losses.into_iter().map(|curve| finite(curve).collect()).collect();
        let best = |curve: &Vec<f64>| curve.iter().copied().fold(f64::INFINITY, f64::min);
        Self {
            ranks: ranks(&settings),
            durations: Vec::new(),
            epochs,
            spread: Spread::of(losses.iter().map(best)),
            losses,
        }
    }

    /// Gives each configuration its own epoch time, in any unit.
    pub fn with_durations(self, times: &[f64]) -> Self {
        let mean = times.iter().sum::<f64>() / times.len() as f64;
        Self { durations: times.iter().map(|time| time / mean).collect(), ..self }
    }

    /// Runs a study. Returns its normalised regret (see [`Spread::regret`]) and the replay's
    /// result.
    pub fn study(&self, case: &Case) -> (f64, Replayed) {
        self.study_within(case, None)
    }

    /// [`Curves::study`], with a wall-clock budget instead of `case.epochs` if one is given, in epochs
    /// of average duration.
    pub fn study_within(&self, case: &Case, wall_clock: Option<u64>) -> (f64, Replayed) {
        let trials = case.trials.unwrap_or(u32::MAX).min(self.losses.len() as u32);
        let mut spec = Spec::new("curves", self.space(case.sampler), trials, self.epochs);
        spec.seed = case.seed;
        spec.search.sampler = case.sampler;
        spec.search.policy = case.policy;
        spec.search.inputs = case.inputs;
        if case.default_lag && case.inputs != Inputs::Arrived {
            let full_trials = case.epochs.div_ceil(self.epochs.max(1).into()) as u32;
            let lag = spec.search.default_lag(case.trials.unwrap_or(full_trials));
            spec.search.inputs = Inputs::Named { lag };
            spec.search.adapt(LagRule::Growing);
        } else if case.inputs == Inputs::Arrived {
            spec.search.adapt(LagRule::Fixed);
        }
        spec.budget.wall_clock_seconds = wall_clock;
        spec.derive_settings();
        spec.program =
            case.restarts.then(|| ProgramSpec { keeps_slots: true, ..ProgramSpec::default() });
        let (regret, replayed, _) =
            self.play(spec, (case.slots, case.unevenness), Some(case.epochs));
        (regret, replayed)
    }

    /// The epochs of a full trial.
    pub fn epochs(&self) -> u32 {
        self.epochs
    }

    /// The number of settings. A study searches their ranks, as `x0`, `x1` and so on, from 0 to 1.
    pub fn settings_len(&self) -> usize {
        self.ranks.first().map_or(0, Vec::len)
    }

    /// Runs any study of that space until its own budget is spent. An epoch of average duration takes a
    /// second. Returns the normalised regret, the replay's result, and the study.
    pub fn run(&self, spec: Spec, slots: u32, unevenness: f64) -> (f64, Replayed, Study) {
        self.play(spec, (slots, unevenness), None)
    }

    fn play(
        &self,
        spec: Spec,
        (slots, unevenness): (u32, f64),
        epochs: Option<u64>,
    ) -> (f64, Replayed, Study) {
        // Each row of the table is used once: the nearest unused one to the proposal.
        let taken = RefCell::new((BTreeMap::new(), vec![false; self.losses.len()]));
        let row = |config: &Config| -> usize {
            let (rows, is_used) = &mut *taken.borrow_mut();
            let key: Vec<u64> =
                config.values().filter_map(Value::as_f64).map(f64::to_bits).collect();
            let row = *rows.entry(key).or_insert_with(|| self.row(config, |row| !is_used[row]));
            is_used[row] = true;
            row
        };
        let curve = |config: &Config| self.losses[row(config)].as_slice();
        let duration = |config: &Config| self.durations.get(row(config)).copied();
        let replay = Replay { spec, slots, epochs: epochs.unwrap_or(0), unevenness, curve: &curve };
        let world = match epochs {
            Some(_) => replay.play(&duration),
            None => replay.play_until_end(&duration, Some(self.epochs), 0),
        };
        let replayed = world.outcome();
        let regret = self.spread.regret(replayed.best.unwrap_or(f64::INFINITY));
        (regret, replayed, world.engine.study().clone())
    }

    /// Adaptive samplers search the settings and get the nearest row; the others pick row numbers.
    fn space(&self, sampler: SamplerKind) -> Space {
        let last = self.losses.len() as i64 - 1;
        let points = None;
        if !sampler.learns() {
            let rows = Domain::Int { low: 0, high: last, scale: Scale::Linear, points };
            return Space::from([("row", rows)]);
        }
        let settings = self.settings_len();
        let rank = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points };
        (0..settings).map(|at| (format!("x{at}"), rank.clone())).collect()
    }

    fn row(&self, config: &Config, is_free: impl Fn(usize) -> bool) -> usize {
        if let Some(row) = config.get("row").and_then(Value::as_i64) {
            return row as usize;
        }
        let wanted = |at: usize| config.get(&format!("x{at}")).and_then(Value::as_f64);
        let wanted: Vec<f64> = (0..config.len()).map_while(wanted).collect();
        let distance = |ranks: &[f64]| -> f64 {
            ranks.iter().zip(&wanted).map(|(rank, wanted)| (rank - wanted) * (rank - wanted)).sum()
        };
        let all = self.ranks.iter().map(|ranks| distance(ranks)).enumerate();
        all.filter(|(row, _)| is_free(*row))
            .min_by(|(_, a), (_, b)| a.total_cmp(b))
            .map_or(0, |(row, _)| row)
    }
}

/// The rank of each setting among those of all configurations, from 0 to 1.
fn ranks(settings: &[Vec<f64>]) -> Vec<Vec<f64>> {
    let column = |at: usize| {
        let mut column: Vec<f64> = settings.iter().map(|row| row[at]).collect();
        column.sort_by(f64::total_cmp);
        column
    };
    let columns: Vec<Vec<f64>> = (0..settings.first().map_or(0, Vec::len)).map(column).collect();
    let rank = |(value, column): (&f64, &Vec<f64>)| {
        column.partition_point(|other| other < value) as f64 / column.len() as f64
    };
    settings.iter().map(|row| row.iter().zip(&columns).map(rank).collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The loss falls to the distance of the first setting from 0.7; one in ten diverges.
    fn curves() -> Curves {
        let row = |at: u32| {
            let settings = vec![f64::from(at), f64::from(at * 37 % 100)];
            let end = (f64::from(at) / 100.0 - 0.7).abs();
            let loss = |epoch: u32| end + (1.0 - end) / f64::from(epoch);
            let losses = (1..=9).map(|epoch| if at % 10 == 3 { f64::NAN } else { loss(epoch) });
            (settings, losses.collect())
        };
        Curves::new((0..100).map(row).collect())
    }

    fn case(sampler: SamplerKind, policy: PolicyKind, slots: u32) -> Case {
        let inputs = Inputs::Named { lag: 4 };
        Case {
            sampler,
            policy,
            inputs,
            slots,
            epochs: 270,
            unevenness: 1.0,
            seed: 3,
            trials: None,
            default_lag: false,
            restarts: false,
        }
    }

    #[test]
    fn a_suspended_program_repeats_no_epoch() {
        let policy = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 9 };
        let rows = (0..50).map(|row| (vec![f64::from(row)], vec![f64::from(row); 9]));
        let curves = Curves::new(rows.collect());
        let epochs = |restarts| {
            let case = Case { trials: Some(9), restarts, ..case(SamplerKind::Sobol, policy, 1) };
            curves.study(&case).1.epochs
        };
        assert_eq!(epochs(false), 9.0 + 3.0 * 2.0 + 6.0);
        assert_eq!(epochs(true), epochs(false));
    }

    #[test]
    fn auto_keeps_the_slow_starter_that_halving_prunes() {
        // The better a configuration ends, the worse it starts.
        let curve = |row: u32| {
            let loss = |epoch| if epoch < 3 { 200 - row } else { row };
            (vec![f64::from(row)], (1..=9).map(loss).map(f64::from).collect())
        };
        let curves = Curves::new((0..100).map(curve).collect());
        let replay = |policy| {
            curves.study(&Case { trials: Some(20), ..case(SamplerKind::Sobol, policy, 4) }).1
        };
        assert!(replay(PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 9 }).missed_winner);
        let auto = replay(PolicyKind::Auto { min_epochs: 1, cohort: 16 });
        assert!(!auto.missed_winner);
        assert!(auto.epochs < 20.0 * 9.0, "{auto:?}");
    }

    #[test]
    fn adaptive_sampling_and_pruning_both_lower_regret() {
        let halving = PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 9 };
        let regret = |sampler, policy| -> f64 {
            let case = |seed| Case { seed, ..case(sampler, policy, 4) };
            (0..8).map(|seed| curves().study(&case(seed)).0).sum()
        };
        let random = regret(SamplerKind::Random, PolicyKind::None);
        assert!(regret(SamplerKind::Tpe, PolicyKind::None) < random);
        assert!(regret(SamplerKind::Random, halving) < random);
    }

    #[test]
    fn a_configuration_leads_to_the_nearest_curve() {
        let near = |x0: f64, x1: f64| {
            let config = [("x0".to_owned(), x0.into()), ("x1".to_owned(), x1.into())].into();
            curves().row(&config, |_| true)
        };
        assert_eq!((near(0.0, 0.0), near(0.5, 0.5), near(0.501, 0.499)), (0, 50, 50));
    }
}
