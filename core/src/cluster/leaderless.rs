//! Reads without a leader: which node responds, and which response a client trusts.
//!
//! A node without a leader cannot tell whether the cluster has none, or whether it is cut off from
//! a healthy one. So it responds from its own history and marks the response. A client uses a marked
//! response only if no node has a leader.

use std::fmt;

/// Who leads, as far as a node knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KnownLeader {
    /// The node itself.
    ThisNode,
    /// Another node.
    Other,
    /// It knows of no leader.
    Unknown,
}

/// What a node knows when a request arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalView {
    /// Who leads.
    pub leader: KnownLeader,
    /// How many journal records it has applied; `None` if it has no journal.
    pub records: Option<u64>,
    /// The number of voters; 0 if it has no journal.
    pub voters: usize,
    /// How many of them it sees alive, including itself.
    pub voters_online: usize,
}

impl LocalView {
    /// Whether it answers a read of the history itself, instead of forwarding it to the leader.
    pub fn reads_locally(&self) -> bool {
        match self.leader {
            KnownLeader::ThisNode => true,
            KnownLeader::Other => false,
            KnownLeader::Unknown => self.records.is_some(),
        }
    }

    /// The mark for its responses, unless it has a leader. A leader that sees no quorum does not
    /// count: it learns of its successor only when the partition heals.
    pub fn mark(&self) -> Option<Leaderless> {
        let sees_quorum = self.voters_online > self.voters / 2;
        let has_leader = match self.leader {
            KnownLeader::ThisNode => sees_quorum,
            KnownLeader::Other => sees_quorum || self.voters == 0,
            KnownLeader::Unknown => false,
        };
        let records = self.records.unwrap_or_default();
        (!has_leader).then_some(Leaderless { sees_quorum, records })
    }
}

/// The mark on a response from a node without a leader. Of two such responses, the one with the
/// greater mark is trusted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Leaderless {
    /// Whether the node sees a quorum of voters, so that an election should succeed soon.
    pub sees_quorum: bool,
    /// How many journal records it has applied.
    pub records: u64,
}

impl Leaderless {
    /// Reads the form that `Display` writes. Unknown parts are ignored, so that more can be added.
    pub fn parse(text: &str) -> Self {
        let mut mark = Self::default();
        for part in text.split(',') {
            match part.trim().split_once('=') {
                Some(("quorum", value)) => mark.sees_quorum = value == "true",
                Some(("records", value)) => mark.records = value.parse().unwrap_or_default(),
                _ => {}
            }
        }
        mark
    }
}

impl fmt::Display for Leaderless {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "quorum={}, records={}", self.sees_quorum, self.records)
    }
}

#[cfg(test)]
mod tests {
    use super::KnownLeader::*;
    use super::*;

    fn voter(leader: KnownLeader, voters_online: usize) -> LocalView {
        LocalView { leader, records: Some(7), voters: 3, voters_online }
    }

    fn trainer(leader: KnownLeader) -> LocalView {
        LocalView { leader, records: None, voters: 0, voters_online: 0 }
    }

    #[test]
    fn only_the_leader_and_voters_without_one_read_locally() {
        assert!(voter(ThisNode, 3).reads_locally());
        assert!(voter(Unknown, 1).reads_locally());
        assert!(!voter(Other, 3).reads_locally());
        assert!(!trainer(Unknown).reads_locally());
    }

    #[test]
    fn response_is_marked_without_a_leader_or_without_a_quorum() {
        for view in [voter(ThisNode, 2), voter(Other, 2), trainer(Other)] {
            assert_eq!(view.mark(), None, "{view:?}");
        }
        for view in [voter(ThisNode, 1), voter(Other, 1), voter(Unknown, 1)] {
            assert_eq!(
                view.mark(),
                Some(Leaderless { sees_quorum: false, records: 7 }),
                "{view:?}"
            );
        }
        assert_eq!(voter(Unknown, 2).mark(), Some(Leaderless { sees_quorum: true, records: 7 }));
        assert_eq!(trainer(Unknown).mark(), Some(Leaderless::default()));
    }

    #[test]
    fn majority_in_an_election_is_trusted_first_and_then_the_longer_history() {
        let mark = |sees_quorum, records| Leaderless { sees_quorum, records };
        assert!(mark(true, 5) > mark(false, 9));
        assert!(mark(false, 9) > mark(false, 5));
    }

    #[test]
    fn mark_round_trips_and_tolerates_unknown_parts() {
        let mark = Leaderless { sees_quorum: true, records: 12 };
        assert_eq!(Leaderless::parse(&format!("{mark}, term=3")), mark);
        assert_eq!(Leaderless::parse("?"), Leaderless::default());
    }
}
