//! An engine's view of the cluster: the live nodes, their slots and their data. It is updated by
//! events, and does no failure detection of its own.

use crate::ids::{NodeId, PartitionId, SlotId};
use crate::unit::UnitStep;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

/// Whether a node accepts new units, and if not, why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeStatus {
    /// It accepts units.
    Alive,
    /// Its heartbeats are late. Its running units continue, but it gets no new ones.
    Suspected,
    /// It finishes its running units and then leaves.
    Draining,
    /// Its disk is full, so it gets no new units.
    Full,
}

/// The slots and data that a node offers to a study.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Offer {
    /// Number of slots.
    #[n(0)]
    pub slots: u32,
    /// The partitions it holds, each with its rank among the holders: 0 is the first.
    #[n(1)]
    pub partitions: BTreeMap<PartitionId, u32>,
    /// Whether it holds the validation rows.
    #[n(2)]
    pub validation: bool,
}

impl Offer {
    /// The node's rank among the holders of the data of `step`; `None` if it does not hold it.
    pub fn rank(&self, step: UnitStep) -> Option<u32> {
        match step {
            UnitStep::Train(partition) => self.partitions.get(&partition).copied(),
            UnitStep::Validate => self.validation.then_some(0),
        }
    }

    /// The steps whose data it holds.
    pub fn steps(&self) -> impl Iterator<Item = UnitStep> {
        self.data().map(|(step, _)| step)
    }

    /// Everything it holds, with its rank.
    fn data(&self) -> impl Iterator<Item = (UnitStep, u32)> {
        let partitions = self.partitions.iter().map(|(id, rank)| (UnitStep::Train(*id), *rank));
        partitions.chain(self.validation.then_some((UnitStep::Validate, 0)))
    }
}

/// A node as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The incarnation number, which increases with every start of the process.
    pub incarnation_number: u64,
    pub standing: NodeStatus,
    pub offer: Offer,
    /// The study does not use it at present: it is quarantined, or too slow.
    pub excluded: bool,
}

impl Node {
    /// Whether new units may be sent to it.
    pub(crate) fn takes_units(&self) -> bool {
        self.is_open() && !self.excluded
    }

    /// Whether it would take units if it were not excluded.
    pub(crate) fn is_open(&self) -> bool {
        self.standing == NodeStatus::Alive && self.offer.slots > 0
    }

    /// Whether it is alive, with exactly this incarnation and offer.
    pub(crate) fn is_alive_with(&self, incarnation_number: u64, offer: &Offer) -> bool {
        self.standing == NodeStatus::Alive
            && self.incarnation_number == incarnation_number
            && self.offer == *offer
    }

    /// How many slots it has for new units.
    fn open_slots(&self) -> usize {
        if self.takes_units() { self.offer.slots as usize } else { 0 }
    }
}

/// All nodes that have joined and not left.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterView {
    nodes: BTreeMap<NodeId, Node>,
    /// The holders of each step's data, by rank. An index over the offers.
    holders: BTreeMap<UnitStep, BTreeSet<(u32, NodeId)>>,
    /// The total slots of the nodes that accept units.
    slots: usize,
    /// Persists across the nodes' reports and incarnations.
    excluded: BTreeSet<NodeId>,
}

impl ClusterView {
    /// Adds a node, or replaces its offer. Returns false, and does nothing, for a stale
    /// incarnation.
    pub fn join(&mut self, id: NodeId, incarnation_number: u64, offer: Offer) -> bool {
        let is_current =
            self.nodes.get(&id).is_none_or(|node| node.incarnation_number <= incarnation_number);
        if is_current {
            self.remove(id);
            for (step, rank) in offer.data() {
                self.holders.entry(step).or_default().insert((rank, id));
            }
            let excluded = self.excluded.contains(&id);
            let node = Node { incarnation_number, standing: NodeStatus::Alive, offer, excluded };
            self.slots += node.open_slots();
            self.nodes.insert(id, node);
        }
        is_current
    }

    /// Removes this incarnation of a node. `None` if the node is unknown or in another incarnation.
    pub fn leave(&mut self, id: NodeId, incarnation_number: u64) -> Option<Node> {
        self.nodes.get(&id).filter(|node| node.incarnation_number == incarnation_number)?;
        self.remove(id)
    }

    fn remove(&mut self, id: NodeId) -> Option<Node> {
        let node = self.nodes.remove(&id)?;
        self.slots -= node.open_slots();
        for (step, rank) in node.offer.data() {
            self.drop_holder(step, rank, id);
        }
        Some(node)
    }

    fn drop_holder(&mut self, step: UnitStep, rank: u32, id: NodeId) {
        if let Some(holders) = self.holders.get_mut(&step) {
            holders.remove(&(rank, id));
        }
    }

    /// Sets a node's status. Unknown nodes are ignored.
    pub fn set_status(&mut self, id: NodeId, status: NodeStatus) {
        if let Some(node) = self.nodes.get_mut(&id) {
            self.slots -= node.open_slots();
            node.standing = status;
            self.slots += node.open_slots();
        }
    }

    /// The study stops or resumes using a node.
    pub(crate) fn exclude(&mut self, id: NodeId, excluded: bool) {
        self.excluded.remove(&id);
        self.excluded.extend(excluded.then_some(id));
        if let Some(node) = self.nodes.get_mut(&id) {
            self.slots -= node.open_slots();
            node.excluded = excluded;
            self.slots += node.open_slots();
        }
    }

    pub(crate) fn excluded(&self) -> &BTreeSet<NodeId> {
        &self.excluded
    }

    /// A node's heartbeats are late. One that takes no units anyway stays as it is.
    pub(crate) fn suspect(&mut self, id: NodeId) {
        self.change_status(id, NodeStatus::Alive, NodeStatus::Suspected);
    }

