//! Data placement: assigns partitions to nodes by capacity, repairs the assignment after a loss,
//! and rebalances it onto new nodes.

use crate::ids::NodeId;
use std::collections::BTreeMap;

/// The holders of each partition, in order of preference.
pub type Placement = Vec<Vec<NodeId>>;

/// The capacity of a node that can hold data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeCapacity {
    pub node: NodeId,
    /// Its number of slots. Its share of the partitions is proportional to this.
    pub slots: u32,
    /// Its free disk space.
    pub bytes: u64,
}

/// Places partitions of these sizes on nodes. Consecutive partitions share a primary holder, so a
/// trial hops only once per node. The replicas of a node's partitions are spread over all other
/// nodes, so that its load does not fall on one of them if it fails.
///
/// A partition that fits on no node gets no holder.
pub fn place(sizes: &[u64], capacities: &[NodeCapacity], replicas: u32) -> Placement {
    let replicas = holders_per_partition(replicas, sizes.len(), capacities.len());
    let mut capacities: Vec<NodeCapacity> = capacities.to_vec();
    capacities.sort_by_key(|capacity| capacity.node);
    let nodes = capacities.len();
    let weight: u64 = capacities.iter().map(|capacity| u64::from(capacity.slots.max(1))).sum();
    let mut placement = Placement::new();
    for (partition, size) in sizes.iter().enumerate() {
        let primary = primary_index(&capacities, partition as u64 * weight / sizes.len() as u64);
        let mut holders = Vec::new();
        let others = nodes.saturating_sub(1);
        // The primary first, then the others, rotated differently for each partition.
        let ring = (0..others).map(|step| (primary + 1 + (partition + step) % others) % nodes);
        for index in std::iter::once(primary).chain(ring) {
            let Some(capacity) = capacities.get_mut(index) else { continue };
            if holders.len() < replicas.max(1) as usize && capacity.bytes >= *size {
                capacity.bytes -= size;
                holders.push(capacity.node);
            }
        }
        placement.push(holders);
    }
    // Even out the remainder if the partitions do not divide evenly.
    balance(&mut placement, sizes, &capacities, replicas, |_, _| false);
    placement
}

/// The number of holders per partition: the replication factor, raised until every node holds
/// something. A node without data would have no work.
fn holders_per_partition(replicas: u32, partitions: usize, nodes: usize) -> u32 {
    let enough = nodes.div_ceil(partitions.max(1));
    replicas.max(1).max(u32::try_from(enough).unwrap_or(u32::MAX))
}

/// The node whose share of the total weight contains `point`.
fn primary_index(capacities: &[NodeCapacity], point: u64) -> usize {
    let mut end = 0;
    let share = |capacity: &NodeCapacity| {
        end += u64::from(capacity.slots.max(1));
        point < end
    };
    capacities.iter().position(share).unwrap_or(0)
}

