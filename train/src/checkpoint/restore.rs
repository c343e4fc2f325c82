//! Restores a unit's network: built from the configuration, then loaded from the checkpoint or, at
//! the start of a trial, initialised from the trial's seed.

use crate::checkpoint::{Checkpoint, Section};
use crate::networks::weights::{self, ParamInfo, Shapes, Tensors};
use crate::settings::Settings;
use crate::{Architecture, Network, Unit, UnitError};
use burn::tensor::Device;
use std::collections::BTreeMap;
use wallaby_core::seed::Seed;

/// The unit's checkpoint, if it has one, verified to be intact and of this family.
pub(crate) fn checkpoint<'a>(
    architecture: &impl Architecture,
    unit: &Unit<'a>,
) -> Result<Option<Checkpoint<'a>>, UnitError> {
    let open = |bytes| Checkpoint::open(bytes, architecture.name());
    Ok(unit.state.map(open).transpose()?)
}

/// The network of the unit on `device`.
pub(crate) fn network<A: Architecture>(
    architecture: &A,
    unit: &Unit<'_>,
    checkpoint: Option<&Checkpoint<'_>>,
    device: &Device,
) -> Result<A::Network, UnitError> {
    Settings(unit.config).check(&architecture.parameters())?;
    let network = architecture.build(unit.config, unit.problem, device)?;
    let slots = weights::param_infos(&network);
    let values = match checkpoint {
        Some(checkpoint) => checkpoint.section(Section::Weights, &shapes(slots))?,
        None => initial_weights(&network, slots, unit.trial_seed),
    };
    Ok(weights::load(network, values))
}

/// The network with its averaged weights, if the checkpoint has any.
pub(crate) fn averaged<N: Network>(
    network: N,
    checkpoint: Option<&Checkpoint<'_>>,
) -> Result<N, UnitError> {
    let Some(checkpoint) = checkpoint else { return Ok(network) };
    let mut averaged = shapes(weights::param_infos(&network));
    averaged.retain(|path, _| checkpoint.has(Section::Averages, path));
    Ok(weights::load(network, checkpoint.section(Section::Averages, &averaged)?))
}

fn shapes(slots: BTreeMap<String, ParamInfo>) -> Shapes {
    slots.into_iter().map(|(path, slot)| (path, slot.shape)).collect()
}

fn initial_weights(
    network: &impl Network,
    slots: BTreeMap<String, ParamInfo>,
    trial_seed: Seed,
) -> Tensors {
    let draw = |(path, slot): (String, ParamInfo)| {
        let initial = network.initial(&path, &slot.shape, slot.built);
        let data = initial.draw(trial_seed, &path, &slot.shape)?;
        Some((path, data))
    };
    slots.into_iter().filter_map(draw).collect()
}
