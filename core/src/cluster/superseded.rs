//! Finds the journal records that compaction may drop: those of removed studies, overwritten
//! values, and entries evicted from the event log. Folding the journal without them gives the same
//! [`Catalog`](super::Catalog).

use super::diary;
use super::record::{ClusterRecord, StudyId};
use crate::ids::{NodeId, Seq};
use crate::record::Record;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The number of obsolete records at which compaction is worthwhile.
const USELESS_MAX: u64 = 256;

/// A key of which only the newest record matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Name(NodeId),
    Placement(StudyId),
    Priority(StudyId),
    Wanted(StudyId),
    Label(StudyId),
    Told(StudyId),
    /// The removal of the study with the highest id. Without it, that id would be reused.
    Removal,
}

/// A set of record numbers, as sorted, non-adjacent ranges.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Numbers(Vec<Range<u64>>);

impl Numbers {
    fn add(&mut self, range: Range<u64>) {
        let first = self.0.partition_point(|known| known.end < range.start);
        let after = self.0.partition_point(|known| known.start <= range.end);
        // Merge the ranges that it overlaps or touches.
        let touched = &self.0[first..after];
        let start = touched.first().map_or(range.start, |it| it.start.min(range.start));
        let end = touched.last().map_or(range.end, |it| it.end.max(range.end));
        self.0.splice(first..after, std::iter::once(start..end));
    }

    fn count(&self) -> u64 {
        self.0.iter().map(|range| range.end - range.start).sum()
    }
}

/// Tracks which records are obsolete, by observing every record of the journal.
#[derive(Debug, Clone, Default)]
pub struct Superseded {
    studies: BTreeMap<StudyId, Numbers>,
    newest: BTreeMap<Subject, u64>,
    diary: VecDeque<u64>,
    highest: Option<StudyId>,
    useless: Numbers,
}

impl Superseded {
    /// Observes the next record.
    pub fn note(&mut self, Seq(number): Seq, record: &ClusterRecord) {
        match record {
            // These are few, and all of them stay relevant.
            ClusterRecord::Founded { .. }
            | ClusterRecord::MembersOrdered(_)
            | ClusterRecord::UserSet { .. } => {}
            ClusterRecord::NodeNamed { node, .. } => self.renew(Subject::Name(*node), number),
            ClusterRecord::Study { study, entry } => {
                if matches!(entry.record, Record::StudyCreated(_)) {
                    self.highest = self.highest.max(Some(*study));
                    self.drop_newest(Subject::Removal);
                }
                self.studies.entry(*study).or_default().add(number..number + 1);
            }
            ClusterRecord::Placed { study, .. } => self.renew(Subject::Placement(*study), number),
            ClusterRecord::Prioritised { study, .. } => {
                self.renew(Subject::Priority(*study), number);
            }
            ClusterRecord::Wanted { study, .. } => self.renew(Subject::Wanted(*study), number),
            ClusterRecord::Labelled { study, .. } => self.renew(Subject::Label(*study), number),
            ClusterRecord::Told { study, .. } => self.renew(Subject::Told(*study), number),
            ClusterRecord::Removed { study } => self.remove(*study, number),
            ClusterRecord::Noted(_) => {
                self.diary.push_back(number);
                if self.diary.len() > diary::ENTRIES_MAX {
                    if let Some(old) = self.diary.pop_front() {
                        self.waste(old);
                    }
                }
            }
        }
    }

    fn remove(&mut self, study: StudyId, number: u64) {
        let records = self.studies.remove(&study).unwrap_or_default();
        for range in records.0 {
            self.useless.add(range);
        }
        let subjects =
            [Subject::Placement, Subject::Priority, Subject::Wanted, Subject::Label, Subject::Told];
        for subject in subjects {
            self.drop_newest(subject(study));
        }
        if Some(study) >= self.highest {
            self.highest = Some(study);
            self.renew(Subject::Removal, number);
        } else {
            self.waste(number);
        }
    }

    fn renew(&mut self, subject: Subject, number: u64) {
        self.drop_newest(subject);
        self.newest.insert(subject, number);
    }

