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
    pub(crate) fn from_moments(targets: &Moments) -> Self {
        Self { mean: targets.mean(), deviation: targets.std_dev() }
    }

    /// Standardises a target.
    pub(crate) fn scale(&self, target: f64) -> f32 {
        standardized(target, self.mean, self.deviation)
    }

    /// Converts a prediction to the original units.
    pub fn restore(&self, prediction: f32) -> f64 {
        f64::from(prediction) * self.deviation + self.mean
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
        TargetScaling::from_moments(&moments)
    }

    #[test]
    fn prediction_is_restored_to_the_original_units() {
        let targets = [1.7e9, 1.7e9 + 3.0, 1.7e9 + 6.0];
        let scaling = scaling(&targets);
        for target in targets {
            assert!((scaling.restore(scaling.scale(target)) - target).abs() < 1e-5, "{target}");
        }
    }

    #[test]
    fn error_metrics_are_restored_to_the_original_units() {
        let names = ["loss", "mae", "r2", "rmse", "rows"];
        let mut metrics: BTreeMap<String, f64> = names.map(|name| (name.to_owned(), 0.5)).into();
        TargetScaling { mean: 7.0, deviation: 4.0 }.restore_metrics(&mut metrics);
        let restored: Vec<f64> = metrics.into_values().collect();
        assert_eq!(restored, [8.0, 2.0, 0.5, 2.0, 0.5]);
    }

    #[test]
    fn constant_target_is_scaled_to_zero() {
        let scaling = scaling(&[5.0, 5.0]);
        assert_eq!((scaling.scale(5.0), scaling.scale(7.0)), (0.0, 2.0));
    }
}
