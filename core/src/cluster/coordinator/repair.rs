//! Re-replicates data that has lost holders, and rebalances it onto new nodes.

use super::host::Host;
use super::led_study::LedStudy;
use super::{ClusterRecord, Coordinator, REVIEW_MILLIS};
use crate::cluster::diary::Happening;
use crate::cluster::placement::{self, Placement, Room};
use crate::cluster::record::StudyId;
use crate::ids::{Digest, Moment, NodeId};
use crate::record::{Blob, Manifest};
use crate::spec::Spec;
use std::collections::{BTreeMap, BTreeSet};

impl Coordinator {
    /// Schedules a review of data placement. Changes in quick succession share one review.
    pub(super) fn review_placements(&mut self) {
        self.placements_at.get_or_insert(Moment(self.now.0 + REVIEW_MILLIS));
    }

    /// Repairs and rebalances the placements, if a review is due.
    pub(super) fn repair(&mut self) {
        while self.absent.pop_due(self.now).is_some() {
            self.placements_at = Some(self.now);
        }
        if self.downloads.expire(self.now) {
            self.placements_at = Some(self.now);
        }
        if self.placements_at.is_none_or(|at| at > self.now) {
            return;
        }
        self.placements_at = None;
        // Nodes that have been offline only briefly still count as holders.
        let placed = self.studies.live().flat_map(|(_, study)| study.placement.iter().flatten());
        let absent: BTreeSet<NodeId> =
            placed.copied().filter(|node| self.absent.contains(node)).collect();
        let absent: Vec<Room> =
            absent.into_iter().map(|node| Room { node, slots: 1, bytes: 0 }).collect();
        let mut moved = Vec::new();
        for id in self.studies.live_ids() {
            let finishing = self.finishing(id);
            if !finishing.is_empty() {
                self.review_placements();
            }
            let absent: Vec<Room> = finishing
                .into_iter()
                .map(|node| Room { node, slots: 1, bytes: 0 })
                .chain(absent.iter().copied())
                .collect();
            let Some(study) = self.studies.get(id) else { continue };
            let absent = if self.has_stray_data(study) { Vec::new() } else { absent };
            if let Some(placement) = self.placed_anew(study, &self.rooms_of(study), &absent) {
                self.decided
                    .push(ClusterRecord::Placed { study: id, placement: placement.clone() });
                self.studies.get_mut(id).expect("the study is live").place(placement);
                moved.push(id);
            }
        }
        for id in moved {
            let study = self.studies.get(id).map(|it| it.study().creation.spec.name.clone());
            if let Some(study) = study {
                self.note(Happening::DataMoved { study }, None);
            }
            self.want_data(id);
            self.review_placements();
            for it in self.hosts.nodes().collect::<Vec<_>>().iter() {
                self.offer_anew(id, *it);
            }
        }
        self.review_downloads();
        self.find_misplaced_data();
    }

    /// Whether a partition has none of its holders, but is on a node that could compute it, as after a
    /// restore. The study then need not wait for those that are absent.
    fn has_stray_data(&self, study: &LedStudy) -> bool {
        let spec = &study.study().creation.spec;
        study.placed().any(|(blob, placed)| {
            let mut holders = self.hosts.holders(&blob.digest);
            placed.iter().all(|node| !self.hosts.contains(*node))
                && holders.any(|(_, host)| host.can_run(spec) && study.suits(host))
        })
    }

    /// Draining nodes on which programs of a study still run. They keep its data until then.
    fn finishing(&self, id: StudyId) -> BTreeSet<NodeId> {
        if !self.studies.get(id).is_some_and(|it| it.study().creation.spec.workload().keeps_slots())
        {
            return BTreeSet::new();
        }
        let nodes = self.slots.iter().filter(|(_, owner)| **owner == id).map(|(slot, _)| slot.node);
        nodes.filter(|node| self.hosts.get(*node).is_some_and(|host| host.draining)).collect()
    }

