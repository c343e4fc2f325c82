//! A one-line summary of a study's search, in the study file's terms.

use super::field::enum_name;
use super::objective_section::DIRECTIONS;
use super::policy_section::{self, is_derived};
use super::search_section::{SAMPLERS, sampler_name};
use wallaby_core::spec::{Inputs, Spec};

/// The sampler, policy and objectives in one line.
pub(crate) fn search_summary(spec: &Spec) -> String {
    let (policy, settings) = policy_section::name_and_settings(spec.search.policy);
    let is_shown = |setting: &(&str, u32)| match spec.epochs() {
        // All follow from the length of a training, which such a study has yet to learn.
        None if spec.reinvests() => false,
        _ => setting.0 != "cohort" || !is_derived(spec.search.policy, spec.budget.epochs, setting),
    };
    let settings =
        settings.into_iter().filter(is_shown).map(|(name, value)| format!(" {name} {value}"));
    let settings: String = settings.collect();
    let objectives = spec.objectives().map(|objective| {
        format!("{} {}", enum_name(DIRECTIONS, &objective.direction), objective.metric)
    });
    let objectives = objectives.collect::<Vec<_>>().join(" and ");
    let sampler = match spec.dynamic().is_some_and(|dynamic| dynamic.chooses_sampler) {
        true => enum_name(SAMPLERS, &None),
        false => sampler_name(&spec.search),
    };
    let repeats = spec.budget.repeats.map_or(String::new(), |count| format!(", {count} repeats"));
    let is_timed = spec.search.inputs == Inputs::Arrived && spec.budget.limits_time();
    let order = if is_timed { ", order arrival" } else { "" };
    format!("sampler {sampler}, policy {policy}{settings}{order}{repeats}, {objectives}")
}
