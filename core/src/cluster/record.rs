//! The format of a cluster's journal: records of studies, and what concerns the studies together.

use super::diary::Entry as DiaryEntry;
use super::founding::ClusterId;
use super::label::Label;
use super::members::MemberOrder;
use super::placement::Placement;
use super::user::User;
use crate::encoding::{self, Format};
use crate::engine::Event;
use crate::ids::{Moment, NodeId};
use crate::record::{DecodeError, Entry};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;

/// The priorities that a study may have; shares of the slots are proportional to them.
pub const PRIORITIES: RangeInclusive<u32> = 1..=100;

/// The priority of a study that was given none.
pub const PRIORITY: u32 = 10;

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

/// Everything that can happen to a cluster, in the past tense.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Encode, Decode)]
pub enum ClusterRecord {
    /// All first voters have stored that they vote: the cluster exists.
    #[n(0)]
    Founded {
        /// Its number.
        #[n(0)]
        cluster: ClusterId,
        /// How many nodes are to vote.
        #[n(1)]
        voters: u32,
        /// The cluster that it continues, if that had lost too many voters.
        #[n(2)]
        after: Option<ClusterId>,
    },
    /// A node was seen for the first time, or under a new name.
    #[n(1)]
    NodeNamed {
        /// The node.
        #[n(0)]
        node: NodeId,
        /// Its name.
        #[n(1)]
        name: String,
        /// When.
        #[n(2)]
        at: Moment,
    },
    /// An operator has decided something about members.
    #[n(2)]
    MembersOrdered(#[n(0)] MemberOrder),
    /// Something happened to a study; its first entry is its creation.
    #[n(3)]
    Study {
        /// Which study.
        #[n(0)]
        study: StudyId,
        /// What.
        #[n(1)]
        entry: Entry,
    },
    /// It was decided which nodes hold a study's data.
    #[n(4)]
    Placed {
        /// Which study.
        #[n(0)]
        study: StudyId,
        /// The holders of each partition.
        #[n(1)]
        placement: Placement,
    },
    /// A study's share of the slots was set.
    #[n(5)]
    Prioritised {
        /// Which study.
        #[n(0)]
        study: StudyId,
        /// One of [`PRIORITIES`].
        #[n(1)]
        priority: u32,
    },
    /// Somebody asked for a study to run, pause or end. What follows from it may take as long as
    /// the units under way; this says that it will not be forgotten.
    #[n(6)]
    Wanted {
        /// Which study.
        #[n(0)]
        study: StudyId,
        /// What is wanted of it.
        #[n(1)]
        wanted: Wanted,
    },
    /// Somebody removed a study that was over: its name is free, its data of no use.
    #[n(7)]
    Removed {
        /// Which study.
        #[n(0)]
        study: StudyId,
    },
    /// Something for the cluster's diary.
    #[n(8)]
    Noted(#[n(0)] DiaryEntry),
    /// Somebody may use the cluster from a browser, or may no more.
    #[n(9)]
    UserSet {
        /// The name.
        #[n(0)]
        name: String,
        /// `None` for no more.
        #[n(1)]
        user: Option<User>,
    },
    /// Somebody said something of a study.
    #[n(10)]
    Labelled {
        /// Which study.
        #[n(0)]
        study: StudyId,
        /// All that is said of it now.
        #[n(1)]
        label: Label,
    },
    /// The address that a study names has heard of the study, as far as so many records tell.
    #[n(11)]
    Told {
        /// Which study.
        #[n(0)]
        study: StudyId,
        /// How many records it had.
        #[n(1)]
        records: u64,
    },
}

/// What users want of a study.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, Encode, Decode)]
pub enum Wanted {
    /// It is to run.
    #[default]
    #[n(0)]
    Running,
    /// It is to pause when its units are done.
    #[n(1)]
    Paused,
    /// It is to end when its units are done.
    #[n(2)]
    Cancelled,
}

impl Wanted {
    /// What an event of a user asks for.
    pub(super) fn by(event: &Event) -> Option<Self> {
        match event {
            Event::PauseRequested => Some(Wanted::Paused),
            Event::ResumeRequested => Some(Wanted::Running),
            Event::CancelRequested => Some(Wanted::Cancelled),
            _ => None,
        }
    }

    /// The event that asks an engine for it.
    pub(super) fn event(self) -> Option<Event> {
        match self {
            Wanted::Running => None,
            Wanted::Paused => Some(Event::PauseRequested),
            Wanted::Cancelled => Some(Event::CancelRequested),
        }
    }
}

impl ClusterRecord {
    /// The bytes to store: see [`crate::encoding`].
    pub fn encode(&self) -> Vec<u8> {
        encoding::encode(self, Format::NEWEST)
    }

    /// Reads what [`ClusterRecord::encode`] wrote.
    ///
    /// # Errors
    /// A newer format, or bytes that are no record. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        encoding::decode(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::diary::{Author, Happening};
    use crate::cluster::user::Rights;
    use crate::ids::Digest;
    use crate::testing::{creation, journal};

    #[test]
    fn records_survive_their_bytes_and_damage_is_refused() {
        let entry = journal(creation(1, 1, 2), vec![]).remove(0);
        let records = [
            ClusterRecord::Founded { cluster: ClusterId(7), voters: 3, after: None },
            ClusterRecord::NodeNamed { node: NodeId(3), name: "node3".to_owned(), at: Moment(1) },
            ClusterRecord::MembersOrdered(MemberOrder::Voters(5)),
            ClusterRecord::Study { study: StudyId(1), entry: Entry { at: Moment(5), ..entry } },
            ClusterRecord::Placed { study: StudyId(1), placement: vec![vec![NodeId(1)]] },
            ClusterRecord::Prioritised { study: StudyId(1), priority: 10 },
            ClusterRecord::Wanted { study: StudyId(1), wanted: Wanted::Paused },
            ClusterRecord::Labelled {
                study: StudyId(1),
                label: Label { tags: vec!["first".to_owned()], ..Label::default() },
            },
            ClusterRecord::Told { study: StudyId(1), records: 900 },
            ClusterRecord::Removed { study: StudyId(1) },
            ClusterRecord::Noted(DiaryEntry {
                number: 7,
                at: Moment(5),
                what: Happening::StudyCancelled { study: "digits".to_owned() },
                by: Some(Author::new("ann@desk", "10.0.0.7")),
                repeats: 2,
            }),
            ClusterRecord::UserSet {
                name: "ann".to_owned(),
                user: Some(User {
                    rights: Rights::Viewer,
                    token: Digest::of(b"token"),
                    until: crate::ids::Moment(1),
                }),
            },
        ];
        for record in records {
            let bytes = record.encode();
            assert_eq!(ClusterRecord::decode(&bytes), Ok(record));
            assert!(ClusterRecord::decode(&bytes[..bytes.len() - 1]).is_err());
            assert!(ClusterRecord::decode(&[bytes.as_slice(), &[0]].concat()).is_err());
        }
        assert_eq!(ClusterRecord::decode(&[9, 0, 1]), Err(DecodeError::Newer { found: 9 }));
        assert!(ClusterRecord::decode(&[1]).is_err());
    }
}
