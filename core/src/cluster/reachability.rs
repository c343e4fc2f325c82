//! The leader's failure detector: which nodes have reported, and whether messages reach them.
//!
//! Gossip routes around a partition between two nodes, but messages do not, and a session can stay
//! open long after the network is cut. So the leader also sends heartbeats. A node that does not
//! acknowledge them, or has no session, is unreachable whatever gossip says.

use super::message::Incarnation;
use crate::ids::{NodeId, Timestamp};
use std::collections::{BTreeMap, VecDeque};

/// A report request is repeated after this time.
const REPORT_RETRY_MILLIS: u64 = 500;

/// The heartbeat interval.
const HEARTBEAT_MILLIS: u64 = 1_000;

/// A node is unreachable if the last heartbeat that it acknowledged is this old.
const HEARTBEAT_TIMEOUT_MILLIS: u64 = 3_000;

/// A node that has been unreachable for this long is considered gone.
const UNREACHABLE_MILLIS_MAX: u64 = 3_000;

/// How many heartbeats are remembered. Acknowledgements of older ones are ignored.
const HEARTBEATS_MAX: usize = 64;

/// A node's liveness as seen by an observer, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeLiveness {
    /// It is responsive.
    Alive,
    /// It has been silent for longer than usual.
    Suspected,
    /// It is considered gone.
    Left,
}

/// A change in the liveness of an incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LivenessChange {
    /// It is alive but has not reported. Request a report now.
    Unknown,
    /// It has reported, and has become unresponsive.
    Suspected,
    /// It was suspected, and is responsive again.
    Trusted,
    /// It has reported, and is gone.
    Gone,
}

/// A node that has reported.
#[derive(Debug, Clone)]
struct TrackedNode<L> {
    incarnation: L,
    /// When it became unreachable.
    unreachable_since: Option<Timestamp>,
    /// The send time of the latest heartbeat that it acknowledged; initially the time of its
    /// report.
    last_acknowledged: Timestamp,
    suspected: bool,
    draining: bool,
}

/// The leader's view of node liveness. `L` identifies an incarnation, the endpoint of a session.
#[derive(Debug, Clone)]
pub struct Reachability<L> {
    tracked: BTreeMap<NodeId, TrackedNode<L>>,
    /// The node id of each incarnation.
    nodes: BTreeMap<L, NodeId>,
    /// When each incarnation was last asked for a report.
    report_requested_at: BTreeMap<L, Timestamp>,
    /// The recent heartbeats and their send times.
    heartbeats: VecDeque<(u64, Timestamp)>,
}

impl<L> Default for Reachability<L> {
    fn default() -> Self {
        let known = BTreeMap::new();
        let nodes = BTreeMap::new();
        let asked = BTreeMap::new();
        Self { tracked: known, nodes, report_requested_at: asked, heartbeats: VecDeque::new() }
    }
}

impl Reachability<Incarnation> {
    /// Another reported incarnation with the same name, and its node id.
    pub(crate) fn other_incarnation(
        &self,
        incarnation: &Incarnation,
    ) -> Option<(Incarnation, NodeId)> {
        let with_number =
            |incarnation_number| Incarnation { incarnation_number, ..incarnation.clone() };
        let mut all = self.nodes.range(with_number(0)..=with_number(u64::MAX));
        all.find(|(other, _)| *other != incarnation).map(|(other, node)| (other.clone(), *node))
    }
}

impl<L: Clone + Ord> Reachability<L> {
    /// Records that an incarnation has reported.
    pub fn reported(&mut self, node: NodeId, incarnation: L, draining: bool, now: Timestamp) {
        self.report_requested_at.remove(&incarnation);
        if let Some(earlier) = self.incarnation(node).cloned() {
            self.forget(node, &earlier);
        }
        self.nodes.insert(incarnation.clone(), node);
        let out_of_reach = None;
        let answered = now;
        let suspected = false;
        self.tracked.insert(
            node,
            TrackedNode {
                incarnation,
                unreachable_since: out_of_reach,
                last_acknowledged: answered,
                suspected,
                draining,
            },
        );
    }

    /// The reported incarnation of a node.
    pub fn incarnation(&self, node: NodeId) -> Option<&L> {
        self.tracked.get(&node).map(|known| &known.incarnation)
    }

    /// The node id of a reported incarnation.
    pub fn node(&self, incarnation: &L) -> Option<NodeId> {
        self.nodes.get(incarnation).copied()
    }

    /// All reported incarnations.
    pub(crate) fn incarnations(&self) -> impl Iterator<Item = &L> {
        self.tracked.values().map(|known| &known.incarnation)
    }

