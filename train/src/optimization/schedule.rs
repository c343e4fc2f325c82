//! Learning-rate schedules. The factor for each optimizer step depends only on the fraction of
//! training that is done, so it is the same wherever the steps are computed.

use std::f64::consts::PI;

/// The final learning-rate factor. Not zero, because a trial may be extended by more epochs.
const FINAL_FACTOR: f64 = 0.01;

/// The initial factor of a one-cycle schedule, and the fraction of it spent rising.
const CYCLE_START: f64 = 0.04;
const CYCLE_RISE: f64 = 0.3;

/// The shape of a learning-rate schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScheduleShape {
    Constant,
    /// He et al., Deep Residual Learning (2015), section 4.2: divides by 10 at 50% and again at
    /// 75%.
    Step,
    /// Loshchilov and Hutter, SGDR (ICLR 2017), equation 5, without restarts.
    Cosine,
    /// Smith and Topin, Super-Convergence (2017), section 3: up, then down.
    OneCycle,
}

/// The names, as a configuration gives them.
pub(crate) const SCHEDULE_SHAPES: &[(&str, ScheduleShape)] = &[
    ("constant", ScheduleShape::Constant),
    ("step", ScheduleShape::Step),
    ("cosine", ScheduleShape::Cosine),
    ("one_cycle", ScheduleShape::OneCycle),
];

/// The learning-rate schedule of a trial.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Schedule {
    pub(crate) shape: ScheduleShape,
    /// The fraction of the schedule spent on linear warmup from 0.
    pub(crate) warmup: f64,
    /// The length of the schedule.
    pub(crate) epochs: f64,
}

impl Schedule {
    /// The learning-rate factor for the step that ends after `epochs` epochs.
    pub(crate) fn lr_factor(&self, epochs: f64) -> f64 {
        let done = (epochs / self.epochs).min(1.0);
        if done < self.warmup {
            return done / self.warmup;
        }
        let done = if self.warmup < 1.0 { (done - self.warmup) / (1.0 - self.warmup) } else { 1.0 };
        match self.shape {
            ScheduleShape::Constant => 1.0,
            ScheduleShape::Step if done < 0.5 => 1.0,
            ScheduleShape::Step if done < 0.75 => 0.1,
            ScheduleShape::Step => 0.01,
            ScheduleShape::Cosine => cosine_interpolate(1.0, FINAL_FACTOR, done),
            ScheduleShape::OneCycle if done < CYCLE_RISE => {
                cosine_interpolate(CYCLE_START, 1.0, done / CYCLE_RISE)
            }
            ScheduleShape::OneCycle => {
                cosine_interpolate(1.0, FINAL_FACTOR, (done - CYCLE_RISE) / (1.0 - CYCLE_RISE))
            }
        }
    }
}

/// Cosine interpolation between two values. It uses `libm`, so the bits are the same on every
/// machine.
fn cosine_interpolate(from: f64, to: f64, done: f64) -> f64 {
    to + (from - to) * (1.0 + libm::cos(PI * done)) / 2.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn factors(shape: ScheduleShape, warmup: f64) -> Vec<f64> {
        let schedule = Schedule { shape, warmup, epochs: 4.0 };
        [0.0, 1.0, 2.0, 3.0, 4.0, 9.0].map(|epochs| schedule.lr_factor(epochs)).to_vec()
    }

    #[test]
    fn each_shape_has_its_factors_and_stays_at_the_last() {
        let near = |found: Vec<f64>, expected: [f64; 6]| {
            let is_near = found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-3);
            assert!(is_near, "{found:?} against {expected:?}");
        };
        near(factors(ScheduleShape::Constant, 0.0), [1.0; 6]);
        near(factors(ScheduleShape::Step, 0.0), [1.0, 1.0, 0.1, 0.01, 0.01, 0.01]);
        near(factors(ScheduleShape::Cosine, 0.0), [1.0, 0.855, 0.505, 0.155, 0.01, 0.01]);
        near(factors(ScheduleShape::OneCycle, 0.0), [0.04, 0.936, 0.814, 0.290, 0.01, 0.01]);
        near(factors(ScheduleShape::Constant, 0.5), [0.0, 0.5, 1.0, 1.0, 1.0, 1.0]);
    }
}
