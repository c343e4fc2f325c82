//! The planner's slots: how long each will be busy, or has been idle. Tracks which idle slots must
//! search for a trial, and which have found none and sleep until something changes.

use super::rotation::IDLE_MILLIS_MIN;
use super::shortage::{IdleMark, Shortage};
use crate::deadlines::Deadlines;
use crate::ids::{NodeId, SlotId, Timestamp};
use crate::unit::UnitStep;
use std::collections::{BTreeMap, BTreeSet};

/// Caps a slot's starvation, in unit durations.
const SHORTAGE_UNITS_MAX: f64 = 2.0;

/// The timing of a running unit.
#[derive(Debug, Clone, Copy)]
struct Busy {
    since: Timestamp,
    /// How long it is expected to take, in milliseconds.
    millis: f64,
}

impl Busy {
    /// Expected time until the slot is idle again. A unit that is overdue is expected to take as
    /// long again as it is late.
    fn millis_left(&self, now: Timestamp) -> f64 {
        (self.millis - now.millis_since(self.since) as f64).abs()
    }
}

/// A slot without a unit.
#[derive(Debug)]
struct Idle {
    /// Since when it counts as idle; backdated if it has recently been starved.
    since: Timestamp,
    mark: IdleMark,
    /// The steps under which it is listed in `waiting`.
    steps: Vec<UnitStep>,
}

/// All slots of nodes that take units, and those that still run one.
#[derive(Debug, Default)]
pub(super) struct Slots {
    busy: BTreeMap<SlotId, Busy>,
    idle: BTreeMap<SlotId, Idle>,
    /// Idle slots that must check their own node's queue.
    to_check_home: BTreeSet<SlotId>,
    /// Idle slots that must try to steal from other nodes.
    to_steal: BTreeSet<SlotId>,
    /// Idle slots that have found nothing, by the steps that their nodes hold, longest idle first.
    waiting: BTreeMap<UnitStep, BTreeSet<(Timestamp, SlotId)>>,
    /// When slots will have been idle for long enough to steal a trial.
    idle_timeouts: Deadlines<SlotId>,
    shortage: Shortage,
}

fn slots_of(node: NodeId) -> std::ops::RangeInclusive<SlotId> {
    SlotId { node, index: 0 }..=SlotId { node, index: u32::MAX }
}

impl Slots {
    /// Marks a slot as busy for an expected `millis`. Returns the steps that it was waiting for.
    pub(super) fn occupy(&mut self, slot: SlotId, millis: f64, now: Timestamp) -> Vec<UnitStep> {
        self.busy.insert(slot, Busy { since: now, millis });
        let Some(idle) = self.close(slot) else { return Vec::new() };
        let millis_max = SHORTAGE_UNITS_MAX * millis.max(IDLE_MILLIS_MIN);
        self.shortage.end_idle(slot, idle.mark, now, millis_max);
        idle.steps
    }

    /// Marks a slot as no longer busy. It counts as idle from `since`, which is `None` if it takes
    /// no units.
    pub(super) fn release(&mut self, slot: SlotId, since: Option<Timestamp>, now: Timestamp) {
        self.busy.remove(&slot);
        let Some(since) = since.filter(|_| !self.idle.contains_key(&slot)) else { return };
        let mark = self.shortage.start_idle(slot, now);
        let since = Timestamp(since.0.saturating_sub(mark.millis as u64));
        self.idle.insert(slot, Idle { since, mark, steps: Vec::new() });
        self.to_check_home.insert(slot);
    }

    /// Forgets an idle slot.
    fn close(&mut self, slot: SlotId) -> Option<Idle> {
        let idle = self.idle.remove(&slot)?;
        self.to_check_home.remove(&slot);
        self.to_steal.remove(&slot);
        self.idle_timeouts.remove(&slot);
        self.unlist(slot, idle.since, &idle.steps);
        Some(idle)
    }

    fn unlist(&mut self, slot: SlotId, since: Timestamp, steps: &[UnitStep]) {
        for step in steps {
            if let Some(waiting) = self.waiting.get_mut(step) {
                waiting.remove(&(since, slot));
                if waiting.is_empty() {
                    self.waiting.remove(step);
                }
            }
        }
    }

