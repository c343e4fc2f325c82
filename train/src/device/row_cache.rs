//! An LRU cache of partitions in GPU memory. A partition is uploaded once and serves every trial
//! that visits it.

use crate::units::inference::{batch_rows, example_values};
use crate::{Batch, UnitError};
use burn::tensor::Device;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use wallaby_core::ids::Digest;
use wallaby_data::{Image, Inputs, PartitionRows};

/// Includes the image statistics, because images are normalised on upload.
type Key = (Digest, Option<Image>);

struct CachedPartition {
    key: Key,
    numbers: usize,
    rows: Arc<Batch>,
}

pub(crate) struct GpuRowCache {
    /// In values. A larger partition is uploaded batch by batch.
    capacity: usize,
    /// Least recently used first.
    entries: Mutex<Vec<CachedPartition>>,
}

impl fmt::Debug for GpuRowCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GpuRowCache").finish_non_exhaustive()
    }
}

impl GpuRowCache {
    #[cfg(any(feature = "gpu-common", test))]
    pub(crate) fn new(bytes: u64) -> Self {
        let capacity = usize::try_from(bytes).unwrap_or(usize::MAX) / size_of::<f32>();
        Self { capacity, entries: Mutex::default() }
    }

    /// All rows of a partition on `device`; `None` if they exceed the capacity, or the device has no
    /// memory left for them.
    ///
    /// # Errors
    /// As [`Batch::gather`].
    pub(crate) fn get_or_upload(
        &self,
        partition: &dyn PartitionRows,
        digest: Digest,
        inputs: &Inputs,
        device: &Device,
    ) -> Result<Option<Arc<Batch>>, UnitError> {
        let numbers = partition.rows().saturating_mul(example_values(inputs));
        if numbers > self.capacity {
            return Ok(None);
        }
        let key = (digest, inputs.image);
        // The lock is held during the upload, so other callers wait for the same rows.
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(at) = entries.iter().position(|cached| cached.key == key) {
            let cached = entries.remove(at);
            let rows = Arc::clone(&cached.rows);
            entries.push(cached);
            return Ok(Some(rows));
        }
        while entries.iter().map(|cached| cached.numbers).sum::<usize>() + numbers > self.capacity {
            entries.remove(0);
        }
        // Upload in pieces, so that neither the host nor the device holds a second copy of all rows.
        let order: Vec<usize> = (0..partition.rows()).collect();
        let pieces = order.chunks(batch_rows(example_values(inputs)));
        let pieces = pieces.map(|rows| Batch::gather(partition, inputs, rows, device));
        let rows = Arc::new(Batch::concat(pieces, partition.rows())?);
        if !is_written(&rows) {
            return Ok(None);
        }
        entries.push(CachedPartition { key, numbers, rows: Arc::clone(&rows) });
        Ok(Some(rows))
    }
}

/// Waits for the upload by reading one row. A failed allocation only shows at a read, and the streams
/// of other slots would not wait for writes in place.
fn is_written(rows: &Batch) -> bool {
    let Batch { numbers, categories, image } = rows.select(&[0]);
    numbers.is_none_or(|values| values.try_into_data().is_ok())
        && categories.is_none_or(|values| values.try_into_data().is_ok())
        && image.is_none_or(|values| values.try_into_data().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::synthetic;

    #[test]
    fn rows_are_uploaded_once_and_match_the_partition() {
        let (problem, partition) = synthetic::classification(3, 3000, 6, 4);
        let cache = GpuRowCache::new(1 << 20);
        let device = Device::flex();
        let get = |digest| {
            cache.get_or_upload(&partition, digest, &problem.inputs, &device).unwrap().unwrap()
        };
        let first = get(Digest::of(b"a"));
        assert!(Arc::ptr_eq(&first, &get(Digest::of(b"a"))));
        assert!(!Arc::ptr_eq(&first, &get(Digest::of(b"b"))));
        let numbers = |batch: &Batch| batch.numbers.clone().unwrap().into_data();
        let some = [2999, 0, 1500];
        let gathered = Batch::gather(&partition, &problem.inputs, &some, &device).unwrap();
        assert_eq!(numbers(&first.select(&some)), numbers(&gathered));
    }

    #[test]
    fn least_recently_used_is_evicted_and_oversized_is_not_cached() {
        let device = Device::flex();
        // Space for 20 rows of two values.
        let cache = GpuRowCache::new(160);
        let get = |digest, rows| {
            let (problem, partition) = synthetic::classification(3, rows, 2, 2);
            cache.get_or_upload(&partition, digest, &problem.inputs, &device).unwrap()
        };
        let keys =
            || cache.entries.lock().unwrap().iter().map(|cached| cached.key.0).collect::<Vec<_>>();
        let [a, b, c] = [b"a", b"b", b"c"].map(|name| Digest::of(name));
        assert!(get(a, 21).is_none());
        for (digest, rows) in [(a, 4), (b, 4), (a, 4), (c, 16)] {
            get(digest, rows).unwrap();
        }
        assert_eq!(keys(), [a, c]);
    }
}
