//! Probes the seeds over HTTP to learn whether they accept this node. Gossip would only ignore it
//! silently.

use super::ClusterNodeError;
use crate::cluster::api_types::Hello;
use crate::cluster::operations;
use crate::directory::Directory;
use http::Method;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use wallaby_core::ids::NodeId;
use wallaby_links::peers::{LinkError, Peers};
use wallaby_util::backoff::Backoff;

const ANSWER: Duration = Duration::from_secs(3);

const AGAIN: Duration = Duration::from_secs(1);

/// How long a seed must refuse connections to count as vacant. A restarting node is back sooner.
const EMPTY: Duration = Duration::from_secs(5);

/// What is known of a seed.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Seed {
    /// Unknown: it may be partitioned.
    Silent,
    /// Since this time no node has been listening there, except possibly this one.
    Empty(Instant),
    /// A node of this name runs there.
    Runs(String),
    /// It belongs to another cluster, or speaks another protocol.
    Stranger,
}

/// The context for probing seeds.
#[derive(Clone)]
pub(super) struct Asker {
    pub(super) me: NodeId,
    pub(super) peers: Peers,
    /// Whether the node has belonged to a cluster before.
    pub(super) belongs: bool,
    /// The channel for fatal errors.
    pub(super) fail: mpsc::Sender<ClusterNodeError>,
}

/// The status of the seeds other than this node. Each is probed until it responds.
#[derive(Debug, Clone)]
pub(super) struct Seeds(Arc<Mutex<BTreeMap<String, Seed>>>);

impl Seeds {
    /// Starts probing all seeds except this node's address, `own`. A new node fails if one of them
    /// has another secret or protocol, because retrying would not help.
    pub(super) fn ask(asker: &Asker, own: &str, seeds: &[String]) -> Self {
        let others = seeds.iter().filter(|seed| *seed != own);
        let others: BTreeMap<String, Seed> =
            others.map(|seed| (seed.clone(), Seed::Silent)).collect();
        let addresses: Vec<String> = others.keys().cloned().collect();
        let seeds = Self(Arc::new(Mutex::new(others)));
        for seed in addresses {
            tokio::spawn(seeds.clone().ask_one(asker.clone(), seed));
        }
        seeds
    }

    /// Whether every seed is resolved: no node of this cluster runs there, or its node is known by
    /// gossip.
    pub(super) fn are_known(&self, directory: &Directory) -> bool {
        let everybody = directory.everybody();
        let seeds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seeds.values().all(|seed| match seed {
            Seed::Silent => false,
            Seed::Empty(since) => since.elapsed() >= EMPTY,
            Seed::Runs(name) => everybody.iter().any(|listing| listing.member.name == *name),
            Seed::Stranger => true,
        })
    }

    fn note(&self, address: &str, seed: Seed) {
        let mut seeds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = seeds.get(address);
        if !matches!((known, &seed), (Some(Seed::Empty(_)), Seed::Empty(_))) {
            seeds.insert(address.to_owned(), seed);
        }
    }

    /// Whether any seed has accepted this node.
    fn have_answered(&self) -> bool {
        let seeds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seeds.values().any(|seed| matches!(seed, Seed::Runs(_)))
    }

    /// Probes one seed until it responds.
    async fn ask_one(self, asker: Asker, seed: String) {
        let mut backoff = Backoff::constant(AGAIN);
        while !asker.fail.is_closed() {
            match asker.look_at(&seed).await {
                Ok(found @ Seed::Runs(_)) => return self.note(&seed, found),
                Ok(found) => self.note(&seed, found),
                Err(refusal) => {
                    // Others may answer meanwhile.
                    tokio::time::sleep(AGAIN).await;
                    if asker.belongs || self.have_answered() {
                        tracing::warn!(seed, "a seed is not a node of this cluster: {refusal}");
                        return self.note(&seed, Seed::Stranger);
                    }
                    // If the channel is closed, the node has already stopped.
                    let _ = asker.fail.send(ClusterNodeError::Refused(refusal)).await;
                    return;
                }
            }
            // The seed is not up yet.
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }
}

impl Asker {
    /// Probes every address of a seed. Returns the error of one that rejects this node, if no other
    /// one responds.
    async fn look_at(&self, seed: &str) -> Result<Seed, String> {
        let mut refusal = None;
        let mut silent = false;
        let addresses = addresses_of(seed).await;
        let path = operations::hello().path;
        for address in &addresses {
            match self.peers.request(address, Method::GET, &path, Default::default(), ANSWER).await
            {
                Ok(answer) => match serde_json::from_slice::<Hello>(&answer.body) {
                    Ok(hello) if hello.id == self.me.0 => {}
                    told => {
                        return Ok(Seed::Runs(told.map(|hello| hello.name).unwrap_or_default()));
                    }
                },
                Err(error @ (LinkError::OtherSecret { .. } | LinkError::OtherProtocol { .. })) => {
                    refusal = Some(error.to_string());
                }
                Err(LinkError::Unreachable { source, .. })
                    if source.kind() == ErrorKind::ConnectionRefused => {}
                Err(_) => silent = true,
            }
        }
        match refusal {
            Some(refusal) => Err(refusal),
            None if silent || addresses.is_empty() => Ok(Seed::Silent),
            None => Ok(Seed::Empty(Instant::now())),
        }
    }
}

/// All current addresses of a name. A container service's name resolves to every container.
pub(super) async fn addresses_of(seed: &str) -> Vec<String> {
    let found = tokio::net::lookup_host(seed).await;
    found.map_or_else(|_| Vec::new(), |all| all.map(|address| address.to_string()).collect())
}
