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

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How long a seed must refuse connections to count as vacant. A restarting node is back sooner.
const VACANT_AFTER: Duration = Duration::from_secs(5);

/// How long a new cluster waits for most of its seeds, which may be rebooting with an earlier one.
const REBOOT_TIME: Duration = Duration::from_secs(60);

/// What is known of a seed.
#[derive(Debug, Clone, PartialEq, Eq)]
enum SeedStatus {
    /// Unknown: it may be partitioned.
    Silent,
    /// Since this time no node has been listening there, except for this one if the flag is set.
    Vacant(Instant, bool),
    /// A node of this name runs there.
    Runs(String),
    /// It belongs to another cluster, or speaks another protocol.
    Foreign,
}

/// The context for probing seeds.
#[derive(Clone)]
pub(super) struct SeedProber {
    pub(super) me: NodeId,
    pub(super) peers: Peers,
    pub(super) directory: Directory,
    /// Whether the node has belonged to a cluster before.
    pub(super) was_member: bool,
    /// The channel for fatal errors.
    pub(super) fail: mpsc::Sender<ClusterNodeError>,
}

/// The status of the seeds other than this node. Each is probed until it responds.
#[derive(Debug, Clone)]
pub(super) struct Seeds(Arc<Mutex<BTreeMap<String, SeedStatus>>>);

impl Seeds {
    /// Starts probing all seeds except this node's address, `own`. A new node fails if one of them
    /// has another secret or protocol, because retrying would not help.
    pub(super) fn probe_all(prober: &SeedProber, own: &str, seeds: &[String]) -> Self {
        let others = seeds.iter().filter(|seed| *seed != own);
        let others: BTreeMap<String, SeedStatus> =
            others.map(|seed| (seed.clone(), SeedStatus::Silent)).collect();
        let addresses: Vec<String> = others.keys().cloned().collect();
        let seeds = Self(Arc::new(Mutex::new(others)));
        for seed in addresses {
            tokio::spawn(seeds.clone().probe_until_resolved(prober.clone(), seed));
        }
        seeds
    }

    /// Whether every seed is resolved: no node of this cluster runs there, or its node is known by
    /// gossip.
    pub(super) fn are_known(&self, directory: &Directory) -> bool {
        let everybody = directory.all_clusters();
        let seeds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seeds.values().all(|seed| match seed {
            SeedStatus::Silent => false,
            SeedStatus::Vacant(since, _) => since.elapsed() >= VACANT_AFTER,
            SeedStatus::Runs(name) => everybody.iter().any(|listing| listing.member.name == *name),
            SeedStatus::Foreign => true,
        })
    }

    /// Why this node must not bootstrap a cluster yet: its absent seeds may have one. `count` is the
    /// number of seeds, with this node's own address.
    pub(super) fn objection(
        &self,
        count: usize,
        uptime: Duration,
        directory: &Directory,
    ) -> Option<String> {
        let alive = directory.live_addresses();
        let seeds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_absent = |(seed, status): &(&String, &SeedStatus)| {
            matches!(status, SeedStatus::Silent | SeedStatus::Vacant(_, false))
                && !alive.contains(seed)
        };
        let absent: Vec<&str> =
            seeds.iter().filter(is_absent).map(|(seed, _)| seed.as_str()).collect();
        let until = match absent.len() {
            0 => return None,
            all if all == count => {
                "once a seed runs; to start it here, add this node to cluster.seeds"
            }
            most if 2 * most >= count && uptime < REBOOT_TIME => {
                "once most seeds run, or after a minute"
            }
            _ => return None,
        };
        Some(format!(
            "waiting for {}, which may have the cluster already: a new one starts {until}",
            absent.join(", ")
        ))
    }

    fn set_status(&self, address: &str, seed: SeedStatus) {
        let mut seeds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = seeds.get(address);
        if !matches!((known, &seed), (Some(SeedStatus::Vacant(_, was)), SeedStatus::Vacant(_, is)) if was == is)
        {
            seeds.insert(address.to_owned(), seed);
        }
    }

    /// Whether any seed has accepted this node.
    fn any_accepted(&self) -> bool {
        let seeds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seeds.values().any(|seed| matches!(seed, SeedStatus::Runs(_)))
    }

    /// Probes one seed until it responds.
    async fn probe_until_resolved(self, prober: SeedProber, seed: String) {
        let mut backoff = Backoff::constant(RETRY_INTERVAL);
        // Only a node without a cluster needs more than the first answer.
        while !prober.fail.is_closed()
            && (backoff.retries() == 0 || prober.directory.cluster().is_none())
        {
            match prober.probe(&seed).await {
                Ok(found @ SeedStatus::Runs(_)) => return self.set_status(&seed, found),
                Ok(found) => self.set_status(&seed, found),
                Err(rejection) => {
                    // Others may answer meanwhile.
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    if prober.was_member || self.any_accepted() {
                        tracing::warn!(seed, "a seed is not a node of this cluster: {rejection}");
                        return self.set_status(&seed, SeedStatus::Foreign);
                    }
                    // If the channel is closed, the node has already stopped.
                    let _ = prober.fail.send(ClusterNodeError::Rejected(rejection)).await;
                    return;
                }
            }
            // The seed is not up yet.
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }
}

impl SeedProber {
    /// Probes every address of a seed. Returns the error of one that rejects this node, if no other
    /// one responds.
    async fn probe(&self, seed: &str) -> Result<SeedStatus, String> {
        let mut rejection = None;
        let mut silent = false;
        let mut is_own = seed.ends_with(":0");
        let addresses = addresses_of(seed).await;
        let path = operations::hello().path;
        for address in &addresses {
            match self
                .peers
                .request(address, Method::GET, &path, Default::default(), PROBE_TIMEOUT)
                .await
            {
                Ok(response) => match serde_json::from_slice::<Hello>(&response.body) {
                    Ok(hello) if hello.id == self.me.0 => is_own = true,
                    parsed => {
                        return Ok(SeedStatus::Runs(
                            parsed.map(|hello| hello.name).unwrap_or_default(),
                        ));
                    }
                },
                Err(error @ (LinkError::OtherSecret { .. } | LinkError::OtherProtocol { .. })) => {
                    rejection = Some(error.to_string());
                }
                Err(LinkError::Unreachable { source, .. })
                    if source.kind() == ErrorKind::ConnectionRefused => {}
                Err(_) => silent = true,
            }
        }
        match rejection {
            Some(rejection) => Err(rejection),
            None if silent || addresses.is_empty() => Ok(SeedStatus::Silent),
            None => Ok(SeedStatus::Vacant(Instant::now(), is_own)),
        }
    }
}

/// All current addresses of a name. A container service's name resolves to every container.
pub(super) async fn addresses_of(seed: &str) -> Vec<String> {
    let found = tokio::net::lookup_host(seed).await;
    found.map_or_else(|_| Vec::new(), |all| all.map(|address| address.to_string()).collect())
}