    /// The sequence number of the heartbeat to send to all nodes, if one is due.
    pub(crate) fn next_heartbeat(&mut self, now: Timestamp) -> Option<u64> {
        let last = self.heartbeats.back().copied();
        if last.is_some_and(|(_, at)| now.millis_since(at) < HEARTBEAT_MILLIS) {
            return None;
        }
        let number = last.map_or(1, |(number, _)| number + 1);
        self.heartbeats.push_back((number, now));
        if self.heartbeats.len() > HEARTBEATS_MAX {
            self.heartbeats.pop_front();
        }
        Some(number)
    }

    /// Records that a node acknowledged this heartbeat.
    pub fn acknowledge(&mut self, node: NodeId, number: u64) {
        let sent = self.heartbeats.iter().find(|(known, _)| *known == number).map(|(_, at)| *at);
        if let (Some(sent), Some(known)) = (sent, self.tracked.get_mut(&node)) {
            known.last_acknowledged = known.last_acknowledged.max(sent);
        }
    }

    /// Combines an incarnation's gossip state, session and heartbeats, and returns any change.
    pub fn observe(
        &mut self,
        node: NodeId,
        incarnation: &L,
        gossip: NodeLiveness,
        has_session: bool,
        now: Timestamp,
    ) -> Option<LivenessChange> {
        match gossip.max(self.direct_liveness(node, incarnation, has_session, now)) {
            NodeLiveness::Left => self.forget(node, incarnation).then_some(LivenessChange::Gone),
            NodeLiveness::Suspected => {
                self.suspect(node, incarnation, true).then_some(LivenessChange::Suspected)
            }
            NodeLiveness::Alive if self.should_request_report(node, incarnation, now) => {
                Some(LivenessChange::Unknown)
            }
            NodeLiveness::Alive => {
                self.suspect(node, incarnation, false).then_some(LivenessChange::Trusted)
            }
        }
    }

    /// The liveness of an incarnation according to its session and heartbeats.
    fn direct_liveness(
        &mut self,
        node: NodeId,
        incarnation: &L,
        has_session: bool,
        now: Timestamp,
    ) -> NodeLiveness {
        let Some(known) = self.tracked_mut(node, incarnation) else { return NodeLiveness::Alive };
        if has_session && now.millis_since(known.last_acknowledged) < HEARTBEAT_TIMEOUT_MILLIS {
            known.unreachable_since = None;
            return NodeLiveness::Alive;
        }
        let since = *known.unreachable_since.get_or_insert(now);
        if now.millis_since(since) < UNREACHABLE_MILLIS_MAX {
            NodeLiveness::Suspected
        } else {
            NodeLiveness::Left
        }
    }

    fn should_request_report(&mut self, node: NodeId, incarnation: &L, now: Timestamp) -> bool {
        let asked = self.report_requested_at.get(incarnation);
        let is_recent = asked.is_some_and(|asked| now.millis_since(*asked) < REPORT_RETRY_MILLIS);
        if self.incarnation(node) == Some(incarnation) || is_recent {
            return false;
        }
        self.report_requested_at.insert(incarnation.clone(), now);
        true
    }

    fn suspect(&mut self, node: NodeId, incarnation: &L, suspected: bool) -> bool {
        let known = self.tracked_mut(node, incarnation);
        known.is_some_and(|known| std::mem::replace(&mut known.suspected, suspected) != suspected)
    }

    /// Forgets an incarnation, and returns whether it had reported. If it was only frozen and
    /// returns, it is asked for a report at once.
    pub fn forget(&mut self, node: NodeId, incarnation: &L) -> bool {
        self.report_requested_at.remove(incarnation);
        let reported = self.tracked_mut(node, incarnation).is_some();
        if reported {
            self.nodes.retain(|known, id| known != incarnation || *id != node);
            self.tracked.remove(&node);
        }
        reported
    }

    /// Marks a node as draining. Returns whether it was not draining before.
    pub fn drain(&mut self, node: NodeId) -> bool {
        let known = self.tracked.get_mut(&node);
        known.is_some_and(|known| !std::mem::replace(&mut known.draining, true))
    }

    /// The draining nodes.
    pub fn draining(&self) -> Vec<NodeId> {
        let draining = self.tracked.iter().filter(|(_, known)| known.draining);
        draining.map(|(node, _)| *node).collect()
    }

