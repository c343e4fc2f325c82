//! Observes a cluster from outside during faults: each node's view of the leader and of failed
//! nodes, the running units, the records, and each process's memory.

use crate::stand::{Container, Stand, now};
use http::Method;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use wallaby::wallaby_core::record::{Entry, Record};
use wallaby_actors::cluster::api_types::{Hello, NodeInfo, NodeState, RunningInfo};
use wallaby_core::record::FORMAT;
use wallaby_links::peers::Peers;
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

/// The request timeout. A frozen node never responds.
const ANSWER: Duration = Duration::from_millis(400);

/// How often the containers are inspected: restarts change their addresses and process ids.
const LOOK_UP: Duration = Duration::from_millis(700);

/// How often the nodes are polled.
const ROUND: Duration = Duration::from_millis(150);

/// Everything observed. Times are in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Default)]
pub(crate) struct Seen {
    /// Responses: time, node.
    pub(crate) answers: Vec<(u64, String)>,
    /// Each node's view of the leadership: time, observer, term, leader.
    pub(crate) leads: Vec<(u64, u64, u64, u64)>,
    /// Nodes reported as not alive: time, observer, node, state.
    pub(crate) troubles: Vec<(u64, String, String, NodeState)>,
    /// Running units: time, unit.
    pub(crate) running: Vec<(u64, RunningInfo)>,
    /// Process samples: time, and the milliseconds since the previous sample on the monotonic
    /// clock.
    pub(crate) looks: Vec<(u64, u64)>,
    /// The memory of each process at each sample: time, node, process id, kibibytes.
    pub(crate) memory: Vec<(u64, String, u32, u64)>,
    /// Node names by id.
    pub(crate) names: BTreeMap<u64, String>,
    /// The voters, as last reported by the leader.
    pub(crate) voters: BTreeSet<String>,
    /// Slots of each node.
    pub(crate) slots: BTreeMap<String, u32>,
    /// The records of the study.
    pub(crate) entries: Vec<Entry>,
    /// The number of records at each successful poll: time, count.
    pub(crate) counts: Vec<(u64, usize)>,
}

impl Seen {
    /// A node's name, or its id if the name is unknown.
    pub(crate) fn label(&self, node: u64) -> String {
        self.names.get(&node).cloned().unwrap_or_else(|| node.to_string())
    }

    /// The leader of the newest term.
    pub(crate) fn leader(&self) -> Option<&str> {
        let newest = self.leads.iter().max_by_key(|(at, _, term, _)| (*term, *at))?;
        self.names.get(&newest.3).map(String::as_str)
    }

    /// Whether the study is over.
    pub(crate) fn ended(&self) -> bool {
        self.entries.iter().rev().take(3).any(|e| matches!(e.record, Record::StudyEnded { .. }))
    }

    /// How far the host's wall clock jumped forward, in milliseconds. Record timestamps follow such
    /// a jump only after a leader change.
    pub(crate) fn jumped(&self) -> u64 {
        let steps = self.looks.windows(2);
        steps.map(|pair| pair[1].0.saturating_sub(pair[0].0 + pair[1].1 + 500)).sum()
    }

    /// The number of committed units.
    pub(crate) fn commits(&self) -> usize {
        let commits = |entry: &&Entry| matches!(entry.record, Record::UnitCommitted(_));
        self.entries.iter().filter(commits).count()
    }
}

