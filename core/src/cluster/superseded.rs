//! Finds the journal records that compaction may drop: those of removed studies, overwritten
//! values, and entries evicted from the event log. Folding the journal without them gives the same
//! [`Catalog`](super::Catalog).

use super::event_log;
use super::record::{ClusterRecord, StudyId};
use crate::ids::{NodeId, Seq};
use crate::record::Record;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The number of obsolete records at which compaction is worthwhile.
const COMPACTION_THRESHOLD: u64 = 256;

/// A key of which only the newest record matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RecordKey {
    Name(NodeId),
    Placement(StudyId),
    Priority(StudyId),
    DesiredState(StudyId),
    Label(StudyId),
    Notification(StudyId),
    /// The removal of the study with the highest id. Without it, that id would be reused.
    Removal,
}

/// A set of record numbers, as sorted, non-adjacent ranges.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct RangeSet(Vec<Range<u64>>);

impl RangeSet {
    fn add(&mut self, range: Range<u64>) {
        let first = self.0.partition_point(|known| known.end < range.start);
        let after = self.0.partition_point(|known| known.start <= range.end);
        // Merge the ranges that it overlaps or touches.
        let touched = &self.0[first..after];
        let start = touched.first().map_or(range.start, |first| first.start.min(range.start));
        let end = touched.last().map_or(range.end, |last| last.end.max(range.end));
        self.0.splice(first..after, std::iter::once(start..end));
    }

    fn count(&self) -> u64 {
        self.0.iter().map(|range| range.end - range.start).sum()
    }
}

/// Tracks which records are obsolete, by observing every record of the journal.
#[derive(Debug, Clone, Default)]
pub struct Superseded {
    studies: BTreeMap<StudyId, RangeSet>,
    newest: BTreeMap<RecordKey, u64>,
    event_log: VecDeque<u64>,
    highest: Option<StudyId>,
    obsolete: RangeSet,
}

impl Superseded {
    /// Observes the next record.
    pub fn observe(&mut self, Seq(number): Seq, record: &ClusterRecord) {
        match record {
            // These are few, and all of them stay relevant.
            ClusterRecord::Bootstrapped { .. }
            | ClusterRecord::MembersOrdered(_)
            | ClusterRecord::UserSet { .. } => {}
            ClusterRecord::NodeNamed { node, .. } => self.supersede(RecordKey::Name(*node), number),
            ClusterRecord::Study { study, entry } => {
                if matches!(entry.record, Record::StudyCreated(_)) {
                    self.highest = self.highest.max(Some(*study));
                    self.drop_newest(RecordKey::Removal);
                }
                self.studies.entry(*study).or_default().add(number..number + 1);
            }
            ClusterRecord::Placed { study, .. } => {
                self.supersede(RecordKey::Placement(*study), number)
            }
            ClusterRecord::Prioritised { study, .. } => {
                self.supersede(RecordKey::Priority(*study), number);
            }
            ClusterRecord::StateRequested { study, .. } => {
                self.supersede(RecordKey::DesiredState(*study), number)
            }
            ClusterRecord::Labelled { study, .. } => {
                self.supersede(RecordKey::Label(*study), number)
            }
            ClusterRecord::Notified { study, .. } => {
                self.supersede(RecordKey::Notification(*study), number)
            }
            ClusterRecord::Removed { study } => self.remove(*study, number),
            ClusterRecord::Logged(_) => {
                self.event_log.push_back(number);
                if self.event_log.len() > event_log::ENTRIES_MAX
                    && let Some(old) = self.event_log.pop_front()
                {
                    self.mark_obsolete(old);
                }
            }
        }
    }

    fn remove(&mut self, study: StudyId, number: u64) {
        let records = self.studies.remove(&study).unwrap_or_default();
        for range in records.0 {
            self.obsolete.add(range);
        }
        let keys = [
            RecordKey::Placement,
            RecordKey::Priority,
            RecordKey::DesiredState,
            RecordKey::Label,
            RecordKey::Notification,
        ];
        for key in keys {
            self.drop_newest(key(study));
        }
        if Some(study) >= self.highest {
            self.highest = Some(study);
            self.supersede(RecordKey::Removal, number);
        } else {
            self.mark_obsolete(number);
        }
    }

