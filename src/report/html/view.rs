//! Selects the trials and units that the figures show, downsampling very large studies.

use super::past::{Done, Past};
use std::collections::BTreeSet;
use wallaby_core::ids::SlotId;

/// How many curves a downsampled view has: half are the best trials, half an even sample of the
/// rest.
const TRIALS_MAX: usize = 1000;

/// The approximate number of units in a downsampled view.
const UNITS_MAX: usize = 6000;

/// The part of a study to include; by default all of it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct View {
    /// Whether to include only as much as the figures can show.
    pub(crate) is_brief: bool,
    /// The range of running time, in milliseconds, whose units are shown.
    pub(crate) window: Option<(u64, u64)>,
    /// Trials that are always included in full.
    pub(crate) trials: BTreeSet<u32>,
}

impl View {
    /// The trials whose curves are included. `ranking` lists all trials, best first.
    pub(super) fn curves(&self, ranking: &[u32]) -> BTreeSet<u32> {
        if !self.is_brief || ranking.len() <= TRIALS_MAX {
            return ranking.iter().copied().collect();
        }
        let (best, others) = ranking.split_at(TRIALS_MAX / 2);
        let some = (0..TRIALS_MAX / 2).map(|at| others[at * others.len() / (TRIALS_MAX / 2)]);
        best.iter().copied().chain(some).chain(self.trials.iter().copied()).collect()
    }

    /// Keeps the units to show. If there are too many, each slot's time is split into buckets, and
    /// only the longest unit that starts in each is kept. Returns the number of buckets per slot,
    /// or 0 if none were needed.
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
        // Ties go to the first unit.
        units.retain(|unit| {
            let is_first = longest[cell(unit)].take_if(|most| *most == unit.millis).is_some();
            is_first || is_marked(unit)
        });
        cells
    }
}