/// A handle to the observing thread.
pub(crate) struct Watch {
    seen: Arc<Mutex<Seen>>,
    over: Arc<AtomicBool>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Watch {
    /// Starts observing a study.
    pub(crate) fn start(stand: &Arc<Stand>, study: &str) -> Self {
        let seen = Arc::new(Mutex::new(Seen::default()));
        let over = Arc::new(AtomicBool::new(false));
        let secret = Secret::read(&stand.secret()).unwrap();
        let peers = Peers::new(Arc::new(Identity::new(&secret).unwrap()));
        let eye =
            Eye { stand: Arc::clone(stand), study: study.to_owned(), peers, seen: seen.clone() };
        let ended = Arc::clone(&over);
        let thread = std::thread::spawn(move || eye.watch(&ended));
        Self { seen, over, thread: Some(thread) }
    }

    /// The observations so far.
    pub(crate) fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stops the thread and returns the observations.
    pub(crate) fn end(mut self) -> Seen {
        self.over.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the watch does not panic");
        }
        self.seen().clone()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

struct Eye {
    stand: Arc<Stand>,
    study: String,
    peers: Peers,
    seen: Arc<Mutex<Seen>>,
}

/// One node's responses in one polling round.
struct Told {
    at: u64,
    witness: String,
    hello: Option<Hello>,
    nodes: Vec<NodeInfo>,
}

impl Eye {
    fn watch(&self, over: &AtomicBool) {
        let runtime = Runtime::new().unwrap();
        let mut containers = Vec::new();
        let mut looked = None::<Instant>;
        while !over.load(Ordering::Relaxed) {
            let round = Instant::now();
            if looked.is_none_or(|at| at.elapsed() > LOOK_UP) {
                containers = self.stand.containers();
                let last = looked.replace(Instant::now());
                self.note_memory(&containers, last.map_or(Duration::ZERO, |last| last.elapsed()));
            }
            runtime.block_on(self.round(&containers));
            std::thread::park_timeout(ROUND.saturating_sub(round.elapsed()));
        }
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note_memory(&self, containers: &[Container], passed: Duration) {
        let at = now();
        let mut seen = self.seen();
        seen.looks.push((at, passed.as_millis() as u64));
        for it in containers {
            let status = std::fs::read_to_string(format!("/proc/{}/status", it.pid));
            let status = status.unwrap_or_default();
            let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
            let size = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
            if let Some(size) = size {
                seen.memory.push((at, it.node.clone(), it.pid, size));
            }
        }
    }

    async fn round(&self, containers: &[Container]) {
        let mut asked = JoinSet::new();
        for it in containers {
            let Some(api) = it.api() else { continue };
            let peers = self.peers.clone();
            let witness = it.node.clone();
            asked.spawn(async move { ask(peers, api, witness).await });
        }
        let told = asked.join_all().await;
        let leader = self.note(&told);
        let mut order: Vec<&Container> = containers.iter().collect();
        order.sort_by_key(|it| leader.as_deref() != Some(it.node.as_str()));
        for it in order {
            let Some(api) = it.api() else { continue };
            if self.follow(&api).await {
                break;
            }
        }
    }

    fn note(&self, told: &[Told]) -> Option<String> {
        let mut seen = self.seen();
        for Told { at, witness, hello, nodes } in told {
            for node in nodes {
                seen.names.insert(node.id, node.name.clone());
                seen.slots.insert(node.name.clone(), node.slots);
                if node.state != NodeState::Alive {
                    let trouble = (*at, witness.clone(), node.name.clone(), node.state);
                    seen.troubles.push(trouble);
                }
            }
            let Some(Hello { id, term, leader, voters, .. }) = hello else { continue };
            seen.answers.push((*at, witness.clone()));
            seen.names.insert(*id, witness.clone());
            if *leader == Some(*id) {
                seen.voters = voters.iter().map(|voter| voter.name.clone()).collect();
            }
            // Non-voters do not know the term.
            if *term > 0
                && let Some(leader) = *leader
            {
                seen.leads.push((*at, *id, *term, leader));
            }
        }
        seen.leader().map(str::to_owned)
    }

    /// Fetches the study's new records and running units from one node. Returns `false` if it does
    /// not respond.
    async fn follow(&self, api: &str) -> bool {
        let known = self.seen().entries.len();
        let path = format!("/v1/studies/{}/records?from={known}&format={FORMAT}", self.study);
        let Some(records) = get(&self.peers, api, &path).await else { return false };
        let fresh = entries(&records);
        let path = format!("/v1/studies/{}/running", self.study);
        let running = get(&self.peers, api, &path).await;
        let at = now();
        let mut seen = self.seen();
        seen.entries.extend(fresh);
        let count = seen.entries.len();
        seen.counts.push((at, count));
        let Some(running) = running else { return true };
        let units: Vec<RunningInfo> = serde_json::from_slice(&running).unwrap_or_default();
        seen.running.extend(units.into_iter().map(|unit| (at, unit)));
        true
    }
}

async fn ask(peers: Peers, api: String, witness: String) -> Told {
    let (hello, nodes) =
        tokio::join!(get(&peers, &api, "/v1/hello"), get(&peers, &api, "/v1/nodes"));
    let hello = hello.and_then(|body| serde_json::from_slice(&body).ok());
    let nodes = nodes.and_then(|body| serde_json::from_slice(&body).ok()).unwrap_or_default();
    Told { at: now(), witness, hello, nodes }
}

async fn get(peers: &Peers, api: &str, path: &str) -> Option<Vec<u8>> {
    let asked = peers.request(api, Method::GET, path, bytes::Bytes::new(), ANSWER);
    asked.await.ok().map(|answer| answer.body.to_vec())
}

/// Decodes the records in a response.
fn entries(bytes: &[u8]) -> Vec<Entry> {
    let records: Vec<Vec<u8>> = postcard::from_bytes(bytes).unwrap();
    records.iter().map(|record| Entry::decode(record).unwrap()).collect()
}
