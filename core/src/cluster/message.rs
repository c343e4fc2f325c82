//! The messages between the leader and the nodes. They are small; blobs are transferred over HTTP.
//! Malformed bytes cause an error, never a panic.

use super::record::StudyId;
use crate::encoding;
use crate::engine::{Event, Start, UnitAttempt};
use crate::ids::{Digest, NodeId, SlotId, Stamp, Term};
use crate::resources::{Capacity, Labels};
use minicbor::{Decode, Encode};
use std::fmt;
use std::sync::Arc;

/// One incarnation of a node: a process from start to exit. Messages are addressed to it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation {
    /// The node's name.
    pub name: Arc<str>,
    /// The incarnation number, which increases with every start of the process.
    pub incarnation_number: u64,
}

impl Incarnation {
    /// Incarnation number `incarnation_number` of the node `name`.
    pub fn new(name: &str, incarnation_number: u64) -> Self {
        Self { name: name.into(), incarnation_number }
    }

    /// Parses the [`fmt::Display`] form, `NAME#BOOT`.
    pub fn parse(text: &str) -> Option<Self> {
        let (name, incarnation_number) = text.rsplit_once('#')?;
        Some(Self::new(name, incarnation_number.parse().ok()?))
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.name, self.incarnation_number)
    }
}

