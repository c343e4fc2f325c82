//! Probes the other nodes' TCP ports, gossips the failures, and acts on all nodes' reports as
//! [`Connectivity`] decides: it marks the nodes that must get no work, and gives up the lead.

use super::gossip_service::GossipPublisher;
use crate::cluster::api::ApiContext;
use crate::cluster::api_types::Hello;
use crate::cluster::operations;
use crate::directory::{DirectoryEntry, LinkVerdict, NodeLiveness, keys};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use wallaby_core::cluster::Incarnation;
use wallaby_core::cluster::connectivity::{Connectivity, ProbeHistory};
use wallaby_core::ids::{NodeId, Timestamp};
use wallaby_links::gossip::LISTED_IDS_MAX;
use wallaby_links::peers::{LinkError, Peers};

const TICK: Duration = Duration::from_millis(250);

/// The pause between probes of a link that the leader uses or that fails and, below, of any other.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// In a larger cluster than this, a node probes only its links to the leader, between voters, and to
/// the next nodes by name.
const FULL_MESH_MAX: usize = 8;
const NEIGHBOURS: usize = 2;

/// Enough to open a connection over a slow link.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a voter must be cut off before it yields the lead, so that stale reports do not count.
const YIELD_AFTER: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
enum ProbeOutcome {
    Unreachable,
    /// Something responded, but it may be another process at that address.
    PortOpen,
    /// The expected incarnation responded.
    Confirmed,
}

/// The probes of one incarnation since its liveness last changed.
struct Peer {
    id: NodeId,
    liveness: NodeLiveness,
    history: ProbeHistory,
    is_confirmed: bool,
    /// When the last probe ended; `None` while one is in flight.
    idle_since: Option<Instant>,
}

/// The state of the monitoring task.
pub(super) struct LinkMonitor {
    context: ApiContext,
    gossip: GossipPublisher,
    peers: BTreeMap<Incarnation, Peer>,
    probes: JoinSet<(Incarnation, ProbeOutcome)>,
    cut_off_since: Option<Instant>,
    logged_problems: Vec<String>,
}

impl LinkMonitor {
    pub(super) fn new(context: ApiContext, gossip: GossipPublisher) -> Self {
        Self {
            context,
            gossip,
            peers: BTreeMap::new(),
            probes: JoinSet::new(),
            cut_off_since: None,
            logged_problems: Vec::new(),
        }
    }

    /// Runs until gossip stops.
    pub(super) async fn run(mut self) {
        while !self.gossip.is_closed() {
            tokio::time::sleep(TICK * self.slowness()).await;
            self.context.directory().demote_replaced_voters();
            let entries = self.context.directory().all();
            let leader = self.context.leader_listing().and_then(|leader| leader.id());
            let voters = self.context.leadership().map(|now| now.voters).unwrap_or_default();
            self.record_outcomes();
            self.track(&entries, &voters);
            self.start_probes(&entries, leader, &voters);
            self.publish(&voters);

            let connectivity = self.context.directory().connectivity();
            let verdict = LinkVerdict {
                unusable: self.unusable_peers(&connectivity),
                yields_lead: self.must_yield_lead(&connectivity, &voters),
            };
            let yields_lead = verdict.yields_lead;
            self.context.directory().set_link_verdict(verdict);
            self.log_problems(connectivity.problems(self.context.id(), leader));
            if yields_lead && let Some(journal) = self.context.journal() {
                journal.step_down().await;
            }
        }
    }

