//! Recomputes the statistics of batch normalisation for the weights that are validated. Their moving
//! average describes earlier weights, and never the averaged ones.
//!
//! Source: Wu and Johnson, Rethinking "Batch" in BatchNorm (2021), section 3.

use crate::networks::weights;
use crate::optimization::optimizer::Optimizer;
use crate::units::batch_source::BatchSource;
use crate::{Mode, Network, Progress, UnitError};

/// The rows that are measured, rounded up to whole batches.
const ROWS: usize = 1024;

/// `network` with the mean statistics of its first `batches`, without augmentation or dropout.
pub(super) fn calibrated<'a, N: Network>(
    mut network: N,
    optimizer: &Optimizer,
    examples: &BatchSource<'_>,
    batches: impl Iterator<Item = &'a [usize]>,
    progress: &Progress,
) -> Result<N, UnitError> {
    if network.batch_norms().is_empty() {
        return Ok(network);
    }
    let mut probe = weights::load(network.clone(), optimizer.state()?.averages.clone()).no_grad();
    let mut seen = 0;
    for rows in batches {
        seen += rows.len();
        for norm in probe.batch_norms() {
            norm.momentum = rows.len() as f64 / seen as f64;
        }
        probe.forward(examples.batch(rows)?, &mut Mode::evaluation());
        progress.heartbeat()?;
        if seen >= ROWS {
            break;
        }
    }
    for (norm, measured) in network.batch_norms().into_iter().zip(probe.batch_norms()) {
        norm.running_mean = measured.running_mean.clone();
        norm.running_var = measured.running_var.clone();
    }
    Ok(network)
}

#[cfg(test)]
mod tests {
    use crate::{Devices, Family, Hosting, Neural, Progress, Resnet, Unit, testing};
    use wallaby_core::parameter::complete;
    use wallaby_core::seed::Seed;

    #[test]
    fn validation_after_an_epoch_equals_the_training_loss_of_the_same_weights() {
        let (family, (problem, rows)) = (Neural(Resnet), testing::bars(1, 32));
        let config = complete(&family.parameters(), &[("batch_size".into(), 32.into())].into());
        let hosting = &Hosting { closes_epoch: true, ..Hosting::NONE.clone() };
        let (devices, progress) = (Devices::cpu(), Progress::default());
        let first = Unit::first(&config, &problem, Seed::of_study(1), devices.first(), &progress);
        let state = family.train(&Unit { hosting, ..first }, &rows).unwrap().state;
        let next = Unit { state: Some(&state), ..first };
        let trained = family.train(&next, &rows).unwrap().metrics["loss"];
        let validated = family.validate(&next, &rows).unwrap()["loss"];
        assert!((trained - validated).abs() < 1e-4, "{trained}, {validated}");
    }
}
