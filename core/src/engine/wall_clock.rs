//! `budget.wall_clock`: it stands still while no node can train, and keeps running when a unit
//! outlives its leader.

use super::{Engine, UnitAttempt};
use crate::ids::{SlotId, Timestamp};
use crate::study::Phase;
use std::collections::BTreeMap;

/// A shorter outage counts as running time, and is not worth a record.
const OUTAGE_MILLIS_MIN: u64 = 1_000;

/// What the engine knows about running time beyond the study's records.
#[derive(Debug, Default)]
pub(super) struct WallClock {
    /// Since when no node can train, or the last record of this outage.
    outage_since: Option<Timestamp>,
    /// When units of earlier leaders started, according to their nodes.
    inherited: BTreeMap<SlotId, (UnitAttempt, Timestamp)>,
    /// The earliest start of an adopted unit.
    busy_since: Option<Timestamp>,
}

impl WallClock {
    /// A new leader knows no node yet.
    pub(super) fn new(now: Timestamp) -> Self {
        Self { outage_since: Some(now), ..Self::default() }
    }
}

impl Engine {
    /// Notes for how long a node has been running a unit. Call it before the unit is adopted.
    pub(crate) fn note_elapsed(&mut self, attempt: UnitAttempt, millis: u64, now: Timestamp) {
        if self.attempts.is_inherited(&attempt) {
            let started = Timestamp(now.0.saturating_sub(millis));
            self.wall_clock.inherited.insert(attempt.slot, (attempt, started));
        }
    }

    /// Gives an adopted unit its true start time, so that its time limits do not restart.
    pub(super) fn backdate(&mut self, attempt: &UnitAttempt) {
        let clock = &mut self.wall_clock;
        if let Some(&(known, started)) = clock.inherited.get(&attempt.slot)
            && known == *attempt
        {
            self.running.backdate(attempt.slot, started);
            clock.busy_since = Some(clock.busy_since.map_or(started, |since| since.min(started)));
        }
    }

    /// Notes the start and the end of an outage.
    pub(super) fn watch_outage(&mut self) {
        let has_nodes = self.slots_held() > 0 || self.view.nodes().any(|(_, node)| node.is_open());
        if has_nodes && !self.study.awaits_upgrade() {
            self.discount_outage();
            self.wall_clock.outage_since = None;
        } else {
            self.wall_clock.outage_since.get_or_insert(self.now);
        }
    }

    /// Restarts the study's clock during an outage, so that the next record does not count it.
    pub(super) fn discount_outage(&mut self) {
        let Some(since) = self.wall_clock.outage_since else { return };
        if self.now.millis_since(since) >= OUTAGE_MILLIS_MIN
            && self.study.phase == Phase::Running
            && self.wall_clock_millis_left().is_some_and(|left| left > 0)
        {
            self.wall_clock.outage_since = Some(self.now);
            self.record_resumption();
        }
    }

    fn wall_clock_millis_left(&self) -> Option<u64> {
        let seconds = self.study.creation.spec.budget.wall_clock_seconds?;
        let WallClock { outage_since, busy_since, .. } = self.wall_clock;
        let recorded = self.study.active_millis_at(outage_since.unwrap_or(self.now));
        let bridged = busy_since.map_or(0, |since| self.study.uncounted_millis_since(since));
        Some(seconds.saturating_mul(1000).saturating_sub(recorded.saturating_add(bridged)))
    }

    /// When the wall-clock budget runs out, if the study keeps running.
    pub(super) fn wall_clock_deadline(&self) -> Option<Timestamp> {
        let left = self.wall_clock_millis_left()?;
        let is_running = left == 0 || self.wall_clock.outage_since.is_none();
        is_running.then_some(Timestamp(self.now.0.saturating_add(left)))
    }
}
