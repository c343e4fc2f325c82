//! Bayesian optimisation: a Gaussian process (GP) is the surrogate model of the results, and the
//! next trial maximises the LogEI acquisition function. It needs few results, but each proposal
//! takes milliseconds.

mod acquisition;
mod candidates;
mod fit;
mod hypervolume;
mod kernel;
mod lbfgs;
mod log_ei;
mod model;
mod outputs;
mod pb2;
mod surrogate;
mod training_data;
mod warp;

use super::seen::ProposedPoints;
use super::{Ask, Sampler};
use crate::space::Point;
use crate::value::Config;
use acquisition::Acquisition;
use candidates::AcquisitionOptimizer;
use kernel::Axis;
use training_data::TrainingData;

pub(super) use log_ei::log_ei;
pub(super) use model::Posterior;
pub(crate) use pb2::{IntervalStart, Pb2Bandit};
pub(super) use surrogate::Surrogate;

/// The LogEI below which the expected improvement is negligible.
const NEGLIGIBLE_LOG_EI: f64 = -10.0;

/// Bayesian optimisation. Pending trials are assumed to yield the posterior mean (kriging
/// believer). Failures and constraint violations lower the probability of feasibility nearby.
/// For two objectives it maximises the expected hypervolume improvement (EHVI). More are scalarised
/// with new random weights for each trial (ParEGO).
#[derive(Debug, Clone, Copy)]
pub struct Gp;

impl Sampler for Gp {
    fn propose(&self, ask: &Ask<'_>) -> Option<Config> {
        let seen = ProposedPoints::of(ask.history);
        if ask.history.is_in_initial_design() {
            return seen.fresh_or_repeat(ask);
        }
        let point = maximise_acquisition(ask, &seen);
        point.map(|point| ask.space.config_at(&point)).or_else(|| seen.fresh_or_repeat(ask))
    }

    fn learns(&self) -> bool {
        true
    }
}

/// The point that maximises the acquisition function. If its expected improvement is negligible,
/// the GP may be wrong where it has little data, so every other trial explores there instead.
/// `None` if there is no usable data or no new point.
fn maximise_acquisition(ask: &Ask<'_>, seen: &ProposedPoints) -> Option<Point> {
    let data = TrainingData::of(ask);
    let axes = Axis::of(ask.space, &data);
    let mut acquisition = Acquisition::new(&axes, &data)?;
    acquisition.bonus.clone_from(&ask.history.bonus);
    let best = AcquisitionOptimizer::new(ask, &acquisition, &data, seen).best()?;
    if best.score > NEGLIGIBLE_LOG_EI || ask.trial.is_multiple_of(2) {
        return Some(best.point);
    }
    let acquisition = acquisition.into_exploration(&axes, &data);
    let other = AcquisitionOptimizer::new(ask, &acquisition, &data, seen).best_global_sample();
    Some(other.unwrap_or(best).point)
}
