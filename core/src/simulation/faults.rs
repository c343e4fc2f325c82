//! Fault injection. No fault may destroy the last copy of data that a study still needs, because
//! nothing could repair that.

use super::disk::Disk;
use super::world::{SimulationEvent, World};
use crate::cluster::{ClusterEvent, Incarnation, StudyId};
use crate::engine::Event;
use crate::ids::{Digest, NodeId, SlotId, Timestamp};
use crate::study::Phase;

/// A fault to inject. `usize` fields are machine indices.
#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    /// A process dies, and restarts with its disk intact.
    Killed(usize),
    /// A random process is killed, and this repeats periodically.
    KilledInTurn,
    /// All processes die at once.
    AllKilled,
    /// A machine loses its disk, and comes back as another node.
    Wiped(usize),
    /// A machine never comes back.
    Vanished(usize),
    /// A machine freezes for a random time.
    Frozen(usize),
    /// A machine freezes for this many milliseconds.
    FrozenFor(usize, u64),
    /// A network partition between two machines; one-way if the flag is set.
    Cut(usize, usize, bool),
    /// A machine is partitioned from all others.
    Isolated(usize),
    /// A session breaks.
    SessionLost(usize, usize),
    /// Gossip wrongly suspects a healthy node, or declares it dead if the flag is set.
    Slandered(usize, bool),
    /// A disk is full for a while.
    Full(usize),
    /// A checkpoint on a disk is corrupted.
    Corrupt(usize),
    /// A data blob that another machine also holds is corrupted.
    DataCorrupt(usize),
    /// A trainer dies.
    TrainerKilled(usize),
    /// Another leader is elected.
    Deposed,
    /// The leader's process dies.
    LeaderKilled,
    /// A node is drained.
    Drained(usize),
    /// A user pauses a study.
    Paused,
    /// A user changes a study's priority.
    Prioritised,
    /// A user cancels a study.
    Cancelled,
    /// A user deletes a study.
    Deleted,
    /// A scrub finds a corrupt blob, and reports it.
    Scrubbed(usize),
    /// Gossip fails, while sessions work.
    GossipLost,
    /// A machine is wiped in its turn.
    Replaced(usize),
    /// The new copy of a moved partition is corrupted.
    MoveCorrupt,
}

impl World {
    pub(super) fn draw_fault(&mut self) -> Fault {
        let count = self.machines.len() as u64;
        let machine_index = self.rng.from(0..=count - 1) as usize;
        let other = (machine_index + self.rng.from(1..=count.max(2) - 1) as usize) % count as usize;
        let coin = self.rng.bernoulli(0.5);
        match self.rng.from(0..=30) {
            0..=3 => Fault::Killed(machine_index),
            4 => Fault::AllKilled,
            5 | 6 => Fault::Wiped(machine_index),
            7..=9 => Fault::Frozen(machine_index),
            10..=12 => Fault::Cut(machine_index, other, coin),
            13 => Fault::Isolated(machine_index),
            14 | 15 => Fault::SessionLost(machine_index, other),
            16 | 17 => Fault::Slandered(machine_index, coin),
            18 => Fault::Full(machine_index),
            19 => Fault::Corrupt(machine_index),
            28 => Fault::DataCorrupt(machine_index),
            29 | 30 => Fault::Vanished(machine_index),
            20 => Fault::TrainerKilled(machine_index),
            21 => Fault::Deposed,
            22 | 23 => Fault::LeaderKilled,
            24 => Fault::Drained(machine_index),
            25 => Fault::Paused,
            26 => Fault::Prioritised,
            _ if self.rng.bernoulli(0.2) => Fault::Cancelled,
            _ => Fault::Killed(machine_index),
        }
    }

