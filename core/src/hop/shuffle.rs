//! A new cycle of the partitions for each pass over the data. With one fixed cycle, SGD meets each row
//! at the same interval, and sparse parameters such as embeddings end up worse.
//!
//! All trials share the cycle of a pass and enter it at different places, so they still follow each
//! other from node to node. Blocks of consecutive partitions move together, which bounds the added hops.

use super::spread_starts;
use crate::compat::{Rule, Rules};
use crate::ids::{Epoch, PartitionId, TrialId};
use crate::random::Random;
use crate::record::Creation;
use crate::seed::Seed;

const BLOCKS_MAX: u32 = 8;

/// The order in which the trials of a study with [`Rule::ShuffledOrder`] visit its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shuffle {
    seed: u64,
    /// Partitions per epoch; it divides their number.
    visits: u32,
    /// Where consecutive trials enter a cycle; as many as there are partitions.
    starts: Vec<u32>,
}

impl Shuffle {
    /// `None` if the study has a fixed cycle.
    pub fn of(creation: &Creation) -> Option<Self> {
        let (spec, partitions) = (&creation.spec, creation.manifest.partitions.len() as u32);
        let visits = spec.partitions_per_epoch.unwrap_or(partitions).min(partitions);
        (Rules::of(spec).has(Rule::ShuffledOrder) && Self::fits(partitions, visits))
            .then(|| Self::new(spec.seed, partitions, visits))
    }

    /// An epoch that spans two passes could visit a partition twice.
    pub(crate) fn fits(partitions: u32, visits: u32) -> bool {
        partitions > 1 && partitions.is_multiple_of(visits)
    }

    pub(super) fn new(seed: u64, partitions: u32, visits: u32) -> Self {
        Self { seed, visits, starts: spread_starts(partitions) }
    }

    /// The partitions of a trial's epoch, in order.
    pub fn order(&self, trial: TrialId, epoch: Epoch) -> impl Iterator<Item = PartitionId> + use<> {
        let partitions = self.starts.len() as u32;
        let (done, epochs_per_pass) = (epoch.0.saturating_sub(1), partitions / self.visits);
        let count = partitions.min(BLOCKS_MAX);
        let blocks = self.blocks(done / epochs_per_pass, count).into_iter();
        let cycle =
            blocks.flat_map(move |it| it * partitions / count..(it + 1) * partitions / count);
        let start =
            self.starts[(trial.0 % partitions) as usize] + done % epochs_per_pass * self.visits;
        cycle.cycle().skip(start as usize).take(self.visits as usize).map(PartitionId)
    }

    /// The first pass has no earlier one to differ from, and keeps the order with the fewest hops.
    fn blocks(&self, pass: u32, count: u32) -> Vec<u32> {
        let mut blocks: Vec<u32> = (0..count).collect();
        if pass == 0 {
            return blocks;
        }
        let mut random =
            Random::new(Seed::of_study(self.seed).child(&format!("pass {pass}")).to_u64());
        loop {
            for last in 1..blocks.len() {
                blocks.swap(last, random.from(0..=last as u64) as usize);
            }
            if keeps_trials_apart(&blocks) {
                return blocks;
            }
        }
    }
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
