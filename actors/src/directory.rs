//! The cluster's nodes according to gossip: ids, names and addresses. It is a hint, never
//! authoritative. Nodes of another cluster with the same secret are filtered out.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::{Duration, Instant};
pub(crate) use wallaby_core::cluster::NodeLiveness;
use wallaby_core::cluster::connectivity::{Connectivity, LinkReport};
use wallaby_core::cluster::{ClusterId, ClusterStatus, Incarnation};
use wallaby_core::ids::NodeId;
use wallaby_links::gossip::{Member, MembershipChange};
use wallaby_links::protocol::Protocols;

/// The keys of what nodes gossip about themselves.
pub(crate) mod keys {
    use wallaby_links::gossip::view;
    pub(crate) const ID: &str = view::NODE_KEY;
    /// The cluster that the node belongs to, or is bootstrapping.
    pub(crate) const CLUSTER: &str = view::CLUSTER_KEY;
    /// The clusters that the node's cluster replaces after forced recoveries, separated by commas.
    pub(crate) const ANCESTORS: &str = view::ANCESTORS_KEY;
    /// The bootstrap candidate that a node without a cluster backs.
    pub(crate) const BACKS: &str = "backs";
    /// How many entries the node's journal has.
    pub(crate) const STORED: &str = "stored";
    /// Present if it is the archive node.
    pub(crate) const ARCHIVE: &str = "archive";
    /// Its labels, as a JSON object.
    pub(crate) const LABELS: &str = "labels";
    /// Present if it runs all users' code under its own account.
    pub(crate) const SHARES_ACCOUNT: &str = "shares_account";
    /// Its `cluster.clean_after`, in milliseconds.
    pub(crate) const CLEAN_AFTER: &str = "clean_after";
    /// With how many voters it would bootstrap a cluster.
    pub(crate) const VOTERS: &str = "voters";
    /// The comma-separated ids of the voters, from the leader.
    pub(crate) const VOTING: &str = "voting";
    /// Present if it has `cluster.mirror`.
    pub(crate) const MIRROR: &str = "mirror";
    pub(crate) const PID: &str = "pid";
    pub(crate) const SLOTS: &str = "slots";
    pub(crate) const VERSION: &str = "version";
    pub(crate) const COMMIT: &str = "commit";
    /// The oldest and the newest protocol version that the node speaks.
    pub(crate) const PROTOCOL: &str = "protocol";
    pub(crate) const PROTOCOL_NEWEST: &str = "protocol_newest";
    pub(crate) const DEVICE: &str = "device";
    pub(crate) const NUMERICS: &str = "numerics";
    pub(crate) const MEMORY: &str = "memory";
    pub(crate) const PROGRAMS: &str = "programs";
    /// The GPUs and CPU cores that they can use.
    pub(crate) const GPUS: &str = "gpus";
    pub(crate) const CPUS: &str = "cpus";
    pub(crate) const WEB: &str = "web";
    pub(crate) const BOOTSTRAPPED: &str = view::BOOTSTRAPPED_KEY;
    /// The value of [`BOOTSTRAPPED`] once the cluster is established.
    pub(crate) const YES: &str = view::BOOTSTRAPPED;
    pub(crate) const ROLE: &str = "role";
    pub(crate) const TERM: &str = "term";
    pub(crate) const RUNNING: &str = "running";
    pub(crate) const PARTITIONS: &str = "partitions";
    pub(crate) const BYTES: &str = "bytes";
    pub(crate) const FREE_BYTES: &str = "free_bytes";
    pub(crate) const STANDING: &str = "standing";
    /// Present once its drain is complete.
    pub(crate) const HANDED_OVER: &str = "handed_over";
    /// The comma-separated ids of the live nodes whose TCP ports it cannot reach.
    pub(crate) const NO_TCP_TO: &str = "no_tcp_to";
    pub(crate) const NO_UDP_FROM: &str = view::NO_UDP_FROM_KEY;
}

/// How long a node that has left is remembered, unless it votes.
const REMEMBERED: Duration = Duration::from_secs(600);

/// A node in the directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DirectoryEntry {
    pub(crate) member: Arc<Member>,
    /// Its liveness according to this node's gossip.
    pub(crate) liveness: NodeLiveness,
    /// When its liveness last changed.
    since: Instant,
}

