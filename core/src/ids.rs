//! Newtypes for identifiers: trials, epochs, partitions, nodes, slots and blobs. An id is never
//! computed from another kind of id.

use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $repr:ty, $prefix:literal) => {
        $(#[$doc])*
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
            JsonSchema, Encode, Decode,
        )]
        #[cbor(transparent)]
        #[serde(transparent)]
        #[schemars(inline)]
        pub struct $name(pub $repr);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

number!(
    /// One point of the search space with its model; numbered from 0 in order of proposal.
    TrialId,
    u32,
    "trial "
);
number!(
    /// A pass over all partitions, numbered from 1. Epoch 0 is the untrained state.
    Epoch,
    u32,
    "epoch "
);
number!(
    /// A fixed slice of the training data, numbered from 0.
    PartitionId,
    u32,
    "partition "
);
number!(
    /// A process of the cluster. Identity is this number, never an address.
    NodeId,
    u64,
    "node "
);
number!(
    /// The term of the replicated journal, rising at every change of leader.
    Term,
    u64,
    "term "
);
number!(
    /// A record's sequence number in the journal, from 0.
    Seq,
    u64,
    "record "
);

number!(
    /// The generation of a blob on a node. It increases with every blob that the node creates or
    /// fetches within one incarnation; 0 marks blobs from before it. A delete command names the
    /// stamp that its sender knows, so a blob that was stored again since then is kept.
    Stamp,
    u64,
    "stamp "
);

/// One compute device of a node; a slot runs at most one unit at a time.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
    Encode,
    Decode,
)]
pub struct SlotId {
    /// The node that owns the device.
    #[n(0)]
    pub node: NodeId,
    /// The slot's number on that node, from 0.
    #[n(1)]
    pub index: u32,
}

impl fmt::Display for SlotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "slot {}.{}", self.node.0, self.index)
    }
}

/// The fencing token of one attempt at a unit. A result is accepted only with the fence of the
/// current assignment; late and duplicate results, and those of superseded attempts, are rejected.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Encode, Decode,
)]
pub struct Fence {
    /// The term in which the unit was assigned.
    #[n(0)]
    pub term: Term,
    /// Counts all assignments of that leader, from 1.
    #[n(1)]
    pub attempt: u64,
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "term {} attempt {}", self.term.0, self.attempt)
    }
}

/// BLAKE3 digest of a blob: the name under which partitions and checkpoints are stored.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, Encode, Decode)]
#[cbor(transparent)]
pub struct Digest(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 32]);

/// Orders by bytes. The first eight nearly always decide, which saves a call to compare all 32:
/// digest lookups are among the leader's most frequent operations.
impl Ord for Digest {
    fn cmp(&self, other: &Self) -> Ordering {
        let first = |digest: &Self| digest.0.first_chunk().copied().map(u64::from_be_bytes);
        first(self).cmp(&first(other)).then_with(|| self.0.cmp(&other.0))
    }
}

impl PartialOrd for Digest {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Digest {
    /// The digest of these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        Self(*blake3::hash(bytes).as_bytes())
    }

    /// Parses 64 hexadecimal digits.
    pub fn from_hex(text: &str) -> Option<Self> {
        blake3::Hash::from_hex(text).ok().map(|hash| Self(*hash.as_bytes()))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(blake3::Hash::from_bytes(self.0).to_hex().as_str())
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Digest({self})")
    }
}

/// A timestamp in milliseconds on the caller's clock: since the Unix epoch in production, virtual
/// time in simulations. Core never reads a clock.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Serialize,
    Deserialize,
    Encode,
    Decode,
)]
#[serde(transparent)]
#[cbor(transparent)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Milliseconds from `earlier` to `self`, saturating at zero.
    pub fn millis_since(self, earlier: Timestamp) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_round_trips_through_hex() {
        let digest = Digest::of(b"wallaby");
        assert_eq!(Digest::from_hex(&digest.to_string()), Some(digest));
        assert_eq!(Digest::from_hex("12"), None);
    }

    #[test]
    fn digests_are_in_the_order_of_their_bytes() {
        let digest = |index: usize, byte| {
            let mut bytes = [7; 32];
            bytes[index] = byte;
            Digest(bytes)
        };
        for (at, byte) in (0..32).flat_map(|at| [0, 7, 8, 255].map(|byte| (at, byte))) {
            let one = digest(at, byte);
            let other = digest(31 - at, 200);
            assert_eq!(one.cmp(&other), one.0.cmp(&other.0), "{one} {other}");
        }
    }

    #[test]
    fn fences_order_by_term_before_attempt() {
        let fence = |term, attempt| Fence { term: Term(term), attempt };
        assert!(fence(1, 9) < fence(2, 1));
    }
}
