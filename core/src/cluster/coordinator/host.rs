//! The coordinator's view of the live nodes: their compute resources and the blobs they hold.

use crate::ids::{Digest, NodeId, Stamp};
use crate::program::ProgramSpec;
use crate::record::Blob;
use crate::resources::{Capacity, Labels};
use crate::spec::Spec;
use std::collections::{BTreeMap, BTreeSet};

/// A live node.
#[derive(Debug, Clone)]
pub(super) struct Host {
    pub(super) incarnation: u64,
    pub(super) slots: u32,
    pub(super) numerics: Digest,
    /// Free disk space at its last report.
    pub(super) free_bytes: u64,
    pub(super) draining: bool,
    pub(super) capacity: Option<Capacity>,
    /// The kind of its device; `None` if its version does not report it.
    pub(super) device: Option<String>,
    pub(super) labels: Labels,
    /// Its heartbeats are late.
    pub(super) suspected: bool,
    /// Only [`Hosts`] may change this, because it keeps the reverse index.
    held: BTreeMap<Digest, Stamp>,
}

impl Host {
    /// A node whose blobs are not known yet.
    pub(super) fn new(
        incarnation: u64,
        slots: u32,
        numerics: Digest,
        free_bytes: u64,
        draining: bool,
    ) -> Self {
        let held = BTreeMap::new();
        Self {
            incarnation,
            slots,
            numerics,
            free_bytes,
            draining,
            capacity: None,
            device: None,
            labels: Labels::new(),
            suspected: false,
            held,
        }
    }

    /// Whether its device and numerics class are compatible with a study that runs in `class`.
    pub(super) fn is_compatible(&self, spec: &Spec, class: Digest) -> bool {
        self.has_device_for(spec) && (self.numerics == class || spec.runs_in_any_class())
    }

    fn has_device_for(&self, spec: &Spec) -> bool {
        spec.device()
            .zip(self.device.as_deref())
            .is_none_or(|(required, actual)| required == actual)
    }

    /// Whether it could run one trial of a study if it ran nothing else.
    pub(super) fn has_resources_for(&self, spec: &Spec) -> bool {
        let fits = |program: &ProgramSpec| {
            self.capacity.is_some_and(|capacity| capacity.fits(&program.resources, &[]) > 0)
        };
        spec.program.as_ref().is_none_or(fits) && self.has_labels_for(spec)
    }

    pub(super) fn has_labels_for(&self, spec: &Spec) -> bool {
        spec.selector().is_none_or(|selector| selector.matches(&self.labels))
    }

    /// Whether it is not draining and could run the study, regardless of numerics class.
    pub(super) fn can_run(&self, spec: &Spec) -> bool {
        !self.draining
            && self.slots > 0
            && self.has_device_for(spec)
            && self.has_resources_for(spec)
    }

    /// Whether it offers the same as `other`, apart from blobs, and `other` was not suspected.
    fn is_unchanged_from(&self, other: &Host) -> bool {
        let key = |host: &Host| (host.incarnation, host.slots, host.numerics, host.draining);
        key(self) == key(other) && !other.suspected
    }

    /// The stamp of a blob that it has.
    pub(super) fn stamp(&self, blob: &Digest) -> Option<Stamp> {
        self.held.get(blob).copied()
    }

    pub(super) fn holds(&self, blob: &Digest) -> bool {
        self.held.contains_key(blob)
    }

    pub(super) fn holds_all<'a>(&self, mut blobs: impl Iterator<Item = &'a Blob>) -> bool {
        blobs.all(|blob| self.holds(&blob.digest))
    }
}

/// All live nodes, and an index from each blob to its holders.
#[derive(Debug, Default)]
pub(super) struct Hosts {
    hosts: BTreeMap<NodeId, Host>,
    holders: BTreeMap<Digest, BTreeSet<NodeId>>,
    total_slots: usize,
}

impl Hosts {
    pub(super) fn get(&self, node: NodeId) -> Option<&Host> {
        self.hosts.get(&node)
    }

    /// Mutable access to everything but the node's blobs.
    pub(super) fn get_mut(&mut self, node: NodeId) -> Option<&mut Host> {
        self.hosts.get_mut(&node)
    }

    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.hosts.contains_key(&node)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (NodeId, &Host)> {
        self.hosts.iter().map(|(id, host)| (*id, host))
    }

    /// All nodes in ring order by id, starting after `after`.
    pub(super) fn ring(&self, after: NodeId) -> impl Iterator<Item = (NodeId, &Host)> {
        let start = NodeId(after.0.saturating_add(1));
        let ring = self.hosts.range(start..).chain(self.hosts.range(..start));
        ring.map(|(id, host)| (*id, host))
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.hosts.keys().copied()
    }

    /// The total number of slots.
    pub(super) fn slots_len(&self) -> usize {
        self.total_slots
    }

    /// Adds or updates a node, and returns whether it was already known and is unchanged. The same
    /// incarnation keeps its known blobs.
    pub(super) fn upsert(&mut self, node: NodeId, mut host: Host) -> bool {
        if let Some(known) =
            self.hosts.get_mut(&node).filter(|known| known.incarnation == host.incarnation)
        {
            self.total_slots = self.total_slots - known.slots as usize + host.slots as usize;
            host.held = std::mem::take(&mut known.held);
            let same = host.is_unchanged_from(known);
            *known = host;
            return same;
        }
        self.remove(node);
        self.total_slots += host.slots as usize;
        self.hosts.insert(node, host);
        false
    }

