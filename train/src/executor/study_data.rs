//! The data of a unit: a partition, or shards. What is missing or corrupt is restored from its source.

use super::cached_shards::CachedShards;
use super::format1;
use super::memory::{Memory, Rows};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::BufReader;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use wallaby_core::ids::Digest;
use wallaby_core::record::{Blob, Manifest, Shard};
use wallaby_core::unit::{Failure, UnitStep};
use wallaby_data::shards::cache::{Held, Object};
use wallaby_data::{
    OpenError, Partition, PartitionRows, Problem, Target, open_partition, raw, shards,
};
use wallaby_executor::{Progress, RestoreBlob, Store, StoreError};

const HEARTBEAT: Duration = Duration::from_millis(200);

/// The data of one study on this node.
pub struct StudyData {
    /// The model's inputs and task.
    pub problem: Problem,
    /// Which blob is which partition.
    pub manifest: Manifest,
    /// Partitions and checkpoints.
    pub store: Arc<dyn Store>,
    /// Restores a corrupt or missing partition.
    pub source: Arc<RestoreBlob>,
    /// The memory budget, shared by all studies.
    pub memory: Arc<Memory>,
    /// Set if its shards stay in an object store.
    pub cached: Option<CachedShards>,
    /// What was first found wrong with each unusable shard. After that it is only missing.
    pub corruption: Mutex<BTreeMap<Digest, String>>,
}

/// The input data of a computation.
#[derive(Clone, Copy)]
pub enum Input<'a> {
    /// A partition in the store.
    Stored(Blob),
    /// Shards in the store.
    Shards(&'a [Shard]),
    /// Shards in an object store, and the object of each.
    Cached(&'a [Shard], &'a [Arc<Object>]),
    /// Rows that are in no store, and the file of their raw form if user code reads that.
    Given(&'a Partition, Option<&'a Path>),
}

impl Input<'_> {
    /// The number of rows that a model in this process works on.
    pub(crate) fn rows(self) -> u64 {
        match self {
            Input::Stored(blob) => blob.rows,
            Input::Shards(_) | Input::Cached(..) => 0,
            Input::Given(rows, _) => rows.rows() as u64,
        }
    }
}

/// An [`Input`] that was verified and is ready to be read.
pub(crate) struct OpenInput<'a> {
    pub(crate) data: &'a StudyData,
    pub(crate) content: Content<'a>,
}

pub(crate) enum Content<'a> {
    Stored { digest: Digest, rows: Rows },
    Shards { shards: &'a [Shard], files: Vec<(String, PathBuf)>, targets: Partition },
    Cached { shards: &'a [Shard], files: Vec<Held>, targets: Partition },
    Given { rows: &'a Partition, raw: Option<&'a Path> },
}

impl OpenInput<'_> {
    /// Of shards, only the targets.
    pub(crate) fn rows(&self) -> &dyn PartitionRows {
        match &self.content {
            Content::Stored { rows, .. } => rows.deref(),
            Content::Shards { targets, .. } | Content::Cached { targets, .. } => targets,
            Content::Given { rows, .. } => *rows,
        }
    }

    /// The digest, if it is a stored partition.
    pub(crate) fn partition(&self) -> Option<Digest> {
        match self.content {
            Content::Stored { digest, .. } => Some(digest),
            _ => None,
        }
    }
}