/// Gives partitions that have lost holders new ones: the least loaded live nodes with enough space.
/// Lost and surplus holders are dropped once enough others have the data, according to
/// `holds(partition, node)`. Returns whether the placement changed.
pub(super) fn repair(
    placement: &mut Placement,
    sizes: &[u64],
    capacities: &[NodeCapacity],
    replicas: u32,
    holds: impl Fn(usize, NodeId) -> bool,
) -> bool {
    let mut free_bytes: BTreeMap<NodeId, u64> =
        capacities.iter().map(|capacity| (capacity.node, capacity.bytes)).collect();
    let target = holders_per_partition(replicas, sizes.len(), capacities.len()) as usize;
    let target = target.min(free_bytes.len());
    let mut load = loads(placement, capacities);
    let slots: BTreeMap<NodeId, u32> =
        capacities.iter().map(|capacity| (capacity.node, capacity.slots.max(1))).collect();
    let mut changed = false;
    for ((partition, holders), size) in placement.iter_mut().enumerate().zip(sizes) {
        let cost = |node: NodeId| if holds(partition, node) { 0 } else { *size };
        let live_count = holders.iter().filter(|node| free_bytes.contains_key(node)).count();
        for _ in live_count..target {
            let fits =
                |(node, free): &(&NodeId, &u64)| !holders.contains(node) && **free >= cost(**node);
            let free = free_bytes.iter().filter(fits).map(|(node, _)| *node);
            // A partition without a holder is usable at once on a node that has it.
            let delays = |node: NodeId| live_count == 0 && !holds(partition, node);
            let least =
                free.min_by_key(|node| (delays(*node), load[node] * 1000 / slots[node], *node));
            let Some(node) = least else { break };
            *load.entry(node).or_default() += 1;
            free_bytes.entry(node).and_modify(|free| *free -= cost(node));
            holders.push(node);
            changed = true;
        }
        let live = holders.iter().filter(|node| free_bytes.contains_key(node));
        let chosen: Vec<NodeId> = live.take(target).copied().collect();
        let complete = target > 0 && chosen.iter().all(|node| holds(partition, *node));
        if complete && chosen.len() == target && chosen != *holders {
            *holders = chosen;
            changed = true;
        }
    }
    changed
}

/// Moves replicas from nodes above their fair share to nodes below it, such as new nodes or those
/// that were offline for long. It balances primary replicas, so that trials start on every node,
/// and then all replicas, so that trials can stay there. Partitions that the receiver already
/// `holds` are moved first. A donor that has the data stays in the list until [`repair`] finds that
/// the receiver has it too. Returns whether the placement changed.
pub(super) fn balance(
    placement: &mut Placement,
    sizes: &[u64],
    capacities: &[NodeCapacity],
    replicas: u32,
    holds: impl Fn(usize, NodeId) -> bool,
) -> bool {
    let replicas = holders_per_partition(replicas, sizes.len(), capacities.len());
    let ranks = (replicas as usize).min(capacities.len());
    let mut shares = [1, ranks].map(|shared| Shares::new(placement, capacities, shared));
    let mut changed = false;
    for receiver in capacities {
        let mut free_bytes = receiver.bytes;
        for shared in 0..shares.len() {
            let cost = |partition: usize| {
                if holds(partition, receiver.node) { 0 } else { sizes[partition] }
            };
            while let Some(MovableReplica { partition: at, rank, swap_with: swaps, .. }) =
                shares[shared].next_replica_for(placement, receiver.node, free_bytes, cost)
            {
                let holders = &mut placement[at];
                if let Some(other) = swaps {
                    holders.swap(rank, other);
                } else {
                    free_bytes -= cost(at);
                    let donor = std::mem::replace(&mut holders[rank], receiver.node);
                    holders.extend(holds(at, donor).then_some(donor));
                }
                for shares in shares.iter_mut() {
                    shares.recount(placement);
                }
                changed = true;
            }
        }
    }
    changed
}

/// Each node's fair share, by slots, of the replicas at the first `ranks` ranks.
struct Shares {
    ranks: usize,
    fair_shares: BTreeMap<NodeId, i64>,
    /// How many replicas each node has above its share.
    surpluses: BTreeMap<NodeId, i64>,
}

/// A replica that its holder can give up.
struct MovableReplica {
    partition: usize,
    rank: usize,
    /// The later rank at which the receiver already holds this partition.
    swap_with: Option<usize>,
    /// How many replicas the donor has above its share.
    surplus: i64,
}

impl Shares {
    /// Shares are rounded down, so while one node is below its share, another is above.
    fn new(placement: &Placement, capacities: &[NodeCapacity], ranks: usize) -> Self {
        let slots = |capacity: &NodeCapacity| u64::from(capacity.slots.max(1));
        let all = capacities.iter().map(slots).sum::<u64>();
        let places = (ranks * placement.len()) as u64;
        let share =
            |capacity: &NodeCapacity| (capacity.node, (places * slots(capacity) / all) as i64);
        let nodes = capacities.iter().map(share).collect();
        let mut shares = Self { ranks, fair_shares: nodes, surpluses: BTreeMap::new() };
        shares.recount(placement);
        shares
    }

