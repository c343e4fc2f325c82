//! Blob replication: which copies are needed, and which are in flight.
//!
//! A trial's latest checkpoint is prefetched to the node that needs it next while that node's slots
//! are still busy, so that no slot waits for a hop. It is also replicated until two nodes hold it,
//! so that losing one node costs at most the unit in flight. Best and end-of-epoch checkpoints also
//! get two replicas. Data is copied to every node it is placed on.
//!
//! An event rechecks only the trials that it changed, because there may be thousands. A full scan
//! follows when nodes join, leave or change, at most once per [`REVIEW_MILLIS`].

use super::events::{ClusterCommand, CopyPurpose};
use super::host::{Host, Hosts};
use super::{Coordinator, REVIEW_MILLIS};
use crate::cluster::record::StudyId;
use crate::deadlines::Deadlines;
use crate::engine::{CheckpointToCopy, Engine};
use crate::ids::{Digest, NodeId, Timestamp};
use crate::record::Blob;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of concurrent transfers to one node.
const IN_FLIGHT_PER_NODE_MAX: usize = 4;

/// The maximum number of source nodes in a copy command.
const SOURCES_MAX: usize = 16;

/// A copy without a response is requested again after this time.
const COPY_TIMEOUT_MILLIS: u64 = 60_000;

/// The initial backoff after a failed copy. It doubles with each failure, because the only source
/// may be corrupt.
const RETRY_MILLIS: u64 = 1_000;

/// Caps the exponential backoff.
const DOUBLINGS_MAX: u32 = 6;

/// A copy that should be made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CopyRequest {
    node: NodeId,
    blob: Digest,
    durable: bool,
    purpose: CopyPurpose,
    study: StudyId,
    /// The node has the blob, and is to verify it. It fetches it only if its copy is corrupt.
    verifies: bool,
}

/// The copies queued for one node: hops first, then first in, first out.
#[derive(Debug, Default)]
struct CopyQueue {
    by_priority: BTreeMap<(bool, u64), CopyRequest>,
    priority_of: BTreeMap<Digest, (bool, u64)>,
    last_sequence: u64,
}

impl CopyQueue {
    /// Queues a blob at most once, with its most urgent purpose.
    fn push(&mut self, request: CopyRequest) {
        let can_wait = request.purpose != CopyPurpose::Hop;
        match self.priority_of.get(&request.blob).copied() {
            Some(priority) if priority.0 <= can_wait => return,
            Some(priority) => drop(self.by_priority.remove(&priority)),
            None => {}
        }
        self.last_sequence += 1;
        self.priority_of.insert(request.blob, (can_wait, self.last_sequence));
        self.by_priority.insert((can_wait, self.last_sequence), request);
    }

    fn pop(&mut self) -> Option<CopyRequest> {
        let (_, request) = self.by_priority.pop_first()?;
        self.priority_of.remove(&request.blob);
        Some(request)
    }
}

/// The inclusive key range of all copies to a node.
fn key_range(node: NodeId) -> ((NodeId, Digest), (NodeId, Digest)) {
    ((node, Digest([0; 32])), (node, Digest([u8::MAX; 32])))
}

/// Queued, in-flight and failed copies.
#[derive(Debug, Default)]
pub(super) struct Replication {
    /// When each copy times out.
    in_flight: Deadlines<(NodeId, Digest)>,
    /// When each failed copy is retried.
    failed: Deadlines<(NodeId, Digest)>,
    /// Consecutive failures per copy.
    failures: BTreeMap<(Digest, NodeId), u32>,
    /// Copies that have not been dispatched yet, by target node.
    queues: BTreeMap<NodeId, CopyQueue>,
    /// Nodes that may be able to accept another transfer.
    ready_nodes: BTreeSet<NodeId>,
    /// When the last full scan ran.
    last_review_at: Option<Timestamp>,
    /// When the next full scan is due.
    next_review_at: Option<Timestamp>,
}

impl Replication {
    /// Tracks a fetch that a node starts without a copy command.
    pub(super) fn mark_in_flight(&mut self, node: NodeId, blob: Digest, now: Timestamp) {
        self.in_flight.set((node, blob), Timestamp(now.0 + COPY_TIMEOUT_MILLIS));
    }

    /// Records a completed copy. Returns whether it was in flight.
    pub(super) fn arrived(&mut self, node: NodeId, blob: Digest) -> bool {
        self.failed.remove(&(node, blob));
        self.failures.remove(&(blob, node));
        self.ready_nodes.insert(node);
        self.in_flight.remove(&(node, blob)).is_some()
    }

