//! Blobs that nobody needs: what failed tries, lost messages and earlier lives left on the nodes.
//! Whatever becomes superfluous in the ordinary course is released at once, by the engines.
//!
//! Only blobs are looked at of which something suggests that they are useless: those that came
//! although nobody needed them, that roll-backs left, whose place is elsewhere now.

use super::Coordinator;
use super::events::ClusterCommand;
use crate::deadlines::Deadlines;
use crate::ids::{Digest, Moment, NodeId, Stamp};
use std::collections::{BTreeMap, VecDeque};

/// How long a blob must have been useless before it goes. A result that is on its way, and a
/// checkpoint that a roll-back is about to make again, become useful within this time.
const USELESS_MILLIS: u64 = 60_000;

/// An order to remove a blob may be lost. After this time its node is asked what it has. Until then
/// it is not believed to have the blob that it was told to remove, unless that has come anew.
const RELEASED_MILLIS: u64 = 60_000;

/// What is thought to be of no use, and what was removed.
#[derive(Debug, Default)]
pub(super) struct Garbage {
    /// When useless blobs go.
    useless: Deadlines<(Digest, NodeId)>,
    collected: u64,
    /// What nodes were told to remove: which stamp of it, and until when that counts.
    released: BTreeMap<(NodeId, Digest), (Stamp, Moment)>,
    /// These orders in turn, those that count no more too.
    orders: VecDeque<(Moment, NodeId, Digest)>,
    /// The lives of nodes to which those orders went.
    lives: BTreeMap<NodeId, u64>,
    /// When nodes are asked what they have: they may have missed such an order.
    unsure: Deadlines<NodeId>,
}

impl Garbage {
    /// A blob has become useless on a node, as far as can be seen.
    pub(super) fn suspect(&mut self, node: NodeId, blob: Digest, now: Moment) {
        self.useless.set((blob, node), Moment(now.0 + USELESS_MILLIS));
    }

    /// A blob is of no use on a node, perhaps for long.
    pub(super) fn find(&mut self, node: NodeId, blob: Digest, now: Moment) {
        if !self.useless.contains(&(blob, node)) {
            self.suspect(node, blob, now);
        }
    }

    /// A blob is needed after all.
    pub(super) fn acquit(&mut self, blob: Digest) {
        self.useless.remove_between((blob, NodeId(0)), (blob, NodeId(u64::MAX)), |_| true);
    }

    /// A blob is removed.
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
            // It may have been given again since.
            if self.released.get(&(node, blob)).is_some_and(|(_, until)| *until <= now) {
                self.released.remove(&(node, blob));
            }
        }
    }

    /// A node is told something of which the outcome may not be heard of.
    pub(super) fn doubt(&mut self, node: NodeId, now: Moment) {
        if !self.unsure.contains(&node) {
            self.unsure.set(node, Moment(now.0 + RELEASED_MILLIS));
        }
    }

    /// Whether a node has had orders since it last reported what it holds.
    pub(super) fn awaits_report(&self, node: NodeId) -> bool {
        self.unsure.contains(&node)
    }

    /// Whether what a node says of a blob is older than an order to remove it.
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

    /// A node has said what it has.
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

    /// A life of a node speaks. Another one than before has had no orders.
    pub(super) fn meet(&mut self, node: NodeId, boot: u64) {
        if self.lives.insert(node, boot) != Some(boot) {
            for key in self.orders_to(node).collect::<Vec<_>>() {
                self.released.remove(&key);
            }
            self.unsure.remove(&node);
        }
    }

    /// A node seems to be gone: if it comes back, it says what it has.
    pub(super) fn lose(&mut self, lost: NodeId) {
        self.unsure.remove(&lost);
    }

    /// How many blobs were removed.
    pub(super) fn collected(&self) -> u64 {
        self.collected
    }

    /// When a blob goes or a node is asked.
    pub(super) fn next(&self) -> Option<Moment> {
        [self.useless.next(), self.unsure.next()].into_iter().flatten().min()
    }
}

impl Coordinator {
    /// Removes what has been useless for long enough, and asks nodes that may have missed an order.
    pub(super) fn collect_garbage(&mut self) {
        while let Some(node) = self.garbage.unsure.pop_due(self.now) {
            self.garbage.doubt(node, self.now);
            self.commands.push_back(ClusterCommand::Ask { node });
        }
        // Without a quorum, the decision that made a blob useless may never become durable.
        let lag = self.pending.front().map_or(0, |(.., at)| self.now.millis_since(*at));
        while let Some((blob, node)) = self.garbage.useless.pop_due(self.now) {
            if lag > USELESS_MILLIS / 2 {
                self.garbage.suspect(node, blob, self.now);
            } else if self.is_useless_on(node, &blob) {
                self.remove_from(node, blob);
            }
        }
    }

    /// Orders a node to remove a blob, if it has it.
    pub(super) fn remove_from(&mut self, node: NodeId, blob: Digest) {
        if let Some(stamp) = self.hosts.remove_blob(node, &blob) {
            self.garbage.release(node, blob, stamp, self.now);
            self.commands.push_back(ClusterCommand::Release { node, blob, stamp });
        }
    }

    /// Nobody needs this blob any more, but it may be about to be made again.
    pub(super) fn abandon(&mut self, blob: Digest) {
        if !self.is_needed(&blob) {
            let holders = self.hosts.holders(&blob).map(|(id, _)| id);
            holders.for_each(|node| self.garbage.suspect(node, blob, self.now));
        }
    }

    /// Looks for data on nodes on which it is not placed.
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

    /// Whether a blob may go from this node: nobody needs it, or it is data that is placed
    /// elsewhere and lies there.
    fn is_useless_on(&self, node: NodeId, blob: &Digest) -> bool {
        if !self.is_needed(blob) {
            return true;
        }
        let needing = self.studies.all().map(|(_, study)| study);
        let mut needing =
            needing.filter(|study| study.keeps(blob) || study.has_data(blob)).peekable();
        // Nobody but an upload: it is placed where it is.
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
