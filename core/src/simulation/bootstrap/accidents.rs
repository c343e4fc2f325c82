//! Continues a finished bootstrap with accidents to data folders, one at a time: a journal is lost,
//! stale, corrupt or copied, or a majority is lost and a survivor is recovered by force.
//!
//! The nodes decide with [`rejoin`]. No two processes may run under one id, none may have fewer
//! entries than it has acknowledged, no needed journal may be set aside, and the cluster must heal.

use super::{BootstrapSimulation, Journal, STEP_MILLIS};
use crate::cluster::ClusterId;
use crate::cluster::rejoin::{self, IdentityAction, LeaderReport, NodeProcess};
use crate::ids::{NodeId, Term, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

const ACCIDENTS: u32 = 3;

/// How long the cluster may take to heal after an accident.
const HEALING_MILLIS_MAX: u64 = 60_000;

/// What a data folder holds, beyond the ids of its node and cluster.
#[derive(Debug, Clone, Copy, Default)]
struct Folder {
    /// Whether its identity says that it has a journal; `None` if the identity is lost.
    had_journal: Option<bool>,
    entries: u64,
    is_corrupt: bool,
}

pub(super) struct Accidents<'a> {
    world: &'a mut BootstrapSimulation,
    /// The cluster that all machines should end up in.
    cluster: ClusterId,
    folders: Vec<Folder>,
    committed: u64,
    /// How many entries each node has acknowledged, which its running peers remember.
    acknowledged: BTreeMap<NodeId, u64>,
    /// The latest leader of each cluster, and when it last had a quorum.
    leaders: BTreeMap<ClusterId, (NodeId, Timestamp)>,
}

impl<'a> Accidents<'a> {
    /// `None` unless all machines are in one cluster.
    pub(super) fn after_bootstrap(world: &'a mut BootstrapSimulation) -> Option<Self> {
        let cluster = world.machines[0].member?;
        if world.machines.iter().any(|machine| machine.member != Some(cluster)) {
            return None;
        }
        // With fewer seeds, empty nodes may see only each other and bootstrap a second cluster.
        let count = world.machines.len();
        for machine in &mut world.machines {
            machine.seeds = (0..count).collect();
        }
        let has_journal = world.machines.iter().map(|machine| Some(machine.journal.is_some()));
        let folders =
            has_journal.map(|had_journal| Folder { had_journal, ..Folder::default() }).collect();
        let (acknowledged, leaders) = Default::default();
        Some(Self { world, cluster, folders, committed: 0, acknowledged, leaders })
    }

    pub(super) fn run(&mut self) -> Result<(), String> {
        self.heal()?;
        for _ in 0..ACCIDENTS {
            if self.world.voters > 1 && self.world.rng.bernoulli(0.2) {
                self.lose_majority()?;
            } else {
                self.damage_one_folder();
            }
            self.heal()?;
        }
        Ok(())
    }

    fn any_machine(&mut self) -> usize {
        self.world.rng.from(0..=self.folders.len() as u64 - 1) as usize
    }

    fn stop_briefly(&mut self, index: usize) {
        let back = Timestamp(self.world.now.0 + self.world.rng.from(100..=4_000));
        self.world.machines[index].restart(self.world.voters, back);
    }

    fn damage_one_folder(&mut self) {
        let (victim, other) = (self.any_machine(), self.any_machine());
        if victim == other || !self.world.can_lose_disk(victim) {
            return;
        }
        self.stop_briefly(victim);
        let has_journal = self.world.machines[victim].journal.is_some();
        let accident = match self.world.rng.from(0..=4) {
            0 if has_journal => {
                self.world.machines[victim].journal = None;
                "loses its journal"
            }
            1 if has_journal => {
                self.folders[victim].entries /= 2;
                "is restored from an old copy"
            }
            2 if has_journal => {
                self.folders[victim].is_corrupt = true;
                self.stop_briefly(other);
                "has a corrupt journal while another machine is down"
            }
            3 => {
                self.folders[victim] = self.folders[other];
                let original = &self.world.machines[other];
                let (node, journal) = (original.node, original.journal);
                let copy = &mut self.world.machines[victim];
                (copy.node, copy.journal) = (node, journal);
                "gets a copy of another machine's folder"
            }
            _ => {
                self.folders[victim].had_journal = None;
                "loses its identity"
            }
        };
        self.world.trace(format!("machine {victim} {accident}"));
    }

