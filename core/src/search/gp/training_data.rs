//! The GP's training data: a bounded selection of earlier trials, with their costs and
//! infeasibility.

use super::outputs::{infeasibilities, normalise, scalarise};
use crate::search::{Ask, History, Measurement, TrialOutcome};
use crate::space::Point;

/// The most trials used: a proposal's time is quadratic in their number.
const TRIALS_MAX: usize = 120;
/// The most pending trials taken into account, newest first.
const PENDING_MAX: usize = 50;

/// Points and their outputs.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Observations {
    /// The points, most important first.
    pub(super) points: Vec<Point>,
    /// An output for each of them.
    pub(super) outputs: Vec<f64>,
}

/// The selected trials, as training data for the objective and feasibility models.
#[derive(Debug, Clone, Default)]
pub(super) struct TrainingData {
    /// Normalised costs: 0 for the best result and 1 for the median.
    pub(super) costs: Observations,
    /// For EHVI: the same for each of two objectives, at the points of `costs`.
    pub(super) objectives: Option<[Vec<f64>; 2]>,
    /// Whether each measured point satisfies the study's limits.
    pub(super) feasible: Vec<bool>,
    /// 0 for feasible trials, 1 for failed ones, and in between for violated limits.
    pub(super) infeasibility: Observations,
    /// Trials that failed.
    pub(super) failed: Vec<Point>,
    /// Trials without a result yet.
    pub(super) pending: Vec<Point>,
    /// Whether points have a fidelity coordinate: the epochs trained, 1 for the most.
    pub(super) has_epochs: bool,
}

/// A trial that has ended.
struct Ended<'a> {
    point: &'a [f64],
    /// `None` if it failed.
    cost: Option<f64>,
    /// The normalised costs of exactly two objectives.
    pair: Option<[f64; 2]>,
    infeasibility: f64,
    epochs: u32,
}

impl Observations {
    pub(super) fn push(&mut self, point: Point, output: f64) {
        self.points.push(point);
        self.outputs.push(output);
    }

    /// Whether all outputs are equal, and so carry no information.
    pub(super) fn is_flat(&self) -> bool {
        self.outputs.windows(2).all(|pair| pair[0] == pair[1])
    }
}

impl TrainingData {
    /// Selects the training data from the history.
    pub(super) fn of(ask: &Ask<'_>) -> Self {
        let ended = ended(ask);
        let max_epochs = ended.iter().map(|trial| trial.epochs).max().unwrap_or(1);
        let has_epochs = ended.iter().any(|trial| trial.epochs != max_epochs);
        let with_fidelity = |point: &[f64], epochs: u32| {
            let mut point = point.to_vec();
            if has_epochs {
                point.push(libm::log1p(epochs.into()) / libm::log1p(max_epochs.into()));
            }
            point
        };
        let mut data = Self { has_epochs, ..Self::default() };
        for trial in select_trials(&ended).into_iter().map(|at| &ended[at]) {
            let point = with_fidelity(trial.point, trial.epochs);
            if let Some(cost) = trial.cost {
                data.costs.push(point.clone(), cost);
                data.feasible.push(trial.infeasibility == 0.0);
                if let Some(pair) = trial.pair {
                    let [first, second] = data.objectives.get_or_insert_default();
                    first.push(pair[0]);
                    second.push(pair[1]);
                }
            } else {
                data.failed.push(point.clone());
            }
            data.infeasibility.push(point, trial.infeasibility);
        }
        data.pending = pending(ask.history).map(|point| with_fidelity(point, max_epochs)).collect();
        data
    }

    /// The points with the lowest costs, best first; feasible ones before all others.
    pub(super) fn best(&self, count: usize) -> Vec<&Point> {
        let mut order: Vec<usize> = (0..self.feasible.len()).collect();
        let costs = &self.costs.outputs;
        let before = |a: &usize, b: &usize| {
            self.feasible[*b].cmp(&self.feasible[*a]).then(costs[*a].total_cmp(&costs[*b]))
        };
        order.sort_by(before);
        order.into_iter().take(count).map(|at| &self.costs.points[at]).collect()
    }
}

fn pending(history: &History) -> impl Iterator<Item = &[f64]> {
    let pending = history.all().filter(|(_, outcome)| **outcome == TrialOutcome::Pending);
    let pending: Vec<&[f64]> = pending.map(|(point, _)| point).collect();
    pending.into_iter().rev().take(PENDING_MAX)
}

fn ended<'a>(ask: &Ask<'a>) -> Vec<Ended<'a>> {
    let measured: Vec<&Measurement> =
        ask.history.measured().map(|(_, measured)| measured).collect();
    let costs: Vec<&[f64]> = measured.iter().map(|measured| measured.values.as_slice()).collect();
    let has_pairs = costs.iter().all(|costs| costs.len() == 2);
    let column = |objective: usize| {
        let costs = costs.iter().filter(|_| has_pairs).map(|costs| costs[objective]);
        normalise(&costs.collect::<Vec<f64>>())
    };
    let mut pairs = column(0).into_iter().zip(column(1)).map(<[f64; 2]>::from);
    let mut costs =
        normalise(&scalarise(&costs, &mut ask.rng("weights of objectives"))).into_iter();
    let violations: Vec<f64> = measured.iter().map(|measured| measured.violation).collect();
    let mut faults = infeasibilities(&violations).into_iter();
    let trial = |(point, outcome): (&'a [f64], &TrialOutcome)| match outcome {
        TrialOutcome::Pending => None,
        TrialOutcome::Failed => {
            Some(Ended { point, cost: None, pair: None, infeasibility: 1.0, epochs: 0 })
        }
        TrialOutcome::Measured(measured) => {
            let cost = costs.next();
            let fault = faults.next().unwrap_or_default();
            Some(Ended {
                point,
                cost,
                pair: pairs.next(),
                infeasibility: fault,
                epochs: measured.epochs,
            })
        }
    };
    let mut ended: Vec<Ended<'a>> = ask.history.all().filter_map(trial).collect();
    // A failed trial would have failed at any fidelity.
    let max_epochs = ended.iter().map(|trial| trial.epochs).max().unwrap_or_default();
    for trial in ended.iter_mut().filter(|trial| trial.cost.is_none()) {
        trial.epochs = max_epochs;
    }
    ended
}

/// The indices of the trials to use, taking in turn one of the best, one of the newest, and one of
/// an evenly spaced sample. They show where to exploit, what not to repeat, and what the rest of
/// the space is like.
fn select_trials(ended: &[Ended<'_>]) -> Vec<usize> {
    let mut best: Vec<usize> = (0..ended.len()).collect();
    let cost = |at: usize| ended[at].cost.unwrap_or(f64::INFINITY);
    best.sort_by(|a, b| {
        ended[*a]
            .infeasibility
            .total_cmp(&ended[*b].infeasibility)
            .then(cost(*a).total_cmp(&cost(*b)))
    });
    let step = ended.len().div_ceil(TRIALS_MAX / 3).max(1);
    let spread = (0..step).flat_map(|first| (first..ended.len()).step_by(step));
    let turns = best.into_iter().zip((0..ended.len()).rev()).zip(spread);
    let mut is_chosen = vec![false; ended.len()];
    let chosen = turns.flat_map(|((best, newest), spread)| [best, newest, spread]);
    chosen.filter(|at| !std::mem::replace(&mut is_chosen[*at], true)).take(TRIALS_MAX).collect()
}
