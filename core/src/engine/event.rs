//! The engine's inputs.

use crate::curve::CurvePart;
use crate::ids::{Digest, Fence, NodeId, Seq, SlotId, TrialId};
use crate::membership::Offer;
use crate::record::{Creation, Steering};
use crate::spec::Budget;
use crate::unit::{Failure, Unit, UnitOutput};
use crate::value::Config;
use minicbor::{Decode, Encode};

/// One attempt at a unit, as a trainer reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct UnitAttempt {
    #[n(0)]
    pub slot: SlotId,
    #[n(1)]
    pub unit: Unit,
    /// The fence of its assignment.
    #[n(2)]
    pub fence: Fence,
    /// The input checkpoint; `None` for an untrained model.
    #[n(3)]
    pub input: Option<Digest>,
}

/// An input of the engine. Any event may come late, twice or out of order.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum Event {
    /// A node has joined, or has updated its offer.
    #[n(0)]
    NodeJoined {
        #[n(0)]
        node: NodeId,
        /// Its incarnation number.
        #[n(1)]
        incarnation_number: u64,
        /// Its slots and data.
        #[n(2)]
        offer: Offer,
    },
    /// A node's heartbeats are late.
    #[n(1)]
    NodeSuspected(#[n(0)] NodeId),
    /// A suspected node's heartbeats are back.
    #[n(2)]
    NodeTrusted(#[n(0)] NodeId),
    /// A node will leave when its units have finished.
    #[n(3)]
    NodeDraining(#[n(0)] NodeId),
    /// This incarnation of the node has ended; its running units are lost.
    #[n(4)]
    NodeLeft {
        #[n(0)]
        node: NodeId,
        /// Its incarnation number.
        #[n(1)]
        incarnation_number: u64,
    },
    /// A trainer died. Its unit is lost, and its replacement is idle.
    #[n(5)]
    SlotLost(#[n(0)] SlotId),
    /// A node holds a verified copy of a checkpoint.
    #[n(6)]
    StateStored {
        #[n(0)]
        node: NodeId,
        /// The checkpoint's digest.
        #[n(1)]
        state: Digest,
    },
    /// A trainer is running this attempt. Sent every few seconds, and to every new leader.
    #[n(7)]
    UnitRunning(#[n(0)] UnitAttempt),
    /// A unit has finished.
    #[n(8)]
    UnitFinished(#[n(0)] UnitAttempt, #[n(1)] UnitOutput),
    /// A unit has failed.
    #[n(9)]
    UnitFailed(#[n(0)] UnitAttempt, #[n(1)] Failure),
    /// The journal is durable up to and including this record.
    #[n(10)]
    Appended(#[n(0)] Seq),
    /// A user has requested a pause.
    #[n(11)]
    PauseRequested,
    /// A user has requested that the study resume.
    #[n(12)]
    ResumeRequested,
    /// A user has requested that the study end once its running units have stopped.
    #[n(13)]
    CancelRequested,
    /// A user has enqueued a configuration to be tried next.
    #[n(14)]
    ConfigRequested(#[n(0)] Config),
    /// A user has requested a different budget.
    #[n(15)]
    BudgetRequested(#[n(0)] Budget),
    /// A timer tick, delivered at [`super::Engine::wake_at`] or soon after.
    #[n(16)]
    Ticked,
    /// A user has requested a retry of these failed trials.
    #[n(17)]
    RetryRequested(#[n(0)] Vec<TrialId>),
    /// A request that is ignored if one with this idempotency key has been applied. Never stored or
    /// sent: files and requests carry the key beside the event.
    #[n(18)]
    Once(#[n(0)] Digest, #[n(1)] Box<Event>),
    /// A user has accepted changed code or another search space.
    #[n(19)]
    RevisionRequested(#[n(0)] Box<Creation>),
    /// A user steers one trial.
    #[n(20)]
    SteeringRequested(#[n(0)] TrialId, #[n(1)] Steering),
    /// The program of a unit has made reports that end no epoch.
    #[n(21)]
    UnitReported(#[n(0)] UnitAttempt, #[n(1)] CurvePart),
    /// A user has pressed Ctrl-C: a pause that hardly waits for running units. Never stored or sent.
    #[n(22)]
    InterruptRequested,
    /// A process is suspended since this unit, which has made this checkpoint. Sent every few seconds,
    /// and to every new leader.
    #[n(23)]
    ProcessSuspended(#[n(0)] UnitAttempt, #[n(1)] Digest),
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

    /// Whether this request may change or reopen a study that has ended.
    pub fn may_reopen_study(&self) -> bool {
        if let Event::SteeringRequested(_, steering) = self.bare() {
            return *steering != Steering::Stop;
        }
        matches!(
            self.bare(),
            Event::BudgetRequested(_)
                | Event::ConfigRequested(_)
                | Event::RetryRequested(_)
                | Event::RevisionRequested(_)
        )
    }

    /// The output checkpoint, if this is a result.
    pub fn output_checkpoint(&self) -> Option<Digest> {
        match self {
            Event::UnitFinished(_, output) => Some(output.state),
            _ => None,
        }
    }

    /// Whether `node` may send this event: only about its own slots, and nothing that only a leader
    /// knows.
    pub(crate) fn may_be_sent_by(&self, node: NodeId) -> bool {
        match self {
            Event::UnitRunning(attempt)
            | Event::UnitReported(attempt, _)
            | Event::ProcessSuspended(attempt, _)
            | Event::UnitFinished(attempt, _)
            | Event::UnitFailed(attempt, _) => attempt.slot.node == node,
            _ => false,
        }
    }
}
