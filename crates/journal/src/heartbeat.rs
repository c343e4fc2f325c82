//! Out-of-band heartbeats, in addition to Raft's own.
//!
//! Raft's heartbeats queue behind appends and fsyncs, so their absence does not show that a leader
//! is gone. These are separate calls that touch no disk. They also measure the round trip, from
//! which [`AdaptiveTimeouts`] derives the timeouts. They only delay elections: safety does not depend on them.

use super::raft::{Raft, Vote};
use super::tables::encode;
use super::transport::{Call, Transport, TransportError};
use openraft::ServerState;
use openraft::rt::WatchReceiver as _;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use wallaby_core::cluster::pace::AdaptiveTimeouts;
use wallaby_core::ids::{NodeId, Timestamp};

const INTERVAL: Duration = Duration::from_millis(100);

/// A peer with this many unanswered heartbeats gets only every [`OVERDUE_EVERY`]th one.
const OVERDUE: u32 = 4;
const OVERDUE_EVERY: u32 = 4;

/// The minimum response timeout: enough to open a connection over a link of unknown latency.
const RESPONSE_TIMEOUT_MIN: Duration = Duration::from_secs(3);

/// A leader that its disk has blocked for this long stops sending heartbeats, and is replaced.
const STALL_MAX: Duration = Duration::from_secs(3);

/// A heartbeat.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Heartbeat {
    vote: Vote,
    /// The leader's estimate for the link to the receiver.
    round_trip_millis: u64,
}

#[derive(Debug, Default)]
struct PeerLiveness {
    unanswered: u32,
    /// When it last confirmed this member as the leader, and in which term.
    confirmed: Option<(u64, Instant)>,
}

#[derive(Debug, Default)]
struct LivenessState {
    pace: AdaptiveTimeouts,
    peers: BTreeMap<NodeId, PeerLiveness>,
    /// The last heartbeat of the leader that this member follows.
    last_heartbeat: Option<(Vote, Instant)>,
    /// When the leader with this vote last asked this member to succeed it.
    last_abdication: Option<(Vote, Instant)>,
    /// When Raft last responded on this member.
    responsive: Option<Instant>,
}

/// A shared handle to a member's measurements of its peers' liveness and latency.
#[derive(Clone)]
pub(super) struct Liveness {
    state: Arc<Mutex<LivenessState>>,
    transport: Arc<dyn Transport>,
    started: Instant,
}

impl Liveness {
    pub(super) fn new(transport: Arc<dyn Transport>) -> Self {
        Self { state: Arc::default(), transport, started: Instant::now() }
    }

