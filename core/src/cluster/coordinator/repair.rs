//! Re-replicates data that has lost holders, and rebalances it onto new nodes.

use super::cached;
use super::host::Host;
use super::managed_study::ManagedStudy;
use super::{ClusterRecord, Coordinator, REPLACE_MILLIS, REVIEW_MILLIS};
use crate::cluster::event_log::EventKind;
use crate::cluster::placement::{self, NodeCapacity, Placement};
use crate::cluster::record::StudyId;
use crate::deadlines::Deadlines;
use crate::ids::{Digest, NodeId, Timestamp};
use crate::record::{Blob, Manifest};
use crate::spec::Spec;
use std::collections::{BTreeMap, BTreeSet};

/// When data is next repaired, and which nodes may still bring their copies back.
pub(super) struct Repairs {
    /// Offline data holders, including those not yet seen in this term, and when each is replaced.
    absent: Deadlines<NodeId>,
    review_at: Option<Timestamp>,
    /// Until when nodes may still report copies of ended studies to this new leader.
    reports_awaited_until: Option<Timestamp>,
}

impl Repairs {
    pub(super) fn new(has_studies: bool, now: Timestamp) -> Self {
        let reports_awaited_until = has_studies.then_some(Timestamp(now.0 + REPLACE_MILLIS));
        Self { absent: Deadlines::default(), review_at: None, reports_awaited_until }
    }

    /// Schedules a review of data placement. Changes in quick succession share one review.
    pub(super) fn request_review(&mut self, now: Timestamp) {
        self.review_at.get_or_insert(Timestamp(now.0 + REVIEW_MILLIS));
    }

    /// Starts the wait for an offline node, unless it has started already.
    pub(super) fn wait_for(&mut self, node: NodeId, now: Timestamp) {
        if !self.awaits(node) {
            self.absent.set(node, Timestamp(now.0 + REPLACE_MILLIS));
        }
    }

    pub(super) fn node_joined(&mut self, node: NodeId) {
        self.absent.remove(&node);
    }

    pub(super) fn awaits(&self, node: NodeId) -> bool {
        self.absent.contains(&node)
    }

    pub(super) fn awaits_reports(&self) -> bool {
        self.reports_awaited_until.is_some()
    }

    pub(super) fn stops_awaiting_reports(&mut self, now: Timestamp) -> bool {
        self.reports_awaited_until.take_if(|until| *until <= now).is_some()
    }

    pub(super) fn is_settled(&self) -> bool {
        !self.awaits_reports() && self.absent.next().is_none()
    }

    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        [self.absent.next(), self.review_at, self.reports_awaited_until].into_iter().flatten().min()
    }
}

impl Coordinator {
    /// Repairs and rebalances the placements, if a review is due.
    pub(super) fn repair(&mut self) {
        while self.repairs.absent.pop_due(self.now).is_some() {
            self.repairs.review_at = Some(self.now);
            self.copies.request_review(self.now);
        }
        self.lift_bars();
        if self.downloads.expire(self.now) {
            self.repairs.review_at = Some(self.now);
        }
        if self.repairs.review_at.take_if(|at| *at <= self.now).is_none() {
            return;
        }
        // Nodes that have been offline only briefly still count as holders.
        let placed = self.studies.live().flat_map(|(_, study)| study.placement.iter().flatten());
        let absent: BTreeSet<NodeId> =
            placed.copied().filter(|node| self.repairs.awaits(*node)).collect();
        let absent: Vec<NodeCapacity> =
            absent.into_iter().map(|node| NodeCapacity { node, slots: 1, bytes: 0 }).collect();
        let mut moved = Vec::new();
        for id in self.studies.live_ids() {
            let finishing = self.finishing_nodes(id);
            if !finishing.is_empty() {
                self.repairs.request_review(self.now);
            }
            let absent: Vec<NodeCapacity> = finishing
                .into_iter()
                .map(|node| NodeCapacity { node, slots: 1, bytes: 0 })
                .chain(absent.iter().copied())
                .collect();
            let Some(study) = self.studies.get(id) else { continue };
            let absent = if self.has_stray_data(study) { Vec::new() } else { absent };
            if let Some(placement) =
                self.revised_placement(study, &self.capacities_for(study), &absent)
            {
                self.batches
                    .push(ClusterRecord::Placed { study: id, placement: placement.clone() });
                self.studies.get_mut(id).expect("the study is live").set_placement(placement);
                moved.push(id);
            }
        }
        self.drains.placements_revised(&self.hosts);
        for id in moved {
            let study =
                self.studies.get(id).map(|managed| managed.study().creation.spec.name.clone());
            if let Some(study) = study {
                self.log_event(EventKind::DataMoved { study }, None);
            }
            self.queue_data_copies(id);
            self.repairs.request_review(self.now);
            for node in self.hosts.nodes().collect::<Vec<_>>().iter() {
                self.refresh_offer(id, *node);
            }
        }
        self.review_restores();
        self.review_downloads();
        self.mark_misplaced_data();
    }

    /// Whether a partition has none of its holders, but is on a node that could compute it, as after a
    /// restore. The study then need not wait for those that are absent.
    fn has_stray_data(&self, study: &ManagedStudy) -> bool {
        let spec = &study.study().creation.spec;
        study.placed().any(|(blob, placed)| {
            let mut holders = self.hosts.holders(&blob.digest);
            placed.iter().all(|node| !self.hosts.contains(*node))
                && holders.any(|(_, host)| host.can_run(spec) && study.is_compatible(host))
        })
    }

