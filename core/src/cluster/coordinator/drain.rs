//! When a draining node may leave, and which of its copies still count until then.

use super::Coordinator;
use crate::ids::{Digest, NodeId};
use crate::record::Manifest;

impl Coordinator {
    /// Whether a node may go: nothing runs on it, and others that stay have everything that only
    /// it had.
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