    pub(super) fn record_failure(&mut self, node: NodeId, blob: Digest, now: Timestamp) {
        if self.in_flight.remove(&(node, blob)).is_some() {
            let failures = self.failures.entry((blob, node)).or_default();
            let backoff_millis = RETRY_MILLIS << (*failures).min(DOUBLINGS_MAX);
            *failures += 1;
            self.failed.set((node, blob), Timestamp(now.0 + backoff_millis));
            self.ready_nodes.insert(node);
        }
    }

    /// The number of consecutive failures of a copy.
    pub(super) fn failures(&self, node: NodeId, blob: Digest) -> u32 {
        self.failures.get(&(blob, node)).copied().unwrap_or_default()
    }

    /// Resets the backoff, because there is a fresh source or the blob is no longer needed.
    pub(super) fn forget_failures(&mut self, blob: &Digest) {
        let all = (*blob, NodeId(0))..=(*blob, NodeId(u64::MAX));
        while let Some((&(blob, node), _)) = self.failures.range(all.clone()).next() {
            self.failures.remove(&(blob, node));
            self.failed.remove(&(node, blob));
            self.ready_nodes.insert(node);
        }
    }

    pub(super) fn forget_node(&mut self, node: NodeId) {
        self.finish_matching(node, |_| true);
        self.failures.retain(|(_, failing), _| *failing != node);
        self.queues.remove(&node);
    }

    /// Stops tracking the copies to `node` whose blob matches the predicate.
    pub(super) fn finish_matching(&mut self, node: NodeId, is_finished: impl Fn(&Digest) -> bool) {
        let (first, last) = key_range(node);
        self.in_flight.remove_between(first, last, |(_, blob)| is_finished(blob));
        self.failed.remove_between(first, last, |(_, blob)| is_finished(blob));
        self.ready_nodes.insert(node);
    }

    /// Schedules a full scan, after a change that affects more than a few trials.
    pub(super) fn request_review(&mut self, now: Timestamp) {
        let earliest = self.last_review_at.map_or(now, |last| Timestamp(last.0 + REVIEW_MILLIS));
        self.next_review_at = Some(self.next_review_at.unwrap_or(earliest.max(now)));
    }

    /// Starts a full scan if one is due, and returns whether it did.
    fn start_review_if_due(&mut self, now: Timestamp) -> bool {
        let due = self.next_review_at.is_some_and(|at| at <= now);
        if due {
            (self.next_review_at, self.last_review_at) = (None, Some(now));
            self.queues.clear();
        }
        due
    }

    /// Pops a copy that has timed out or whose backoff has expired.
    fn pop_due(&mut self, now: Timestamp) -> Option<Digest> {
        let due = self.in_flight.pop_due(now).or_else(|| self.failed.pop_due(now));
        let (node, blob) = due?;
        self.ready_nodes.insert(node);
        Some(blob)
    }

    /// The blobs that are being copied, or wait for their turn.
    pub(super) fn pending(&self) -> impl Iterator<Item = &Digest> {
        let queued = self.queues.values().flat_map(|queue| queue.priority_of.keys());
        self.in_flight.keys().map(|(_, blob)| blob).chain(queued)
    }

    /// Whether a blob is being copied to a node, or waits for its turn.
    pub(super) fn is_pending(&self, node: NodeId, blob: Digest) -> bool {
        self.in_flight.contains(&(node, blob))
            || self.queues.get(&node).is_some_and(|queue| queue.priority_of.contains_key(&blob))
    }

