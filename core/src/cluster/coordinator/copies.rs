//! Blob replication: which copies are needed, and which are in flight.
//!
//! A trial's latest checkpoint is prefetched to the node that needs it next while that node's slots
//! are still busy, so that no slot waits for a hop. It is also replicated until two nodes hold it,
//! so that losing one node costs at most the unit in flight. Best and end-of-epoch checkpoints also
//! get two replicas. Data is copied to every node it is placed on.
//!
//! An event rechecks only the trials that it changed, because there may be thousands. A full scan
//! follows when nodes join, leave or change, at most once per [`REVIEW_MILLIS`].

use super::events::{ClusterCommand, Purpose};
use super::host::{Host, Hosts};
use super::{Coordinator, REVIEW_MILLIS};
use crate::cluster::record::StudyId;
use crate::deadlines::Deadlines;
use crate::engine::StateToCopy;
use crate::ids::{Digest, Moment, NodeId};
use crate::record::Blob;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of concurrent transfers to one node.
const TO_ONE_NODE_MAX: usize = 4;

/// The maximum number of source nodes in a copy command.
const SOURCES_MAX: usize = 16;

/// A copy without a response is requested again after this time.
const SILENCE_MILLIS_MAX: u64 = 60_000;

/// The initial backoff after a failed copy. It doubles with each failure, because the only source
/// may be corrupt.
const RETRY_MILLIS: u64 = 1_000;

/// Caps the exponential backoff.
const DOUBLED_MAX: u32 = 6;

/// A copy that should be made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Wanted {
    node: NodeId,
    blob: Digest,
    durable: bool,
    purpose: Purpose,
    study: StudyId,
}

/// The copies queued for one node: hops first, then first in, first out.
#[derive(Debug, Default)]
struct Waiting {
    order: BTreeMap<(bool, u64), Wanted>,
    places: BTreeMap<Digest, (bool, u64)>,
    numbered: u64,
}

impl Waiting {
    /// Queues a blob at most once, with its most urgent purpose.
    fn push(&mut self, wanted: Wanted) {
        let can_wait = wanted.purpose != Purpose::Hop;
        match self.places.get(&wanted.blob).copied() {
            Some(place) if place.0 <= can_wait => return,
            Some(place) => drop(self.order.remove(&place)),
            None => {}
        }
        self.numbered += 1;
        self.places.insert(wanted.blob, (can_wait, self.numbered));
        self.order.insert((can_wait, self.numbered), wanted);
    }

    fn pop(&mut self) -> Option<Wanted> {
        let (_, wanted) = self.order.pop_first()?;
        self.places.remove(&wanted.blob);
        Some(wanted)
    }
}

/// The inclusive key range of all copies to a node.
fn copies_to(node: NodeId) -> ((NodeId, Digest), (NodeId, Digest)) {
    ((node, Digest([0; 32])), (node, Digest([u8::MAX; 32])))
}

/// Queued, in-flight and failed copies.
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// When each copy times out.
    under_way: Deadlines<(NodeId, Digest)>,
    /// When each failed copy is retried.
    failed: Deadlines<(NodeId, Digest)>,
    /// Consecutive failures per copy.
    failures: BTreeMap<(Digest, NodeId), u32>,
    /// Copies that have not been dispatched yet, by target node.
    waiting: BTreeMap<NodeId, Waiting>,
    /// Nodes that may be able to accept another transfer.
    able: BTreeSet<NodeId>,
    /// When the last full scan ran.
    reviewed: Option<Moment>,
    /// When the next full scan is due.
    review: Option<Moment>,
}

impl Copies {
    /// Tracks a fetch that a node starts without a copy command.
    pub(super) fn under_way(&mut self, node: NodeId, blob: Digest, now: Moment) {
        self.under_way.set((node, blob), Moment(now.0 + SILENCE_MILLIS_MAX));
    }

    /// Records a completed copy. Returns whether it was in flight.
    pub(super) fn arrived(&mut self, node: NodeId, blob: Digest) -> bool {
        self.failed.remove(&(node, blob));
        self.failures.remove(&(blob, node));
        self.able.insert(node);
        self.under_way.remove(&(node, blob)).is_some()
    }

    pub(super) fn missed(&mut self, node: NodeId, blob: Digest, now: Moment) {
        if self.under_way.remove(&(node, blob)).is_some() {
            let failures = self.failures.entry((blob, node)).or_default();
            let wait = RETRY_MILLIS << (*failures).min(DOUBLED_MAX);
            *failures += 1;
            self.failed.set((node, blob), Moment(now.0 + wait));
            self.able.insert(node);
        }
    }