    /// Sets a node's number of usable slots. Its data may have changed too.
    pub(super) fn open(&mut self, node: NodeId, slots: u32, since: Timestamp, now: Timestamp) {
        let idle_slots: Vec<SlotId> =
            self.idle.range(slots_of(node)).map(|(slot, _)| *slot).collect();
        for slot in idle_slots {
            if slot.index >= slots {
                self.close(slot);
            } else {
                self.reset_search(slot);
            }
        }
        for slot in (0..slots).map(|index| SlotId { node, index }) {
            if !self.busy.contains_key(&slot) {
                self.release(slot, Some(since), now);
            }
        }
    }

    /// Makes an idle slot search again from the start.
    fn reset_search(&mut self, slot: SlotId) {
        let Some(idle) = self.idle.get_mut(&slot) else { return };
        let since = idle.since;
        let steps = std::mem::take(&mut idle.steps);
        self.unlist(slot, since, &steps);
        self.idle_timeouts.remove(&slot);
        self.to_steal.remove(&slot);
        self.to_check_home.insert(slot);
    }

    /// Treats all idle slots as if they had just become idle.
    pub(super) fn restart(&mut self, now: Timestamp) {
        self.shortage.clear();
        let idle: Vec<SlotId> = self.idle.keys().copied().collect();
        for slot in idle {
            self.close(slot);
            self.release(slot, Some(now), now);
        }
    }

    /// Makes one more idle slot of `node` check its queue. Returns false if there is none.
    pub(super) fn wake_on_node(&mut self, node: NodeId) -> bool {
        let mut idle = self.idle.range(slots_of(node)).map(|(slot, _)| *slot);
        let other = idle.find(|slot| !self.to_check_home.contains(slot));
        if let Some(slot) = other {
            self.reset_search(slot);
        }
        other.is_some()
    }

    /// Wakes the longest-idle slot that could run `step`.
    pub(super) fn wake_for_step(&mut self, step: UnitStep) {
        let longest = self.waiting.get(&step).and_then(|waiting| waiting.first());
        if let Some((_, slot)) = longest.copied() {
            self.idle_timeouts.remove(&slot);
            self.to_steal.insert(slot);
        }
    }

    /// Makes a slot try to steal, because its own node's queue has nothing for it.
    pub(super) fn mark_to_steal(&mut self, slot: SlotId) {
        self.to_steal.insert(slot);
    }

    /// Wakes the slots whose idle timeout has expired. With `all`, used when studies compete, wakes
    /// every slot that has a timeout.
    pub(super) fn wake(&mut self, now: Timestamp, all: bool) {
        let until = if all { Timestamp(u64::MAX) } else { now };
        while let Some(slot) = self.idle_timeouts.pop_due(until) {
            self.to_steal.insert(slot);
        }
    }

    pub(super) fn pop_to_check_home(&mut self) -> Option<SlotId> {
        self.to_check_home.pop_first()
    }

    pub(super) fn pop_to_steal(&mut self) -> Option<SlotId> {
        self.to_steal.pop_first()
    }

    /// Puts an idle slot that has found nothing to sleep until `until`, or until one of `steps` is
    /// in demand.
    pub(super) fn wait(
        &mut self,
        slot: SlotId,
        until: Option<Timestamp>,
        steps: impl Iterator<Item = UnitStep>,
    ) {
        let Some(idle) = self.idle.get_mut(&slot) else { return };
        if idle.steps.is_empty() {
            idle.steps.extend(steps);
            for step in &idle.steps {
                self.waiting.entry(*step).or_default().insert((idle.since, slot));
            }
        }
        if let Some(until) = until {
            self.idle_timeouts.set(slot, until);
        }
    }

    pub(super) fn note_waiting(&mut self, waiting: bool, now: Timestamp) {
        self.shortage.note_waiting(waiting, now);
    }

    pub(super) fn wake_at(&self) -> Option<Timestamp> {
        self.idle_timeouts.next()
    }

    /// Since when an idle slot counts as idle.
    pub(super) fn idle_since(&self, slot: SlotId) -> Option<Timestamp> {
        self.idle.get(&slot).map(|idle| idle.since)
    }

    /// The first idle slot of a node.
    pub(super) fn first_idle(&self, node: NodeId) -> Option<SlotId> {
        self.idle.range(slots_of(node)).next().map(|(slot, _)| *slot)
    }

    pub(super) fn idle_at(&self, node: NodeId) -> usize {
        self.idle.range(slots_of(node)).count()
    }

    pub(super) fn busy_len(&self) -> usize {
        self.busy.len()
    }

    /// Expected work of the units that a node runs.
    pub(super) fn millis_left(&self, node: NodeId, now: Timestamp) -> f64 {
        self.busy.range(slots_of(node)).map(|(_, busy)| busy.millis_left(now)).sum()
    }
}