    /// The next timeout, retry or full scan.
    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        let next = [self.in_flight.next(), self.failed.next(), self.next_review_at];
        next.into_iter().flatten().min()
    }

    /// Queues a copy that must survive a power loss, and that no unit waits for.
    pub(super) fn enqueue_replica(
        &mut self,
        node: NodeId,
        blob: Digest,
        study: StudyId,
        verifies: bool,
    ) {
        let purpose = CopyPurpose::Safety;
        self.enqueue(CopyRequest { node, blob, durable: true, purpose, study, verifies });
    }

    fn enqueue(&mut self, request: CopyRequest) {
        self.ready_nodes.insert(request.node);
        self.queues.entry(request.node).or_default().push(request);
    }

    /// Issues commands for queued copies, up to each node's concurrency limit.
    fn dispatch(
        &mut self,
        hosts: &Hosts,
        is_needed: impl Fn(&Digest) -> bool,
        now: Timestamp,
    ) -> Vec<ClusterCommand> {
        let mut commands = Vec::new();
        for node in std::mem::take(&mut self.ready_nodes) {
            let (first, last) = key_range(node);
            let mut load = self.in_flight.between(first, last).take(IN_FLIGHT_PER_NODE_MAX).count();
            let Some(queue) = self.queues.get_mut(&node) else { continue };
            while load < IN_FLIGHT_PER_NODE_MAX {
                let Some(CopyRequest { node, blob, durable, purpose, study, verifies }) =
                    queue.pop()
                else {
                    self.queues.remove(&node);
                    break;
                };
                let key = (node, blob);
                let is_tracked = self.in_flight.contains(&key) || self.failed.contains(&key);
                // The request may have gone stale in the queue.
                let lacks = hosts.get(node).is_some_and(|host| verifies || !host.holds(&blob));
                if is_tracked || !lacks || !is_needed(&blob) {
                    continue;
                }
                let mut sources = hosts.sources(&blob);
                sources.truncate(SOURCES_MAX);
                if sources.is_empty() {
                    continue;
                }
                load += 1;
                self.in_flight.set(key, Timestamp(now.0 + COPY_TIMEOUT_MILLIS));
                let copy = ClusterCommand::Copy { node, blob, sources, durable, purpose, study };
                commands.push(copy);
            }
        }
        commands
    }
}

impl Coordinator {
    /// From now on, trials can continue from this node's copies alone. Call it before nodes report.
    pub fn archive_on(&mut self, node: NodeId) {
        self.archive = Some(node);
    }

    /// Queues the necessary copies and dispatches as many as possible.
    pub(super) fn replicate(&mut self) {
        let review = self.copies.start_review_if_due(self.now);
        for id in self.studies.live_ids() {
            let engine = self.studies.engine_mut(id);
            let changed = engine.map(|engine| engine.changed_states_to_copy());
            if !review {
                self.queue_checkpoint_copies(id, changed.unwrap_or_default());
            }
        }
        if review {
            let all: Vec<_> =
                self.studies.all().map(|(id, study)| (id, study.states_to_copy())).collect();
            for (id, states) in all {
                self.queue_checkpoint_copies(id, states);
            }
            for id in self.studies.live_ids() {
                self.queue_data_copies(id);
            }
            self.queue_inventory_copies();
        }
        let studies = &self.studies;
        let (reserved, held) = (&self.garbage.reserved, &self.held_results);
        let is_needed =
            |blob: &Digest| reserved.contains(blob) || studies.need(blob) || held.need(blob);
        for copy in self.copies.dispatch(&self.hosts, is_needed, self.now) {
            if let ClusterCommand::Copy { node, .. } = &copy {
                self.garbage.schedule_report(*node, self.now);
            }
            self.commands.push_back(copy);
        }
    }

    /// Queues the necessary copies of these checkpoints.
    fn queue_checkpoint_copies(&mut self, study: StudyId, states: Vec<CheckpointToCopy>) {
        for CheckpointToCopy { state, home, durable, only_hops } in states {
            let lacks_copy =
                |home: &NodeId| self.hosts.get(*home).is_some_and(|host| !host.holds(&state));
            let hop = home.filter(lacks_copy).map(|home| (home, CopyPurpose::Hop));
            let archive = self.archive.filter(|node| durable && lacks_copy(node));
            let archived = archive.map(|node| (node, CopyPurpose::Safety));
            // Either of these is the second copy, unless it fails.
            let is_covered = hop
                .iter()
                .chain(&archived)
                .any(|(node, _)| self.copies.failures(*node, state) == 0);
            let spare = if only_hops || is_covered { None } else { self.spare_for(&state, study) };
            let safety = spare.map(|node| (node, CopyPurpose::Safety));
            for (node, purpose) in [hop, safety, archived].into_iter().flatten() {
                self.copies.enqueue(CopyRequest {
                    node,
                    blob: state,
                    durable,
                    purpose,
                    study,
                    verifies: false,
                });
            }
        }
    }

    /// Lets failed units wait for a second opinion while a copy of their study's data is pending.
    pub(super) fn extend_holder_waits(&mut self) {
        for id in self.studies.live_ids() {
            let Some(study) = self.studies.get_mut(id) else { continue };
            let is_copying = study.engine().is_some_and(Engine::awaits_holder)
                && self.copies.pending().any(|blob| study.has_data(blob));
            if let Some(engine) = study.engine_mut().filter(|_| is_copying) {
                engine.extend_holder_waits(self.now);
            }
        }
    }

