//! The slot lines as a table with stable columns. Widths depend on the study and the terminal,
//! never on the current values.

use super::line::{LineStyle, StyledLine};
use super::view_state::ViewState;
use crate::format::text::{duration, epoch_limit_suffix, number};
use crate::report::progress::RunningUnit;
use wallaby_core::ids::Timestamp;
use wallaby_core::unit::UnitStep;

/// Wide enough for `-1.234e-10`.
const LOSS_WIDTH: usize = 9;

/// Wide enough for `999.9k`.
const RATE_WIDTH: usize = 6;

/// Whether values have full labels or abbreviated ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LabelStyle {
    Long,
    Short,
}

/// The layouts to try, widest first, each with its number of columns. The time is dropped first,
/// then the rate, then the loss.
const LAYOUTS: [(LabelStyle, usize); 6] = [
    (LabelStyle::Long, 7),
    (LabelStyle::Long, 6),
    (LabelStyle::Short, 7),
    (LabelStyle::Short, 6),
    (LabelStyle::Short, 5),
    (LabelStyle::Short, 4),
];

/// Formats one line per slot.
pub(crate) struct SlotTable<'a> {
    board: &'a ViewState,
    width: usize,
    form: LabelStyle,
    columns: usize,
}

impl<'a> SlotTable<'a> {
    /// Chooses the widest layout that fits in `width` columns.
    pub(crate) fn new(state: &'a ViewState, width: usize) -> Self {
        let fits = |(form, columns): &(LabelStyle, usize)| {
            let widths = &widths(state, *form)[..*columns];
            widths.iter().sum::<usize>() + 2 * (columns - 1) <= width
        };
        let narrowest = LAYOUTS[LAYOUTS.len() - 1];
        let (form, columns) = LAYOUTS.into_iter().find(fits).unwrap_or(narrowest);
        Self { board: state, width, form, columns }
    }

    pub(crate) fn line(&self, slot: u32, now: Timestamp) -> StyledLine {
        let running = self.board.running.iter().find(|running| running.slot.index == slot);
        let (cells, tone) = match running {
            Some(running) => (self.cells(slot, running, now), LineStyle::Plain),
            None => (vec![self.slot_name(slot), "idle".to_owned()], LineStyle::Dim),
        };
        let widths = widths(self.board, self.form);
        let padded = cells.iter().zip(widths).take(self.columns);
        let padded: Vec<String> = padded.map(|(cell, width)| format!("{cell:<width$}")).collect();
        StyledLine::new(&padded.join("  "), tone, self.width)
    }

    fn slot_name(&self, slot: u32) -> String {
        if let Some(name) = self.board.slot_names.get(slot as usize) {
            return name.clone();
        }
        match self.form {
            LabelStyle::Long => format!("slot {slot}"),
            LabelStyle::Short => format!("s{slot}"),
        }
    }

    fn cells(&self, slot: u32, running: &RunningUnit, now: Timestamp) -> Vec<String> {
        let unit = running.unit;
        let epochs = epoch_limit_suffix(self.board.epochs);
        let long = self.form == LabelStyle::Long;
        let [trial, epoch] = if long {
            [format!("{}", unit.trial), format!("{}{epochs}", unit.epoch)]
        } else {
            [format!("t{}", unit.trial.0), format!("e{}{epochs}", unit.epoch.0)]
        };
        let step = match unit.step {
            step if long => step.to_string(),
            UnitStep::Train(partition) => format!("p{}", partition.0),
            UnitStep::Validate => "val".to_owned(),
        };
        let last = self.board.last_units.get(&unit.trial);
        let loss = last.map(|last| number(last.loss)).unwrap_or_else(|| "-".to_owned());
        let rate = last.map(|last| rate(last.rows_per_second)).unwrap_or_else(|| "-".to_owned());
        let [loss, rate] = match self.form {
            LabelStyle::Long => [format!("loss {loss}"), format!("{rate} rows/s")],
            LabelStyle::Short => [loss, format!("{rate}/s")],
        };
        let time = duration(now.millis_since(running.since) as f64 / 1000.0);
        if self.board.is_script {
            let last = self.board.last_reports.get(&unit.trial);
            let own = last.map(|(position, _)| position.to_string()).filter(|it| !it.is_empty());
            let value = last.map(|(_, value)| format!("{} {}", self.board.metric, number(*value)));
            return [self.slot_name(slot), trial, own.unwrap_or(epoch), time]
                .into_iter()
                .chain(value)
                .collect();
        }
        vec![self.slot_name(slot), trial, epoch, step, loss, rate, time]
    }
}

/// The widths of all columns but the last, which is as wide as `59m59s`.
fn widths(state: &ViewState, form: LabelStyle) -> [usize; 7] {
    let slot = digits(u64::from(state.slots.saturating_sub(1)));
    let name_width = state.slot_names.iter().map(|name_width| name_width.chars().count()).max();
    let trial = digits(state.counts.expected.saturating_sub(1));
    let epoch = 2 * digits(u64::from(state.epochs)) + 1;
    let partition = digits(u64::from(state.partitions.saturating_sub(1)));
    match form {
        LabelStyle::Long => [
            name_width.unwrap_or("slot ".len() + slot),
            "trial ".len() + trial,
            "epoch ".len() + epoch,
            "validation".len().max("partition ".len() + partition),
            "loss ".len() + LOSS_WIDTH,
            RATE_WIDTH + " rows/s".len(),
            "59m59s".len(),
        ],
        LabelStyle::Short => [
            name_width.unwrap_or(1 + slot),
            1 + trial,
            1 + epoch,
            "val".len().max(1 + partition),
            LOSS_WIDTH,
            RATE_WIDTH + "/s".len(),
            "59m59s".len(),
        ],
    }
}

fn digits(number: u64) -> usize {
    number.to_string().len()
}

/// `870`, `12.3k`, `4.5M`.
fn rate(rows_per_second: f64) -> String {
    match rows_per_second {
        rate if rate < 999.5 => format!("{rate:.0}"),
        rate if rate < 999_950.0 => format!("{:.1}k", rate / 1e3),
        rate => format!("{:.1}M", rate / 1e6),
    }
}