    fn state(&self) -> MutexGuard<'_, LivenessState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.started.elapsed().as_millis() as u64)
    }

    /// A duration derived from the measured latencies.
    pub(super) fn paced(
        &self,
        millis: impl FnOnce(&AdaptiveTimeouts, Timestamp) -> u64,
    ) -> Duration {
        Duration::from_millis(millis(&self.state().pace, self.now()))
    }

    pub(super) fn lease(&self, peer: NodeId) -> Duration {
        self.paced(|pace, now| pace.lease(peer, now))
    }

    /// Records that the local Raft task responded, after `waited`.
    pub(super) fn record_raft_response(&self, waited: Duration) {
        let mut state = self.state();
        state.pace.observe_stall(waited.as_millis() as u64, self.now());
        state.responsive = Some(Instant::now());
    }

    /// Sends a small call and measures its round trip, even if the caller stops waiting.
    pub(super) fn request(
        &self,
        peer: NodeId,
        call: Call,
        body: Vec<u8>,
    ) -> impl Future<Output = Result<Vec<u8>, TransportError>> + use<> {
        let liveness = self.clone();
        let sent = Instant::now();
        let response =
            self.transport.send(peer, call, body, self.lease(peer).max(RESPONSE_TIMEOUT_MIN));
        let measured = tokio::spawn(async move {
            let response = response.await?;
            let millis = sent.elapsed().as_millis() as u64;
            liveness.state().pace.observe_round_trip(peer, millis, liveness.now());
            Ok(response)
        });
        async { measured.await.unwrap_or(Err(TransportError::TimedOut)) }
    }

    /// Sends heartbeats whenever this member is the leader, until it stops.
    pub(super) async fn run(self, raft: Raft) {
        for round in (0..OVERDUE_EVERY).cycle() {
            tokio::time::sleep(INTERVAL).await;
            let metrics = raft.server_metrics().borrow_watched().clone();
            let responsive = self.state().responsive.is_some_and(|at| at.elapsed() < STALL_MAX);
            if metrics.state != ServerState::Leader || !responsive {
                continue;
            }
            let peers = metrics.membership_config.nodes().map(|(id, _)| NodeId(*id));
            let mut all_confirm = true;
            for peer in peers.filter(|peer| peer.0 != metrics.id) {
                all_confirm &= self.confirms(peer, metrics.vote, 2 * INTERVAL);
                if round == 0 || self.state().peers.entry(peer).or_default().unanswered < OVERDUE {
                    tokio::spawn(self.clone().send_heartbeat(peer, metrics.vote));
                }
            }
            // Fall back to Raft's heartbeat: the peer has restarted, is in another term, or runs a
            // release without these calls.
            if !all_confirm && raft.trigger().heartbeat().await.is_err() {
                return;
            }
        }
    }

    async fn send_heartbeat(self, peer: NodeId, vote: Vote) {
        let round_trip_millis = self.state().pace.round_trip(peer, self.now());
        self.state().peers.entry(peer).or_default().unanswered += 1;
        let response = self
            .request(peer, Call::Heartbeat, encode(&Heartbeat { vote, round_trip_millis }))
            .await;
        let mut state = self.state();
        let entry = state.peers.entry(peer).or_default();
        entry.unanswered -= 1;
        if response.is_ok_and(|response| postcard::from_bytes(&response) == Ok(true)) {
            entry.confirmed = Some((vote.leader_id.term, Instant::now()));
        }
    }

    /// Whether `peer` has confirmed this member's leadership within the given time.
    pub(super) fn confirms(&self, peer: NodeId, vote: Vote, within: Duration) -> bool {
        let confirmed = self.state().peers.get(&peer).and_then(|entry| entry.confirmed);
        confirmed.is_some_and(|(term, at)| term == vote.leader_id.term && at.elapsed() <= within)
    }

    /// Whether `peer` has answered a heartbeat within its lease.
    pub(super) fn is_alive(&self, peer: NodeId) -> bool {
        let confirmed = self.state().peers.get(&peer).and_then(|entry| entry.confirmed);
        confirmed.is_some_and(|(_, at)| at.elapsed() <= self.lease(peer))
    }

    /// Handles a heartbeat. Returns whether it is from the leader that this member follows.
    pub(super) fn receive(&self, raft: &Raft, beat: &Heartbeat) -> bool {
        let follows = raft.server_metrics().borrow_watched().vote.leader_id == beat.vote.leader_id;
        if follows {
            let mut state = self.state();
            let leader = NodeId(beat.vote.leader_id.node_id);
            state.pace.observe_round_trip(leader, beat.round_trip_millis, self.now());
            state.last_heartbeat = Some((beat.vote, Instant::now()));
        }
        follows
    }

    pub(super) fn record_abdication(&self, vote: Vote) {
        self.state().last_abdication = Some((vote, Instant::now()));
    }

    /// Whether the leader with this vote wants to be replaced. It keeps saying so while it does.
    pub(super) fn has_abdicated(&self, vote: Vote) -> bool {
        let within = 2 * self.lease(NodeId(vote.leader_id.node_id));
        let last = self.state().last_abdication;
        last.is_some_and(|(leader, at)| leader == vote && at.elapsed() <= within)
    }

    /// The time since the last heartbeat of the leader that has this vote.
    pub(super) fn since_last_heartbeat(&self, vote: Vote) -> Option<Duration> {
        let heard =
            self.state().last_heartbeat.filter(|(leader, _)| leader.leader_id == vote.leader_id);
        heard.map(|(_, at)| at.elapsed())
    }
}
