//! Lays out the live view: a pure function from its state and the terminal size to lines. What does
//! not fit is dropped in a fixed order, and omitted slots are counted.

use super::line::{LineStyle, StyledLine};
use super::slot_table::SlotTable;
use super::view_state::{TrialCounts, ViewState};
use crate::format::text::number;
use wallaby_core::ids::Timestamp;

/// Maximum width of the progress bar.
const BAR_MAX: usize = 40;

/// Below this width the bar is omitted.
const BAR_MIN: usize = 8;

/// The size of a terminal, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TerminalSize {
    pub(crate) columns: usize,
    pub(crate) rows: usize,
}

impl TerminalSize {
    /// Whether it is larger than `other` in either direction.
    pub(crate) fn exceeds(self, other: TerminalSize) -> bool {
        self.columns > other.columns || self.rows > other.rows
    }
}

/// The view's lines, from the top. The last column and row stay free, so that nothing wraps or
/// scrolls, and a sixth of the rows is left for earlier output.
pub(crate) fn lines(state: &ViewState, now: Timestamp, size: TerminalSize) -> Vec<StyledLine> {
    let width = size.columns.saturating_sub(1);
    let rows_available = size.rows.saturating_sub(1 + size.rows / 6).max(1);
    let mut lines = vec![
        StyledLine::new(&progress(state, now, width), LineStyle::Progress, width),
        StyledLine::new(&best(state), LineStyle::Strong, width),
        StyledLine::new(&trials(state), LineStyle::Plain, width),
    ];
    // When rows are scarce, slot lines take priority over the trial counts.
    lines.truncate(rows_available.saturating_sub(2).clamp(1, 3));
    lines.extend(slots(state, now, width, rows_available - lines.len()));
    lines
}

/// `37%  ███░░░░░  left 12s`.
fn progress(state: &ViewState, now: Timestamp, width: usize) -> String {
    let percent = format!("{:>3}%", (100.0 * state.estimate.done).floor());
    let after = status_text(state, now);
    let columns_available = width.saturating_sub(percent.len() + after.chars().count() + 4);
    if columns_available < BAR_MIN {
        return format!("{percent}  {after}");
    }
    let length = columns_available.min(BAR_MAX);
    let full = (state.estimate.done.clamp(0.0, 1.0) * length as f64).floor() as usize;
    format!("{percent}  {}{}  {after}", "█".repeat(full), "░".repeat(length - full))
}

fn status_text(state: &ViewState, now: Timestamp) -> String {
    if state.pausing {
        return "pausing".to_owned();
    }
    state
        .estimate
        .left_text(now.millis_since(state.estimated_at) as f64 / 1000.0)
        .unwrap_or_default()
}

fn best(state: &ViewState) -> String {
    match &state.best {
        Some((trial, best)) => {
            format!("best  {} {} ({trial}, {})", state.metric, number(best.value), best.epoch)
        }
        None => "best  none yet".to_owned(),
    }
}

fn trials(state: &ViewState) -> String {
    let TrialCounts { expected, is_estimate, ended, stopped, failed, paused, ready } = state.counts;
    let listed = |counts: &[(u64, &str)]| {
        let present = counts.iter().filter(|(count, _)| *count > 0);
        present.map(|(count, state)| format!("{count} {state}")).collect::<Vec<_>>().join(", ")
    };
    let early = listed(&[(failed, "failed"), (stopped, state.stopped_name)]);
    let early = if early.is_empty() { early } else { format!(" ({early})") };
    let running = (state.running.len() as u64).min(ready);
    let others = listed(&[(paused, "paused"), (ready - running, "waiting")]);
    let others = if others.is_empty() { others } else { format!(", {others}") };
    let of = if is_estimate { String::new() } else { format!(" of {expected}") };
    format!("{ended}{of} trials ended{early}, {running} running{others}")
}

/// One line per slot. If they do not all fit, the last line counts the omitted ones.
fn slots(
    state: &ViewState,
    now: Timestamp,
    width: usize,
    rows_available: usize,
) -> Vec<StyledLine> {
    let total = state.slots as usize;
    let shown = if total <= rows_available { total } else { rows_available.saturating_sub(1) };
    let table = SlotTable::new(state, width);
    let mut lines: Vec<StyledLine> = (0..shown as u32).map(|slot| table.line(slot, now)).collect();
    if shown < total && rows_available > 0 {
        let slots = if total - shown == 1 { "slot" } else { "slots" };
        let more = format!("… and {} more {slots}", total - shown);
        lines.push(StyledLine::new(&more, LineStyle::Dim, width));
    }
    lines
}

#[cfg(test)]
#[path = "layout_tests.rs"]
mod tests;
