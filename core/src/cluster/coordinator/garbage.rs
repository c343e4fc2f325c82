//! Garbage collection of blobs left behind by failed attempts, lost messages and earlier
//! incarnations. Blobs that become obsolete in normal operation are released at once by the
//! engines.
//!
//! There is no full scan. Candidates are blobs that arrived without being needed, that a rollback
//! left behind, or that are now placed elsewhere.

use super::Coordinator;
use super::events::ClusterCommand;
use crate::deadlines::Deadlines;
use crate::ids::{Digest, Moment, NodeId, Stamp};
use std::collections::{BTreeMap, VecDeque};

/// How long a blob must be unused before it is removed. A result in flight, or a checkpoint that is
/// recomputed after a rollback, becomes needed within this time.
const USELESS_MILLIS: u64 = 60_000;

/// A release command may be lost, so the node is asked for a report after this time. Until then its
/// claims to hold the released blob are ignored, unless the stamp is newer.
const RELEASED_MILLIS: u64 = 60_000;

/// Candidates for removal, and tombstones of removed blobs.
#[derive(Debug, Default)]
pub(super) struct Garbage {
    /// When each candidate's grace period ends.
    useless: Deadlines<(Digest, NodeId)>,
    collected: u64,
    /// For each released blob: the released stamp, and when the tombstone expires.
    released: BTreeMap<(NodeId, Digest), (Stamp, Moment)>,
    /// The tombstones in order of expiry, including superseded ones.
    orders: VecDeque<(Moment, NodeId, Digest)>,
    /// The incarnation of each node that the tombstones refer to.
    lives: BTreeMap<NodeId, u64>,
    /// When to request a report from each node that may have missed a command.
    unsure: Deadlines<NodeId>,
}

impl Garbage {
    /// Marks a blob on a node as apparently unused, and restarts its grace period.
    pub(super) fn suspect(&mut self, node: NodeId, blob: Digest, now: Moment) {
        self.useless.set((blob, node), Moment(now.0 + USELESS_MILLIS));
    }

    /// Marks a blob as unused, without restarting a grace period that is already running.
    pub(super) fn find(&mut self, node: NodeId, blob: Digest, now: Moment) {
        if !self.useless.contains(&(blob, node)) {
            self.suspect(node, blob, now);
        }
    }

    /// Unmarks a blob on all nodes, because it is needed after all.
    pub(super) fn acquit(&mut self, blob: Digest) {
        self.useless.remove_between((blob, NodeId(0)), (blob, NodeId(u64::MAX)), |_| true);
    }

    /// Records the removal of a blob with a tombstone.
    fn release(&mut self, node: NodeId, blob: Digest, stamp: Stamp, now: Moment) {
        self.forget_old_orders(now);
        self.collected += 1;
        self.useless.remove(&(blob, node));
        let until = Moment(now.0 + RELEASED_MILLIS);
        self.released.insert((node, blob), (stamp, until));
        self.orders.push_back((until, node, blob));
        self.doubt(node, now);
    }

    fn forget_old_orders(&mut self, now: Moment) {
        let is_old = |(until, ..): &&(Moment, NodeId, Digest)| *until <= now;
        while let Some((_, node, blob)) = self.orders.front().filter(is_old).copied() {
            self.orders.pop_front();
            // The blob may have been released again since.
            if self.released.get(&(node, blob)).is_some_and(|(_, until)| *until <= now) {
                self.released.remove(&(node, blob));
            }
        }
    }

    /// Schedules a report from a node, after a command whose response may be lost.
    pub(super) fn doubt(&mut self, node: NodeId, now: Moment) {
        if !self.unsure.contains(&node) {
            self.unsure.set(node, Moment(now.0 + RELEASED_MILLIS));
        }
    }

    /// Whether a node has received commands since it last reported its blobs.
    pub(super) fn awaits_report(&self, node: NodeId) -> bool {
        self.unsure.contains(&node)
    }

