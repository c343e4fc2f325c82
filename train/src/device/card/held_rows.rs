//! An LRU cache of partitions in GPU memory. A partition is uploaded once and serves every trial
//! that visits it.

use crate::units::inference::{batch_rows, example_values};
use crate::{Batch, UnitError};
use burn::tensor::Device;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use wallaby_core::ids::Digest;
use wallaby_data::{Image, Inputs, PartitionRows};

/// The capacity in values: 2 GiB. A larger partition is uploaded batch by batch.
const ROOM: usize = 1 << 29;

/// Includes the image statistics, because images are normalised on upload.
type Key = (Digest, Option<Image>);

struct Held {
    key: Key,
    numbers: usize,
    rows: Arc<Batch>,
}

/// The cached partitions, least recently used first.
#[derive(Default)]
pub(crate) struct HeldRows(Mutex<Vec<Held>>);

impl fmt::Debug for HeldRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HeldRows").finish_non_exhaustive()
    }
}

impl HeldRows {
    /// All rows of a partition on `device`; `None` if they exceed the capacity.
    ///
    /// # Errors
    /// As [`Batch::gather`].
    pub(crate) fn of(
        &self,
        partition: &dyn PartitionRows,
        digest: Digest,
        inputs: &Inputs,
        device: &Device,
    ) -> Result<Option<Arc<Batch>>, UnitError> {
        let numbers = partition.rows().saturating_mul(example_values(inputs));
        if numbers > ROOM {
            return Ok(None);
        }
        let key = (digest, inputs.image);
        // The lock is held during the upload, so other callers wait for the same rows.
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(at) = all.iter().position(|held| held.key == key) {
            let held = all.remove(at);
            let rows = Arc::clone(&held.rows);
            all.push(held);
            return Ok(Some(rows));
        }
        while all.iter().map(|held| held.numbers).sum::<usize>() + numbers > ROOM {
            all.remove(0);
        }
        // Upload in pieces, so that host memory never holds all rows.
        let order: Vec<usize> = (0..partition.rows()).collect();
        let pieces = order.chunks(batch_rows(example_values(inputs)));
        let pieces = pieces.map(|rows| Batch::gather(partition, inputs, rows, device));
        let rows = Arc::new(Batch::join(pieces.collect::<Result<_, _>>()?));
        all.push(Held { key, numbers, rows: Arc::clone(&rows) });
        Ok(Some(rows))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::synthetic;

    #[test]
    fn rows_are_brought_once_and_are_those_of_the_partition() {
        let (problem, partition) = synthetic::classification(3, 3000, 6, 4);
        let held = HeldRows::default();
        let device = Device::flex();
        let of = |digest| held.of(&partition, digest, &problem.inputs, &device).unwrap().unwrap();
        let first = of(Digest::of(b"a"));
        assert!(Arc::ptr_eq(&first, &of(Digest::of(b"a"))));
        assert!(!Arc::ptr_eq(&first, &of(Digest::of(b"b"))));
        let numbers = |batch: &Batch| batch.numbers.clone().unwrap().into_data();
        let some = [2999, 0, 1500];
        let gathered = Batch::gather(&partition, &problem.inputs, &some, &device).unwrap();
        assert_eq!(numbers(&first.select(&some)), numbers(&gathered));
    }

    #[test]
    fn what_does_not_fit_makes_the_oldest_go_or_stays_away() {
        // Only the declared number of values matters here, not the actual rows.
        let (problem, partition) = synthetic::classification(3, 4, 2, 2);
        let held = HeldRows::default();
        let device = Device::flex();
        let inputs = |steps| Inputs { steps, ..problem.inputs.clone() };
        let whole = u32::try_from(ROOM / 8).unwrap();
        let refused = held.of(&partition, Digest::of(b"a"), &inputs(whole + 1), &device).unwrap();
        assert!(refused.is_none());
        let keys = || held.0.lock().unwrap().iter().map(|held| held.key.0).collect::<Vec<_>>();
        let [a, b, c] = [b"a", b"b", b"c"].map(|name| Digest::of(name));
        for (digest, steps) in [(a, 1), (b, 1), (a, 1), (c, whole - 1)] {
            held.of(&partition, digest, &inputs(steps), &device).unwrap().unwrap();
        }
        assert_eq!(keys(), [a, c]);
    }
}
