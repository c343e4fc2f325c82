//! Handles user requests: submitting, prioritising, labelling, pausing, cancelling and removing
//! studies.

use super::led_study::LedStudy;
use super::{Coordinator, Ticket};
use crate::cluster::label::LabelChange;
use crate::cluster::placement::Placement;
use crate::cluster::record::{ClusterRecord, PRIORITY, StudyId, Wanted};
use crate::engine::Event;
use crate::record::{Creation, Entry, Record};
use crate::study::{Phase, Study};

impl Coordinator {
    pub(super) fn created(
        &mut self,
        creation: Creation,
        placement: Placement,
        priority: u32,
        by: Option<String>,
    ) {
        let id = self.studies.next();
        let entry =
            Entry { at: self.now, record: Record::StudyCreated(Box::new(creation.clone())) };
        self.decided.push(ClusterRecord::Study { study: id, entry });
        self.decided.push(ClusterRecord::Placed { study: id, placement: placement.clone() });
        if priority != PRIORITY {
            self.decided.push(ClusterRecord::Prioritised { study: id, priority });
        }
        let mut study = LedStudy::new(Study::new(creation), 0, priority, placement);
        if let Some(by) = by {
            study.label.by = by;
            let label = study.label.clone();
            self.decided.push(ClusterRecord::Labelled { study: id, label });
        }
        for blob in study.data() {
            self.reserved.remove(blob);
        }
        self.lead(id, study);
        self.want_data(id);
        self.review_placements();
    }

    pub(super) fn prioritised(&mut self, study: StudyId, priority: u32) {
        let led = self.studies.get_mut(study).filter(|study| study.priority != priority);
        if let Some(led) = led {
            led.priority = priority;
            self.decided.push(ClusterRecord::Prioritised { study, priority });
        }
    }

    pub(super) fn labelled(&mut self, study: StudyId, change: LabelChange) {
        if let Some(led) = self.studies.get_mut(study) {
            led.label.change(change);
            let label = led.label.clone();
            self.decided.push(ClusterRecord::Labelled { study, label });
        }
    }

    pub(super) fn removed(&mut self, study: StudyId) {
        if let Some(removed) = self.studies.remove(study) {
            self.decided.push(ClusterRecord::Removed { study });
            self.leaving.push((Ticket(self.tickets + 1), removed.blobs()));
        }
    }

    /// Records the desired state at once, because reaching it takes time and the leader may change
    /// before then.
    pub(super) fn want_anew(&mut self, id: StudyId, wanted: Wanted, event: Event) {
        let Some(study) = self.studies.get_mut(id).filter(|study| study.engine().is_some()) else {
            return;
        };
        // Cancellation is final.
        if study.wanted == Wanted::Cancelled {
            return;
        }
        if study.wanted != wanted {
            study.wanted = wanted;
            self.decided.push(ClusterRecord::Wanted { study: id, wanted });
        }
        self.tell(id, event);
    }

    /// Reapplies a desired state that was requested before the study was activated.
    pub(super) fn want(&mut self, id: StudyId, wanted: Wanted) {
        let Some(study) = self.studies.get_mut(id) else { return };
        study.wanted = wanted;
        let pauses = study.study().phase == Phase::Running || wanted == Wanted::Cancelled;
        if pauses && let Some(event) = wanted.event() {
            self.tell(id, event);
        }
    }
}