    pub(super) fn inject(&mut self, fault: Fault) {
        self.stats.faults += 1;
        match fault {
            Fault::Killed(machine_index) => self.kill(machine_index),
            Fault::KilledInTurn => self.kill_in_turn(),
            Fault::AllKilled => {
                for machine_index in 0..self.machines.len() {
                    self.kill(machine_index);
                }
            }
            Fault::Wiped(machine_index) => self.wipe(machine_index),
            Fault::Vanished(machine_index) => self.vanish(machine_index),
            Fault::Frozen(machine_index) => self.freeze(machine_index, None),
            Fault::FrozenFor(machine_index, millis) => self.freeze(machine_index, Some(millis)),
            Fault::Cut(a, b, one_way) => {
                let millis = self.rng.from(200..=40_000);
                self.cut(a, b, millis);
                if !one_way {
                    self.cut(b, a, millis);
                }
            }
            Fault::Isolated(machine_index) => self.isolate(machine_index),
            Fault::SessionLost(a, b) => {
                let millis = self.rng.from(0..=2_000);
                self.lose_session(a, b, millis);
            }
            Fault::Slandered(machine_index, left) => {
                let until = Timestamp(self.now.0 + self.rng.from(300..=12_000));
                self.machines[machine_index].falsely_suspected = Some((until, left));
            }
            Fault::Full(machine_index) => {
                let until = Timestamp(self.now.0 + self.rng.from(500..=20_000));
                self.machines[machine_index].full_until = until;
            }
            Fault::Corrupt(machine_index) => self.corrupt_checkpoint(machine_index),
            Fault::DataCorrupt(machine_index) => self.corrupt_data(machine_index),
            Fault::TrainerKilled(machine_index) => {
                let slots = u64::from(self.machines[machine_index].slots);
                let index = self.rng.from(0..=slots.saturating_sub(1)) as u32;
                let slot = SlotId { node: self.machines[machine_index].id, index };
                self.kill_trainer(slot, machine_index);
            }
            Fault::Deposed => self.depose(),
            Fault::LeaderKilled => {
                if let Some(machine_index) = self.leader().map(|process| process.machine) {
                    self.kill(machine_index);
                }
            }
            Fault::Drained(machine_index) => self.request_drain(machine_index),
            Fault::Deleted => self.delete_study(),
            Fault::Scrubbed(machine_index) => self.scrub(machine_index),
            Fault::Replaced(machine_index) => self.replace_machine(machine_index),
            Fault::MoveCorrupt => self.corrupt_move(),
            Fault::GossipLost => self.lose_gossip(),
            Fault::Paused => {
                if let Some(study) = self.random_live_study() {
                    self.users.paused.insert(study);
                    self.send_user_request(study, Event::PauseRequested);
                }
            }
            Fault::Prioritised => {
                if let Some(study) = self.random_live_study() {
                    let priority = self.rng.from(1..=100) as u32;
                    self.send_to_leader(self.term, ClusterEvent::Prioritised { study, priority });
                }
            }
            Fault::Cancelled => {
                if let Some(study) = self.random_live_study() {
                    self.cancel(study);
                }
            }
        }
    }

    fn cancel(&mut self, study: StudyId) {
        if let Some(creation) = self.creation_of(study) {
            let name = creation.spec.name.clone();
            self.users.cancelled.push(name);
            self.send_user_request(study, Event::CancelRequested);
        }
    }

    fn isolate(&mut self, machine_index: usize) {
        let millis = self.rng.from(200..=30_000);
        for other in (0..self.machines.len()).filter(|other| *other != machine_index) {
            self.cut(machine_index, other, millis);
            self.cut(other, machine_index, millis);
        }
        let process = self.machines[machine_index].processes.values().next().copied();
        if let Some((study, _)) = process.filter(|_| self.scenario.deletes_at_isolation) {
            self.cancel(study);
            self.schedule(millis / 2, SimulationEvent::FaultInjected(Fault::Deleted));
        }
    }

    /// Elects another leader, if a majority could.
    fn depose(&mut self) {
        let now = self.now;
        let candidates =
            self.machines.iter().filter(|m| m.is_healthy(now) && self.voters.contains(&m.id));
        let candidates: Vec<usize> = candidates.map(|machine| machine.index).collect();
        if self.leader().is_some() && candidates.len() * 2 > self.voters.len() {
            let machine_index = self.rng.pick(&candidates);
            self.elect(machine_index);
        }
    }

    /// Ends the process on a machine. Its in-flight messages and transfers are lost.
    pub(super) fn stop(&mut self, machine_index: usize) -> Option<Incarnation> {
        if !self.machines[machine_index].is_up() {
            return None;
        }
        let incarnation = self.machines[machine_index].incarnation();
        if self.leader().is_some_and(|process| process.machine == machine_index) {
            self.settle_batches();
        }
        self.leaders.retain(|_, process| process.machine != machine_index);
        let now = self.now;
        self.machines[machine_index].die(now);
        self.transfers.retain(|(machine, _), _| *machine != machine_index);
        self.lose_sessions_of(machine_index);
        if self.rng.bernoulli(0.7) {
            let delay = self.rng.from(5..=1200);
            self.schedule(delay, SimulationEvent::Gone(incarnation.clone()));
        }
        Some(incarnation)
    }

