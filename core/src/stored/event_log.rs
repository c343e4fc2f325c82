//! Reads the entries of the event log. Up to format 11, a newer kind of event is in a field of its own,
//! and `what` holds a stand-in for it.

use crate::cluster::event_log::{Author, EventKind, EventLogEntry};
use crate::ids::Timestamp;
use minicbor::{Decode, Decoder, decode};

#[derive(Decode)]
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
    #[n(6)]
    newest: Option<EventKind>,
    #[n(7)]
    latest: Option<EventKind>,
}

impl<'b, C> Decode<'b, C> for EventLogEntry {
    fn decode(decoder: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let StoredEntry { number, at, what, by, repeats, newer, newest, latest } =
            StoredEntry::decode(decoder, context)?;
        Ok(Self { number, at, what: latest.or(newest).or(newer).unwrap_or(what), by, repeats })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_in_a_later_field_replaces_its_stand_in() {
        let stand_in = EventKind::StudyLabelled { study: "a".to_owned() };
        let kind = EventKind::StudyCleaned { study: "a".to_owned() };
        let none = None::<u8>;
        let stored = minicbor::to_vec((7, 9, stand_in, none, 0, none, none, &kind)).unwrap();
        let entry: EventLogEntry = minicbor::decode(&stored).unwrap();
        assert_eq!((entry.number, &entry.what), (7, &kind));
        assert_eq!(
            minicbor::decode::<EventLogEntry>(&minicbor::to_vec(&entry).unwrap()).unwrap(),
            entry
        );
    }
}
