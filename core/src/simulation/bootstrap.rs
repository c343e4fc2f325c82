//! Simulates cluster bootstrap: machines start at random times with random seed nodes, gossip is
//! slow, processes die and disks are lost.
//!
//! The nodes make the product's decisions. Gossip and Raft membership are simulated: a voter change
//! succeeds if the leader can reach a majority of both the old and the new voters.

mod accidents;
mod leader;
#[cfg(test)]
mod scenarios;

use super::{Random, SimulationFailure, Trace};
use crate::cluster::forming::{Forming, FormingAction, FormingView};
use crate::cluster::rejoin::{self, Lineage};
use crate::cluster::{Bootstrap, BootstrapAction, ClusterId, ClusterStatus};
use crate::ids::{NodeId, Timestamp};
use accidents::Accidents;
use std::collections::{BTreeMap, BTreeSet};

/// How long a step takes.
const STEP_MILLIS: u64 = 50;

/// A node that has been silent this long counts as absent.
const SILENCE_MILLIS: u64 = 2_000;

/// How long faults are injected.
const FAULT_PERIOD_MILLIS: u64 = 40_000;

/// By then there must be a cluster.
const END_MILLIS: u64 = 180_000;

/// A machine's latest gossip about another one.
#[derive(Debug, Clone, Copy)]
struct GossipEntry {
    node: NodeId,
    status: ClusterStatus,
    at: Timestamp,
}

/// A machine with a node.
struct BootstrapMachine {
    node: NodeId,
    /// When its process starts; `None` while it runs.
    starts: Option<Timestamp>,
    started_at: Timestamp,
    bootstrap: Bootstrap,
    forming: Option<Forming>,
    /// The journal on its disk.
    journal: Option<ClusterId>,
    /// The cluster that it remembers.
    member: Option<ClusterId>,
    /// Its seed nodes.
    seeds: BTreeSet<usize>,
    /// Its gossip state, by machine.
    gossip: BTreeMap<usize, GossipEntry>,
    /// The nodes whose place its process has seen another node take.
    replaced: BTreeSet<NodeId>,
    cut_until: Timestamp,
}

impl BootstrapMachine {
    fn new(node: NodeId, voters: u32, starts: Timestamp, seeds: BTreeSet<usize>) -> Self {
        Self {
            node,
            starts: Some(starts),
            started_at: starts,
            bootstrap: Bootstrap::new(node, voters),
            forming: None,
            journal: None,
            member: None,
            seeds,
            gossip: BTreeMap::new(),
            replaced: BTreeSet::new(),
            cut_until: Timestamp(0),
        }
    }

    /// Ends its process, and starts another one at `starts`. Only the disk is kept.
    fn restart(&mut self, voters: u32, starts: Timestamp) {
        let fresh = Self::new(self.node, voters, starts, std::mem::take(&mut self.seeds));
        let Self { journal, member, cut_until, .. } = *self;
        *self = Self { journal, member, cut_until, ..fresh };
    }

    /// Keeps the newer of its own and another machine's gossip.
    fn merge_gossip(&mut self, theirs: &BTreeMap<usize, GossipEntry>) {
        for (machine, heard) in theirs {
            let known = self.gossip.entry(*machine).or_insert(*heard);
            if known.at < heard.at {
                self.replaced.extend(Some(known.node).filter(|node| *node != heard.node));
                *known = *heard;
            }
        }
    }

    fn status(&self) -> ClusterStatus {
        match (self.member, self.journal) {
            (Some(cluster), _) => ClusterStatus::Member(cluster),
            (None, Some(cluster)) => ClusterStatus::Bootstrapping(cluster),
            (None, None) => ClusterStatus::None { backs: self.bootstrap.backs() },
        }
    }
}

/// The members of a journal.
#[derive(Default)]
struct Journal {
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    exists: bool,
    /// The clusters that it has replaced in forced recoveries.
    ancestors: Vec<ClusterId>,
    /// The majority that stored the first record. The other voters may not know that it exists.
    record_holders: BTreeSet<NodeId>,
}

struct BootstrapSimulation {
    rng: Random,
    now: Timestamp,
    voters: u32,
    machines: Vec<BootstrapMachine>,
    journals: BTreeMap<ClusterId, Journal>,
    ids_issued: u64,
    /// No faults are injected after this time.
    faults_until: Timestamp,
    lines: Vec<String>,
}

/// Simulates a bootstrap and some [`Accidents`]. Returns the number of clusters that the bootstrap
/// established.
pub(super) fn simulate(seed: u64, trace: Option<&mut Trace>) -> Result<u64, SimulationFailure> {
    let mut world = BootstrapSimulation::draw(seed);
    let outcome = world.run().and_then(|clusters| {
        if let Some(mut accidents) = Accidents::after_bootstrap(&mut world) {
            accidents.run()?;
        }
        Ok(clusters)
    });
    if let Some(trace) = trace {
        for line in world.lines.drain(..) {
            trace.push(line);
        }
    }
    outcome.map_err(|what| SimulationFailure {
        seed,
        step: 0,
        millis: world.now.0,
        what: format!("while it is founded: {what}"),
    })
}

