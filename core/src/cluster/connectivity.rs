//! Who cannot reach whom, and what follows: which nodes get no work, and which must not lead.
//!
//! Each node probes the others' TCP ports and gossips the failures. A fault may affect one protocol
//! or one direction only, so a node can look alive, and even keep the lead, while it is of no use.

use crate::ids::{NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// A link is down after this many failed probes in a row and, below, this long without a success.
/// Both are needed: one probe fails after this process has stalled, and several during a restart.
const FAILURES_MIN: u32 = 2;
const DOWN_AFTER_MILLIS: u64 = 5_000;

/// How many nodes a sentence names. The rest are counted.
const NAMES_MAX: usize = 5;

/// The results of probing one node's TCP port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProbeHistory {
    /// The last success; initially the start of probing.
    succeeded_at: Timestamp,
    failures: u32,
}

impl ProbeHistory {
    /// Starts with the link assumed to be up.
    pub fn new(now: Timestamp) -> Self {
        Self { succeeded_at: now, failures: 0 }
    }

    /// Records the result of a probe.
    pub fn record(&mut self, now: Timestamp, succeeded: bool) {
        match succeeded {
            true => *self = Self::new(now),
            false => self.failures = self.failures.saturating_add(1),
        }
    }

    /// Whether the latest probe failed.
    pub fn is_failing(&self) -> bool {
        self.failures > 0
    }

    /// Whether the failures have lasted long enough to act on.
    pub fn is_down(&self, now: Timestamp) -> bool {
        self.failures >= FAILURES_MIN && now.millis_since(self.succeeded_at) >= DOWN_AFTER_MILLIS
    }
}

/// What a live node gossips about its links.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LinkReport {
    /// Its name.
    pub name: String,
    /// Its address, `host:port`.
    pub address: String,
    /// The nodes whose TCP ports it cannot reach.
    pub no_tcp_to: BTreeSet<NodeId>,
    /// The nodes whose gossip does not reach it by UDP.
    pub no_udp_from: BTreeSet<NodeId>,
}

/// A sender, and the receiver that it cannot reach.
type FailedLink = (NodeId, NodeId);

/// The failed links between the live nodes.
#[derive(Debug, Clone, Default)]
pub struct Connectivity {
    reports: BTreeMap<NodeId, LinkReport>,
    tcp: BTreeSet<FailedLink>,
    udp: BTreeSet<FailedLink>,
}

impl Connectivity {
    /// Combines the reports of the live nodes, and ignores what they say about any others.
    pub fn new(reports: BTreeMap<NodeId, LinkReport>) -> Self {
        let mut tcp = BTreeSet::new();
        let mut udp = BTreeSet::new();
        let is_live = |node: &&NodeId| reports.contains_key(node);
        for (node, report) in &reports {
            tcp.extend(report.no_tcp_to.iter().filter(is_live).map(|to| (*node, *to)));
            udp.extend(report.no_udp_from.iter().filter(is_live).map(|from| (*from, *node)));
        }
        Self { reports, tcp, udp }
    }

    /// The names of the nodes whose TCP ports `node` cannot reach.
    pub fn no_tcp_to(&self, node: NodeId) -> Vec<&str> {
        self.tcp.iter().filter(|(from, _)| *from == node).map(|(_, to)| self.name(*to)).collect()
    }

    /// The names of the nodes whose gossip does not reach `node` by UDP.
    pub fn no_udp_from(&self, node: NodeId) -> Vec<&str> {
        self.udp.iter().filter(|(_, to)| *to == node).map(|(from, _)| self.name(*from)).collect()
    }

    /// Whether two nodes reach each other's TCP ports. A node that does not with the leader gets no
    /// work, even if they have a session: it could not fetch checkpoints, or not hand them on.
    pub fn has_tcp_both_ways(&self, one: NodeId, other: NodeId) -> bool {
        !self.tcp.contains(&(one, other)) && !self.tcp.contains(&(other, one))
    }

    /// Whether voter `me` must leave the lead to the other voters, because enough of them to elect
    /// a leader cannot work with it. `unheard` are nodes that respond to its probes, although its
    /// gossip says that they have left.
    ///
    /// Raft does not notice either fault, since a leader needs only outgoing TCP connections.
    pub fn must_yield_lead(
        &self,
        me: NodeId,
        voters: &[NodeId],
        unheard: &BTreeSet<NodeId>,
    ) -> bool {
        let is_cut_off =
            |voter: &&NodeId| self.tcp.contains(&(**voter, me)) || unheard.contains(voter);
        voters.iter().filter(is_cut_off).count() > voters.len() / 2
    }

    /// The network problems of `node`, as sentences. Each failed link is listed once, under the end
    /// that has more of them, which is the likelier cause.
    pub fn problems(&self, node: NodeId, leader: Option<NodeId>) -> Vec<String> {
        let Some(LinkReport { name, address, .. }) = self.reports.get(&node) else {
            return Vec::new();
        };
        let mut problems = Vec::new();
        let protocols = [(&self.tcp, "TCP", ""), (&self.udp, "UDP", "; gossip uses TCP instead")];
        for (links, protocol, remedy) in protocols {
            let (senders, receivers) = charged_to(node, links);
            if let Some(senders) = self.list(&senders) {
                problems.push(format!(
                    "{senders} cannot reach {name} at {address} by {protocol}{remedy}"
                ));
            }
            if let Some(receivers) = self.list(&receivers) {
                problems.push(format!("{name} cannot reach {receivers} by {protocol}{remedy}"));
            }
        }
        if let Some(leader) = leader
            && !self.has_tcp_both_ways(node, leader)
        {
            let leader = self.name(leader);
            problems.push(format!(
                "{name} gets no work until it and the leader, {leader}, reach each other by TCP"
            ));
        }
        problems
    }

