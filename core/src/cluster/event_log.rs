//! The cluster's event log for operators: nodes joining and leaving, elections, repairs, membership
//! changes and user actions. Its entries are journal records, and the newest [`ENTRIES_MAX`] are
//! kept. The coordinator decides which events are logged.

mod event_kind;

pub use event_kind::{EventKind, LeaveReason, MemberChange};

use crate::ids::{NodeId, Timestamp};
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, VecDeque};

/// How many entries are kept.
pub const ENTRIES_MAX: usize = 10_000;

/// The maximum length of each field of an [`Author`].
const AUTHOR_CHARS_MAX: usize = 100;

/// The user who made a request.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Author {
    /// `user@host`, as reported by the client.
    #[n(0)]
    pub user: String,
    /// The client's address, as seen by the node that received the request.
    #[n(1)]
    pub address: String,
}

impl Author {
    /// Truncates both fields and strips control characters, so they are safe to store and print.
    pub fn new(user: &str, address: &str) -> Self {
        let sanitise = |text: &str| {
            let printable = text.chars().filter(|character| !character.is_control());
            printable.take(AUTHOR_CHARS_MAX).collect()
        };
        Self { user: sanitise(user), address: sanitise(address) }
    }
}

/// An entry of the event log.
#[derive(Debug, Clone, PartialEq, Eq, Encode)]
pub struct EventLogEntry {
    /// Entries are numbered from 0, without gaps.
    #[n(0)]
    pub number: u64,
    /// When it happened, on the leader's clock.
    #[n(1)]
    pub at: Timestamp,
    #[n(2)]
    pub what: EventKind,
    /// The user who requested it, if any.
    #[n(3)]
    pub by: Option<Author>,
    /// The number of preceding events of this kind that were suppressed.
    #[n(4)]
    pub repeats: u32,
}

/// The most recent entries of the event log.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct EventLog {
    entries: VecDeque<EventLogEntry>,
    present: BTreeMap<NodeId, (u64, String)>,
}

impl EventLog {
    /// Appends an entry, and evicts the oldest if the log is full.
    pub(super) fn add(&mut self, entry: EventLogEntry) {
        match &entry.what {
            EventKind::NodeJoined { node, incarnation_number, name } => {
                self.present.insert(*node, (*incarnation_number, name.clone()));
            }
            EventKind::NodeLeft { node, .. } => drop(self.present.remove(node)),
            _ => {}
        }
        self.entries.push_back(entry);
        if self.entries.len() > ENTRIES_MAX {
            self.entries.pop_front();
        }
    }

    /// The number of the next entry.
    pub fn next_number(&self) -> u64 {
        self.entries.back().map_or(0, |last| last.number + 1)
    }

    /// The retained entries from `number` on, oldest first.
    pub fn entries_from(&self, number: u64) -> impl DoubleEndedIterator<Item = &EventLogEntry> {
        let first = self.entries.partition_point(|entry| entry.number < number);
        self.entries.range(first..)
    }

    /// The nodes that have joined and not left, with incarnation number and name.
    pub(super) fn present(&self) -> &BTreeMap<NodeId, (u64, String)> {
        &self.present
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(number: u64) -> EventLogEntry {
        let what = EventKind::StudyPaused { study: "digits".to_owned() };
        EventLogEntry { number, at: Timestamp(number), what, by: None, repeats: 0 }
    }

    #[test]
    fn the_newest_entries_are_kept_and_found_by_their_numbers() {
        let mut event_log = EventLog::default();
        let all = ENTRIES_MAX as u64 + 5;
        for number in 0..all {
            event_log.add(entry(number));
        }
        assert_eq!(event_log.entries_from(0).count(), ENTRIES_MAX);
        assert_eq!(event_log.entries_from(0).next().unwrap().number, 5);
        assert_eq!(
            event_log.entries_from(all - 2).map(|e| e.number).collect::<Vec<_>>(),
            [all - 2, all - 1]
        );
        assert_eq!(event_log.entries_from(all).count(), 0);
        assert_eq!(event_log.next_number(), all);
    }

    #[test]
    fn author_is_truncated_and_stripped_of_control_characters() {
        let author = Author::new(&"\u{1b}[2Jann\n".repeat(100), "10.0.0.7");
        assert_eq!(author.user.chars().count(), AUTHOR_CHARS_MAX);
        assert!(!author.user.contains(char::is_control));
    }
}
