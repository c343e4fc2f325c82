//! The diary of a cluster: what its operator wants to read afterwards. Nodes that came and went,
//! leaders, repairs, members, and who asked for what. Its entries are records of the journal; the
//! newest [`ENTRIES_MAX`] are kept. What may become an entry is decided in `coordinator/notes.rs`.

mod happening;

pub use happening::{Absence, Happening, MemberChange};

use crate::ids::{Moment, NodeId};
use minicbor::encode::{self, Write};
use minicbor::{Decode, Decoder, Encode, Encoder, decode};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// How many entries are kept.
pub const ENTRIES_MAX: usize = 10_000;

/// How many characters of what a client says of itself are kept.
const AUTHOR_CHARS_MAX: usize = 100;

/// Who asked for something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub struct Author {
    /// `user@host`, as the client says.
    #[n(0)]
    pub user: String,
    /// The client's address, as the node that it asked saw it.
    #[n(1)]
    pub address: String,
}

impl Author {
    /// Both are cut to a length that is fit for a journal, and hold nothing that a terminal obeys.
    pub fn new(user: &str, address: &str) -> Self {
        let tame = |text: &str| {
            let shown = text.chars().filter(|letter| !letter.is_control());
            shown.take(AUTHOR_CHARS_MAX).collect()
        };
        Self { user: tame(user), address: tame(address) }
    }
}

/// An entry of the diary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Entries are numbered from 0, without gaps.
    pub number: u64,
    /// When it happened, on the leader's clock.
    pub at: Moment,
    /// What happened.
    pub what: Happening,
    /// Who asked for it, if it was asked for.
    pub by: Option<Author>,
    /// How often the same had happened shortly before without an entry of its own.
    pub repeats: u32,
}

/// An [`Entry`] as it is stored. A reader skips an unknown field, but fails on an unknown variant, so a
/// newer [`Happening`] goes into a field of its own.
#[derive(Encode, Decode)]
struct Stored {
    #[n(0)]
    number: u64,
    #[n(1)]
    at: Moment,
    #[n(2)]
    what: Happening,
    #[n(3)]
    by: Option<Author>,
    #[n(4)]
    repeats: u32,
    #[n(5)]
    newer: Option<Happening>,
}

impl<C> Encode<C> for Entry {
    fn encode<W: Write>(
        &self,
        to: &mut Encoder<W>,
        context: &mut C,
    ) -> Result<(), encode::Error<W::Error>> {
        let Self { number, at, what, by, repeats } = self.clone();
        let (what, newer) = match what.stand_in() {
            Some(older) => (older, Some(what)),
            None => (what, None),
        };
        Stored { number, at, what, by, repeats, newer }.encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for Entry {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let Stored { number, at, what, by, repeats, newer } = Stored::decode(from, context)?;
        Ok(Self { number, at, what: newer.unwrap_or(what), by, repeats })
    }
}

/// The newest entries.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Diary {
    entries: VecDeque<Entry>,
    present: BTreeMap<NodeId, (u64, String)>,
}

impl Diary {
    /// Takes in the next entry.
    pub(super) fn add(&mut self, entry: Entry) {
        match &entry.what {
            Happening::NodeJoined { node, boot, name } => {
                self.present.insert(*node, (*boot, name.clone()));
            }
            Happening::NodeLeft { node, .. } => drop(self.present.remove(node)),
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

    /// The entries from a number on, as far as they are kept; the oldest first.
    pub fn entries_from(&self, number: u64) -> impl DoubleEndedIterator<Item = &Entry> {
        let first = self.entries.partition_point(|entry| entry.number < number);
        self.entries.range(first..)
    }

    /// The nodes that have come and not gone: their lives and names.
    pub(super) fn present(&self) -> &BTreeMap<NodeId, (u64, String)> {
        &self.present
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(number: u64) -> Entry {
        let what = Happening::StudyPaused { study: "digits".to_owned() };
        Entry { number, at: Moment(number), what, by: None, repeats: 0 }
    }

    #[test]
    fn the_newest_entries_are_kept_and_found_by_their_numbers() {
        let mut diary = Diary::default();
        let all = ENTRIES_MAX as u64 + 5;
        (0..all).for_each(|number| diary.add(entry(number)));
        assert_eq!(diary.entries_from(0).count(), ENTRIES_MAX);
        assert_eq!(diary.entries_from(0).next().unwrap().number, 5);
        assert_eq!(
            diary.entries_from(all - 2).map(|e| e.number).collect::<Vec<_>>(),
            [all - 2, all - 1]
        );
        assert_eq!(diary.entries_from(all).count(), 0);
        assert_eq!(diary.next_number(), all);
    }

    #[test]
    fn what_a_client_says_of_itself_is_cut_and_cannot_steer_a_terminal() {
        let author = Author::new(&"\u{1b}[2Jann\n".repeat(100), "10.0.0.7");
        assert_eq!(author.user.chars().count(), AUTHOR_CHARS_MAX);
        assert!(!author.user.contains(char::is_control));
    }
}
