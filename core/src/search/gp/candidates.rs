//! Maximises the acquisition function: scores many random candidates, then refines the best with
//! L-BFGS and discrete local search.

use super::acquisition::Acquisition;
use super::lbfgs::Lbfgs;
use super::training_data::TrainingData;
use crate::random::Random;
use crate::search::Ask;
use crate::search::seen::ProposedPoints;
use crate::space::{Domain, Point};

/// The number of candidates drawn uniformly from the whole space.
const GLOBAL_SAMPLES: usize = 200;
/// The number of candidates drawn near the best trials.
const LOCAL_SAMPLES: usize = 200;
/// How many of the best trials get local candidates.
const INCUMBENTS: usize = 5;
/// How many of the best candidates are refined.
const STARTS: usize = 4;
/// The maximum number of refinement rounds for each.
const ROUNDS: usize = 3;
/// Discrete parameters with more values than this are optimised as continuous ones.
const DISCRETE_VALUES_MAX: u64 = 50;
/// The most categories tried in one round.
const CATEGORIES: u64 = 16;

/// A search for the point with the highest acquisition value.
pub(super) struct AcquisitionOptimizer<'a> {
    ask: &'a Ask<'a>,
    acquisition: &'a Acquisition,
    seen: &'a ProposedPoints,
    incumbents: Vec<&'a Point>,
    has_epochs: bool,
    domains: Vec<&'a Domain>,
    rng: Random,
}

/// A point and its acquisition value.
pub(super) struct Scored {
    /// Inactive parameters have a coordinate too.
    pub(super) point: Point,
    pub(super) score: f64,
}

impl<'a> AcquisitionOptimizer<'a> {
    pub(super) fn new(
        ask: &'a Ask<'a>,
        acquisition: &'a Acquisition,
        data: &'a TrainingData,
        seen: &'a ProposedPoints,
    ) -> Self {
        Self {
            ask,
            acquisition,
            seen,
            incumbents: data.best(INCUMBENTS),
            has_epochs: data.has_epochs,
            domains: ask.space.domains.values().collect(),
            rng: ask.rng("candidates"),
        }
    }

    /// The best of the global samples, unless it has been proposed before.
    pub(super) fn best_global_sample(mut self) -> Option<Scored> {
        let drawn = (0..GLOBAL_SAMPLES).filter_map(|at| self.draw(at));
        let best = drawn.max_by(|a, b| a.score.total_cmp(&b.score));
        best.filter(|best| self.is_new(best))
    }

    /// The best point found whose configuration was not proposed before.
    pub(super) fn best(mut self) -> Option<Scored> {
        let mut drawn: Vec<Scored> =
            (0..GLOBAL_SAMPLES + LOCAL_SAMPLES).filter_map(|at| self.draw(at)).collect();
        drawn.sort_by(|a, b| b.score.total_cmp(&a.score));
        let rest = drawn.split_off(STARTS.min(drawn.len()));
        let mut found: Vec<Scored> = drawn.into_iter().map(|start| self.refine(start)).collect();
        found.extend(rest);
        found.sort_by(|a, b| b.score.total_cmp(&a.score));
        found.into_iter().find(|scored| self.is_new(scored))
    }

    fn is_new(&self, scored: &Scored) -> bool {
        !self.seen.has(&self.ask.snapped(&scored.point))
    }

    fn draw(&mut self, at: usize) -> Option<Scored> {
        let point = match self.incumbents.len() {
            good if at >= GLOBAL_SAMPLES && good > 0 => {
                self.sample_near(self.incumbents[at % good])
            }
            _ => self.domains.iter().map(|_| self.rng.uniform()).collect(),
        };
        self.score(point)
    }