    /// Whether a node's claim to hold a blob predates a command to remove it.
    pub(super) fn is_released(
        &self,
        node: NodeId,
        blob: &Digest,
        stamp: Stamp,
        now: Moment,
    ) -> bool {
        let released = self.released.get(&(node, *blob));
        released.is_some_and(|(released, until)| now < *until && stamp <= *released)
    }

    /// A node has reported its blobs.
    pub(super) fn reported(&mut self, node: NodeId, now: Moment) {
        self.forget_old_orders(now);
        self.unsure.remove(&node);
        if self.orders_to(node).next().is_some() {
            self.doubt(node, now);
        }
    }

    fn orders_to(&self, node: NodeId) -> impl Iterator<Item = (NodeId, Digest)> {
        let all = (node, Digest([0; 32]))..=(node, Digest([u8::MAX; 32]));
        self.released.range(all).map(|(key, _)| *key)
    }

    /// Records a node's incarnation. A new incarnation drops the tombstones of the previous one.
    pub(super) fn meet(&mut self, node: NodeId, boot: u64) {
        if self.lives.insert(node, boot) != Some(boot) {
            for key in self.orders_to(node).collect::<Vec<_>>() {
                self.released.remove(&key);
            }
            self.unsure.remove(&node);
        }
    }

    /// Cancels the report from a lost node. It reports anyway if it returns.
    pub(super) fn lose(&mut self, lost: NodeId) {
        self.unsure.remove(&lost);
    }

    /// How many blobs were removed.
    pub(super) fn collected(&self) -> u64 {
        self.collected
    }

    /// When the next grace period ends or report is due.
    pub(super) fn next(&self) -> Option<Moment> {
        [self.useless.next(), self.unsure.next()].into_iter().flatten().min()
    }
}

impl Coordinator {
    /// Removes blobs whose grace period has ended, and requests the reports that are due.
    pub(super) fn collect_garbage(&mut self) {
        while let Some(node) = self.garbage.unsure.pop_due(self.now) {
            self.garbage.doubt(node, self.now);
            self.commands.push_back(ClusterCommand::Ask { node });
        }
        // Without a quorum, the decision that made a blob obsolete may never become durable.
        let lag = self.pending.front().map_or(0, |(.., at)| self.now.millis_since(*at));
        while let Some((blob, node)) = self.garbage.useless.pop_due(self.now) {
            if lag > USELESS_MILLIS / 2 {
                self.garbage.suspect(node, blob, self.now);
            } else if self.is_useless_on(node, &blob) {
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
                self.garbage.suspect(node, blob, self.now);
            }
        }
    }

    /// Marks data on nodes where it is not placed.
    pub(super) fn find_misplaced_data(&mut self) {
        for (_, study) in self.studies.all() {
            for (blob, placed) in study.placed() {
                let holders = self.hosts.holders(&blob.digest).map(|(id, _)| id);
                for node in holders.filter(|node| !placed.contains(node)) {
                    if self.is_useless_on(node, &blob.digest) {
                        self.garbage.find(node, blob.digest, self.now);
                    }
                }
            }
        }
    }

    /// Whether a blob may be removed from this node: it is not needed, or it is data that is placed
    /// elsewhere and has reached all its holders.
    fn is_useless_on(&self, node: NodeId, blob: &Digest) -> bool {
        if !self.is_needed(blob) {
            return true;
        }
        let needing = self.studies.all().map(|(_, study)| study);
        let mut needing =
            needing.filter(|study| study.keeps(blob) || study.has_data(blob)).peekable();
        // If only an upload reserves the blob, it stays where it is.
        needing.peek().is_some()
            && needing.all(|study| {
                let mut places = study.places_of(blob).peekable();
                !study.keeps(blob)
                    && !study.manifest().is_in_place()
                    && places.peek().is_some()
                    && places.all(|holders| {
                        let has = |holder: &NodeId| self.hosts.hold(*holder, blob);
                        !holders.contains(&node) && !holders.is_empty() && holders.iter().all(has)
                    })
            })
    }
}
