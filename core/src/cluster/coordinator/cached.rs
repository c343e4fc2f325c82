//! Shards that stay in an object store. Nodes cache them, so the leader moves no data: it only decides which
//! node trains on which.
//!
//! The leader does not know which nodes can read the store. A node that fails to read it is barred from the
//! study for a while, and the others take its shards. The study pauses while all are barred.

use crate::cluster::placement::{NodeCapacity, Placement};
use crate::ids::{NodeId, Timestamp};
use std::collections::BTreeMap;

/// How long a node is barred after its first failure.
const BAR_MILLIS: u64 = 10_000;

/// Caps the exponential backoff.
const DOUBLINGS_MAX: u32 = 4;

/// For each node that has failed to read a study's shards: how often in a row, and until when it is barred.
#[derive(Debug, Default)]
pub(super) struct Bars(BTreeMap<NodeId, (u32, Option<Timestamp>)>);

impl Bars {
    pub(super) fn add(&mut self, node: NodeId, now: Timestamp) {
        let (failures, until) = self.0.entry(node).or_default();
        if until.is_none() {
            *until = Some(Timestamp(now.0 + (BAR_MILLIS << (*failures).min(DOUBLINGS_MAX))));
            *failures += 1;
        }
    }

    pub(super) fn note_success(&mut self, node: NodeId) {
        self.0.retain(|other, (_, until)| *other != node || until.is_some());
    }

    pub(super) fn has(&self, node: NodeId) -> bool {
        self.0.get(&node).is_some_and(|(_, until)| until.is_some())
    }

    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        self.0.values().filter_map(|(_, until)| *until).min()
    }

    /// Lifts the bars that have ended, and returns their nodes.
    pub(super) fn expire(&mut self, now: Timestamp) -> Vec<NodeId> {
        let all = self.0.iter_mut();
        all.filter_map(|(node, (_, until))| until.take_if(|it| *it <= now).map(|_| *node)).collect()
    }
}

/// Gives each node its share of the groups by slots, in few runs and with few changes. `capacities` is
/// not empty.
pub(super) fn spread(
    placement: &Placement,
    capacities: &[NodeCapacity],
    replicas: u32,
) -> Placement {
    let mut nodes = capacities.to_vec();
    nodes.sort_by_key(|it| it.node);
    let index_of = |node: &NodeId| nodes.binary_search_by_key(node, |it| it.node).ok();
    let mut owners: Vec<Option<usize>> =
        placement.iter().map(|holders| holders.iter().find_map(index_of)).collect();
    let mut counts = vec![0; nodes.len()];
    owners.iter().flatten().for_each(|owner| counts[*owner] += 1);
    let slots: Vec<usize> = nodes.iter().map(|it| it.slots.max(1) as usize).collect();
    let targets = targets(&counts, &slots, owners.len());
    for (node, (count, target)) in counts.iter().zip(&targets).enumerate() {
        release(&mut owners, node, count.saturating_sub(*target));
    }
    let lacking =
        |node: usize| std::iter::repeat_n(node, targets[node].saturating_sub(counts[node]));
    let mut receivers = (0..nodes.len()).flat_map(lacking);
    let primary = |owner: &Option<usize>| owner.or_else(|| receivers.next()).into_iter().collect();
    let mut holders: Vec<Vec<usize>> = owners.iter().map(primary).collect();
    // A node without data would have no work.
    let spare = (0..nodes.len()).filter(|node| targets[*node] == 0);
    for (group, node) in (0..holders.len()).cycle().zip(spare) {
        holders[group].push(node);
    }
    for holders in &mut holders {
        let ring = (0..nodes.len()).cycle().skip(holders[0]).take(nodes.len());
        let others = ring.filter(|node| !holders.contains(node));
        let others: Vec<usize> =
            others.take((replicas as usize).saturating_sub(holders.len())).collect();
        holders.extend(others);
    }
    holders.iter().map(|all| all.iter().map(|node| nodes[*node].node).collect()).collect()
}

/// How many of `total` groups each node should have. None gives up any unless another is below its share.
fn targets(counts: &[usize], slots: &[usize], total: usize) -> Vec<usize> {
    let weight: usize = slots.iter().sum();
    let share = |node: usize| total * slots[node] / weight;
    let mut targets: Vec<usize> = (0..slots.len()).map(|it| counts[it].max(share(it))).collect();
    let load = |count: usize, node: usize| count * weight * 1024 / slots[node];
    for _ in targets.iter().sum()..total {
        let least = (0..slots.len()).min_by_key(|it| load(targets[*it] + 1, *it));
        targets[least.expect("there is a node")] += 1;
    }
    for _ in total..targets.iter().sum() {
        let above = (0..slots.len()).filter(|it| targets[*it] > share(*it));
        let most = above.max_by_key(|it| load(targets[*it], *it));
        targets[most.expect("the shares fit")] -= 1;
    }
    targets
}

/// Takes `count` groups from a node, from its shortest runs first: those it has taken over from a lost node.
fn release(owners: &mut [Option<usize>], node: usize, count: usize) {
    let runs = owners.chunk_by_mut(|a, b| a == b).filter(|run| run[0] == Some(node));
    let mut runs: Vec<&mut [Option<usize>]> = runs.collect();
    runs.sort_by_key(|run| run.len());
    runs.into_iter().flat_map(|run| run.iter_mut().rev()).take(count).for_each(|it| *it = None);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spread_over(placement: &Placement, nodes: &[(u64, u32)], replicas: u32) -> Placement {
        let capacity =
            |(id, slots): &(u64, u32)| NodeCapacity { node: NodeId(*id), slots: *slots, bytes: 0 };
        spread(placement, &nodes.iter().map(capacity).collect::<Vec<_>>(), replicas)
    }

    fn primaries(placement: &Placement) -> String {
        placement.iter().map(|holders| holders[0].0.to_string()).collect()
    }

    #[test]
    fn a_lost_share_is_split_and_goes_back_whole_to_a_new_node() {
        let first = spread_over(&vec![Vec::new(); 24], &[(1, 1), (2, 1), (3, 1), (4, 1)], 1);
        assert_eq!(primaries(&first), "111111222222333333444444");
        let after_loss = spread_over(&first, &[(1, 1), (3, 1), (4, 1)], 1);
        assert_eq!(primaries(&after_loss), "111111113344333333444444");
        assert_eq!(spread_over(&after_loss, &[(1, 1), (3, 1), (4, 1)], 1), after_loss);
        let replaced = spread_over(&after_loss, &[(1, 1), (3, 1), (4, 1), (9, 1)], 1);
        assert_eq!(primaries(&replaced), "111111999999333333444444");
    }

    #[test]
    fn shares_follow_the_slots_and_every_node_holds_something() {
        assert_eq!(primaries(&spread_over(&vec![Vec::new(); 8], &[(1, 3), (2, 1)], 1)), "11111122");
        let nodes = [(1, 1), (2, 1), (3, 1)];
        let few = spread_over(&vec![Vec::new(); 2], &nodes, 1);
        assert_eq!(few, [vec![NodeId(1), NodeId(3)], vec![NodeId(2)]]);
        assert!(spread_over(&few, &nodes, 9).iter().all(|holders| holders.len() == 3));
    }
}
