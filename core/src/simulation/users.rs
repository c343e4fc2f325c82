//! Simulated users, who submit, steer, resume and remove studies.

use super::scenario::Scenario;
use super::world::{SimulationEvent, World};
use crate::cluster::{ClusterEvent, StudyId};
use crate::engine::Event;
use crate::ids::{Digest, Timestamp, TrialId};
use crate::record::{Pause, Steering};
use crate::study::Phase;
use crate::value::Config;
use std::collections::{BTreeMap, BTreeSet};

/// How often users check their studies.
const POLL_MILLIS: u64 = 1000;

/// The submission state of a planned study.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Submission {
    /// It is due at this time.
    Planned(Timestamp),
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
    /// How many requests to steer a trial each study has had.
    steerings: BTreeMap<StudyId, u32>,
}

impl Users {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let submissions =
            scenario.studies.iter().map(|plan| Submission::Planned(Timestamp(plan.at)));
        Self {
            submissions: submissions.collect(),
            cancelled: Vec::new(),
            paused: BTreeSet::new(),
            steerings: BTreeMap::new(),
        }
    }

    pub(super) fn is_submitting(&self) -> bool {
        self.submissions.contains(&Submission::Uploaded)
    }
}

impl World {
    pub(super) fn poll_studies(&mut self) {
        self.schedule(POLL_MILLIS, SimulationEvent::UsersPolled);
        if !self.leader().is_some_and(|leader| self.machines[leader.machine].is_healthy(self.now)) {
            return;
        }
        for plan_index in 0..self.creations.len() {
            self.submit(plan_index);
        }
        self.resume_paused_studies();
        self.steer_trials();
        self.remove_ended_studies();
    }

    /// Advances a study's submission, retrying until it is in the journal.
    fn submit(&mut self, plan_index: usize) {
        let creation = self.creations[plan_index].clone();
        if self.catalog.study_by_name(&creation.spec.name).is_some() {
            self.users.submissions[plan_index] = Submission::Done;
            return;
        }
        let submission = self.users.submissions[plan_index];
        match submission {
            Submission::Planned(due) if due <= self.now && self.upload_data(plan_index) => {
                self.users.submissions[plan_index] = Submission::Uploaded;
            }
            Submission::Uploaded if self.rng.bernoulli(0.5) => self.create(plan_index),
            _ => {}
        }
    }

    /// Uploads a study's data to the nodes that the leader chooses. Returns false if that fails.
    fn upload_data(&mut self, plan_index: usize) -> bool {
        let manifest = self.creations[plan_index].manifest.clone();
        let blobs: Vec<_> = manifest.blobs().collect();
        let sizes: Vec<u64> = blobs.iter().map(|blob| blob.bytes).collect();
        let digests: Vec<Digest> = blobs.iter().map(|blob| blob.digest).collect();
        let Some(leader) = self.leader() else { return false };
        let placement = leader.leader.coordinator().plan(&sizes);
        self.send_to_leader(self.term, ClusterEvent::Reserved(digests.clone()));
        for (blob, holders) in digests.into_iter().zip(placement) {
            let now = self.now;
            let takes = |id: &crate::ids::NodeId| {
                let has_id = |machine: &&super::machine::Machine| machine.id == *id;
                let machine = self.machines.iter().find(has_id)?;
                let takes = machine.is_healthy(now) && machine.full_until <= now;
                takes.then_some(machine.index)
            };
            let Some(holder) = holders.iter().find_map(takes) else { return false };
            let stamp = self.machines[holder].disk.insert(blob);
            self.transfer_millis.insert(blob, self.scenario.studies[plan_index].partition_millis);
            let node = self.machines[holder].id;
            self.send_to_leader(self.term, ClusterEvent::Arrived { node, blob, stamp });
        }
        true
    }

