//! The data of a unit: a partition, or shards. What is missing or corrupt is restored from its source.

use super::{Workbench, format1, storage_failure};
use crate::blobs::BlobError;
use crate::memory::Rows;
use std::fs::File;
use std::io::BufReader;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use wallaby_core::ids::Digest;
use wallaby_core::record::{Blob, Shard};
use wallaby_core::unit::Failure;
use wallaby_data::{OpenError, Partition, PartitionRows, Target, open_partition, raw, shards};
use wallaby_train::Progress;

const HEARTBEAT: Duration = Duration::from_millis(200);

impl Workbench {
    /// The names and files of shards whose content is what the study started with.
    pub(super) fn verified(
        &self,
        shards: &[Shard],
        progress: &Progress,
    ) -> Result<Vec<(String, PathBuf)>, Failure> {
        let verify = |shard: &Shard| {
            if let Err(damage) = self.check(shard) {
                tracing::warn!(damage, "restoring a shard from its source");
                // Otherwise this node would go on offering it. A user's file is only unlinked from.
                self.blobs.remove(&shard.blob.digest).map_err(|error| storage_failure(&error))?;
                let restored = (self.source)(shard.blob.digest).and_then(|()| self.check(shard));
                restored.map_err(|_| {
                    Failure::DataUnusable(format!("{damage}, and no intact copy was found"))
                })?;
            }
            Ok((shard.name.clone(), self.blobs.path(&shard.blob.digest)))
        };
        let (done, result) = mpsc::channel();
        // Hashing a large shard is progress, not a stall.
        std::thread::scope(|scope| {
            scope.spawn(move || done.send(shards.iter().map(verify).collect()));
            loop {
                match result.recv_timeout(HEARTBEAT) {
                    Ok(result) => return result,
                    Err(RecvTimeoutError::Timeout) => drop(progress.waits()),
                    Err(error) => return Err(Failure::Panicked(error.to_string())),
                }
            }
        })
    }

    /// Says what is wrong with a shard.
    pub(super) fn check(&self, shard: &Shard) -> Result<(), String> {
        let (Shard { name, blob }, target) = (shard, self.blobs.target(&shard.blob.digest));
        let place = target.as_ref().map_or(String::new(), |it| format!(" ({})", it.display()));
        let file = target.clone().unwrap_or_else(|| self.blobs.path(&blob.digest));
        match shards::hash(&file, target.is_none()) {
            Ok(found) if found == blob.digest.0 => Ok(()),
            Ok(_) => Err(format!("shard {name}{place} has changed")),
            Err(_) if !file.exists() => Err(format!("shard {name}{place} is missing")),
            Err(error) => Err(format!("shard {name}{place} cannot be read: {error}")),
        }
    }

    /// What a family needs to know of shards: the targets of a raw table, and nothing of users' files.
    pub(super) fn targets(&self, shards: &[Shard]) -> Result<Partition, Failure> {
        let target = match shards {
            [Shard { name, blob }] if blob.rows > 0 => File::open(self.blobs.path(&blob.digest))
                .and_then(|file| raw::targets(BufReader::new(file), &self.problem.task))
                .map_err(|error| Failure::DataUnusable(format!("{name}: {error}")))?,
            _ => Target::Values(Vec::new()),
        };
        Ok(Partition::of_numbers(0, Vec::new(), target))
    }

    /// The rows of a part of the data; one that is damaged or gone is made again from its source.
    ///
    /// # Errors
    /// The source is gone as well, or the store fails.
    pub fn rows(&self, blob: Blob) -> Result<Rows, Failure> {
        self.memory.rows(blob, |hold| {
            let damage = match self.open(blob.digest, hold) {
                Ok(rows) => return Ok(rows),
                Err(Unopened::Store(error)) => return Err(storage_failure(&error)),
                Err(Unopened::Damaged(damage)) => damage,
            };
            let digest = blob.digest;
            tracing::warn!(%digest, damage, "rebuilding a partition from its source");
            let unusable = |why: &str| Failure::DataUnusable(format!("{damage}; {why}"));
            (self.source)(digest).map_err(|why| unusable(&why))?;
            self.open(digest, hold).map_err(|error| match error {
                Unopened::Store(error) => storage_failure(&error),
                Unopened::Damaged(again) => unusable(&again),
            })
        })
    }

    fn open(&self, digest: Digest, hold: bool) -> Result<Box<dyn PartitionRows>, Unopened> {
        let (file, _) = self.blobs.open_read(&digest).map_err(|error| match error {
            BlobError::Missing { .. } => Unopened::Damaged(error.to_string()),
            error => Unopened::Store(error),
        })?;
        open_partition(file, digest.0, hold).or_else(|error| {
            match (format1::partition(&self.blobs, &digest), error) {
                (Some(rows), _) => Ok(Box::new(rows) as Box<dyn PartitionRows>),
                (None, OpenError::Unreadable(source)) => {
                    let path = digest.to_string().into();
                    Err(Unopened::Store(BlobError::Storage { path, source }))
                }
                (None, error) => Err(Unopened::Damaged(format!("blob {digest}: {error}"))),
            }
        })
    }
}

/// Why a partition of the store cannot be opened.
enum Unopened {
    /// It is gone or damaged, in words: there may be another copy.
    Damaged(String),
    Store(BlobError),
}