    /// Recomputes the surpluses after the placement has changed.
    fn recount(&mut self, placement: &Placement) {
        self.surpluses = self.fair_shares.iter().map(|(node, share)| (*node, -share)).collect();
        for holder in placement.iter().flat_map(|holders| holders.iter().take(self.ranks)) {
            self.surpluses.entry(*holder).and_modify(|surplus| *surplus += 1);
        }
    }

    /// The next replica to move to `receiver`, if it is below its share. What the partition `costs` in
    /// bytes must fit into `free_bytes`.
    fn next_replica_for(
        &self,
        placement: &Placement,
        receiver: NodeId,
        free_bytes: u64,
        costs: impl Fn(usize) -> u64,
    ) -> Option<MovableReplica> {
        if self.surpluses.get(&receiver).is_none_or(|surplus| *surplus >= 0) {
            return None;
        }
        let cost = |place: &MovableReplica| {
            if place.swap_with.is_some() { 0 } else { costs(place.partition) }
        };
        let fits = self
            .movable_replicas(placement, receiver)
            .into_iter()
            .filter(|replica| cost(replica) <= free_bytes);
        // Take the last partition of a range, so that the rest stays contiguous.
        fits.max_by_key(|replica| {
            (replica.swap_with.is_some(), cost(replica) == 0, replica.surplus, replica.partition)
        })
    }

    /// The replicas that nodes above their share could give to `receiver`. A replica's rank is its
    /// position among the partition's holders. Only primaries (rank 0) move if `self.ranks` is 1,
    /// and otherwise only the other replicas.
    fn movable_replicas(&self, placement: &Placement, receiver: NodeId) -> Vec<MovableReplica> {
        let first = usize::from(self.ranks > 1);
        let mut places = Vec::new();
        for (partition, holders) in placement.iter().enumerate() {
            let held = holders.iter().position(|holder| *holder == receiver);
            // Reordering within the counted ranks changes nothing.
            if held.is_some_and(|rank| rank < self.ranks) {
                continue;
            }
            for (rank, donor) in holders.iter().enumerate().take(self.ranks).skip(first) {
                let surplus = self.surpluses.get(donor).copied().unwrap_or_default();
                if surplus > 0 {
                    places.push(MovableReplica { partition, rank, swap_with: held, surplus });
                }
            }
        }
        places
    }
}

/// How many partitions each present node holds.
fn loads(placement: &Placement, present: &[NodeCapacity]) -> BTreeMap<NodeId, u32> {
    let mut load: BTreeMap<NodeId, u32> =
        present.iter().map(|capacity| (capacity.node, 0)).collect();
    for node in placement.iter().flatten() {
        load.entry(*node).and_modify(|count| *count += 1);
    }
    load
}

#[cfg(test)]
mod tests {
    use super::*;

    fn capacities(slots: &[u32]) -> Vec<NodeCapacity> {
        let capacity = |(index, slots): (usize, &u32)| NodeCapacity {
            node: NodeId(index as u64 + 1),
            slots: *slots,
            bytes: 1 << 40,
        };
        slots.iter().enumerate().map(capacity).collect()
    }

    fn primary_count(placement: &Placement, node: u64) -> usize {
        placement.iter().filter(|holders| holders[0] == NodeId(node)).count()
    }

