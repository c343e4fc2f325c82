//! A node's cache of executors, one per study and revision. Each is created from the study's definition
//! when its first unit arrives.

use crate::directory::Directory;
use crate::executor::{RestoreBlob, StudyExecutor};
use crate::history::History;
use crate::logs::LogStore;
use bytes::Bytes;
use http::Method;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use wallaby_blobs::BlobStore;
use wallaby_blobs::exchange::Exchange;
use wallaby_core::cluster::StudyId;
use wallaby_core::encoding::FORMAT;
use wallaby_core::ids::Digest;
use wallaby_core::record::{Creation, JournalEntry, Manifest, Record};
use wallaby_links::peers::Peers;
use wallaby_util::backoff::Backoff;

/// The timeout of a request for a study's creation record.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// How long to keep looking for a study's creation record. The leader has just assigned one of its
/// units, so some node has it.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The delay between lookups.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The number of executors that are cached. Their rows are in the shared memory budget.
const EXECUTORS_MAX: usize = 4;

/// Creates a study's executor. The last argument restores corrupt or missing data. An error says
/// why this node cannot run the study.
pub type MakeExecutor = dyn Fn(&Creation, Arc<BlobStore>, Box<RestoreBlob>) -> Result<StudyExecutor, String>
    + Send
    + Sync;

/// A study, and the number of one of its revisions.
type StudyRevision = (StudyId, u32);

/// A shared handle to a node's executors.
#[derive(Clone)]
pub(crate) struct Executors {
    pub(crate) make: Arc<MakeExecutor>,
    pub(crate) blobs: Arc<BlobStore>,
    pub(crate) exchange: Exchange,
    /// Connections to the other nodes; `None` without a cluster.
    pub(crate) peers: Option<Peers>,
    pub(crate) directory: Directory,
    /// The state replayed from this node's journal, if it has one.
    pub(crate) history: Arc<OnceLock<History>>,
    pub(crate) cache: Arc<Mutex<BTreeMap<StudyRevision, Arc<StudyExecutor>>>>,
}

impl Executors {
    /// The executor of a study, created on first use.
    pub(crate) async fn get_or_create(
        &self,
        study: StudyId,
        revision: u32,
    ) -> Result<Arc<StudyExecutor>, String> {
        if let Some(executor) = self.cached((study, revision)) {
            return Ok(executor);
        }
        let creation = self.find_creation(study, revision).await?;
        let make = Arc::clone(&self.make);
        let blobs = Arc::clone(&self.blobs);
        let source = self.source();
        // Opening a device may take a while.
        let made = tokio::task::spawn_blocking(move || make(&creation, blobs, source)).await;
        let mut executor = made.map_err(|error| error.to_string())??;
        if self.peers.is_some() {
            executor.log_folder = Some(LogStore::beside(&self.blobs).folder_of(study));
        }
        let executor = Arc::new(executor);
        let mut executors = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        if executors.len() >= EXECUTORS_MAX {
            // Evict the oldest study without a running unit; it has most likely ended.
            let idle = executors.iter().find(|(_, executor)| Arc::strong_count(executor) == 1);
            if let Some(oldest) = idle.map(|(id, _)| *id) {
                executors.remove(&oldest);
            }
        }
        Ok(Arc::clone(executors.entry((study, revision)).or_insert(executor)))
    }

    /// How many partitions of the cached studies are stored on this node.
    pub(crate) fn partitions(&self) -> usize {
        let executors: Vec<Arc<StudyExecutor>> = {
            let executors = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
            // The revisions of a study share its data.
            let by_study: BTreeMap<_, _> =
                executors.iter().map(|(key, executor)| (key.0, executor)).collect();
            by_study.into_values().cloned().collect()
        };
        let count_stored = |manifest: &Manifest| {
            let is_here = |index: &usize| {
                manifest.partition(*index).all(|blob| self.blobs.contains(&blob.digest))
            };
            (0..manifest.partitions.len()).filter(is_here).count()
        };
        executors.iter().map(|executor| count_stored(&executor.manifest)).sum()
    }

    /// The studies that have an executor.
    pub(crate) fn studies(&self) -> BTreeSet<StudyId> {
        let executors = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        executors.keys().map(|(study, _)| *study).collect()
    }

    /// Drops the executors of a deleted study, with their processes and unpacked code.
    pub(crate) fn forget(&self, study: StudyId) {
        let mut executors = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let dropped: Vec<_> = executors.extract_if(.., |(id, _), _| *id == study).collect();
        // Ending processes takes time, so the lock is released first.
        drop(executors);
        drop(dropped);
    }

    fn cached(&self, key: StudyRevision) -> Option<Arc<StudyExecutor>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner).get(&key).cloned()
    }

    /// A study's creation record, from this node's journal or from any node that responds.
    async fn find_creation(&self, study: StudyId, revision: u32) -> Result<Creation, String> {
        let mut backoff = Backoff::constant(RETRY_DELAY).with_timeout(LOOKUP_TIMEOUT);
        loop {
            let recorded = self.history.get().and_then(|history| {
                history.read(|catalog| catalog.study(study)?.study.definition(revision).cloned())
            });
            let found = match recorded {
                Some(creation) => Ok(creation),
                None => self.fetch_creation(study, revision).await,
            };
            // Retry: an election may be in progress, and followers may not have the study yet.
            match backoff.try_next_delay() {
                Some(delay) if found.is_err() => tokio::time::sleep(delay).await,
                _ => return found,
            }
        }
    }

    /// Queries all live nodes concurrently, so that a node that has just died causes no delay.
    async fn fetch_creation(&self, study: StudyId, revision: u32) -> Result<Creation, String> {
        let mut requests = JoinSet::new();
        for (address, peers) in
            self.directory.live_addresses().into_iter().zip(self.peers.iter().cycle())
        {
            let peers = peers.clone();
            let path = format!("/v1/creations/{}?format={FORMAT}&revision={revision}", study.0);
            requests.spawn(async move {
                let request =
                    peers.request(&address, Method::GET, &path, Bytes::new(), REQUEST_TIMEOUT);
                let response = request.await.map_err(|error| error.to_string())?;
                match JournalEntry::decode(&response.body).map(|entry| entry.record) {
                    Ok(Record::StudyCreated(creation))
                        if creation.revision_number() == revision =>
                    {
                        Ok(*creation)
                    }
                    Ok(_) => Err(format!("{address} sent an unexpected record")),
                    Err(error) => Err(format!("{address}: {error}")),
                }
            });
        }
        let mut last_error = "no node is reachable".to_owned();
        while let Some(joined) = requests.join_next().await {
            match joined.map_err(|error| error.to_string()).flatten() {
                Ok(creation) => return Ok(creation),
                Err(reason) => last_error = reason,
            }
        }
        Err(format!("{study} cannot be trained: {last_error}"))
    }

    /// Restores data from any node that has it. Called on a trainer's thread, which may block.
    fn source(&self) -> Box<RestoreBlob> {
        let exchange = self.exchange.clone();
        let directory = self.directory.clone();
        let blobs = Arc::clone(&self.blobs);
        let runtime = Handle::current();
        Box::new(move |digest: Digest| {
            // Partitions are verified by their reader, so the store has not seen the corruption.
            blobs.audit(&digest);
            // Remove the corrupt copy first, or the fetch would consider the blob present.
            blobs.remove(&digest).map_err(|error| error.to_string())?;
            let sources = directory.live_addresses();
            let fetched = exchange.fetch(digest, &sources, true);
            runtime.block_on(fetched).map(drop).map_err(|error| error.to_string())
        })
    }
}
