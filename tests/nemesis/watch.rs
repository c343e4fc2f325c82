//! Observes a cluster from outside during faults: each node's view of the leader and of failed
//! nodes, the running units, the records, and each process's memory.

use crate::compose::{ComposeCluster, Container, now};
use http::Method;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use wallaby::wallaby_core::record::{JournalEntry, Record};
use wallaby_actors::cluster::api_types::{Hello, NodeInfo, NodeState, RunningInfo};
use wallaby_core::encoding::FORMAT;
use wallaby_links::peers::Peers;
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

/// The request timeout. A frozen node never responds.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(400);

/// How often the containers are inspected: restarts change their addresses and process ids.
const INSPECT_INTERVAL: Duration = Duration::from_millis(700);

/// How often the nodes are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

/// Everything observed. Times are in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Default)]
pub(crate) struct Observations {
    /// Responses: time, node.
    pub(crate) responses: Vec<(u64, String)>,
    /// Each node's view of the leadership: time, observer, term, leader.
    pub(crate) leader_views: Vec<(u64, u64, u64, u64)>,
    /// Nodes reported as not alive: time, observer, node, state.
    pub(crate) suspicions: Vec<(u64, String, String, NodeState)>,
    /// Running units: time, unit.
    pub(crate) running: Vec<(u64, RunningInfo)>,
    /// Process samples: time, and the milliseconds since the previous sample on the monotonic
    /// clock.
    pub(crate) samples: Vec<(u64, u64)>,
    /// The memory of each process at each sample: time, node, process id, kibibytes.
    pub(crate) memory: Vec<(u64, String, u32, u64)>,
    /// Node names by id.
    pub(crate) names: BTreeMap<u64, String>,
    /// The voters, as last reported by the leader.
    pub(crate) voters: BTreeSet<String>,
    /// Slots of each node.
    pub(crate) slots: BTreeMap<String, u32>,
    /// The records of the study.
    pub(crate) entries: Vec<JournalEntry>,
    /// The number of records at each successful poll: time, count.
    pub(crate) counts: Vec<(u64, usize)>,
}

impl Observations {
    /// A node's name, or its id if the name is unknown.
    pub(crate) fn label(&self, node: u64) -> String {
        self.names.get(&node).cloned().unwrap_or_else(|| node.to_string())
    }

    /// The leader of the newest term.
    pub(crate) fn leader(&self) -> Option<&str> {
        let newest = self.leader_views.iter().max_by_key(|(at, _, term, _)| (*term, *at))?;
        self.names.get(&newest.3).map(String::as_str)
    }

    /// Whether the study is over.
    pub(crate) fn ended(&self) -> bool {
        self.entries.iter().rev().take(3).any(|e| matches!(e.record, Record::StudyEnded { .. }))
    }

    /// How far the host's wall clock jumped forward, in milliseconds. Record timestamps follow such
    /// a jump only after a leader change.
    pub(crate) fn clock_jump(&self) -> u64 {
        let steps = self.samples.windows(2);
        steps.map(|pair| pair[1].0.saturating_sub(pair[0].0 + pair[1].1 + 500)).sum()
    }

    /// The number of committed units.
    pub(crate) fn commits(&self) -> usize {
        let commits = |entry: &&JournalEntry| matches!(entry.record, Record::UnitCommitted(_));
        self.entries.iter().filter(commits).count()
    }
}

