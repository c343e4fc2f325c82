//! A cluster's side of its mirror: the leader writes it, with the blobs of all nodes, and a node that
//! leaves waits for it.

use super::journal_manager::JournalManager;
use super::known_members;
use super::mirror_contents;
use super::mirror_uploads::Delegator;
use crate::cluster::api::ApiContext;
use crate::cluster::api_types::MirrorInfo;
use crate::cluster::operations;
use crate::directory::{DirectoryEntry, NodeLiveness, keys};
use crate::history::History;
use crate::logs::{LogOrigin, LogStore};
use crate::mirror::{Delegated, LAG_MAX, MirrorSource, Mirroring};
use crate::scheduler::LeaderRequest;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use wallaby_blobs::BlobStore;
use wallaby_blobs::exchange::Exchange;
use wallaby_core::cluster::event_log::EventKind;
use wallaby_core::cluster::{Catalog, ClusterId, StudyId};
use wallaby_core::ids::{Digest, NodeId, Timestamp};
use wallaby_journal::Journal;
use wallaby_mirror::lease::Owner;
use wallaby_mirror::{Location, Mirror, PinnedBlob};
use wallaby_util::scratch::{Naming, ScratchFolder};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const QUIET_POLLS: u32 = 3;
/// A mirror that has failed for longer than this gets an event.
const FAILING_MAX: Duration = Duration::from_secs(15);

pub(super) fn owner(keeper: &JournalManager, cluster: ClusterId, term: u64) -> Owner {
    Owner {
        id: cluster.to_string(),
        term,
        description: format!("the node {} of cluster {cluster}", keeper.api.name()),
        secret: keeper.folder.secret.clone(),
        members: known_members::current(&keeper.directory),
    }
}

/// Holds other nodes' blobs until they are uploaded. The node's own store would report them as copies.
struct Staging {
    store: Arc<BlobStore>,
    /// It stays, so that the next checkpoint need not bring the chunks that they share.
    last: Option<Digest>,
    _folder: ScratchFolder,
}

struct ClusterSource {
    keeper: Arc<JournalManager>,
    location: Location,
    history: History,
    cluster: ClusterId,
    term: u64,
    runtime: Handle,
    delegator: Delegator,
    staging: Option<Staging>,
    /// The [`LogStore::version`] at which the mirror had all logs.
    logs_version: Option<u64>,
}

impl ClusterSource {
    /// The nodes that may have a blob.
    fn holders(&self, blob: Digest) -> Vec<NodeId> {
        let JournalManager { api, directory, .. } = &*self.keeper;
        let holders = self.runtime.block_on(api.query(|reply| LeaderRequest::Holders(blob, reply)));
        // The Scheduler of a cluster that shuts down has stopped.
        let known = holders.ok().filter(|_| !directory.is_shutting_down());
        let all = || directory.all().into_iter().filter(|it| it.liveness != NodeLiveness::Left);
        known.unwrap_or_else(|| all().filter_map(|it| it.id()).collect())
    }
}

impl MirrorSource for ClusterSource {
    fn owner(&self) -> Owner {
        owner(&self.keeper, self.cluster, self.term)
    }

    fn root(&self) -> &Location {
        &self.location
    }

    fn has_notice(&self) -> bool {
        self.keeper.directory.alive().iter().any(DirectoryEntry::is_draining)
    }

    fn mark(&self, _: &Catalog, _: Timestamp) -> String {
        self.cluster.to_string()
    }

    fn accepts(&self, mark: &str) -> bool {
        let is_ancestor =
            |id| self.history.read(|catalog| catalog.members().ancestors().contains(&id));
        mark.parse().is_ok_and(|id| id == self.cluster || is_ancestor(id))
    }

    fn delegate(&mut self, blob: Digest, mirror: &mut Mirror) -> Option<Box<dyn Delegated>> {
        let is_elsewhere = !self.keeper.api.blobs().contains(&blob);
        self.delegator.order(blob, &is_elsewhere.then(|| self.holders(blob))?, mirror)
    }

    fn pin(&mut self, blob: Digest) -> Option<PinnedBlob> {
        let JournalManager { api, directory, peers, .. } = &*self.keeper;
        if let Some(pinned) = PinnedBlob::open(&api.blobs(), blob) {
            return Some(pinned);
        }
        let sources = Some(directory.addresses(&self.holders(blob))).filter(|it| !it.is_empty())?;
        if self.staging.is_none() {
            let folder = ScratchFolder::new(api.blobs().folder(), Naming::Unfinished).ok()?;
            let store =
                Arc::new(BlobStore::open(&folder.path().join("mirror")).ok()?.with_chunk_cache());
            self.staging = Some(Staging { store, last: None, _folder: folder });
        }
        let Staging { store, last, .. } = self.staging.as_mut()?;
        let exchange = Exchange::new(Arc::clone(store), Some(peers.clone()));
        self.runtime.block_on(exchange.fetch(blob, &sources, false)).ok()?;
        if let Some(before) = last.replace(blob).filter(|it| *it != blob) {
            // Otherwise it goes with the folder.
            let _ = store.remove(&before);
        }
        PinnedBlob::open(store, blob)
    }

    fn pinned_bytes_max(&self) -> u64 {
        self.keeper.api.blobs().free_space() / 4
    }

