//! A one-line summary of a study's search, in the study file's terms.

use super::field::enum_name;
use super::objective_section::DIRECTIONS;
use super::policy_section;
use super::search_section::SAMPLERS;
use wallaby_core::spec::{Inputs, Spec};

/// The sampler, policy and objectives in one line.
pub(crate) fn search_summary(spec: &Spec) -> String {
    let (policy, settings) = policy_section::name_and_settings(spec.search.policy);
    let settings = settings.into_iter().map(|(name, value)| format!(" {name} {value}"));
    let settings: String = settings.collect();
    let objectives = spec.objectives().map(|objective| {
        format!("{} {}", enum_name(DIRECTIONS, &objective.direction), objective.metric)
    });
    let objectives = objectives.collect::<Vec<_>>().join(" and ");
    let sampler = Some(spec.search.sampler)
        .filter(|_| spec.dynamic().is_none_or(|dynamic| !dynamic.chooses_sampler));
    let sampler = enum_name(SAMPLERS, &sampler);
    let repeats = spec.budget.repeats.map_or(String::new(), |count| format!(", {count} repeats"));
    let is_timed = spec.search.inputs == Inputs::Arrived && spec.budget.limits_time();
    let order = if is_timed { ", order arrival" } else { "" };
    format!("sampler {sampler}, policy {policy}{settings}{order}{repeats}, {objectives}")
}