    /// Draining nodes on which programs of a study still run. They keep its data until then.
    fn finishing_nodes(&self, id: StudyId) -> BTreeSet<NodeId> {
        if !self
            .studies
            .get(id)
            .is_some_and(|study| study.study().creation.spec.workload().keeps_slots())
        {
            return BTreeSet::new();
        }
        let nodes = self.slots.iter().filter(|(_, owner)| **owner == id).map(|(slot, _)| slot.node);
        nodes.filter(|node| self.hosts.get(*node).is_some_and(|host| host.draining)).collect()
    }

    /// A study's new placement, or `None` if it is unchanged.
    fn revised_placement(
        &self,
        study: &ManagedStudy,
        capacities: &[NodeCapacity],
        absent: &[NodeCapacity],
    ) -> Option<Placement> {
        if capacities.is_empty() {
            return None;
        }
        let manifest = study.manifest();
        let replicas = self.replicas_of(manifest);
        let groups = study.groups();
        let mut placement = groups.collapse(&study.placement);
        if manifest.is_cached() {
            let mut readers = self.cache_nodes(capacities, &study.study().creation.spec);
            readers.retain(|it| !study.bars.has(it.node));
            // A node that is back soon still has its cache.
            let is_awaited = |node: &NodeId| absent.iter().any(|it| it.node == *node);
            if readers.is_empty() || placement.iter().flatten().any(is_awaited) {
                return None;
            }
            let placement = groups.expand(cached::spread(&placement, &readers, replicas));
            return (placement != study.placement).then_some(placement);
        }
        let sizes = groups.sizes();
        let holds = |group: usize, node: NodeId| {
            self.hosts.get(node).is_some_and(|host| host.holds_all(groups.blobs(group)))
        };
        let counted: Vec<NodeCapacity> = capacities.iter().chain(absent).copied().collect();
        let changed = if manifest.is_in_place() {
            self.keep_in_place(&groups, replicas, &mut placement, &counted)
        } else {
            // Rebalance only when no holder is absent, or data would move twice.
            placement::repair(&mut placement, &sizes, &counted, replicas, holds)
                || absent.is_empty()
                    && placement::balance(&mut placement, &sizes, capacities, replicas, holds)
        };
        changed.then(|| groups.expand(placement))
    }

    /// Offers nodes to their studies again once their bars have ended.
    fn lift_bars(&mut self) {
        for id in self.studies.live_ids() {
            let study = self.studies.get_mut(id);
            for node in study.map(|it| it.bars.expire(self.now)).unwrap_or_default() {
                self.refresh_offer(id, node);
                self.repairs.review_at = Some(self.now);
            }
        }
    }

    /// On how many nodes each partition should be. Shards on the nodes' own disks are submitted
    /// with `replicas = 1` by default.
    pub(super) fn replicas_of(&self, manifest: &Manifest) -> u32 {
        let configured = manifest.shards.as_ref().and_then(|shards| shards.replicas);
        configured.unwrap_or(self.replicas)
    }

    pub(super) fn capacities_for(&self, study: &ManagedStudy) -> Vec<NodeCapacity> {
        self.storage_capacities(&study.study().creation.spec, study.class())
    }

    /// The nodes that may hold a study's data, with their free space: those that can run it and, if
    /// these are fewer than the replicas, other compatible ones.
    pub(super) fn storage_capacities(&self, spec: &Spec, class: Digest) -> Vec<NodeCapacity> {
        let incoming = self.incoming_bytes();
        let compatible =
            self.hosts.iter().filter(|(_, host)| !host.draining && host.is_compatible(spec, class));
        let (mut open, others): (Vec<_>, Vec<_>) =
            compatible.partition(|(_, host)| host.can_run(spec));
        let lacking = (self.replicas as usize).saturating_sub(open.len());
        open.extend(others.into_iter().take(lacking));
        let capacity_of = |(id, host): (NodeId, &Host)| {
            let bytes =
                host.free_bytes.saturating_sub(incoming.get(&id).copied().unwrap_or_default());
            NodeCapacity { node: id, slots: host.slots, bytes }
        };
        open.into_iter().map(capacity_of).collect()
    }

    /// For each node, the bytes of data that is placed on it but has not arrived. Data without any
    /// holder is not counted, because it may never arrive.
    fn incoming_bytes(&self) -> BTreeMap<NodeId, u64> {
        let lacks = |node: &NodeId, blob: &Blob| {
            self.hosts.get(*node).is_some_and(|host| !host.holds(&blob.digest))
        };
        // Studies may share their data.
        let mut pending: BTreeMap<(NodeId, Digest), u64> = BTreeMap::new();
        for (_, study) in self.studies.live() {
            let manifest = &study.study().creation.manifest;
            let nodes = self.hosts.nodes();
            let shared = nodes.flat_map(|node| manifest.shared().map(move |blob| (node, blob)));
            let placed = study
                .placed()
                .flat_map(|(blob, holders)| holders.iter().map(move |node| (*node, blob)));
            let lacking = shared.chain(placed).filter(|(node, blob)| lacks(node, blob));
            pending.extend(lacking.map(|(node, blob)| ((node, blob.digest), blob.bytes)));
        }
        let mut incoming = BTreeMap::new();
        for ((node, blob), bytes) in pending {
            if self.hosts.holders(&blob).next().is_some() {
                *incoming.entry(node).or_default() += bytes;
            }
        }
        incoming
    }
}
