//! Maintenance and half-failures: nodes that are retired, also after the studies have ended, copies
//! that a scrub finds corrupt, gossip that fails while sessions work, and an archive node.

use super::auditor::is_retained;
use super::faults::Fault;
use super::scenario::Scenario;
use super::world::{SimulationEvent, World};
use crate::cluster::node::NodeEvent;
use crate::cluster::{ClusterEvent, StudyId, check_quorum_without};
use crate::ids::{Digest, NodeId, Timestamp};
use crate::random::Random;

/// Maintenance goes on for this long after the last study has ended.
const AFTERMATH_MILLIS: u64 = 40_000;

/// The maintenance of a simulated cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Maintenance {
    /// The number of such faults while studies run, and again after they have ended.
    pub faults: u32,
    /// Whether the first machine is an archive node. It must be the only voter.
    pub has_archive: bool,
}

impl Maintenance {
    /// Draws the maintenance of a scenario. An archive node gets no slots.
    pub(super) fn add_to(scenario: &mut Scenario, random: &mut Random) {
        if scenario.faults == 0 {
            return;
        }
        let has_archive =
            scenario.voters == 1 && scenario.machines.len() >= 4 && random.bernoulli(0.5);
        if has_archive {
            scenario.machines[0].slots = 0;
        }
        scenario.maintenance = Self { faults: random.from(0..=4) as u32, has_archive };
    }
}

impl World {
    /// Schedules the scenario's maintenance at random times within `millis`.
    pub(super) fn schedule_maintenance(&mut self, millis: u64) {
        for _ in 0..self.scenario.maintenance.faults {
            let machine = self.rng.from(0..=self.machines.len() as u64 - 1) as usize;
            let fault = match self.rng.from(0..=5) {
                0..=2 => Fault::Drained(machine),
                3 => Fault::Scrubbed(machine),
                4 => Fault::GossipLost,
                _ => Fault::Deleted,
            };
            let delay = self.rng.from(0..=millis);
            self.schedule(delay, SimulationEvent::FaultInjected(fault));
        }
    }

    /// Called whenever all studies have ended.
    pub(super) fn schedule_aftermath(&mut self) {
        if !std::mem::replace(&mut self.has_aftermath, true) {
            self.schedule_maintenance(AFTERMATH_MILLIS);
        }
    }

    /// Asks the leader to drain a node, if the product's quorum guard allows it and two nodes that
    /// train would remain.
    pub(super) fn request_drain(&mut self, machine_index: usize) {
        let staying = self.machines.iter().filter(|machine| {
            machine.index != machine_index && machine.is_up() && !machine.is_draining()
        });
        let stays = |node: NodeId| staying.clone().any(|machine| machine.id == node);
        let node = self.machines[machine_index].id;
        let voters: Vec<NodeId> = self.voters.iter().copied().collect();
        // SIGTERM drains a node without the guard, and it then comes back.
        let is_allowed = check_quorum_without(node, &voters, stays).is_ok()
            || self.scenario.maintenance.faults == 0;
        if is_allowed && staying.filter(|machine| machine.slots > 0).count() >= 2 {
            self.with_leader(self.term, |leader, now| _ = leader.drain(now, node));
            if self.scenario.kills_at_drains {
                (0..self.machines.len())
                    .filter(|it| *it != machine_index)
                    .for_each(|it| self.kill(it));
            }
        }
    }

    /// Checks that a drained node takes no blob of any study with it.
    pub(super) fn audit_departure(&mut self, machine_index: usize) {
        let others = || self.machines.iter().filter(|m| m.index != machine_index && !m.gone);
        let is_data = |blob: &Digest| {
            let mut studies = self.catalog.studies();
            studies.any(|(_, listed)| {
                listed.study.creation.manifest.blobs().any(|b| b.digest == *blob)
            })
        };
        let lost = self.machines[machine_index].disk.blobs().copied().find(|blob| {
            !others().any(|machine| machine.disk.contains(blob))
                && !self.degraded.contains(blob)
                && !self.evicted.contains(blob)
                && (is_data(blob) || is_retained(&self.catalog, blob))
        });
        if let Some(blob) = lost {
            self.report_violation(|| {
                format!("machine {machine_index} leaves with the last {blob}")
            });
        }
    }

    /// A scrub finds a random blob corrupt. Another machine has an intact copy.
    pub(super) fn scrub(&mut self, machine_index: usize) {
        let machine = &self.machines[machine_index];
        let is_elsewhere = |blob: &&Digest| {
            let mut others = self.machines.iter().filter(|m| m.index != machine_index && !m.gone);
            others.any(|other| !other.is_draining() && other.disk.contains(blob))
        };
        let blobs: Vec<Digest> = machine.disk.blobs().filter(is_elsewhere).copied().collect();
        if blobs.is_empty() || !machine.is_healthy(self.now) || !self.can_spare(machine_index) {
            return;
        }
        let blob = self.rng.pick(&blobs);
        self.machines[machine_index].disk.lose(&blob);
        self.degraded.insert(blob);
        self.send_to_node(machine_index, NodeEvent::Corrupt(blob));
    }

    /// Gossip declares every node but the leader dead for a while, although all sessions work.
    pub(super) fn lose_gossip(&mut self) {
        let until = Timestamp(self.now.0 + self.rng.from(300..=12_000));
        let leader = self.leader().map(|process| process.machine);
        for machine in self.machines.iter_mut().filter(|machine| Some(machine.index) != leader) {
            machine.falsely_suspected = Some((until, true));
        }
    }

    /// A user deletes a random study. The leader ignores that unless the study has ended.
    pub(super) fn delete_study(&mut self) {
        let studies: Vec<StudyId> = self.catalog.studies().map(|(id, _)| id).collect();
        // A user who has not seen the study yet would submit it again.
        if !studies.is_empty() && !self.users.is_submitting() {
            let study = self.rng.pick(&studies);
            self.send_to_leader(self.term, ClusterEvent::Removed(study));
        }
    }
}
