//! A cluster node's background task for logs: keeps each on two nodes, hands over all before the
//! node leaves, and removes what is left of deleted studies.
//!
//! A node copies its own logs, and its copies of those of nodes that are gone, to the leader. The
//! leader copies them to one other node. A node that leaves copies all its logs to two nodes.

use super::{LogId, LogOrigin, LogStore};
use crate::cluster::operations::{self, Request};
use crate::directory::{DirectoryEntry, NodeLiveness, keys};
use crate::executors::Executors;
use crate::supervisor::SupervisorMsg;
use ractor::ActorRef;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::block_in_place;
use wallaby_core::cluster::{Incarnation, StudyId};
use wallaby_core::ids::NodeId;
use wallaby_links::peers::Peers;

/// The interval between two passes, and so the most output that a crash leaves without a copy.
const INTERVAL: Duration = Duration::from_secs(2);
const DELETION_INTERVAL: Duration = Duration::from_secs(5);

/// For a longer log, the target is first asked how much it has.
const UNASKED_BYTES_MAX: u64 = 16 << 10;

/// The first attempts at a handover often fail because the other nodes are leaving too.
const HANDOVER_RETRY: Duration = Duration::from_millis(250);
const HANDOVERS_BEFORE_WARNING: u32 = 12;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct LogShipper {
    origin: LogOrigin,
    store: LogStore,
    peers: Peers,
    executors: Executors,
    /// The node that has the copies.
    target: Option<Incarnation>,
    /// The length of each copy there.
    shipped: BTreeMap<LogId, u64>,
    /// The version of the logs and the live nodes when the target last had everything.
    settled: Option<(u64, BTreeSet<NodeId>)>,
}

impl LogShipper {
    /// Starts the task. After a value is sent through the returned channel, it hands over all logs,
    /// and then sends [`SupervisorMsg::LogsHandedOver`]. It ends when the channel is dropped.
    pub(crate) fn start(
        origin: LogOrigin,
        peers: Peers,
        executors: Executors,
        supervisor: ActorRef<SupervisorMsg>,
    ) -> watch::Sender<bool> {
        let store = LogStore::beside(&executors.blobs);
        let mut shipper = Self {
            origin,
            store,
            peers,
            executors,
            target: None,
            shipped: BTreeMap::new(),
            settled: None,
        };
        let (sender, mut leaving) = watch::channel(false);
        tokio::spawn(async move {
            let mut interval = INTERVAL;
            let mut handovers = 0;
            let mut asked_at = Instant::now();
            while !matches!(tokio::time::timeout(interval, leaving.changed()).await, Ok(Err(_))) {
                let is_leaving = *leaving.borrow_and_update();
                if is_leaving {
                    interval = HANDOVER_RETRY;
                    handovers += 1;
                } else if asked_at.elapsed() + INTERVAL > DELETION_INTERVAL {
                    asked_at = Instant::now();
                    shipper.remove_deleted_studies(&supervisor).await;
                }
                match shipper.ship_to_any(is_leaving).await {
                    Ok(()) if is_leaving => drop(supervisor.cast(SupervisorMsg::LogsHandedOver)),
                    Ok(()) => {}
                    Err(error) if handovers == HANDOVERS_BEFORE_WARNING => {
                        tracing::warn!(error, "this node stays until another can store its logs");
                    }
                    Err(error) => tracing::debug!(error, "the logs could not be copied"),
                }
            }
        });
        sender
    }

    /// Tries the leader first, which is the archive or writes the mirror, and then the current target.
    /// A node that leaves also tries for a second copy, to replace its own.
    /// Succeeds if there is no candidate, as when the whole cluster shuts down.
    async fn ship_to_any(&mut self, with_copies: bool) -> Result<(), String> {
        let mut candidates = self.executors.directory.all();
        candidates.retain(|entry| {
            entry.liveness == NodeLiveness::Alive
                && entry.id().is_some_and(|id| id != self.origin.node)
                && entry.value(keys::STANDING) != Some("draining")
        });
        let leader = self.executors.directory.leader();
        candidates.sort_by_key(|entry| {
            (
                entry.id() != leader.as_ref().and_then(DirectoryEntry::id),
                Some(entry.incarnation()) != self.target,
                !entry.votes(),
            )
        });
        let writes_mirror = |it: &DirectoryEntry| {
            it.value(keys::MIRROR).is_some() && it.id() != Some(self.origin.node)
        };
        let lacks_logs =
            |it: &DirectoryEntry| candidates.is_empty() || with_copies && it.is_draining();
        if let Some(leader) = leader.filter(|it| writes_mirror(it) && lacks_logs(it)) {
            // It is leaving too, and may have gone.
            let _ = self.ship_to(&leader, false).await;
        }
        let wanted = if with_copies { 2 } else { 1 };
        let (mut copies, mut failure) = (0, None);
        for candidate in candidates {
            match self.ship_to(&candidate, with_copies).await {
                Ok(()) => copies += 1,
                Err(error) => failure = Some(error),
            }
            if copies == wanted {
                break;
            }
        }
        failure.filter(|_| copies == 0).map_or(Ok(()), Err)
    }

