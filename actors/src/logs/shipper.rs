//! A cluster node's background task for logs: copies new output to one other node, hands over all
//! logs before the node leaves, and removes what is left of deleted studies.

use super::{LogId, LogOrigin, LogStore};
use crate::cluster::operations::{self, Body, Request};
use crate::directory::{DirectoryEntry, NodeLiveness, keys, protocols_of};
use crate::executors::Executors;
use crate::supervisor::SupervisorMsg;
use bytes::Bytes;
use ractor::ActorRef;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::block_in_place;
use wallaby_core::cluster::StudyId;
use wallaby_core::compat::Feature;
use wallaby_core::ids::NodeId;
use wallaby_links::peers::Peers;

/// The interval between two passes, and so the most output that a crash leaves without a copy.
const INTERVAL: Duration = Duration::from_secs(5);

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
    target: Option<NodeId>,
    /// The length of each copy there.
    shipped: BTreeMap<LogId, u64>,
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
        let mut shipper =
            Self { origin, store, peers, executors, target: None, shipped: BTreeMap::new() };
        let (sender, mut leaving) = watch::channel(false);
        tokio::spawn(async move {
            let mut interval = INTERVAL;
            let mut handovers = 0;
            while !matches!(tokio::time::timeout(interval, leaving.changed()).await, Ok(Err(_))) {
                let is_leaving = *leaving.borrow_and_update();
                if is_leaving {
                    interval = HANDOVER_RETRY;
                    handovers += 1;
                } else {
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

    /// Tries the current target first, then the leader, which is the archive if there is one.
    /// Succeeds if there is no candidate, as when the whole cluster shuts down.
    async fn ship_to_any(&mut self, with_copies: bool) -> Result<(), String> {
        let mut candidates = self.executors.directory.all();
        candidates.retain(|entry| {
            entry.liveness == NodeLiveness::Alive
                && entry.id().is_some_and(|id| id != self.origin.node)
                && entry.value(keys::STANDING) != Some("draining")
                && protocols_of(&entry.member)
                    .is_some_and(|range| range.newest >= Feature::LogCopies.protocol())
        });
        candidates.sort_by_key(|entry| {
            (entry.id() != self.target, entry.value(keys::ROLE) != Some("leader"))
        });
        let mut outcome = Ok(());
        for candidate in candidates {
            outcome = self.ship_to(&candidate, with_copies).await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    async fn ship_to(&mut self, target: &DirectoryEntry, with_copies: bool) -> Result<(), String> {
        if std::mem::replace(&mut self.target, target.id()) != target.id() {
            self.shipped.clear();
        }
        for (log, length) in block_in_place(|| self.logs(with_copies)) {
            let mut shipped = self.shipped.get(&log).copied();
            while shipped.is_none_or(|shipped| shipped < length) {
                let offset = shipped.unwrap_or(0);
                let bytes = match block_in_place(|| self.store.read(&log, offset)) {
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
                request.body = Body::Bytes(bytes.into());
                shipped = Some(self.call(&target.member.address, request).await?);
                self.shipped.extend(shipped.map(|shipped| (log.clone(), shipped)));
            }
        }
        Ok(())
    }

    /// The logs to ship, with their lengths.
    fn logs(&self, with_copies: bool) -> Vec<(LogId, u64)> {
        let mut logs = Vec::new();
        for study in self.store.studies() {
            logs.extend(self.store.list(study, None));
            for origin in if with_copies { self.store.origins(study) } else { Vec::new() } {
                logs.extend(self.store.list(study, Some(&origin)));
            }
        }
        let with_length = |log| self.store.length(&log).map(|length| (log, length));
        logs.into_iter().filter_map(with_length).collect()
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
        request: Request<'_, axum::Json<T>>,
    ) -> Result<T, String> {
        let body = match request.body {
            Body::Bytes(bytes) => bytes,
            Body::Versioned(_) => Bytes::new(),
        };
        let response =
            self.peers.request(address, request.method, &request.path, body, REQUEST_TIMEOUT);
        let response = response.await.map_err(|error| error.to_string())?;
        let rejected = |_| format!("{address}: {}", String::from_utf8_lossy(&response.body));
        serde_json::from_slice(&response.body).map_err(rejected)
    }
}
