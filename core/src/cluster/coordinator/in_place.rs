//! Where a new study's data goes, and the placement of shards that were already on the nodes.

use super::Coordinator;
use super::repair::sizes_of;
use crate::cluster::placement::{self, Placement, Room};
use crate::ids::NodeId;
use crate::record::{Creation, Manifest};
use std::collections::BTreeMap;

impl Coordinator {
    /// The holders of a new study's partitions.
    pub fn plan_study(&self, creation: &Creation) -> Placement {
        let Creation { spec, manifest, .. } = creation;
        let rooms = self.rooms(spec, self.largest_class(spec).unwrap_or(self.numerics));
        if !manifest.is_in_place() {
            return placement::place(&sizes_of(manifest), &rooms, self.replicas_of(manifest));
        }
        let mut placement = vec![Vec::new(); manifest.partitions.len()];
        self.keep_in_place(manifest, &mut placement, &rooms);
        placement
    }

    /// Makes every node that has a partition one of its holders, and adds others only up to the
    /// number of replicas. No holder is ever dropped. Returns whether the placement changed.
    pub(super) fn keep_in_place(
        &self,
        manifest: &Manifest,
        placement: &mut Placement,
        rooms: &[Room],
    ) -> bool {
        let can_run = |room: &&Room| self.hosts.get(room.node).is_none_or(|host| host.slots > 0);
        let rooms: Vec<&Room> = rooms.iter().filter(can_run).collect();
        let mut left: BTreeMap<NodeId, u64> = rooms.iter().map(|it| (it.node, it.bytes)).collect();
        let partitions = placement.len();
        let mut changed = false;
        for (at, holders) in placement.iter_mut().enumerate() {
            let blobs = manifest.partition(at);
            let before = holders.len();
            let lacks = |node: NodeId| {
                let missing = blobs.clone().filter(|blob| !self.hosts.hold(node, &blob.digest));
                missing.fold(None, |sum, blob| Some(sum.unwrap_or(0) + blob.bytes))
            };
            // If all nodes see the same files, each is still the first holder of one contiguous
            // range.
            let ring = rooms.iter().cycle().skip(at * rooms.len() / partitions).take(rooms.len());
            let mut others: Vec<(Option<u64>, NodeId)> = ring
                .filter(|room| !holders.contains(&room.node))
                .map(|room| (lacks(room.node), room.node))
                .collect();
            others.sort_by_key(|(bytes, _)| *bytes);
            let exists = blobs.clone().all(|it| self.hosts.holders(&it.digest).next().is_some());
            for (bytes, node) in others {
                let living = holders.iter().filter(|node| left.contains_key(node)).count();
                let is_wanted = exists && living < self.replicas_of(manifest) as usize;
                if bytes.is_none_or(|bytes| is_wanted && bytes <= left[&node]) {
                    left.entry(node).and_modify(|room| *room -= bytes.unwrap_or(0));
                    holders.push(node);
                }
            }
            changed |= holders.len() > before;
        }
        changed
    }
}