    #[test]
    fn partitions_are_spread_by_slots_in_contiguous_ranges_with_distinct_holders() {
        let placement = place(&[10; 16], &capacities(&[1, 2, 1]), 2);
        assert_eq!([1, 2, 3].map(|node| primary_count(&placement, node)), [4, 8, 4]);
        let homes: Vec<u64> = placement.iter().map(|holders| holders[0].0).collect();
        assert!(homes.is_sorted(), "{homes:?}");
        assert!(placement.iter().all(|holders| holders.len() == 2 && holders[0] != holders[1]));
        let seconds = |node: u64| {
            let of = placement.iter().filter(|h| h[0] == NodeId(2) && h[1] == NodeId(node));
            of.count()
        };
        assert_eq!((seconds(1), seconds(3)), (4, 4));
    }

    #[test]
    fn placement_respects_free_space_and_tolerates_more_replicas_than_nodes() {
        let mut capacities = capacities(&[1, 1]);
        capacities[0].bytes = 25;
        let placement = place(&[10; 4], &capacities, 3);
        let held = |node| placement.iter().filter(|h| h.contains(&NodeId(node))).count();
        assert_eq!((held(1), held(2)), (2, 4));
        assert_eq!(place(&[1], &[], 2), vec![Vec::<NodeId>::new()]);
    }

    #[test]
    fn a_lost_holder_is_replaced_and_forgotten_only_when_others_have_the_data() {
        let mut placement = place(&[10; 6], &capacities(&[1, 1, 1]), 2);
        let survivors = [capacities(&[1, 1, 1])[0], capacities(&[1, 1, 1])[2]];
        assert!(repair(&mut placement, &[10; 6], &survivors, 2, |_, _| false));
        let present = |holders: &Vec<NodeId>| holders.iter().filter(|n| n.0 != 2).count() == 2;
        assert!(placement.iter().all(present), "{placement:?}");
        assert!(
            !repair(&mut placement, &[10; 6], &survivors, 2, |_, _| false),
            "copies are running"
        );
        assert!(placement.iter().flatten().any(|node| node.0 == 2));
        assert!(repair(&mut placement, &[10; 6], &survivors, 2, |_, _| true));
        assert!(placement.iter().flatten().all(|node| node.0 != 2), "{placement:?}");
        assert!(
            !repair(&mut placement, &[10; 6], &survivors, 2, |_, _| true),
            "nothing is left to do"
        );
    }

    #[test]
    fn last_holder_is_kept_while_it_is_offline() {
        let mut placement = vec![vec![NodeId(2)]];
        repair(&mut placement, &[10], &capacities(&[1]), 1, |_, _| false);
        repair(&mut placement, &[10], &[], 1, |_, _| false);
        assert_eq!(placement, [vec![NodeId(2), NodeId(1)]]);
    }

    #[test]
    fn new_node_becomes_primary_for_its_share_while_old_holders_stay() {
        let mut placement = place(&[10; 8], &capacities(&[1, 1, 1]), 1);
        let before = |_, node: NodeId| node.0 < 4;
        assert!(balance(&mut placement, &[10; 8], &capacities(&[1, 1, 1, 1]), 1, before));
        let counts = [1, 2, 3, 4].map(|node| primary_count(&placement, node));
        assert_eq!(counts, [2, 2, 2, 2], "{placement:?}");
        let newcomers = placement.iter().filter(|holders| holders[0] == NodeId(4));
        assert!(newcomers.clone().all(|holders| holders.len() == 2));
        repair(&mut placement, &[10; 8], &capacities(&[1, 1, 1, 1]), 1, |_, _| true);
        assert!(placement.iter().all(|holders| holders.len() == 1));
        assert!(!balance(&mut placement, &[10; 8], &capacities(&[1, 1, 1, 1]), 1, |_, _| false));
    }

    #[test]
    fn new_node_gets_its_share_of_all_replicas() {
        let mut placement = place(&[10; 8], &capacities(&[1, 1, 1]), 2);
        let capacities = capacities(&[1, 1, 1, 1, 1]);
        assert!(balance(&mut placement, &[10; 8], &capacities, 2, |_, _| false));
        repair(&mut placement, &[10; 8], &capacities, 2, |_, _| true);
        let held = |node| placement.iter().filter(|h| h.contains(&NodeId(node))).count();
        assert_eq!((held(4), held(5)), (3, 3), "{placement:?}");
        assert_eq!(
            (primary_count(&placement, 4), primary_count(&placement, 5)),
            (1, 1),
            "{placement:?}"
        );
        assert!([1, 2, 3].iter().all(|node| held(*node) <= 4), "{placement:?}");
    }

