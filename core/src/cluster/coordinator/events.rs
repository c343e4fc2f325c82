//! The coordinator's inputs (events) and outputs (commands).

use crate::cluster::event_log::{Author, EventKind};
use crate::cluster::label::LabelChange;
use crate::cluster::members::MembershipCommand;
use crate::cluster::message::{NodeReport, Origin};
use crate::cluster::placement::Placement;
use crate::cluster::record::{ClusterRecord, StudyId};
use crate::cluster::user::User;
use crate::engine::{Event, Start, UnitAttempt};
use crate::ids::{Digest, NodeId, SlotId, Stamp};
use crate::record::Creation;
use std::collections::BTreeSet;

/// Identifies a batch of records sent to the journal. Increases with every batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Ticket(pub u64);

/// An input of the coordinator. Any event may come late, twice or out of order.
#[derive(Debug, Clone, PartialEq)]
pub enum ClusterEvent {
    /// A node joined, or reported its state again.
    NodeReported(NodeReport),
    /// A node's heartbeats are late.
    NodeSuspected(NodeId),
    /// A suspected node's heartbeats are back.
    NodeTrusted(NodeId),
    /// A node will leave once its units are done and its blobs are replicated elsewhere.
    NodeDraining(NodeId),
    /// This incarnation of the node has ended; its running units are lost.
    NodeLeft {
        node: NodeId,
        /// The incarnation number.
        incarnation_number: u64,
    },
    /// A trainer died. Its unit is lost, and its replacement is idle.
    SlotLost(SlotId),
    /// A node has received and verified a blob, or produced it. Precedes the result of the unit
    /// that produced it.
    Arrived {
        node: NodeId,
        blob: Digest,
        /// Distinguishes this arrival of the blob from earlier ones.
        stamp: Stamp,
    },
    /// A node failed to fetch a blob.
    Missed {
        node: NodeId,
        blob: Digest,
        /// The node's error, for display only.
        why: String,
    },
    /// A node's copy of a blob was corrupt or missing.
    Corrupt { node: NodeId, blob: Digest },
    /// An event for one study's engine.
    Study { study: StudyId, event: Event },
    /// A study was submitted. Its data is placed according to [`super::Coordinator::plan`].
    Created {
        creation: Box<Creation>,
        placement: Placement,
        /// Its weight when slots are shared.
        priority: u32,
    },
    /// A study's priority changed.
    Prioritised { study: StudyId, priority: u32 },
    /// A user changed a study's label.
    Labelled { study: StudyId, change: LabelChange },
    /// A study's webhook was notified, or the notification failed.
    Notified {
        study: StudyId,
        /// The study's record count at the notification.
        records: u64,
        /// The error, if delivery failed.
        why: Option<String>,
    },
    /// A user removed an ended study.
    Removed(StudyId),
    /// A user cleaned an ended study.
    Cleaned(StudyId),
    /// An operator changed the membership.
    MembersOrdered(MembershipCommand),
    /// A dashboard user was added, changed or removed.
    UserSet {
        name: String,
        /// `None` removes the user.
        user: Option<User>,
    },
    /// These blobs are about to be uploaded for a new study.
    Reserved(Vec<Digest>),
    /// The current set of voters.
    Voting(BTreeSet<NodeId>),
    /// An entry for the event log, with the user who caused it, if any. Has no other effect.
    Happened(EventKind, Option<Author>),
    /// An event requested by a user. If it has an effect, the event log records its author.
    Asked { by: Author, event: Box<ClusterEvent> },
    /// The journal is durable up to and including this batch.
    Durable(Ticket),
    /// A timer tick, sent at [`super::Coordinator::wake_at`] or soon after.
    Ticked,
}

/// Why a blob is copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CopyPurpose {
    /// A trial's checkpoint goes where its next unit runs.
    Hop,
    /// A second replica, so that a checkpoint survives the loss of one node.
    Safety,
    /// Data goes to one of its holders.
    Data,
}

/// An output of the coordinator. Commands are executed in order.
#[derive(Debug, Clone, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "most commands are starts, and none is kept")]
pub enum ClusterCommand {
    /// Append records to the journal, then send [`ClusterEvent::Durable`].
    Append {
        ticket: Ticket,
        /// The records, in order. They become durable atomically.
        records: Vec<ClusterRecord>,
    },
    /// Start a unit.
    Start {
        study: StudyId,
        /// The unit, its slot and its input checkpoint.
        start: Start,
        /// The holders of the input checkpoint, which may include the node itself.
        sources: Vec<NodeId>,
        /// The unit counts as hung after this long without progress.
        patience_millis: u64,
    },
    /// Stop a unit between two batches.
    Stop { study: StudyId, attempt: UnitAttempt },
    /// Copy a blob to a node.
    Copy {
        /// The target node.
        node: NodeId,
        blob: Digest,
        /// The nodes that hold the blob.
        sources: Vec<NodeId>,
        /// Whether the copy must survive a power loss.
        durable: bool,
        purpose: CopyPurpose,
        /// The study that needs it; the first, if there are several.
        study: StudyId,
    },
    /// Request a report from a node, which may have missed a command.
    Ask { node: NodeId },
    /// Remove a blob from a node, unless it has arrived again since.
    Release {
        node: NodeId,
        blob: Digest,
        /// The blob's latest known stamp. A copy with a newer one is kept.
        stamp: Stamp,
    },
    /// Have a node download a blob that no live node holds.
    Download {
        /// The node that downloads it.
        node: NodeId,
        /// The hash that the object must have.
        blob: Digest,
        /// The object.
        origin: Origin,
    },
    /// Let a unit save and end after its current partition.
    Shorten { study: StudyId, attempt: UnitAttempt },
    /// Suspend the process that a unit has left in its slot.
    Suspend { study: StudyId, attempt: UnitAttempt },
    /// End the process that was suspended after a unit.
    EndSuspended { study: StudyId, attempt: UnitAttempt },
}
