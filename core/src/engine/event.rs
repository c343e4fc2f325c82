//! What the world tells the engine, in the past tense.

use crate::ids::{Digest, Fence, NodeId, Seq, SlotId, TrialId};
use crate::membership::Offer;
use crate::spec::Budget;
use crate::unit::{Failure, Output, Unit};
use crate::value::Config;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// One try of a unit, as a trainer reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub struct Try {
    /// Where it runs or ran.
    #[n(0)]
    pub slot: SlotId,
    /// Which unit.
    #[n(1)]
    pub unit: Unit,
    /// The fence of its assignment.
    #[n(2)]
    pub fence: Fence,
    /// The state it started from; `None` for the untrained state.
    #[n(3)]
    pub input: Option<Digest>,
}

/// An input of the engine. Any event may come late, twice or out of order.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Encode, Decode)]
pub enum Event {
    /// A node came, or says anew what it offers.
    #[n(0)]
    NodeJoined {
        /// The node.
        #[n(0)]
        node: NodeId,
        /// Which of its lives.
        #[n(1)]
        boot: u64,
        /// What it brings.
        #[n(2)]
        offer: Offer,
    },
    /// A node's heartbeats are late.
    #[n(1)]
    NodeSuspected(#[n(0)] NodeId),
    /// A suspected node's heartbeats are back.
    #[n(2)]
    NodeTrusted(#[n(0)] NodeId),
    /// A node wants to leave when its units are done.
    #[n(3)]
    NodeDraining(#[n(0)] NodeId),
    /// A life of a node is over, and with it all it ran.
    #[n(4)]
    NodeLeft {
        /// The node.
        #[n(0)]
        node: NodeId,
        /// Which of its lives.
        #[n(1)]
        boot: u64,
    },
    /// A trainer died; what it ran is lost, its successor is idle.
    #[n(5)]
    SlotLost(#[n(0)] SlotId),
    /// A node holds a verified copy of a checkpoint.
    #[n(6)]
    StateStored {
        /// The node.
        #[n(0)]
        node: NodeId,
        /// The checkpoint.
        #[n(1)]
        state: Digest,
    },
    /// A trainer runs this: told every few seconds, and to every new leader.
    #[n(7)]
    UnitRunning(#[n(0)] Try),
    /// A unit is done.
    #[n(8)]
    UnitFinished(#[n(0)] Try, #[n(1)] Output),
    /// A unit is not done.
    #[n(9)]
    UnitFailed(#[n(0)] Try, #[n(1)] Failure),
    /// The journal is durable up to and including this record.
    #[n(10)]
    Appended(#[n(0)] Seq),
    /// Somebody wants the study to stand still.
    #[n(11)]
    PauseRequested,
    /// Somebody wants the study to go on.
    #[n(12)]
    ResumeRequested,
    /// Somebody wants the study to end as soon as its units under way are done.
    #[n(13)]
    CancelRequested,
    /// Somebody wants a configuration to be tried next.
    #[n(14)]
    ConfigWanted(#[n(0)] Config),
    /// Somebody wants the study to have another budget.
    #[n(15)]
    BudgetWanted(#[n(0)] Budget),
    /// Time has passed: told at [`super::Engine::wake_at`] or soon after.
    #[n(16)]
    Ticked,
    /// A user wants these failed trials to run again.
    #[n(17)]
    RetryWanted(#[n(0)] Vec<TrialId>),
    /// A request that is ignored if one with this idempotency key has been applied. Never stored or
    /// sent: files and requests carry the key beside the event.
    #[n(18)]
    Once(#[n(0)] Digest, #[n(1)] Box<Event>),
}

impl Event {
    /// This request under an idempotency key, if there is one.
    #[must_use]
    pub fn once(self, key: Option<Digest>) -> Self {
        match key {
            Some(key) => Event::Once(key, Box::new(self)),
            None => self,
        }
    }

    /// The event without its idempotency key.
    pub fn bare(&self) -> &Self {
        if let Event::Once(_, event) = self { event } else { self }
    }

    /// Whether this may let a study go on that is over.
    pub fn wants_more(&self) -> bool {
        matches!(
            self.bare(),
            Event::BudgetWanted(_) | Event::ConfigWanted(_) | Event::RetryWanted(_)
        )
    }

    /// The state that a result tells of.
    pub fn made(&self) -> Option<Digest> {
        match self {
            Event::UnitFinished(_, output) => Some(output.state),
            _ => None,
        }
    }

    /// Whether a node may tell this: only of its own slots, and nothing that only a leader knows.
    pub fn is_told_by(&self, node: NodeId) -> bool {
        match self {
            Event::UnitRunning(attempt)
            | Event::UnitFinished(attempt, _)
            | Event::UnitFailed(attempt, _) => attempt.slot.node == node,
            _ => false,
        }
    }
}
