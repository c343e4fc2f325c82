//! Keeps every study's blobs for as long as the study exists: replaces the copies of a draining
//! node, replaces the lost replicas of an ended study's data, and drops corrupt copies.
//!
//! The copies that a running study needs for its own progress are in [`super::replication`].

use super::host::Host;
use super::managed_study::ManagedStudy;
use super::{ClusterCommand, Coordinator};
use crate::cluster::event_log::EventKind;
use crate::cluster::record::StudyId;
use crate::ids::{Digest, NodeId};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// How often a node must fail to take a further replica before a drain stops waiting for it. One
/// failure may be the fault of a source that has just been lost.
const REPLICA_ATTEMPTS: u32 = 3;

impl Coordinator {
    pub(super) fn review_inventory_if_due(&mut self) {
        let has_waited = self.repairs.stops_awaiting_reports(self.now);
        if self.drains.is_review_due(&self.hosts, self.now) || has_waited {
            self.copies.request_review(self.now);
        }
    }

    /// The blobs of a study that a draining node has yet to hand over.
    pub(super) fn to_hand_over(
        &self,
        host: &Host,
        node: NodeId,
        study: &ManagedStudy,
    ) -> BTreeSet<Digest> {
        let replicas = self.replicas_to_replace(host, study).map(|(_, blob)| blob);
        self.without_staying_copy(host, node, study).chain(replicas).collect()
    }

