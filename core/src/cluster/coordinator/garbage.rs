//! Garbage collection of blobs left behind by failed attempts, lost messages and earlier
//! incarnations. Blobs that become obsolete in normal operation are released at once by the
//! engines.
//!
//! There is no full scan. Candidates are blobs that arrived without being needed, that a rollback
//! left behind, or that are now placed elsewhere.

use super::Coordinator;
use super::batches::Disposal;
use super::events::{ClusterCommand, Ticket};
use crate::deadlines::Deadlines;
use crate::ids::{Digest, NodeId, Stamp, Timestamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How long a blob must be unused before it is removed. A result in flight, or a checkpoint that is
/// recomputed after a rollback, becomes needed within this time.
const GRACE_MILLIS: u64 = 60_000;

/// A release command may be lost, so the node is asked for a report after this time. Until then its
/// claims to hold the released blob are ignored, unless the stamp is newer.
const TOMBSTONE_MILLIS: u64 = 60_000;

/// How long data that is being uploaded for a new study is protected from garbage collection.
const RESERVED_MILLIS: u64 = 3_600_000;

/// How soon the verification of moved data is requested again.
const VERIFY_MILLIS: u64 = 5_000;

/// Candidates for removal, and tombstones of removed blobs.
#[derive(Debug, Default)]
pub(super) struct GarbageCollector {
    /// When each candidate's grace period ends.
    candidates: Deadlines<(Digest, NodeId)>,
    /// Data that is being uploaded, and until when it is kept.
    pub(super) reserved: Deadlines<Digest>,
    /// The old copies of moved data, which stay until a new one is verified.
    moved: BTreeSet<(Digest, NodeId)>,
    collected: u64,
    /// For each released blob: the released stamp, and when the tombstone expires.
    tombstones: BTreeMap<(NodeId, Digest), (Stamp, Timestamp)>,
    /// The tombstones in order of expiry, including superseded ones.
    expiry_queue: VecDeque<(Timestamp, NodeId, Digest)>,
    /// The incarnation of each node that the tombstones refer to.
    incarnations: BTreeMap<NodeId, u64>,
    /// When to request a report from each node that may have missed a command.
    report_deadlines: Deadlines<NodeId>,
}

impl GarbageCollector {
    /// Marks a blob on a node as apparently unused, and restarts its grace period.
    pub(super) fn mark(&mut self, node: NodeId, blob: Digest, now: Timestamp) {
        self.candidates.set((blob, node), Timestamp(now.0 + GRACE_MILLIS));
    }

    /// Marks a blob as unused, without restarting a grace period that is already running.
    pub(super) fn mark_if_new(&mut self, node: NodeId, blob: Digest, now: Timestamp) {
        if !self.candidates.contains(&(blob, node)) {
            self.mark(node, blob, now);
        }
    }

    /// Unmarks a blob on all nodes, because it is needed after all.
    pub(super) fn unmark(&mut self, blob: Digest) {
        self.candidates.remove_between((blob, NodeId(0)), (blob, NodeId(u64::MAX)), |_| true);
    }

    /// Records the removal of a blob with a tombstone.
    fn release(&mut self, node: NodeId, blob: Digest, stamp: Stamp, now: Timestamp) {
        self.expire_tombstones(now);
        self.collected += 1;
        self.candidates.remove(&(blob, node));
        self.moved.remove(&(blob, node));
        let until = Timestamp(now.0 + TOMBSTONE_MILLIS);
        self.tombstones.insert((node, blob), (stamp, until));
        self.expiry_queue.push_back((until, node, blob));
        self.schedule_report(node, now);
    }

    fn expire_tombstones(&mut self, now: Timestamp) {
        let is_old = |(until, ..): &&(Timestamp, NodeId, Digest)| *until <= now;
        while let Some((_, node, blob)) = self.expiry_queue.front().filter(is_old).copied() {
            self.expiry_queue.pop_front();
            // The blob may have been released again since.
            if self.tombstones.get(&(node, blob)).is_some_and(|(_, until)| *until <= now) {
                self.tombstones.remove(&(node, blob));
            }
        }
    }

    /// Schedules a report from a node, after a command whose response may be lost.
    pub(super) fn schedule_report(&mut self, node: NodeId, now: Timestamp) {
        if !self.report_deadlines.contains(&node) {
            self.report_deadlines.set(node, Timestamp(now.0 + TOMBSTONE_MILLIS));
        }
    }

    /// Whether a node has received commands since it last reported its blobs.
    pub(super) fn awaits_report(&self, node: NodeId) -> bool {
        self.report_deadlines.contains(&node)
    }

    /// Whether a node's claim to hold a blob predates a command to remove it.
    pub(super) fn is_released(
        &self,
        node: NodeId,
        blob: &Digest,
        stamp: Stamp,
        now: Timestamp,
    ) -> bool {
        let released = self.tombstones.get(&(node, *blob));
        released.is_some_and(|(released, until)| now < *until && stamp <= *released)
    }

    /// A node has reported its blobs.
    pub(super) fn reported(&mut self, node: NodeId, now: Timestamp) {
        self.expire_tombstones(now);
        self.report_deadlines.remove(&node);
        if self.tombstones_of(node).next().is_some() {
            self.schedule_report(node, now);
        }
    }

    fn tombstones_of(&self, node: NodeId) -> impl Iterator<Item = (NodeId, Digest)> {
        let all = (node, Digest([0; 32]))..=(node, Digest([u8::MAX; 32]));
        self.tombstones.range(all).map(|(key, _)| *key)
    }

    /// Records a node's incarnation. A new incarnation drops the tombstones of the previous one.
    pub(super) fn observe_incarnation(&mut self, node: NodeId, incarnation: u64) {
        if self.incarnations.insert(node, incarnation) != Some(incarnation) {
            for key in self.tombstones_of(node).collect::<Vec<_>>() {
                self.tombstones.remove(&key);
            }
            self.report_deadlines.remove(&node);
        }
    }

    /// Cancels the report from a lost node. It reports anyway if it returns.
    pub(super) fn forget_node(&mut self, lost: NodeId) {
        self.report_deadlines.remove(&lost);
    }

    /// How many blobs were removed.
    pub(super) fn collected(&self) -> u64 {
        self.collected
    }

    /// When the next grace period or reservation ends, or report is due.
    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        let deadlines =
            [self.candidates.next(), self.reserved.next(), self.report_deadlines.next()];
        deadlines.into_iter().flatten().min()
    }
}

