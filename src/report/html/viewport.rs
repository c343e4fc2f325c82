//! Selects the trials and units that the figures show, downsampling very large studies.

use super::timeline::{CommittedUnit, Timeline};
use std::collections::BTreeSet;
use wallaby_core::ids::SlotId;

/// How many curves a downsampled view has: half are the best trials, half an even sample of the
/// rest.
const TRIALS_MAX: usize = 1000;

/// The approximate number of units in a downsampled view.
const UNITS_MAX: usize = 6000;

/// The part of a study to include; by default all of it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Viewport {
    /// Whether to include only as much as the figures can show.
    pub(crate) downsample: bool,
    /// The range of running time, in milliseconds, whose units are shown.
    pub(crate) window: Option<(u64, u64)>,
    /// Trials that are always included in full.
    pub(crate) marked_trials: BTreeSet<u32>,
}

impl Viewport {
    /// The trials whose curves are included. `ranking` lists all trials, best first.
    pub(super) fn trials_with_curves(&self, ranking: &[u32]) -> BTreeSet<u32> {
        if !self.downsample || ranking.len() <= TRIALS_MAX {
            return ranking.iter().copied().collect();
        }
        let (best, others) = ranking.split_at(TRIALS_MAX / 2);
        let sample =
            (0..TRIALS_MAX / 2).map(|index| others[index * others.len() / (TRIALS_MAX / 2)]);
        best.iter().copied().chain(sample).chain(self.marked_trials.iter().copied()).collect()
    }

    /// Keeps the units to show. If there are too many, each slot's time is split into buckets, and
    /// only the longest unit that starts in each is kept. Returns the number of buckets per slot,
    /// or 0 if none were needed.
    pub(super) fn downsample_units(
        &self,
        units: &mut Vec<&CommittedUnit>,
        slots: &[SlotId],
        timeline: &Timeline,
    ) -> usize {
        if !self.downsample || units.len() <= UNITS_MAX {
            return 0;
        }
        let end = |unit: &CommittedUnit| timeline.time.at(unit.started) + unit.millis;
        let (from, to) = self.window.unwrap_or((0, timeline.end_millis));
        let is_marked = |unit: &CommittedUnit| self.marked_trials.contains(&unit.unit.trial.0);
        let is_in_view =
            |unit: &CommittedUnit| timeline.time.at(unit.started) <= to && end(unit) >= from;
        units.retain(|unit| is_marked(unit) || is_in_view(unit));
        if units.len() <= UNITS_MAX {
            return 0;
        }
        let buckets = (UNITS_MAX / slots.len().max(1)).max(1);
        let width = to.saturating_sub(from) / buckets as u64 + 1;
        let bucket_of = |unit: &CommittedUnit| {
            let at = timeline.time.at(unit.started).saturating_sub(from) / width;
            slots.binary_search(&unit.slot).unwrap_or(0) * buckets + (at as usize).min(buckets - 1)
        };
        let mut longest = vec![None; buckets * slots.len().max(1)];
        for unit in units.iter() {
            let max_millis = &mut longest[bucket_of(unit)];
            *max_millis = Some(unit.millis).max(*max_millis);
        }
        // Ties go to the first unit.
        units.retain(|unit| {
            let is_first =
                longest[bucket_of(unit)].take_if(|max_millis| *max_millis == unit.millis).is_some();
            is_first || is_marked(unit)
        });
        buckets
    }
}
