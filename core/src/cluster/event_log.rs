//! The cluster's event log for operators: nodes joining and leaving, elections, repairs, membership
//! changes and user actions. Its entries are journal records, and the newest [`ENTRIES_MAX`] are
//! kept. The coordinator decides which events are logged.

mod event_kind;

pub use event_kind::{EventKind, LeaveReason, MemberChange};

use crate::ids::{NodeId, Timestamp};
use minicbor::encode::{self, Write};
use minicbor::{Decode, Decoder, Encode, Encoder, decode};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

pub use crate::deprecated::cluster_event_log::*;

/// How many entries are kept.
pub const ENTRIES_MAX: usize = 10_000;

/// The maximum length of each field of an [`Author`].
const AUTHOR_CHARS_MAX: usize = 100;

/// The user who made a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventLogEntry {
    /// Entries are numbered from 0, without gaps.
    pub number: u64,
    /// When it happened, on the leader's clock.
    pub at: Timestamp,
    pub what: EventKind,
    /// The user who requested it, if any.
    pub by: Option<Author>,
    /// The number of preceding events of this kind that were suppressed.
    pub repeats: u32,
}

/// An [`EventLogEntry`] as it is stored. A reader skips an unknown field, but fails on an unknown variant, so a
/// newer [`EventKind`] goes into a field of its own.
#[derive(Encode, Decode)]
struct StoredEntry {
    #[n(0)]
    number: u64,
    #[n(1)]
    at: Timestamp,
    #[n(2)]
    what: EventKind,
    #[n(3)]
    by: Option<Author>,
    #[n(4)]
    repeats: u32,
    #[n(5)]
    newer: Option<EventKind>,
    /// A kind that was added in 0.4.
    #[n(6)]
    newest: Option<EventKind>,
    /// A kind that was added in 0.6.
    #[n(7)]
    latest: Option<EventKind>,
}

impl<C> Encode<C> for EventLogEntry {
    fn encode<W: Write>(
        &self,
        encoder: &mut Encoder<W>,
        context: &mut C,
    ) -> Result<(), encode::Error<W::Error>> {
        let Self { number, at, what, by, repeats } = self.clone();
        let (what, newer, newest, latest) = match (what.legacy_fallback(), &what) {
            (
                Some(older),
                EventKind::MirrorChanged { .. }
                | EventKind::MirrorRestored { .. }
                | EventKind::StudyCleaned { .. }
                | EventKind::TrialPreempted { .. },
            ) => (older, None, None, Some(what)),
            (Some(older), EventKind::CopyCorrupt { .. }) => (older, None, Some(what), None),
            (Some(older), _) => (older, Some(what), None, None),
            (None, _) => (what, None, None, None),
        };
        StoredEntry { number, at, what, by, repeats, newer, newest, latest }
            .encode(encoder, context)
    }
}

impl<'b, C> Decode<'b, C> for EventLogEntry {
    fn decode(decoder: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let StoredEntry { number, at, what, by, repeats, newer, newest, latest } =
            StoredEntry::decode(decoder, context)?;
        Ok(Self { number, at, what: latest.or(newest).or(newer).unwrap_or(what), by, repeats })
    }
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
            EventKind::NodeJoined { node, boot, name } => {
                self.present.insert(*node, (*boot, name.clone()));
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
