//! `[budget]`: when the study ends. Also parses durations.

use super::field::Field;
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Table};
use wallaby_core::spec::{Budget, EPOCHS, REPEATS, SamplerKind, TRAININGS};

const DEFAULT_TRIALS: u32 = 20;
const DEFAULT_EPOCHS: u32 = 10;

/// The value of `budget.epochs` that leaves a trial's length open.
const ANY: &str = "any";

/// The default time that a unit may go without progress.
const DEFAULT_STALL_SECONDS: u32 = 600;

/// Larger values of `budget.stall` are clamped to this.
const STALL_SECONDS_MAX: u64 = 86_400;

/// Validates `[budget]`. A grid has no default trial count, since its size determines that.
pub(super) fn check(
    root: &Table,
    sampler: Option<SamplerKind>,
    is_program: bool,
    report: &mut DiagnosticSink,
) -> Budget {
    let section = Section::of(root, "budget", report);
    section.reject_unknown_keys(report);
    let trials = section.get("trials").and_then(|field| field.integer(1..=u32::MAX, report));
    let epochs = section.get("epochs").and_then(|field| epochs(&field, is_program, report));
    let wall_clock = section.get("wall_clock");
    let compute = section.get("compute");
    let target = section.get("target");
    let stall = section.get("stall").and_then(|field| duration(&field, report));
    let trainings = section.get("trainings").and_then(|field| field.integer(TRAININGS, report));
    let has_default = sampler != Some(SamplerKind::Grid) && trainings.is_none();
    let trials = trials.or(has_default.then_some(DEFAULT_TRIALS));
    let limits = [("trials", trials), ("trainings", trainings)];
    Budget {
        trials,
        trainings,
        repeats: section.get("repeats").and_then(|field| repeats(&field, limits, report)),
        // A program gets here only if its stored study lacks the key.
        epochs: epochs.unwrap_or(if is_program { 1 } else { DEFAULT_EPOCHS }),
        wall_clock_seconds: wall_clock.and_then(|field| duration(&field, report)),
        compute_seconds: compute.and_then(|field| duration(&field, report)),
        target: target.and_then(|field| field.number(report)),
        lag: None,
        node_failures: section
            .get("node_failures")
            .and_then(|field| field.integer(1..=u32::MAX, report)),
        trial_timeout_seconds: section
            .get("trial_timeout")
            .and_then(|field| duration(&field, report)),
        stall_seconds: stall
            .map_or(DEFAULT_STALL_SECONDS, |seconds| seconds.min(STALL_SECONDS_MAX) as u32),
    }
}

/// How many unpruned trials the defaults of the search are chosen for. Beside a time limit, a number of
/// trainings is only an upper bound.
pub(super) fn planned_trials(budget: &Budget) -> Option<u32> {
    let is_open = budget.trials.is_none() && budget.limits_time() && budget.trainings.is_some();
    budget.search_trials().map(|trials| if is_open { trials.min(DEFAULT_TRIALS) } else { trials })
}

/// A command or function may report as often as it likes.
fn epochs(field: &Field<'_>, is_program: bool, report: &mut DiagnosticSink) -> Option<u32> {
    match &field.node.content {
        NodeValue::Text(text) if is_program && text == ANY => return Some(*EPOCHS.end()),
        NodeValue::Text(text) if text == ANY => {
            field.reject("expected a number; \"any\" is for model.command or function", report);
        }
        NodeValue::Text(_) if is_program => field.reject(
            "expected a number, or \"any\" if trials differ in length, as when their epochs are searched",
            report,
        ),
        _ => return field.integer(EPOCHS, report),
    }
    None
}

fn repeats(
    field: &Field<'_>,
    limits: [(&str, Option<u32>); 2],
    report: &mut DiagnosticSink,
) -> Option<u32> {
    let repeats = field.integer(REPEATS, report)?;
    let is_too_small =
        |(_, limit): &(&str, Option<u32>)| limit.is_some_and(|limit| limit <= repeats);
    if let Some((key, Some(limit))) = limits.into_iter().find(is_too_small) {
        let problem = format!("expected fewer than budget.{key} = {limit}, which includes them");
        field.reject(problem, report);
        return None;
    }
    Some(repeats)
}

pub(crate) fn duration(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<u64> {
    let seconds = match &field.node.content {
        NodeValue::Text(text) => parse_duration(text),
        _ => None,
    };
    match seconds {
        Some(0) => field.reject("expected a duration above 0", report),
        None => field.reject("expected a duration such as \"90s\", \"10m\" or \"1h30m\"", report),
        _ => {}
    }
    seconds.filter(|seconds| *seconds > 0)
}

/// Parses a duration such as `1h30m` into seconds. It needs at least one of `h`, `m` and `s`, each
/// at most once and in that order.
pub(crate) fn parse_duration(text: &str) -> Option<u64> {
    let mut rest = text;
    let mut total = 0u64;
    for (unit, seconds) in [('h', 3600), ('m', 60), ('s', 1)] {
        if let Some((digits, after)) = rest.split_once(unit) {
            if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
                return None;
            }
            let amount = digits.parse::<u64>().ok()?.checked_mul(seconds)?;
            total = total.checked_add(amount)?;
            rest = after;
        }
    }
    (rest.is_empty() && !text.is_empty()).then_some(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_hours_minutes_and_seconds() {
        let cases = [("90s", 90), ("10m", 600), ("2h", 7200), ("1h30m", 5400), ("1h0m5s", 3605)];
        for (text, seconds) in cases {
            assert_eq!(parse_duration(text), Some(seconds), "{text}");
        }
    }

    #[test]
    fn malformed_durations_are_rejected() {
        assert_eq!(parse_duration("0h0s"), Some(0));
        for text in ["", "90", "m", "1m1h", "1.5h", "-1s", "+1s", "1h ", "1d", "1s1s"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
        assert_eq!(parse_duration("99999999999999999999h"), None);
        assert_eq!(parse_duration("9999999999999999h"), None);
    }
}
