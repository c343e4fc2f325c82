//! The blobs that a study's data consists of.

use crate::ids::Digest;
use crate::unit::UnitStep;
use minicbor::{Decode, Encode};
use std::ops::Range;

/// The blobs of a data set.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Manifest {
    /// The partitions in order.
    #[n(0)]
    pub partitions: Vec<Blob>,
    /// The validation rows.
    #[n(1)]
    pub validation: Blob,
    /// The rows that the best model is tested on once the study is over, if there are any.
    #[n(2)]
    pub test: Option<Blob>,
    /// The learning task and its input and output shapes, opaque to core.
    #[n(3)]
    pub problem: String,
    /// The archive of the project, unless it runs in place.
    #[n(4)]
    pub code: Option<Blob>,
    /// Set if user code reads the data's files. `partitions`, `validation` and `test` are then only
    /// summaries, and are not stored as blobs.
    #[n(5)]
    pub shards: Option<Shards>,
}

/// A blob of rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Blob {
    /// Its content hash.
    #[n(0)]
    pub digest: Digest,
    /// Its number of rows; 0 if unknown.
    #[n(1)]
    pub rows: u64,
    #[n(2)]
    pub bytes: u64,
}

/// The files of each partition, and of the held-out sets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Shards {
    /// By partition.
    #[n(0)]
    pub partitions: Vec<Vec<Shard>>,
    /// The validation set.
    #[n(1)]
    pub validation: Vec<Shard>,
    /// The test set; may be empty.
    #[n(2)]
    pub test: Vec<Shard>,
    /// The files stay on the nodes that had them, and are not rebalanced.
    #[n(3)]
    pub in_place: bool,
    /// Overrides the cluster's number of replicas.
    #[n(4)]
    pub replicas: Option<u32>,
    /// For each node's share of the partitions, in their order: the lengths of its visits.
    #[n(5)]
    pub visits: Option<Vec<Vec<u32>>>,
    /// Set if the training shards stay in an object store, and nodes only cache them.
    #[n(6)]
    pub store: Option<StorePrefixes>,
}

/// What precedes a shard's name in its address. Such a shard is no blob, and its digest is that of its
/// address, size and ETag.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct StorePrefixes {
    #[n(0)]
    pub training: String,
    /// `None` if these shards are blobs.
    #[n(1)]
    pub validation: Option<String>,
}

/// A visit has this many parts. They can be placed apart, so that two, three or six nodes can share the
/// visit of a lost one.
const PARTS: u32 = 6;

/// Cuts a visit into its parts.
pub(crate) fn parts_of(visit: Range<u32>) -> impl Iterator<Item = Range<u32>> {
    let length = visit.len() as u32;
    let count = length.min(PARTS);
    let start = move |part: u32| visit.start + part * length / count;
    (0..count).map(move |part| start(part)..start(part + 1))
}

/// One file.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Shard {
    /// Its path below the folder that all files of its pattern share.
    #[n(0)]
    pub name: String,
    /// Its content.
    #[n(1)]
    pub blob: Blob,
}

impl Shards {
    /// The files that a step reads.
    pub fn of(&self, step: UnitStep) -> &[Shard] {
        match step {
            UnitStep::Train(id) => self.partitions.get(id.0 as usize).map_or(&[], Vec::as_slice),
            UnitStep::Validate => &self.validation,
        }
    }

    /// The prefix of a step's shards, if they stay in the store.
    pub(crate) fn prefix_of(&self, step: UnitStep) -> Option<&str> {
        let store = self.store.as_ref()?;
        if step == UnitStep::Validate { store.validation.as_deref() } else { Some(&store.training) }
    }

    /// The partitions of each recorded visit, by node's share. Empty if none are recorded.
    pub fn shares(&self) -> Vec<Vec<Range<u32>>> {
        let mut end = 0u32;
        let mut next = |length: &u32| {
            let start = end;
            end = end.saturating_add(*length);
            start..end
        };
        self.visits.iter().flatten().map(|share| share.iter().map(&mut next).collect()).collect()
    }

    /// Training, validation and test files, in this order.
    pub fn all(&self) -> impl Iterator<Item = &Shard> {
        self.partitions.iter().flatten().chain(&self.validation).chain(&self.test)
    }
}

/// The blobs of `shards`, or else `whole` itself.
fn stored<'a>(
    whole: Option<&'a Blob>,
    shards: Option<&'a [Shard]>,
) -> impl Iterator<Item = &'a Blob> + Clone {
    let files = shards.into_iter().flatten().map(|shard| &shard.blob);
    whole.filter(|_| shards.is_none()).into_iter().chain(files)
}