impl DirectoryEntry {
    /// The value that the node gossips under `key`.
    pub(crate) fn value(&self, key: &str) -> Option<&str> {
        self.member.values.get(key).map(String::as_str)
    }

    /// A gossiped value, parsed as a number.
    pub(crate) fn number<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        self.value(key)?.parse().ok()
    }

    /// Its node id, once it has gossiped one.
    pub(crate) fn id(&self) -> Option<NodeId> {
        self.number(keys::ID).map(NodeId)
    }

    pub(crate) fn ids(&self, key: &str) -> BTreeSet<NodeId> {
        let listed = self.value(key).unwrap_or_default().split(',');
        listed.filter_map(|id| id.parse().ok()).map(NodeId).collect()
    }

    /// Whether it has a journal, and so may come to lead.
    pub(crate) fn has_journal(&self) -> bool {
        self.value(keys::STORED).is_some()
    }

    pub(crate) fn votes(&self) -> bool {
        matches!(self.value(keys::ROLE), Some("leader" | "voter"))
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.value(keys::STANDING) == Some("draining")
    }

    pub(crate) fn has_handed_over(&self) -> bool {
        self.value(keys::HANDED_OVER).is_some()
    }

    /// What it gossips about its links.
    fn link_report(&self) -> LinkReport {
        LinkReport {
            name: self.member.name.clone(),
            address: self.member.address.clone(),
            no_tcp_to: self.ids(keys::NO_TCP_TO),
            no_udp_from: self.ids(keys::NO_UDP_FROM),
        }
    }

    /// Its gossiped cluster membership.
    pub(crate) fn cluster_status(&self) -> ClusterStatus {
        let cluster = self.value(keys::CLUSTER).and_then(|cluster| cluster.parse().ok());
        match (cluster, self.value(keys::BOOTSTRAPPED)) {
            (Some(cluster), Some(keys::YES)) => ClusterStatus::Member(cluster),
            (Some(cluster), _) => ClusterStatus::Bootstrapping(cluster),
            (None, _) => ClusterStatus::None { backs: self.number(keys::BACKS).map(NodeId) },
        }
    }

    /// The time since its liveness last changed.
    pub(crate) fn time_in_state(&self) -> Duration {
        self.since.elapsed()
    }

    /// Whether it is a non-voter that left so long ago that it is no longer expected back.
    fn is_forgotten(&self) -> bool {
        self.liveness == NodeLiveness::Left && !self.votes() && self.since.elapsed() >= REMEMBERED
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        Incarnation::new(&self.member.name, self.member.incarnation_number)
    }
}

/// The gossip values by which this node announces its protocol versions.
pub(crate) fn own_protocols() -> [(String, String); 2] {
    let Protocols { oldest, newest } = Protocols::own();
    let values = [(keys::PROTOCOL, oldest), (keys::PROTOCOL_NEWEST, newest)];
    values.map(|(key, version)| (key.to_owned(), version.to_string()))
}

/// The protocol versions that a node announces, once gossip has delivered them.
pub(crate) fn protocols_of(member: &Member) -> Option<Protocols> {
    let value = |key| member.values.get(key).map(String::as_str);
    Protocols::parse(value(keys::PROTOCOL), value(keys::PROTOCOL_NEWEST))
}

/// The protocol version to use with a node: the oldest until its announcement arrives.
fn agreed_with(entry: &DirectoryEntry) -> u32 {
    let own = Protocols::own();
    protocols_of(&entry.member).and_then(|theirs| own.agree(theirs)).unwrap_or(own.oldest)
}

/// What the failed links mean for this node. The link monitor keeps it up to date.
#[derive(Debug, Default)]
pub(crate) struct LinkVerdict {
    /// The nodes that get no work while this one leads.
    pub(crate) unusable: BTreeSet<Incarnation>,
    /// Whether this node must neither lead nor stand for election.
    pub(crate) yields_lead: bool,
}

/// A cheaply cloneable handle to the directory.
#[derive(Debug, Clone, Default)]
pub(crate) struct Directory {
    entries: Arc<RwLock<BTreeMap<String, DirectoryEntry>>>,
    /// Nodes whose processes are dead, and have not come back.
    dead: Arc<RwLock<BTreeSet<NodeId>>>,
    /// The cluster of this node, once it has one.
    cluster: Arc<OnceLock<ClusterId>>,
    link_verdict: Arc<RwLock<LinkVerdict>>,
}

