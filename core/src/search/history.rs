//! What samplers know of the trials before: where each lies, and what came of it.

use super::FIRST;
use crate::space::{Point, Space};
use crate::spec::Search;
use crate::value::Config;

/// Points and outcomes, in the order in which they were proposed.
#[derive(Debug, Clone, Default)]
pub struct History {
    points: Vec<Point>,
    outcomes: Vec<Outcome>,
    /// The size of the initial design, if it is not the usual one.
    design: Option<usize>,
    /// It is of a study without a [`super::Adaptation`], whose proposals must not change.
    pub(super) is_legacy: bool,
}

/// What came of a configuration.
#[derive(Debug, Clone, PartialEq)]
pub enum Outcome {
    /// Nothing yet, or nothing that may be known yet.
    Pending,
    /// It has no result and never will: it diverged, or the model refused it.
    Failed,
    /// It was measured.
    Measured(Measured),
}

/// A result, so that less is always better, whatever the study's directions are.
#[derive(Debug, Clone, PartialEq)]
pub struct Measured {
    /// One number for each objective, never NaN, perhaps infinite.
    pub values: Vec<f64>,
    /// By how much it breaks the study's limits; 0 if it does not.
    pub violation: f64,
    /// After so many epochs.
    pub epochs: u32,
}

impl Measured {
    /// Of a single objective.
    pub fn of(value: f64) -> Self {
        Self { values: vec![value], violation: 0.0, epochs: 1 }
    }
}

impl History {
    /// Nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// Nothing yet, of a study's search.
    pub(crate) fn of(search: &Search) -> Self {
        Self {
            design: Some(search.design()),
            is_legacy: search.adaptation.is_none(),
            ..Self::new()
        }
    }

    /// Whether the next trial belongs to the initial design.
    pub(crate) fn is_designing(&self) -> bool {
        self.len() < self.design.unwrap_or(FIRST)
    }

    /// A configuration was proposed; its place.
    pub fn push(&mut self, space: &Space, config: &Config, outcome: Outcome) -> usize {
        self.points.push(space.point_of(config));
        self.outcomes.push(outcome);
        self.points.len() - 1
    }

    /// Something is known of the configuration at `place`.
    pub fn set(&mut self, place: usize, outcome: Outcome) {
        self.outcomes[place] = outcome;
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.points.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.points.is_empty()
    }

    /// All of them, the first first.
    pub fn all(&self) -> impl ExactSizeIterator<Item = (&[f64], &Outcome)> {
        self.points.iter().map(Vec::as_slice).zip(&self.outcomes)
    }

    /// Those that were measured.
    pub fn measured(&self) -> impl Iterator<Item = (&[f64], &Measured)> {
        self.all().filter_map(|(point, outcome)| match outcome {
            Outcome::Measured(measured) => Some((point, measured)),
            _ => None,
        })
    }

    /// Whether a point was proposed before. Both have the values of their domains: what is one of
    /// several lies in the middle of its part.
    pub fn has(&self, point: &[f64]) -> bool {
        let same = |a: &f64, b: &f64| a == b || (a.is_nan() && b.is_nan());
        self.points.iter().any(|other| other.iter().zip(point).all(|(a, b)| same(a, b)))
    }
}