    fn drop_newest(&mut self, subject: Subject) {
        if let Some(old) = self.newest.remove(&subject) {
            self.waste(old);
        }
    }

    fn waste(&mut self, number: u64) {
        self.useless.add(number..number + 1);
    }

    /// Takes the numbers of the records to drop, if there are enough of them. They are not returned
    /// again.
    pub fn take_due(&mut self) -> Option<Vec<Range<u64>>> {
        let due = self.useless.count() >= USELESS_MAX;
        due.then(|| std::mem::take(&mut self.useless).0)
    }

    /// Puts back records that could not be dropped.
    pub fn give_back(&mut self, ranges: Vec<Range<u64>>) {
        for range in ranges {
            self.useless.add(range);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::label::Label;
    use crate::cluster::{Catalog, Wanted};
    use crate::ids::Moment;
    use crate::testing::{creation, journal};

    #[test]
    fn numbers_that_touch_become_one_range() {
        let mut numbers = Numbers::default();
        for range in [5..6, 1..2, 9..12, 2..3, 6..7, 20..21, 3..5] {
            numbers.add(range);
        }
        assert_eq!(numbers.0, [1..7, 9..12, 20..21]);
        numbers.add(0..30);
        assert!(numbers.0.iter().eq(&Some(0..30)), "{numbers:?}");
        assert_eq!(numbers.count(), 30);
    }

    /// The records of one study, optionally ending with its removal.
    fn life(study: StudyId, removed: bool) -> Vec<ClusterRecord> {
        let entry = journal(creation(1, 1, 2), vec![]).remove(0);
        let mut records = vec![
            ClusterRecord::Study { study, entry },
            ClusterRecord::Placed { study, placement: vec![vec![NodeId(1)]] },
            ClusterRecord::Placed { study, placement: vec![vec![NodeId(2)]] },
            ClusterRecord::NodeNamed { node: NodeId(1), name: format!("{study}"), at: Moment(0) },
            ClusterRecord::Prioritised { study, priority: 20 },
            ClusterRecord::Wanted { study, wanted: Wanted::Paused },
            ClusterRecord::Labelled { study, label: Label::default() },
            ClusterRecord::Told { study, records: 1 },
        ];
        records.extend(removed.then_some(ClusterRecord::Removed { study }));
        records
    }

    fn folded<'a>(records: impl Iterator<Item = &'a ClusterRecord>) -> Catalog {
        let mut catalog = Catalog::default();
        for record in records {
            catalog.apply(record).unwrap();
        }
        catalog
    }

    #[test]
    fn without_useless_records_the_journal_tells_the_same_and_stays_small() {
        // The last study is removed, stays, or stays before one that is removed.
        for kept in [vec![7], vec![7, 599], vec![7, 598], vec![]] {
            let lives = (0..600).map(|id| life(StudyId(id), !kept.contains(&id)));
            let all: Vec<ClusterRecord> = lives.flatten().collect();
            let mut superseded = Superseded::default();
            let mut there: Vec<bool> = vec![true; all.len()];
            for (number, record) in all.iter().enumerate() {
                superseded.note(Seq(number as u64), record);
                for range in superseded.take_due().into_iter().flatten() {
                    there[range.start as usize..range.end as usize].fill(false);
                }
            }
            let left = all.iter().zip(&there).filter(|(_, there)| **there).map(|(it, _)| it);
            assert_eq!(folded(left.clone()), folded(all.iter()), "{kept:?}");
            assert!(left.count() < USELESS_MAX as usize + 20, "{kept:?}");
        }
    }

    #[test]
    fn what_could_not_be_removed_is_told_again() {
        let mut superseded = Superseded::default();
        let name = |name: u64| {
            let node = NodeId(1);
            let name = name.to_string();
            let at = Moment(0);
            ClusterRecord::NodeNamed { node, name, at }
        };
        for number in 0..=USELESS_MAX {
            superseded.note(Seq(number), &name(number));
        }
        let due = superseded.take_due().unwrap();
        assert!(due.iter().eq(&Some(0..USELESS_MAX)), "{due:?}");
        assert_eq!(superseded.take_due(), None);
        superseded.give_back(due.clone());
        assert_eq!(superseded.take_due(), Some(due));
    }
}
