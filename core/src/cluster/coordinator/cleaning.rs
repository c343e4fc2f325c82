//! Deletes the checkpoints that an ended study does not keep: on request, or some time after its end.

use super::Coordinator;
use super::batches::Disposal;
use crate::cluster::Catalog;
use crate::cluster::event_log::EventKind;
use crate::cluster::record::{ClusterRecord, StudyId};
use crate::deadlines::Deadlines;
use crate::ids::Timestamp;
use crate::record::{JournalEntry, Record};

/// What the operator lets the leader do to studies unasked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Housekeeping {
    /// A study is cleaned this long after it has ended.
    pub clean_after_millis: Option<u64>,
}

#[derive(Default)]
pub(super) struct Cleaning {
    after_millis: Option<u64>,
    due: Deadlines<StudyId>,
}

impl Cleaning {
    pub(super) fn schedule(&mut self, study: StudyId, ended_at: Timestamp) {
        if let Some(after) = self.after_millis {
            self.due.set(study, Timestamp(ended_at.0.saturating_add(after)));
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        self.due.next()
    }
}

impl Coordinator {
    /// Applies the operator's settings. `catalog` is the one that this leader has started from.
    pub fn keep_house(&mut self, settings: Housekeeping, catalog: &Catalog) {
        self.cleaning.after_millis = settings.clean_after_millis;
        for (id, listed) in catalog.studies().filter(|(id, _)| self.studies.get_live(*id).is_none())
        {
            self.cleaning.schedule(id, listed.updated);
        }
    }

    pub(super) fn clean_due_studies(&mut self) {
        while let Some(id) = self.cleaning.due.pop_due(self.now) {
            if let Some(study) = self.cleanable_name(id) {
                self.clean_study(id);
                self.log_event(EventKind::StudyCleaned { study }, None);
            }
        }
    }

    /// The name of a study that has ended, and has something to delete.
    fn cleanable_name(&self, id: StudyId) -> Option<String> {
        let study = self.studies.get(id).filter(|it| it.engine().is_none())?.study();
        (!study.cleanable().is_empty()).then(|| study.creation.spec.name.clone())
    }

    pub(super) fn clean_study(&mut self, id: StudyId) {
        let Some(mut study) = self.cleanable_name(id).and_then(|_| self.studies.remove(id)) else {
            return;
        };
        let (before, entry) =
            (study.blobs(), JournalEntry { at: self.now, record: Record::StudyCleaned });
        study.apply_to_ended(&entry);
        self.batches.push(ClusterRecord::Study { study: id, entry });
        self.batches.release_when_durable(&before - &study.blobs(), Disposal::AtOnce);
        self.studies.insert(id, study);
    }
}
