//! Checks that a returning node makes with its seeds, before it gossips or opens its journal.
//!
//! Peers send to the newest process that announces an ID. A copy of a running node's data folder must
//! therefore be stopped before it announces itself, or it acknowledges records in the original's place.

use super::ClusterNodeError;
use super::seeds::addresses_of;
use crate::cluster::api_types::{Hello, JournalEntries};
use crate::cluster::operations;
use bytes::Bytes;
use http::Method;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use wallaby_core::cluster::ClusterId;
use wallaby_core::ids::NodeId;
use wallaby_links::peers::Peers;

/// The timeout of each request.
const TIMEOUT: Duration = Duration::from_secs(3);

/// How long the remaining seeds are waited for, once one has answered that knows this node.
const STRAGGLERS: Duration = Duration::from_secs(1);

/// Returns how many journal entries the seeds know this node to have stored.
///
/// # Errors
/// [`ClusterNodeError::Copied`] if a process other than `boot` answers under this node's ID.
pub(super) async fn check(
    peers: &Peers,
    seeds: &[String],
    cluster: ClusterId,
    me: NodeId,
    boot: u64,
) -> Result<u64, ClusterNodeError> {
    let responses = ask_seeds(peers, seeds, &operations::journal_length(cluster, me.0).path).await;
    let addresses: BTreeSet<&str> =
        responses.iter().filter_map(|response| response.address.as_deref()).collect();
    for address in addresses {
        let hello: Option<Hello> = get(peers, address, &operations::hello().path).await;
        if let Some(other) = hello.filter(|hello| hello.id == me.0 && hello.boot != boot) {
            return Err(ClusterNodeError::Copied { name: other.name, address: address.to_owned() });
        }
    }
    Ok(responses.iter().filter_map(|response| response.entries).max().unwrap_or_default())
}

/// The answers of the seeds that know this node.
async fn ask_seeds(peers: &Peers, seeds: &[String], path: &str) -> Vec<JournalEntries> {
    let mut addresses = BTreeSet::new();
    for seed in seeds {
        addresses.extend(addresses_of(seed).await);
    }
    let mut requests: JoinSet<Option<JournalEntries>> = JoinSet::new();
    for address in addresses {
        let peers = peers.clone();
        let path = path.to_owned();
        requests.spawn(async move { get(&peers, &address, &path).await });
    }
    let start = Instant::now();
    let mut responses = Vec::new();
    loop {
        let deadline = start + if responses.is_empty() { TIMEOUT } else { STRAGGLERS };
        let Ok(Some(response)) = timeout_at(deadline, requests.join_next()).await else {
            return responses;
        };
        let response = response.ok().flatten();
        responses.extend(
            response.filter(|response| response.entries.is_some() || response.address.is_some()),
        );
    }
}

async fn get<T: DeserializeOwned>(peers: &Peers, address: &str, path: &str) -> Option<T> {
    let response = peers.request(address, Method::GET, path, Bytes::new(), TIMEOUT).await.ok()?;
    serde_json::from_slice(&response.body).ok()
}
