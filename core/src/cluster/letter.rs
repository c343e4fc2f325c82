//! What nodes write to each other: orders of the leader to a node, news of a node to the leader.
//! Small things only; blobs go over HTTP. Bytes that are no letter are an error, never a panic.

use super::record::StudyId;
use crate::encoding::{self, Format};
use crate::engine::{Event, Start, Try};
use crate::ids::{Digest, NodeId, SlotId, Stamp, Term};
use crate::resources::Capacity;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// One life of a node, from the start of its process to its end: what letters go to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Life {
    /// The node's name.
    pub name: Arc<str>,
    /// Rises with every start of the process.
    pub boot: u64,
}

impl Life {
    /// The life `boot` of the node `name`.
    pub fn new(name: &str, boot: u64) -> Self {
        Self { name: name.into(), boot }
    }

    /// Reads what [`Life`] is shown as: `NAME#BOOT`.
    pub fn parse(text: &str) -> Option<Self> {
        let (name, boot) = text.rsplit_once('#')?;
        Some(Self::new(name, boot.parse().ok()?))
    }
}

impl fmt::Display for Life {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.name, self.boot)
    }
}

/// A letter.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Encode, Decode)]
pub enum Letter {
    /// From the leader of a term to a node.
    #[n(0)]
    Order(#[n(0)] Term, #[n(1)] Order),
    /// From the leader of a term to a node: say this number back.
    #[n(1)]
    Beat(#[n(0)] Term, #[n(1)] u64),
    /// From a node to the leader of a term.
    #[n(2)]
    News(#[n(0)] Term, #[n(1)] News),
}

/// What a leader wants of a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Encode, Decode)]
pub enum Order {
    /// Say who you are, what you have and what you run.
    #[n(0)]
    Report,
    /// Start a unit.
    #[n(1)]
    Start {
        /// Of which study.
        #[n(0)]
        study: StudyId,
        /// What, where, from which state.
        #[n(1)]
        start: Box<Start>,
        /// Who has that state; the node itself may be among them.
        #[n(2)]
        sources: Vec<NodeId>,
        /// For so many milliseconds it may make no progress: then it counts as hung.
        #[n(3)]
        patience_millis: u64,
    },
    /// End a unit between two batches: its result is of no use any more.
    #[n(2)]
    Stop(#[n(0)] StudyId, #[n(1)] Try),
    /// Get a blob.
    #[n(3)]
    Copy {
        /// Which blob.
        #[n(0)]
        blob: Digest,
        /// Who has it.
        #[n(1)]
        sources: Vec<NodeId>,
        /// Whether it must survive a loss of power.
        #[n(2)]
        durable: bool,
        /// Whether it is data, not a checkpoint.
        #[n(3)]
        data: bool,
        /// Download it from here; `sources` is then empty. A node that does not know this field
        /// responds with [`News::Missed`], and the leader tries another node.
        #[n(4)]
        #[serde(skip)]
        origin: Option<Origin>,
    },
    /// Remove a blob, unless it has come anew since it had this stamp.
    #[n(4)]
    Release(#[n(0)] Digest, #[n(1)] Stamp),
    /// Take no more units: you are about to leave.
    #[n(5)]
    Drain,
    /// Others have all that you had: leave.
    #[n(6)]
    Leave,
}

/// The S3 object that a shard was downloaded from.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Origin {
    /// The study's pattern that matches it, such as `s3://bucket/train-*`.
    #[n(0)]
    pub pattern: String,
    /// The shard's name among the matches of that pattern.
    #[n(1)]
    pub name: String,
}

/// What a node tells a leader.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Encode, Decode)]
pub enum News {
    /// The answer to [`Order::Report`]. With `more`, other blobs follow.
    #[n(0)]
    Report {
        /// The node as it is, with the first of its blobs.
        #[n(0)]
        report: Box<Report>,
        /// Whether [`News::Holds`] follows.
        #[n(1)]
        more: bool,
    },
    /// More blobs that belong to the report.
    #[n(1)]
    Holds {
        /// The blobs.
        #[n(0)]
        blobs: Vec<(Digest, Stamp)>,
        /// Whether still others follow.
        #[n(1)]
        more: bool,
    },
    /// Something for a study; of a result the stamp of the state, if that is still there.
    #[n(2)]
    Told(#[n(0)] StudyId, #[n(1)] Event, #[n(2)] Option<Stamp>),
    /// A blob is here now.
    #[n(3)]
    Arrived {
        /// Which blob.
        #[n(0)]
        blob: Digest,
        /// Tells this time from earlier ones.
        #[n(1)]
        stamp: Stamp,
        /// So many bytes were moved for it.
        #[n(2)]
        moved: u64,
    },
    /// A blob could not be had.
    #[n(4)]
    Missed {
        /// Which blob.
        #[n(0)]
        blob: Digest,
        /// Why.
        #[n(1)]
        why: String,
    },
    /// A trainer died and has a successor.
    #[n(5)]
    SlotLost(#[n(0)] SlotId),
    /// The node wants to leave.
    #[n(6)]
    WantsToDrain,
    /// The number of a [`Letter::Beat`].
    #[n(7)]
    Beat(#[n(0)] u64),
}

/// What a node tells a leader about itself.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Encode, Decode)]
pub struct Report {
    /// The node.
    #[n(0)]
    pub node: NodeId,
    /// Which of its lives: rises with every start of the process.
    #[n(1)]
    pub boot: u64,
    /// Its name.
    #[n(2)]
    pub name: String,
    /// Number of slots.
    #[n(3)]
    pub slots: u32,
    /// Its numerics class.
    #[n(4)]
    pub numerics: Digest,
    /// Bytes that it can take.
    #[n(5)]
    pub room: u64,
    /// All blobs that it has, each with its stamp; what its results made among them.
    #[n(6)]
    pub held: Vec<(Digest, Stamp)>,
    /// Whether it wants to leave.
    #[n(7)]
    pub draining: bool,
    /// What its trainers run, and their last results.
    #[n(8)]
    pub told: Vec<(StudyId, Event)>,
    /// What it offers to users' programs; `None` if it runs none.
    #[n(9)]
    #[serde(skip)]
    pub capacity: Option<Capacity>,
    /// The kind of its device, as in `run.device`.
    #[n(10)]
    #[serde(skip)]
    pub device: Option<String>,
}

impl Letter {
    /// The bytes to send.
    pub fn encode(&self) -> Vec<u8> {
        encoding::encode(self, Format::NEWEST)
    }

    /// Reads what [`Letter::encode`] wrote.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        encoding::decode(bytes).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_survive_their_bytes_and_anything_else_is_an_error() {
        let copy = Order::Copy {
            blob: Digest::of(b"x"),
            sources: vec![NodeId(1), NodeId(7)],
            durable: true,
            data: false,
            origin: Some(Origin { pattern: "s3://sets/*".to_owned(), name: "x".to_owned() }),
        };
        let letter = Letter::Order(Term(3), copy);
        let bytes = letter.encode();
        assert_eq!(Letter::decode(&bytes), Ok(letter));
        for length in 0..bytes.len() {
            assert!(Letter::decode(&bytes[..length]).is_err(), "{length} bytes");
        }
        assert!(Letter::decode(&[&bytes[..], &[0]].concat()).is_err());
        assert!(Letter::decode(&[9, 9, 9]).is_err());
    }

    #[test]
    fn a_life_is_read_as_it_is_shown() {
        let life = Life::new("a#b", 7);
        assert_eq!(Life::parse(&life.to_string()), Some(life));
        assert_eq!((Life::parse("a"), Life::parse("a#b")), (None, None));
    }
}