    pub(super) fn kill(&mut self, machine_index: usize) {
        let back = self.rng.from(300..=15_000);
        let late = self.rng.bernoulli(0.2);
        self.kill_for(machine_index, if late { back + 30_000 } else { back });
    }

    fn kill_for(&mut self, machine_index: usize, millis: u64) {
        if self.stop(machine_index).is_some() {
            self.schedule(millis, SimulationEvent::Booted(machine_index));
        }
    }

    fn kill_in_turn(&mut self) {
        let Some(kills) = self.scenario.kills else { return };
        let machine_index = self.rng.from(0..=self.machines.len() as u64 - 1) as usize;
        let away = self.rng.from(300..=kills.away_millis);
        self.kill_for(machine_index, away);
        if self.now.0 + kills.every_millis < kills.until_millis {
            self.schedule(kills.every_millis, SimulationEvent::FaultInjected(Fault::KilledInTurn));
        }
    }

    /// A machine loses its disk. What comes back is another node under the same name.
    fn wipe(&mut self, machine_index: usize) {
        if self.machines[machine_index].gone
            || !self.can_spare(machine_index)
            || !self.can_lose_vote(machine_index)
        {
            return self.kill(machine_index);
        }
        let was_up = self.lose_disk(machine_index);
        self.wiped_count += 1;
        self.machines[machine_index].next_id = Some(NodeId(1000 + self.wiped_count));
        if was_up {
            let back = self.rng.from(300..=15_000);
            self.schedule(back, SimulationEvent::Booted(machine_index));
        }
    }

    /// Removes a machine and its disk permanently. At least two others remain.
    fn vanish(&mut self, machine_index: usize) {
        let others = self
            .machines
            .iter()
            .filter(|other| {
                other.index != machine_index && !other.gone && other.incarnation_number > 0
            })
            .filter(|other| other.slots > 0);
        let stays = others.count() < 2
            || self.is_last_of_zone(machine_index)
            || !self.can_spare(machine_index)
            || !self.can_lose_vote(machine_index);
        if stays || self.machines[machine_index].gone {
            return self.kill(machine_index);
        }
        self.lose_disk(machine_index);
        self.machines[machine_index].gone = true;
        self.stats.vanished += 1;
    }

    /// Whether no other machine that trains has the label that a study selects. That study would wait forever.
    pub(super) fn is_last_of_zone(&self, machine_index: usize) -> bool {
        let mut others = self.machines.iter().filter(|it| it.index != machine_index && !it.gone);
        self.scenario.studies.iter().any(|study| study.selects_zone)
            && !others.any(|it| it.index % 2 == 0 && it.slots > 0)
    }

    /// Erases a machine's disk. Returns whether its process was running.
    fn lose_disk(&mut self, machine_index: usize) -> bool {
        let was_up = self.stop(machine_index).is_some();
        let others = |blob: &&Digest| {
            self.machines.iter().any(|m| m.index != machine_index && m.disk.contains(blob))
        };
        let last: Vec<Digest> = self.machines[machine_index]
            .disk
            .blobs()
            .filter(|blob| !others(blob))
            .copied()
            .collect();
        self.corrupted.extend(last);
        self.degraded.extend(self.machines[machine_index].disk.blobs());
        let machine = &mut self.machines[machine_index];
        machine.disk = Disk::default();
        machine.interrupted_units.clear();
        was_up
    }

