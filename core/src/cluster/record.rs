//! The records of a cluster's journal: those of individual studies, and cluster-wide ones.

use super::bootstrap::ClusterId;
use super::event_log::EventLogEntry;
use super::label::Label;
use super::members::MembershipCommand;
use super::placement::Placement;
use super::user::User;
use crate::encoding;
use crate::engine::Event;
use crate::ids::{NodeId, Timestamp};
use crate::record::{DecodeError, JournalEntry};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;

/// The priorities that a study may have; shares of the slots are proportional to them.
pub const PRIORITIES: RangeInclusive<u32> = 1..=100;

/// The default priority of a study.
pub const DEFAULT_PRIORITY: u32 = 10;

/// A study of the cluster, numbered from 0 in order of submission.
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
pub struct StudyId(pub u32);

impl fmt::Display for StudyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "study {}", self.0)
    }
}

/// A record of the cluster's journal.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum ClusterRecord {
    /// Bootstrap is complete: all initial voters have persisted their membership.
    #[n(0)]
    Bootstrapped {
        #[n(0)]
        cluster: ClusterId,
        /// The target number of voters.
        #[n(1)]
        voters: u32,
        /// The cluster that it replaces after a forced recovery.
        #[n(2)]
        after: Option<ClusterId>,
    },
    /// A node was seen for the first time, or under a new name.
    #[n(1)]
    NodeNamed {
        #[n(0)]
        node: NodeId,
        #[n(1)]
        name: String,
        #[n(2)]
        at: Timestamp,
    },
    /// An operator changed the membership.
    #[n(2)]
    MembersOrdered(#[n(0)] MembershipCommand),
    /// A record of one study. A study's first record is its creation.
    #[n(3)]
    Study {
        #[n(0)]
        study: StudyId,
        #[n(1)]
        entry: JournalEntry,
    },
    /// A study's data placement was set.
    #[n(4)]
    Placed {
        #[n(0)]
        study: StudyId,
        /// The holders of each partition.
        #[n(1)]
        placement: Placement,
    },
    /// A study's priority was set.
    #[n(5)]
    Prioritised {
        #[n(0)]
        study: StudyId,
        /// One of [`PRIORITIES`].
        #[n(1)]
        priority: u32,
    },
    /// A user requested that a study run, pause or be cancelled. Reaching that state waits for the
    /// running units, so the request itself is recorded.
    #[n(6)]
    StateRequested {
        #[n(0)]
        study: StudyId,
        #[n(1)]
        wanted: DesiredState,
    },
    /// A user removed an ended study. Its name is free, and its data is no longer needed.
    #[n(7)]
    Removed {
        #[n(0)]
        study: StudyId,
    },
    /// An entry of the event log.
    #[n(8)]
    Logged(#[n(0)] EventLogEntry),
    /// A dashboard user was added, changed or removed.
    #[n(9)]
    UserSet {
        #[n(0)]
        name: String,
        /// `None` removes the user.
        #[n(1)]
        user: Option<User>,
    },
    /// A study's label changed.
    #[n(10)]
    Labelled {
        #[n(0)]
        study: StudyId,
        /// The complete new label.
        #[n(1)]
        label: Label,
    },
    /// A study's webhook was notified.
    #[n(11)]
    Notified {
        #[n(0)]
        study: StudyId,
        /// The study's record count at the notification.
        #[n(1)]
        records: u64,
    },
}

/// The state of a study that users have requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub enum DesiredState {
    /// Keep running.
    #[default]
    #[n(0)]
    Running,
    /// Pause when the running units are done.
    #[n(1)]
    Paused,
    /// End when the running units are done.
    #[n(2)]
    Cancelled,
}

impl DesiredState {
    /// The state that a user's event requests, if any.
    pub(super) fn requested_by(event: &Event) -> Option<Self> {
        match event {
            Event::PauseRequested => Some(DesiredState::Paused),
            Event::ResumeRequested => Some(DesiredState::Running),
            Event::CancelRequested => Some(DesiredState::Cancelled),
            _ => None,
        }
    }

    /// The event that moves an engine to this state.
    pub(super) fn event(self) -> Option<Event> {
        match self {
            DesiredState::Running => None,
            DesiredState::Paused => Some(Event::PauseRequested),
            DesiredState::Cancelled => Some(Event::CancelRequested),
        }
    }
}

impl ClusterRecord {
    /// The bytes to store: see [`crate::encoding`].
    pub fn encode(&self) -> Vec<u8> {
        encoding::encode(self)
    }

    /// Decodes what [`ClusterRecord::encode`] wrote.
    ///
    /// # Errors
    /// Fails on a newer format or malformed bytes. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        encoding::decode(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::event_log::{Author, EventKind};
    use crate::cluster::user::UserRole;
    use crate::ids::Digest;
    use crate::testing::{creation, journal};

    #[test]
    fn records_round_trip_and_corrupt_bytes_are_rejected() {
        let entry = journal(creation(1, 1, 2), vec![]).remove(0);
        let records = [
            ClusterRecord::Bootstrapped { cluster: ClusterId(7), voters: 3, after: None },
            ClusterRecord::NodeNamed {
                node: NodeId(3),
                name: "node3".to_owned(),
                at: Timestamp(1),
            },
            ClusterRecord::MembersOrdered(MembershipCommand::Voters(5)),
            ClusterRecord::Study {
                study: StudyId(1),
                entry: JournalEntry { at: Timestamp(5), ..entry },
            },
            ClusterRecord::Placed { study: StudyId(1), placement: vec![vec![NodeId(1)]] },
            ClusterRecord::Prioritised { study: StudyId(1), priority: 10 },
            ClusterRecord::StateRequested { study: StudyId(1), wanted: DesiredState::Paused },
            ClusterRecord::Labelled {
                study: StudyId(1),
                label: Label { tags: vec!["first".to_owned()], ..Label::default() },
            },
            ClusterRecord::Notified { study: StudyId(1), records: 900 },
            ClusterRecord::Removed { study: StudyId(1) },
            ClusterRecord::Logged(EventLogEntry {
                number: 7,
                at: Timestamp(5),
                what: EventKind::StudyCancelled { study: "digits".to_owned() },
                by: Some(Author::new("ann@desk", "10.0.0.7")),
                repeats: 2,
            }),
            ClusterRecord::UserSet {
                name: "ann".to_owned(),
                user: Some(User {
                    role: UserRole::Viewer,
                    token: Digest::of(b"token"),
                    until: crate::ids::Timestamp(1),
                }),
            },
        ];
        for record in records {
            let bytes = record.encode();
            assert_eq!(ClusterRecord::decode(&bytes), Ok(record));
            assert!(ClusterRecord::decode(&bytes[..bytes.len() - 1]).is_err());
            assert!(ClusterRecord::decode(&[bytes.as_slice(), &[0]].concat()).is_err());
        }
        let found = encoding::FORMAT + 1;
        assert_eq!(ClusterRecord::decode(&[found as u8, 0, 1]), Err(DecodeError::Newer { found }));
        assert!(ClusterRecord::decode(&[1]).is_err());
    }
}
