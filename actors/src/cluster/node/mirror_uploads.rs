//! The leader's orders to upload a blob to the mirror. If one fails, the leader fetches the blob and uploads it
//! itself.

use crate::cluster::api::ApiContext;
use crate::cluster::operations::{self, Request};
use crate::directory::keys;
use crate::mirror::Delegated;
use axum::Json;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use wallaby_core::cluster::NodeLiveness;
use wallaby_core::ids::{Digest, NodeId};
use wallaby_links::peers::LinkError;
use wallaby_mirror::{Layout, Mirror, UploadOrder};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// An upload ends by the timeouts of the node's own requests, or with the node's liveness.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(86_400);

/// How long a node that has failed gets no orders.
const BACKOFF: Duration = Duration::from_secs(300);

/// Gives the orders.
#[derive(Clone)]
pub(super) struct Delegator {
    api: ApiContext,
    runtime: Handle,
    failed_at: Arc<Mutex<BTreeMap<NodeId, Instant>>>,
}

impl Delegator {
    /// Call it within a runtime.
    pub(super) fn new(api: ApiContext) -> Self {
        Self { api, runtime: Handle::current(), failed_at: Arc::default() }
    }

    /// Orders the upload from the first of the holders that can. Blocks.
    pub(super) fn order(
        &self,
        blob: Digest,
        holders: &[NodeId],
        mirror: &mut Mirror,
    ) -> Option<Box<dyn Delegated>> {
        let (node, layout) =
            holders.iter().filter(|node| self.takes_orders(**node)).find_map(|node| {
                let layout = self.ask(*node, operations::cut_blob(blob));
                Some((*node, self.runtime.block_on(layout)?))
            })?;
        let order = mirror.delegate(&layout);
        let (delegator, sent, (sender, outcome)) = (self.clone(), order.clone(), mpsc::channel());
        let upload = async move {
            sender.send(delegator.ask(node, operations::mirror_blob(blob, &sent)).await)
        };
        let task = self.runtime.spawn(upload).abort_handle();
        Some(Box::new(Order { blob, layout, order, outcome, task }))
    }

    fn takes_orders(&self, node: NodeId) -> bool {
        let failed_at = self.failed_at.lock().unwrap_or_else(PoisonError::into_inner);
        let listing = self.api.directory().by_id(node);
        failed_at.get(&node).is_none_or(|at| at.elapsed() >= BACKOFF)
            && listing.is_some_and(|it| {
                it.liveness == NodeLiveness::Alive && it.value(keys::MIRROR).is_some()
            })
    }

    /// `None` if the node lacks the blob, fails, or is lost meanwhile.
    async fn ask(&self, node: NodeId, request: Request<Json<Option<Layout>>>) -> Option<Layout> {
        let listing = self.api.directory().by_id(node)?;
        let Request { method, path, body, .. } = request;
        let response =
            self.api.peers().request(&listing.member.address, method, &path, body, REQUEST_TIMEOUT);
        let is_lost = async {
            while self
                .api
                .directory()
                .by_id(node)
                .is_some_and(|it| it.liveness != NodeLiveness::Left)
            {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let response = tokio::select! {
            response = response => response,
            () = is_lost => return None,
        };
        if let Err(LinkError::Rejected { message, .. }) = &response {
            let mut failed_at = self.failed_at.lock().unwrap_or_else(PoisonError::into_inner);
            if failed_at.insert(node, Instant::now()).is_none_or(|at| at.elapsed() >= BACKOFF) {
                let name = &listing.member.name;
                tracing::warn!(
                    "cluster.mirror: {name} cannot upload, so its blobs pass through this node: {message}"
                );
            }
        }
        serde_json::from_slice(&response.ok()?.body).ok()?
    }
}

struct Order {
    blob: Digest,
    layout: Layout,
    order: UploadOrder,
    outcome: mpsc::Receiver<Option<Layout>>,
    task: AbortHandle,
}

impl Delegated for Order {
    fn bytes(&self) -> u64 {
        self.layout.bytes()
    }

    fn poll(&mut self, mirror: &mut Mirror) -> Option<bool> {
        match self.outcome.recv_timeout(POLL_INTERVAL) {
            Err(mpsc::RecvTimeoutError::Timeout) => None,
            outcome => Some(
                outcome.ok().flatten().as_ref() == Some(&self.layout)
                    && mirror.add_delegated(self.blob, &self.layout, &self.order),
            ),
        }
    }
}

impl Drop for Order {
    fn drop(&mut self) {
        self.task.abort();
    }
}
