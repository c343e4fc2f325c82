//! When the survivors of a cluster without a quorum give it up for its mirror.
//!
//! These rules only avoid a needless takeover. Safety comes from the mirror: a history that is marked as
//! replaced there never writes it again, and its nodes leave it when they learn of the mark.

use crate::ids::{NodeId, Timestamp};

/// A candidate that has not acted within this time may be cut off from the store, so the next one tries.
const TURN_MILLIS: u64 = 20_000;

/// How often a node with a quorum asks the mirror whether its cluster has been replaced.
const CHECK_MILLIS: u64 = 30_000;

/// A leader without a quorum leaves a replaced cluster within this time. Only then do its followers know that.
const LEADER_FIRST_MILLIS: u64 = 10_000;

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

/// What a node asks of the mirror.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Inquiry {
    /// Which clusters have been replaced.
    Replaced,
    /// That, and where the other nodes are. It leaves its own address too.
    Meeting,
}

/// What a member does about its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Stay,
    /// Mark the cluster as replaced, and then leave it. Its vote must not give a returning voter a quorum.
    TakeOver,
    /// Set the journal aside, and start again as a new node.
    Leave,
    /// Exit and keep the journal: it may have results that its successor lacks, and the operator has not
    /// chosen to lose them.
    Exit,
}

/// One process's watch over the quorum of its cluster.
#[derive(Debug, Clone)]
pub struct Watch {
    /// How many nodes a new cluster needs.
    voters: u32,
    recover_after_millis: Option<u64>,
    now: Timestamp,
    has_quorum: bool,
    /// The start of the process counts too.
    had_quorum_at: Timestamp,
    /// Since when it knows that its cluster has been replaced.
    replaced_at: Option<Timestamp>,
    asked_at: Option<Timestamp>,
}

impl Watch {
    /// With `recover_after_millis`, the survivors take over after that long without a quorum.
    pub fn new(voters: u32, recover_after_millis: Option<u64>, now: Timestamp) -> Self {
        Self {
            voters,
            recover_after_millis,
            now,
            has_quorum: false,
            had_quorum_at: now,
            replaced_at: None,
            asked_at: None,
        }
    }

    /// Starts a round. `is_rejected` says that this node leads, and the mirror refuses its writes.
    pub fn observe(
        &mut self,
        now: Timestamp,
        has_quorum: bool,
        is_rejected: bool,
    ) -> Option<Inquiry> {
        (self.now, self.has_quorum) = (now, has_quorum);
        if has_quorum {
            self.had_quorum_at = now;
        }
        let inquiry = match self.asked_at.filter(|_| has_quorum && !is_rejected) {
            None => Some(Inquiry::Meeting),
            Some(at) => (now.millis_since(at) >= CHECK_MILLIS).then_some(Inquiry::Replaced),
        };
        inquiry.inspect(|_| self.asked_at = Some(now))
    }

    /// Ends a round. `is_replaced` is the mirror's last answer for this node's cluster, and `alive` includes `me`.
    pub fn step(&mut self, me: NodeId, alive: &[Survivor], is_replaced: bool) -> Step {
        let has_quorum = self.has_quorum;
        let waited = self.now.millis_since(self.had_quorum_at);
        let overdue = self.recover_after_millis.and_then(|after| waited.checked_sub(after));
        match is_replaced {
            true if has_quorum && self.recover_after_millis.is_none() => {
                let known_for = self.now.millis_since(*self.replaced_at.get_or_insert(self.now));
                let follows = alive.iter().any(|it| it.leads && it.node != me);
                if follows && known_for < LEADER_FIRST_MILLIS { Step::Stay } else { Step::Exit }
            }
            true => Step::Leave,
            false
                if !has_quorum && overdue.is_some_and(|it| is_due(me, alive, self.voters, it)) =>
            {
                Step::TakeOver
            }
            false => Step::Stay,
        }
    }
}

/// Whether it is `me`'s turn to take over, `overdue_millis` after the operator's waiting time has ended.
/// `alive` includes `me`, and the new cluster needs `voters` nodes.
fn is_due(me: NodeId, alive: &[Survivor], voters: u32, overdue_millis: u64) -> bool {
    // Only a journal tells how far the mirror is behind. A deposed leader has one, and may still hold the lease.
    let has_journal = |it: &Survivor| it.votes || it.leads;
    let has_none = !alive.iter().any(has_journal);
    let mut candidates: Vec<_> = alive.iter().filter(|it| has_journal(it) || has_none).collect();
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
    fn without_the_operator_s_choice_no_node_takes_over_or_discards_its_work() {
        let alive = [0, 1, 2].map(|id| Survivor { node: NodeId(id), votes: false, leads: false });
        let steps = |recover_after| {
            let mut watch = Watch::new(3, recover_after, Timestamp(0));
            [(1, true, true), (10, false, false), (11, false, false), (12, false, true)].map(
                |(at, has_quorum, is_replaced)| {
                    watch.observe(Timestamp(at), has_quorum, false);
                    watch.step(NodeId(0), &alive, is_replaced)
                },
            )
        };
        assert_eq!(steps(None), [Step::Exit, Step::Stay, Step::Stay, Step::Leave]);
        assert_eq!(steps(Some(10)), [Step::Leave, Step::Stay, Step::TakeOver, Step::Leave]);
    }

    #[test]
    fn a_follower_waits_for_its_leader_to_show_whether_it_has_a_quorum() {
        let alive = [0, 1].map(|id| Survivor { node: NodeId(id), votes: true, leads: id == 1 });
        for (has_quorum, end) in [(true, Step::Exit), (false, Step::Leave)] {
            let mut watch = Watch::new(3, None, Timestamp(0));
            let steps = [(0, true), (LEADER_FIRST_MILLIS, has_quorum)].map(|(at, has_quorum)| {
                watch.observe(Timestamp(at), has_quorum, false);
                watch.step(NodeId(0), &alive, true)
            });
            assert_eq!(steps, [Step::Stay, end]);
        }
    }

    #[test]
    fn too_few_nodes_for_a_new_cluster_keep_the_old_one() {
        assert_eq!(due("V-", 10 * TURN_MILLIS), [0; 0]);
    }
}