    /// A majority of the journals is corrupt or lost. An operator then recovers a survivor, and
    /// moves the corrupt files away.
    fn lose_majority(&mut self) -> Result<(), String> {
        let voters = &self.world.journals[&self.cluster].voters;
        let mut voters: Vec<usize> =
            voters.iter().filter_map(|node| self.world.machine_of(*node)).collect();
        let first = self.world.rng.from(0..=voters.len() as u64 - 1) as usize;
        voters.rotate_left(first);
        let (lost, survivors) = voters.split_at(voters.len() / 2 + 1);
        self.world.trace(format!("machines {lost:?} lose their journals"));
        for index in lost {
            self.stop_briefly(*index);
            match self.world.rng.bernoulli(0.5) {
                true => self.folders[*index].is_corrupt = true,
                false => self.folders[*index].had_journal = None,
            }
        }
        for _ in 0..self.world.rng.from(1..=160) {
            self.step()?;
        }
        self.recover(survivors[0]);
        for index in lost {
            if std::mem::take(&mut self.folders[*index].is_corrupt) {
                self.world.machines[*index].journal = None;
            }
        }
        Ok(())
    }

    fn recover(&mut self, survivor: usize) {
        let mut ancestors = self.world.journals[&self.cluster].ancestors.clone();
        ancestors.extend(rejoin::predecessor(Some(self.cluster), true));
        self.cluster = ClusterId(self.world.rng.from(1..=u64::MAX - 1));
        let machine = &mut self.world.machines[survivor];
        (machine.journal, machine.member) = (Some(self.cluster), Some(self.cluster));
        let voters = BTreeSet::from([machine.node]);
        let journal = Journal { voters, exists: true, ancestors, ..Journal::default() };
        self.world.journals.insert(self.cluster, journal);
        self.world.trace(format!("machine {survivor} is recovered as {}", self.cluster));
    }

    /// Runs until all machines are in the cluster, and it has all its voters.
    fn heal(&mut self) -> Result<(), String> {
        for _ in 0..HEALING_MILLIS_MAX / STEP_MILLIS {
            self.step()?;
            let world = &self.world;
            let voters = &world.journals[&self.cluster].voters;
            let all_run = world.machines.iter().all(|machine| machine.starts.is_none());
            if all_run
                && world.machines.iter().all(|machine| machine.member == Some(self.cluster))
                && voters.len() == world.voters as usize
                && voters.iter().all(|voter| world.machine_of(*voter).is_some())
            {
                return Ok(());
            }
        }
        Err(format!("{} does not heal: {}", self.cluster, self.world.statuses()))
    }

    fn step(&mut self) -> Result<(), String> {
        self.world.now.0 += STEP_MILLIS;
        for index in 0..self.folders.len() {
            match self.world.machines[index].starts {
                Some(starts) if starts <= self.world.now => self.start(index)?,
                Some(_) => {}
                None => self.follow_successor(index),
            }
            if self.world.machines[index].starts.is_none() {
                self.world.step_machine(index);
            }
        }
        self.check_running_nodes()?;
        self.replicate();
        Ok(())
    }

    fn running(&self) -> Vec<usize> {
        let all = 0..self.folders.len();
        all.filter(|index| self.world.machines[*index].starts.is_none()).collect()
    }

