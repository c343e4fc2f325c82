//! Several members of one journal in one process, with links that a test can cut, delay and make
//! lossy.

use super::journal_tests::folder;
use super::*;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::future::Future;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Mutex;
use tempfile::TempDir;
use tokio::time::{Instant, sleep_until, timeout_at};

/// The timeout of every wait in these tests.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The wait for a quorum where a test expects none. It is shorter than the timeout of one lost
/// call, so it must not be used for an append that has to succeed.
pub(super) const SHORT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) type Entries = Vec<Record>;

/// A seeded pseudo-random number generator (xorshift64*).
pub(super) struct Rng(u64);

impl Rng {
    pub(super) fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub(super) fn below(&mut self, end: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) % end
    }
}

/// Statistics of the messages between members.
#[derive(Debug, Default, Clone)]
pub(super) struct Traffic {
    pub(super) pieces: u64,
    pub(super) piece_bytes: usize,
    pub(super) largest: usize,
}

/// The simulated network between all members.
pub(super) struct Links {
    members: Mutex<BTreeMap<NodeId, Journal>>,
    cut: Mutex<BTreeSet<(NodeId, NodeId)>>,
    lost_percent: Mutex<u64>,
    /// The one-way delay of a message; none if the range is empty.
    delay_millis: Mutex<Range<u64>>,
    rng: Mutex<Rng>,
    traffic: Mutex<Traffic>,
}

/// One member's transport.
struct Endpoint {
    links: Arc<Links>,
    node: NodeId,
}

impl Links {
    /// Waits for the delay of one message, and returns whether it arrives.
    async fn deliver(&self, from: NodeId, to: NodeId) -> bool {
        let delay = self.delay_millis.lock().unwrap().clone();
        if !delay.is_empty() {
            let millis = delay.start + self.rng.lock().unwrap().below(delay.end - delay.start);
            tokio::time::sleep(Duration::from_millis(millis)).await;
        }
        let lost_percent = *self.lost_percent.lock().unwrap();
        let lost = lost_percent > 0 && self.rng.lock().unwrap().below(100) < lost_percent;
        !lost && !self.cut.lock().unwrap().contains(&(from, to))
    }

    /// Carries a request and its response. `None` if either is lost.
    async fn exchange(
        &self,
        from: NodeId,
        to: NodeId,
        call: Call,
        body: Vec<u8>,
    ) -> Option<Result<Vec<u8>, TransportError>> {
        if !self.deliver(from, to).await {
            return None;
        }
        let Some(member) = self.members.lock().unwrap().get(&to).cloned() else {
            return Some(Err(TransportError::Unreachable("it is stopped".to_owned())));
        };
        self.count(call, body.len());
        let response = member.handle_rpc(call, &body).await;
        let response = response.map_err(|error| TransportError::Rejected(error.to_string()));
        self.deliver(to, from).await.then_some(response)
    }

    fn count(&self, call: Call, bytes: usize) {
        let mut traffic = self.traffic.lock().unwrap();
        traffic.largest = traffic.largest.max(bytes);
        if call == Call::Snapshot {
            traffic.pieces += 1;
            traffic.piece_bytes += bytes;
        }
    }
}

impl Transport for Endpoint {
    fn send(
        &self,
        to: NodeId,
        call: Call,
        body: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        let links = Arc::clone(&self.links);
        let from = self.node;
        Box::pin(async move {
            let deadline = Instant::now() + timeout;
            // The receiver gets and handles the call even if the sender has timed out.
            let exchange = tokio::spawn(async move { links.exchange(from, to, call, body).await });
            if let Ok(response) = timeout_at(deadline, exchange).await
                && let Some(response) = response.unwrap()
            {
                return response;
            }
            sleep_until(deadline).await;
            Err(TransportError::TimedOut)
        })
    }
}

/// The members and their files.
pub(super) struct Members {
    pub(super) nodes: Vec<NodeId>,
    links: Arc<Links>,
    folder: TempDir,
}

impl Members {
    /// Starts members without bootstrapping them.
    pub(super) async fn unbootstrapped(count: u64) -> Self {
        let links = Links {
            members: Mutex::default(),
            cut: Mutex::default(),
            lost_percent: Mutex::default(),
            delay_millis: Mutex::default(),
            rng: Mutex::new(Rng::new(1)),
            traffic: Mutex::default(),
        };
        let nodes: Vec<NodeId> = (1..=count).map(NodeId).collect();
        let members = Self { nodes, links: Arc::new(links), folder: folder() };
        for node in &members.nodes {
            members.start(*node).await;
        }
        members
    }

    /// Starts members and bootstraps them all as voters.
    pub(super) async fn bootstrapped(count: u64) -> Self {
        let members = Self::unbootstrapped(count).await;
        members.journal(NodeId(1)).bootstrap(&members.nodes).await.unwrap();
        members
    }

    pub(super) fn path(&self, node: NodeId) -> PathBuf {
        self.folder.path().join(format!("journal-{}.redb", node.0))
    }

    pub(super) async fn start(&self, node: NodeId) -> Recovery {
        let end = Endpoint { links: Arc::clone(&self.links), node };
        let path = self.path(node);
        let (journal, recovery) = Journal::join(&path, node, Arc::new(end), 0).await.unwrap();
        self.links.members.lock().unwrap().insert(node, journal.with_quorum_timeout(TEST_TIMEOUT));
        recovery
    }

