//! Fuzz targets for messages and envelopes; see [`crate::fuzzing`].

use super::envelope::Envelope;
use wallaby_core::cluster::{Letter, News, Order, Report, StudyId};
use wallaby_core::engine::Event;
use wallaby_core::ids::{Digest, NodeId, SlotId, Stamp, Term};

pub(crate) fn envelope(bytes: &[u8]) {
    if let (Some(sender), Ok(envelope)) = Envelope::decode(bytes) {
        assert_eq!(envelope.encode(&sender), bytes);
    }
}

pub(crate) fn letter(bytes: &[u8]) {
    let Ok(letter) = Letter::decode(bytes) else { return };
    // Compare re-encoded bytes: a number has several encodings, and NaN differs from itself.
    let again = letter.encode();
    let decoded = Letter::decode(&again).expect("a message round-trips");
    assert_eq!(decoded.encode(), again);
}

pub(crate) fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    let digest = Digest::of(b"blob");
    let report = Report {
        node: NodeId(3),
        boot: 17,
        name: "node3".to_owned(),
        slots: 2,
        numerics: digest,
        room: 1 << 40,
        held: vec![(digest, Stamp(3))],
        draining: false,
        told: vec![(StudyId(1), Event::SlotLost(SlotId { node: NodeId(3), index: 1 }))],
        capacity: None,
        device: None,
    };
    let copy = Order::Copy {
        blob: digest,
        sources: vec![NodeId(1)],
        durable: true,
        data: false,
        origin: None,
    };
    let holds = News::Holds { blobs: vec![(digest, Stamp(3)); 2], more: false };
    let letters = [
        Letter::Order(Term(3), Order::Report),
        Letter::Order(Term(3), copy),
        Letter::Beat(Term(3), 7),
        Letter::News(Term(3), News::Beat(7)),
        Letter::News(Term(3), News::Report { report: Box::new(report), more: true }),
        Letter::News(Term(3), holds),
        Letter::News(Term(3), News::Missed { blob: digest, why: "it is gone".to_owned() }),
    ];
    let envelopes = [Envelope::Letter(letters[0].encode()), Envelope::Credit(1 << 20)];
    let envelopes = envelopes.iter().map(|envelope| ("envelope", envelope.encode("node1#17")));
    letters.iter().map(|letter| ("letter", letter.encode())).chain(envelopes).collect()
}
