//! Fault injection. No fault may destroy the last copy of data that a study still needs, because
//! nothing could repair that.

use super::disk::Disk;
use super::world::{Happening, World};
use crate::cluster::{ClusterEvent, Life};
use crate::engine::Event;
use crate::ids::{Digest, Moment, NodeId, SlotId};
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
    Damaged(usize),
    /// A data blob that another machine also holds is corrupted.
    DataDamaged(usize),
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
}

impl World {
    pub(super) fn draw_fault(&mut self) -> Fault {
        let count = self.machines.len() as u64;
        let at = self.random.from(0..=count - 1) as usize;
        let other = (at + self.random.from(1..=count.max(2) - 1) as usize) % count as usize;
        let coin = self.random.chance(0.5);
        match self.random.from(0..=30) {
            0..=3 => Fault::Killed(at),
            4 => Fault::AllKilled,
            5 | 6 => Fault::Wiped(at),
            7..=9 => Fault::Frozen(at),
            10..=12 => Fault::Cut(at, other, coin),
            13 => Fault::Isolated(at),
            14 | 15 => Fault::SessionLost(at, other),
            16 | 17 => Fault::Slandered(at, coin),
            18 => Fault::Full(at),
            19 => Fault::Damaged(at),
            28 => Fault::DataDamaged(at),
            29 | 30 => Fault::Vanished(at),
            20 => Fault::TrainerKilled(at),
            21 => Fault::Deposed,
            22 | 23 => Fault::LeaderKilled,
            24 => Fault::Drained(at),
            25 => Fault::Paused,
            26 => Fault::Prioritised,
            _ if self.random.chance(0.2) => Fault::Cancelled,
            _ => Fault::Killed(at),
        }
    }

    pub(super) fn strike(&mut self, fault: Fault) {
        self.outcome.faults += 1;
        match fault {
            Fault::Killed(at) => self.kill(at),
            Fault::KilledInTurn => self.kill_in_turn(),
            Fault::AllKilled => {
                for at in 0..self.machines.len() {
                    self.kill(at);
                }
            }
            Fault::Wiped(at) => self.wipe(at),
            Fault::Vanished(at) => self.vanish(at),
            Fault::Frozen(at) => self.freeze(at, None),
            Fault::FrozenFor(at, millis) => self.freeze(at, Some(millis)),
            Fault::Cut(a, b, one_way) => {
                let millis = self.random.from(200..=40_000);
                self.cut(a, b, millis);
                if !one_way {
                    self.cut(b, a, millis);
                }
            }
            Fault::Isolated(at) => self.isolate(at),
            Fault::SessionLost(a, b) => {
                let millis = self.random.from(0..=2_000);
                self.lose_session(a, b, millis);
            }
            Fault::Slandered(at, left) => {
                let until = Moment(self.now.0 + self.random.from(300..=12_000));
                self.machines[at].slandered = Some((until, left));
            }
            Fault::Full(at) => {
                let until = Moment(self.now.0 + self.random.from(500..=20_000));
                self.machines[at].full_until = until;
            }
            Fault::Damaged(at) => self.damage(at),
            Fault::DataDamaged(at) => self.damage_data(at),
            Fault::TrainerKilled(at) => {
                let slots = u64::from(self.machines[at].slots);
                let index = self.random.from(0..=slots - 1) as u32;
                let slot = SlotId { node: self.machines[at].id, index };
                self.kill_trainer(slot, at);
            }
            Fault::Deposed => self.depose(),
            Fault::LeaderKilled => {
                if let Some(at) = self.leader().map(|leading| leading.at) {
                    self.kill(at);
                }
            }
            Fault::Drained(at) => self.ask_to_drain(at),
            Fault::Paused => {
                if let Some(study) = self.some_study() {
                    self.users.paused.insert(study);
                    self.steer(study, Event::PauseRequested);
                }
            }
            Fault::Prioritised => {
                if let Some(study) = self.some_study() {
                    let priority = self.random.from(1..=100) as u32;
                    self.lead(self.term, ClusterEvent::Prioritised { study, priority });
                }
            }
            Fault::Cancelled => {
                if let Some(study) = self.some_study()
                    && let Some(creation) = self.creation_of(study)
                {
                    let name = creation.spec.name.clone();
                    self.users.cancelled.push(name);
                    self.steer(study, Event::CancelRequested);
                }
            }
        }
    }

