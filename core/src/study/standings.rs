//! The sorted results of all trials at an epoch. They are kept sorted because a policy compares
//! each trial with all others, of which there may be a hundred thousand.

use crate::spec::Direction;

/// One trial's result at an epoch that it has validated.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Standing {
    /// The objective at that epoch.
    pub objective: f64,
    /// The running mean of the objective up to that epoch.
    pub mean: f64,
}

/// The results of all trials that have validated the epoch; each list is sorted separately.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Standings {
    /// Their objectives, best first.
    pub objectives: Vec<f64>,
    /// Their means, best first.
    pub means: Vec<f64>,
}

impl Standings {
    /// Adds a trial's result.
    pub(super) fn add(&mut self, standing: Standing, direction: Direction) {
        for (values, value) in
            [(&mut self.objectives, standing.objective), (&mut self.means, standing.mean)]
        {
            values.insert(sorted_index(value, values, direction), value);
        }
    }

    /// Removes the result of a trial that is rolled back.
    pub(super) fn remove(&mut self, standing: Standing, direction: Direction) {
        for (values, value) in
            [(&mut self.objectives, standing.objective), (&mut self.means, standing.mean)]
        {
            values.remove(sorted_index(value, values, direction));
        }
    }
}

/// The first index at which `value` is, or would be inserted, in the sorted `values`.
pub(crate) fn sorted_index(value: f64, values: &[f64], direction: Direction) -> usize {
    values.partition_point(|other| direction.compare(*other, value).is_lt())
}