/// A handle to the observing thread.
pub(crate) struct Observer {
    observations: Arc<Mutex<Observations>>,
    stop: Arc<AtomicBool>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Observer {
    /// Starts observing a study.
    pub(crate) fn start(cluster: &Arc<ComposeCluster>, study: &str) -> Self {
        let observed = Arc::new(Mutex::new(Observations::default()));
        let stop = Arc::new(AtomicBool::new(false));
        let secret = Secret::read(&cluster.secret()).unwrap();
        let peers = Peers::new(Arc::new(Identity::new(&secret).unwrap()));
        let poller = Poller {
            cluster: Arc::clone(cluster),
            study: study.to_owned(),
            peers,
            observations: observed.clone(),
        };
        let ended = Arc::clone(&stop);
        let thread = std::thread::spawn(move || poller.watch(&ended));
        Self { observations: observed, stop, thread: Some(thread) }
    }

    /// The observations so far.
    pub(crate) fn observations(&self) -> MutexGuard<'_, Observations> {
        self.observations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stops the thread and returns the observations.
    pub(crate) fn finish(mut self) -> Observations {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the watch does not panic");
        }
        self.observations().clone()
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

struct Poller {
    cluster: Arc<ComposeCluster>,
    study: String,
    peers: Peers,
    observations: Arc<Mutex<Observations>>,
}

/// One node's responses in one polling round.
struct NodeReport {
    at: u64,
    observer: String,
    hello: Option<Hello>,
    nodes: Vec<NodeInfo>,
}

impl Poller {
    fn watch(&self, stop: &AtomicBool) {
        let runtime = Runtime::new().unwrap();
        let mut containers = Vec::new();
        let mut inspected_at = None::<Instant>;
        while !stop.load(Ordering::Relaxed) {
            let round = Instant::now();
            if inspected_at.is_none_or(|at| at.elapsed() > INSPECT_INTERVAL) {
                containers = self.cluster.containers();
                let last = inspected_at.replace(Instant::now());
                self.sample_memory(&containers, last.map_or(Duration::ZERO, |last| last.elapsed()));
            }
            runtime.block_on(self.round(&containers));
            std::thread::park_timeout(POLL_INTERVAL.saturating_sub(round.elapsed()));
        }
    }

    fn observations(&self) -> MutexGuard<'_, Observations> {
        self.observations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn sample_memory(&self, containers: &[Container], passed: Duration) {
        let at = now();
        let mut observed = self.observations();
        observed.samples.push((at, passed.as_millis() as u64));
        for container in containers {
            let status = std::fs::read_to_string(format!("/proc/{}/status", container.pid));
            let status = status.unwrap_or_default();
            let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
            let size = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
            if let Some(size) = size {
                observed.memory.push((at, container.node.clone(), container.pid, size));
            }
        }
    }

    async fn round(&self, containers: &[Container]) {
        let mut requests = JoinSet::new();
        for container in containers {
            let Some(api) = container.api() else { continue };
            let peers = self.peers.clone();
            let observer = container.node.clone();
            requests.spawn(async move { poll_node(peers, api, observer).await });
        }
        let reports = requests.join_all().await;
        let leader = self.record(&reports);
        let mut order: Vec<&Container> = containers.iter().collect();
        order.sort_by_key(|container| leader.as_deref() != Some(container.node.as_str()));
        for container in order {
            let Some(api) = container.api() else { continue };
            if self.follow(&api).await {
                break;
            }
        }
    }

    fn record(&self, reports: &[NodeReport]) -> Option<String> {
        let mut observed = self.observations();
        for NodeReport { at, observer, hello, nodes } in reports {
            for node in nodes {
                observed.names.insert(node.id, node.name.clone());
                observed.slots.insert(node.name.clone(), node.slots);
                if node.state != NodeState::Alive {
                    let suspicion = (*at, observer.clone(), node.name.clone(), node.state);
                    observed.suspicions.push(suspicion);
                }
            }
            let Some(Hello { id, term, leader, voters, .. }) = hello else { continue };
            observed.responses.push((*at, observer.clone()));
            observed.names.insert(*id, observer.clone());
            if *leader == Some(*id) {
                observed.voters = voters.iter().map(|voter| voter.name.clone()).collect();
            }
            // Non-voters do not know the term.
            if *term > 0
                && let Some(leader) = *leader
            {
                observed.leader_views.push((*at, *id, *term, leader));
            }
        }
        observed.leader().map(str::to_owned)
    }

    /// Fetches the study's new records and running units from one node. Returns `false` if it does
    /// not respond.
    async fn follow(&self, api: &str) -> bool {
        let known = self.observations().entries.len();
        let path = format!("/v1/studies/{}/records?from={known}&format={FORMAT}", self.study);
        let Some(records) = get(&self.peers, api, &path).await else { return false };
        let fresh = entries(&records);
        let path = format!("/v1/studies/{}/running", self.study);
        let running = get(&self.peers, api, &path).await;
        let at = now();
        let mut observed = self.observations();
        observed.entries.extend(fresh);
        let count = observed.entries.len();
        observed.counts.push((at, count));
        let Some(running) = running else { return true };
        let units: Vec<RunningInfo> = serde_json::from_slice(&running).unwrap_or_default();
        observed.running.extend(units.into_iter().map(|unit| (at, unit)));
        true
    }
}

async fn poll_node(peers: Peers, api: String, observer: String) -> NodeReport {
    let (hello, nodes) =
        tokio::join!(get(&peers, &api, "/v1/hello"), get(&peers, &api, "/v1/nodes"));
    let hello = hello.and_then(|body| serde_json::from_slice(&body).ok());
    let nodes = nodes.and_then(|body| serde_json::from_slice(&body).ok()).unwrap_or_default();
    NodeReport { at: now(), observer, hello, nodes }
}

async fn get(peers: &Peers, api: &str, path: &str) -> Option<Vec<u8>> {
    let request = peers.request(api, Method::GET, path, bytes::Bytes::new(), REQUEST_TIMEOUT);
    request.await.ok().map(|response| response.body.to_vec())
}

/// Decodes the records in a response.
fn entries(bytes: &[u8]) -> Vec<JournalEntry> {
    let records: Vec<Vec<u8>> = postcard::from_bytes(bytes).unwrap();
    records.iter().map(|record| JournalEntry::decode(record).unwrap()).collect()
}