    /// The number of consecutive failures of a copy.
    fn failures(&self, node: NodeId, blob: Digest) -> u32 {
        self.failures.get(&(blob, node)).copied().unwrap_or_default()
    }

    /// Resets the backoff, because there is a fresh source or the blob is no longer needed.
    pub(super) fn forget_failures(&mut self, blob: &Digest) {
        let all = (*blob, NodeId(0))..=(*blob, NodeId(u64::MAX));
        while let Some((&(blob, node), _)) = self.failures.range(all.clone()).next() {
            self.failures.remove(&(blob, node));
            self.failed.remove(&(node, blob));
            self.able.insert(node);
        }
    }

    pub(super) fn forget_node(&mut self, node: NodeId) {
        self.end(node, |_| true);
        self.failures.retain(|(_, failing), _| *failing != node);
        self.waiting.remove(&node);
    }

    /// Stops tracking the copies to `node` whose blob matches the predicate.
    pub(super) fn end(&mut self, node: NodeId, end: impl Fn(&Digest) -> bool) {
        let (first, last) = copies_to(node);
        self.under_way.remove_between(first, last, |(_, blob)| end(blob));
        self.failed.remove_between(first, last, |(_, blob)| end(blob));
        self.able.insert(node);
    }

    /// Schedules a full scan, after a change that affects more than a few trials.
    pub(super) fn ask_for_review(&mut self, now: Moment) {
        let earliest = self.reviewed.map_or(now, |last| Moment(last.0 + REVIEW_MILLIS));
        self.review = Some(self.review.unwrap_or(earliest.max(now)));
    }

    /// Starts a full scan if one is due, and returns whether it did.
    fn begins_review(&mut self, now: Moment) -> bool {
        let due = self.review.is_some_and(|at| at <= now);
        if due {
            (self.review, self.reviewed) = (None, Some(now));
            self.waiting.clear();
        }
        due
    }

    /// Pops a copy that has timed out or whose backoff has expired.
    fn pop_due(&mut self, now: Moment) -> Option<Digest> {
        let due = self.under_way.pop_due(now).or_else(|| self.failed.pop_due(now));
        let (node, blob) = due?;
        self.able.insert(node);
        Some(blob)
    }

    /// The next timeout, retry or full scan.
    pub(super) fn next(&self) -> Option<Moment> {
        let next = [self.under_way.next(), self.failed.next(), self.review];
        next.into_iter().flatten().min()
    }

    fn want(&mut self, wanted: Wanted) {
        self.able.insert(wanted.node);
        self.waiting.entry(wanted.node).or_default().push(wanted);
    }

