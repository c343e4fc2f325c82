//! What the engine wants done, in the imperative.

use super::event::Try;
use crate::ids::{Digest, NodeId, Seq};
use crate::program::History;
use crate::record::Entry;
use crate::value::Config;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// An output of the engine; carried out in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    /// Append these to the journal, then tell [`super::Event::Appended`].
    Append {
        /// The place of the first one.
        first: Seq,
        /// The records, in order; durable together or not at all.
        entries: Vec<Entry>,
    },
    /// Start a unit.
    StartUnit(Start),
    /// End this unit between two batches: its result would not count any more. Of a finished unit,
    /// end the process that it has left in its slot.
    StopUnit(Try),
    /// Nobody needs this checkpoint any more.
    ReleaseState(Digest),
    /// The study has ended or is paused, its journal is durable, and no unit is under way.
    Rest,
}

/// The order to start a unit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Encode, Decode)]
pub struct Start {
    /// What, where, under which fence, from which state.
    #[n(0)]
    pub attempt: Try,
    /// A living node that has the state it starts from; `None` for the untrained state.
    #[n(1)]
    pub source: Option<NodeId>,
    /// The trial's configuration.
    #[n(2)]
    pub config: Config,
    /// Whether the state it makes closes the epoch: such a checkpoint must survive a power loss,
    /// the others can be made again from it.
    #[n(3)]
    pub closes_epoch: bool,
    /// The current `budget.epochs`, for users' programs.
    #[n(4)]
    #[serde(skip)]
    pub epochs: Option<u32>,
    /// For users' programs, at the start of an epoch.
    #[n(5)]
    #[serde(skip)]
    pub history: Option<History>,
}
