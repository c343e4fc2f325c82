//! A study's running time, derived from the timestamps of its records.

use super::{Phase, Study};
use crate::ids::Timestamp;
use crate::record::{Conclusion, JournalEntry, Record};

/// How many changes of leader are remembered.
const GAPS_MAX: usize = 16;

impl Study {
    /// Running time at `now`.
    pub(crate) fn active_millis_at(&self, now: Timestamp) -> u64 {
        let since = self.clock.map_or(0, |last| now.millis_since(last));
        self.active_millis.saturating_add(since)
    }

    /// The time since `started` that was not counted because the leader changed. If a unit has run
    /// since then, the study was not interrupted.
    pub(crate) fn uncounted_millis_since(&self, started: Timestamp) -> u64 {
        let overlaps = self.gaps.iter().map(|(from, to)| to.millis_since(started.max(*from)));
        overlaps.fold(0, u64::saturating_add)
    }

    /// Adds the time since the last record, unless an interruption or a pause lies between.
    pub(super) fn advance_clock(&mut self, entry: &JournalEntry) {
        match (&entry.record, self.clock) {
            (Record::TermBegan { .. }, Some(last)) if last < entry.at => {
                if self.gaps.len() >= GAPS_MAX {
                    self.gaps.remove(0);
                }
                self.gaps.push((last, entry.at));
            }
            (Record::TermBegan { .. } | Record::StudyResumed, _) => {}
            _ => self.active_millis = self.active_millis_at(entry.at),
        }
        if let Record::UnitCommitted(commit) = &entry.record
            && commit.fence.term < self.term
        {
            let bridged = self.uncounted_millis_since(commit.started);
            self.active_millis = self.active_millis.saturating_add(bridged);
            self.gaps.retain_mut(|(from, to)| {
                *to = commit.started.min(*to);
                from < to
            });
        }
        if let Record::StudyEnded { cause: Conclusion::WallClockSpent } = &entry.record {
            // A unit that bridged a change of leader may have been stopped without a record.
            let seconds = self.creation.spec.budget.wall_clock_seconds.unwrap_or(0);
            self.active_millis = self.active_millis.max(seconds.saturating_mul(1000));
        }
        self.clock = (self.phase == Phase::Running).then_some(entry.at);
    }
}
