//! Code shared by the sequence networks.

use crate::settings::Settings;
use crate::{Architecture, Mlp, UnitError};
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::space::Domain;
use wallaby_core::value::{Config, Value};
use wallaby_data::{Inputs, Problem};

const UNITS: &str = "Hidden size per time step.";
const LAYERS: &str = "Number of stacked recurrent or transformer layers.";

/// The hyperparameters of all sequence networks.
pub(crate) fn parameters() -> Vec<Parameter> {
    let one_of = |values: &[i64]| Domain::of(values.iter().copied().map(Value::Int).collect());
    let units = Accepts::Int { low: 1, high: 4096 };
    let layers = Accepts::Int { low: 1, high: 64 };
    let mut parameters = Mlp.parameters();
    parameters.extend([
        Parameter::new("units", units, 64, UNITS).searched(one_of(&[32, 64, 128])).shaping(),
        Parameter::new("layers", layers, 1, LAYERS).searched(one_of(&[1, 2])).shaping(),
    ]);
    parameters
}

/// The sequence length of a problem, which must be above 1.
pub(crate) fn sequence_length(inputs: &Inputs, family: &'static str) -> Result<usize, UnitError> {
    if inputs.steps > 1 {
        return Ok(inputs.steps as usize);
    }
    let reason = "needs examples of several steps, and those of this data have one".to_owned();
    Err(UnitError::UnfitInputs { family, reason })
}

/// The number of activations per example: in each layer, `times` × units per step, plus one
/// attention weight per head and pair of steps.
pub(crate) fn activation_count(
    config: &Config,
    problem: &Problem,
    times: usize,
    heads: usize,
) -> usize {
    let count = |name| Settings(config).count(name).unwrap_or_default();
    let steps = problem.inputs.steps.max(1) as usize;
    let step = times.saturating_mul(count("units")).saturating_add(heads.saturating_mul(steps));
    count("layers").saturating_mul(steps).saturating_mul(step)
}
