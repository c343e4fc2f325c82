//! When a draining node may leave, and which of its copies still count until then.

use super::Coordinator;
use super::host::Host;
use super::managed_study::ManagedStudy;
use crate::ids::{Digest, NodeId};
use crate::record::Manifest;

impl Coordinator {
    /// Whether a node may leave: it is idle, and every needed blob on it also has a copy on a node
    /// that is not draining.
    pub fn is_drained(&self, node: NodeId) -> bool {
        let Some(host) = self.hosts.get(node) else { return true };
        if self.is_shutting_down() {
            return true;
        }
        let data = || self.studies.live().flat_map(|(_, study)| study.data());
        // It may have the last copy of a partition whose acknowledgement was lost.
        let has_no_holder = |blob| self.hosts.holders(blob).next().is_none();
        if self.garbage.awaits_report(node) && data().any(has_no_holder) {
            return false;
        }
        let is_only_here = |blob: &Digest| {
            let mut others = self.hosts.holders(blob).filter(|(id, _)| *id != node);
            !others.any(|(_, other)| !other.draining)
        };
        let data = data().chain(self.reserved.keys()).copied();
        let states = self.studies.all().flat_map(|(_, study)| study.states_to_copy());
        let mut needed = data.chain(states.map(|to_copy| to_copy.state));
        self.is_idle(node) && !needed.any(|blob| host.holds(&blob) && is_only_here(&blob))
    }

    /// Warnings for the studies that have no equivalent node left if this one is drained.
    pub fn drain_warnings(&self, node: NodeId) -> Vec<String> {
        let Some(host) = self.hosts.get(node) else { return Vec::new() };
        let warning = |study: &ManagedStudy| {
            let spec = &study.study().creation.spec;
            let own = self.node_name(node);
            let is_able = |(id, other): &(NodeId, &Host)| {
                *id != node && other.can_run(spec) && !study.quarantined.contains(id)
            };
            let able = || self.hosts.iter().filter(is_able);
            if !host.can_run(spec)
                || !study.is_compatible(host)
                || able().any(|(_, other)| study.is_compatible(other))
            {
                return None;
            }
            Some(match able().next() {
                None => format!(
                    "only {own} can run {}, which will wait until such a node joins",
                    spec.name
                ),
                Some(_) => format!(
                    "{own} is the last node of the numerics class of {}, which will move to another \
                     class and no longer be bit-reproducible",
                    spec.name
                ),
            })
        };
        self.studies.live().filter_map(|(_, study)| warning(study)).collect()
    }

    /// How many blobs of a new study must be uploaded before it is accepted. A copy on a draining
    /// node counts only while it is reserved: otherwise that node may have been told to leave.
    pub fn data_missing(&self, manifest: &Manifest) -> usize {
        let stays = |blob: &Digest| {
            self.hosts.holders(blob).any(|(_, host)| !host.draining || self.reserved.contains(blob))
        };
        manifest.blobs().filter(|blob| !stays(&blob.digest)).count()
    }

    /// Every member is leaving, so the cluster will resume from its disks. A member that is only
    /// unreachable may come back and need what the others have.
    fn is_shutting_down(&self) -> bool {
        let leaves = |node: &NodeId| self.hosts.contains(*node) || self.drained.contains(node);
        self.hosts.iter().all(|(_, host)| host.draining) && self.names.keys().all(leaves)
    }
}