fn sum(shards: &[Shard]) -> Blob {
    let digests: Vec<u8> = shards.iter().flat_map(|shard| shard.blob.digest.0).collect();
    let total = |part: fn(&Blob) -> u64| shards.iter().map(|shard| part(&shard.blob)).sum();
    Blob {
        digest: Digest::of(&digests),
        rows: total(|blob| blob.rows),
        bytes: total(|blob| blob.bytes),
    }
}

impl Manifest {
    /// The manifest of sharded data, without `problem` and `code`.
    pub fn of_shards(shards: Shards) -> Self {
        Self {
            partitions: shards.partitions.iter().map(|files| sum(files)).collect(),
            validation: sum(&shards.validation),
            test: (!shards.test.is_empty()).then(|| sum(&shards.test)),
            problem: String::new(),
            code: None,
            shards: Some(shards),
        }
    }

    /// The blobs that a node must hold to run a step.
    pub fn blobs_of<'a>(&'a self, step: UnitStep) -> impl Iterator<Item = &'a Blob> + Clone {
        let whole = match step {
            UnitStep::Train(id) => self.partitions.get(id.0 as usize),
            UnitStep::Validate => Some(&self.validation),
        };
        let files = |shards: &'a Shards| match shards.prefix_of(step) {
            Some(_) => &[],
            None => shards.of(step),
        };
        stored(whole, self.shards.as_ref().map(files))
    }

    /// The blobs of the partition at an index.
    pub fn partition(&self, index: usize) -> impl Iterator<Item = &Blob> + Clone {
        self.blobs_of(UnitStep::Train(crate::ids::PartitionId(index as u32)))
    }

    /// The blobs of the test set.
    pub fn test_blobs(&self) -> impl Iterator<Item = &Blob> {
        stored(self.test.as_ref(), self.shards.as_ref().map(|shards| &shards.test[..]))
    }

    /// All blobs: the partitions in order, then validation, test and code.
    pub fn blobs(&self) -> impl Iterator<Item = &Blob> {
        self.data().chain(&self.code)
    }

    /// The blobs that every node has: validation rows, test rows and code.
    pub fn shared(&self) -> impl Iterator<Item = &Blob> {
        self.blobs_of(UnitStep::Validate).chain(self.test_blobs()).chain(&self.code)
    }

    /// The blobs that can be rebuilt from the data source: all but the code.
    pub fn data(&self) -> impl Iterator<Item = &Blob> {
        let partitions = (0..self.partitions.len()).flat_map(|index| self.partition(index));
        partitions.chain(self.blobs_of(UnitStep::Validate)).chain(self.test_blobs())
    }

    /// Equal for two manifests of the same data. Recorded visits order it by where it happened to be, so
    /// their order does not count.
    pub fn data_identity(&self) -> Vec<Blob> {
        let Some(shards) = &self.shards else { return self.data().copied().collect() };
        let mut all: Vec<Blob> = shards.all().map(|shard| shard.blob).collect();
        if shards.visits.is_some() {
            all[..shards.partitions.iter().map(Vec::len).sum()].sort_by_key(|blob| blob.digest);
        }
        all
    }

    /// Whether the data is files that stay where they were found.
    pub fn is_in_place(&self) -> bool {
        self.shards.as_ref().is_some_and(|shards| shards.in_place)
    }

    /// Whether the training shards stay in an object store.
    pub fn is_cached(&self) -> bool {
        self.shards.as_ref().is_some_and(|shards| shards.store.is_some())
    }

    /// See [`Shards::shares`].
    pub fn shares(&self) -> Vec<Vec<Range<u32>>> {
        self.shards.as_ref().map(Shards::shares).unwrap_or_default()
    }

    /// Describes a step's data for messages: `partition 3`, with the names of the shards that
    /// `select` selects.
    pub fn describe(&self, step: UnitStep, select: impl Fn(&Blob) -> bool) -> String {
        let shards = self.shards.iter().flat_map(|shards| shards.of(step));
        let names: Vec<&str> =
            shards.filter(|shard| select(&shard.blob)).map(|shard| &*shard.name).collect();
        match names.len() {
            0 => step.to_string(),
            1..=3 => format!("{step} ({})", names.join(", ")),
            count => format!("{step} ({} and {} more)", names[..3].join(", "), count - 3),
        }
    }
}
