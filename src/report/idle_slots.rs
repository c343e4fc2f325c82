//! Warns when determinism leaves slots idle, and says how to use them.

use crate::run::folder::command_on;
use std::collections::BTreeSet;
use std::path::Path;
use wallaby_core::policy::default_width;
use wallaby_core::replay::IdleForecast;
use wallaby_core::search::lag_for_slots;
use wallaby_core::spec::{Inputs, Spec};

/// The share of slot time that arrival order must gain to be worth a warning.
const GAIN_MIN: f64 = 0.2;
/// Fewer slots are not worth the time of a forecast.
const SLOTS_MIN: u32 = 4;

/// What determinism will cost a new study on these slots, if that is much and its order is not
/// among the `stated` keys.
pub(crate) fn forecast(spec: &Spec, stated: &BTreeSet<String>, slots: u32) -> Option<String> {
    let mut spec = spec.clone();
    spec.search.fit_lag(slots);
    if spec.reinvests() {
        return too_few_trainings(&spec, slots);
    }
    if slots < SLOTS_MIN || stated.contains("search.order") {
        return None;
    }
    let IdleForecast { deterministic, in_arrival_order } = IdleForecast::of(&spec, slots)?;
    let percent = |share: f64| (share.max(0.0) * 20.0).round() * 5.0;
    let lags: Vec<_> =
        ["search.lag", "search.lag_rule"].into_iter().filter(|it| stated.contains(*it)).collect();
    let instead =
        if lags.is_empty() { String::new() } else { format!(" instead of {}", lags.join(" and ")) };
    (deterministic - in_arrival_order >= GAIN_MIN).then(|| {
        format!(
            "this search is deterministic, and will leave its {slots} slots idle for about {} % of the \
             time if trials differ in duration; with search.order = \"arrival\"{instead} that is about {} %, \
             and the trials depend on timing",
            percent(deterministic),
            percent(in_arrival_order)
        )
    })
}

/// Says if a budget of trainings cannot use all slots. Its winner needs time for a whole training after
/// the search has found it, and a deterministic study runs no more trials at once than its width.
fn too_few_trainings(spec: &Spec, slots: u32) -> Option<String> {
    let trainings = spec.budget.trainings?;
    let by_budget = default_width(trainings).max(trainings / 5 * 3);
    let by_lag = match spec.search.inputs {
        Inputs::Named { lag } => lag.saturating_add(1),
        Inputs::Arrived => u32::MAX,
    };
    let needed = slots.saturating_mul(5).div_ceil(2);
    let (cause, remedy) = match (by_budget < slots, by_lag < slots) {
        (false, false) => return None,
        (false, true) => {
            (format!("search.lag = {}", by_lag - 1), "search.lag = \"slots\"".to_owned())
        }
        (true, has_lag) => {
            let lag = if has_lag { " with search.lag = \"slots\"" } else { "" };
            (format!("budget.trainings = {trainings}"), format!("budget.trainings = {needed}{lag}"))
        }
    };
    let used = by_budget.min(by_lag);
    Some(format!("{cause} can use about {used} of these {slots} slots; {remedy} uses all of them"))
}

/// The advice for a study that runs up to `limit` of its `remaining` trials at once, if that is fewer than
/// `slots`. `study` names it on the command line.
pub(crate) fn advice(
    limit: Option<u32>,
    remaining: u64,
    slots: u32,
    study: &str,
) -> Option<String> {
    let limit = limit.filter(|limit| u64::from(*limit) < remaining.min(slots.into()))?;
    Some(format!(
        "search.lag lets {limit} trials run at once on {slots} slots, so that proposals see more results; \
         `{}` uses all slots",
        command_on(&format!("extend --lag {}", lag_for_slots(slots)), Path::new(study))
    ))
}
