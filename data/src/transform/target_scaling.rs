//! Standardisation of a regression target. Models train on targets with mean 0 and standard
//! deviation 1; users see predictions and errors in the original units.

use crate::transform::scaling::{Moments, standardized};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The mean and standard deviation of the target over the training rows.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct TargetScaling {
    pub mean: f64,
    /// The population standard deviation, above 0; 1 if the training targets are constant.
    pub deviation: f64,
}

impl TargetScaling {
    /// The statistics of the targets of the training rows.
    pub(crate) fn of(targets: &Moments) -> Self {
        Self { mean: targets.mean(), deviation: targets.deviation() }
    }

    /// Standardises a target.
    pub(crate) fn scale(&self, target: f64) -> f32 {
        standardized(target, self.mean, self.deviation)
    }

    /// Converts a prediction to the original units.
    pub fn restore(&self, answer: f32) -> f64 {
        f64::from(answer) * self.deviation + self.mean
    }

    /// Converts `loss` (the mean squared error), `mae` and `rmse` to the original units. `r2` has
    /// no unit, and other metrics are left to the model.
    pub fn restore_metrics(&self, metrics: &mut BTreeMap<String, f64>) {
        for (name, factor) in [
            ("loss", self.deviation * self.deviation),
            ("mae", self.deviation),
            ("rmse", self.deviation),
        ] {
            if let Some(value) = metrics.get_mut(name) {
                *value *= factor;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scaling(targets: &[f64]) -> TargetScaling {
        let mut moments = Moments::new(targets.iter().copied().fold(0.0, f64::max));
        for target in targets.iter() {
            moments.add(*target);
        }
        TargetScaling::of(&moments)
    }

    #[test]
    fn an_answer_comes_back_in_the_units_of_the_file() {
        let targets = [1.7e9, 1.7e9 + 3.0, 1.7e9 + 6.0];
        let scaling = scaling(&targets);
        for target in targets {
            assert!((scaling.restore(scaling.scale(target)) - target).abs() < 1e-5, "{target}");
        }
    }

    #[test]
    fn errors_come_back_in_the_units_of_the_file() {
        let names = ["loss", "mae", "r2", "rmse", "rows"];
        let mut metrics: BTreeMap<String, f64> = names.map(|name| (name.to_owned(), 0.5)).into();
        TargetScaling { mean: 7.0, deviation: 4.0 }.restore_metrics(&mut metrics);
        let restored: Vec<f64> = metrics.into_values().collect();
        assert_eq!(restored, [8.0, 2.0, 0.5, 2.0, 0.5]);
    }

    #[test]
    fn one_target_in_all_training_rows_is_learnt_as_zero() {
        let scaling = scaling(&[5.0, 5.0]);
        assert_eq!((scaling.scale(5.0), scaling.scale(7.0)), (0.0, 2.0));
    }
}
