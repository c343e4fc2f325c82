//! The running time of a study: the leader's clock minus the time in which nothing ran. Like
//! `Study::active_millis`, but for any timestamp.

use wallaby_core::ids::Moment;
use wallaby_core::record::{Entry, Record};

/// A period of uninterrupted running.
struct Stretch {
    from: Moment,
    to: Moment,
    /// Running time at `from`, in milliseconds.
    before: u64,
}

/// Maps timestamps to running time.
#[derive(Default)]
pub(super) struct RunningTime {
    stretches: Vec<Stretch>,
    paused: bool,
}

impl RunningTime {
    /// Applies the next journal entry.
    pub(super) fn add(&mut self, Entry { at, record }: &Entry) {
        let fresh = matches!(record, Record::TermBegan { .. } | Record::StudyResumed);
        match self.stretches.last_mut() {
            Some(stretch) if !fresh && !self.paused => stretch.to = stretch.to.max(*at),
            last => {
                let before = last.map_or(0, |last| last.before + last.to.millis_since(last.from));
                self.stretches.push(Stretch { from: *at, to: *at, before });
            }
        }
        self.paused = match record {
            Record::StudyPaused { .. } => true,
            Record::StudyResumed => false,
            _ => self.paused,
        };
    }

    /// Running time at `moment`, in milliseconds. It stands still during an interruption.
    pub(super) fn at(&self, moment: Moment) -> u64 {
        let after = self.stretches.partition_point(|stretch| stretch.from <= moment);
        let Some(stretch) = after.checked_sub(1).and_then(|at| self.stretches.get(at)) else {
            return 0;
        };
        stretch.before + moment.min(stretch.to).millis_since(stretch.from)
    }

    /// Running time at which the study was interrupted, in milliseconds.
    pub(super) fn interruptions(&self) -> Vec<u64> {
        let mut places: Vec<u64> =
            self.stretches.iter().map(|it| it.before).filter(|before| *before > 0).collect();
        places.dedup();
        places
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
            time.add(&Entry { at: Moment(at), record });
        }
        time
    }

    fn term(term: u64) -> Record {
        Record::TermBegan { term: Term(term), numerics: Digest::of(b"numerics") }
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
        assert_eq!([1000, 1040, 5000, 9000, 9010].map(|at| time.at(Moment(at))), [0, 0, 0, 0, 10]);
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
            [1020, 1050, 6000, 7000, 7030].map(|at| time.at(Moment(at))),
            [20, 50, 50, 50, 80]
        );
        assert_eq!(time.interruptions(), [50]);
    }

    #[test]
    fn a_moment_before_the_journal_is_its_beginning() {
        assert_eq!(time_of([(1000, term(1))]).at(Moment(3)), 0);
        assert_eq!(time_of([]).at(Moment(3)), 0);
    }
}