    #[test]
    fn initial_placement_is_balanced() {
        for (slots, partitions) in
            [(&[1, 1, 1, 1][..], 8), (&[1, 2, 1], 16), (&[1; 5], 8), (&[3, 1], 5)]
        {
            let sizes = vec![10; partitions];
            let capacities = capacities(slots);
            let mut placement = place(&sizes, &capacities, 2);
            assert!(placement.iter().all(|holders| holders.len() == 2), "{placement:?}");
            let rest = placement.clone();
            assert!(!balance(&mut placement, &sizes, &capacities, 2, |_, _| true), "{rest:?}");
        }
    }

    #[test]
    fn returning_node_regains_its_share_starting_with_what_it_holds() {
        let one = NodeId(1);
        let two = NodeId(2);
        let three = NodeId(3);
        let mut placement = vec![vec![one, two]; 6];
        placement[0] = vec![one, three];
        let still_holds =
            |partition: usize, node: NodeId| node != three || [0, 2, 5].contains(&partition);
        let sizes = [10; 6];
        let capacities = capacities(&[1, 1, 1]);
        assert!(balance(&mut placement, &sizes, &capacities, 2, still_holds));
        let held =
            |node| (0..6).filter(|at| placement[*at][..2].contains(&node)).collect::<Vec<_>>();
        assert_eq!(held(three), [0, 2, 3, 5], "{placement:?}");
        assert_eq!(held(one).len() + held(two).len(), 8);
        assert_eq!(
            [1, 2, 3].map(|node| primary_count(&placement, node)),
            [2, 2, 2],
            "{placement:?}"
        );
        assert!(!balance(&mut placement, &sizes, &capacities, 2, still_holds));
    }

    #[test]
    fn placement_converges_for_any_number_of_new_nodes() {
        for (partitions, replicas, before, after) in
            [(2, 2, 1, 4), (3, 2, 1, 5), (4, 2, 1, 6), (5, 2, 3, 8), (7, 2, 1, 9), (5, 3, 2, 9)]
        {
            let sizes = vec![10; partitions];
            let mut placement = place(&sizes, &capacities(&vec![1; before]), replicas);
            let all = capacities(&vec![1; after]);
            for _ in 0..8 {
                repair(&mut placement, &sizes, &all, replicas, |_, _| true);
                balance(&mut placement, &sizes, &all, replicas, |_, _| true);
            }
            repair(&mut placement, &sizes, &all, replicas, |_, _| true);
            let rest = placement.clone();
            let changed = repair(&mut placement, &sizes, &all, replicas, |_, _| true)
                | balance(&mut placement, &sizes, &all, replicas, |_, _| true);
            assert!(!changed, "{partitions} on {before} to {after}: {rest:?}, then {placement:?}");
        }
    }

    #[test]
    fn no_node_is_assigned_more_than_its_free_space() {
        let mut placement = place(&[10; 8], &capacities(&[1, 1, 1]), 2);
        let mut capacities = capacities(&[1, 1, 1, 1]);
        capacities[3].bytes = 15;
        balance(&mut placement, &[10; 8], &capacities, 2, |_, _| false);
        let held = |placement: &Placement| placement.iter().flatten().filter(|n| n.0 == 4).count();
        assert_eq!(held(&placement), 1, "{placement:?}");
        capacities[3].bytes = 0;
        capacities.remove(1);
        repair(&mut placement, &[10; 8], &capacities, 2, |_, _| false);
        assert_eq!(held(&placement), 1, "the others take over what is lost: {placement:?}");
    }
}
