//! Per-process sequence numbers for stored blobs, so that a stale removal command spares a blob
//! that has been stored again since. Also which blobs should be on disk.

use std::collections::{BTreeMap, BTreeSet};
use wallaby_core::ids::{Digest, Stamp};

/// The stamps of the blobs stored since the store was opened.
#[derive(Debug, Default)]
pub(super) struct Stamps {
    newest: u64,
    by_digest: BTreeMap<Digest, Stamp>,
    /// The blobs that were found at opening or committed since, and have not been removed.
    held: BTreeSet<Digest>,
}

impl Stamps {
    /// Gives a blob the next stamp, when it is stored or needed again.
    pub(super) fn renew(&mut self, digest: Digest) -> Stamp {
        self.newest += 1;
        self.by_digest.insert(digest, Stamp(self.newest));
        Stamp(self.newest)
    }

    /// `None` if the blob has not been stored since the store was opened, or was removed.
    pub(super) fn get(&self, digest: &Digest) -> Option<Stamp> {
        self.by_digest.get(digest).copied()
    }

    pub(super) fn remove(&mut self, digest: &Digest) {
        self.by_digest.remove(digest);
        self.held.remove(digest);
    }

    pub(super) fn hold(&mut self, digest: Digest) {
        self.held.insert(digest);
    }

    pub(super) fn is_held(&self, digest: &Digest) -> bool {
        self.held.contains(digest)
    }

    pub(super) fn held(&self) -> Vec<Digest> {
        self.held.iter().copied().collect()
    }
}
