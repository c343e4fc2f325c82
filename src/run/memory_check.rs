//! Checks in advance for trials whose models fit in no node's memory. This is possible because
//! proposals depend only on the study and its seed.

use crate::run::launch::{InspectedData, InspectedStudy};
use wallaby_core::ids::TrialId;
use wallaby_core::memory::{Shares, TooLarge};
use wallaby_core::search::{Ask, History, sampler};
use wallaby_core::spec::SamplerKind;
use wallaby_train::{DeviceKind, Registry};

/// How many proposals are checked.
const TRIALS_CHECKED: u32 = 1000;

/// An error message for the first trial that does not fit in `memory` bytes.
pub(crate) fn first_oversized_trial(
    study: &InspectedStudy,
    memory: u64,
    device: DeviceKind,
    registry: &Registry,
) -> Option<String> {
    let spec = &study.spec;
    let shares = Shares::of(memory);
    // An adaptive sampler's proposals cannot be predicted, but it starts with random ones.
    let kind = spec.search.sampler;
    let sampler = sampler(if kind.learns() { SamplerKind::Random } else { kind });
    let InspectedData::Preprocessed(plan) = &study.data else { return None };
    let [training, validation, test] = plan.rows();
    let rows = training.div_ceil(plan.partitions().max(1)).max(validation).max(test) as u64;
    let trials = spec.trials_max().min(u64::from(TRIALS_CHECKED)) as u32;
    (0..trials).find_map(|trial| {
        let space = &spec.search.space;
        let models = &spec.models;
        let history = &History::new();
        let ask = Ask { space, models, history, seed: spec.seed, trial, planned: trials };
        let point = sampler.propose(&ask)?;
        let config = models.complete(point.clone());
        // An invalid configuration reports its own error when it runs.
        let (family, config) = registry.of(&config).ok()?;
        let needed = family.memory(&config, &plan.problem, device, rows).ok()?;
        let error = (needed > shares.units).then_some(TooLarge { needed, shares })?;
        let settings = point.iter().map(|(name, value)| format!("{name} = {value}"));
        let settings = settings.collect::<Vec<_>>().join(", ");
        let settings = if settings.is_empty() { "as it is set" } else { &settings };
        Some(format!(
            "{} ({settings}) is too large: {error}; expected a smaller model or smaller batches",
            TrialId(trial)
        ))
    })
}
