//! A new cycle of the partitions for each pass over the data. With one fixed cycle, SGD meets each row
//! at the same interval, and sparse parameters such as embeddings end up worse.
//!
//! All trials share the cycle of a pass and enter it at different places, so they still follow each
//! other from node to node. Blocks of consecutive partitions move together, which bounds the added hops.
//! With recorded visits, a block is one node's share, and the order within it is shuffled too.

use super::spread_starts;
use crate::ids::{Epoch, PartitionId, TrialId};
use crate::random::Random;
use crate::record::{Creation, parts_of};
use crate::seed::Seed;
use std::ops::Range;

const BLOCKS_MAX: u32 = 8;

/// The order in which the trials of a study visit its partitions, if each pass has its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shuffle {
    seed: u64,
    /// Partitions per epoch; it divides their number.
    visits: u32,
    /// Where consecutive trials enter a cycle; as many as there are partitions.
    starts: Vec<u32>,
    /// See [`crate::record::Shards::shares`].
    shares: Vec<Vec<Range<u32>>>,
}

impl Shuffle {
    /// `None` if the study has a fixed cycle.
    pub fn of(creation: &Creation) -> Option<Self> {
        let (spec, partitions) = (&creation.spec, creation.manifest.partitions.len() as u32);
        let visits = spec.partitions_per_epoch.unwrap_or(partitions).min(partitions);
        (spec.shuffles_order.is_some() && Self::fits(partitions, visits)).then(|| Self {
            shares: creation.manifest.shares(),
            ..Self::new(spec.seed, partitions, visits)
        })
    }

    /// An epoch that spans two passes could visit a partition twice.
    pub(crate) fn fits(partitions: u32, visits: u32) -> bool {
        partitions > 1 && partitions.is_multiple_of(visits)
    }

    pub(super) fn new(seed: u64, partitions: u32, visits: u32) -> Self {
        Self { seed, visits, starts: spread_starts(partitions), shares: Vec::new() }
    }

    /// The partitions of a trial's epoch, in order.
    pub fn order(&self, trial: TrialId, epoch: Epoch) -> impl Iterator<Item = PartitionId> + use<> {
        let partitions = self.starts.len() as u32;
        let (done, epochs_per_pass) = (epoch.0.saturating_sub(1), partitions / self.visits);
        let pass = done / epochs_per_pass;
        let (cycle, entry) = if self.shares.is_empty() {
            let count = partitions.min(BLOCKS_MAX);
            let blocks = self.blocks(pass, count).into_iter();
            let cycle =
                blocks.flat_map(|it| it * partitions / count..(it + 1) * partitions / count);
            (cycle.collect(), self.starts[(trial.0 % partitions) as usize])
        } else {
            self.cycle_of_shares(trial, pass)
        };
        let start = entry + done % epochs_per_pass * self.visits;
        cycle.into_iter().cycle().skip(start as usize).take(self.visits as usize).map(PartitionId)
    }

    /// The cycle of a pass, and the start of the share at which a trial enters it. Shares, their visits
    /// and the parts of those each stay together.
    fn cycle_of_shares(&self, trial: TrialId, pass: u32) -> (Vec<u32>, u32) {
        let mut random = self.random(pass);
        let count = self.shares.len() as u32;
        let first = spread_starts(count)[(trial.0 % count) as usize];
        let (mut cycle, mut entry) = (Vec::new(), 0);
        for (position, share) in (0..).zip(shuffled(&self.shares, &mut random)) {
            if position == first {
                entry = cycle.len() as u32;
            }
            for visit in shuffled(share, &mut random) {
                for part in shuffled(parts_of(visit.clone()), &mut random) {
                    cycle.extend(shuffled(part, &mut random));
                }
            }
        }
        (cycle, entry)
    }

    fn random(&self, pass: u32) -> Random {
        Random::new(Seed::of_study(self.seed).child(&format!("pass {pass}")).to_u64())
    }