    fn supersede(&mut self, key: RecordKey, number: u64) {
        self.drop_newest(key);
        self.newest.insert(key, number);
    }

    fn drop_newest(&mut self, key: RecordKey) {
        if let Some(old) = self.newest.remove(&key) {
            self.mark_obsolete(old);
        }
    }

    fn mark_obsolete(&mut self, number: u64) {
        self.obsolete.add(number..number + 1);
    }

    /// Takes the numbers of the records to drop, if there are enough of them. They are not returned
    /// again.
    pub fn take_due(&mut self) -> Option<Vec<Range<u64>>> {
        let due = self.obsolete.count() >= COMPACTION_THRESHOLD;
        due.then(|| std::mem::take(&mut self.obsolete).0)
    }

    /// Puts back records that could not be dropped.
    pub fn give_back(&mut self, ranges: Vec<Range<u64>>) {
        for range in ranges {
            self.obsolete.add(range);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::label::Label;
    use crate::cluster::{Catalog, DesiredState};
    use crate::ids::Timestamp;
    use crate::testing::{creation, journal};

    #[test]
    fn numbers_that_touch_become_one_range() {
        let mut numbers = RangeSet::default();
        for range in [5..6, 1..2, 9..12, 2..3, 6..7, 20..21, 3..5] {
            numbers.add(range);
        }
        assert_eq!(numbers.0, [1..7, 9..12, 20..21]);
        numbers.add(0..30);
        assert!(numbers.0.iter().eq(&Some(0..30)), "{numbers:?}");
        assert_eq!(numbers.count(), 30);
    }

    /// The records of one study, optionally ending with its removal.
    fn study_records(study: StudyId, removed: bool) -> Vec<ClusterRecord> {
        let entry = journal(creation(1, 1, 2), vec![]).remove(0);
        let mut records = vec![
            ClusterRecord::Study { study, entry },
            ClusterRecord::Placed { study, placement: vec![vec![NodeId(1)]] },
            ClusterRecord::Placed { study, placement: vec![vec![NodeId(2)]] },
            ClusterRecord::NodeNamed {
                node: NodeId(1),
                name: format!("{study}"),
                at: Timestamp(0),
            },
            ClusterRecord::Prioritised { study, priority: 20 },
            ClusterRecord::StateRequested { study, wanted: DesiredState::Paused },
            ClusterRecord::Labelled { study, label: Label::default() },
            ClusterRecord::Notified { study, records: 1 },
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
    fn compacted_journal_folds_to_the_same_catalog_and_stays_small() {
        // The last study is removed, stays, or stays before one that is removed.
        for kept in [vec![7], vec![7, 599], vec![7, 598], vec![]] {
            let studies = (0..600).map(|id| study_records(StudyId(id), !kept.contains(&id)));
            let all: Vec<ClusterRecord> = studies.flatten().collect();
            let mut superseded = Superseded::default();
            let mut is_kept: Vec<bool> = vec![true; all.len()];
            for (number, record) in all.iter().enumerate() {
                superseded.observe(Seq(number as u64), record);
                for range in superseded.take_due().into_iter().flatten() {
                    is_kept[range.start as usize..range.end as usize].fill(false);
                }
            }
            let left =
                all.iter().zip(&is_kept).filter(|(_, is_kept)| **is_kept).map(|(record, _)| record);
            assert_eq!(folded(left.clone()), folded(all.iter()), "{kept:?}");
            assert!(left.count() < COMPACTION_THRESHOLD as usize + 20, "{kept:?}");
        }
    }

    #[test]
    fn records_that_were_put_back_are_due_again() {
        let mut superseded = Superseded::default();
        let name = |name: u64| {
            let node = NodeId(1);
            let name = name.to_string();
            let at = Timestamp(0);
            ClusterRecord::NodeNamed { node, name, at }
        };
        for number in 0..=COMPACTION_THRESHOLD {
            superseded.observe(Seq(number), &name(number));
        }
        let due = superseded.take_due().unwrap();
        assert!(due.iter().eq(&Some(0..COMPACTION_THRESHOLD)), "{due:?}");
        assert_eq!(superseded.take_due(), None);
        superseded.give_back(due.clone());
        assert_eq!(superseded.take_due(), Some(due));
    }
}
