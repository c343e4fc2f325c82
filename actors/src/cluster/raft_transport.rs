//! Carries Raft RPCs to other members: HTTP over mutual TLS, with addresses from gossip.

use super::operations;
use crate::directory::Directory;
use http::Method;
use std::time::Duration;
use wallaby_core::ids::NodeId;
use wallaby_journal::{BoxFuture, Call, Transport, TransportError};
use wallaby_links::peers::{LinkError, Peers};

/// The journal's HTTP transport.
pub(crate) struct RaftTransport {
    pub(crate) peers: Peers,
    pub(crate) directory: Directory,
}

/// The last path segment of an RPC's endpoint.
pub(crate) fn call_name(call: Call) -> &'static str {
    match call {
        Call::Append => "append",
        Call::Vote => "vote",
        Call::PreVote => "prevote",
        Call::Abdicate => "abdicate",
        Call::Snapshot => "snapshot",
        Call::Heartbeat => "beat",
    }
}

/// The RPC with this name.
pub(crate) fn named_call(name: &str) -> Option<Call> {
    Call::ALL.into_iter().find(|call| call_name(*call) == name)
}

impl Transport for RaftTransport {
    fn send(
        &self,
        to: NodeId,
        call: Call,
        body: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        let peers = self.peers.clone();
        let entry = self.directory.by_id(to);
        let cluster = self.directory.cluster();
        // A voter that others cannot reach could win an election through its outgoing connections.
        let is_withheld =
            matches!(call, Call::PreVote | Call::Vote) && self.directory.yields_lead();
        Box::pin(async move {
            if is_withheld {
                let why = "this node does not stand for election".to_owned();
                return Err(TransportError::Unreachable(why));
            }
            let Some(entry) = entry else {
                return Err(TransportError::Unreachable(format!("{to} has no known address")));
            };
            // Name the recipient, so that another node that has reused the address rejects the
            // call.
            let cluster = cluster.unwrap_or_default();
            let path = operations::raft_call(call_name(call))
                .query("to", to.0)
                .query("cluster", cluster)
                .path;
            let address = &entry.member.address;
            let response = peers.request(address, Method::POST, &path, body.into(), timeout).await;
            match response {
                Ok(response) => Ok(response.body.to_vec()),
                Err(LinkError::TimedOut { .. }) => Err(TransportError::TimedOut),
                Err(error @ LinkError::Rejected { .. }) => {
                    Err(TransportError::Rejected(error.to_string()))
                }
                Err(error) => Err(TransportError::Unreachable(error.to_string())),
            }
        })
    }
}
