//! The disk of a simulated machine: its blobs, each with the stamp of its arrival.

use crate::ids::{Digest, Stamp};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Default)]
pub(super) struct Disk {
    blobs: BTreeMap<Digest, Stamp>,
    last_stamp: u64,
}

impl Disk {
    pub(super) fn contains(&self, blob: &Digest) -> bool {
        self.blobs.contains_key(blob)
    }

    /// The stamp of a blob, if it is here.
    pub(super) fn stamp(&self, blob: &Digest) -> Option<Stamp> {
        self.blobs.get(blob).copied()
    }

    /// Stores a blob with a new stamp, even if it is already present. Returns the stamp.
    pub(super) fn insert(&mut self, blob: Digest) -> Stamp {
        self.last_stamp += 1;
        self.blobs.insert(blob, Stamp(self.last_stamp));
        Stamp(self.last_stamp)
    }

    /// Removes a blob unless it has a newer stamp. Returns whether it was removed.
    pub(super) fn release(&mut self, blob: &Digest, stamp: Stamp) -> bool {
        let due = self.blobs.get(blob).is_some_and(|known| *known <= stamp);
        due && self.blobs.remove(blob).is_some()
    }

    /// Drops a blob, to simulate corruption.
    pub(super) fn lose(&mut self, blob: &Digest) {
        self.blobs.remove(blob);
    }

    /// Resets the stamps, which do not survive a restart.
    pub(super) fn restart(&mut self) {
        self.last_stamp = 0;
        for stamp in self.blobs.values_mut() {
            *stamp = Stamp(0);
        }
    }

    pub(super) fn blobs(&self) -> impl Iterator<Item = &Digest> {
        self.blobs.keys()
    }

    /// All blobs with their stamps.
    pub(super) fn list(&self) -> Vec<(Digest, Stamp)> {
        self.blobs.iter().map(|(blob, stamp)| (*blob, *stamp)).collect()
    }
}
