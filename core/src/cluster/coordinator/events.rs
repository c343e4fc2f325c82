//! What the world tells the coordinator, and what it wants done.

use crate::cluster::diary::{Author, Happening};
use crate::cluster::label::LabelChange;
use crate::cluster::letter::{Origin, Report};
use crate::cluster::members::MemberOrder;
use crate::cluster::placement::Placement;
use crate::cluster::record::{ClusterRecord, StudyId};
use crate::cluster::user::User;
use crate::engine::{Event, Start, Try};
use crate::ids::{Digest, NodeId, SlotId, Stamp};
use crate::record::Creation;
use std::collections::BTreeSet;

/// A batch of records on its way to the journal; rises with every batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Ticket(pub u64);

/// An input of the coordinator. Any event may come late, twice or out of order.
#[derive(Debug, Clone, PartialEq)]
pub enum ClusterEvent {
    /// A node came, or says anew what it has.
    NodeReported(Report),
    /// A node's heartbeats are late.
    NodeSuspected(NodeId),
    /// A suspected node's heartbeats are back.
    NodeTrusted(NodeId),
    /// A node wants to leave when its units are done and others have what it has.
    NodeDraining(NodeId),
    /// A life of a node is over, and with it all it ran.
    NodeLeft {
        /// The node.
        node: NodeId,
        /// Which of its lives.
        boot: u64,
    },
    /// A trainer died; what it ran is lost, its successor is idle.
    SlotLost(SlotId),
    /// A node has a verified copy of a blob, or has made it. Comes before the result of the unit
    /// that made it.
    Arrived {
        /// The node.
        node: NodeId,
        /// The blob.
        blob: Digest,
        /// Tells this time from earlier ones.
        stamp: Stamp,
    },
    /// A node could not get a blob.
    Missed {
        /// The node.
        node: NodeId,
        /// The blob.
        blob: Digest,
        /// The node's error, for display only.
        why: String,
    },
    /// Something for one study.
    Study {
        /// Which study.
        study: StudyId,
        /// What.
        event: Event,
    },
    /// A study was submitted, its data is where [`super::Coordinator::plan`] said.
    Created {
        /// What it is made of.
        creation: Box<Creation>,
        /// Where its partitions are.
        placement: Placement,
        /// Its share of the slots.
        priority: u32,
    },
    /// A study's share of the slots changes.
    Prioritised {
        /// Which study.
        study: StudyId,
        /// Its share.
        priority: u32,
    },
    /// Somebody says something of a study.
    Labelled {
        /// Which study.
        study: StudyId,
        /// What is said anew.
        change: LabelChange,
    },
    /// The address that a study names was told of it.
    Told {
        /// Which study.
        study: StudyId,
        /// How many records the study had.
        records: u64,
        /// Why it has not heard of it, if it has not.
        why: Option<String>,
    },
    /// Somebody removes a study that is over.
    Removed(StudyId),
    /// An operator decides something about members.
    MembersOrdered(MemberOrder),
    /// Somebody may use the cluster from a browser, or may no more.
    UserSet {
        /// The name.
        name: String,
        /// `None` for no more.
        user: Option<User>,
    },
    /// Data is about to be brought for a study that will be submitted.
    Reserved(Vec<Digest>),
    /// These nodes vote now.
    Voting(BTreeSet<NodeId>),
    /// Something that belongs in the diary and changes nothing else; who asked for it, if anybody
    /// did.
    Happened(Happening, Option<Author>),
    /// Somebody asks for this; the diary tells who, if anything comes of it.
    Asked {
        /// Who.
        by: Author,
        /// For what.
        event: Box<ClusterEvent>,
    },
    /// The journal is durable up to and including this batch.
    Durable(Ticket),
    /// Time has passed: told at [`super::Coordinator::wake_at`] or soon after.
    Ticked,
}

/// Why a blob moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// A trial's checkpoint goes where its next unit runs.
    Hop,
    /// A checkpoint should not be lost with one node.
    Safety,
    /// A node is to hold data.
    Data,
}

/// An output of the coordinator; carried out in order.
#[derive(Debug, Clone, PartialEq)]
pub enum ClusterCommand {
    /// Append these to the journal, then tell [`ClusterEvent::Durable`].
    Append {
        /// Names the batch.
        ticket: Ticket,
        /// The records, in order; durable together or not at all.
        records: Vec<ClusterRecord>,
    },
    /// Start a unit.
    Start {
        /// Of which study.
        study: StudyId,
        /// What, where, from which state.
        start: Start,
        /// Who has that state; the node itself may be among them.
        sources: Vec<NodeId>,
        /// For so many milliseconds it may make no progress: then it counts as hung.
        patience_millis: u64,
    },
    /// End a unit between two batches.
    Stop {
        /// Of which study.
        study: StudyId,
        /// Which try.
        attempt: Try,
    },
    /// Bring a blob to a node.
    Copy {
        /// Where to.
        node: NodeId,
        /// What.
        blob: Digest,
        /// Who has it.
        sources: Vec<NodeId>,
        /// Whether it must survive a loss of power.
        durable: bool,
        /// What for.
        purpose: Purpose,
        /// For which study; of several, the first.
        study: StudyId,
    },
    /// Have a node download a shard that no live node holds.
    Download {
        /// The node that downloads it.
        node: NodeId,
        /// The hash that the object must have.
        blob: Digest,
        /// The object.
        origin: Origin,
    },
    /// Ask a node for a report: it may have missed something.
    Ask {
        /// Whom.
        node: NodeId,
    },
    /// Remove a blob from a node, unless it has come anew.
    Release {
        /// Where.
        node: NodeId,
        /// What.
        blob: Digest,
        /// The newest stamp of it that is known.
        stamp: Stamp,
    },
}
