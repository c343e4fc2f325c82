//! A study's shards that stay in an object store, as this machine's cache knows them.

use std::sync::Arc;
use wallaby_core::record::{Manifest, Shard};
use wallaby_core::unit::{Failure, UnitStep};
use wallaby_data::shards::cache::{CacheReader, Held, Object, ShardCache};
use wallaby_executor::Progress;

/// The objects of each step.
pub struct CachedShards {
    pub(crate) reader: CacheReader,
    partitions: Vec<Vec<Arc<Object>>>,
    /// Empty if they are blobs.
    validation: Vec<Arc<Object>>,
}

impl CachedShards {
    /// `None` if all of the study's data is blobs.
    pub fn of(manifest: &Manifest, cache: &Arc<ShardCache>) -> Option<Self> {
        let shards = manifest.shards.as_ref()?;
        let store = shards.store.as_ref()?;
        let objects = |prefix: &str, shards: &[Shard]| -> Vec<_> {
            let object = |Shard { name, blob }: &Shard| {
                Arc::new(Object {
                    address: format!("{prefix}{name}"),
                    bytes: blob.bytes,
                    identity: blob.digest.0,
                })
            };
            shards.iter().map(object).collect()
        };
        Some(Self {
            reader: cache.reader(),
            partitions: shards.partitions.iter().map(|it| objects(&store.training, it)).collect(),
            validation: store
                .validation
                .iter()
                .flat_map(|it| objects(it, &shards.validation))
                .collect(),
        })
    }

    pub(crate) fn objects(&self, step: UnitStep) -> &[Arc<Object>] {
        match step {
            UnitStep::Train(id) => self.partitions.get(id.0 as usize).map_or(&[], Vec::as_slice),
            UnitStep::Validate => &self.validation,
        }
    }

    /// Waits for the files of `objects`. That is progress, not a stall.
    pub(crate) fn hold(
        &self,
        objects: &[Arc<Object>],
        progress: &Progress,
    ) -> Result<Vec<Held>, Failure> {
        let goes_on = || {
            progress.heartbeat();
            !progress.is_stopped()
        };
        self.reader.hold(objects, &goes_on).map_err(Failure::DataUnusable)?.ok_or(Failure::Stopped)
    }
}