impl Directory {
    /// Restricts the directory to nodes of this cluster, and nodes without one.
    pub(crate) fn set_cluster(&self, cluster: ClusterId) {
        // Set once: changing the cluster requires a restart.
        let _ = self.cluster.set(cluster);
    }

    /// The cluster of this node.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        self.cluster.get().copied()
    }

    fn is_ours(&self, entry: &DirectoryEntry) -> bool {
        match (self.cluster(), entry.cluster_status()) {
            (Some(ours), ClusterStatus::Member(other) | ClusterStatus::Bootstrapping(other)) => {
                ours == other
            }
            _ => true,
        }
    }

    /// Applies a membership change.
    pub(crate) fn apply(&self, change: &MembershipChange) {
        let mut entries = self.entries.write().unwrap_or_else(PoisonError::into_inner);
        let mut set_liveness = |name: &String, incarnation_number: u64, liveness| {
            if let Some(entry) =
                entries.get_mut(name).filter(|l| l.member.incarnation_number == incarnation_number)
            {
                entry.liveness = liveness;
                entry.since = Instant::now();
            }
        };
        match change {
            MembershipChange::Joined(member) => {
                let known = entries.get(&member.name);
                // If the clock was set back, a new incarnation looks older than the previous one.
                let is_superseded = |known: &DirectoryEntry| {
                    known.member.incarnation_number <= member.incarnation_number
                        || known.liveness == NodeLiveness::Left
                };
                if known.is_none_or(is_superseded) {
                    self.mark_alive(known, member);
                    let member = Arc::new(member.clone());
                    let since = Instant::now();
                    let entry = DirectoryEntry { member, liveness: NodeLiveness::Alive, since };
                    entries.insert(entry.member.name.clone(), entry);
                    entries.retain(|_, entry| !entry.is_forgotten());
                }
            }
            MembershipChange::Updated(member) => {
                let known = entries.get_mut(&member.name);
                if let Some(known) = known
                    .filter(|known| known.member.incarnation_number == member.incarnation_number)
                {
                    known.member = Arc::new(member.clone());
                }
            }
            MembershipChange::Suspected { name, incarnation_number } => {
                set_liveness(name, *incarnation_number, NodeLiveness::Suspected)
            }
            MembershipChange::Trusted { name, incarnation_number } => {
                set_liveness(name, *incarnation_number, NodeLiveness::Alive)
            }
            MembershipChange::Left { name, incarnation_number } => {
                set_liveness(name, *incarnation_number, NodeLiveness::Left)
            }
            MembershipChange::NameConflict(_) => {}
        }
    }

    /// Marks a node as alive. A previous node at the same address must be dead, because two
    /// processes cannot share one.
    fn mark_alive(&self, before: Option<&DirectoryEntry>, member: &Member) {
        let id = |member: &Member| Some(NodeId(member.values.get(keys::ID)?.parse().ok()?));
        let before = before.filter(|before| before.member.address == member.address);
        let mut dead = self.dead.write().unwrap_or_else(PoisonError::into_inner);
        dead.extend(before.and_then(DirectoryEntry::id));
        if let Some(id) = id(member) {
            dead.remove(&id);
        }
    }

    /// Records that a node's process has exited.
    pub(crate) fn mark_dead(&self, node: NodeId) {
        self.dead.write().unwrap_or_else(PoisonError::into_inner).insert(node);
    }

    /// Whether a node is known to be dead and another node has its name, which means that its disk
    /// is lost. A node that is only silent may return.
    pub(crate) fn is_replaced(&self, node: NodeId) -> bool {
        let is_dead = self.dead.read().unwrap_or_else(PoisonError::into_inner).contains(&node);
        is_dead && self.by_id(node).is_none()
    }

    /// All known nodes, including those of other clusters.
    pub(crate) fn all_clusters(&self) -> Vec<DirectoryEntry> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        entries.values().cloned().collect()
    }

    /// All known nodes of this cluster, ordered by name.
    pub(crate) fn all(&self) -> Vec<DirectoryEntry> {
        self.matching(|_| true)
    }

    pub(crate) fn alive(&self) -> Vec<DirectoryEntry> {
        self.matching(|entry| entry.liveness == NodeLiveness::Alive)
    }

    /// Whether all live nodes are draining.
    pub(crate) fn is_shutting_down(&self) -> bool {
        self.alive().iter().all(DirectoryEntry::is_draining)
    }

    /// Corrects the last gossip of the nodes that have left, and that the leader has replaced as voters.
    pub(crate) fn demote_replaced_voters(&self) {
        let voters = self.leader().map(|it| it.ids(keys::VOTING)).unwrap_or_default();
        let mut entries = self.entries.write().unwrap_or_else(PoisonError::into_inner);
        for entry in
            entries.values_mut().filter(|it| it.liveness == NodeLiveness::Left && it.votes())
        {
            if !voters.is_empty() && entry.id().is_some_and(|id| !voters.contains(&id)) {
                Arc::make_mut(&mut entry.member).values.remove(keys::ROLE);
            }
        }
    }

    fn matching(&self, is_wanted: impl Fn(&DirectoryEntry) -> bool) -> Vec<DirectoryEntry> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let known = entries
            .values()
            .filter(|entry| is_wanted(entry) && !entry.is_forgotten() && self.is_ours(entry));
        known.cloned().collect()
    }

    /// The newest protocol version that all known nodes speak, including those that may return.
    pub(crate) fn common_protocol(&self) -> u32 {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let known = entries.values().filter(|entry| !entry.is_forgotten() && self.is_ours(entry));
        known.map(agreed_with).fold(Protocols::own().newest, u32::min)
    }

    /// The node with this name.
    pub(crate) fn by_name(&self, name: &str) -> Option<DirectoryEntry> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        entries.get(name).filter(|entry| self.is_ours(entry)).cloned()
    }

    /// The node with this id. If several claim it, prefers a live one, then the newest.
    pub(crate) fn by_id(&self, id: NodeId) -> Option<DirectoryEntry> {
        let mut claiming = self.matching(|entry| entry.id() == Some(id));
        claiming.sort_by_key(|entry| (entry.liveness, Reverse(entry.member.incarnation_number)));
        claiming.into_iter().next()
    }

    /// The node whose current incarnation this is.
    pub(crate) fn by_incarnation(&self, incarnation: &Incarnation) -> Option<DirectoryEntry> {
        self.by_name(&incarnation.name)
            .filter(|entry| entry.member.incarnation_number == incarnation.incarnation_number)
    }

    /// The known addresses of these nodes, live ones first, because a request to a dead one may
    /// take seconds to fail.
    pub(crate) fn addresses(&self, nodes: &[NodeId]) -> Vec<String> {
        let known = nodes.iter().filter_map(|node| self.by_id(*node)).collect();
        addresses_by_liveness(known)
    }

    /// The addresses of all nodes that have not left, suspected ones last.
    pub(crate) fn live_addresses(&self) -> Vec<String> {
        let all = self.all().into_iter();
        addresses_by_liveness(all.filter(|l| l.liveness != NodeLiveness::Left).collect())
    }

    /// The failed links between the live nodes.
    pub(crate) fn connectivity(&self) -> Connectivity {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let is_live =
            |entry: &&DirectoryEntry| entry.liveness != NodeLiveness::Left && self.is_ours(entry);
        let live = entries.values().filter(is_live);
        Connectivity::new(
            live.filter_map(|entry| Some((entry.id()?, entry.link_report()))).collect(),
        )
    }

    pub(crate) fn set_link_verdict(&self, verdict: LinkVerdict) {
        *self.link_verdict.write().unwrap_or_else(PoisonError::into_inner) = verdict;
    }

    /// Whether the network allows this node to give work to `node`.
    pub(crate) fn is_usable(&self, node: &Incarnation) -> bool {
        !self.link_verdict.read().unwrap_or_else(PoisonError::into_inner).unusable.contains(node)
    }

    /// See [`LinkVerdict::yields_lead`].
    pub(crate) fn yields_lead(&self) -> bool {
        self.link_verdict.read().unwrap_or_else(PoisonError::into_inner).yields_lead
    }

    /// The node that claims leadership in the highest term.
    pub(crate) fn leader(&self) -> Option<DirectoryEntry> {
        let leading = self.matching(|entry| {
            entry.liveness != NodeLiveness::Left && entry.value(keys::ROLE) == Some("leader")
        });
        leading.into_iter().max_by_key(|entry| entry.number::<u64>(keys::TERM))
    }
}