    /// A new leader may have less of a log than the mirror, which then keeps its own.
    fn files(&mut self, mirror: &Mirror) -> Vec<(String, PathBuf)> {
        let api = &self.keeper.api;
        let store = LogStore::beside(&api.blobs());
        let version = store.version(self.keeper.directory.by_id(api.id()));
        if version.is_some() && version == self.logs_version {
            return Vec::new();
        }
        let own = LogOrigin { node: api.id(), name: api.name().to_owned() };
        let mut files = Vec::new();
        for (log, length) in store.all(|_| true) {
            let name = log.name_of_copy(&own);
            if mirror.file_length(&name) < Some(length)
                && self.history.read(|it| it.study(log.study).is_some())
            {
                files.push((name, store.path_of(&log)));
            }
        }
        self.logs_version = version.filter(|_| files.is_empty());
        files
    }

    fn keeps_file(&self, name: &str, catalog: &Catalog) -> bool {
        let study = name.split('/').next().and_then(|it| it.parse().ok());
        study.is_some_and(|id| catalog.study(StudyId(id)).is_some())
    }
}

/// Runs until the journal ends.
pub(super) async fn mirror_while_leader(
    keeper: Arc<JournalManager>,
    location: Location,
    journal: Journal,
    history: History,
) {
    let (mut term, mut alarm) = (None, Alarm::default());
    while !journal.has_stopped() {
        tokio::time::sleep(POLL_INTERVAL).await;
        let now = journal.leadership().borrow().clone();
        if term.take_if(|term| !now.is_leader || *term != now.term).is_some() {
            keeper.api.mirror().send_replace(None);
        }
        // With a Scheduler, it has all records of earlier leaders.
        if let Some(cluster) = keeper
            .established_cluster()
            .filter(|_| term.is_none() && now.is_leader && keeper.api.is_leader())
        {
            term = Some(now.term);
            let source = ClusterSource {
                keeper: Arc::clone(&keeper),
                location: location.clone(),
                history: history.clone(),
                cluster,
                term: now.term.0,
                runtime: Handle::current(),
                delegator: Delegator::new(keeper.api.clone()),
                staging: None,
                logs_version: None,
            };
            let mirroring =
                Mirroring::start(location.clone(), journal.clone(), history.clone(), source);
            keeper.api.mirror().send_replace(Some(mirroring));
            tokio::spawn(mirror_contents::report(keeper.api.clone(), now.term));
        }
        let mirror = keeper.api.mirror().borrow().clone();
        if let Some(event) = mirror.and_then(|mirror| alarm.update(&mirror)) {
            tracing::warn!("{event}");
            let api = keeper.api.clone();
            // A leader without a quorum cannot record it.
            tokio::spawn(
                async move { api.query(|reply| LeaderRequest::Log(event, reply)).await.ok() },
            );
        }
    }
    keeper.api.mirror().send_replace(None);
}

/// What has been said about the mirror.
#[derive(Default)]
struct Alarm {
    is_raised: bool,
    error: Option<String>,
    keeps_deleted: bool,
}

impl Alarm {
    /// Logs a new error. Returns an event if the mirror has begun to fail or to lag, or has caught up.
    fn update(&mut self, mirror: &Mirroring) -> Option<EventKind> {
        let info = mirror.info();
        let is_new_error = info.error.is_some() && info.error != self.error;
        if is_new_error || info.keeps_deleted && !self.keeps_deleted {
            tracing::warn!("{info}");
        }
        let limit = if info.error.is_some() { FAILING_MAX } else { LAG_MAX };
        let is_raised = mirror.lag() > limit || self.is_raised && info.error.is_some();
        let was_raised = self.is_raised;
        *self = Self { is_raised, error: info.error.clone(), keeps_deleted: info.keeps_deleted };
        let problem = is_raised.then(|| info.to_string());
        (is_raised != was_raised).then_some(EventKind::MirrorChanged { problem })
    }
}

/// Has the leader update the mirror. If all nodes leave, it first waits for their last units, whose
/// records need this node's vote.
pub(super) async fn flush(api: &ApiContext, timeout: Duration) -> Result<MirrorInfo, String> {
    let directory = api.directory();
    let is_busy = |it: &DirectoryEntry| it.number::<u32>(keys::RUNNING) > Some(0);
    // Gossip and the record of a result each take a moment.
    let mut quiet_polls = 0;
    while quiet_polls < QUIET_POLLS {
        tokio::time::sleep(POLL_INTERVAL).await;
        let waits = directory.is_shutting_down() && directory.alive().iter().any(is_busy);
        quiet_polls = if waits { 0 } else { quiet_polls + 1 };
    }
    let own = api.mirror().borrow().clone();
    if let Some(mirror) = own {
        mirror.flush(directory.is_shutting_down()).await;
        return Ok(mirror.info());
    }
    let leader = api.leader_listing().ok_or("the cluster has no leader")?;
    let request = operations::flush_mirror();
    let response = api.peers().request(
        &leader.member.address,
        request.method,
        &request.path,
        Default::default(),
        timeout,
    );
    serde_json::from_slice(&response.await.map_err(|it| it.to_string())?.body)
        .map_err(|it| it.to_string())
}