    /// Perturbs some coordinates of a point, at a log-uniform random scale.
    fn sample_near(&mut self, incumbent: &Point) -> Point {
        let distance = 0.5 * libm::exp(-7.0 * self.rng.uniform());
        let share = if self.rng.bernoulli(0.5) { 1.0 } else { 0.3 };
        let share = share * (10.0 / self.domains.len() as f64).min(1.0);
        let rng = &mut self.rng;
        let moved = |(at, domain): (&f64, &&Domain)| match *at {
            at if at.is_nan() => rng.uniform(),
            at if !rng.bernoulli(share) => at,
            at if domain.is_ordered() => (at + distance * rng.normal()).clamp(0.0, 1.0),
            at => {
                if rng.bernoulli(0.5) {
                    rng.uniform()
                } else {
                    at
                }
            }
        };
        incumbent.iter().zip(&self.domains).map(moved).collect()
    }

    /// The point in the GP's input space: snapped, and with full fidelity if epochs are a
    /// coordinate.
    fn model_input(&self, point: &[f64]) -> Point {
        let mut input = self.ask.snapped(point);
        if self.has_epochs {
            input.push(1.0);
        }
        input
    }

    fn score(&self, point: Point) -> Option<Scored> {
        if !self.ask.permits(&point) {
            return None;
        }
        let score = self.acquisition.value_at(&self.model_input(&point));
        score.is_finite().then_some(Scored { point, score })
    }

    fn refine(&mut self, mut best: Scored) -> Scored {
        for _ in 0..ROUNDS {
            let before = best.score;
            best = self.refine_continuous(best);
            best = self.refine_discrete(best);
            if best.score < before + 1e-3 {
                break;
            }
        }
        best
    }

    fn better(&self, old: Scored, point: Point) -> Scored {
        self.score(point).filter(|new| new.score > old.score).unwrap_or(old)
    }

    /// Optimises the continuous coordinates with L-BFGS.
    fn refine_continuous(&self, start: Scored) -> Scored {
        let mut point = start.point.clone();
        let mut input = self.model_input(&start.point);
        let is_free = |at: &usize| {
            let domain = self.domains[*at];
            let has_many = domain.values_len().is_none_or(|len| len > DISCRETE_VALUES_MAX);
            !input[*at].is_nan() && domain.is_ordered() && has_many
        };
        let free: Vec<usize> = (0..point.len()).filter(is_free).collect();
        if free.is_empty() {
            return start;
        }
        let bounds = vec![(0.0, 1.0); free.len()];
        let search =
            Lbfgs { bounds: &bounds, initial_step: 0.05, evaluations: 30, tolerance: 1e-4 };
        let from = free.iter().map(|at| point[*at]).collect();
        let (found, _) = search.minimise(from, |values| {
            for (at, value) in free.iter().zip(values) {
                (point[*at], input[*at]) = (*value, *value);
            }
            if !self.ask.permits(&point) {
                return (f64::INFINITY, vec![0.0; free.len()]);
            }
            let (score, gradient) = self.acquisition.value_and_gradient_at(&input);
            (-score, free.iter().map(|at| -gradient[*at]).collect())
        });
        for (at, value) in free.iter().zip(found) {
            point[*at] = value;
        }
        self.better(start, point)
    }

    /// Tries other values of each discrete parameter in turn.
    fn refine_discrete(&mut self, mut best: Scored) -> Scored {
        for at in 0..best.point.len() {
            for other in self.neighbours(at, best.point[at]) {
                let mut point = best.point.clone();
                point[at] = other;
                best = self.better(best, point);
            }
        }
        best
    }

    /// The coordinates of a parameter's neighbouring values.
    fn neighbours(&mut self, dimension: usize, current: f64) -> Vec<f64> {
        let domain = self.domains[dimension];
        let Some(len) = domain.values_len() else { return Vec::new() };
        let cell = 1.0 / len as f64;
        if domain.is_ordered() {
            let steps = [-3.0, -1.0, 1.0, 3.0].map(|steps| current + steps * cell);
            return steps.into_iter().filter(|other| (0.0..=1.0).contains(other)).collect();
        }
        if len <= CATEGORIES {
            return (0..len).map(|place| (place as f64 + 0.5) * cell).collect();
        }
        (0..CATEGORIES).map(|_| self.rng.uniform()).collect()
    }
}