    fn isolate(&mut self, at: usize) {
        let millis = self.random.from(200..=30_000);
        for other in (0..self.machines.len()).filter(|other| *other != at) {
            self.cut(at, other, millis);
            self.cut(other, at, millis);
        }
    }

    /// Elects another leader, if a majority could.
    fn depose(&mut self) {
        let now = self.now;
        let able = self.machines.iter().filter(|m| m.is_well(now) && self.voters.contains(&m.id));
        let able: Vec<usize> = able.map(|machine| machine.index).collect();
        if self.leader().is_some() && able.len() * 2 > self.voters.len() {
            let at = self.random.pick(&able);
            self.elect(at);
        }
    }

    /// Ends the process on a machine. Its in-flight messages and transfers are lost.
    pub(super) fn stop(&mut self, at: usize) -> Option<Life> {
        if !self.machines[at].is_up() {
            return None;
        }
        let life = self.machines[at].life();
        if self.leader().is_some_and(|leading| leading.at == at) {
            self.settle_batches();
        }
        self.leaders.retain(|_, leading| leading.at != at);
        let now = self.now;
        self.machines[at].die(now);
        self.transfers.retain(|(machine, _), _| *machine != at);
        self.lose_sessions_of(at);
        if self.random.chance(0.7) {
            let delay = self.random.from(5..=1200);
            self.plan(delay, Happening::Gone(life.clone()));
        }
        Some(life)
    }

    pub(super) fn kill(&mut self, at: usize) {
        let back = self.random.from(300..=15_000);
        let late = self.random.chance(0.2);
        self.kill_for(at, if late { back + 30_000 } else { back });
    }

    fn kill_for(&mut self, at: usize, millis: u64) {
        if self.stop(at).is_some() {
            self.plan(millis, Happening::Booted(at));
        }
    }

    fn kill_in_turn(&mut self) {
        let Some(kills) = self.scenario.kills else { return };
        let at = self.random.from(0..=self.machines.len() as u64 - 1) as usize;
        let away = self.random.from(300..=kills.away_millis);
        self.kill_for(at, away);
        if self.now.0 + kills.every_millis < kills.until_millis {
            self.plan(kills.every_millis, Happening::Struck(Fault::KilledInTurn));
        }
    }

    /// A machine loses its disk. What comes back is another node under the same name.
    fn wipe(&mut self, at: usize) {
        if self.machines[at].gone || !self.can_spare(at) || !self.can_lose_vote(at) {
            return self.kill(at);
        }
        let was_up = self.lose_disk(at);
        self.newborn += 1;
        self.machines[at].next_id = Some(NodeId(1000 + self.newborn));
        if was_up {
            let back = self.random.from(300..=15_000);
            self.plan(back, Happening::Booted(at));
        }
    }

    /// Removes a machine and its disk permanently. At least two others remain.
    fn vanish(&mut self, at: usize) {
        let others = self.machines.iter().filter(|it| it.index != at && !it.gone && it.boot > 0);
        let stays = others.count() < 2 || !self.can_spare(at) || !self.can_lose_vote(at);
        if stays || self.machines[at].gone {
            return self.kill(at);
        }
        self.lose_disk(at);
        self.machines[at].gone = true;
        self.outcome.vanished += 1;
    }

    /// Erases a machine's disk. Returns whether its process was running.
    fn lose_disk(&mut self, at: usize) -> bool {
        let was_up = self.stop(at).is_some();
        let others =
            |blob: &&Digest| self.machines.iter().any(|m| m.index != at && m.disk.contains(blob));
        let last: Vec<Digest> =
            self.machines[at].disk.blobs().filter(|blob| !others(blob)).copied().collect();
        self.damaged.extend(last);
        self.hurt.extend(self.machines[at].disk.blobs());
        let machine = &mut self.machines[at];
        machine.disk = Disk::default();
        machine.died_with.clear();
        was_up
    }

