//! A node's cache of executors, one per study. Each is created from the study's creation record
//! when its first unit arrives.

use crate::directory::Directory;
use crate::history::History;
use crate::logs;
use crate::workbench::{Source, Workbench};
use bytes::Bytes;
use http::Method;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use wallaby_blobs::BlobStore;
use wallaby_blobs::exchange::Exchange;
use wallaby_core::cluster::StudyId;
use wallaby_core::ids::Digest;
use wallaby_core::record::FORMAT;
use wallaby_core::record::{Creation, Entry, Manifest, Record};
use wallaby_links::peers::Peers;
use wallaby_util::backoff::Backoff;

/// The timeout of a request for a study's creation record.
const ANSWER: Duration = Duration::from_secs(3);

/// How long to keep looking for a study's creation record. The leader has just assigned one of its
/// units, so some node has it.
const LEARN: Duration = Duration::from_secs(10);

/// The delay between lookups.
const AGAIN: Duration = Duration::from_millis(250);

/// The number of executors that are cached. Their rows are in the shared memory budget.
const BENCHES_MAX: usize = 4;

/// Creates a study's executor. The last argument restores corrupt or missing data. An error says
/// why this node cannot run the study.
pub type MakeBench =
    dyn Fn(&Creation, Arc<BlobStore>, Box<Source>) -> Result<Workbench, String> + Send + Sync;

/// A shared handle to a node's executors.
#[derive(Clone)]
pub(crate) struct Workbenches {
    pub(crate) make: Arc<MakeBench>,
    pub(crate) blobs: Arc<BlobStore>,
    pub(crate) exchange: Exchange,
    /// Connections to the other nodes; `None` without a cluster.
    pub(crate) peers: Option<Peers>,
    pub(crate) directory: Directory,
    /// The state replayed from this node's journal, if it has one.
    pub(crate) history: Arc<OnceLock<History>>,
    pub(crate) made: Arc<Mutex<BTreeMap<StudyId, Arc<Workbench>>>>,
}

impl Workbenches {
    /// The executor of a study, created on first use.
    pub(crate) async fn of(&self, study: StudyId) -> Result<Arc<Workbench>, String> {
        if let Some(bench) = self.known(study) {
            return Ok(bench);
        }
        let creation = self.learn(study).await?;
        let make = Arc::clone(&self.make);
        let blobs = Arc::clone(&self.blobs);
        let source = self.source();
        // Opening a device may take a while.
        let made = tokio::task::spawn_blocking(move || make(&creation, blobs, source)).await;
        let mut bench = made.map_err(|error| error.to_string())??;
        if self.peers.is_some() {
            bench.log_folder = Some(logs::folder_of(&self.blobs, study));
        }
        let bench = Arc::new(bench);
        let mut benches = self.made.lock().unwrap_or_else(PoisonError::into_inner);
        if benches.len() >= BENCHES_MAX {
            // Evict the oldest study without a running unit; it has most likely ended.
            let idle = benches.iter().find(|(_, bench)| Arc::strong_count(bench) == 1);
            if let Some(oldest) = idle.map(|(id, _)| *id) {
                benches.remove(&oldest);
            }
        }
        Ok(Arc::clone(benches.entry(study).or_insert(bench)))
    }

    /// How many partitions of the cached studies are stored on this node.
    pub(crate) fn partitions(&self) -> usize {
        let benches: Vec<Arc<Workbench>> = {
            let benches = self.made.lock().unwrap_or_else(PoisonError::into_inner);
            benches.values().cloned().collect()
        };
        let here = |manifest: &Manifest| {
            let is_here =
                |at: &usize| manifest.partition(*at).all(|it| self.blobs.contains(&it.digest));
            (0..manifest.partitions.len()).filter(is_here).count()
        };
        benches.iter().map(|bench| here(&bench.manifest)).sum()
    }

    fn known(&self, study: StudyId) -> Option<Arc<Workbench>> {
        self.made.lock().unwrap_or_else(PoisonError::into_inner).get(&study).cloned()
    }

    /// A study's creation record, from this node's journal or from any node that responds.
    async fn learn(&self, study: StudyId) -> Result<Creation, String> {
        let mut backoff = Backoff::constant(AGAIN).with_timeout(LEARN);
        loop {
            let recorded = self.history.get().and_then(|history| {
                history.read(|catalog| Some(catalog.study(study)?.study.creation.clone()))
            });
            let learnt = match recorded {
                Some(creation) => Ok(creation),
                None => self.ask(study).await,
            };
            // Retry: an election may be in progress, and followers may not have the study yet.
            match backoff.try_next_delay() {
                Some(delay) if learnt.is_err() => tokio::time::sleep(delay).await,
                _ => return learnt,
            }
        }
    }

    /// Queries all live nodes concurrently, so that a node that has just died causes no delay.
    async fn ask(&self, study: StudyId) -> Result<Creation, String> {
        let mut asking = JoinSet::new();
        for (address, peers) in self.directory.present().into_iter().zip(self.peers.iter().cycle())
        {
            let peers = peers.clone();
            let path = format!("/v1/creations/{}?format={FORMAT}", study.0);
            asking.spawn(async move {
                let asked = peers.request(&address, Method::GET, &path, Bytes::new(), ANSWER);
                let answer = asked.await.map_err(|error| error.to_string())?;
                match Entry::decode(&answer.body).map(|entry| entry.record) {
                    Ok(Record::StudyCreated(creation)) => Ok(*creation),
                    Ok(_) => Err(format!("{address} sent an unexpected record")),
                    Err(error) => Err(format!("{address}: {error}")),
                }
            });
        }
        let mut said = "no node is reachable".to_owned();
        while let Some(answered) = asking.join_next().await {
            match answered.map_err(|error| error.to_string()).flatten() {
                Ok(creation) => return Ok(creation),
                Err(why) => said = why,
            }
        }
        Err(format!("{study} cannot be trained: {said}"))
    }

    /// Restores data from any node that has it. Called on a trainer's thread, which may block.
    fn source(&self) -> Box<Source> {
        let exchange = self.exchange.clone();
        let directory = self.directory.clone();
        let blobs = Arc::clone(&self.blobs);
        let runtime = Handle::current();
        Box::new(move |digest: Digest| {
            // Remove the corrupt copy first, or the fetch would consider the blob present.
            blobs.remove(&digest).map_err(|error| error.to_string())?;
            let sources = directory.present();
            let fetched = exchange.fetch(digest, &sources, true);
            runtime.block_on(fetched).map(drop).map_err(|error| error.to_string())
        })
    }
}