impl BootstrapSimulation {
    fn new(rng: Random, voters: u32) -> Self {
        Self {
            rng,
            now: Timestamp(0),
            voters,
            machines: Vec::new(),
            journals: BTreeMap::new(),
            ids_issued: 0,
            faults_until: Timestamp(FAULT_PERIOD_MILLIS),
            lines: Vec::new(),
        }
    }

    fn draw(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0xf0_0d1e);
        let voters = random.pick(&[1, 3, 3, 3, 5]);
        let count = (voters as u64 + random.from(0..=u64::from(voters))) as usize;
        let mut world = Self::new(random, voters);
        for machine_index in 0..count {
            let node = world.new_node_id();
            let late = world.rng.bernoulli(0.5);
            let starts = if late { world.rng.from(1..=15_000) } else { 0 };
            // One seed is an earlier machine (for the first machine, the second). The others are
            // random.
            let earlier = world.rng.from(0..=machine_index.saturating_sub(1) as u64);
            let another = if machine_index == 0 { 1.min(count as u64 - 1) } else { earlier };
            let mut seeds = BTreeSet::from([another]);
            for _ in 0..world.rng.from(0..=count as u64) {
                seeds.insert(world.rng.from(0..=count as u64 - 1));
            }
            let seeds = seeds.into_iter().map(|seed| seed as usize).collect();
            world.machines.push(BootstrapMachine::new(node, voters, Timestamp(starts), seeds));
        }
        world
    }

    /// Ids are random, so that they do not reflect the start order.
    fn new_node_id(&mut self) -> NodeId {
        self.ids_issued += 1;
        NodeId(self.rng.from(1..=1_000) * 1_000 + self.ids_issued)
    }

    fn trace(&mut self, line: String) {
        self.lines.push(format!("{:>8} ms  {line}", self.now.0));
    }

    fn run(&mut self) -> Result<u64, String> {
        loop {
            for machine_index in 0..self.machines.len() {
                self.step_machine(machine_index);
            }
            let existing = self.journals.values().filter(|journal| journal.exists).count();
            // A voter that lost its disk is a new node, which can help to bootstrap another
            // cluster.
            let voters = self
                .journals
                .values()
                .filter(|journal| journal.exists)
                .flat_map(|journal| &journal.voters);
            let wiped = voters.filter(|node| self.machine_of(**node).is_none()).count();
            let possible = (self.machines.len() + wiped) / self.voters as usize;
            if existing > possible {
                return Err(format!("{existing} clusters exist, expected at most {possible}"));
            }
            let done = |place: &BootstrapMachine| place.starts.is_none() && place.member.is_some();
            if self.now > self.faults_until && self.machines.iter().all(done) {
                return Ok(existing as u64);
            }
            if self.now.0 > END_MILLIS {
                return Err(format!("not all belong to one: {}", self.statuses()));
            }
            self.now.0 += STEP_MILLIS;
        }
    }

    fn statuses(&self) -> String {
        let status =
            |machine: &BootstrapMachine| format!("{} {:?}", machine.node, machine.status());
        self.machines.iter().map(status).collect::<Vec<_>>().join(", ")
    }

    /// Runs one machine for one step.
    fn step_machine(&mut self, machine_index: usize) {
        if let Some(starts) = self.machines[machine_index].starts {
            if starts > self.now {
                return;
            }
            self.machines[machine_index].starts = None;
        }
        if self.now < self.faults_until && self.rng.bernoulli(0.002) {
            return self.inject_fault(machine_index);
        }
        let node = self.machines[machine_index].node;
        let now = self.now;
        let status = self.machines[machine_index].status();
        self.machines[machine_index]
            .gossip
            .insert(machine_index, GossipEntry { node, status, at: now });
        if self.rng.bernoulli(0.4) {
            self.gossip(machine_index);
        }
        match status {
            ClusterStatus::None { .. } => self.poll_bootstrap(machine_index),
            ClusterStatus::Bootstrapping(cluster) => {
                self.continue_bootstrap(machine_index, cluster)
            }
            ClusterStatus::Member(_) => {}
        }
    }

    fn inject_fault(&mut self, machine_index: usize) {
        let now = self.now;
        if self.rng.bernoulli(0.3) {
            let millis = self.rng.from(100..=8_000);
            self.machines[machine_index].cut_until = Timestamp(now.0 + millis);
            return self.trace(format!("machine {machine_index} is cut off"));
        }
        let back = self.rng.from(100..=8_000);
        let wiped = self.rng.bernoulli(0.4) && self.can_lose_disk(machine_index);
        self.trace(format!(
            "machine {machine_index} dies{}",
            if wiped { " and loses its disk" } else { "" }
        ));
        if wiped {
            self.wipe(machine_index);
        }
        self.machines[machine_index].restart(self.voters, Timestamp(now.0 + back));
    }

    /// Whether a majority of the voters keep their disks. Otherwise the cluster would be lost.
    fn can_lose_disk(&self, machine_index: usize) -> bool {
        let stays = |node: &&NodeId| {
            self.machines
                .iter()
                .enumerate()
                .any(|(other, machine)| other != machine_index && machine.node == **node)
        };
        let journal =
            self.machines[machine_index].journal.and_then(|cluster| self.journals.get(&cluster));
        journal.is_none_or(|journal| {
            journal.voters.iter().filter(stays).count() * 2 > journal.voters.len()
        })
    }

    /// Discards a machine's id and journal, and restarts it.
    fn wipe(&mut self, machine_index: usize) {
        let node = self.new_node_id();
        let place = &mut self.machines[machine_index];
        (place.node, place.journal, place.member) = (node, None, None);
        place.restart(self.voters, self.now);
    }

    /// Exchanges gossip state with a random known machine.
    fn gossip(&mut self, machine_index: usize) {
        let known: BTreeSet<usize> = self.machines[machine_index]
            .seeds
            .iter()
            .chain(self.machines[machine_index].gossip.keys())
            .copied()
            .collect();
        let known: Vec<usize> = known.into_iter().collect();
        let other = self.rng.pick(&known);
        if other == machine_index || !self.can_talk(machine_index, other) {
            return;
        }
        self.exchange_gossip(machine_index, other);
    }

    fn exchange_gossip(&mut self, machine_index: usize, other: usize) {
        let theirs = self.machines[other].gossip.clone();
        self.machines[machine_index].merge_gossip(&theirs);
        let both = self.machines[machine_index].gossip.clone();
        self.machines[other].merge_gossip(&both);
    }

    fn can_talk(&self, a: usize, b: usize) -> bool {
        let is_connected = |machine_index: usize| {
            self.machines[machine_index].starts.is_none()
                && (a == b || self.machines[machine_index].cut_until <= self.now)
        };
        is_connected(a) && is_connected(b)
    }

    /// The peers that a machine has recently heard from, by id.
    fn visible_peers(&self, machine_index: usize) -> BTreeMap<NodeId, ClusterStatus> {
        let place = &self.machines[machine_index];
        let there = place.gossip.iter().filter(|(machine, heard)| {
            **machine != machine_index && self.now.millis_since(heard.at) < SILENCE_MILLIS
        });
        there.map(|(_, heard)| (heard.node, heard.status)).collect()
    }

    fn lineages(&self, machine_index: usize) -> Vec<Lineage> {
        let ancestors = |status| match status {
            ClusterStatus::Member(cluster) => self.journals[&cluster].ancestors.clone(),
            _ => Vec::new(),
        };
        let peers = self.visible_peers(machine_index).into_values();
        peers.flat_map(|status| Lineage::all(status, ancestors(status))).collect()
    }

    fn poll_bootstrap(&mut self, machine_index: usize) {
        let lineages = self.lineages(machine_index);
        let mut others = self.visible_peers(machine_index);
        others.retain(|_, status| !rejoin::is_superseded(*status, &lineages));
        let now = self.now;
        let place = &mut self.machines[machine_index];
        let heard = place.seeds.iter().all(|seed| place.gossip.contains_key(seed));
        match place.bootstrap.poll(now, &others, heard) {
            BootstrapAction::Wait => {}
            BootstrapAction::Join(cluster) => {
                place.member = Some(cluster);
                self.trace(format!("machine {machine_index} joins {cluster}"));
            }
            BootstrapAction::Found => {
                let cluster = ClusterId(self.rng.from(1..=u64::MAX - 1));
                self.machines[machine_index].journal = Some(cluster);
                let voters = BTreeSet::from([self.machines[machine_index].node]);
                self.journals.insert(cluster, Journal { voters, ..Journal::default() });
                self.trace(format!("machine {machine_index} founds {cluster}"));
            }
        }
    }

    /// One step of a node that stores the journal of a cluster that it believes is still
    /// bootstrapping.
    fn continue_bootstrap(&mut self, machine_index: usize, cluster: ClusterId) {
        let node = self.machines[machine_index].node;
        let Some(journal) = self.journals.get(&cluster) else { return };
        let others = self.visible_peers(machine_index);
        let now = self.now;
        let machine = &mut self.machines[machine_index];
        let replaced_voters = journal.voters.intersection(&machine.replaced).count();
        let view = FormingView { voters: &journal.voters, replaced_voters, others: &others };
        let forming = machine.forming.get_or_insert_with(|| Forming::new(node, cluster, now));
        let abandons = match forming.poll(now, view) {
            FormingAction::Wait => false,
            FormingAction::Abandon => true,
            FormingAction::AbandonIfEmpty => !journal.record_holders.contains(&node),
        };
        if abandons {
            self.wipe(machine_index);
            return self.trace(format!("machine {machine_index} gives {cluster} up"));
        }
        let Some(leader) = self.leader_of(cluster) else { return };
        if journal.exists && self.can_talk(machine_index, leader) {
            self.machines[machine_index].member = Some(cluster);
        } else if leader == machine_index {
            self.lead(machine_index, cluster);
        }
    }

    fn machine_of(&self, node: NodeId) -> Option<usize> {
        self.machines.iter().position(|place| place.node == node)
    }
}