    /// Whether other machines hold all needed data on this machine's disk, and the best checkpoints
    /// of ended studies.
    fn can_spare(&self, at: usize) -> bool {
        let ended = |name: &str| {
            let listed = self.catalog.named(name);
            listed.is_some_and(|(_, listed)| matches!(listed.study.phase, Phase::Ended(_)))
        };
        let open = self.creations.iter().filter(|creation| !ended(&creation.spec.name));
        let mut data = open.flat_map(|creation| {
            let placement = self.catalog.named(&creation.spec.name).map(|(_, l)| &l.placement);
            let manifest = &creation.manifest;
            let places = (0..manifest.partitions.len()).map(move |at| placement?.get(at));
            let shared = manifest.shared().map(|blob| (blob, None));
            manifest.partitions.iter().zip(places).chain(shared)
        });
        // A copy that is about to be removed, or is on a draining node, does not count.
        let has = |blob: &Digest, placed: Option<&Vec<NodeId>>| {
            let mut others = self.machines.iter().filter(|m| m.index != at && !m.gone);
            others.any(|machine| {
                let stays = placed.is_none_or(|holders| holders.contains(&machine.id));
                stays && !machine.is_draining() && machine.disk.contains(blob)
            })
        };
        let elsewhere = |blob: &Digest| has(blob, None);
        let disk = &self.machines[at].disk;
        let ended = self.catalog.studies().map(|(_, listed)| &listed.study);
        let ended = ended.filter(|study| matches!(study.phase, Phase::Ended(_)));
        let mut best = ended.filter_map(|study| Some(study.best()?.1.state));
        data.all(|(blob, placed)| !disk.contains(&blob.digest) || has(&blob.digest, placed))
            && best.all(|state| elsewhere(&state))
    }

    fn freeze(&mut self, at: usize, millis: Option<u64>) {
        if !self.machines[at].is_up() {
            return;
        }
        let millis = millis.unwrap_or_else(|| self.random.from(300..=45_000));
        let until = Moment(self.now.0 + millis);
        let machine = &mut self.machines[at];
        machine.frozen_until = machine.frozen_until.max(until);
        machine.silent_since.get_or_insert(self.now);
        self.plan(millis, Happening::Thawed { machine: at });
        if millis > super::network::SILENCE_MILLIS_MAX {
            for other in (0..self.machines.len()).filter(|other| *other != at) {
                let lost = Happening::SessionLost { a: at, b: other, until: Moment(0) };
                self.plan(super::network::SILENCE_MILLIS_MAX, lost);
            }
        }
    }

    /// Resumes a frozen machine.
    pub(super) fn thaw(&mut self, at: usize) {
        let now = self.now;
        let machine = &mut self.machines[at];
        if machine.is_well(now) {
            machine.silent_since = None;
        }
    }

    fn is_data(&self, blob: &Digest) -> bool {
        let mut manifests = self.creations.iter().map(|creation| &creation.manifest);
        manifests.any(|m| m.blobs().any(|b| b.digest == *blob))
    }

    /// Drops a random data blob of a disk that another machine also holds.
    fn damage_data(&mut self, at: usize) {
        let elsewhere = |blob: &&Digest| {
            let mut others = self.machines.iter().filter(|m| m.index != at && !m.gone);
            others.any(|machine| !machine.is_draining() && machine.disk.contains(blob))
        };
        let data = self.machines[at].disk.blobs().filter(|blob| self.is_data(blob));
        let data: Vec<Digest> = data.filter(elsewhere).copied().collect();
        if !data.is_empty() && self.can_spare(at) {
            let blob = self.random.pick(&data);
            self.machines[at].disk.lose(&blob);
        }
    }

    /// Drops a random checkpoint of a disk.
    fn damage(&mut self, at: usize) {
        let states = self.machines[at].disk.blobs().filter(|blob| !self.is_data(blob)).copied();
        let states: Vec<Digest> = states.collect();
        if !states.is_empty() {
            let state = self.random.pick(&states);
            self.machines[at].disk.lose(&state);
            self.damaged.insert(state);
            self.hurt.insert(state);
        }
    }
}
