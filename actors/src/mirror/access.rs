//! Any node's own access to its cluster's mirror: it downloads the blobs that it needs, and uploads those that
//! the leader orders.

use crate::directory::{Directory, NodeLiveness};
use crate::logs::{LogId, LogStore};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::{Origin, StudyId};
use wallaby_core::ids::{Digest, TrialId};
use wallaby_mirror::{Layout, Location, MirrorError, PinnedBlob, Reader, Snapshot, UploadOrder};

/// Uploads share this many megabytes in the order of their arrival, so large blobs go one after the other.
const UPLOAD_MEGABYTES_MAX: u32 = 64;

pub(crate) struct MirrorAccess {
    location: Location,
    pub(crate) reader: Reader,
    blobs: Arc<BlobStore>,
    uploads: Semaphore,
    /// A lock for each blob that is being downloaded.
    downloads: Mutex<BTreeMap<Digest, Weak<Mutex<()>>>>,
    /// Whether this node has restored the logs of all trials.
    has_logs: AtomicBool,
}

impl MirrorAccess {
    pub(crate) fn new(location: Location, blobs: Arc<BlobStore>) -> Arc<Self> {
        let (reader, uploads) =
            (Reader::new(location.clone()), Semaphore::new(UPLOAD_MEGABYTES_MAX as usize));
        let (downloads, has_logs) = Default::default();
        Arc::new(Self { location, reader, blobs, uploads, downloads, has_logs })
    }

    pub(crate) fn has_logs(&self) -> bool {
        self.has_logs.load(Relaxed)
    }

    /// Copies the logs of one trial, or of all, where the mirror has more than this node. A live node ships its
    /// own logs instead. Blocks.
    pub(crate) fn restore_logs(
        &self,
        snapshot: &Snapshot,
        directory: &Directory,
        trial: Option<(StudyId, TrialId)>,
    ) -> Result<(), MirrorError> {
        let logs = LogStore::beside(&self.blobs);
        let is_alive =
            |node| directory.by_id(node).is_some_and(|it| it.liveness == NodeLiveness::Alive);
        let is_lacking = |name: &str, length| {
            LogId::of_copy(name).is_some_and(|log| {
                trial.is_none_or(|it| it == (log.study, log.trial))
                    && log.origin.as_ref().is_some_and(|origin| !is_alive(origin.node))
                    && logs.length(&log) < Some(length)
            })
        };
        for lost in snapshot.restore_files(logs.folder(), is_lacking)? {
            tracing::warn!("{lost} is missing or corrupt in the mirror");
        }
        self.has_logs.fetch_or(trial.is_none(), Relaxed);
        Ok(())
    }

    /// Blocks until this node has the blob.
    pub(crate) fn download(&self, blob: Digest) -> Result<(), String> {
        let lock = {
            let mut all = self.downloads.lock().unwrap_or_else(PoisonError::into_inner);
            all.retain(|_, lock| lock.strong_count() > 0);
            let lock = all.get(&blob).and_then(Weak::upgrade).unwrap_or_default();
            all.insert(blob, Arc::downgrade(&lock));
            lock
        };
        let _turn = lock.lock().unwrap_or_else(PoisonError::into_inner);
        match self.reader.download(blob, &self.blobs) {
            Ok(true) => Ok(()),
            Ok(false) => Err(Origin::CORRUPT_IN_MIRROR.to_owned()),
            Err(error) => Err(format!("{}: {error}", self.location)),
        }
    }

    /// `None` if this node lacks the blob. Dropping the future cancels the upload.
    pub(crate) async fn upload(
        &self,
        blob: Digest,
        order: UploadOrder,
    ) -> Result<Option<Layout>, MirrorError> {
        let Some(pinned) = self.pin(blob).await else { return Ok(None) };
        let megabytes = (pinned.bytes >> 20).clamp(1, UPLOAD_MEGABYTES_MAX.into());
        let _turn = self.uploads.acquire_many(megabytes as u32).await;
        let (location, is_wanted) = (self.location.clone(), Arc::new(()));
        let wanted = Arc::downgrade(&is_wanted);
        let upload = spawn_blocking(move || {
            pinned.upload(&location, &order, &|| wanted.strong_count() == 0)
        });
        upload.await.map_err(std::io::Error::other)?.map(Some)
    }

    /// `None` if this node lacks the blob.
    pub(crate) async fn layout(&self, blob: Digest) -> Result<Option<Layout>, MirrorError> {
        let Some(pinned) = self.pin(blob).await else { return Ok(None) };
        spawn_blocking(move || pinned.layout()).await.map_err(std::io::Error::other)?.map(Some)
    }

    async fn pin(&self, blob: Digest) -> Option<PinnedBlob> {
        let blobs = Arc::clone(&self.blobs);
        spawn_blocking(move || PinnedBlob::open(&blobs, blob)).await.ok()?
    }
}
