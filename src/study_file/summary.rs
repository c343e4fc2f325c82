//! A one-line summary of a study's search, in the study file's terms.

use super::field::word_for;
use super::objective_section::DIRECTIONS;
use super::policy_section;
use super::search_section::SAMPLERS;
use wallaby_core::spec::Spec;

/// The sampler, policy and objectives in one line.
pub(crate) fn search_words(spec: &Spec) -> String {
    let (policy, settings) = policy_section::words(spec.search.policy);
    let settings = settings.into_iter().map(|(name, value)| format!(" {name} {value}"));
    let settings: String = settings.collect();
    let objectives = spec.objectives().map(|objective| {
        format!("{} {}", word_for(DIRECTIONS, &objective.direction), objective.metric)
    });
    let objectives = objectives.collect::<Vec<_>>().join(" and ");
    let sampler =
        Some(spec.search.sampler).filter(|_| spec.dynamic().is_none_or(|it| !it.chooses_sampler));
    let sampler = word_for(SAMPLERS, &sampler);
    format!("sampler {sampler}, policy {policy}{settings}, {objectives}")
}