    /// Reconsiders the copies that failed or timed out.
    pub(super) fn retry_copies(&mut self) {
        while let Some(blob) = self.copies.pop_due(self.now) {
            for id in self.studies.live_ids() {
                if let Some(engine) = self.studies.engine_mut(id) {
                    engine.copy_failed(&blob);
                }
            }
            let data_of = self.studies.live().find(|(_, study)| study.has_data(&blob));
            if let Some(id) = data_of.map(|(id, _)| id) {
                self.queue_data_copies(id);
            } else if !self.studies.live().any(|(_, study)| study.needs_checkpoint(&blob)) {
                // It belongs to an ended study.
                self.copies.request_review(self.now);
            }
        }
    }

    /// Where a second copy of a checkpoint of `study` should go, if there is only one. A node of
    /// another numerics class runs none of its units, so it is the last resort.
    pub(super) fn spare_for(&self, state: &Digest, study: StudyId) -> Option<NodeId> {
        let study = self.studies.get(study)?;
        let is_compatible = |host: &Host| !host.draining && study.is_compatible(host);
        let compatible = self.hosts.iter().filter(|(_, host)| is_compatible(host));
        let has_two_compatible = compatible.take(2).count() >= 2;
        let stays = |host: &Host| !host.draining && (!has_two_compatible || is_compatible(host));
        let mut holders = self.hosts.holders(state).filter(|(_, host)| stays(host));
        let first = holders.next().map(|(id, _)| id);
        if holders.next().is_some() {
            return None;
        }
        // Take the next node in the ring, which spreads the replicas evenly.
        let ring = self.hosts.ring(first.unwrap_or(NodeId(0)));
        let spares = ring.filter(|(id, host)| stays(host) && Some(*id) != first).map(|(id, _)| id);
        // A node that could not take the copy may have a full disk, or no route to the holder.
        let failures = |id: &NodeId| self.copies.failures(*id, *state);
        let mut failed = Vec::new();
        for id in spares {
            if failures(&id) == 0 {
                return Some(id);
            }
            failed.push(id);
        }
        failed.into_iter().min_by_key(failures)
    }

    /// Queues copies of a study's data to the holders that lack it.
    pub(super) fn queue_data_copies(&mut self, study: StudyId) {
        let Some(managed) = self.studies.get_live(study) else { return };
        let manifest = &managed.study().creation.manifest;
        let placed = managed
            .placed()
            .flat_map(|(blob, holders)| holders.iter().map(move |node| (*node, blob)));
        let nodes = self.hosts.nodes();
        let shared = nodes.flat_map(|node| manifest.shared().map(move |blob| (node, blob)));
        for (node, Blob { digest: blob, .. }) in placed.chain(shared) {
            if self.hosts.get(node).is_some_and(|host| !host.holds(blob)) {
                let blob = *blob;
                let purpose = CopyPurpose::Data;
                self.copies.enqueue(CopyRequest {
                    node,
                    blob,
                    durable: true,
                    purpose,
                    study,
                    verifies: false,
                });
            }
        }
    }

    /// The number of data copies still needed to reach the replication factor, or one per node if
    /// there are fewer nodes. Offline holders count towards the target but not as replicas, because
    /// their copies may be lost.
    pub fn missing_replicas(&self, id: StudyId) -> usize {
        let Some(study) = self.studies.get_live(id) else { return 0 };
        let replicas = self.replicas_of(study.manifest()).max(1) as usize;
        let open = self.capacities_for(study).len();
        let lacking = |blob, placed: usize| {
            let holder_count = self.hosts.holders(blob).count();
            replicas.min(open.max(placed)).max(1).saturating_sub(holder_count)
        };
        let manifest = &study.study().creation.manifest;
        let partitions = study.placed().map(|(blob, holders)| lacking(&blob.digest, holders.len()));
        let nodes: BTreeSet<NodeId> = study.placement.iter().flatten().copied().collect();
        let shared = manifest.shared().map(|blob| lacking(&blob.digest, nodes.len()));
        partitions.sum::<usize>() + shared.sum::<usize>()
    }

    /// How many more nodes a study needs to reach its replication factor.
    pub fn missing_nodes(&self, id: StudyId) -> usize {
        let Some(study) = self.studies.get_live(id) else { return 0 };
        (self.replicas_of(study.manifest()) as usize)
            .saturating_sub(self.capacities_for(study).len())
    }
}
