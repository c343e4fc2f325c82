//! Handles user requests: submitting, prioritising, labelling, pausing, cancelling and removing
//! studies.

use super::Coordinator;
use super::batches::Disposal;
use super::managed_study::ManagedStudy;
use crate::cluster::label::LabelChange;
use crate::cluster::placement::Placement;
use crate::cluster::record::{ClusterRecord, DEFAULT_PRIORITY, DesiredState, StudyId};
use crate::engine::Event;
use crate::record::{Creation, JournalEntry, Record};
use crate::study::{Phase, Study};

impl Coordinator {
    pub(super) fn create_study(
        &mut self,
        creation: Creation,
        placement: Placement,
        priority: u32,
        by: Option<String>,
    ) {
        let id = self.studies.next_id();
        let entry =
            JournalEntry { at: self.now, record: Record::StudyCreated(Box::new(creation.clone())) };
        self.batches.push(ClusterRecord::Study { study: id, entry });
        self.batches.push(ClusterRecord::Placed { study: id, placement: placement.clone() });
        if priority != DEFAULT_PRIORITY {
            self.batches.push(ClusterRecord::Prioritised { study: id, priority });
        }
        let mut study = ManagedStudy::new(Study::new(creation), 0, priority, placement);
        if let Some(by) = by {
            study.label.by = by;
            let label = study.label.clone();
            self.batches.push(ClusterRecord::Labelled { study: id, label });
        }
        for blob in study.data() {
            self.garbage.reserved.remove(blob);
        }
        self.activate(id, study);
        self.queue_data_copies(id);
        self.repairs.request_review(self.now);
    }

    /// The submitter has uploaded the revision's code snapshot, which is now replicated like data.
    pub(super) fn revise_study(&mut self, id: StudyId, revised: Box<Creation>) {
        let Some(study) = self.studies.get_mut(id) else { return };
        if let Some(snapshot) = revised.manifest.code {
            study.add_snapshot(snapshot);
            self.garbage.reserved.remove(&snapshot.digest);
        }
        self.reopen(id);
        let selector = self.studies.get(id).and_then(|it| it.study().creation.spec.selector());
        let moves = selector != revised.spec.selector();
        self.send_to_engine(id, Event::RevisionRequested(revised));
        if moves {
            self.hosts
                .nodes()
                .collect::<Vec<_>>()
                .into_iter()
                .for_each(|it| self.refresh_offer(id, it));
            self.repairs.request_review(self.now);
        }
        self.queue_data_copies(id);
    }

    pub(super) fn set_priority(&mut self, study: StudyId, priority: u32) {
        let managed = self.studies.get_mut(study).filter(|study| study.priority != priority);
        if let Some(managed) = managed {
            managed.priority = priority;
            self.batches.push(ClusterRecord::Prioritised { study, priority });
        }
    }

    pub(super) fn change_label(&mut self, study: StudyId, change: LabelChange) {
        if let Some(managed) = self.studies.get_mut(study) {
            managed.label.change(change);
            let label = managed.label.clone();
            self.batches.push(ClusterRecord::Labelled { study, label });
        }
    }

    pub(super) fn remove_study(&mut self, study: StudyId) {
        if let Some(removed) = self.studies.remove(study) {
            self.batches.push(ClusterRecord::Removed { study });
            self.batches.release_when_durable(removed.blobs(), Disposal::AtOnce);
        }
    }

    /// Records the desired state at once, because reaching it takes time and the leader may change
    /// before then.
    pub(super) fn set_desired_state(&mut self, id: StudyId, wanted: DesiredState, event: Event) {
        let Some(study) = self.studies.get_mut(id).filter(|study| study.engine().is_some()) else {
            return;
        };
        // Cancellation is final.
        if study.desired_state == DesiredState::Cancelled {
            return;
        }
        if study.desired_state != wanted {
            study.desired_state = wanted;
            self.batches.push(ClusterRecord::StateRequested { study: id, wanted });
        }
        self.send_to_engine(id, event);
    }

    /// Reapplies a desired state that was requested before the study was activated.
    pub(super) fn restore_desired_state(&mut self, id: StudyId, wanted: DesiredState) {
        let Some(study) = self.studies.get_mut(id) else { return };
        study.desired_state = wanted;
        let pauses = study.study().phase == Phase::Running || wanted == DesiredState::Cancelled;
        if pauses && let Some(event) = wanted.event() {
            self.send_to_engine(id, event);
        }
    }
}
