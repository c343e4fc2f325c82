//! When a member stands for election.
//!
//! Raft's own timer lets a member that hears no leader stand again and again, in ever newer terms;
//! once it is heard again, the leader that all others follow must step down, for nothing. So that
//! timer is off, and a member first asks the others whether they would vote for it (Pre-Vote:
//! D. Ongaro, "Consensus: Bridging Theory and Practice", section 9.6). Nobody waits for the silence
//! of a leader that is known to be gone: see [`Journal::elect`](super::Journal::elect) and
//! [`Journal::abdicate`](super::Journal::abdicate).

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

/// How often a member looks whether it should stand.
const LOOK: Duration = Duration::from_millis(50);

/// How long an election may take before the next one: several writes to several disks. After each
/// that came to nothing it is twice as long, so that slow disks do not hold elections for ever.
const ELECTION: Duration = Duration::from_millis(300);
const ELECTION_MAX: Duration = ELECTION.saturating_mul(8);

/// How long members may take to say whether they would vote, or to hear that a leader ends, on a
/// fast network.
const ANSWER: Duration = Duration::from_millis(150);

/// Up to so much longer a member waits, drawn anew each time, so that two do not meet for ever.
const CHANCE: Duration = Duration::from_millis(150);

/// What a member needs to stand for election.
pub(super) struct Candidacy {
    pub(super) node: NodeId,
    pub(super) raft: Raft,
    pub(super) pulse: Pulse,
    /// Told whether nothing has been heard of the leader for too long.
    pub(super) misses_leader: watch::Sender<bool>,
}

impl Candidacy {
    /// Stands whenever nobody leads and the others would vote for it, until the member stops.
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
                // Others may hear it and follow, although nothing comes of what it decides.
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

    /// Whether this member votes, and more than half of the voters would vote for it, itself
    /// included; while the voters change, of those before and of those after.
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

/// Whether a member would vote for one whose log ends with this entry.
pub(super) async fn would_vote(raft: &Raft, pulse: &Pulse, last: Option<LogId>) -> bool {
    let Ok(sight) = Sight::of(raft, pulse).await else { return false };
    let stands_by =
        if sight.leads { sight.hears_a_majority(raft, pulse, 1) } else { sight.hears_a_leader() };
    !stands_by && last >= raft.data_metrics().borrow().last_log
}

/// Has another voter stand for election, if this member leads: the one that is least behind, of
/// those that answer. If several stood, one after the other could be elected in the same term.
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
        // Without an answer from anybody they miss the leader soon.
        let told = pulse.ask(successor, Call::Abdicate, encode(&vote));
        if let Ok(Ok(_)) = timeout(ANSWER + pulse.paced(Pace::election_delay), told).await {
            return;
        }
    }
}

/// Stands for election because the leader wants it: the one of this vote, if it is still followed. A
/// member that has not heard it for long stands by itself, or has just been cut off.
pub(super) async fn succeed(raft: &Raft, pulse: &Pulse, abdicated: Vote) -> Result<(), Fatal<u64>> {
    let sight = Sight::of(raft, pulse).await?;
    if sight.vote == abdicated && sight.hears_a_leader() {
        raft.trigger().elect().await?;
    }
    Ok(())
}

/// What a member sees of the lead.
struct Sight {
    /// How long nothing has been heard of a leader or a candidate; of a leader, how long it has led.
    silence: Duration,
    /// Whether the last one heard of led.
    led: bool,
    /// Whether it is this member.
    leads: bool,
    vote: Vote,
    /// How long after its last word members stand by this leader: they vote for nobody else.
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

    /// Whether a quorum has answered this leader within so many leases. The first answer may take
    /// twice as long.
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