impl Coordinator {
    /// Protects uploads from garbage collection. Data of an existing study needs no reservation.
    pub(super) fn reserve(&mut self, blobs: Vec<Digest>) {
        let until = Timestamp(self.now.0 + RESERVED_MILLIS);
        for blob in blobs.into_iter().filter(|blob| !self.studies.have_data(blob)) {
            self.garbage.reserved.set(blob, until);
        }
    }

    /// Abandons reserved data that no study claimed in time.
    pub(super) fn expire_reservations(&mut self) {
        while let Some(blob) = self.garbage.reserved.pop_due(self.now) {
            self.abandon(blob);
        }
    }

    /// Removes a blob from all nodes, unless it is still needed.
    pub(super) fn release(&mut self, state: Digest) {
        if self.is_needed(&state) {
            return;
        }
        self.fetch_backoff.forget(&state);
        self.copies.forget_failures(&state);
        let holders: Vec<NodeId> = self.hosts.holders(&state).map(|(id, _)| id).collect();
        for node in holders {
            self.remove_from(node, state);
        }
    }

    pub(super) fn is_needed(&self, blob: &Digest) -> bool {
        self.garbage.reserved.contains(blob)
            || self.studies.need(blob)
            || self.batches.need(blob)
            || self.held_results.need(blob)
    }

    /// Disposes of the blobs that were kept for batches up to `ticket`.
    pub(super) fn release_durable(&mut self, ticket: Ticket) {
        while let Some((blobs, disposal)) = self.batches.pop_released(ticket) {
            for blob in blobs {
                match disposal {
                    Disposal::AtOnce => self.release(blob),
                    Disposal::AfterGracePeriod => self.abandon(blob),
                }
            }
        }
    }

