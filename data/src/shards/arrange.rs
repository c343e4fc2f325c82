//! Assigns shards to the holdout sets and the training partitions. Depends only on their order and
//! the seed.

use crate::error::DataError;
use crate::partition::shuffle::permutation;
use crate::spec::{DataSpec, Holdout};

/// Shards, divided into training partitions and holdout sets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Arranged<T> {
    /// The training shards of each partition.
    pub partitions: Vec<Vec<T>>,
    /// At least one.
    pub validation: Vec<T>,
    /// May be empty.
    pub test: Vec<T>,
}

impl<T> Arranged<T> {
    /// `validation` and `test` are the shards that their own patterns match. A holdout fraction is
    /// drawn from `shards`.
    ///
    /// # Errors
    /// Too few shards.
    pub fn new(
        spec: &DataSpec,
        shards: Vec<T>,
        mut validation: Vec<T>,
        mut test: Vec<T>,
    ) -> Result<Self, DataError> {
        let all = shards.len();
        let count = |part: &Holdout| match part {
            Holdout::Share(fraction) if *fraction > 0.0 => {
                ((all as f64 * fraction).round() as usize).max(1)
            }
            _ => 0,
        };
        let test_count = count(&spec.test);
        let holdout_count = count(&spec.test) + count(&spec.validation);
        if holdout_count >= all {
            let problem = format!(
                "holding out {holdout_count} of {all} shards leaves none to train on; set data.validation to \
                 files of its own"
            );
            return Err(DataError::Key { key: "validation", problem });
        }
        let mut training = Vec::new();
        for (shard, rank) in shards.into_iter().zip(permutation(all, spec.seed)) {
            match rank as usize {
                rank if rank < test_count => test.push(shard),
                rank if rank < holdout_count => validation.push(shard),
                _ => training.push(shard),
            }
        }
        let all = training.len();
        let count = spec.partitions.map_or(all, |count| count as usize);
        if count > all {
            let problem = format!("{count}: expected at most {all}, the number of training shards");
            return Err(DataError::Key { key: "partitions", problem });
        }
        let mut partitions: Vec<Vec<T>> = (0..count).map(|_| Vec::new()).collect();
        for (at, shard) in training.into_iter().enumerate() {
            partitions[at * count / all].push(shard);
        }
        Ok(Self { partitions, validation, test })
    }

    /// Trains on the last validation shards, until the others have at most `bytes_max`. One always stays.
    /// The shards are taken in the order that `seed` gives, so that none of their folders is preferred.
    pub fn cap_validation(&mut self, bytes_max: u64, seed: [u8; 32], bytes_of: impl Fn(&T) -> u64) {
        let ranks = permutation(self.validation.len(), seed);
        let mut ranked: Vec<(u32, u64)> =
            ranks.iter().copied().zip(self.validation.iter().map(bytes_of)).collect();
        ranked.sort_unstable();
        let sums = ranked.iter().scan(0, |sum, (_, bytes)| {
            *sum += bytes;
            Some(*sum)
        });
        let kept = sums.take_while(|sum| *sum <= bytes_max).count().max(1);
        for (shard, rank) in std::mem::take(&mut self.validation).into_iter().zip(ranks) {
            match (rank as usize) < kept {
                true => self.validation.push(shard),
                false => self.partitions.push(vec![shard]),
            }
        }
    }

    /// Training, validation and test shards, in this order.
    pub fn all(&self) -> impl Iterator<Item = &T> {
        self.partitions.iter().flatten().chain(&self.validation).chain(&self.test)
    }

    /// The same arrangement of other values.
    ///
    /// # Errors
    /// The first error that `change` returns.
    pub fn try_map<U, E>(
        &self,
        mut change: impl FnMut(&T) -> Result<U, E>,
    ) -> Result<Arranged<U>, E> {
        let mut all = |shards: &Vec<T>| shards.iter().map(&mut change).collect::<Result<_, E>>();
        Ok(Arranged {
            partitions: self.partitions.iter().map(&mut all).collect::<Result<_, E>>()?,
            validation: all(&self.validation)?,
            test: all(&self.test)?,
        })
    }
}
