//! The I/O of gossip over TCP: one request on the node's port carries the sender's state, and its
//! response the receiver's. Releases without this route respond with 404, and count as silent.

use std::{sync::Arc, time::Duration};

use axum::{Json, Router, extract::State, routing::post};
use http::{Method, StatusCode};
use tokio::sync::{mpsc, oneshot};

use super::fallback::OwnState;
use crate::{peers::Peers, tls::Identity};

const PATH: &str = "/v1/gossip";
/// Enough to open a connection over a slow link.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How many requests may wait for the gossip thread.
const REQUESTS_MAX: usize = 256;

/// Another node's state, and the channel for this node's.
pub(super) type Request = (OwnState, oneshot::Sender<OwnState>);

/// Lets gossip use the nodes' TCP ports where UDP fails; see [`super::Gossip::start_with_fallback`].
pub struct TcpFallback {
    /// A pool of its own, so that its connections run on the gossip thread.
    pub(super) peers: Peers,
    pub(super) requests: mpsc::Receiver<Request>,
}

impl TcpFallback {
    /// Also returns the route that the node's port must serve.
    pub fn new(identity: Arc<Identity>) -> (TcpFallback, Router) {
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let router = Router::new().route(PATH, post(respond)).with_state(sender);
        (TcpFallback { peers: Peers::new(identity), requests }, router)
    }
}

async fn respond(
    State(requests): State<mpsc::Sender<Request>>,
    body: bytes::Bytes,
) -> Result<Json<OwnState>, StatusCode> {
    let theirs = serde_json::from_slice(&body).map_err(|_| StatusCode::BAD_REQUEST)?;
    let (reply, ours) = oneshot::channel();
    requests.try_send((theirs, reply)).map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?;
    match tokio::time::timeout(TIMEOUT, ours).await {
        Ok(Ok(ours)) => Ok(Json(ours)),
        _ => Err(StatusCode::SERVICE_UNAVAILABLE),
    }
}

/// Sends this node's state to `address`, and returns that of the node there.
pub(super) async fn exchange(peers: &Peers, address: &str, ours: &OwnState) -> Option<OwnState> {
    let body = serde_json::to_vec(ours).expect("strings and numbers have a JSON form");
    let response = peers.request(address, Method::POST, PATH, body.into(), TIMEOUT).await;
    serde_json::from_slice(&response.ok()?.body).ok()
}
