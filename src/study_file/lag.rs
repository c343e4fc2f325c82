//! `search.order`, `search.lag` and `search.lag_rule`: which results an adaptive sampler waits for.

use super::field::Words;
use super::node::Content;
use super::report::Report;
use super::section::Section;
use wallaby_core::search::LagRule;
use wallaby_core::spec::{Inputs, LAG, LAGS, PolicyKind, Search};

/// The values of `search.order`: whether decisions use a fixed set of results, or those that have
/// arrived.
pub(super) const INPUTS: &Words<bool> = &[("named", true), ("arrival", false)];

pub(super) const RULES: &Words<LagRule> =
    &[("growing", LagRule::Growing), ("fixed", LagRule::Fixed)];

/// The value of `search.lag` that derives the lag from the number of slots.
pub(super) const SLOTS: &str = "slots";

/// Sets the lag of `search`, whose sampler, policy and space are already final, for `trials`
/// trials.
pub(super) fn check(section: &Section<'_>, search: &mut Search, trials: u32, report: &mut Report) {
    let arrives = matches!(search.policy, PolicyKind::Asha { .. });
    let order = section.get("order");
    let lag = section.get("lag");
    let rule = section.get("lag_rule");
    let is_named = order.as_ref().and_then(|field| field.word(INPUTS, report));
    if let (Some(field), Some(true), true) = (&order, is_named, arrives) {
        field.wrong(
            "expected \"arrival\" for asha; halving is its equivalent for order = \"named\"",
            report,
        );
    }
    let is_named = is_named.unwrap_or(!arrives);
    for field in lag.iter().chain(&rule).filter(|_| !is_named) {
        field.remark("has no effect when search.order is \"arrival\"", report);
    }
    let stated_rule = rule.as_ref().and_then(|field| field.word(RULES, report));
    let (lag, implied) = match lag.as_ref().map(|field| (field, &field.node.content)) {
        None if search.sampler.learns() => (search.default_lag(trials), LagRule::Growing),
        None => (LAG, LagRule::Fixed),
        Some((_, Content::Text(text))) if text == SLOTS => (0, LagRule::Slots),
        Some((field, content)) => {
            let number = match content {
                Content::Int(number) => u32::try_from(*number).ok().filter(|it| LAGS.contains(it)),
                _ => None,
            };
            if number.is_none() {
                field.wrong(
                    format!("expected an integer from 0 to {}, or {SLOTS:?}", LAGS.end()),
                    report,
                );
            }
            (number.unwrap_or(LAG), LagRule::Fixed)
        }
    };
    if let (Some(field), Some(LagRule::Growing), LagRule::Slots) = (&rule, stated_rule, implied) {
        field.wrong("expected \"fixed\" with search.lag = \"slots\"", report);
    }
    search.inputs = if is_named { Inputs::Named { lag } } else { Inputs::Arrived };
    search.adapt(match implied {
        _ if !is_named => LagRule::Fixed,
        LagRule::Slots => implied,
        _ => stated_rule.unwrap_or(implied),
    });
}