    /// The first pass has no earlier one to differ from, and keeps the order with the fewest hops.
    fn blocks(&self, pass: u32, count: u32) -> Vec<u32> {
        let mut blocks: Vec<u32> = (0..count).collect();
        if pass == 0 {
            return blocks;
        }
        let mut random = self.random(pass);
        loop {
            blocks = shuffled(blocks, &mut random);
            if keeps_trials_apart(&blocks) {
                return blocks;
            }
        }
    }
}

fn shuffled<T>(items: impl IntoIterator<Item = T>, random: &mut Random) -> Vec<T> {
    let mut items: Vec<T> = items.into_iter().collect();
    for last in 1..items.len() {
        items.swap(last, random.from(0..=last as u64) as usize);
    }
    items
}

/// Whether evenly spaced trials are always on different nodes, if each node has the same number of
/// consecutive blocks.
fn keeps_trials_apart(blocks: &[u32]) -> bool {
    (2..blocks.len()).filter(|held| blocks.len().is_multiple_of(*held)).all(|held| {
        (0..held).all(|step| {
            let visited = blocks[step..].iter().step_by(held);
            let nodes = visited.fold(0u32, |nodes, block| nodes | (1 << (*block as usize / held)));
            nodes.count_ones() as usize == blocks.len() / held
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn order(shuffle: &Shuffle, trial: u32, epoch: u32) -> Vec<u32> {
        shuffle.order(TrialId(trial), Epoch(epoch)).map(|it| it.0).collect()
    }

    #[test]
    fn each_pass_visits_each_partition_once() {
        for (partitions, visits) in [(2, 2), (3, 3), (6, 2), (8, 8), (9, 3), (100, 100), (100, 1)] {
            let (shuffle, epochs) = (Shuffle::new(7, partitions, visits), partitions / visits);
            for (trial, pass) in [(0, 0), (1, 1), (5, 2), (1001, 9)] {
                let of_epoch = |epoch| order(&shuffle, trial, pass * epochs + epoch);
                let mut all: Vec<u32> = (1..=epochs).flat_map(of_epoch).collect();
                all.sort_unstable();
                assert_eq!(all, (0..partitions).collect::<Vec<_>>());
            }
        }
    }

    #[test]
    fn the_order_depends_on_the_seed_and_the_epoch() {
        let orders =
            (2..7).flat_map(|epoch| [1, 2].map(|seed| order(&Shuffle::new(seed, 8, 8), 0, epoch)));
        assert_eq!(orders.collect::<BTreeSet<_>>().len(), 10);
    }

    #[test]
    fn with_recorded_visits_a_trial_comes_to_each_node_once_and_meets_no_other() {
        let shares = vec![vec![0..10, 10..20], vec![20..30, 30..40], vec![40..50, 50..60]];
        let shuffle = Shuffle { shares, ..Shuffle::new(3, 60, 60) };
        let mut seen = BTreeSet::new();
        for epoch in 1..10 {
            let orders = [0, 1, 2].map(|trial| order(&shuffle, trial, epoch));
            let nodes =
                |step: usize| orders.iter().map(|it| it[step] / 20).collect::<BTreeSet<_>>();
            assert!((0..60).all(|step| nodes(step).len() == 3));
            assert_eq!(orders[1].iter().collect::<BTreeSet<_>>().len(), 60);
            assert_eq!(orders[1].chunk_by(|a, b| a / 20 == b / 20).count(), 3);
            assert_eq!(orders[1].chunk_by(|a, b| a / 10 == b / 10).count(), 6);
            assert!(
                seen.insert(orders[1].iter().filter(|it| **it < 10).copied().collect::<Vec<_>>())
            );
        }
    }

    #[test]
    fn four_trials_on_four_nodes_never_meet_and_hop_at_most_eight_times() {
        let shuffle = Shuffle::new(3, 128, 128);
        for epoch in 1..20 {
            let orders = [0, 1, 2, 3].map(|trial| order(&shuffle, trial, epoch));
            let nodes =
                |step: usize| orders.iter().map(|it| it[step] / 32).collect::<BTreeSet<_>>();
            assert!((0..128).all(|step| nodes(step).len() == 4));
            assert!(orders[1].windows(2).filter(|it| it[0] / 32 != it[1] / 32).count() <= 8);
        }
    }
}
