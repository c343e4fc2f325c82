//! The election timer, Pre-Vote, quorum checks and leadership transfer.
//!
//! With Raft's own timer, a partitioned member starts elections in ever higher terms, and forces a
//! healthy leader to step down when it reconnects. So that timer is disabled, and a member first
//! asks whether the others would vote for it (Pre-Vote: D. Ongaro, "Consensus: Bridging Theory and
//! Practice", section 9.6). No member waits for the timeout if the leader is known to be gone: see
//! [`Journal::elect`](super::Journal::elect) and [`Journal::abdicate`](super::Journal::abdicate).

use super::leadership::Leadership;
use super::pulse::Pulse;
use super::raft::{LogId, Raft, Vote};
use super::tables::encode;
use super::transport::Call;
use openraft::error::Fatal;
use openraft::{BasicNode, Membership, ServerState};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};
use wallaby_core::cluster::pace::Pace;
use wallaby_core::ids::NodeId;
use wallaby_util::backoff::Backoff;
use wallaby_util::jitter;

/// How often a member checks whether to start an election.
const LOOK: Duration = Duration::from_millis(50);

/// The base election timeout, enough for several writes to several disks. It doubles after each
/// failed election (exponential backoff), so that elections succeed eventually on slow disks.
const ELECTION: Duration = Duration::from_millis(300);
const ELECTION_MAX: Duration = ELECTION.saturating_mul(8);

/// The timeout of pre-vote and leadership transfer requests on a fast network.
const ANSWER: Duration = Duration::from_millis(150);

/// The maximum random delay added to each timeout, so that two candidates do not keep splitting the
/// vote.
const CHANCE: Duration = Duration::from_millis(150);

/// The state of a member's election task.
pub(super) struct Candidacy {
    pub(super) node: NodeId,
    pub(super) raft: Raft,
    pub(super) pulse: Pulse,
    /// Publishes whether the leader has been silent for too long.
    pub(super) misses_leader: watch::Sender<bool>,
}

impl Candidacy {
    /// Starts an election whenever there is no leader and the pre-vote succeeds, until the member
    /// stops.
    pub(super) async fn keep(self) {
        let mut chance = jitter::up_to(CHANCE);
        let mut backoff = Backoff::exponential(ELECTION, ELECTION_MAX);
        loop {
            tokio::time::sleep(LOOK).await;
            let asked = Instant::now();
            let Ok(sight) = Sight::of(&self.raft, &self.pulse).await else { return };
            self.pulse.responded(asked.elapsed());
            let Sight { silence, led, leads, lease, .. } = sight;
            let election = backoff.peek() + self.pulse.paced(Pace::election_delay);
            let patience = chance + if led { lease } else { election };
            let misses = led && !leads && silence >= patience;
            self.misses_leader.send_if_modified(|told| std::mem::replace(told, misses) != misses);
            if leads && !sight.hears_a_majority(&self.raft, &self.pulse, 2) {
                // This leader cannot commit, but followers that still hear it would not elect
                // another.
                abdicate(self.node, &self.raft, &self.pulse).await;
            } else if leads || silence < patience {
                if led {
                    backoff.reset();
                }
                continue;
            } else if self.is_wanted().await {
                if self.raft.trigger().elect().await.is_err() {
                    return;
                }
                backoff.next_delay();
            }
            chance = jitter::up_to(CHANCE);
            tokio::time::sleep(chance).await;
        }
    }

    /// Whether this member is a voter and a quorum, including itself, would vote for it. In a joint
    /// configuration, both the old and the new voters need a quorum.
    async fn is_wanted(&self) -> bool {
        let membership = self.raft.metrics().borrow().membership_config.membership().clone();
        let last = self.raft.data_metrics().borrow().last_log;
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let mut asked = JoinSet::new();
        for other in voters.iter().copied().filter(|voter| *voter != self.node.0) {
            let answer = self.pulse.ask(NodeId(other), Call::PreVote, encode(&last));
            asked.spawn(async move { (other, answer.await) });
        }
        let mut willing = BTreeSet::from([self.node.0]);
        let deadline = Instant::now() + ANSWER + self.pulse.paced(Pace::election_delay);
        while !is_quorum(&membership, &willing) {
            match timeout_at(deadline, asked.join_next()).await {
                Ok(Some(Ok((other, Ok(answer))))) if postcard::from_bytes(&answer) == Ok(true) => {
                    willing.insert(other);
                }
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => return false,
            }
        }
        voters.contains(&self.node.0)
    }
}