    /// A study's new placement, or `None` if it is unchanged.
    fn placed_anew(&self, study: &LedStudy, rooms: &[Room], absent: &[Room]) -> Option<Placement> {
        if rooms.is_empty() {
            return None;
        }
        let manifest = study.manifest();
        let replicas = self.replicas_of(manifest);
        let sizes = sizes_of(manifest);
        let holds = |at: usize, node: NodeId| {
            self.hosts.get(node).is_some_and(|host| host.holds_all(manifest.partition(at)))
        };
        let counted: Vec<Room> = rooms.iter().chain(absent).copied().collect();
        let mut placement = study.placement.clone();
        if manifest.is_in_place() {
            return self.keep_in_place(manifest, &mut placement, &counted).then_some(placement);
        }
        // Rebalance only when no holder is absent, or data would move twice.
        let changed = placement::repair(&mut placement, &sizes, &counted, replicas, holds)
            || absent.is_empty()
                && placement::balance(&mut placement, &sizes, rooms, replicas, holds);
        changed.then_some(placement)
    }

    /// On how many nodes each partition should be. Shards on the nodes' own disks are submitted
    /// with `replicas = 1` by default.
    pub(super) fn replicas_of(&self, manifest: &Manifest) -> u32 {
        let own = manifest.shards.as_ref().and_then(|shards| shards.replicas);
        own.unwrap_or(self.replicas)
    }

    pub(super) fn rooms_of(&self, study: &LedStudy) -> Vec<Room> {
        self.rooms(&study.study().creation.spec, study.class())
    }

    /// The nodes that may hold a study's data, with their free space: those that can run it and, if
    /// these are fewer than the replicas, other compatible ones.
    pub(super) fn rooms(&self, spec: &Spec, class: Digest) -> Vec<Room> {
        let promised = self.promised();
        let suited =
            self.hosts.iter().filter(|(_, host)| !host.draining && host.suits(spec, class));
        let (mut open, others): (Vec<_>, Vec<_>) = suited.partition(|(_, host)| host.can_run(spec));
        let lacking = (self.replicas as usize).saturating_sub(open.len());
        open.extend(others.into_iter().take(lacking));
        let room = |(id, host): (NodeId, &Host)| {
            let bytes = host.room.saturating_sub(promised.get(&id).copied().unwrap_or_default());
            Room { node: id, slots: host.slots, bytes }
        };
        open.into_iter().map(room).collect()
    }

    /// For each node, the bytes of data that is placed on it but has not arrived. Data without any
    /// holder is not counted, because it may never arrive.
    fn promised(&self) -> BTreeMap<NodeId, u64> {
        let lacks = |node: &NodeId, blob: &Blob| {
            self.hosts.get(*node).is_some_and(|host| !host.holds(&blob.digest))
        };
        // Studies may share their data.
        let mut awaited: BTreeMap<(NodeId, Digest), u64> = BTreeMap::new();
        for (_, study) in self.studies.live() {
            let manifest = &study.study().creation.manifest;
            let nodes = self.hosts.nodes();
            let everybody = nodes.flat_map(|node| manifest.shared().map(move |blob| (node, blob)));
            let placed = study
                .placed()
                .flat_map(|(blob, holders)| holders.iter().map(move |it| (*it, blob)));
            let lacking = everybody.chain(placed).filter(|(node, blob)| lacks(node, blob));
            awaited.extend(lacking.map(|(node, blob)| ((node, blob.digest), blob.bytes)));
        }
        let mut promised = BTreeMap::new();
        for ((node, blob), bytes) in awaited {
            if self.hosts.holders(&blob).next().is_some() {
                *promised.entry(node).or_default() += bytes;
            }
        }
        promised
    }
}

pub(super) fn sizes_of(manifest: &Manifest) -> Vec<u64> {
    manifest.partitions.iter().map(|blob| blob.bytes).collect()
}
