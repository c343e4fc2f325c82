//! The learning rate warm-up that a study states for a built-in model. Ranks say little before it
//! ends, so policies wait for it by default.

use super::model_section::ModelSection;
use wallaby_core::space::{Domain, Space};
use wallaby_core::value::Value;

/// The longest warm-up of any trial, in whole epochs; 0 if none is stated. The unit of a
/// hyperparameter of the user's own code is unknown, so it does not count.
pub(super) fn warmup_epochs(model: &ModelSection<'_>, space: &Space, epochs: u32) -> u32 {
    let largest = |name: &str| match space.domains.get(name) {
        Some(Domain::Choice(values) | Domain::Ordered(values)) => {
            values.iter().filter_map(Value::as_f64).reduce(f64::max)
        }
        Some(Domain::Float { high, .. }) => Some(*high),
        Some(Domain::Int { high, .. }) => Some(*high as f64),
        None => model.fixed.get(name)?.as_f64(),
    };
    let is_built_in = model.program().is_none();
    let Some(share) = largest("warmup").filter(|share| is_built_in && *share <= 1.0) else {
        return 0;
    };
    let schedule = largest("schedule_epochs").unwrap_or(f64::from(epochs));
    // 0.14 * 50 is slightly above 7.
    (share * schedule - 1e-9).ceil() as u32
}
