//! The kinds of entries in the event log, and the text of each.
//!
//! To add an event kind: add a variant of [`EventKind`], its identifier in [`EventKind::kind`], and
//! its text in [`fmt::Display`].

use crate::cluster::user::UserRole;
use crate::ids::{NodeId, Term};
use minicbor::{Decode, Encode};
use std::fmt;

/// Why a node left.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum LeaveReason {
    /// It was drained and has handed over its work.
    #[n(0)]
    Drained,
    /// Its host refuses connections, so the process has exited.
    #[n(1)]
    Ended,
    /// It was unresponsive for too long.
    #[n(2)]
    Silent,
    /// Another node has joined with its id.
    #[n(3)]
    Replaced,
}

/// A change of a member's role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum MemberChange {
    /// It became a voter.
    #[n(0)]
    Promoted,
    /// It is no longer a voter.
    #[n(1)]
    Demoted,
    /// It is no longer a member.
    #[n(2)]
    Removed,
}

/// An event in the event log. Names are recorded as they were at the time.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum EventKind {
    /// A node joined or restarted.
    #[n(0)]
    NodeJoined {
        /// Its number.
        #[n(0)]
        node: NodeId,
        /// The node's incarnation.
        #[n(1)]
        incarnation_number: u64,
        /// Its name.
        #[n(2)]
        name: String,
    },
    /// A node left.
    #[n(1)]
    NodeLeft {
        /// Its number.
        #[n(0)]
        node: NodeId,
        /// The node's incarnation.
        #[n(1)]
        incarnation_number: u64,
        /// Its name.
        #[n(2)]
        name: String,
        #[n(3)]
        why: LeaveReason,
    },
    /// A user asked a node to drain.
    #[n(2)]
    NodeDrained {
        /// Its name.
        #[n(0)]
        name: String,
    },
    /// A node became the leader.
    #[n(3)]
    LeaderElected {
        /// Its number.
        #[n(0)]
        node: NodeId,
        #[n(1)]
        name: String,
        #[n(2)]
        term: Term,
    },
    /// A member was promoted, demoted or removed.
    #[n(4)]
    MemberChanged {
        /// Its name.
        #[n(0)]
        name: String,
        #[n(1)]
        change: MemberChange,
    },
    /// A study's data placement changed, because a holder left or nodes joined.
    #[n(5)]
    DataMoved {
        /// The study's name.
        #[n(0)]
        study: String,
    },
    /// A study was submitted.
    #[n(6)]
    StudySubmitted {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// A user paused a study.
    #[n(7)]
    StudyPaused {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// A user resumed a study.
    #[n(8)]
    StudyResumed {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// A user changed a study's budget.
    #[n(9)]
    StudyExtended {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// A user cancelled a study.
    #[n(10)]
    StudyCancelled {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// A user changed a study's priority.
    #[n(11)]
    StudyPrioritised {
        /// Its name.
        #[n(0)]
        study: String,
        #[n(1)]
        priority: u32,
    },
    /// A user deleted a study.
    #[n(12)]
    StudyDeleted {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// A dashboard user was added, changed or removed.
    #[n(13)]
    UserChanged {
        #[n(0)]
        name: String,
        /// The user's role; `None` if the user was removed.
        #[n(1)]
        role: Option<UserRole>,
    },
    /// A study's webhook notification failed.
    #[n(14)]
    WebhookFailed {
        /// Its name.
        #[n(0)]
        study: String,
        /// The error.
        #[n(1)]
        why: String,
    },
    /// A user enqueued a configuration.
    #[n(15)]
    StudyEnqueued {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// A user changed a study's label.
    #[n(16)]
    StudyLabelled {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// A study's units fail on this node but succeed on others, so it gets no more of them.
    #[n(17)]
    NodeQuarantined {
        /// The study's name.
        #[n(0)]
        study: String,
        /// The node's name.
        #[n(1)]
        name: String,
        /// Its latest error.
        #[n(2)]
        error: String,
    },
    /// A quarantine has ended.
    #[n(18)]
    NodeReadmitted {
        /// The study's name.
        #[n(0)]
        study: String,
        /// The node's name.
        #[n(1)]
        name: String,
    },
    /// A study excludes a node for being slow.
    #[n(19)]
    NodeSlow {
        /// The study's name.
        #[n(0)]
        study: String,
        /// The node's name.
        #[n(1)]
        name: String,
        /// About how many times slower than others it is.
        #[n(2)]
        times: u32,
    },
    /// A node's copy of a study's data or checkpoint was corrupt or missing.
    #[n(20)]
    CopyCorrupt {
        /// The study's name.
        #[n(0)]
        study: String,
        /// The node's name.
        #[n(1)]
        name: String,
        /// How many copies are left on live nodes.
        #[n(2)]
        copies: u32,
    },
    /// The mirror has begun to fail or to lag, or has caught up.
    #[n(21)]
    MirrorChanged {
        /// How it stands; `None` once it has caught up.
        #[n(0)]
        problem: Option<String>,
    },
    /// The cluster was restored from its mirror.
    #[n(22)]
    MirrorRestored {
        /// The time since the mirror's last update.
        #[n(0)]
        seconds_old: u64,
    },
    /// The checkpoints that a study does not keep were deleted.
    #[n(23)]
    StudyCleaned {
        #[n(0)]
        study: String,
    },
    /// A trial was asked to give up its slot to another study.
    #[n(24)]
    TrialPreempted {
        #[n(0)]
        study: String,
        #[n(1)]
        trial: u32,
    },
}

impl EventKind {
    /// A stable, machine-readable identifier.
    pub fn kind(&self) -> &'static str {
        match self {
            EventKind::NodeJoined { .. } => "node-joined",
            EventKind::NodeLeft { .. } => "node-left",
            EventKind::NodeDrained { .. } => "node-drained",
            EventKind::LeaderElected { .. } => "leader-elected",
            EventKind::MemberChanged { .. } => "member-changed",
            EventKind::DataMoved { .. } => "data-moved",
            EventKind::StudySubmitted { .. } => "study-submitted",
            EventKind::StudyPaused { .. } => "study-paused",
            EventKind::StudyResumed { .. } => "study-resumed",
            EventKind::StudyExtended { .. } => "study-extended",
            EventKind::StudyCancelled { .. } => "study-cancelled",
            EventKind::StudyPrioritised { .. } => "study-prioritised",
            EventKind::WebhookFailed { .. } => "study-not-told",
            EventKind::StudyLabelled { .. } => "study-labelled",
            EventKind::StudyEnqueued { .. } => "study-enqueued",
            EventKind::StudyDeleted { .. } => "study-deleted",
            EventKind::StudyCleaned { .. } => "study-cleaned",
            EventKind::TrialPreempted { .. } => "trial-preempted",
            EventKind::UserChanged { .. } => "user-changed",
            EventKind::NodeQuarantined { .. } => "node-quarantined",
            EventKind::NodeReadmitted { .. } => "node-readmitted",
            EventKind::NodeSlow { .. } => "node-slow",
            EventKind::CopyCorrupt { .. } => "copy-corrupt",
            EventKind::MirrorChanged { problem: Some(_) } => "mirror-behind",
            EventKind::MirrorChanged { problem: None } => "mirror-caught-up",
            EventKind::MirrorRestored { .. } => "mirror-restored",
        }
    }

    /// The name of the affected node, if any.
    pub fn node(&self) -> Option<&str> {
        match self {
            EventKind::NodeJoined { name, .. }
            | EventKind::NodeLeft { name, .. }
            | EventKind::NodeDrained { name }
            | EventKind::LeaderElected { name, .. }
            | EventKind::NodeQuarantined { name, .. }
            | EventKind::NodeReadmitted { name, .. }
            | EventKind::NodeSlow { name, .. }
            | EventKind::CopyCorrupt { name, .. }
            | EventKind::MemberChanged { name, .. } => Some(name),
            _ => None,
        }
    }

    /// The name of the affected study, if any.
    pub fn study(&self) -> Option<&str> {
        match self {
            EventKind::DataMoved { study }
            | EventKind::StudySubmitted { study }
            | EventKind::StudyPaused { study }
            | EventKind::StudyResumed { study }
            | EventKind::StudyExtended { study }
            | EventKind::StudyCancelled { study }
            | EventKind::StudyPrioritised { study, .. }
            | EventKind::WebhookFailed { study, .. }
            | EventKind::StudyLabelled { study }
            | EventKind::StudyEnqueued { study }
            | EventKind::NodeQuarantined { study, .. }
            | EventKind::NodeReadmitted { study, .. }
            | EventKind::NodeSlow { study, .. }
            | EventKind::CopyCorrupt { study, .. }
            | EventKind::StudyCleaned { study }
            | EventKind::TrialPreempted { study, .. }
            | EventKind::StudyDeleted { study } => Some(study),
            _ => None,
        }
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EventKind::NodeJoined { name, .. } => write!(f, "node {name} has joined"),
            EventKind::NodeLeft { name, why, .. } => match why {
                LeaveReason::Drained => write!(f, "node {name} was drained and has left"),
                LeaveReason::Ended => write!(f, "node {name} is down: its process has exited"),
                LeaveReason::Silent => write!(f, "node {name} is down: it stopped responding"),
                LeaveReason::Replaced => write!(f, "node {name} is down: another node has its ID"),
            },
            EventKind::NodeDrained { name } => write!(f, "node {name} is draining"),
            EventKind::LeaderElected { name, term, .. } => {
                write!(f, "node {name} became the leader in {term}")
            }
            EventKind::MemberChanged { name, change } => match change {
                MemberChange::Promoted => write!(f, "node {name} was promoted to voter"),
                MemberChange::Demoted => write!(f, "node {name} was demoted to non-voter"),
                MemberChange::Removed => write!(f, "node {name} was removed from the members"),
            },
            EventKind::DataMoved { study } => {
                write!(f, "the data placement of {study} was changed")
            }
            EventKind::StudySubmitted { study } => write!(f, "{study} was submitted"),
            EventKind::StudyPaused { study } => write!(f, "{study} was paused"),
            EventKind::StudyResumed { study } => write!(f, "{study} was resumed"),
            EventKind::StudyExtended { study } => write!(f, "the budget of {study} was changed"),
            EventKind::StudyCancelled { study } => write!(f, "{study} was cancelled"),
            EventKind::StudyPrioritised { study, priority } => {
                write!(f, "the priority of {study} was set to {priority}")
            }
            EventKind::WebhookFailed { study, why } => {
                write!(f, "run.webhook of {study} failed: {why}")
            }
            EventKind::StudyLabelled { study } => write!(f, "the labels of {study} were changed"),
            EventKind::StudyEnqueued { study } => {
                write!(f, "a configuration was enqueued for {study}")
            }
            EventKind::NodeQuarantined { study, name, error } => {
                write!(f, "node {name} is quarantined for {study}: {error}")
            }
            EventKind::NodeReadmitted { study, name } => {
                write!(f, "node {name} is no longer quarantined for {study}")
            }
            EventKind::NodeSlow { study, name, times } => {
                write!(f, "node {name} is about {times} times slower than others for {study}")
            }
            EventKind::CopyCorrupt { study, name, copies } => {
                write!(f, "a file of {study} on node {name} is corrupt or missing; ")?;
                f.write_str(match copies {
                    0 => "no live node has another copy",
                    _ => "it is replicated again from another node",
                })
            }
            EventKind::MirrorChanged { problem } => {
                f.write_str(problem.as_deref().unwrap_or("the mirror has caught up"))
            }
            EventKind::MirrorRestored { seconds_old } => write!(
                f,
                "the cluster was restored from its mirror as of {seconds_old} s ago; later changes are lost"
            ),
            EventKind::StudyCleaned { study } => write!(f, "{study} was cleaned"),
            EventKind::TrialPreempted { study, trial } => {
                write!(f, "trial {trial} of {study} is preempted for another study")
            }
            EventKind::StudyDeleted { study } => write!(f, "{study} was deleted"),
            EventKind::UserChanged { name, role: Some(role) } => {
                write!(f, "{name} has the role {role}")
            }
            EventKind::UserChanged { name, role: None } => {
                write!(f, "user {name} was removed")
            }
        }
    }
}
