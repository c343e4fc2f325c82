//! A study starts in the numerics class with the most slots, and moves to another one when no node of
//! its own is left.
//!
//! The study gets a new engine and a new term. That term's `TermBegan` record names the new class,
//! so the journal says which class computed each unit.

use super::Coordinator;
use super::managed_study::ManagedStudy;
use crate::cluster::record::StudyId;
use crate::ids::{Digest, Timestamp};
use crate::spec::Spec;
use std::collections::BTreeMap;

/// How long a study waits for a node of its class that may only be restarting.
pub(in crate::cluster) const CLASS_WAIT_MILLIS: u64 = 30_000;

pub(super) struct Classes {
    of_leader: Digest,
    /// Until when studies wait for a node of their class.
    waits: BTreeMap<StudyId, Timestamp>,
}

impl Classes {
    pub(super) fn new(of_leader: Digest) -> Self {
        Self { of_leader, waits: BTreeMap::new() }
    }

    pub(super) fn next_deadline(&self, now: Timestamp) -> Option<Timestamp> {
        self.waits.values().copied().filter(|until| *until > now).min()
    }
}

impl Coordinator {
    pub(super) fn review_classes(&mut self) {
        let waits = std::mem::take(&mut self.classes.waits);
        let stranded = self.studies.live().filter(|(_, study)| self.is_stranded(study));
        for id in stranded.map(|(id, _)| id).collect::<Vec<_>>() {
            let until =
                waits.get(&id).copied().unwrap_or(Timestamp(self.now.0 + CLASS_WAIT_MILLIS));
            let is_due = until <= self.now || self.all_members_are_active();
            match self
                .studies
                .get(id)
                .and_then(|study| self.largest_class(&study.study().creation.spec))
            {
                Some(class) if is_due && self.can_change_class(id) => self.change_class(id, class),
                Some(_) => _ = self.classes.waits.insert(id, until),
                None => {}
            }
        }
    }

    /// The class in which a new study would start.
    pub(super) fn first_class(&self, spec: &Spec) -> Digest {
        self.largest_class(spec).unwrap_or(self.classes.of_leader)
    }

    fn is_stranded(&self, study: &ManagedStudy) -> bool {
        let spec = &study.study().creation.spec;
        self.hosts.iter().all(|(_, host)| !host.can_run(spec) || host.numerics != study.class())
    }

    /// Whether all members are online and not draining, so there is none to wait for, as in a local
    /// run.
    fn all_members_are_active(&self) -> bool {
        self.names.keys().all(|node| self.hosts.get(*node).is_some_and(|host| !host.draining))
    }

    /// The class with the most slots for this study. Ties go to the leader's class.
    pub(super) fn largest_class(&self, spec: &Spec) -> Option<Digest> {
        let mut slots: BTreeMap<Digest, u32> = BTreeMap::new();
        for (_, host) in self.hosts.iter().filter(|(_, host)| host.can_run(spec)) {
            *slots.entry(host.numerics).or_default() += host.slots;
        }
        let largest = slots
            .into_iter()
            .max_by_key(|(class, slots)| (*slots, *class == self.classes.of_leader));
        largest.map(|(class, _)| class)
    }

    /// Its engine has nothing in flight, and it does not depend on an absent node for its data.
    fn can_change_class(&self, id: StudyId) -> bool {
        let Some(study) = self.studies.get(id) else { return false };
        let has_data = || study.data().all(|blob| self.hosts.holders(blob).next().is_some());
        study.engine().is_some_and(|engine| engine.running_len() == 0)
            && self.batches.is_study_durable(id)
            && (self.all_members_are_active() || has_data())
    }

    fn change_class(&mut self, id: StudyId, class: Digest) {
        let kept = self.studies.get_live(id).map(ManagedStudy::needed_checkpoints);
        let Some(study) = self.studies.take_live(id) else { return };
        let wanted = study.desired_state;
        self.activate_in_class(class, id, study);
        // The new engine knows only the journal, and never releases what else the old one kept.
        for checkpoint in kept.into_iter().flatten() {
            self.abandon(checkpoint);
        }
        self.restore_desired_state(id, wanted);
        self.repairs.request_review(self.now);
        self.copies.request_review(self.now);
    }
}