    /// The checks of a starting process. Unless it passes them, it tries again in the next step.
    fn start(&mut self, index: usize) -> Result<(), String> {
        let machine = &self.world.machines[index];
        let (node, cluster, folder) = (machine.node, machine.member, self.folders[index]);
        let action = rejoin::identity_action(folder.had_journal, machine.journal.is_some());
        let peers = self.running();
        let process = |index: usize| NodeProcess {
            node: self.world.machines[index].node,
            incarnation_number: index as u64,
        };
        let is_copy = peers.iter().any(|peer| rejoin::is_copy(process(index), process(*peer)));
        let remembered = peers.iter().map(|_| self.acknowledged.get(&node).copied());
        let is_stale = rejoin::is_stale(folder.entries, rejoin::required_entries(remembered));
        // A copy exits, and the operator empties its folder.
        if action == IdentityAction::Create || is_copy {
            self.reset_identity(index, None);
        } else if action == IdentityAction::Renew || is_stale {
            self.reset_identity(index, cluster);
        } else if !folder.is_corrupt {
            self.world.machines[index].starts = None;
            for peer in peers {
                self.world.exchange_gossip(index, peer);
            }
        } else if rejoin::others_have_quorum(node, &self.leader_reports()) {
            self.check_is_dispensable(index)?;
            self.reset_identity(index, cluster);
        }
        Ok(())
    }

    fn reset_identity(&mut self, index: usize, cluster: Option<ClusterId>) {
        self.world.wipe(index);
        self.world.machines[index].member = cluster;
        self.folders[index] = Folder { had_journal: Some(false), ..Folder::default() };
        self.world.trace(format!("machine {index} takes a new id"));
    }

    /// Members name their latest leader even after it has lost its quorum.
    fn leader_reports(&self) -> Vec<LeaderReport> {
        let report = |index: usize| {
            let machine = &self.world.machines[index];
            let journal = machine.journal.map(|cluster| &self.world.journals[&cluster]);
            LeaderReport {
                node: machine.node,
                voters: journal.map(|journal| journal.voters.clone()).unwrap_or_default(),
                leader: self.leaders.get(&self.cluster).map(|(leader, _)| *leader),
                term: Term(1),
            }
        };
        self.running().into_iter().map(report).collect()
    }

    fn follow_successor(&mut self, index: usize) {
        let machine = &self.world.machines[index];
        let Some(cluster) = machine.member else { return };
        let now = self.world.now;
        let led_at = self.leaders.get(&cluster).map_or(machine.started_at, |(_, at)| *at);
        let is_leaderless = now.millis_since(led_at) >= rejoin::LEADERLESS_MILLIS;
        let uptime_millis = now.millis_since(machine.started_at);
        let peers = self.world.lineages(index);
        if rejoin::should_follow_successor(cluster, &peers, uptime_millis, is_leaderless) {
            self.reset_identity(index, None);
        }
    }

    /// The leader, if there is one, changes the voters and commits an entry.
    fn replicate(&mut self) {
        let Some(leader) = self.world.leader_of(self.cluster) else { return };
        self.leaders.insert(self.cluster, (self.world.machines[leader].node, self.world.now));
        self.world.lead(leader, self.cluster);
        self.committed += 1;
        for index in self.running() {
            let machine = &self.world.machines[index];
            if machine.journal == Some(self.cluster) {
                self.folders[index].had_journal = Some(true);
                self.folders[index].entries = self.committed;
                self.acknowledged.insert(machine.node, self.committed);
            }
        }
    }

    fn check_running_nodes(&self) -> Result<(), String> {
        let mut ids = BTreeSet::new();
        for index in self.running() {
            let machine = &self.world.machines[index];
            let node = machine.node;
            if !ids.insert(node) {
                return Err(format!("two processes run as {node}"));
            }
            let entries = machine.journal.map_or(0, |_| self.folders[index].entries);
            if self.acknowledged.get(&node).is_some_and(|acknowledged| entries < *acknowledged) {
                return Err(format!("{node} runs without entries that it has acknowledged"));
            }
        }
        Ok(())
    }

    fn check_is_dispensable(&self, index: usize) -> Result<(), String> {
        let voters = &self.world.journals[&self.cluster].voters;
        let machines = voters.iter().filter_map(|voter| self.world.machine_of(*voter));
        let is_intact = |other: &usize| {
            !self.folders[*other].is_corrupt && self.folders[*other].had_journal.is_some()
        };
        if machines.filter(is_intact).count() * 2 <= voters.len() {
            return Err(format!("machine {index} sets a journal aside that a quorum needs"));
        }
        Ok(())
    }
}