    async fn ship_to(&mut self, target: &DirectoryEntry, with_copies: bool) -> Result<(), String> {
        if self.target.replace(target.incarnation()) != self.target {
            (self.shipped, self.settled) = Default::default();
        }
        let directory = &self.executors.directory;
        let alive: BTreeSet<NodeId> =
            directory.alive().iter().filter_map(DirectoryEntry::id).collect();
        let mut state =
            self.store.version(directory.by_id(self.origin.node)).map(|it| (it, alive.clone()));
        if !with_copies && state.is_some() && state == self.settled {
            return Ok(());
        }
        for (log, length) in
            block_in_place(|| self.store.all(|it| with_copies || !alive.contains(&it.node)))
        {
            let mut shipped = self.shipped.get(&log).copied();
            while shipped.is_none_or(|shipped| shipped < length) {
                let offset = shipped.unwrap_or(0);
                let asks = shipped.is_none() && length > UNASKED_BYTES_MAX;
                let bytes = match block_in_place(|| self.store.read(&log, offset)) {
                    Ok(_) if asks => Vec::new(),
                    Ok(bytes) => bytes,
                    Err(error) if with_copies && error.kind() != ErrorKind::NotFound => {
                        return Err(format!("the log of {} of {}: {error}", log.trial, log.study));
                    }
                    // It was deleted meanwhile, or is tried again in the next pass.
                    Err(_) => break,
                };
                if bytes.is_empty() && shipped.is_some() {
                    break;
                }
                let origin = log.origin.as_ref().unwrap_or(&self.origin);
                let mut request = operations::append_log_copy(log.study.0, log.trial.0, origin)
                    .query("after", offset);
                request.body = bytes.into();
                // A trial that was too short to be seen running may still print.
                state = None;
                shipped = Some(self.call(&target.member.address, request).await?);
                self.shipped.extend(shipped.map(|shipped| (log.clone(), shipped)));
            }
        }
        self.settled = state;
        Ok(())
    }

    /// Asks the leader, so a node that was down at the deletion catches up too.
    async fn remove_deleted_studies(&mut self, supervisor: &ActorRef<SupervisorMsg>) {
        let mut local: BTreeSet<StudyId> = self.executors.studies();
        local.extend(block_in_place(|| self.store.studies()));
        let leader = self.executors.directory.leader().filter(|_| !local.is_empty());
        let Some(leader) = leader else { return };
        let ids: Vec<u32> = local.iter().map(|study| study.0).collect();
        let deleted = self.call(&leader.member.address, operations::deleted_studies(&ids)).await;
        for study in deleted.unwrap_or_default().into_iter().map(StudyId) {
            let _ = supervisor.cast(SupervisorMsg::StudyDeleted(study));
            self.shipped.retain(|log, _| log.study != study);
            block_in_place(|| {
                self.executors.forget(study);
                // A failed removal is retried in the next pass.
                let _ = self.store.remove(study);
            });
        }
    }

    async fn call<T: DeserializeOwned>(
        &self,
        address: &str,
        request: Request<axum::Json<T>>,
    ) -> Result<T, String> {
        let response = self.peers.request(
            address,
            request.method,
            &request.path,
            request.body,
            REQUEST_TIMEOUT,
        );
        let response = response.await.map_err(|error| error.to_string())?;
        let rejected = |_| format!("{address}: {}", String::from_utf8_lossy(&response.body));
        serde_json::from_slice(&response.body).map_err(rejected)
    }
}