impl StudyData {
    /// The input data of a step.
    pub(crate) fn input_of(&self, step: UnitStep) -> Result<Input<'_>, Failure> {
        let objects = self.cached.as_ref().map(|cached| cached.objects(step));
        if let (Some(shards), Some(objects @ [_, ..])) = (&self.manifest.shards, objects) {
            return Ok(Input::Cached(shards.of(step), objects));
        }
        let first = self.manifest.blobs_of(step).next().copied();
        let first = first.ok_or_else(|| Failure::DataUnusable(format!("there is no {step}")))?;
        Ok(match &self.manifest.shards {
            Some(shards) => Input::Shards(shards.of(step)),
            None => Input::Stored(first),
        })
    }

    /// The test set, if the study has one.
    pub fn test_input(&self) -> Option<Input<'_>> {
        let blob = self.manifest.test?;
        Some(match &self.manifest.shards {
            Some(shards) => Input::Shards(&shards.test),
            None => Input::Stored(blob),
        })
    }

    pub(crate) fn open_input<'a>(
        &'a self,
        input: Input<'a>,
        progress: &Progress,
    ) -> Result<OpenInput<'a>, Failure> {
        let content = match input {
            Input::Stored(blob) => Content::Stored { digest: blob.digest, rows: self.rows(blob)? },
            Input::Shards(shards) => {
                let files = self.verified(shards, progress)?;
                Content::Shards { shards, files, targets: self.targets(shards)? }
            }
            Input::Cached(shards, objects) => {
                let cached = self.cached.as_ref().expect("the objects are its own");
                Content::Cached {
                    shards,
                    files: cached.hold(objects, progress)?,
                    targets: self.targets(&[])?,
                }
            }
            Input::Given(rows, raw) => Content::Given { rows, raw },
        };
        Ok(OpenInput { data: self, content })
    }

    /// Verifies shards against their digests, restoring any that changed. Returns their names and
    /// paths.
    fn verified(
        &self,
        shards: &[Shard],
        progress: &Progress,
    ) -> Result<Vec<(String, PathBuf)>, Failure> {
        let verify = |shard: &Shard| {
            let known = || self.corruption.lock().unwrap_or_else(PoisonError::into_inner);
            if let Err(corruption) = self.check(shard) {
                let corruption = known().entry(shard.blob.digest).or_insert(corruption).clone();
                tracing::warn!(corruption, "restoring a shard from its source");
                // Remove it, or this node would keep offering it. For a user's file this only
                // removes the link.
                self.store.remove(shard.blob.digest)?;
                let restored = (self.source)(shard.blob.digest).and_then(|()| self.check(shard));
                restored.map_err(|_| {
                    Failure::DataUnusable(format!("{corruption}, and no intact copy was found"))
                })?;
            }
            known().remove(&shard.blob.digest);
            Ok((shard.name.clone(), self.store.path(shard.blob.digest)))
        };
        let (done, result) = mpsc::channel();
        // Hashing a large shard is progress, not a stall.
        std::thread::scope(|scope| {
            scope.spawn(move || done.send(shards.iter().map(verify).collect()));
            loop {
                match result.recv_timeout(HEARTBEAT) {
                    Ok(result) => return result,
                    Err(RecvTimeoutError::Timeout) => progress.heartbeat(),
                    Err(error) => return Err(Failure::Panicked(error.to_string())),
                }
            }
        })
    }

    /// Checks a shard against its digest. An error describes the problem.
    pub(crate) fn check(&self, shard: &Shard) -> Result<(), String> {
        let Shard { name, blob } = shard;
        let target = fs::read_link(self.store.path(blob.digest)).ok();
        let place = target.as_ref().map_or(String::new(), |it| format!(" ({})", it.display()));
        let file = target.clone().unwrap_or_else(|| self.store.path(blob.digest));
        match shards::hash(&file, target.is_none()) {
            Ok(found) if found == blob.digest.0 => Ok(()),
            Ok(_) => Err(format!("shard {name}{place} has changed")),
            Err(_) if !file.exists() => Err(format!("shard {name}{place} is missing")),
            Err(error) => Err(format!("shard {name}{place} cannot be read: {error}")),
        }
    }

    /// The rows that a family gets for shards: the targets of a raw table, and nothing for users'
    /// own files.
    fn targets(&self, shards: &[Shard]) -> Result<Partition, Failure> {
        let target = match shards {
            [Shard { name, blob }] if blob.rows > 0 => File::open(self.store.path(blob.digest))
                .and_then(|file| raw::targets(BufReader::new(file), &self.problem.task))
                .map_err(|error| Failure::DataUnusable(format!("{name}: {error}")))?,
            _ => Target::Values(Vec::new()),
        };
        Ok(Partition::from_numbers(0, Vec::new(), target))
    }

    /// The rows of a partition. A corrupt or missing one is restored from its source.
    ///
    /// # Errors
    /// The source is unavailable too, or the store fails.
    pub fn rows(&self, blob: Blob) -> Result<Rows, Failure> {
        self.memory.rows(blob, |hold| {
            let corruption = match self.open_stored(blob.digest, hold) {
                Ok(rows) => return Ok(rows),
                Err(PartitionError::Store(error)) => return Err(error.into()),
                Err(PartitionError::Unusable(corruption)) => corruption,
            };
            let digest = blob.digest;
            tracing::warn!(%digest, corruption, "rebuilding a partition from its source");
            let unusable = |why: &str| Failure::DataUnusable(format!("{corruption}; {why}"));
            (self.source)(digest).map_err(|why| unusable(&why))?;
            self.open_stored(digest, hold).map_err(|error| match error {
                PartitionError::Store(error) => error.into(),
                PartitionError::Unusable(again) => unusable(&again),
            })
        })
    }

    fn open_stored(
        &self,
        digest: Digest,
        hold: bool,
    ) -> Result<Box<dyn PartitionRows>, PartitionError> {
        let file = self.store.open(digest).map_err(|error| match error {
            StoreError::Unusable(corruption) => PartitionError::Unusable(corruption),
            error => PartitionError::Store(error),
        })?;
        open_partition(file, digest.0, hold).or_else(|error| {
            match (format1::partition(&*self.store, digest), error) {
                (Some(rows), _) => Ok(Box::new(rows) as Box<dyn PartitionRows>),
                (None, OpenError::Unreadable(source)) => {
                    let detail = format!("blob store cannot read or write {digest}: {source}");
                    Err(PartitionError::Store(StoreError::Broken(detail)))
                }
                (None, error) => Err(PartitionError::Unusable(format!("blob {digest}: {error}"))),
            }
        })
    }
}

/// Why a stored partition cannot be opened.
enum PartitionError {
    /// It is missing or corrupt, as described; another replica may be intact.
    Unusable(String),
    Store(StoreError),
}