    fn slowness(&self) -> u32 {
        (1 + self.peers.len() / 12).min(4) as u32
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.context.uptime().as_millis() as u64)
    }

    fn record_outcomes(&mut self) {
        let now = self.now();
        while let Some(Ok((incarnation, outcome))) = self.probes.try_join_next() {
            let Some(peer) = self.peers.get_mut(&incarnation) else { continue };
            peer.history.record(now, outcome != ProbeOutcome::Unreachable);
            peer.is_confirmed = outcome == ProbeOutcome::Confirmed;
            peer.idle_since = Some(Instant::now());
        }
    }

    /// Tracks the nodes that have not left, and all voters: one that responds has not really left.
    fn track(&mut self, entries: &[DirectoryEntry], voters: &[NodeId]) {
        let mut earlier = std::mem::take(&mut self.peers);
        for entry in entries {
            let Some(id) = entry.id().filter(|id| *id != self.context.id()) else { continue };
            let liveness = entry.liveness;
            if liveness == NodeLiveness::Left && !voters.contains(&id) {
                continue;
            }
            let known = earlier.remove(&entry.incarnation());
            let idle_since = known.as_ref().map_or(Some(Instant::now()), |peer| peer.idle_since);
            let history = ProbeHistory::new(self.now());
            let fresh = Peer { id, liveness, history, is_confirmed: false, idle_since };
            let peer = known.filter(|peer| peer.liveness == liveness).unwrap_or(fresh);
            self.peers.insert(entry.incarnation(), peer);
        }
    }

    fn start_probes(
        &mut self,
        entries: &[DirectoryEntry],
        leader: Option<NodeId>,
        voters: &[NodeId],
    ) {
        let (before, after) =
            entries.split_at(entries.partition_point(|it| *it.member.name < *self.context.name()));
        let near = if self.peers.len() < FULL_MESH_MAX { FULL_MESH_MAX } else { NEIGHBOURS };
        let (urgent_interval, mut distance) = (PROBE_INTERVAL * self.slowness(), 0);
        for entry in after.iter().chain(before) {
            let incarnation = entry.incarnation();
            let Some(peer) = self.peers.get_mut(&incarnation) else { continue };
            let is_leaders_link = leader == Some(peer.id) || leader == Some(self.context.id());
            let is_urgent = is_leaders_link || peer.history.is_failing();
            distance += 1;
            if !is_urgent && distance > near && !voters.contains(&peer.id) {
                continue;
            }
            let interval = if is_urgent { urgent_interval } else { IDLE_PROBE_INTERVAL };
            if peer.idle_since.take_if(|since| since.elapsed() >= interval).is_some() {
                let peers = self.context.peers().clone();
                self.probes.spawn(probe(peers, entry.member.address.clone(), incarnation));
            }
        }
    }

    /// Gossips the live nodes that this one cannot reach. Voters come first, as the list is capped.
    fn publish(&self, voters: &[NodeId]) {
        let is_down =
            |peer: &&Peer| peer.liveness == NodeLiveness::Alive && peer.history.is_down(self.now());
        let mut down: Vec<NodeId> =
            self.peers.values().filter(is_down).map(|peer| peer.id).collect();
        down.sort_by_key(|id| !voters.contains(id));
        let ids: Vec<String> =
            down.iter().take(LISTED_IDS_MAX).map(|id| id.0.to_string()).collect();
        self.gossip.set(keys::NO_TCP_TO, ids.join(","));
    }

    fn unusable_peers(&self, connectivity: &Connectivity) -> BTreeSet<Incarnation> {
        let mut unusable = BTreeSet::new();
        for (incarnation, peer) in &self.peers {
            if !connectivity.has_tcp_both_ways(self.context.id(), peer.id) {
                unusable.insert(incarnation.clone());
            }
        }
        unusable
    }

    fn must_yield_lead(&mut self, connectivity: &Connectivity, voters: &[NodeId]) -> bool {
        let is_unheard = |peer: &&Peer| peer.liveness == NodeLiveness::Left && peer.is_confirmed;
        let unheard = self.peers.values().filter(is_unheard).map(|peer| peer.id).collect();
        if !connectivity.must_yield_lead(self.context.id(), voters, &unheard) {
            self.cut_off_since = None;
            return false;
        }
        let yields = self.cut_off_since.get_or_insert_with(Instant::now).elapsed() >= YIELD_AFTER;
        if yields && !self.context.directory().yields_lead() {
            tracing::warn!("most voters cannot reach this node: it leaves the lead to them");
        }
        yields
    }

    fn log_problems(&mut self, problems: Vec<String>) {
        for problem in problems.iter().filter(|problem| !self.logged_problems.contains(problem)) {
            tracing::warn!("{problem}");
        }
        if problems.is_empty() && !self.logged_problems.is_empty() {
            tracing::info!("no network problem of this node is reported any more");
        }
        self.logged_problems = problems;
    }
}

async fn probe(
    peers: Peers,
    address: String,
    expected: Incarnation,
) -> (Incarnation, ProbeOutcome) {
    let path = operations::hello().path;
    let hello =
        peers.request(&address, http::Method::GET, &path, Default::default(), PROBE_TIMEOUT);
    let outcome = match hello.await {
        Ok(response) => match serde_json::from_slice::<Hello>(&response.body) {
            Ok(hello) if hello.incarnation_number == expected.incarnation_number => {
                ProbeOutcome::Confirmed
            }
            _ => ProbeOutcome::PortOpen,
        },
        Err(LinkError::Rejected { .. }) => ProbeOutcome::PortOpen,
        Err(_) => ProbeOutcome::Unreachable,
    };
    (expected, outcome)
}
