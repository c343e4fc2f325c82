//! Reads single blobs from a mirror while another process writes it.

use crate::index::Name;
use crate::{Location, MirrorError, Snapshot, THREADS};
use std::sync::{Arc, Mutex, PoisonError};
use wallaby_blobs::BlobStore;
use wallaby_core::ids::Digest;

/// Its calls block, and may overlap.
pub struct Reader {
    location: Location,
    /// The newest commit that it has read.
    snapshot: Mutex<Option<Arc<Snapshot>>>,
}

impl Reader {
    pub fn new(location: Location) -> Self {
        Self { location, snapshot: Mutex::default() }
    }

    /// The last commit, unless the one that it has read before `is_enough`.
    ///
    /// # Errors
    /// The mirror cannot be read.
    pub fn snapshot(
        &self,
        is_enough: impl Fn(&Arc<Snapshot>) -> bool,
    ) -> Result<Arc<Snapshot>, MirrorError> {
        let mut known = self.snapshot.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(snapshot) = known.as_ref().filter(|it| is_enough(it)) {
            return Ok(Arc::clone(snapshot));
        }
        let mut failed = None;
        loop {
            self.location.require_volume()?;
            let (_, state) = crate::lease::peek(&self.location)?.unwrap_or_default();
            if let Some(snapshot) = known.as_ref().filter(|it| it.state.pages == state.pages) {
                return Ok(Arc::clone(snapshot));
            }
            // The writer deletes the pages that its next commit replaces.
            let is_new = failed.replace(state.pages.clone()).as_ref() != Some(&state.pages);
            match Snapshot::read_after(&self.location, state, known.as_deref()) {
                Err(MirrorError::Corrupt(_)) if is_new => {}
                snapshot => return Ok(Arc::clone(known.insert(Arc::new(snapshot?)))),
            }
        }
    }

    /// Whether the mirror lists the blob.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn has(&self, digest: Digest) -> Result<bool, MirrorError> {
        let has = |it: &Arc<Snapshot>| it.index.contains_key(&Name::Blob(digest.to_string()));
        self.snapshot(has).map(|it| has(&it))
    }

    /// Copies a blob into a store. Returns false if the last commit lists it, but it is missing or corrupt.
    ///
    /// # Errors
    /// The mirror does not list it, or the store or the disk fails.
    pub fn download(&self, digest: Digest, blobs: &Arc<BlobStore>) -> Result<bool, MirrorError> {
        let name = Name::Blob(digest.to_string());
        let mut snapshot = self.snapshot(|it| it.index.contains_key(&name))?;
        loop {
            let unlisted = || std::io::Error::other(format!("{} does not list it", self.location));
            let entry = snapshot.index.get(&name).ok_or_else(unlisted)?;
            let copied = snapshot.copy_blob(digest, entry, blobs, THREADS);
            let Err(MirrorError::Corrupt(_)) = copied else { return copied.map(|()| true) };
            let last = self.snapshot(|_| false)?;
            if last.index.get(&name) == Some(entry) {
                return snapshot.lost_if_corrupt(entry, copied).map(|is_lost| !is_lost);
            }
            snapshot = last;
        }
    }
}