    /// Whether other machines hold all needed data on this machine's disk, and the best checkpoints
    /// of ended studies.
    pub(super) fn can_spare(&self, machine_index: usize) -> bool {
        let ended = |name: &str| {
            let listed = self.catalog.study_by_name(name);
            listed.is_some_and(|(_, listed)| matches!(listed.study.phase, Phase::Ended(_)))
        };
        // Steering may reopen a study that has ended.
        let plans = self.creations.iter().zip(&self.scenario.studies);
        let open =
            plans.filter(|(creation, plan)| plan.steerings > 0 || !ended(&creation.spec.name));
        let mut data = open.flat_map(|(creation, _)| {
            let placement =
                self.catalog.study_by_name(&creation.spec.name).map(|(_, l)| &l.placement);
            let manifest = &creation.manifest;
            let places =
                (0..manifest.partitions.len()).map(move |partition| placement?.get(partition));
            let shared = manifest.shared().map(|blob| (blob, None));
            manifest.partitions.iter().zip(places).chain(shared)
        });
        // A copy that is about to be removed, or is on a draining node, does not count.
        let has = |blob: &Digest, placed: Option<&Vec<NodeId>>| {
            let mut others = self.machines.iter().filter(|m| m.index != machine_index && !m.gone);
            others.any(|machine| {
                let stays = placed.is_none_or(|holders| holders.contains(&machine.id));
                stays && !machine.is_draining() && machine.disk.contains(blob)
            })
        };
        let elsewhere = |blob: &Digest| has(blob, None);
        let disk = &self.machines[machine_index].disk;
        let ended = self.catalog.studies().map(|(_, listed)| &listed.study);
        let ended = ended.filter(|study| matches!(study.phase, Phase::Ended(_)));
        let mut best = ended.filter_map(|study| Some(study.best()?.1.state));
        data.all(|(blob, placed)| !disk.contains(&blob.digest) || has(&blob.digest, placed))
            && best.all(|state| elsewhere(&state))
    }

    fn freeze(&mut self, machine_index: usize, millis: Option<u64>) {
        if !self.machines[machine_index].is_up() {
            return;
        }
        let millis = millis.unwrap_or_else(|| self.rng.from(300..=45_000));
        let until = Timestamp(self.now.0 + millis);
        let machine = &mut self.machines[machine_index];
        machine.frozen_until = machine.frozen_until.max(until);
        machine.silent_since.get_or_insert(self.now);
        self.schedule(millis, SimulationEvent::Thawed { machine: machine_index });
        if millis > super::network::SESSION_TIMEOUT_MILLIS {
            for other in (0..self.machines.len()).filter(|other| *other != machine_index) {
                let lost = SimulationEvent::SessionLost {
                    a: machine_index,
                    b: other,
                    until: Timestamp(0),
                };
                self.schedule(super::network::SESSION_TIMEOUT_MILLIS, lost);
            }
        }
    }

    /// Resumes a frozen machine.
    pub(super) fn thaw(&mut self, machine_index: usize) {
        let now = self.now;
        let machine = &mut self.machines[machine_index];
        if machine.is_healthy(now) {
            machine.silent_since = None;
        }
    }

    fn is_data(&self, blob: &Digest) -> bool {
        let mut manifests = self.creations.iter().map(|creation| &creation.manifest);
        manifests.any(|m| m.blobs().any(|b| b.digest == *blob))
    }

    /// Drops a random data blob of a disk that another machine also holds.
    fn corrupt_data(&mut self, machine_index: usize) {
        let elsewhere = |blob: &&Digest| {
            let mut others = self.machines.iter().filter(|m| m.index != machine_index && !m.gone);
            others.any(|machine| !machine.is_draining() && machine.disk.contains(blob))
        };
        let data = self.machines[machine_index].disk.blobs().filter(|blob| self.is_data(blob));
        let data: Vec<Digest> = data.filter(elsewhere).copied().collect();
        if !data.is_empty() && self.can_spare(machine_index) {
            let blob = self.rng.pick(&data);
            // With one replica, the other copy goes as soon as this one has been verified.
            if self.scenario.replicas == 1 && self.verified.contains(&blob) {
                return;
            }
            self.machines[machine_index].disk.lose(&blob);
            self.degraded.insert(blob);
        }
    }

    /// Drops a random checkpoint of a disk.
    fn corrupt_checkpoint(&mut self, machine_index: usize) {
        let states =
            self.machines[machine_index].disk.blobs().filter(|blob| !self.is_data(blob)).copied();
        let states: Vec<Digest> = states.collect();
        if !states.is_empty() {
            let state = self.rng.pick(&states);
            self.machines[machine_index].disk.lose(&state);
            self.corrupted.insert(state);
            self.degraded.insert(state);
        }
    }
}
