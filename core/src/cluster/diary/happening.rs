//! The kinds of entries in the event log, and the text of each.
//!
//! To add something that can happen: a variant of [`Happening`], its word in [`Happening::kind`],
//! its sentence in [`fmt::Display`], and what older releases read in `Happening::stand_in`.

use crate::cluster::user::Rights;
use crate::ids::{NodeId, Term};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Why a node is gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub enum Absence {
    /// It was asked to leave, and has handed over.
    #[n(0)]
    Drained,
    /// Its machine refuses connections: the process has ended.
    #[n(1)]
    Ended,
    /// Nothing was heard of it for too long.
    #[n(2)]
    Silent,
    /// Another node has come under its number.
    #[n(3)]
    Replaced,
}

/// How a member of the journal has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub enum MemberChange {
    /// It votes from now on.
    #[n(0)]
    Promoted,
    /// It votes no more.
    #[n(1)]
    Demoted,
    /// It is no member any more.
    #[n(2)]
    Removed,
}

/// What can stand in the diary, in the past tense. Names are those of that time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub enum Happening {
    /// A node has come, or has started anew.
    #[n(0)]
    NodeJoined {
        /// Its number.
        #[n(0)]
        node: NodeId,
        /// Which of its lives.
        #[n(1)]
        boot: u64,
        /// Its name.
        #[n(2)]
        name: String,
    },
    /// A node has gone.
    #[n(1)]
    NodeLeft {
        /// Its number.
        #[n(0)]
        node: NodeId,
        /// Which of its lives.
        #[n(1)]
        boot: u64,
        /// Its name.
        #[n(2)]
        name: String,
        /// Why.
        #[n(3)]
        why: Absence,
    },
    /// Somebody asked a node to leave.
    #[n(2)]
    NodeDrained {
        /// Its name.
        #[n(0)]
        name: String,
    },
    /// A node began to lead.
    #[n(3)]
    LeaderElected {
        /// Its number.
        #[n(0)]
        node: NodeId,
        /// Its name.
        #[n(1)]
        name: String,
        /// Its term.
        #[n(2)]
        term: Term,
    },
    /// A member of the journal has changed.
    #[n(4)]
    MemberChanged {
        /// Its name.
        #[n(0)]
        name: String,
        /// How.
        #[n(1)]
        change: MemberChange,
    },
    /// The data of a study has got other places: a holder is gone, or there are new nodes.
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
    /// Somebody paused a study.
    #[n(7)]
    StudyPaused {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// Somebody let a study go on.
    #[n(8)]
    StudyResumed {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// Somebody gave a study another budget.
    #[n(9)]
    StudyExtended {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// Somebody cancelled a study.
    #[n(10)]
    StudyCancelled {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// Somebody gave a study another priority.
    #[n(11)]
    StudyPrioritised {
        /// Its name.
        #[n(0)]
        study: String,
        /// The priority.
        #[n(1)]
        priority: u32,
    },
    /// Somebody deleted a study.
    #[n(12)]
    StudyDeleted {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// Somebody may use the cluster from a browser, or may no more.
    #[n(13)]
    UserChanged {
        /// The name.
        #[n(0)]
        name: String,
        /// `None` for no more.
        #[n(1)]
        rights: Option<Rights>,
    },
    /// The address that a study names could not be told of it.
    #[n(14)]
    StudyNotTold {
        /// Its name.
        #[n(0)]
        study: String,
        /// Why.
        #[n(1)]
        why: String,
    },
    /// Somebody gave a study a configuration to try.
    #[n(15)]
    StudyEnqueued {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// Somebody changed what is said of a study.
    #[n(16)]
    StudyLabelled {
        /// Its name.
        #[n(0)]
        study: String,
    },
    /// A node fails a study where others succeed, and gets no more of its units.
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
    /// A study leaves out a node for being slow.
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
}

impl Happening {
    /// What a release that predates this variant reads in its place; `None` for the older variants.
    pub(super) fn stand_in(&self) -> Option<Self> {
        match self {
            Happening::NodeQuarantined { study, .. }
            | Happening::NodeReadmitted { study, .. }
            | Happening::NodeSlow { study, .. } => {
                Some(Happening::DataMoved { study: study.clone() })
            }
            _ => None,
        }
    }

    /// The word for it, for scripts.
    pub fn kind(&self) -> &'static str {
        match self {
            Happening::NodeJoined { .. } => "node-joined",
            Happening::NodeLeft { .. } => "node-left",
            Happening::NodeDrained { .. } => "node-drained",
            Happening::LeaderElected { .. } => "leader-elected",
            Happening::MemberChanged { .. } => "member-changed",
            Happening::DataMoved { .. } => "data-moved",
            Happening::StudySubmitted { .. } => "study-submitted",
            Happening::StudyPaused { .. } => "study-paused",
            Happening::StudyResumed { .. } => "study-resumed",
            Happening::StudyExtended { .. } => "study-extended",
            Happening::StudyCancelled { .. } => "study-cancelled",
            Happening::StudyPrioritised { .. } => "study-prioritised",
            Happening::StudyNotTold { .. } => "study-not-told",
            Happening::StudyLabelled { .. } => "study-labelled",
            Happening::StudyEnqueued { .. } => "study-enqueued",
            Happening::StudyDeleted { .. } => "study-deleted",
            Happening::UserChanged { .. } => "user-changed",
            Happening::NodeQuarantined { .. } => "node-quarantined",
            Happening::NodeReadmitted { .. } => "node-readmitted",
            Happening::NodeSlow { .. } => "node-slow",
        }
    }

    /// The name of the node that it is about.
    pub fn node(&self) -> Option<&str> {
        match self {
            Happening::NodeJoined { name, .. }
            | Happening::NodeLeft { name, .. }
            | Happening::NodeDrained { name }
            | Happening::LeaderElected { name, .. }
            | Happening::NodeQuarantined { name, .. }
            | Happening::NodeReadmitted { name, .. }
            | Happening::NodeSlow { name, .. }
            | Happening::MemberChanged { name, .. } => Some(name),
            _ => None,
        }
    }

    /// The name of the study that it is about.
    pub fn study(&self) -> Option<&str> {
        match self {
            Happening::DataMoved { study }
            | Happening::StudySubmitted { study }
            | Happening::StudyPaused { study }
            | Happening::StudyResumed { study }
            | Happening::StudyExtended { study }
            | Happening::StudyCancelled { study }
            | Happening::StudyPrioritised { study, .. }
            | Happening::StudyNotTold { study, .. }
            | Happening::StudyLabelled { study }
            | Happening::StudyEnqueued { study }
            | Happening::NodeQuarantined { study, .. }
            | Happening::NodeReadmitted { study, .. }
            | Happening::NodeSlow { study, .. }
            | Happening::StudyDeleted { study } => Some(study),
            _ => None,
        }
    }
}

impl fmt::Display for Happening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Happening::NodeJoined { name, .. } => write!(f, "node {name} has joined"),
            Happening::NodeLeft { name, why, .. } => match why {
                Absence::Drained => write!(f, "node {name} was drained and has left"),
                Absence::Ended => write!(f, "node {name} is down: its process has exited"),
                Absence::Silent => write!(f, "node {name} is down: it stopped responding"),
                Absence::Replaced => write!(f, "node {name} is down: another node has its ID"),
            },
            Happening::NodeDrained { name } => write!(f, "node {name} is draining"),
            Happening::LeaderElected { name, term, .. } => {
                write!(f, "node {name} became the leader in {term}")
            }
            Happening::MemberChanged { name, change } => match change {
                MemberChange::Promoted => write!(f, "node {name} was promoted to voter"),
                MemberChange::Demoted => write!(f, "node {name} was demoted to non-voter"),
                MemberChange::Removed => write!(f, "node {name} was removed from the members"),
            },
            Happening::DataMoved { study } => {
                write!(f, "the data placement of {study} was changed")
            }
            Happening::StudySubmitted { study } => write!(f, "{study} was submitted"),
            Happening::StudyPaused { study } => write!(f, "{study} was paused"),
            Happening::StudyResumed { study } => write!(f, "{study} was resumed"),
            Happening::StudyExtended { study } => write!(f, "the budget of {study} was changed"),
            Happening::StudyCancelled { study } => write!(f, "{study} was cancelled"),
            Happening::StudyPrioritised { study, priority } => {
                write!(f, "the priority of {study} was set to {priority}")
            }
            Happening::StudyNotTold { study, why } => {
                write!(f, "run.webhook of {study} failed: {why}")
            }
            Happening::StudyLabelled { study } => write!(f, "the labels of {study} were changed"),
            Happening::StudyEnqueued { study } => {
                write!(f, "a configuration was enqueued for {study}")
            }
            Happening::NodeQuarantined { study, name, error } => {
                write!(f, "node {name} is quarantined for {study}: {error}")
            }
            Happening::NodeReadmitted { study, name } => {
                write!(f, "node {name} is no longer quarantined for {study}")
            }
            Happening::NodeSlow { study, name, times } => {
                write!(f, "node {name} is about {times} times slower than others for {study}")
            }
            Happening::StudyDeleted { study } => write!(f, "{study} was deleted"),
            Happening::UserChanged { name, rights: Some(rights) } => {
                write!(f, "{name} has the role {rights}")
            }
            Happening::UserChanged { name, rights: None } => {
                write!(f, "user {name} was removed")
            }
        }
    }
}
