//! The running time of a study: the leader's clock minus the time in which nothing ran. Like
//! `Study::active_millis`, but for any timestamp.

use wallaby_core::ids::Timestamp;
use wallaby_core::record::{JournalEntry, Record};

/// A period of uninterrupted running.
struct ActiveInterval {
    from: Timestamp,
    to: Timestamp,
    /// Running time at `from`, in milliseconds.
    elapsed_before: u64,
}

/// Maps timestamps to running time.
#[derive(Default)]
pub(super) struct RunningTime {
    intervals: Vec<ActiveInterval>,
    paused: bool,
}

impl RunningTime {
    /// Applies the next journal entry.
    pub(super) fn add(&mut self, JournalEntry { at, record }: &JournalEntry) {
        let is_restart = matches!(record, Record::TermBegan { .. } | Record::StudyResumed);
        match self.intervals.last_mut() {
            Some(interval) if !is_restart && !self.paused => interval.to = interval.to.max(*at),
            last => {
                let before =
                    last.map_or(0, |last| last.elapsed_before + last.to.millis_since(last.from));
                self.intervals.push(ActiveInterval { from: *at, to: *at, elapsed_before: before });
            }
        }
        self.paused = match record {
            Record::StudyPaused { .. } => true,
            Record::StudyResumed => false,
            _ => self.paused,
        };
    }

    /// Running time at `timestamp`, in milliseconds. It stands still during an interruption.
    pub(super) fn at(&self, timestamp: Timestamp) -> u64 {
        let after = self.intervals.partition_point(|interval| interval.from <= timestamp);
        let Some(interval) = after.checked_sub(1).and_then(|index| self.intervals.get(index))
        else {
            return 0;
        };
        interval.elapsed_before + timestamp.min(interval.to).millis_since(interval.from)
    }

    /// Running time at which the study was interrupted, in milliseconds.
    pub(super) fn interruptions(&self) -> Vec<u64> {
        let mut times: Vec<u64> = self
            .intervals
            .iter()
            .map(|interval| interval.elapsed_before)
            .filter(|before| *before > 0)
            .collect();
        times.dedup();
        times
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::ids::{Digest, Term};
    use wallaby_core::record::{Conclusion, Pause};

    fn time_of<const N: usize>(records: [(u64, Record); N]) -> RunningTime {
        let mut time = RunningTime::default();
        for (at, record) in records {
            time.add(&JournalEntry { at: Timestamp(at), record });
        }
        time
    }

    fn term(term: u64) -> Record {
        Record::TermBegan { term: Term(term), numerics: Digest::of(b"numerics"), rules: None }
    }

    fn ended() -> Record {
        Record::StudyEnded { cause: Conclusion::TrialsSpent }
    }

    #[test]
    fn the_time_between_two_terms_does_not_count() {
        let time = time_of([
            (1000, term(1)),
            (1040, Record::StudyResumed),
            (9000, term(2)),
            (9010, ended()),
        ]);
        assert_eq!(
            [1000, 1040, 5000, 9000, 9010].map(|at| time.at(Timestamp(at))),
            [0, 0, 0, 0, 10]
        );
    }

    #[test]
    fn a_pause_does_not_count_and_is_an_interruption() {
        let pause = Record::StudyPaused { cause: Pause::Requested };
        let time = time_of([
            (1000, term(1)),
            (1050, pause),
            (7000, Record::StudyResumed),
            (7030, ended()),
        ]);
        assert_eq!(
            [1020, 1050, 6000, 7000, 7030].map(|at| time.at(Timestamp(at))),
            [20, 50, 50, 50, 80]
        );
        assert_eq!(time.interruptions(), [50]);
    }

    #[test]
    fn running_time_is_zero_before_the_first_entry() {
        assert_eq!(time_of([(1000, term(1))]).at(Timestamp(3)), 0);
        assert_eq!(time_of([]).at(Timestamp(3)), 0);
    }
}
