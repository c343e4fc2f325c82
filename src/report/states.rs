//! The states of trials, in words for people. JSON and the exported tables have [`end_name`].

use crate::format::text::end_name;
use std::collections::BTreeMap;
use wallaby_core::record::TrialEnd;
use wallaby_core::spec::{PolicyKind, Spec};
use wallaby_core::study::Study;
use wallaby_core::trial::Trial;

/// What has happened to the trials that end as `stopped`.
pub(crate) fn stopped_name(spec: &Spec) -> &'static str {
    match (spec.search.policy, spec.search.patience) {
        (PolicyKind::None, Some(_)) => "stopped early",
        (PolicyKind::Population { .. }, _) => "replaced",
        _ => "pruned",
    }
}

/// `running` has the numbers of the trials that train now. A paused trial waits for the policy's decision,
/// and a waiting one for a slot.
pub(crate) fn state_name(spec: &Spec, trial: &Trial, running: &[u32]) -> &'static str {
    match &trial.end {
        None if running.contains(&trial.id.0) => "running",
        None if trial.undecided => "paused",
        None => "waiting",
        Some(TrialEnd::Stopped) => stopped_name(spec),
        Some(TrialEnd::OutOfBudget) => "cut off",
        end => end_name(end.as_ref()),
    }
}

/// `12 completed, 4 pruned`.
pub(crate) fn counts_text(study: &Study, running: &[u32]) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for trial in &study.trials {
        *counts.entry(state_name(&study.creation.spec, trial, running)).or_default() += 1;
    }
    let counts = counts.iter().map(|(state, count)| format!("{count} {state}"));
    counts.collect::<Vec<_>>().join(", ")
}
