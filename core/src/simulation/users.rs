//! Simulated users, who submit, control, resume and remove studies.

use super::scenario::Scenario;
use super::world::{Happening, World};
use crate::cluster::{ClusterEvent, StudyId};
use crate::engine::Event;
use crate::ids::{Digest, Moment};
use crate::record::Pause;
use crate::study::Phase;
use std::collections::BTreeSet;

/// How often users check their studies.
const VISIT_MILLIS: u64 = 1000;

/// The submission state of a planned study.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Submission {
    /// It is due at this time.
    Planned(Moment),
    /// Its data is uploaded, and it will be submitted soon.
    Uploaded,
    /// It has reached the journal.
    Done,
}

#[derive(Debug, Clone)]
pub(super) struct Users {
    submissions: Vec<Submission>,
    /// The names of the studies that were cancelled.
    pub(super) cancelled: Vec<String>,
    /// The studies that a user has paused.
    pub(super) paused: BTreeSet<StudyId>,
}

impl Users {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let at = scenario.studies.iter().map(|plan| Submission::Planned(Moment(plan.at)));
        Self { submissions: at.collect(), cancelled: Vec::new(), paused: BTreeSet::new() }
    }
}

impl World {
    pub(super) fn visit_studies(&mut self) {
        self.plan(VISIT_MILLIS, Happening::Visited);
        if !self.leader().is_some_and(|leader| self.machines[leader.at].is_well(self.now)) {
            return;
        }
        for at in 0..self.creations.len() {
            self.submit(at);
        }
        self.resume_what_waits();
        self.remove_what_is_over();
    }

    /// Advances a study's submission, retrying until it is in the journal.
    fn submit(&mut self, at: usize) {
        let creation = self.creations[at].clone();
        if self.catalog.named(&creation.spec.name).is_some() {
            self.users.submissions[at] = Submission::Done;
            return;
        }
        let submission = self.users.submissions[at];
        match submission {
            Submission::Planned(due) if due <= self.now && self.bring_data(at) => {
                self.users.submissions[at] = Submission::Uploaded;
            }
            Submission::Uploaded if self.random.chance(0.5) => self.create(at),
            _ => {}
        }
    }

    /// Uploads a study's data to the nodes that the leader chooses. Returns false if that fails.
    fn bring_data(&mut self, at: usize) -> bool {
        let manifest = self.creations[at].manifest.clone();
        let blobs: Vec<_> = manifest.blobs().collect();
        let sizes: Vec<u64> = blobs.iter().map(|blob| blob.bytes).collect();
        let digests: Vec<Digest> = blobs.iter().map(|blob| blob.digest).collect();
        let Some(leader) = self.leader() else { return false };
        let placement = leader.leader.coordinator().plan(&sizes);
        self.lead(self.term, ClusterEvent::Reserved(digests.clone()));
        for (blob, holders) in digests.into_iter().zip(placement) {
            let now = self.now;
            let takes = |id: &crate::ids::NodeId| {
                let of = |machine: &&super::machine::Machine| machine.id == *id;
                let machine = self.machines.iter().find(of)?;
                let takes = machine.is_well(now) && machine.full_until <= now;
                takes.then_some(machine.index)
            };
            let Some(holder) = holders.iter().find_map(takes) else { return false };
            let stamp = self.machines[holder].disk.insert(blob);
            self.transfer_millis.insert(blob, self.scenario.studies[at].partition_millis);
            let node = self.machines[holder].id;
            self.lead(self.term, ClusterEvent::Arrived { node, blob, stamp });
        }
        true
    }

    fn create(&mut self, at: usize) {
        let creation = self.creations[at].clone();
        // Report where the blobs are, like a client that has just uploaded them.
        let digests: Vec<Digest> = creation.manifest.blobs().map(|blob| blob.digest).collect();
        for blob in &digests {
            let well = self.machines.iter().filter(|machine| machine.is_well(self.now));
            let has = well.filter_map(|machine| Some((machine.id, machine.disk.stamp(blob)?)));
            let has: Vec<_> = has.collect();
            for (node, stamp) in has {
                self.lead(self.term, ClusterEvent::Arrived { node, blob: *blob, stamp });
            }
        }
        let Some(leader) = self.leader() else { return };
        let coordinator = leader.leader.coordinator();
        if coordinator.named(&creation.spec.name).is_some() {
            return;
        }
        if coordinator.data_missing(&creation.manifest) > 0 {
            self.users.submissions[at] = Submission::Planned(self.now);
            return;
        }
        let placement = coordinator.plan_study(&creation);
        let priority = self.scenario.studies[at].priority;
        let creation = Box::new(creation);
        self.lead(self.term, ClusterEvent::Created { creation, placement, priority });
    }

    /// Resumes some of the studies that are paused by a user or for lack of space.
    fn resume_what_waits(&mut self) {
        let paused = &self.users.paused;
        let waits = self.catalog.studies().filter(|(id, listed)| match &listed.study.phase {
            Phase::Paused(Pause::DataLost(_)) => paused.contains(id),
            Phase::Paused(_) => true,
            Phase::Running | Phase::Ended(_) => false,
        });
        let waits: Vec<StudyId> = waits.map(|(id, _)| id).collect();
        for study in waits {
            if self.random.chance(0.4) {
                self.steer(study, Event::ResumeRequested);
            }
        }
    }

    /// Removes ended studies at random.
    fn remove_what_is_over(&mut self) {
        if self.quiet.is_some() {
            return;
        }
        let over = self
            .catalog
            .studies()
            .filter(|(_, listed)| matches!(listed.study.phase, Phase::Ended(_)));
        let over: Vec<StudyId> = over.map(|(id, _)| id).collect();
        for study in over {
            if self.random.chance(0.02) {
                self.lead(self.term, ClusterEvent::Removed(study));
            }
        }
    }

    /// Sends a user's request for a study to the leader.
    pub(super) fn steer(&mut self, study: StudyId, event: Event) {
        self.lead(self.term, ClusterEvent::Study { study, event });
    }

    /// A random study that has not ended.
    pub(super) fn some_study(&mut self) -> Option<StudyId> {
        let open = self.catalog.studies();
        let open = open.filter(|(_, listed)| !matches!(listed.study.phase, Phase::Ended(_)));
        let open: Vec<StudyId> = open.map(|(id, _)| id).collect();
        (!open.is_empty()).then(|| self.random.pick(&open))
    }
}