    /// Closes a member, which is unreachable from then on.
    pub(super) async fn stop(&self, node: NodeId) {
        let journal = self.links.members.lock().unwrap().remove(&node);
        journal.expect("it runs").close().await.unwrap();
    }

    pub(super) fn journal(&self, node: NodeId) -> Journal {
        self.running(node).expect("it runs")
    }

    pub(super) fn running(&self, node: NodeId) -> Option<Journal> {
        self.links.members.lock().unwrap().get(&node).cloned()
    }

    pub(super) fn cut(&self, from: NodeId, to: NodeId) {
        self.links.cut.lock().unwrap().insert((from, to));
    }

    /// The first of the other members.
    pub(super) fn other_than(&self, node: NodeId) -> NodeId {
        *self.nodes.iter().find(|other| **other != node).expect("there are several")
    }

    /// Cuts a member off from all others, both ways.
    pub(super) fn isolate(&self, node: NodeId) {
        for other in self.nodes.iter().filter(|other| **other != node) {
            self.cut(node, *other);
            self.cut(*other, node);
        }
    }

    pub(super) fn heal(&self) {
        self.links.cut.lock().unwrap().clear();
    }

    /// Drops this percentage of all requests and responses.
    pub(super) fn lose(&self, percent: u64) {
        *self.links.lost_percent.lock().unwrap() = percent;
    }

    /// Delays each request and response by a random time in this range, which reorders them.
    pub(super) fn delay(&self, millis: Range<u64>) {
        *self.links.delay_millis.lock().unwrap() = millis;
    }

    /// Seeds the losses and delays.
    pub(super) fn seed_network(&self, seed: u64) {
        *self.links.rng.lock().unwrap() = Rng::new(seed);
    }

    pub(super) fn traffic(&self) -> Traffic {
        self.links.traffic.lock().unwrap().clone()
    }

    /// Waits for a leader that a quorum confirms and that is not in `excluded`. Returns it and its term.
    pub(super) async fn leader_except(&self, excluded: &[NodeId]) -> (NodeId, Term) {
        poll_until(TEST_TIMEOUT, "a leader emerges", async || {
            for node in self.nodes.iter().filter(|node| !excluded.contains(node)) {
                let Some(journal) = self.running(*node) else { continue };
                if !journal.leadership().borrow().is_leader {
                    continue;
                }
                if let Ok(term) = journal.confirm_leadership(Duration::from_millis(300)).await {
                    return Some((*node, term));
                }
            }
            None
        })
        .await
    }

    pub(super) async fn leader(&self) -> (NodeId, Term) {
        self.leader_except(&[]).await
    }

    /// Commits `entry` as record `number`, across a change of leader.
    pub(super) async fn append(&self, number: u64, entry: Vec<u8>) {
        poll_until(TEST_TIMEOUT, "a leader commits the entry", async || {
            let (leader, term) = self.leader().await;
            let journal = self.journal(leader);
            // A deposed leader's entry is either committed by now, or never.
            if journal.read(Seq(number)).await.unwrap() == [(Seq(number), entry.clone())] {
                return Some(());
            }
            match journal.append_in(term, vec![entry.clone()]).await {
                Err(JournalError::Deposed { .. }) => None,
                appended => {
                    assert_eq!(appended.unwrap(), Seq(number));
                    Some(())
                }
            }
        })
        .await;
    }

    /// Waits until a member has applied `count` records, and returns its records.
    pub(super) async fn records(&self, node: NodeId, count: u64) -> Entries {
        let journal = self.journal(node);
        let mut applied = journal.applied();
        let enough = applied.wait_for(|applied| *applied >= count);
        let waited = tokio::time::timeout(TEST_TIMEOUT, enough).await;
        waited.unwrap_or_else(|_| panic!("{node} has no {count} records in time")).unwrap();
        journal.read(Seq(0)).await.unwrap()
    }

    /// Waits until all running members have exactly these records.
    pub(super) async fn all_have(&self, expected: &Entries) {
        for node in self.nodes.iter().filter(|node| self.running(**node).is_some()) {
            assert_eq!(&self.records(*node, expected.len() as u64).await, expected, "{node}");
        }
    }

    pub(super) async fn stop_all(&self) {
        for node in &self.nodes {
            if self.running(*node).is_some() {
                self.stop(*node).await;
            }
        }
    }
}

impl Drop for Members {
    /// The members and the network refer to each other, which would keep the files open.
    fn drop(&mut self) {
        if let Ok(mut members) = self.links.members.lock() {
            members.clear();
        }
    }
}

/// Polls until `poll` returns a value.
pub(super) async fn poll_until<T, F: Future<Output = Option<T>>>(
    limit: Duration,
    description: &str,
    mut poll: impl FnMut() -> F,
) -> T {
    let deadline = Instant::now() + limit;
    loop {
        if let Some(value) = poll().await {
            return value;
        }
        assert!(Instant::now() < deadline, "not within {limit:?}: {description}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Asserts that a call failed, and returns its error.
pub(super) fn expect_error<T: Debug>(result: Result<T, JournalError>) -> JournalError {
    result.expect_err("it was refused")
}