fn is_quorum(membership: &Membership<u64, BasicNode>, members: &BTreeSet<u64>) -> bool {
    let mut halves = membership.get_joint_config().iter();
    halves.all(|set| set.intersection(members).count() > set.len() / 2)
}

/// Handles a pre-vote: whether this member would vote for a candidate whose log ends at `last`.
pub(super) async fn would_vote(raft: &Raft, pulse: &Pulse, last: Option<LogId>) -> bool {
    let Ok(sight) = Sight::of(raft, pulse).await else { return false };
    let stands_by =
        if sight.leads { sight.hears_a_majority(raft, pulse, 1) } else { sight.hears_a_leader() };
    !stands_by && last >= raft.data_metrics().borrow().last_log
}

/// Transfers the leadership, if this member has it, to the most up-to-date voter that responds.
/// Only one is asked: several candidates could be elected one after another in the same term.
pub(super) async fn abdicate(node: NodeId, raft: &Raft, pulse: &Pulse) {
    let Ok(vote) = raft.with_raft_state(|state| *state.vote_ref()).await else { return };
    let seen = Leadership::of(&raft.metrics().borrow());
    if !seen.me {
        return;
    }
    let replicated = raft.data_metrics().borrow().replication.clone().unwrap_or_default();
    let mut successors: Vec<NodeId> =
        seen.voters.into_iter().filter(|voter| *voter != node).collect();
    successors.sort_by_key(|successor| {
        Reverse((replicated.get(&successor.0).copied().flatten(), *successor))
    });
    for successor in successors {
        // If no voter responds, they soon time out and elect a leader anyway.
        let told = pulse.ask(successor, Call::Abdicate, encode(&vote));
        if let Ok(Ok(_)) = timeout(ANSWER + pulse.paced(Pace::election_delay), told).await {
            return;
        }
    }
}

/// Handles a leadership transfer: starts an election if this member still follows the leader with
/// this vote. Otherwise its own timer applies, or it has just been partitioned.
pub(super) async fn succeed(raft: &Raft, pulse: &Pulse, abdicated: Vote) -> Result<(), Fatal<u64>> {
    let sight = Sight::of(raft, pulse).await?;
    if sight.vote == abdicated && sight.hears_a_leader() {
        raft.trigger().elect().await?;
    }
    Ok(())
}

/// A member's current view of the leader.
struct Sight {
    /// The time since the last message from a leader or candidate; on the leader, the time since
    /// its election.
    silence: Duration,
    /// Whether that message came from an elected leader.
    led: bool,
    leads: bool,
    vote: Vote,
    /// The leader lease: for this long after its last message, members vote for no other candidate.
    lease: Duration,
}

impl Sight {
    async fn of(raft: &Raft, pulse: &Pulse) -> Result<Self, Fatal<u64>> {
        let (vote, changed, state) = raft
            .with_raft_state(|it| (*it.vote_ref(), it.vote_last_modified(), it.server_state))
            .await?;
        let beat = pulse.silence_of(vote);
        let silence = changed.map(|at| at.elapsed()).into_iter().chain(beat).min();
        Ok(Self {
            silence: silence.unwrap_or(Duration::MAX),
            led: vote.is_committed() || beat.is_some(),
            leads: state == ServerState::Leader,
            vote,
            lease: pulse.lease(NodeId(vote.leader_id.node_id)),
        })
    }

    fn hears_a_leader(&self) -> bool {
        self.led && self.silence <= self.lease
    }

    /// CheckQuorum: whether a quorum has responded to this leader within `leases` lease periods.
    /// The first response may take twice as long.
    fn hears_a_majority(&self, raft: &Raft, pulse: &Pulse, leases: u32) -> bool {
        let membership = raft.server_metrics().borrow().membership_config.clone();
        let own = self.vote.leader_id.node_id;
        let confirms = |voter: &u64| {
            let peer = NodeId(*voter);
            *voter == own || pulse.confirms(peer, self.vote, leases * pulse.lease(peer))
        };
        let confirming = membership.voter_ids().filter(confirms).collect();
        let since = raft.data_metrics().borrow().millis_since_quorum_ack;
        let lately = leases * self.lease + pulse.paced(Pace::election_delay);
        is_quorum(membership.membership(), &confirming)
            || since.map_or(self.silence / 2, Duration::from_millis) <= lately
    }
}
