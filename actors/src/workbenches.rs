//! What a node's trainers work with, for each study that they serve: made when a study's first
//! unit comes, from what the journal tells of the study.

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

/// How long a node may take to say what a study is made of.
const ANSWER: Duration = Duration::from_secs(3);

/// How long it is tried to learn of a study: its leader has just ordered a unit of it, so somebody
/// knows it.
const LEARN: Duration = Duration::from_secs(10);

/// How long to wait before it is tried again.
const AGAIN: Duration = Duration::from_millis(250);

/// For how many studies the workbenches are kept. Their rows are in the memory that all share.
const BENCHES_MAX: usize = 4;

/// Makes what the units of a study work with; the last argument gives damaged or missing data
/// again. An error says why this node cannot serve the study.
pub type MakeBench =
    dyn Fn(&Creation, Arc<BlobStore>, Box<Source>) -> Result<Workbench, String> + Send + Sync;

/// The workbenches of a node; clones share them.
#[derive(Clone)]
pub(crate) struct Workbenches {
    pub(crate) make: Arc<MakeBench>,
    pub(crate) blobs: Arc<BlobStore>,
    pub(crate) exchange: Exchange,
    /// The other nodes, unless this one is alone.
    pub(crate) peers: Option<Peers>,
    pub(crate) directory: Directory,
    /// What this node's own journal tells, if it keeps one.
    pub(crate) history: Arc<OnceLock<History>>,
    pub(crate) made: Arc<Mutex<BTreeMap<StudyId, Arc<Workbench>>>>,
}

impl Workbenches {
    /// The workbench of a study, made if need be.
    pub(crate) async fn of(&self, study: StudyId) -> Result<Arc<Workbench>, String> {
        if let Some(bench) = self.known(study) {
            return Ok(bench);
        }
        let creation = self.learn(study).await?;
        let (make, blobs, source) =
            (Arc::clone(&self.make), Arc::clone(&self.blobs), self.source());
        // Opening a device may take a while.
        let made = tokio::task::spawn_blocking(move || make(&creation, blobs, source)).await;
        let mut bench = made.map_err(|error| error.to_string())??;
        if self.peers.is_some() {
            bench.log_folder = Some(logs::folder_of(&self.blobs, study));
        }
        let bench = Arc::new(bench);
        let mut benches = self.made.lock().unwrap_or_else(PoisonError::into_inner);
        if benches.len() >= BENCHES_MAX {
            // The oldest study that no unit works for; it is most likely over.
            let idle = benches.iter().find(|(_, bench)| Arc::strong_count(bench) == 1);
            if let Some(oldest) = idle.map(|(id, _)| *id) {
                benches.remove(&oldest);
            }
        }
        Ok(Arc::clone(benches.entry(study).or_insert(bench)))
    }

    /// How many partitions of the studies served lie here.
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

    /// What a study is made of: from this node's journal, or from whoever answers.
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
            // A new leader may be on its way, and followers may not have the study yet.
            match backoff.try_next_delay() {
                Some(delay) if learnt.is_err() => tokio::time::sleep(delay).await,
                _ => return learnt,
            }
        }
    }

    /// Asks everybody who is there at the same time: whoever has just died must not be waited for.
    async fn ask(&self, study: StudyId) -> Result<Creation, String> {
        let mut asking = JoinSet::new();
        for (address, peers) in self.directory.present().into_iter().zip(self.peers.iter().cycle())
        {
            let (peers, path) =
                (peers.clone(), format!("/v1/creations/{}?format={FORMAT}", study.0));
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

    /// Data from whichever node has it. Called on a trainer's thread, which may wait.
    fn source(&self) -> Box<Source> {
        let (exchange, directory, blobs) =
            (self.exchange.clone(), self.directory.clone(), Arc::clone(&self.blobs));
        let runtime = Handle::current();
        Box::new(move |digest: Digest| {
            // A damaged copy would count as being here.
            blobs.remove(&digest).map_err(|error| error.to_string())?;
            let sources = directory.present();
            let fetched = exchange.fetch(digest, &sources, true);
            runtime.block_on(fetched).map(drop).map_err(|error| error.to_string())
        })
    }
}
