//! The engine's outputs.

use super::event::UnitAttempt;
use crate::ids::{Digest, NodeId, Seq};
use crate::program::History;
use crate::record::JournalEntry;
use crate::value::Config;
use minicbor::{Decode, Encode};

/// An output of the engine. Commands must be executed in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    /// Append these to the journal, then deliver [`super::Event::Appended`].
    Append {
        /// The sequence number of the first entry.
        first: Seq,
        /// The records, in order; durable together or not at all.
        entries: Vec<JournalEntry>,
    },
    /// Start a unit.
    StartUnit(Start),
    /// Stop this unit between two batches: its result would no longer count. If the unit has
    /// finished, stop the process that it has left in its slot.
    StopUnit(UnitAttempt),
    /// This checkpoint is no longer needed.
    ReleaseState(Digest),
    /// The study has ended or is paused, its journal is durable, and no unit is running.
    Rest,
    /// Let this unit save and end after its current partition.
    ShortenUnit(UnitAttempt),
    /// Suspend the process that this unit has left in its slot, and free the slot.
    Suspend(UnitAttempt),
    /// End the process that was suspended after this unit.
    EndSuspended(UnitAttempt),
}

/// The command to start a unit.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct Start {
    /// The unit, its slot, its fence and its input checkpoint.
    #[n(0)]
    pub attempt: UnitAttempt,
    /// A live node that has the input checkpoint; `None` for an untrained model.
    #[n(1)]
    pub source: Option<NodeId>,
    /// The trial's configuration.
    #[n(2)]
    pub config: Config,
    /// Whether its output closes the epoch. Such a checkpoint must survive a power loss; the others
    /// can be recomputed from it.
    #[n(3)]
    pub closes_epoch: bool,
    /// The trial's last epoch, for users' programs.
    #[n(4)]
    pub epochs: Option<u32>,
    /// For users' programs, at the start of an epoch.
    #[n(5)]
    pub history: Option<History>,
    /// The revision of the study that the trial runs with; `None` for the first.
    #[n(6)]
    pub revision: Option<u32>,
}