    fn tracked_mut(&mut self, node: NodeId, incarnation: &L) -> Option<&mut TrackedNode<L>> {
        self.tracked.get_mut(&node).filter(|known| known.incarnation == *incarnation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(1);

    /// One incarnation has reported at time 0.
    fn reported() -> Reachability<u8> {
        let mut reachability = Reachability::default();
        reachability.reported(NODE, 7, false, Timestamp(0));
        reachability
    }

    fn at(seconds: u64) -> Timestamp {
        Timestamp(seconds * 1000)
    }

    /// Sends a heartbeat, which the node acknowledges at once.
    fn exchange_heartbeat(reachability: &mut Reachability<u8>, seconds: u64) {
        if let Some(number) = reachability.next_heartbeat(at(seconds)) {
            reachability.acknowledge(NODE, number);
        }
    }

    #[test]
    fn node_without_a_session_is_suspected_then_gone_unless_it_returns() {
        let mut reachability = reported();
        let mut observe = |has_session, seconds| {
            exchange_heartbeat(&mut reachability, seconds);
            reachability.observe(NODE, &7, NodeLiveness::Alive, has_session, at(seconds))
        };
        assert_eq!(observe(true, 1), None);
        assert_eq!(observe(false, 100), Some(LivenessChange::Suspected));
        assert_eq!(observe(false, 102), None, "it is already suspected");
        assert_eq!(observe(true, 102), Some(LivenessChange::Trusted));
        assert_eq!(observe(false, 105), Some(LivenessChange::Suspected));
        assert_eq!(observe(false, 107), None);
        assert_eq!(observe(false, 108), Some(LivenessChange::Gone));
        assert_eq!(
            observe(false, 108),
            Some(LivenessChange::Unknown),
            "it is asked to report if gossip still sees it"
        );
    }

    #[test]
    fn node_that_acknowledges_no_heartbeat_is_unreachable_despite_its_session() {
        let mut reachability = reported();
        for second in 1..=6 {
            let number = reachability.next_heartbeat(at(second)).unwrap();
            assert_eq!(reachability.next_heartbeat(at(second)), None);
            if second <= 3 {
                reachability.acknowledge(NODE, number);
            }
        }
        let observe = |reachability: &mut Reachability<u8>, seconds| {
            reachability.observe(NODE, &7, NodeLiveness::Alive, true, at(seconds))
        };
        assert_eq!(observe(&mut reachability, 5), None);
        assert_eq!(observe(&mut reachability, 6), Some(LivenessChange::Suspected));
        reachability.acknowledge(NODE, 2);
        reachability.acknowledge(NODE, 999);
        assert_eq!(
            observe(&mut reachability, 8),
            None,
            "it acknowledges an old heartbeat, and one that was never sent"
        );
        reachability.acknowledge(NODE, 6);
        assert_eq!(observe(&mut reachability, 8), Some(LivenessChange::Trusted));
        assert_eq!(observe(&mut reachability, 9), Some(LivenessChange::Suspected));
        assert_eq!(observe(&mut reachability, 12), Some(LivenessChange::Gone));
    }

    #[test]
    fn worse_of_gossip_and_heartbeats_wins() {
        let mut reachability = reported();
        let mut observe = |gossip| reachability.observe(NODE, &7, gossip, true, at(1));
        assert_eq!(observe(NodeLiveness::Suspected), Some(LivenessChange::Suspected));
        assert_eq!(observe(NodeLiveness::Alive), Some(LivenessChange::Trusted));
        assert_eq!(observe(NodeLiveness::Left), Some(LivenessChange::Gone));
        assert_eq!(observe(NodeLiveness::Left), None);
    }

    #[test]
    fn unreported_incarnation_is_asked_periodically_and_never_reported_gone() {
        let mut reachability = reported();
        let mut observe = |incarnation, millis, gossip| {
            reachability.observe(NODE, &incarnation, gossip, false, Timestamp(millis))
        };
        assert_eq!(observe(8, 0, NodeLiveness::Alive), Some(LivenessChange::Unknown));
        assert_eq!(observe(8, 499, NodeLiveness::Alive), None);
        assert_eq!(observe(8, 500, NodeLiveness::Alive), Some(LivenessChange::Unknown));
        assert_eq!(observe(8, 501, NodeLiveness::Suspected), None);
        assert_eq!(observe(8, 502, NodeLiveness::Left), None);
        assert_eq!(reachability.incarnation(NODE), Some(&7));
    }

    #[test]
    fn draining_node_is_listed_once() {
        let mut reachability = reported();
        assert!(reachability.drain(NODE));
        assert!(!reachability.drain(NODE));
        assert!(!reachability.drain(NodeId(2)));
        assert_eq!(reachability.draining(), [NODE]);
    }
}
