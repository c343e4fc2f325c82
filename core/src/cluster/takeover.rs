//! When the survivors of a cluster without a quorum give it up for its mirror.
//!
//! These rules only avoid a needless takeover. Safety comes from the mirror: a history that is marked as
//! replaced there never writes it again, and its nodes leave it when they learn of the mark.

use crate::ids::NodeId;

/// A candidate that has not acted within this time may be cut off from the store, so the next one tries.
const TURN_MILLIS: u64 = 20_000;

/// A mirror may lack this much of what a surviving voter has recorded.
pub const BEHIND_MILLIS_MAX: u64 = 600_000;

/// A live node, as a survivor sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Survivor {
    pub node: NodeId,
    /// Whether it has the journal.
    pub votes: bool,
    /// Whether it still claims to lead, and so holds the mirror's lease.
    pub leads: bool,
}

/// Whether it is `me`'s turn to take over, `overdue_millis` after the operator's waiting time has ended.
/// `alive` includes `me`, and the new cluster needs `voters` nodes.
pub fn is_due(me: NodeId, alive: &[Survivor], voters: u32, overdue_millis: u64) -> bool {
    // Only a voter can tell how far the mirror is behind.
    let has_voter = alive.iter().any(|it| it.votes);
    let mut candidates: Vec<_> = alive.iter().filter(|it| it.votes || !has_voter).collect();
    candidates.sort_by_key(|it| (!it.leads, it.node));
    let turn = candidates.iter().position(|it| it.node == me);
    alive.len() >= voters as usize
        && turn.is_some_and(|turn| overdue_millis >= turn as u64 * TURN_MILLIS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn due(roles: &str, overdue_millis: u64) -> Vec<u64> {
        let survivor =
            |(node, role)| Survivor { node: NodeId(node), votes: role != '-', leads: role == 'L' };
        let alive: Vec<_> = (0..).zip(roles.chars()).map(survivor).collect();
        alive
            .iter()
            .filter(|it| is_due(it.node, &alive, 3, overdue_millis))
            .map(|it| it.node.0)
            .collect()
    }

    #[test]
    fn one_survivor_acts_first_and_a_voter_goes_before_the_others() {
        assert_eq!(due("-V-L", 0), [3]);
        assert_eq!(due("-V-L", 10 * TURN_MILLIS), [1, 3]);
        assert_eq!(due("---", 0), [0]);
        assert_eq!(due("---", TURN_MILLIS), [0, 1]);
    }

    #[test]
    fn too_few_nodes_for_a_new_cluster_keep_the_old_one() {
        assert_eq!(due("V-", 10 * TURN_MILLIS), [0; 0]);
    }
}