    /// Keeps only the reported blobs that are unknown or have a newer stamp. This is a linear merge
    /// of two sorted lists, because nodes repeatedly report thousands of blobs.
    pub(super) fn retain_new_blobs(&self, node: NodeId, reported: &mut Vec<(Digest, Stamp)>) {
        let Some(host) = self.hosts.get(&node) else { return };
        let mut known = host.held.iter().peekable();
        reported.retain(|(blob, stamp)| {
            while known.next_if(|(before, _)| *before < blob).is_some() {}
            known.peek().is_none_or(|(next, known)| *next != blob || *known < stamp)
        });
    }

    pub(super) fn remove(&mut self, node: NodeId) -> Option<Host> {
        let host = self.hosts.remove(&node)?;
        self.total_slots -= host.slots as usize;
        for blob in host.held.keys() {
            self.remove_holder(node, blob);
        }
        Some(host)
    }

    fn remove_holder(&mut self, node: NodeId, blob: &Digest) {
        if let Some(holders) = self.holders.get_mut(blob) {
            holders.remove(&node);
            if holders.is_empty() {
                self.holders.remove(blob);
            }
        }
    }

    /// Records that a node holds a blob. Returns whether the blob or its stamp is new.
    pub(super) fn add_blob(&mut self, node: NodeId, blob: Digest, stamp: Stamp) -> bool {
        let Some(host) = self.hosts.get_mut(&node) else { return false };
        let is_new = host.stamp(&blob).is_none_or(|known| known < stamp);
        if is_new {
            host.held.insert(blob, stamp);
            self.holders.entry(blob).or_default().insert(node);
        }
        is_new
    }

    /// Records that a node no longer holds a blob. Returns its stamp, if it held it.
    pub(super) fn remove_blob(&mut self, node: NodeId, blob: &Digest) -> Option<Stamp> {
        let stamp = self.hosts.get_mut(&node)?.held.remove(blob)?;
        self.remove_holder(node, blob);
        Some(stamp)
    }

    pub(super) fn node_holds(&self, node: NodeId, blob: &Digest) -> bool {
        self.hosts.get(&node).is_some_and(|host| host.holds(blob))
    }

    /// The nodes that hold a blob, ordered by id.
    pub(super) fn holders(&self, blob: &Digest) -> impl Iterator<Item = (NodeId, &Host)> {
        let holders = self.holders.get(blob).into_iter().flatten();
        holders.filter_map(|node| Some((*node, self.hosts.get(node)?)))
    }

    /// The holders of a blob, with suspected nodes last because a request to them may take seconds.
    pub(super) fn sources(&self, blob: &Digest) -> Vec<NodeId> {
        let mut sources: Vec<(bool, NodeId)> =
            self.holders(blob).map(|(id, host)| (host.suspected, id)).collect();
        sources.sort();
        sources.into_iter().map(|(_, id)| id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holder_index_tracks_node_and_blob_changes() {
        let blob = |name: &str| Digest::of(name.as_bytes());
        let host = |incarnation| Host::new(incarnation, 1, Digest([0; 32]), 0, false);
        let mut hosts = Hosts::default();
        for (node, held) in [(1, &["a", "b"][..]), (2, &["b"]), (3, &[])] {
            assert!(!hosts.upsert(NodeId(node), host(1)));
            for name in held.iter() {
                hosts.add_blob(NodeId(node), blob(name), Stamp(1));
            }
        }
        let sources =
            |hosts: &Hosts, name| hosts.sources(&blob(name)).iter().map(|n| n.0).collect();
        let of = |hosts: &Hosts| -> [Vec<u64>; 2] { ["a", "b"].map(|name| sources(hosts, name)) };
        assert_eq!(of(&hosts), [vec![1], vec![1, 2]]);
        hosts.get_mut(NodeId(1)).unwrap().suspected = true;
        assert!(hosts.add_blob(NodeId(3), blob("a"), Stamp(5)));
        assert!(!hosts.add_blob(NodeId(3), blob("a"), Stamp(4)));
        assert_eq!(of(&hosts), [vec![3, 1], vec![2, 1]]);
        assert_eq!(hosts.remove_blob(NodeId(3), &blob("a")), Some(Stamp(5)));
        assert!(hosts.upsert(NodeId(2), host(1)));
        assert!(hosts.node_holds(NodeId(2), &blob("b")), "it is the same incarnation");
        hosts.upsert(NodeId(2), host(2));
        hosts.add_blob(NodeId(2), blob("a"), Stamp(1));
        hosts.remove(NodeId(1));
        assert_eq!((of(&hosts), hosts.slots_len()), ([vec![2], vec![]], 2));
        let ring: Vec<u64> = hosts.ring(NodeId(2)).map(|(id, _)| id.0).collect();
        assert_eq!(ring, [3, 2]);
    }

    #[test]
    fn only_unknown_or_newer_blobs_are_retained() {
        let mut hosts = Hosts::default();
        let node = NodeId(1);
        let blob = |first| Digest([first; 32]);
        hosts.upsert(node, Host::new(1, 1, blob(0), 0, false));
        for (first, stamp) in [(2, 5), (4, 5), (6, 5), (8, 5)] {
            hosts.add_blob(node, blob(first), Stamp(stamp));
        }
        let reported = [(1, 1), (2, 5), (4, 6), (5, 1), (8, 4), (9, 1)];
        let mut reported = reported.map(|(first, stamp)| (blob(first), Stamp(stamp))).to_vec();
        hosts.retain_new_blobs(node, &mut reported);
        let retained: Vec<u8> = reported.iter().map(|(blob, _)| blob.0[0]).collect();
        assert_eq!(retained, [1, 4, 5, 9]);
    }
}
