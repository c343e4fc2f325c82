//! Human-readable numbers, sizes and states.

use wallaby_core::ids::Digest;
use wallaby_core::record::{Pause, TrialEnd};
use wallaby_core::space::{Domain, Scale};
use wallaby_core::stored::FORMAT_1_CLASS;
use wallaby_core::study::Study;
use wallaby_core::value::Value;

/// Longer lists are truncated.
const LISTED_MAX: usize = 10;

/// Four decimals, or scientific notation for very large and very small values.
pub(crate) fn number(value: f64) -> String {
    let size = value.abs();
    if size != 0.0 && !(1e-3..1e6).contains(&size) {
        format!("{value:.3e}")
    } else {
        format!("{value:.4}")
    }
}

/// `5s`, `3m20s`, `2h05m`.
pub(crate) fn duration(seconds: f64) -> String {
    let seconds = seconds as u64;
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (0, 0, s) => format!("{s}s"),
        (0, m, s) => format!("{m}m{s:02}s"),
        (h, m, _) => format!("{h}h{m:02}m"),
    }
}

/// `512 B`, `3.4 MB`.
pub(crate) fn bytes_text(bytes: u64) -> String {
    const UNITS: [&str; 4] = ["kB", "MB", "GB", "TB"];
    if bytes < 1000 {
        return format!("{bytes} B");
    }
    let mut size = bytes as f64 / 1000.0;
    let mut unit = 0;
    while size >= 999.95 && unit + 1 < UNITS.len() {
        size /= 1000.0;
        unit += 1;
    }
    format!("{size:.1} {}", UNITS[unit])
}

/// `a, b, c and 4 more`.
pub(crate) fn truncated_list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let mut items = items.into_iter();
    let first =
        items.by_ref().take(LISTED_MAX).map(|item| item.to_string()).collect::<Vec<_>>().join(", ");
    match items.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// Every value of [`end_name`].
pub(crate) const END_NAMES: [&str; 6] =
    ["completed", "stopped", "failed", "cancelled", "out_of_budget", "unfinished"];

/// The name of a trial's final state.
pub(crate) fn end_name(end: Option<&TrialEnd>) -> &'static str {
    match end {
        None => "unfinished",
        Some(TrialEnd::Completed) => "completed",
        Some(TrialEnd::Stopped) => "stopped",
        Some(TrialEnd::OutOfBudget) => "out_of_budget",
        Some(TrialEnd::Failed(_)) => "failed",
        Some(TrialEnd::Cancelled) => "cancelled",
    }
}

/// Why a study is paused.
pub(crate) fn pause_reason(cause: &Pause) -> String {
    match cause {
        Pause::Requested => "requested".to_owned(),
        Pause::StorageFull(why)
        | Pause::StorageBroken(why)
        | Pause::DataLost(why)
        | Pause::CodeChanged(why) => why.clone(),
    }
}

/// A numerics class, abbreviated as in `wallaby nodes`.
pub(crate) fn class_name(class: Digest) -> String {
    match class {
        FORMAT_1_CLASS => "format 1".to_owned(),
        class => format!("class {}", &class.to_string()[..8]),
    }
}

/// Which numerics class computed which units.
pub(crate) fn numerics_text(study: &Study) -> String {
    let span =
        |(class, since): (&Digest, &u64)| format!("{} from unit {}", class_name(*class), since + 1);
    let spans = study.numerics.iter().zip(&study.numerics_since).map(span);
    let others =
        study.other_numerics.iter().map(|class| format!("mixed with {}", class_name(*class)));
    spans.chain(others).collect::<Vec<_>>().join(", ")
}

pub(crate) fn domain_text(domain: &Domain) -> String {
    let range = |low: Value, high: Value, scale: Scale| match scale {
        Scale::Linear => format!("{low} to {high}"),
        Scale::Log => format!("{low} to {high}, log"),
        Scale::Step(step) => format!("{low} to {high} by {step}"),
    };
    match domain {
        Domain::Choice(values) | Domain::Ordered(values) => one_of(values),
        Domain::Int { low, high, scale, .. } => range((*low).into(), (*high).into(), *scale),
        Domain::Float { low, high, scale, .. } => range((*low).into(), (*high).into(), *scale),
    }
}

pub(crate) fn one_of(values: &[Value]) -> String {
    values.iter().map(Value::to_string).collect::<Vec<_>>().join(" | ")
}

/// Describes the rows and folds of a cross-validated study.
pub(crate) fn folds_text(folds: &wallaby_data::Folds) -> String {
    let rows = folds.blocks.iter().sum::<usize>();
    let count = folds.validation().count();
    format!("{rows} rows in {count} folds{}", if folds.by_time { " by time" } else { "" })
}

/// The `/10` after an epoch number. Empty if the number of epochs is unlimited.
pub(crate) fn epoch_limit_suffix(epochs: u32) -> String {
    if epochs < *wallaby_core::spec::EPOCHS.end() { format!("/{epochs}") } else { String::new() }
}

/// The ` × 10 epochs` after a trial count. Empty if the number of epochs is unlimited.
pub(crate) fn times_epochs(epochs: u32) -> String {
    if epoch_limit_suffix(epochs).is_empty() {
        String::new()
    } else {
        format!(" × {epochs} epochs")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_use_decimal_units() {
        let texts = [999, 1000, 999_949, 999_950, 3_400_000_000, u64::MAX].map(bytes_text);
        assert_eq!(texts, ["999 B", "1.0 kB", "999.9 kB", "1.0 MB", "3.4 GB", "18446744.1 TB"]);
    }
}