    /// Issues commands for queued copies, up to each node's concurrency limit.
    fn order(
        &mut self,
        hosts: &Hosts,
        is_needed: impl Fn(&Digest) -> bool,
        now: Moment,
    ) -> Vec<ClusterCommand> {
        let mut commands = Vec::new();
        for node in std::mem::take(&mut self.able) {
            let (first, last) = copies_to(node);
            let mut load = self.under_way.between(first, last).take(TO_ONE_NODE_MAX).count();
            let Some(waiting) = self.waiting.get_mut(&node) else { continue };
            while load < TO_ONE_NODE_MAX {
                let Some(Wanted { node, blob, durable, purpose, study }) = waiting.pop() else {
                    self.waiting.remove(&node);
                    break;
                };
                let key = (node, blob);
                let known = self.under_way.contains(&key) || self.failed.contains(&key);
                // The request may have gone stale in the queue.
                let lacks = hosts.get(node).is_some_and(|host| !host.holds(&blob));
                if known || !lacks || !is_needed(&blob) {
                    continue;
                }
                let mut sources = hosts.sources(&blob);
                sources.truncate(SOURCES_MAX);
                if sources.is_empty() {
                    continue;
                }
                load += 1;
                self.under_way.set(key, Moment(now.0 + SILENCE_MILLIS_MAX));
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
    pub(super) fn make_copies(&mut self) {
        let review = self.copies.begins_review(self.now);
        for id in self.studies.live_ids() {
            let engine = self.studies.engine_mut(id);
            let changed = engine.map(|engine| engine.changed_states_to_copy());
            if !review {
                self.want_states(id, changed.unwrap_or_default());
            }
        }
        if review {
            let all: Vec<_> =
                self.studies.all().map(|(id, study)| (id, study.states_to_copy())).collect();
            for (id, states) in all {
                self.want_states(id, states);
            }
            for id in self.studies.live_ids() {
                self.want_data(id);
            }
        }
        let studies = &self.studies;
        let reserved = &self.reserved;
        let is_needed = |blob: &Digest| reserved.contains(blob) || studies.need(blob);
        for copy in self.copies.order(&self.hosts, is_needed, self.now) {
            if let ClusterCommand::Copy { node, .. } = &copy {
                self.garbage.doubt(*node, self.now);
            }
            self.commands.push_back(copy);
        }
    }

    /// Queues the necessary copies of these checkpoints.
    fn want_states(&mut self, study: StudyId, states: Vec<StateToCopy>) {
        for StateToCopy { state, home, durable, only_hops } in states {
            let away = |home: &NodeId| self.hosts.get(*home).is_some_and(|it| !it.holds(&state));
            let hop = home.filter(away).map(|home| (home, Purpose::Hop));
            let archive = self.archive.filter(|node| durable && away(node));
            let archived = archive.map(|node| (node, Purpose::Safety));
            // Either of these is the second copy, unless it fails.
            let is_covered = hop
                .iter()
                .chain(&archived)
                .any(|(node, _)| self.copies.failures(*node, state) == 0);
            let spare = if only_hops || is_covered { None } else { self.spare_for(&state, study) };
            let safety = spare.map(|node| (node, Purpose::Safety));
            for (node, purpose) in [hop, safety, archived].into_iter().flatten() {
                self.copies.want(Wanted { node, blob: state, durable, purpose, study });
            }
        }
    }

    /// Reconsiders the copies that failed or timed out.
    pub(super) fn retry_copies(&mut self) {
        while let Some(blob) = self.copies.pop_due(self.now) {
            for id in self.studies.live_ids() {
                if let Some(it) = self.studies.engine_mut(id) {
                    it.copy_failed(&blob);
                }
            }
            let data_of = self.studies.live().find(|(_, study)| study.has_data(&blob));
            if let Some(id) = data_of.map(|(id, _)| id) {
                self.want_data(id);
            } else if !self.studies.live().any(|(_, study)| study.keeps(&blob)) {
                // The best checkpoint of an ended study.
                self.copies.ask_for_review(self.now);
            }
        }
    }

    /// Where a second copy of a checkpoint of `study` should go, if there is only one. A node of
    /// another numerics class runs none of its units, so it is the last resort.
    fn spare_for(&self, state: &Digest, study: StudyId) -> Option<NodeId> {
        let study = self.studies.get(study)?;
        let is_mate = |host: &Host| !host.draining && study.suits(host);
        let mates = self.hosts.iter().filter(|(_, host)| is_mate(host));
        let among_mates = mates.take(2).count() >= 2;
        let stays = |host: &Host| !host.draining && (!among_mates || is_mate(host));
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
    pub(super) fn want_data(&mut self, study: StudyId) {
        let Some(led) = self.studies.live_one(study) else { return };
        let manifest = &led.study().creation.manifest;
        let placed =
            led.placed().flat_map(|(blob, holders)| holders.iter().map(move |it| (*it, blob)));
        let nodes = self.hosts.nodes();
        let everybody = nodes.flat_map(|node| manifest.shared().map(move |blob| (node, blob)));
        for (node, Blob { digest: blob, .. }) in placed.chain(everybody) {
            if self.hosts.get(node).is_some_and(|host| !host.holds(blob)) {
                let blob = *blob;
                let purpose = Purpose::Data;
                self.copies.want(Wanted { node, blob, durable: true, purpose, study });
            }
        }
    }

    /// The number of data copies still needed to reach the replication factor, or one per node if
    /// there are fewer nodes. Offline holders count towards the target but not as replicas, because
    /// their copies may be lost.
    pub fn data_lacking(&self, id: StudyId) -> usize {
        let Some(study) = self.studies.live_one(id) else { return 0 };
        let replicas = self.replicas_of(study.manifest()).max(1) as usize;
        let open = self.rooms_of(study).len();
        let lacking = |blob, placed: usize| {
            let having = self.hosts.holders(blob).count();
            replicas.min(open.max(placed)).max(1).saturating_sub(having)
        };
        let manifest = &study.study().creation.manifest;
        let partitions = study.placed().map(|(blob, holders)| lacking(&blob.digest, holders.len()));
        let nodes: BTreeSet<NodeId> = study.placement.iter().flatten().copied().collect();
        let shared = manifest.shared().map(|blob| lacking(&blob.digest, nodes.len()));
        partitions.sum::<usize>() + shared.sum::<usize>()
    }

    /// How many more nodes a study needs to reach its replication factor.
    pub fn nodes_lacking(&self, id: StudyId) -> usize {
        let Some(study) = self.studies.live_one(id) else { return 0 };
        (self.replicas_of(study.manifest()) as usize).saturating_sub(self.rooms_of(study).len())
    }
}
