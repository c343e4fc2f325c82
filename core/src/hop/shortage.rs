//! Tracks starved slots: how long each has recently been idle while trials waited for other nodes.
//! The total decays slowly, so that a slot whose node holds less than its share of the data does
//! not idle for a whole unit before each trial that it steals.

use crate::ids::{Moment, SlotId};
use std::collections::BTreeMap;

/// The decay per elapsed millisecond: more than the idle share of equal trials on equal nodes, and
/// about that of a starved slot.
const FORGOTTEN: f64 = 0.03;

/// The starvation time of slots, as of when they last became busy.
#[derive(Debug, Default)]
pub(super) struct Shortage {
    /// Starvation in milliseconds, and when it was measured.
    slots: BTreeMap<SlotId, (f64, Moment)>,
    /// The total milliseconds in which trials were waiting, excluding the current period, which
    /// started at `since`.
    waited: u64,
    since: Option<Moment>,
}

/// A snapshot from when a slot became idle.
#[derive(Debug, Clone, Copy)]
pub(super) struct Mark {
    /// Its starvation at that time.
    pub(super) millis: f64,
    at: Moment,
    waited: u64,
}

impl Shortage {
    /// Notes whether any trial is waiting from now on.
    pub(super) fn note_waiting(&mut self, waiting: bool, now: Moment) {
        if waiting != self.since.is_some() {
            self.waited = self.waited_by(now);
            self.since = waiting.then_some(now);
        }
    }

    fn waited_by(&self, now: Moment) -> u64 {
        self.waited + self.since.map_or(0, |since| now.millis_since(since))
    }

    /// Notes that a slot has become idle.
    pub(super) fn begin(&mut self, slot: SlotId, now: Moment) -> Mark {
        let known = self.slots.remove(&slot);
        let left = known.map_or(0.0, |(millis, at)| millis - forgotten(at, now));
        Mark { millis: left.max(0.0), at: now, waited: self.waited_by(now) }
    }

    /// Notes that a slot is busy again. Its starvation is capped at `millis_max`.
    pub(super) fn end(&mut self, slot: SlotId, mark: Mark, now: Moment, millis_max: f64) {
        let gained = (self.waited_by(now) - mark.waited) as f64;
        let millis = mark.millis + gained - forgotten(mark.at, now);
        if millis > 0.0 {
            self.slots.insert(slot, (millis.min(millis_max), now));
        }
    }

    pub(super) fn clear(&mut self) {
        self.slots.clear();
    }
}

fn forgotten(from: Moment, to: Moment) -> f64 {
    FORGOTTEN * to.millis_since(from) as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::slot;

    #[test]
    fn only_time_in_which_trials_waited_counts_and_it_is_forgotten_slowly() {
        let mut shortage = Shortage::default();
        let slot = slot(1, 0);
        let mark = shortage.begin(slot, Moment(0));
        shortage.note_waiting(true, Moment(400));
        shortage.note_waiting(true, Moment(700));
        shortage.note_waiting(false, Moment(900));
        shortage.end(slot, mark, Moment(1_000), 2_000.0);
        assert_eq!(shortage.begin(slot, Moment(2_000)).millis, 500.0 - 30.0 - 30.0);
        assert_eq!(shortage.begin(slot, Moment(2_000)).millis, 0.0, "it was told");
    }

    #[test]
    fn a_slot_is_not_short_of_more_than_it_could_have_done() {
        let mut shortage = Shortage::default();
        let slot = slot(1, 0);
        shortage.note_waiting(true, Moment(0));
        let mark = shortage.begin(slot, Moment(0));
        shortage.end(slot, mark, Moment(1_000_000), 200.0);
        assert_eq!(shortage.begin(slot, Moment(1_000_000)).millis, 200.0);
    }
}
