//! Data placement: assigns partitions to nodes by capacity, repairs the assignment after a loss,
//! and rebalances it onto new nodes.

use crate::ids::NodeId;
use std::collections::BTreeMap;

/// The holders of each partition, in order of preference.
pub type Placement = Vec<Vec<NodeId>>;

/// The capacity of a node that can hold data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Room {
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
pub fn place(sizes: &[u64], rooms: &[Room], replicas: u32) -> Placement {
    let replicas = holders_len(replicas, sizes.len(), rooms.len());
    let mut rooms: Vec<Room> = rooms.to_vec();
    rooms.sort_by_key(|room| room.node);
    let nodes = rooms.len();
    let weight: u64 = rooms.iter().map(|room| u64::from(room.slots.max(1))).sum();
    let mut placement = Placement::new();
    for (at, size) in sizes.iter().enumerate() {
        let wanted = home(&rooms, at as u64 * weight / sizes.len() as u64);
        let mut holders = Vec::new();
        let others = nodes.saturating_sub(1);
        // The primary first, then the others, rotated differently for each partition.
        let ring = (0..others).map(|step| (wanted + 1 + (at + step) % others) % nodes);
        for index in std::iter::once(wanted).chain(ring) {
            let Some(room) = rooms.get_mut(index) else { continue };
            if holders.len() < replicas.max(1) as usize && room.bytes >= *size {
                room.bytes -= size;
                holders.push(room.node);
            }
        }
        placement.push(holders);
    }
    // Even out the remainder if the partitions do not divide evenly.
    balance(&mut placement, sizes, &rooms, replicas, |_, _| false);
    placement
}

/// The number of holders per partition: the replication factor, raised until every node holds
/// something. A node without data would have no work.
fn holders_len(replicas: u32, partitions: usize, nodes: usize) -> u32 {
    let enough = nodes.div_ceil(partitions.max(1));
    replicas.max(1).max(u32::try_from(enough).unwrap_or(u32::MAX))
}

/// The node whose share of the total weight contains `point`.
fn home(rooms: &[Room], point: u64) -> usize {
    let mut end = 0;
    let share = |room: &Room| {
        end += u64::from(room.slots.max(1));
        point < end
    };
    rooms.iter().position(share).unwrap_or(0)
}

