//! Tracks starved slots: how long each has recently been idle while trials waited for other nodes.
//! The total decays slowly, so that a slot whose node holds less than its share of the data does
//! not idle for a whole unit before each trial that it steals.

use crate::ids::{SlotId, Timestamp};
use std::collections::BTreeMap;

/// The decay per elapsed millisecond: more than the idle share of equal trials on equal nodes, and
/// about that of a starved slot.
const DECAY_RATE: f64 = 0.03;

/// The starvation time of slots, as of when they last became busy.
#[derive(Debug, Default)]
pub(super) struct Shortage {
    /// Starvation in milliseconds, and when it was measured.
    slots: BTreeMap<SlotId, (f64, Timestamp)>,
    /// The total milliseconds in which trials were waiting, excluding the current period, which
    /// started at `since`.
    waited: u64,
    since: Option<Timestamp>,
}

/// A snapshot from when a slot became idle.
#[derive(Debug, Clone, Copy)]
pub(super) struct IdleMark {
    /// Its starvation at that time.
    pub(super) millis: f64,
    at: Timestamp,
    waited: u64,
}

impl Shortage {
    /// Notes whether any trial is waiting from now on.
    pub(super) fn note_waiting(&mut self, waiting: bool, now: Timestamp) {
        if waiting != self.since.is_some() {
            self.waited = self.waited_by(now);
            self.since = waiting.then_some(now);
        }
    }

    fn waited_by(&self, now: Timestamp) -> u64 {
        self.waited + self.since.map_or(0, |since| now.millis_since(since))
    }

    /// Notes that a slot has become idle.
    pub(super) fn start_idle(&mut self, slot: SlotId, now: Timestamp) -> IdleMark {
        let previous = self.slots.remove(&slot);
        let remaining = previous.map_or(0.0, |(millis, at)| millis - decay(at, now));
        IdleMark { millis: remaining.max(0.0), at: now, waited: self.waited_by(now) }
    }

    /// Notes that a slot is busy again. Its starvation is capped at `millis_max`.
    pub(super) fn end_idle(
        &mut self,
        slot: SlotId,
        mark: IdleMark,
        now: Timestamp,
        millis_max: f64,
    ) {
        let gained = (self.waited_by(now) - mark.waited) as f64;
        let millis = mark.millis + gained - decay(mark.at, now);
        if millis > 0.0 {
            self.slots.insert(slot, (millis.min(millis_max), now));
        }
    }

    pub(super) fn clear(&mut self) {
        self.slots.clear();
    }
}

fn decay(from: Timestamp, to: Timestamp) -> f64 {
    DECAY_RATE * to.millis_since(from) as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::slot;

    #[test]
    fn only_time_with_waiting_trials_counts_and_it_decays_slowly() {
        let mut shortage = Shortage::default();
        let slot = slot(1, 0);
        let mark = shortage.start_idle(slot, Timestamp(0));
        shortage.note_waiting(true, Timestamp(400));
        shortage.note_waiting(true, Timestamp(700));
        shortage.note_waiting(false, Timestamp(900));
        shortage.end_idle(slot, mark, Timestamp(1_000), 2_000.0);
        assert_eq!(shortage.start_idle(slot, Timestamp(2_000)).millis, 500.0 - 30.0 - 30.0);
        assert_eq!(shortage.start_idle(slot, Timestamp(2_000)).millis, 0.0, "it was told");
    }

    #[test]
    fn starvation_is_capped() {
        let mut shortage = Shortage::default();
        let slot = slot(1, 0);
        shortage.note_waiting(true, Timestamp(0));
        let mark = shortage.start_idle(slot, Timestamp(0));
        shortage.end_idle(slot, mark, Timestamp(1_000_000), 200.0);
        assert_eq!(shortage.start_idle(slot, Timestamp(1_000_000)).millis, 200.0);
    }
}