    /// Removes blobs whose grace period has ended, and requests the reports that are due.
    pub(super) fn collect_garbage(&mut self) {
        while let Some(node) = self.garbage.report_deadlines.pop_due(self.now) {
            self.garbage.schedule_report(node, self.now);
            self.commands.push_back(ClusterCommand::Ask { node });
        }
        // Without a quorum, the decision that made a blob obsolete may never become durable.
        let lag = self.batches.lag_millis(self.now);
        while let Some((blob, node)) = self.garbage.candidates.pop_due(self.now) {
            self.garbage.moved.remove(&(blob, node));
            if lag > GRACE_MILLIS / 2 {
                self.garbage.mark(node, blob, self.now);
            } else if !self.is_needed(&blob) {
                self.remove_from(node, blob);
            } else if self.hosts.node_holds(node, &blob) && self.is_removable_from(node, &blob) {
                self.garbage.moved.insert((blob, node));
                self.garbage.candidates.set((blob, node), Timestamp(self.now.0 + VERIFY_MILLIS));
                for (id, study) in self.studies.all() {
                    for holder in study.holders_of(&blob).flatten() {
                        self.copies.enqueue_replica(*holder, blob, id, true);
                    }
                }
            }
        }
    }

    /// Removes the old copies of moved data, now that `holder` has verified its own.
    pub(super) fn finish_move(&mut self, holder: NodeId, blob: Digest) {
        let old = self.garbage.moved.range((blob, NodeId(0))..=(blob, NodeId(u64::MAX)));
        for node in old.map(|(_, node)| *node).collect::<Vec<_>>() {
            if self.is_removable_from(node, &blob) && !self.is_removable_from(holder, &blob) {
                self.remove_from(node, blob);
            }
        }
    }

    /// Tells a node to remove a blob, if it holds it.
    pub(super) fn remove_from(&mut self, node: NodeId, blob: Digest) {
        if let Some(stamp) = self.hosts.remove_blob(node, &blob) {
            self.garbage.release(node, blob, stamp, self.now);
            self.commands.push_back(ClusterCommand::Release { node, blob, stamp });
        }
    }

    /// Marks an unneeded blob for later removal, because it may be about to be recomputed.
    pub(super) fn abandon(&mut self, blob: Digest) {
        if !self.is_needed(&blob) {
            let holders = self.hosts.holders(&blob).map(|(id, _)| id);
            for node in holders {
                self.garbage.mark(node, blob, self.now);
            }
        }
    }

    /// Marks data on nodes where it is not placed.
    pub(super) fn mark_misplaced_data(&mut self) {
        for (_, study) in self.studies.all() {
            for (blob, placed) in study.placed() {
                let holders = self.hosts.holders(&blob.digest).map(|(id, _)| id);
                for node in holders.filter(|node| !placed.contains(node)) {
                    if self.is_removable_from(node, &blob.digest) {
                        self.garbage.mark_if_new(node, blob.digest, self.now);
                    }
                }
            }
        }
    }

    /// Whether a blob may be removed from this node: it is not needed, or it is data that is placed
    /// elsewhere and has reached all its holders.
    fn is_removable_from(&self, node: NodeId, blob: &Digest) -> bool {
        if !self.is_needed(blob) {
            return true;
        }
        let needing = self.studies.all().map(|(_, study)| study);
        let mut needing =
            needing.filter(|study| study.needs_checkpoint(blob) || study.has_data(blob)).peekable();
        // If only an upload reserves the blob, it stays where it is.
        needing.peek().is_some()
            && needing.all(|study| {
                let mut places = study.holders_of(blob).peekable();
                !study.needs_checkpoint(blob)
                    && !study.manifest().is_in_place()
                    && places.peek().is_some()
                    && places.all(|holders| {
                        let has = |holder: &NodeId| {
                            let host = self.hosts.get(*holder);
                            host.is_some_and(|host| host.holds(blob) && !host.draining)
                        };
                        !holders.contains(&node) && !holders.is_empty() && holders.iter().all(has)
                    })
            })
    }
}