/// Gives partitions that have lost holders new ones: the least loaded live nodes with enough space.
/// Lost and surplus holders are dropped once enough others have the data, according to
/// `holds(partition, node)`. Returns whether the placement changed.
pub(super) fn repair(
    placement: &mut Placement,
    sizes: &[u64],
    rooms: &[Room],
    replicas: u32,
    holds: impl Fn(usize, NodeId) -> bool,
) -> bool {
    let mut left: BTreeMap<NodeId, u64> =
        rooms.iter().map(|room| (room.node, room.bytes)).collect();
    let wanted = holders_len(replicas, sizes.len(), rooms.len()) as usize;
    let wanted = wanted.min(left.len());
    let mut load = loads(placement, rooms);
    let slots: BTreeMap<NodeId, u32> =
        rooms.iter().map(|room| (room.node, room.slots.max(1))).collect();
    let mut changed = false;
    for ((at, holders), size) in placement.iter_mut().enumerate().zip(sizes) {
        let cost = |node: NodeId| if holds(at, node) { 0 } else { *size };
        let living = holders.iter().filter(|node| left.contains_key(node)).count();
        for _ in living..wanted {
            let fits =
                |(node, room): &(&NodeId, &u64)| !holders.contains(node) && **room >= cost(**node);
            let free = left.iter().filter(fits).map(|(node, _)| *node);
            // A partition without a holder is usable at once on a node that has it.
            let delays = |node: NodeId| living == 0 && !holds(at, node);
            let least =
                free.min_by_key(|node| (delays(*node), load[node] * 1000 / slots[node], *node));
            let Some(node) = least else { break };
            *load.entry(node).or_default() += 1;
            left.entry(node).and_modify(|room| *room -= cost(node));
            holders.push(node);
            changed = true;
        }
        let living = holders.iter().filter(|node| left.contains_key(node));
        let chosen: Vec<NodeId> = living.take(wanted).copied().collect();
        let complete = wanted > 0 && chosen.iter().all(|node| holds(at, *node));
        if complete && chosen.len() == wanted && chosen != *holders {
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
    rooms: &[Room],
    replicas: u32,
    holds: impl Fn(usize, NodeId) -> bool,
) -> bool {
    let replicas = holders_len(replicas, sizes.len(), rooms.len());
    let ranks = (replicas as usize).min(rooms.len());
    let mut shares = [1, ranks].map(|shared| Shares::new(placement, rooms, shared));
    let mut changed = false;
    for taker in rooms {
        let mut left = taker.bytes;
        for shared in 0..shares.len() {
            let cost = |at: usize| if holds(at, taker.node) { 0 } else { sizes[at] };
            while let Some(Place { at, rank, swaps, .. }) =
                shares[shared].place_for(placement, taker.node, left, cost)
            {
                let holders = &mut placement[at];
                if let Some(other) = swaps {
                    holders.swap(rank, other);
                } else {
                    left -= cost(at);
                    let giver = std::mem::replace(&mut holders[rank], taker.node);
                    holders.extend(holds(at, giver).then_some(giver));
                }
                for shares in shares.iter_mut() {
                    shares.count(placement);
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
    nodes: BTreeMap<NodeId, i64>,
    /// How many replicas each node has above its share.
    surpluses: BTreeMap<NodeId, i64>,
}

/// A replica that its holder can give up.
struct Place {
    at: usize,
    rank: usize,
    /// The later rank at which the receiver already holds this partition.
    swaps: Option<usize>,
    /// How many replicas the donor has above its share.
    riches: i64,
}

impl Shares {
    /// Shares are rounded down, so while one node is below its share, another is above.
    fn new(placement: &Placement, rooms: &[Room], ranks: usize) -> Self {
        let slots = |room: &Room| u64::from(room.slots.max(1));
        let all = rooms.iter().map(slots).sum::<u64>();
        let places = (ranks * placement.len()) as u64;
        let share = |room: &Room| (room.node, (places * slots(room) / all) as i64);
        let nodes = rooms.iter().map(share).collect();
        let mut shares = Self { ranks, nodes, surpluses: BTreeMap::new() };
        shares.count(placement);
        shares
    }

    /// Recomputes the surpluses after the placement has changed.
    fn count(&mut self, placement: &Placement) {
        self.surpluses = self.nodes.iter().map(|(node, share)| (*node, -share)).collect();
        for holder in placement.iter().flat_map(|holders| holders.iter().take(self.ranks)) {
            self.surpluses.entry(*holder).and_modify(|surplus| *surplus += 1);
        }
    }

    /// The next replica to move to `taker`, if it is below its share. What the partition `costs` in
    /// bytes must fit into `left`.
    fn place_for(
        &self,
        placement: &Placement,
        taker: NodeId,
        left: u64,
        costs: impl Fn(usize) -> u64,
    ) -> Option<Place> {
        if self.surpluses.get(&taker).is_none_or(|surplus| *surplus >= 0) {
            return None;
        }
        let cost = |place: &Place| if place.swaps.is_some() { 0 } else { costs(place.at) };
        let fits = self.on_offer(placement, taker).into_iter().filter(|it| cost(it) <= left);
        // Take the last partition of a range, so that the rest stays contiguous.
        fits.max_by_key(|it| (it.swaps.is_some(), cost(it) == 0, it.riches, it.at))
    }

    /// The replicas that other nodes could give to `taker`: primaries when balancing the first
    /// rank, otherwise those at later ranks.
    fn on_offer(&self, placement: &Placement, taker: NodeId) -> Vec<Place> {
        let first = usize::from(self.ranks > 1);
        let mut places = Vec::new();
        for (at, holders) in placement.iter().enumerate() {
            let held = holders.iter().position(|holder| *holder == taker);
            // Reordering within the counted ranks changes nothing.
            if held.is_some_and(|rank| rank < self.ranks) {
                continue;
            }
            for (rank, giver) in holders.iter().enumerate().take(self.ranks).skip(first) {
                let riches = self.surpluses.get(giver).copied().unwrap_or_default();
                if riches > 0 {
                    places.push(Place { at, rank, swaps: held, riches });
                }
            }
        }
        places
    }
}

/// How many partitions each present node holds.
fn loads(placement: &Placement, present: &[Room]) -> BTreeMap<NodeId, u32> {
    let mut load: BTreeMap<NodeId, u32> = present.iter().map(|room| (room.node, 0)).collect();
    for node in placement.iter().flatten() {
        load.entry(*node).and_modify(|count| *count += 1);
    }
    load
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rooms(slots: &[u32]) -> Vec<Room> {
        let room = |(at, slots): (usize, &u32)| Room {
            node: NodeId(at as u64 + 1),
            slots: *slots,
            bytes: 1 << 40,
        };
        slots.iter().enumerate().map(room).collect()
    }

    fn firsts(placement: &Placement, node: u64) -> usize {
        placement.iter().filter(|holders| holders[0] == NodeId(node)).count()
    }

    #[test]
    fn partitions_are_spread_by_slots_in_stretches_with_distinct_holders() {
        let placement = place(&[10; 16], &rooms(&[1, 2, 1]), 2);
        assert_eq!([1, 2, 3].map(|node| firsts(&placement, node)), [4, 8, 4]);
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
    fn a_node_without_room_holds_nothing_and_more_replicas_than_nodes_are_no_error() {
        let mut rooms = rooms(&[1, 1]);
        rooms[0].bytes = 25;
        let placement = place(&[10; 4], &rooms, 3);
        let held = |node| placement.iter().filter(|h| h.contains(&NodeId(node))).count();
        assert_eq!((held(1), held(2)), (2, 4));
        assert_eq!(place(&[1], &[], 2), vec![Vec::<NodeId>::new()]);
    }

    #[test]
    fn a_lost_holder_is_replaced_and_forgotten_only_when_others_have_the_data() {
        let mut placement = place(&[10; 6], &rooms(&[1, 1, 1]), 2);
        let survivors = [rooms(&[1, 1, 1])[0], rooms(&[1, 1, 1])[2]];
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
    fn the_last_copy_is_not_forgotten_while_its_node_is_away() {
        let mut placement = vec![vec![NodeId(2)]];
        repair(&mut placement, &[10], &rooms(&[1]), 1, |_, _| false);
        repair(&mut placement, &[10], &[], 1, |_, _| false);
        assert_eq!(placement, [vec![NodeId(2), NodeId(1)]]);
    }

    #[test]
    fn a_newcomer_becomes_the_first_holder_of_its_share_and_the_old_ones_stay_meanwhile() {
        let mut placement = place(&[10; 8], &rooms(&[1, 1, 1]), 1);
        let before = |_, node: NodeId| node.0 < 4;
        assert!(balance(&mut placement, &[10; 8], &rooms(&[1, 1, 1, 1]), 1, before));
        let counts = [1, 2, 3, 4].map(|node| firsts(&placement, node));
        assert_eq!(counts, [2, 2, 2, 2], "{placement:?}");
        let newcomers = placement.iter().filter(|holders| holders[0] == NodeId(4));
        assert!(newcomers.clone().all(|holders| holders.len() == 2));
        repair(&mut placement, &[10; 8], &rooms(&[1, 1, 1, 1]), 1, |_, _| true);
        assert!(placement.iter().all(|holders| holders.len() == 1));
        assert!(!balance(&mut placement, &[10; 8], &rooms(&[1, 1, 1, 1]), 1, |_, _| false));
    }

    #[test]
    fn a_newcomer_has_its_share_of_all_places_so_that_trials_can_stay_with_it() {
        let mut placement = place(&[10; 8], &rooms(&[1, 1, 1]), 2);
        let rooms = rooms(&[1, 1, 1, 1, 1]);
        assert!(balance(&mut placement, &[10; 8], &rooms, 2, |_, _| false));
        repair(&mut placement, &[10; 8], &rooms, 2, |_, _| true);
        let held = |node| placement.iter().filter(|h| h.contains(&NodeId(node))).count();
        assert_eq!((held(4), held(5)), (3, 3), "{placement:?}");
        assert_eq!((firsts(&placement, 4), firsts(&placement, 5)), (1, 1), "{placement:?}");
        assert!([1, 2, 3].iter().all(|node| held(*node) <= 4), "{placement:?}");
    }

    #[test]
    fn what_has_just_been_placed_is_in_balance() {
        for (slots, partitions) in
            [(&[1, 1, 1, 1][..], 8), (&[1, 2, 1], 16), (&[1; 5], 8), (&[3, 1], 5)]
        {
            let sizes = vec![10; partitions];
            let rooms = rooms(slots);
            let mut placement = place(&sizes, &rooms, 2);
            assert!(placement.iter().all(|holders| holders.len() == 2), "{placement:?}");
            let rest = placement.clone();
            assert!(!balance(&mut placement, &sizes, &rooms, 2, |_, _| true), "{rest:?}");
        }
    }

    #[test]
    fn who_was_away_for_long_gets_its_share_back_and_first_what_it_still_has() {
        let one = NodeId(1);
        let two = NodeId(2);
        let three = NodeId(3);
        let mut placement = vec![vec![one, two]; 6];
        placement[0] = vec![one, three];
        let still = |at: usize, node: NodeId| node != three || [0, 2, 5].contains(&at);
        let sizes = [10; 6];
        let rooms = rooms(&[1, 1, 1]);
        assert!(balance(&mut placement, &sizes, &rooms, 2, still));
        let held =
            |node| (0..6).filter(|at| placement[*at][..2].contains(&node)).collect::<Vec<_>>();
        assert_eq!(held(three), [0, 2, 3, 5], "{placement:?}");
        assert_eq!(held(one).len() + held(two).len(), 8);
        assert_eq!([1, 2, 3].map(|node| firsts(&placement, node)), [2, 2, 2], "{placement:?}");
        assert!(!balance(&mut placement, &sizes, &rooms, 2, still));
    }

    #[test]
    fn however_many_come_the_places_come_to_rest() {
        for (partitions, replicas, before, after) in
            [(2, 2, 1, 4), (3, 2, 1, 5), (4, 2, 1, 6), (5, 2, 3, 8), (7, 2, 1, 9), (5, 3, 2, 9)]
        {
            let sizes = vec![10; partitions];
            let mut placement = place(&sizes, &rooms(&vec![1; before]), replicas);
            let all = rooms(&vec![1; after]);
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
    fn nobody_is_given_more_than_it_has_room_for() {
        let mut placement = place(&[10; 8], &rooms(&[1, 1, 1]), 2);
        let mut rooms = rooms(&[1, 1, 1, 1]);
        rooms[3].bytes = 15;
        balance(&mut placement, &[10; 8], &rooms, 2, |_, _| false);
        let held = |placement: &Placement| placement.iter().flatten().filter(|n| n.0 == 4).count();
        assert_eq!(held(&placement), 1, "{placement:?}");
        rooms[3].bytes = 0;
        rooms.remove(1);
        repair(&mut placement, &[10; 8], &rooms, 2, |_, _| false);
        assert_eq!(held(&placement), 1, "the others take over what is lost: {placement:?}");
    }
}
