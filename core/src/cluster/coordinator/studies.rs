//! All studies that were not removed. The leader iterates only over the live ones, which are few.
//! For ended studies it keeps reference counts of their blobs.

use super::managed_study::ManagedStudy;
use crate::cluster::record::StudyId;
use crate::engine::Engine;
use crate::ids::Digest;
use std::collections::{BTreeMap, BTreeSet};

/// The studies by id.
#[derive(Default)]
pub(super) struct Studies {
    all: BTreeMap<StudyId, ManagedStudy>,
    next: StudyId,
    live: BTreeSet<StudyId>,
    /// For each blob, how many ended studies retain it.
    reference_counts: BTreeMap<Digest, u32>,
}

impl Studies {
    pub(super) fn insert(&mut self, id: StudyId, study: ManagedStudy) {
        if study.engine().is_some() {
            self.live.insert(id);
        } else {
            self.add_references(study.blobs());
        }
        self.all.insert(id, study);
        self.skip_to(StudyId(id.0 + 1));
    }

    /// The id of the next study.
    pub(super) fn next_id(&self) -> StudyId {
        self.next
    }

    /// Marks all ids before `next` as used.
    pub(super) fn skip_to(&mut self, next: StudyId) {
        self.next = self.next.max(next);
    }

    fn add_references(&mut self, kept: BTreeSet<Digest>) {
        for blob in kept {
            *self.reference_counts.entry(blob).or_default() += 1;
        }
    }

    /// Drops a study's engine if the study has ended.
    pub(super) fn retire(&mut self, id: StudyId) {
        if let Some(study) = self.all.get_mut(&id)
            && study.retire()
        {
            let kept = study.blobs();
            self.live.remove(&id);
            self.add_references(kept);
        }
    }

    /// Removes an ended study. `None` if it is live or already removed.
    pub(super) fn remove(&mut self, id: StudyId) -> Option<ManagedStudy> {
        if self.live.contains(&id) {
            return None;
        }
        let study = self.all.remove(&id)?;
        for blob in &study.blobs() {
            if let Some(count) = self.reference_counts.get_mut(blob) {
                *count -= 1;
                if *count == 0 {
                    self.reference_counts.remove(blob);
                }
            }
        }
        Some(study)
    }

    /// Takes out a live study, without its engine, to be activated again.
    pub(super) fn take_live(&mut self, id: StudyId) -> Option<ManagedStudy> {
        let mut study = self.all.remove(&self.live.take(&id)?)?;
        study.drop_engine();
        Some(study)
    }

    pub(super) fn get(&self, id: StudyId) -> Option<&ManagedStudy> {
        self.all.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: StudyId) -> Option<&mut ManagedStudy> {
        self.all.get_mut(&id)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (StudyId, &ManagedStudy)> {
        self.all.iter().map(|(id, study)| (*id, study))
    }

    pub(super) fn live_ids(&self) -> Vec<StudyId> {
        self.live.iter().copied().collect()
    }

    /// The studies that have an engine.
    pub(super) fn live(&self) -> impl Iterator<Item = (StudyId, &ManagedStudy)> {
        self.live.iter().filter_map(|id| Some((*id, self.all.get(id)?)))
    }

    pub(super) fn get_live(&self, id: StudyId) -> Option<&ManagedStudy> {
        self.all.get(&id).filter(|_| self.live.contains(&id))
    }

    pub(super) fn engine(&self, id: StudyId) -> Option<&Engine> {
        self.all.get(&id)?.engine()
    }

    pub(super) fn engine_mut(&mut self, id: StudyId) -> Option<&mut Engine> {
        self.all.get_mut(&id)?.engine_mut()
    }

    /// Whether a study needs this blob: as data, or as a checkpoint.
    pub(super) fn need(&self, blob: &Digest) -> bool {
        self.reference_counts.contains_key(blob)
            || self.live().any(|(_, study)| study.needs_checkpoint(blob) || study.has_data(blob))
    }

    /// Whether an ended study needs this blob.
    pub(super) fn retain(&self, blob: &Digest) -> bool {
        self.reference_counts.contains_key(blob)
    }

    /// Whether this is data of a study.
    pub(super) fn have_data(&self, blob: &Digest) -> bool {
        self.all.values().any(|study| study.has_data(blob))
    }
}
