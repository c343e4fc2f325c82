//! A sampler's view of earlier trials: their points and outcomes.

use super::{INITIAL_DESIGN_SIZE, LinearModel};
use crate::space::{Point, Space};
use crate::spec::{PolicyKind, Search};
use crate::value::Config;

/// Points and outcomes, in the order in which they were proposed.
#[derive(Debug, Clone, Default)]
pub struct History {
    points: Vec<Point>,
    outcomes: Vec<TrialOutcome>,
    /// The size of the initial design, if it is not the default.
    design: Option<usize>,
    /// See [`Search::guess`].
    pub(super) guess: Option<Config>,
    /// TPE compares the best values of all trials, however long they have trained.
    pub(super) pools_fidelities: bool,
    /// Added to the logarithm of the acquisition function.
    pub(crate) bonus: Option<LinearModel>,
}

/// The outcome of a trial, as a sampler sees it.
#[derive(Debug, Clone, PartialEq)]
pub enum TrialOutcome {
    /// No result yet, or none that this proposal may see.
    Pending,
    /// It will never have a result: it diverged, or the model rejected it.
    Failed,
    /// It was measured.
    Measured(Measurement),
}

/// A result as costs: lower is always better, whatever the study's directions.
#[derive(Debug, Clone, PartialEq)]
pub struct Measurement {
    /// One number for each objective, never NaN, perhaps infinite.
    pub values: Vec<f64>,
    /// By how much it violates the study's limits; 0 if it is feasible.
    pub violation: f64,
    /// The number of epochs trained (the fidelity).
    pub epochs: u32,
}

impl Measurement {
    /// A feasible result of a single objective.
    pub fn of(value: f64) -> Self {
        Self { values: vec![value], violation: 0.0, epochs: 1 }
    }
}

impl History {
    /// An empty history.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty history with the settings of a study's search.
    pub(crate) fn of(search: &Search) -> Self {
        Self {
            design: Some(search.design()),
            pools_fidelities: matches!(search.policy, PolicyKind::Auto { .. }),
            guess: search.guess.clone(),
            ..Self::new()
        }
    }

    /// Whether the next trial belongs to the initial design.
    pub(crate) fn is_in_initial_design(&self) -> bool {
        self.len() < self.design.unwrap_or(INITIAL_DESIGN_SIZE)
    }

    /// Adds a proposed configuration and returns its index.
    pub fn push(&mut self, space: &Space, config: &Config, outcome: TrialOutcome) -> usize {
        self.points.push(space.point_of(config));
        self.outcomes.push(outcome);
        self.points.len() - 1
    }

    /// `later`, with these trials before its own.
    pub(crate) fn followed_by(self, later: &Self) -> Self {
        let mut all = later.clone();
        all.points.splice(..0, self.points);
        all.outcomes.splice(..0, self.outcomes);
        all
    }

    /// Sets the outcome of the trial at `index`.
    pub fn set(&mut self, index: usize, outcome: TrialOutcome) {
        self.outcomes[index] = outcome;
    }

    /// The number of trials.
    pub fn len(&self) -> usize {
        self.points.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.points.is_empty()
    }

    /// All trials, in proposal order.
    pub fn all(&self) -> impl ExactSizeIterator<Item = (&[f64], &TrialOutcome)> {
        self.points.iter().map(Vec::as_slice).zip(&self.outcomes)
    }

    /// The trials that have a result.
    pub fn measured(&self) -> impl Iterator<Item = (&[f64], &Measurement)> {
        self.all().filter_map(|(point, outcome)| match outcome {
            TrialOutcome::Measured(measured) => Some((point, measured)),
            _ => None,
        })
    }

    /// Whether a point has been proposed before. It must be snapped: discrete values lie at the
    /// centre of their cell.
    pub fn has(&self, point: &[f64]) -> bool {
        let same = |a: &f64, b: &f64| a == b || (a.is_nan() && b.is_nan());
        self.points.iter().any(|other| other.iter().zip(point).all(|(a, b)| same(a, b)))
    }
}
