//! Units that train on several partitions of one node without a checkpoint between them.
//!
//! The leader offers a [`Route`]. The node decides how much of it to train before it saves, and reports
//! that as a [`VisitOutput`]. No result depends on that decision: the order of the partitions and their
//! seeds are the same wherever a unit ends.

use crate::ids::PartitionId;
use crate::unit::{Metrics, UnitOutput};
use minicbor::{Decode, Encode};

/// The partitions that a unit may train on, in order. The first is the unit's own.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Route {
    /// Grouped by [recorded visit](crate::record::Shards::visits); without those, each is a group.
    #[n(0)]
    pub visits: Vec<Vec<PartitionId>>,
    /// How many of them are placed on the unit's node. Only code that takes a visit at once goes further.
    #[n(1)]
    pub placed: u32,
    /// How many partitions the epoch has left, these included.
    #[n(2)]
    pub left_in_epoch: u32,
    /// With cached shards: the next few that the epoch reads on this node after the route, to download ahead.
    #[n(3)]
    pub later: Vec<PartitionId>,
    /// The unit repeats a recorded one, so it must not save before its last placed partition.
    #[n(4)]
    pub is_replay: bool,
}

impl Route {
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.visits.iter().flatten().copied()
    }
}

/// One pass over a partition.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct Pass {
    #[n(0)]
    pub partition: PartitionId,
    /// As [`UnitOutput::metrics`].
    #[cbor(n(1), encode_with = "crate::encoding::compact_metrics")]
    pub metrics: Metrics,
}

/// How much of its route a unit has trained on.
#[derive(Debug, Clone, PartialEq, Default, Encode, Decode)]
pub struct VisitOutput {
    /// The passes after the one over the unit's own partition.
    #[n(0)]
    pub onward: Vec<Pass>,
    /// The code has left its loop, so the epoch ends without its other partitions.
    #[n(1)]
    pub skips_rest: bool,
    /// The code takes all shards of a visit at once.
    #[n(2)]
    pub is_whole: bool,
    #[n(3)]
    pub time: TimeSpent,
    /// The slots that the study could use when the result arrived. The leader sets it.
    #[n(4)]
    pub slots: u32,
}

/// What units have spent their time on, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct TimeSpent {
    #[n(0)]
    pub training: u64,
    #[n(1)]
    pub validating: u64,
    /// Starting a process, building the model and loading its checkpoint.
    #[n(2)]
    pub loading: u64,
    /// Writing, checking and storing a checkpoint.
    #[n(3)]
    pub saving: u64,
    /// Waiting for shards to be downloaded or verified.
    #[n(4)]
    pub awaiting_data: u64,
}

impl UnitOutput {
    /// Set for a training unit that was given a [`Route`].
    pub fn visit(&self) -> Option<&VisitOutput> {
        self.program.as_ref()?.visit.as_ref()
    }

    /// See [`VisitOutput::onward`].
    pub fn onward(&self) -> &[Pass] {
        self.visit().map_or(&[], |visit| &visit.onward)
    }
}
