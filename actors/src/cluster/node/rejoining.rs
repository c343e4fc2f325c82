//! Asks other nodes what a returning node needs to know before it trusts or discards its folder.
//! Core's [`rejoin`] decides.
//!
//! Peers send to the newest process that announces an ID. A copy of a running node's data folder must
//! therefore be stopped before it announces itself, or it acknowledges records in the original's place.

use super::ClusterNodeError;
use super::seeds::addresses_of;
use crate::cluster::api_types::{Hello, JournalEntries};
use crate::cluster::operations;
use crate::directory::{Directory, NodeLiveness};
use bytes::Bytes;
use http::Method;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use wallaby_core::cluster::rejoin::{self, LeaderReport, NodeProcess};
use wallaby_core::cluster::{ClusterId, ClusterStatus};
use wallaby_core::ids::{NodeId, Term};
use wallaby_links::peers::Peers;

/// The timeout of each request.
const TIMEOUT: Duration = Duration::from_secs(3);

/// How long the remaining seeds are waited for, once one has answered that knows this node.
const STRAGGLERS: Duration = Duration::from_secs(1);

/// How long the others may take to show a quorum: enough to start and to elect a leader.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(15);
const QUORUM_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns how many journal entries the seeds know this node to have stored. Call it before the
/// node gossips.
///
/// # Errors
/// [`ClusterNodeError::Copied`] if a process other than `incarnation_number` answers under this node's ID.
pub(super) async fn check(
    peers: &Peers,
    seeds: &[String],
    cluster: ClusterId,
    me: NodeId,
    incarnation_number: u64,
) -> Result<u64, ClusterNodeError> {
    let responses = ask_seeds(peers, seeds, &operations::journal_length(cluster, me.0).path).await;
    let addresses: BTreeSet<&str> =
        responses.iter().filter_map(|response| response.address.as_deref()).collect();
    for address in addresses {
        let hello: Option<Hello> = get(peers, address, &operations::hello().path).await;
        if let Some(other) = hello
            && rejoin::is_copy(
                NodeProcess { node: me, incarnation_number },
                NodeProcess {
                    node: NodeId(other.id),
                    incarnation_number: other.incarnation_number,
                },
            )
        {
            return Err(ClusterNodeError::Copied { name: other.name, address: address.to_owned() });
        }
    }
    Ok(rejoin::required_entries(responses.iter().map(|response| response.entries)))
}

/// Waits until the other voters of `cluster` have a quorum without this node. Returns `false` if
/// they have none in time.
pub(super) async fn await_quorum_of_others(
    peers: &Peers,
    directory: &Directory,
    cluster: ClusterId,
    me: NodeId,
) -> bool {
    let deadline = Instant::now() + QUORUM_TIMEOUT;
    while Instant::now() < deadline {
        if rejoin::others_have_quorum(me, &ask_members(peers, directory, cluster).await) {
            return true;
        }
        tokio::time::sleep(QUORUM_POLL_INTERVAL).await;
    }
    false
}

/// Asks the live members of `cluster` who leads.
async fn ask_members(
    peers: &Peers,
    directory: &Directory,
    cluster: ClusterId,
) -> Vec<LeaderReport> {
    let mut requests: JoinSet<Option<Hello>> = JoinSet::new();
    for listing in directory.all() {
        if listing.liveness == NodeLiveness::Alive
            && listing.cluster_status() == ClusterStatus::Member(cluster)
        {
            let peers = peers.clone();
            let address = listing.member.address.clone();
            requests.spawn(async move { get(&peers, &address, &operations::hello().path).await });
        }
    }
    let responses = requests.join_all().await.into_iter().flatten();
    let report = |hello: Hello| LeaderReport {
        node: NodeId(hello.id),
        voters: hello.voters.iter().map(|voter| NodeId(voter.id)).collect(),
        leader: hello.leader.map(NodeId),
        term: Term(hello.term),
    };
    responses.filter(|hello| hello.cluster == Some(cluster.to_string())).map(report).collect()
}

/// The answers of the seeds that know this node.
async fn ask_seeds(peers: &Peers, seeds: &[String], path: &str) -> Vec<JournalEntries> {
    let look_up = |seed: String| async move {
        tokio::time::timeout(TIMEOUT, addresses_of(&seed)).await.unwrap_or_default()
    };
    let lookups: JoinSet<_> = seeds.iter().cloned().map(look_up).collect();
    let addresses: BTreeSet<String> = lookups.join_all().await.into_iter().flatten().collect();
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