    fn name(&self, node: NodeId) -> &str {
        &self.reports[&node].name
    }

    /// `a`, `a and b`, `a, b and c`; `None` for no nodes.
    fn list(&self, nodes: &[NodeId]) -> Option<String> {
        let mut names: Vec<String> = nodes.iter().map(|node| self.name(*node).to_owned()).collect();
        names.sort();
        if names.len() > NAMES_MAX + 1 {
            names.truncate(NAMES_MAX);
            names.push(format!("{} others", nodes.len() - NAMES_MAX));
        }
        let last = names.pop()?;
        Some(if names.is_empty() { last } else { format!("{} and {last}", names.join(", ")) })
    }
}

/// The senders that cannot reach `node` and the receivers that it cannot reach, without the links
/// that are charged to their other end. A tie goes to the receiver.
fn charged_to(node: NodeId, links: &BTreeSet<FailedLink>) -> (Vec<NodeId>, Vec<NodeId>) {
    let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
    for end in links.iter().flat_map(|(from, to)| [from, to]) {
        *counts.entry(*end).or_default() += 1;
    }
    let mut senders = Vec::new();
    let mut receivers = Vec::new();
    for (from, to) in links {
        let is_senders_fault = counts[from] > counts[to];
        if *to == node && !is_senders_fault {
            senders.push(*from);
        } else if *from == node && is_senders_fault {
            receivers.push(*to);
        }
    }
    (senders, receivers)
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    /// Nodes `n1` to `n4`, with these failed links from sender to receiver.
    fn with_failed(tcp: &[(u64, u64)], udp: &[(u64, u64)]) -> Connectivity {
        let report = |node: u64| LinkReport {
            name: format!("n{node}"),
            address: format!("host{node}:7701"),
            no_tcp_to: tcp
                .iter()
                .filter(|link| link.0 == node)
                .map(|link| NodeId(link.1))
                .collect(),
            no_udp_from: udp
                .iter()
                .filter(|link| link.1 == node)
                .map(|link| NodeId(link.0))
                .collect(),
        };
        Connectivity::new((1..=4).map(|node| (NodeId(node), report(node))).collect())
    }

    /// The problems of all nodes, with `n1` as the leader.
    fn problems(connectivity: &Connectivity) -> Vec<(u64, String)> {
        let of = |node| connectivity.problems(NodeId(node), Some(NodeId(1)));
        (1..=4).flat_map(|node| of(node).into_iter().map(move |text| (node, text))).collect()
    }

    #[test]
    fn link_is_down_only_after_repeated_and_lasting_failures() {
        let mut history = ProbeHistory::new(Timestamp(0));
        history.record(Timestamp(60_000), false);
        assert!(!history.is_down(Timestamp(60_000)), "this process may have been frozen");
        history.record(Timestamp(61_000), true);
        history.record(Timestamp(62_000), false);
        history.record(Timestamp(63_000), false);
        assert!(!history.is_down(Timestamp(65_999)));
        assert!(history.is_down(Timestamp(66_000)));
        history.record(Timestamp(67_000), true);
        assert!(!history.is_down(Timestamp(67_000)));
    }

    #[test]
    fn closed_port_is_charged_to_its_node_which_gets_no_work() {
        let connectivity = with_failed(&[(1, 4), (2, 4), (3, 4)], &[]);
        let expected = [
            "n1, n2 and n3 cannot reach n4 at host4:7701 by TCP",
            "n4 gets no work until it and the leader, n1, reach each other by TCP",
        ];
        assert_eq!(problems(&connectivity), expected.map(|text| (4, text.to_owned())));
        assert_eq!(connectivity.no_tcp_to(NodeId(2)), ["n4"]);
    }

    #[test]
    fn blocked_output_is_charged_to_the_sender() {
        let connectivity = with_failed(&[], &[(2, 1), (2, 3), (2, 4)]);
        let expected = "n2 cannot reach n1, n3 and n4 by UDP; gossip uses TCP instead";
        assert_eq!(problems(&connectivity), [(2, expected.to_owned())]);
        assert_eq!(connectivity.no_udp_from(NodeId(3)), ["n2"]);
    }

    #[test]
    fn link_between_followers_costs_no_work_and_a_dead_node_has_no_links() {
        let expected = "n2 cannot reach n3 at host3:7701 by TCP";
        assert_eq!(
            problems(&with_failed(&[(2, 3), (2, 9)], &[(9, 1)])),
            [(3, expected.to_owned())]
        );
    }

    #[test]
    fn voter_yields_only_to_a_quorum_that_cannot_work_with_it() {
        let yields = |tcp: &[(u64, u64)], unheard: &[u64], voters: &[NodeId]| {
            let unheard = unheard.iter().copied().map(NodeId).collect();
            with_failed(tcp, &[]).must_yield_lead(NodeId(1), voters, &unheard)
        };
        assert!(yields(&[(2, 1), (3, 1)], &[], &VOTERS));
        assert!(yields(&[], &[2, 3], &VOTERS));
        assert!(yields(&[(2, 1)], &[3], &VOTERS));
        assert!(!yields(&[(2, 1), (4, 1)], &[], &VOTERS), "one voter cannot elect a leader");
        assert!(!yields(&[(1, 2), (1, 3)], &[], &VOTERS), "Raft notices this itself");
        assert!(!yields(&[(2, 1), (3, 1)], &[], &VOTERS[..1]), "there is no other voter");
    }
}
