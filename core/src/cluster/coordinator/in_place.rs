//! Where a new study's data goes, and the placement of shards that were already on the nodes.

use super::Coordinator;
use super::cached;
use super::groups::Groups;
use crate::cluster::placement::{self, NodeCapacity, Placement};
use crate::ids::NodeId;
use crate::record::Creation;
use crate::spec::Spec;
use std::collections::BTreeMap;

impl Coordinator {
    /// The holders of a new study's partitions.
    pub fn plan_study(&self, creation: &Creation) -> Placement {
        let Creation { spec, manifest, .. } = creation;
        let capacities = self.storage_capacities(spec, self.first_class(spec));
        let (groups, replicas) = (Groups::of(creation, false), self.replicas_of(manifest));
        let mut placement = vec![Vec::new(); groups.len()];
        if manifest.is_cached() {
            let readers = self.cache_nodes(&capacities, spec);
            if !readers.is_empty() {
                placement = cached::spread(&placement, &readers, replicas);
            }
        } else if manifest.is_in_place() {
            self.keep_in_place(&groups, replicas, &mut placement, &capacities);
        } else {
            placement = placement::place(&groups.sizes(), &capacities, replicas);
        }
        groups.expand(placement)
    }

    /// The nodes that can train on cached shards. Others need no copy.
    pub(super) fn cache_nodes(
        &self,
        capacities: &[NodeCapacity],
        spec: &Spec,
    ) -> Vec<NodeCapacity> {
        let can_run = |it: &&NodeCapacity| {
            self.hosts.get(it.node).is_some_and(|host| host.slots > 0 && host.can_run(spec))
        };
        capacities.iter().filter(can_run).copied().collect()
    }

    /// Makes every node that has a group one of its holders, and adds others only up to the
    /// number of replicas. No holder is ever dropped. Returns whether the placement changed.
    pub(super) fn keep_in_place(
        &self,
        groups: &Groups<'_>,
        replicas: u32,
        placement: &mut Placement,
        capacities: &[NodeCapacity],
    ) -> bool {
        let can_run = |capacity: &&NodeCapacity| {
            self.hosts.get(capacity.node).is_none_or(|host| host.slots > 0)
        };
        let capacities: Vec<&NodeCapacity> = capacities.iter().filter(can_run).collect();
        let mut free_bytes: BTreeMap<NodeId, u64> =
            capacities.iter().map(|capacity| (capacity.node, capacity.bytes)).collect();
        let partitions = placement.len();
        let mut changed = false;
        for (index, holders) in placement.iter_mut().enumerate() {
            let blobs = groups.blobs(index);
            let before = holders.len();
            let missing_bytes = |node: NodeId| {
                let missing =
                    blobs.clone().filter(|blob| !self.hosts.node_holds(node, &blob.digest));
                missing.fold(None, |sum, blob| Some(sum.unwrap_or(0) + blob.bytes))
            };
            // If all nodes see the same files, each is still the first holder of one contiguous
            // range.
            let ring = capacities
                .iter()
                .cycle()
                .skip(index * capacities.len() / partitions)
                .take(capacities.len());
            let mut others: Vec<(Option<u64>, NodeId)> = ring
                .filter(|capacity| !holders.contains(&capacity.node))
                .map(|capacity| (missing_bytes(capacity.node), capacity.node))
                .collect();
            others.sort_by_key(|(bytes, _)| *bytes);
            let exists =
                blobs.clone().all(|blob| self.hosts.holders(&blob.digest).next().is_some());
            for (bytes, node) in others {
                let live_holders =
                    holders.iter().filter(|node| free_bytes.contains_key(node)).count();
                let needs_replica = exists && live_holders < replicas as usize;
                if bytes.is_none_or(|bytes| needs_replica && bytes <= free_bytes[&node]) {
                    free_bytes.entry(node).and_modify(|free| *free -= bytes.unwrap_or(0));
                    holders.push(node);
                }
            }
            changed |= holders.len() > before;
        }
        changed
    }
}
