//! The GP's training data: a bounded selection of earlier trials, with their costs and
//! infeasibility.

use super::outputs::{faults, outputs, weighed};
use crate::search::{Ask, History, Measured, Outcome};
use crate::space::Point;

/// The most trials used: a proposal's time is quadratic in their number.
const TRIALS_MAX: usize = 120;
/// The most pending trials taken into account, newest first.
const PENDING_MAX: usize = 50;

/// Points and their outputs.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Known {
    /// The points, most important first.
    pub(super) points: Vec<Point>,
    /// An output for each of them.
    pub(super) outputs: Vec<f64>,
}

/// The selected trials, as training data for the objective and feasibility models.
#[derive(Debug, Clone, Default)]
pub(super) struct Knowledge {
    /// Normalised costs: 0 for the best result and 1 for the median.
    pub(super) costs: Known,
    /// Whether each measured point satisfies the study's limits.
    pub(super) usable: Vec<bool>,
    /// 0 for feasible trials, 1 for failed ones, and in between for violated limits.
    pub(super) faults: Known,
    /// Trials that failed.
    pub(super) failed: Vec<Point>,
    /// Trials without a result yet.
    pub(super) pending: Vec<Point>,
    /// Whether points have a fidelity coordinate: the epochs trained, 1 for the most.
    pub(super) has_epochs: bool,
    /// See [`History`].
    pub(super) is_legacy: bool,
}

/// A trial that has ended.
struct Ended<'a> {
    point: &'a [f64],
    /// `None` if it failed.
    cost: Option<f64>,
    fault: f64,
    epochs: u32,
}

impl Known {
    pub(super) fn push(&mut self, point: Point, output: f64) {
        self.points.push(point);
        self.outputs.push(output);
    }

    /// Whether all outputs are equal, and so carry no information.
    pub(super) fn is_flat(&self) -> bool {
        self.outputs.windows(2).all(|pair| pair[0] == pair[1])
    }
}

impl Knowledge {
    /// Selects the training data from the history.
    pub(super) fn of(ask: &Ask<'_>) -> Self {
        let ended = ended(ask);
        let most = ended.iter().map(|trial| trial.epochs).max().unwrap_or(1);
        let has_epochs = ended.iter().any(|trial| trial.epochs != most);
        let place = |point: &[f64], epochs: u32| {
            let mut point = point.to_vec();
            if has_epochs {
                point.push(libm::log1p(epochs.into()) / libm::log1p(most.into()));
            }
            point
        };
        let mut knowledge =
            Self { has_epochs, is_legacy: ask.history.is_legacy, ..Self::default() };
        for trial in window(&ended).into_iter().map(|at| &ended[at]) {
            let point = place(trial.point, trial.epochs);
            if let Some(cost) = trial.cost {
                knowledge.costs.push(point.clone(), cost);
                knowledge.usable.push(trial.fault == 0.0);
            } else {
                knowledge.failed.push(point.clone());
            }
            knowledge.faults.push(point, trial.fault);
        }
        knowledge.pending = pending(ask.history).map(|point| place(point, most)).collect();
        knowledge
    }

    /// The points with the lowest costs, best first; feasible ones before all others.
    pub(super) fn best(&self, count: usize) -> Vec<&Point> {
        let mut order: Vec<usize> = (0..self.usable.len()).collect();
        let costs = &self.costs.outputs;
        let before = |a: &usize, b: &usize| {
            self.usable[*b].cmp(&self.usable[*a]).then(costs[*a].total_cmp(&costs[*b]))
        };
        order.sort_by(before);
        order.into_iter().take(count).map(|at| &self.costs.points[at]).collect()
    }
}

fn pending(history: &History) -> impl Iterator<Item = &[f64]> {
    let pending = history.all().filter(|(_, outcome)| **outcome == Outcome::Pending);
    let pending: Vec<&[f64]> = pending.map(|(point, _)| point).collect();
    pending.into_iter().rev().take(PENDING_MAX)
}

fn ended<'a>(ask: &Ask<'a>) -> Vec<Ended<'a>> {
    let measured: Vec<&Measured> = ask.history.measured().map(|(_, measured)| measured).collect();
    let costs: Vec<&[f64]> = measured.iter().map(|measured| measured.values.as_slice()).collect();
    let mut costs = outputs(&weighed(&costs, &mut ask.dice("weights of objectives"))).into_iter();
    let violations: Vec<f64> = measured.iter().map(|measured| measured.violation).collect();
    let mut faults = faults(&violations).into_iter();
    let trial = |(point, outcome): (&'a [f64], &Outcome)| match outcome {
        Outcome::Pending => None,
        Outcome::Failed => Some(Ended { point, cost: None, fault: 1.0, epochs: 0 }),
        Outcome::Measured(measured) => {
            let cost = costs.next();
            let fault = faults.next().unwrap_or_default();
            Some(Ended { point, cost, fault, epochs: measured.epochs })
        }
    };
    let mut ended: Vec<Ended<'a>> = ask.history.all().filter_map(trial).collect();
    // A failed trial would have failed at any fidelity.
    let most = ended.iter().map(|trial| trial.epochs).max().unwrap_or_default();
    for trial in ended.iter_mut().filter(|trial| trial.cost.is_none()) {
        trial.epochs = most;
    }
    ended
}

/// The indices of the trials to use, taking in turn one of the best, one of the newest, and one of
/// an evenly spaced sample. They show where to exploit, what not to repeat, and what the rest of
/// the space is like.
fn window(ended: &[Ended<'_>]) -> Vec<usize> {
    let mut best: Vec<usize> = (0..ended.len()).collect();
    let cost = |at: usize| ended[at].cost.unwrap_or(f64::INFINITY);
    best.sort_by(|a, b| {
        ended[*a].fault.total_cmp(&ended[*b].fault).then(cost(*a).total_cmp(&cost(*b)))
    });
    let step = ended.len().div_ceil(TRIALS_MAX / 3).max(1);
    let spread = (0..step).flat_map(|first| (first..ended.len()).step_by(step));
    let turns = best.into_iter().zip((0..ended.len()).rev()).zip(spread);
    let mut is_chosen = vec![false; ended.len()];
    let chosen = turns.flat_map(|((best, newest), spread)| [best, newest, spread]);
    chosen.filter(|at| !std::mem::replace(&mut is_chosen[*at], true)).take(TRIALS_MAX).collect()
}