    /// The blobs of a study that would leave with a draining node. A copy of data or of an ended
    /// study may have been unread for long, so it counts only once it is verified. The only copy of an
    /// ended study's shard in place stays on its disk.
    fn without_staying_copy<'a>(
        &'a self,
        host: &'a Host,
        node: NodeId,
        study: &'a ManagedStudy,
    ) -> impl Iterator<Item = Digest> + 'a {
        let is_live = study.engine().is_some();
        study.blobs().into_iter().filter(|blob| host.holds(blob)).filter(move |blob| {
            if study.reads_in_place(blob) {
                is_live && self.is_only_on(node, blob)
            } else if is_live && !study.has_data(blob) {
                self.is_only_on(node, blob)
            } else {
                !self.staying_holders(blob).any(|other| self.drains.is_verified(other, *blob))
            }
        })
    }

    /// The blobs of a study that would be short of replicas without a draining node, each with a
    /// node that can take one. If the node left before they are copied, one fault could lose them.
    fn replicas_to_replace<'a>(
        &'a self,
        host: &'a Host,
        study: &'a ManagedStudy,
    ) -> impl Iterator<Item = (NodeId, Digest)> + 'a {
        let replicated = study.states_to_copy().into_iter().filter(|it| !it.only_hops);
        let replicated: BTreeSet<Digest> =
            replicated.map(|it| it.state).chain(study.replicated_blobs()).collect();
        let held = study.blobs().into_iter().filter(|blob| host.holds(blob));
        held.filter_map(move |blob| {
            if study.manifest().is_cached() && study.reads_in_place(&blob) {
                return None;
            }
            let replicas = if replicated.contains(&blob) { 2 } else { 1 };
            let replicas = replicas.max(self.replicas_of_data(&blob, study));
            if !(1..replicas).contains(&self.staying_holders(&blob).count()) {
                return None;
            }
            let bytes = study.bytes_of_data(&blob).unwrap_or(0);
            let can_take = |node: NodeId, host: &Host| {
                host.free_bytes > bytes && self.copies.failures(node, blob) < REPLICA_ATTEMPTS
            };
            Some((self.new_holder_for(&blob, study, can_take)?, blob))
        })
    }

    /// How many copies a blob should have as data of a study. Copies beyond its placement would be
    /// collected.
    fn replicas_of_data(&self, blob: &Digest, study: &ManagedStudy) -> usize {
        let replicas = self.replicas_of(study.manifest()) as usize;
        let placed = study.holders_of(blob).map(Vec::len).max().unwrap_or(replicas);
        if study.has_data(blob) { replicas.min(placed) } else { 0 }
    }

    /// Whether a staying node that has not failed to take a blob is about to get a copy.
    fn is_copy_expected(&self, blob: &Digest) -> bool {
        self.hosts.iter().any(|(node, host)| {
            !host.draining
                && !host.holds(blob)
                && self.copies.is_pending(node, *blob)
                && self.copies.failures(node, *blob) == 0
        })
    }

    fn staying_holders(&self, blob: &Digest) -> impl Iterator<Item = NodeId> {
        self.hosts.holders(blob).filter(|(_, host)| !host.draining).map(|(node, _)| node)
    }

    /// Whether every other node that has a blob is draining.
    pub(super) fn is_only_on(&self, node: NodeId, blob: &Digest) -> bool {
        self.hosts.holders(blob).all(|(id, host)| id == node || host.draining)
    }

    /// Queues the copies that no running study would ask for.
    pub(super) fn queue_inventory_copies(&mut self) {
        let mut copies: Vec<(NodeId, Digest, StudyId)> = Vec::new();
        let is_settled = self.repairs.is_settled();
        for (id, study) in self.studies.all() {
            let is_live = study.engine().is_some();
            let mut blobs = Vec::new();
            for (node, host) in self.hosts.iter().filter(|(_, host)| host.draining) {
                let is_placed = is_live && !self.capacities_for(study).is_empty();
                // The partitions of a running study move with their placement.
                let moves = |blob: &Digest| is_placed && study.holders_of(blob).next().is_some();
                for blob in self.without_staying_copy(host, node, study) {
                    let failures = |holder: &NodeId| self.copies.failures(*holder, blob);
                    match self.staying_holders(&blob).min_by_key(failures) {
                        Some(holder) => copies.push((holder, blob, id)),
                        None if moves(&blob) => {}
                        None => blobs.push(blob),
                    }
                }
                for (holder, blob) in self.replicas_to_replace(host, study) {
                    let awaits_placement = moves(&blob) && !self.drains.is_replanned(node);
                    if !awaits_placement && !self.is_copy_expected(&blob) {
                        copies.push((holder, blob, id));
                    }
                }
            }
            if is_settled && !is_live && !study.manifest().is_in_place() {
                let lacks_copy = |blob: &&Digest| {
                    (1..self.replicas_of_data(blob, study)).contains(&self.copies_of(blob))
                };
                blobs.extend(study.data().filter(lacks_copy));
            }
            let request = |blob| Some((self.new_holder_for(&blob, study, |_, _| true)?, blob, id));
            copies.extend(blobs.into_iter().filter_map(request));
        }
        for (node, blob, study) in copies {
            self.copies.enqueue_replica(node, blob, study, self.hosts.node_holds(node, &blob));
        }
    }

    pub(super) fn copies_of(&self, blob: &Digest) -> usize {
        self.hosts.holders(blob).count()
    }

    /// The node for another copy of a blob. The choice is stable, so a repeated review starts no
    /// second transfer, and it spreads the blobs over equally suitable nodes.
    fn new_holder_for(
        &self,
        blob: &Digest,
        study: &ManagedStudy,
        can_take: impl Fn(NodeId, &Host) -> bool,
    ) -> Option<NodeId> {
        let spec = &study.study().creation.spec;
        let bytes = study.bytes_of_data(blob).unwrap_or(0);
        let rank = |(node, host): &(NodeId, &Host)| {
            let is_placed = study.holders_of(blob).any(|holders| holders.contains(node));
            let can_train = host.can_run(spec) && study.is_compatible(host);
            let merits = (!host.suspected, host.free_bytes > bytes, is_placed, can_train);
            let spread = Digest::of(&[&blob.0[..], &node.0.to_le_bytes()].concat());
            (self.copies.failures(*node, *blob), Reverse(merits), spread)
        };
        let candidates = self.hosts.iter().filter(|(_, host)| !host.draining && !host.holds(blob));
        candidates
            .filter(|(node, host)| can_take(*node, host))
            .min_by_key(rank)
            .map(|(node, _)| node)
    }

    /// Tells the engines that count on a node's copy of a checkpoint that it is gone.
    pub(super) fn report_lost_copy(&mut self, node: NodeId, state: &Digest) {
        for id in self.studies.live_ids() {
            if let Some(engine) = self.studies.engine_mut(id).filter(|engine| engine.keeps(state)) {
                engine.copy_lost(node, state);
                self.drain_engine(id);
            }
        }
    }

    /// Stops counting a node's copy. Nothing is deleted: the message may be a duplicate that arrives
    /// after the copy was replaced, and the node's next report then brings the copy back.
    pub(super) fn copy_corrupt(&mut self, node: NodeId, blob: Digest) {
        if self.hosts.remove_blob(node, &blob).is_none() {
            return;
        }
        self.commands.push_back(ClusterCommand::Ask { node });
        self.garbage.schedule_report(node, self.now);
        let owners =
            self.studies.all().filter(|(_, s)| s.has_data(&blob) || s.needs_checkpoint(&blob));
        let owners: Vec<(StudyId, String)> =
            owners.map(|(id, study)| (id, study.study().creation.spec.name.clone())).collect();
        let copies = self.copies_of(&blob) as u32;
        self.report_lost_copy(node, &blob);
        for (id, study) in owners {
            self.log_event(
                EventKind::CopyCorrupt { study, name: self.node_name(node), copies },
                None,
            );
            self.refresh_offer(id, node);
        }
        self.copies.forget_failures(&blob);
        self.restores.list_again();
        self.copies.request_review(self.now);
        self.repairs.request_review(self.now);
    }
}
