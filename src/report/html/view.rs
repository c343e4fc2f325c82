//! What somebody looks at of a study. Of very many trials and units a figure cannot show more than some.

use super::past::{Done, Past};
use std::collections::BTreeSet;
use wallaby_core::ids::SlotId;

/// So many trials have curves in a brief view: the best half of these, and of the others some.
const TRIALS_MAX: usize = 1000;

/// About so many units are in a brief view.
const UNITS_MAX: usize = 6000;

/// The part of a study that is told; by default all of it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct View {
    /// Whether only as much is told as figures can show.
    pub(crate) is_brief: bool,
    /// The running time in milliseconds whose units are looked at.
    pub(crate) window: Option<(u64, u64)>,
    /// Trials that are told whole in any case.
    pub(crate) trials: BTreeSet<u32>,
}

impl View {
    /// Of all trials, the best one first, those whose curves are told.
    pub(super) fn curves(&self, ranking: &[u32]) -> BTreeSet<u32> {
        if !self.is_brief || ranking.len() <= TRIALS_MAX {
            return ranking.iter().copied().collect();
        }
        let (best, others) = ranking.split_at(TRIALS_MAX / 2);
        let some = (0..TRIALS_MAX / 2).map(|at| others[at * others.len() / (TRIALS_MAX / 2)]);
        best.iter().copied().chain(some).chain(self.trials.iter().copied()).collect()
    }

    /// Leaves those of the units that are told. If there are too many, the time of a slot is cut into cells,
    /// and the longest unit that begins in each of them stays; tells how many cells, else 0.
    pub(super) fn thin(&self, units: &mut Vec<&Done>, slots: &[SlotId], past: &Past) -> usize {
        if !self.is_brief || units.len() <= UNITS_MAX {
            return 0;
        }
        let end = |unit: &Done| past.time.at(unit.started) + unit.millis;
        let (from, to) = self.window.unwrap_or((0, past.last));
        let is_marked = |unit: &Done| self.trials.contains(&unit.unit.trial.0);
        let is_in_view = |unit: &Done| past.time.at(unit.started) <= to && end(unit) >= from;
        units.retain(|unit| is_marked(unit) || is_in_view(unit));
        if units.len() <= UNITS_MAX {
            return 0;
        }
        let cells = (UNITS_MAX / slots.len().max(1)).max(1);
        let width = to.saturating_sub(from) / cells as u64 + 1;
        let cell = |unit: &Done| {
            let at = past.time.at(unit.started).saturating_sub(from) / width;
            slots.binary_search(&unit.slot).unwrap_or(0) * cells + (at as usize).min(cells - 1)
        };
        let mut longest = vec![None; cells * slots.len().max(1)];
        for unit in units.iter() {
            let most = &mut longest[cell(unit)];
            *most = Some(unit.millis).max(*most);
        }
        // Of equals the first one.
        units.retain(|unit| {
            let is_first = longest[cell(unit)].take_if(|most| *most == unit.millis).is_some();
            is_first || is_marked(unit)
        });
        cells
    }
}
