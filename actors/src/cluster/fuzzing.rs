//! Fuzz targets for messages and envelopes; see [`crate::fuzzing`].

use super::envelope::Envelope;
use wallaby_core::cluster::{LeaderMessage, Message, NodeMessage, NodeReport, StudyId};
use wallaby_core::engine::Event;
use wallaby_core::ids::{Digest, NodeId, SlotId, Stamp, Term};

pub(crate) fn envelope(bytes: &[u8]) {
    if let (Some(sender), Ok(envelope)) = Envelope::decode(bytes) {
        assert_eq!(envelope.encode(&sender), bytes);
    }
}

pub(crate) fn message(bytes: &[u8]) {
    let Ok(message) = Message::decode(bytes) else { return };
    // Compare re-encoded bytes: a number has several encodings, and NaN differs from itself.
    let again = message.encode();
    let decoded = Message::decode(&again).expect("a message round-trips");
    assert_eq!(decoded.encode(), again);
}

pub(crate) fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    let digest = Digest::of(b"blob");
    let report = NodeReport {
        node: NodeId(3),
        incarnation_number: 17,
        name: "node3".to_owned(),
        slots: 2,
        numerics: digest,
        free_bytes: 1 << 40,
        held: vec![(digest, Stamp(3))],
        draining: false,
        told: vec![(StudyId(1), Event::SlotLost(SlotId { node: NodeId(3), index: 1 }))],
        capacity: None,
        device: None,
        elapsed: None,
        labels: None,
    };
    let copy = LeaderMessage::Copy {
        blob: digest,
        sources: vec![NodeId(1)],
        durable: true,
        data: false,
        origin: None,
    };
    let holds =
        NodeMessage::Holds { blobs: vec![(digest, Stamp(3)); 2], more: false, checksum: None };
    let messages = [
        Message::FromLeader(Term(3), LeaderMessage::Report),
        Message::FromLeader(Term(3), copy),
        Message::Heartbeat(Term(3), 7),
        Message::FromNode(Term(3), NodeMessage::Heartbeat(7)),
        Message::FromNode(Term(3), NodeMessage::Report { report: Box::new(report), more: true }),
        Message::FromNode(Term(3), holds),
        Message::FromNode(
            Term(3),
            NodeMessage::Missed { blob: digest, why: "it is gone".to_owned() },
        ),
    ];
    let envelopes = [Envelope::Message(messages[0].encode()), Envelope::Credit(1 << 20)];
    let envelopes = envelopes.iter().map(|envelope| ("envelope", envelope.encode("node1#17")));
    messages.iter().map(|message| ("message", message.encode())).chain(envelopes).collect()
}