    /// A suspected node's heartbeats are back. A draining or full one stays as it is.
    pub fn trust(&mut self, id: NodeId) {
        self.change_status(id, NodeStatus::Suspected, NodeStatus::Alive);
    }

    /// A node finishes its units and leaves.
    pub fn drain(&mut self, id: NodeId) {
        self.set_status(id, NodeStatus::Draining);
    }

    /// A full node is given another chance.
    pub fn reopen(&mut self, id: NodeId) {
        self.change_status(id, NodeStatus::Full, NodeStatus::Alive);
    }

    fn change_status(&mut self, id: NodeId, from: NodeStatus, to: NodeStatus) {
        if self.nodes.get(&id).is_some_and(|node| node.standing == from) {
            self.set_status(id, to);
        }
    }

    /// Forgets a node's copy of the data of `step`, because it is unusable.
    pub(crate) fn drop_data(&mut self, id: NodeId, step: UnitStep) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let Some(rank) = node.offer.rank(step) else { return };
        match step {
            UnitStep::Train(partition) => {
                node.offer.partitions.remove(&partition);
            }
            UnitStep::Validate => node.offer.validation = false,
        }
        self.drop_holder(step, rank, id);
    }

    /// The node with this id.
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.get(&id)
    }

    /// All nodes, by id.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, &Node)> {
        self.nodes.iter().map(|(id, node)| (*id, node))
    }

    /// The number of nodes.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Whether there is no node.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The total slots of the nodes that accept units.
    pub(crate) fn slots_len(&self) -> usize {
        self.slots
    }

    /// All slots of nodes that take units.
    pub fn slots(&self) -> impl Iterator<Item = SlotId> {
        let open = self.nodes.iter().filter(|(_, node)| node.takes_units());
        open.flat_map(|(id, node)| (0..node.offer.slots).map(|index| SlotId { node: *id, index }))
    }

    /// Whether a known node has this slot, whatever its status.
    pub(crate) fn has_slot(&self, slot: SlotId) -> bool {
        self.nodes.get(&slot.node).is_some_and(|node| slot.index < node.offer.slots)
    }

    /// Whether `id` is a known node that holds the data of `step`, whatever its status.
    pub fn holds(&self, id: NodeId, step: UnitStep) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.offer.rank(step).is_some())
    }

    /// Whether `id` takes units and holds the data of `step`.
    pub fn serves(&self, id: NodeId, step: UnitStep) -> bool {
        let node = self.nodes.get(&id).filter(|node| node.takes_units());
        node.is_some_and(|node| node.offer.rank(step).is_some())
    }

    /// The nodes that take units and hold the data of `step`, by rank, then by id.
    pub fn holders(&self, step: UnitStep) -> impl Iterator<Item = NodeId> {
        self.holders_from(step, 0)
    }

    /// Like [`ClusterView::holders`], starting at `rank`.
    pub(crate) fn holders_from(&self, step: UnitStep, rank: u32) -> impl Iterator<Item = NodeId> {
        let holders = self.holders.get(&step).into_iter();
        let ranked = holders.flat_map(move |holders| holders.range((rank, NodeId(0))..));
        ranked.map(|(_, id)| *id).filter(|id| self.nodes.get(id).is_some_and(Node::takes_units))
    }

    /// How many nodes hold the data of `step`, whatever their status.
    pub(crate) fn holders_len(&self, step: UnitStep) -> usize {
        self.holders.get(&step).map_or(0, BTreeSet::len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offer(partitions: &[(u32, u32)]) -> Offer {
        let partitions = partitions.iter().map(|(p, rank)| (PartitionId(*p), *rank)).collect();
        Offer { slots: 2, partitions, validation: true }
    }

    fn view() -> ClusterView {
        let mut view = ClusterView::default();
        view.join(NodeId(1), 1, offer(&[(0, 1), (1, 0)]));
        view.join(NodeId(2), 1, offer(&[(0, 0)]));
        view
    }

    #[test]
    fn holders_are_ordered_by_rank() {
        let step = UnitStep::Train(PartitionId(0));
        assert_eq!(view().holders(step).collect::<Vec<_>>(), [NodeId(2), NodeId(1)]);
        assert_eq!(view().holders_from(step, 1).collect::<Vec<_>>(), [NodeId(1)]);
    }

    #[test]
    fn events_of_an_earlier_incarnation_are_ignored() {
        let mut view = view();
        assert!(view.join(NodeId(1), 2, offer(&[])));
        assert!(!view.join(NodeId(1), 1, offer(&[(0, 0)])));
        assert!(view.leave(NodeId(1), 1).is_none());
        assert!(view.leave(NodeId(1), 2).is_some());
    }

    #[test]
    fn a_suspected_node_keeps_its_data_and_offers_no_slot() {
        let mut view = view();
        view.set_status(NodeId(2), NodeStatus::Suspected);
        let step = UnitStep::Train(PartitionId(0));
        assert_eq!(view.holders(step).collect::<Vec<_>>(), [NodeId(1)]);
        assert!(view.holds(NodeId(2), step));
        assert!(view.slots().all(|slot| slot.node == NodeId(1)));
        assert_eq!(view.slots_len(), 2);
        view.trust(NodeId(2));
        assert_eq!(view.slots_len(), view.slots().count());
    }

    #[test]
    fn node_with_a_corrupt_copy_is_no_holder() {
        let mut view = view();
        view.drop_data(NodeId(1), UnitStep::Train(PartitionId(1)));
        assert_eq!(view.holders(UnitStep::Train(PartitionId(1))).count(), 0);
        view.drop_data(NodeId(1), UnitStep::Validate);
        assert_eq!(view.holders(UnitStep::Validate).collect::<Vec<_>>(), [NodeId(2)]);
    }
}