    fn create(&mut self, plan_index: usize) {
        let creation = self.creations[plan_index].clone();
        // Report where the blobs are, like a client that has just uploaded them.
        let digests: Vec<Digest> = creation.manifest.blobs().map(|blob| blob.digest).collect();
        for blob in &digests {
            let healthy = self.machines.iter().filter(|machine| machine.is_healthy(self.now));
            let has = healthy.filter_map(|machine| Some((machine.id, machine.disk.stamp(blob)?)));
            let has: Vec<_> = has.collect();
            for (node, stamp) in has {
                self.send_to_leader(self.term, ClusterEvent::Arrived { node, blob: *blob, stamp });
            }
        }
        let Some(leader) = self.leader() else { return };
        let coordinator = leader.leader.coordinator();
        if coordinator.study_by_name(&creation.spec.name).is_some() {
            return;
        }
        if coordinator.data_missing(&creation.manifest) > 0 {
            self.users.submissions[plan_index] = Submission::Planned(self.now);
            return;
        }
        let placement = coordinator.plan_study(&creation);
        let priority = self.scenario.studies[plan_index].priority;
        let creation = Box::new(creation);
        self.send_to_leader(self.term, ClusterEvent::Created { creation, placement, priority });
    }

    /// Resumes some of the studies that are paused by a user. The others must resume by themselves.
    fn resume_paused_studies(&mut self) {
        let paused = &self.users.paused;
        let waits = self.catalog.studies().filter(|(id, listed)| match &listed.study.phase {
            Phase::Paused(Pause::DataLost(_) | Pause::StorageFull(_)) => paused.contains(id),
            Phase::Paused(_) => true,
            Phase::Running | Phase::Ended(_) => false,
        });
        let waits: Vec<StudyId> = waits.map(|(id, _)| id).collect();
        for study in waits {
            if self.rng.bernoulli(0.4) {
                self.send_user_request(study, Event::ResumeRequested);
            }
        }
    }

    /// Steers random trials, also in ways that do not fit them.
    fn steer_trials(&mut self) {
        let is_due = |id: &StudyId| {
            let sent = self.users.steerings.get(id).copied().unwrap_or(0);
            self.idle_since.is_none() && self.plan_of(*id).is_some_and(|plan| sent < plan.steerings)
        };
        let due = self.catalog.studies().filter(|(id, _)| is_due(id));
        let due: Vec<_> = due.map(|(id, listed)| (id, listed.study.trials.len() as u64)).collect();
        for (study, trials) in due {
            if trials == 0 || !self.rng.bernoulli(0.3) {
                continue;
            }
            let trial = TrialId(self.rng.from(0..=trials - 1) as u32);
            let epochs = self.rng.from(1..=5) as u32;
            let steering = match self.rng.from(0..=7) {
                0 | 1 => Steering::Stop,
                2 | 3 => Steering::Extend { epochs },
                4 => Steering::Exclude,
                5 => Steering::Include,
                kind => Steering::Clone { changes: Config::new(), with_weights: kind == 6, epochs },
            };
            *self.users.steerings.entry(study).or_default() += 1;
            self.trace(|| format!("a user steers {trial} of {study}: {steering:?}"));
            self.send_user_request(study, Event::SteeringRequested(trial, steering));
        }
    }

    /// Removes or cleans ended studies at random.
    fn remove_ended_studies(&mut self) {
        if self.idle_since.is_some() {
            return;
        }
        let ended = self
            .catalog
            .studies()
            .filter(|(_, listed)| matches!(listed.study.phase, Phase::Ended(_)));
        let ended: Vec<StudyId> = ended.map(|(id, _)| id).collect();
        for study in ended {
            if self.rng.bernoulli(0.02) {
                self.send_to_leader(self.term, ClusterEvent::Removed(study));
            } else if self.scenario.housekeeping.clean_after_millis.is_some()
                && self.rng.bernoulli(0.1)
            {
                self.send_to_leader(self.term, ClusterEvent::Cleaned(study));
            }
        }
    }

    /// Sends a user's request for a study to the leader.
    pub(super) fn send_user_request(&mut self, study: StudyId, event: Event) {
        self.send_to_leader(self.term, ClusterEvent::Study { study, event });
    }

    /// A random study that has not ended.
    pub(super) fn random_live_study(&mut self) -> Option<StudyId> {
        let open = self.catalog.studies();
        let open = open.filter(|(_, listed)| !matches!(listed.study.phase, Phase::Ended(_)));
        let open: Vec<StudyId> = open.map(|(id, _)| id).collect();
        (!open.is_empty()).then(|| self.rng.pick(&open))
    }
}