/// A message between the leader and a node.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum Message {
    /// A command from the leader of a term to a node.
    #[n(0)]
    FromLeader(#[n(0)] Term, #[n(1)] LeaderMessage),
    /// A heartbeat from the leader of a term. The node echoes its sequence number.
    #[n(1)]
    Heartbeat(#[n(0)] Term, #[n(1)] u64),
    /// From a node to the leader of a term.
    #[n(2)]
    FromNode(#[n(0)] Term, #[n(1)] NodeMessage),
}

/// A command from the leader to a node.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum LeaderMessage {
    /// Send a [`NodeReport`] of the node's resources, blobs and running units.
    #[n(0)]
    Report,
    /// Start a unit.
    #[n(1)]
    Start {
        #[n(0)]
        study: StudyId,
        /// The unit, its slot and its input checkpoint.
        #[n(1)]
        start: Box<Start>,
        /// The holders of the input checkpoint, which may include the node itself.
        #[n(2)]
        sources: Vec<NodeId>,
        /// The timeout: the unit counts as hung after this long without progress.
        #[n(3)]
        patience_millis: u64,
    },
    /// Stop a unit between two batches, because its result is no longer needed.
    #[n(2)]
    Stop(#[n(0)] StudyId, #[n(1)] UnitAttempt),
    /// Fetch a blob.
    #[n(3)]
    Copy {
        #[n(0)]
        blob: Digest,
        /// The nodes that hold the blob.
        #[n(1)]
        sources: Vec<NodeId>,
        /// Whether the copy must survive a power loss.
        #[n(2)]
        durable: bool,
        /// Whether it is data, not a checkpoint.
        #[n(3)]
        data: bool,
        /// Download it from here; `sources` is then empty.
        #[n(4)]
        origin: Option<Origin>,
    },
    /// Remove a blob, unless it has a newer stamp than this.
    #[n(4)]
    Release(#[n(0)] Digest, #[n(1)] Stamp),
    /// Start draining: accept no more units.
    #[n(5)]
    Drain,
    /// The drain is complete: exit.
    #[n(6)]
    Leave,
    /// Let a unit with a route save and end after its current partition, or preempt a process.
    #[n(7)]
    Shorten(#[n(0)] StudyId, #[n(1)] UnitAttempt),
    /// Suspend the process that this unit has left in its slot. Needs protocol 15.
    #[n(8)]
    Suspend(#[n(0)] StudyId, #[n(1)] UnitAttempt),
    /// End the process that was suspended after this unit.
    #[n(9)]
    EndSuspended(#[n(0)] StudyId, #[n(1)] UnitAttempt),
}

/// The S3 object that a shard was downloaded from, or [`Origin::MIRROR`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Origin {
    /// The study's pattern that matches it, such as `s3://bucket/train-*`.
    #[n(0)]
    pub pattern: String,
    /// The shard's name among the matches of that pattern.
    #[n(1)]
    pub name: String,
}

impl Origin {
    /// The cluster's mirror, which no pattern matches.
    pub const MIRROR: Self = Self { pattern: String::new(), name: String::new() };

    /// The error of a download from the mirror that no retry can fix.
    pub const CORRUPT_IN_MIRROR: &str = "it is missing or corrupt in the mirror";
}

/// A message from a node to the leader.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum NodeMessage {
    /// The response to [`LeaderMessage::Report`].
    #[n(0)]
    Report {
        /// The node's state, with the first chunk of its blobs.
        #[n(0)]
        report: Box<NodeReport>,
        /// Whether [`NodeMessage::Holds`] follows.
        #[n(1)]
        more: bool,
    },
    /// A further chunk of the report's blobs.
    #[n(1)]
    Holds {
        #[n(0)]
        blobs: Vec<(Digest, Stamp)>,
        /// Whether more chunks follow.
        #[n(1)]
        more: bool,
        /// In the last chunk: the checksum of all chunks, since one may have been lost with its
        /// session.
        #[n(2)]
        checksum: Option<Digest>,
    },
    /// An event for a study. A result carries the stamp of its checkpoint, if the node still holds
    /// it.
    #[n(2)]
    Event(#[n(0)] StudyId, #[n(1)] Event, #[n(2)] Option<Stamp>),
    /// A blob has arrived.
    #[n(3)]
    Arrived {
        #[n(0)]
        blob: Digest,
        /// Distinguishes this arrival of the blob from earlier ones.
        #[n(1)]
        stamp: Stamp,
        /// The number of bytes transferred.
        #[n(2)]
        moved: u64,
    },
    /// A blob could not be fetched.
    #[n(4)]
    Missed {
        #[n(0)]
        blob: Digest,
        /// The error.
        #[n(1)]
        why: String,
    },
    /// A trainer died and was replaced.
    #[n(5)]
    SlotLost(#[n(0)] SlotId),
    /// The node requests to be drained.
    #[n(6)]
    WantsToDrain,
    /// Acknowledges the [`Message::Heartbeat`] with this sequence number.
    #[n(7)]
    Heartbeat(#[n(0)] u64),
    /// The node's copy of a blob was corrupt or missing, and no longer counts.
    #[n(8)]
    Corrupt(#[n(0)] Digest),
}

/// A node's full state, as reported to the leader.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct NodeReport {
    #[n(0)]
    pub node: NodeId,
    /// The incarnation number, which increases with every start of the process.
    #[n(1)]
    pub incarnation_number: u64,
    #[n(2)]
    pub name: String,
    /// Number of slots.
    #[n(3)]
    pub slots: u32,
    /// Its numerics class.
    #[n(4)]
    pub numerics: Digest,
    /// Free disk space in bytes.
    #[n(5)]
    pub free_bytes: u64,
    /// All its blobs with their stamps, including the checkpoints of the results in `told`.
    #[n(6)]
    pub held: Vec<(Digest, Stamp)>,
    #[n(7)]
    pub draining: bool,
    /// Each trainer's running unit and last result.
    #[n(8)]
    pub told: Vec<(StudyId, Event)>,
    /// What it offers to users' programs; `None` if it runs none.
    #[n(9)]
    pub capacity: Option<Capacity>,
    /// The kind of its device, as in `run.device`.
    #[n(10)]
    pub device: Option<String>,
    /// For how many milliseconds each running unit has run.
    #[n(11)]
    pub elapsed: Option<Vec<(StudyId, UnitAttempt, u64)>>,
    /// `None` if it has none.
    #[n(12)]
    pub labels: Option<Labels>,
}

/// The checksum of a report's sorted list of blobs.
pub(super) fn checksum_of(held: &[(Digest, Stamp)]) -> Digest {
    let mut hasher = blake3::Hasher::new();
    for (blob, _) in held {
        hasher.update(&blob.0);
    }
    Digest(hasher.finalize().into())
}

impl Message {
    /// The bytes to send.
    pub fn encode(&self) -> Vec<u8> {
        encoding::encode(self)
    }

    /// Decodes what [`Message::encode`] wrote.
    ///
    /// # Errors
    /// A description of why the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        encoding::decode(bytes).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_round_trip_and_malformed_bytes_are_rejected() {
        let copy = LeaderMessage::Copy {
            blob: Digest::of(b"x"),
            sources: vec![NodeId(1), NodeId(7)],
            durable: true,
            data: false,
            origin: Some(Origin { pattern: "s3://sets/*".to_owned(), name: "x".to_owned() }),
        };
        let message = Message::FromLeader(Term(3), copy);
        let bytes = message.encode();
        assert_eq!(Message::decode(&bytes), Ok(message));
        for length in 0..bytes.len() {
            assert!(Message::decode(&bytes[..length]).is_err(), "{length} bytes");
        }
        assert!(Message::decode(&[&bytes[..], &[0]].concat()).is_err());
        assert!(Message::decode(&[9, 9, 9]).is_err());
    }

    #[test]
    fn incarnation_round_trips_through_text() {
        let incarnation = Incarnation::new("a#b", 7);
        assert_eq!(Incarnation::parse(&incarnation.to_string()), Some(incarnation));
        assert_eq!((Incarnation::parse("a"), Incarnation::parse("a#b")), (None, None));
    }
}