/// The addresses, ordered by liveness.
fn addresses_by_liveness(mut entries: Vec<DirectoryEntry>) -> Vec<String> {
    entries.sort_by_key(|entry| match entry.liveness {
        NodeLiveness::Alive => 0,
        NodeLiveness::Suspected => 1,
        NodeLiveness::Left => 2,
    });
    entries.into_iter().map(|entry| entry.member.address.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, incarnation_number: u64, id: &str) -> Member {
        let values = [(keys::ID.to_owned(), id.to_owned())].into();
        Member { name: name.to_owned(), incarnation_number, address: format!("{name}:1"), values }
    }

    #[test]
    fn a_node_is_replaced_if_it_is_dead_and_another_one_has_its_name() {
        let directory = Directory::default();
        let other = |address: &str| Member { address: address.to_owned(), ..member("a", 2, "2") };
        let left = MembershipChange::Left { name: "a".to_owned(), incarnation_number: 1 };
        directory.apply(&MembershipChange::Joined(member("a", 1, "1")));
        directory.apply(&left);
        assert!(!directory.is_replaced(NodeId(1)));
        directory.apply(&MembershipChange::Joined(other("elsewhere:1")));
        assert!(!directory.is_replaced(NodeId(1)), "it may only be silent");
        directory.mark_dead(NodeId(1));
        assert!(directory.is_replaced(NodeId(1)));

        let directory = Directory::default();
        directory.apply(&MembershipChange::Joined(member("a", 1, "1")));
        directory.apply(&left);
        directory.apply(&MembershipChange::Joined(other("a:1")));
        assert!(directory.is_replaced(NodeId(1)), "another process has its address");
        assert!(!directory.is_replaced(NodeId(2)));
    }

    #[test]
    fn newest_incarnation_of_a_name_wins() {
        let directory = Directory::default();
        directory.apply(&MembershipChange::Joined(member("a", 2, "1")));
        directory.apply(&MembershipChange::Joined(member("a", 1, "9")));
        directory.apply(&MembershipChange::Left { name: "a".to_owned(), incarnation_number: 1 });
        assert_eq!(directory.by_name("a").unwrap().liveness, NodeLiveness::Alive);
        let entry = directory.by_name("a").unwrap();
        assert_eq!((entry.id(), entry.liveness), (Some(NodeId(1)), NodeLiveness::Alive));
        assert_eq!(
            directory
                .by_incarnation(&Incarnation::new("a", 2))
                .map(|l| l.member.incarnation_number),
            Some(2)
        );
        assert_eq!(directory.by_incarnation(&Incarnation::new("a", 1)), None);
        assert_eq!(directory.addresses(&[NodeId(1), NodeId(2)]), ["a:1"]);
    }

    #[test]
    fn newer_of_two_names_with_one_id_wins() {
        let directory = Directory::default();
        directory.apply(&MembershipChange::Joined(member("b", 2, "1")));
        directory.apply(&MembershipChange::Joined(member("a", 1, "1")));
        assert_eq!(directory.addresses(&[NodeId(1)]), ["b:1"]);
        directory.apply(&MembershipChange::Left { name: "b".to_owned(), incarnation_number: 2 });
        assert_eq!(directory.addresses(&[NodeId(1)]), ["a:1"]);
    }

    #[test]
    fn older_looking_incarnation_wins_once_the_previous_one_has_left() {
        let directory = Directory::default();
        directory.apply(&MembershipChange::Joined(member("a", 9, "1")));
        directory.apply(&MembershipChange::Left { name: "a".to_owned(), incarnation_number: 9 });
        directory.apply(&MembershipChange::Joined(member("a", 2, "1")));
        let entry = directory.by_name("a").unwrap();
        assert_eq!((entry.member.incarnation_number, entry.liveness), (2, NodeLiveness::Alive));
    }

    #[test]
    fn nodes_of_another_cluster_are_not_in_it() {
        let directory = Directory::default();
        let of = |name: &str, id: &str, cluster: ClusterId| {
            let mut member = member(name, 1, id);
            member.values.insert(keys::CLUSTER.to_owned(), cluster.to_string());
            MembershipChange::Joined(member)
        };
        directory.apply(&of("a", "1", ClusterId(1)));
        directory.apply(&of("b", "2", ClusterId(2)));
        directory.apply(&MembershipChange::Joined(member("new", 1, "3")));
        assert_eq!(directory.all().len(), 3);
        directory.set_cluster(ClusterId(1));
        assert_eq!(directory.addresses(&[NodeId(1), NodeId(2), NodeId(3)]), ["a:1", "new:1"]);
        assert_eq!(directory.by_name("b"), None);
    }
}
