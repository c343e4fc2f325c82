//! `search.order`, `search.lag` and `search.lag_rule`: which results an adaptive sampler waits for.

use super::budget_section::planned_trials;
use super::field::EnumNames;
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::NodeValue;
use wallaby_core::policy::default_width;
use wallaby_core::search::{Adaptation, LagRule};
use wallaby_core::spec::{Budget, Inputs, LAG, LAGS, PolicyKind, SamplerKind, Search};

/// The values of `search.order`: whether decisions use a fixed set of results, or those that have
/// arrived.
pub(super) const INPUTS: &EnumNames<bool> = &[("named", true), ("arrival", false)];

pub(super) const RULES: &EnumNames<LagRule> =
    &[("growing", LagRule::Growing), ("fixed", LagRule::Fixed)];

/// The value of `search.lag` that derives the lag from the number of slots.
pub(super) const SLOTS: &str = "slots";

/// Sets the lag of `search`, whose sampler, policy and space are already final. A time budget makes
/// results depend on timing anyway, so such a study waits for none unless it states a lag.
pub(super) fn check(
    section: &Section<'_>,
    search: &mut Search,
    budget: &Budget,
    report: &mut DiagnosticSink,
) {
    let is_asha = matches!(search.policy, PolicyKind::Asha { .. });
    let order = section.get("order");
    let lag = section.get("lag");
    let rule = section.get("lag_rule");
    let is_named = order.as_ref().and_then(|field| field.enum_value(INPUTS, report));
    if let (Some(field), Some(true), true) = (&order, is_named, is_asha) {
        field.reject(
            "expected \"arrival\" for asha; halving is its equivalent for order = \"named\"",
            report,
        );
    }
    let is_timed = budget.limits_time() && lag.is_none() && rule.is_none();
    let is_named = is_named.unwrap_or(!is_asha && !is_timed);
    let trials = planned_trials(budget).unwrap_or(0);
    let reinvests = budget.trainings.is_some() && matches!(search.policy, PolicyKind::Auto { .. });
    for field in lag.iter().chain(&rule).filter(|_| !is_named) {
        field.reject_key("has no effect when search.order is \"arrival\"", report);
    }
    let stated_rule = rule.as_ref().and_then(|field| field.enum_value(RULES, report));
    let (lag, implied) = match lag.as_ref().map(|field| (field, &field.node.content)) {
        None if reinvests => (lag_of_trainings(trials), LagRule::Fixed),
        None if search.sampler.learns() => (search.default_lag(trials), LagRule::Growing),
        None => (LAG, LagRule::Fixed),
        Some((_, NodeValue::Text(text))) if text == SLOTS => (0, LagRule::Slots),
        Some((field, content)) => {
            let number = match content {
                NodeValue::Int(number) => {
                    u32::try_from(*number).ok().filter(|lag| LAGS.contains(lag))
                }
                _ => None,
            };
            if number.is_none() {
                field.reject(
                    format!("expected an integer from 0 to {}, or {SLOTS:?}", LAGS.end()),
                    report,
                );
            }
            (number.unwrap_or(LAG), LagRule::Fixed)
        }
    };
    if let (Some(field), Some(LagRule::Growing), LagRule::Slots) = (&rule, stated_rule, implied) {
        field.reject("expected \"fixed\" with search.lag = \"slots\"", report);
    }
    search.inputs = if is_named { Inputs::Named { lag } } else { Inputs::Arrived };
    search.adapt(match implied {
        _ if !is_named => LagRule::Fixed,
        LagRule::Slots => implied,
        _ => stated_rule.unwrap_or(implied),
    });
    if reinvests && is_named && implied == LagRule::Slots {
        // The policy has this lag, whatever the sampler.
        search.adaptation = Some(Adaptation { design: search.design() as u32, rule: implied });
    }
}

fn lag_of_trainings(trainings: u32) -> u32 {
    default_width(trainings).saturating_sub(1)
}

/// A search of `budget.trainings`, with the lag that it would have with this sampler and no policy.
pub(super) fn without_policy(search: &Search, sampler: SamplerKind, budget: &Budget) -> Search {
    let trials = planned_trials(budget).unwrap_or(0);
    let mut unpruned = Search { sampler, policy: PolicyKind::None, ..search.clone() };
    let default = (Inputs::Named { lag: lag_of_trainings(trials) }, LagRule::Fixed);
    let is_default = (search.inputs, search.lag_rule()) == default;
    if is_default {
        unpruned.inputs = Inputs::Named { lag: unpruned.default_lag(trials) };
    }
    unpruned.adapt(if is_default { LagRule::Growing } else { search.lag_rule() });
    unpruned
}
