//! The simulated machines, their idealised consensus, the faults, and the checks.

use super::FAULT_PERIOD_MILLIS;
use super::store::{Bucket, LateRequest};
use crate::fencing::REPLACED;
use std::collections::BTreeMap;
use wallaby_core::cluster::takeover::Survivor;
use wallaby_core::ids::{Digest, NodeId};

pub(super) const VOTERS: usize = 3;

/// The first cluster has written its mirror by then.
const QUIET_MILLIS: u64 = 10_000;

pub(super) struct Machine {
    pub(super) node: NodeId,
    pub(super) cluster: Option<String>,
    /// Machines reach those on the same side.
    side: u64,
    pub(super) reaches_store: bool,
    pub(super) clock_offset: u64,
    /// The term in which it believes that it leads, and how many records it has.
    pub(super) leads: Option<(u64, usize)>,
}

#[derive(Default)]
pub(super) struct Cluster {
    /// Random bytes, so that two histories differ.
    pub(super) records: Vec<u8>,
    pub(super) ancestors: Vec<String>,
    pub(super) voters: Vec<NodeId>,
    pub(super) term: u64,
}

#[derive(Default)]
pub(super) struct World {
    seed: u64,
    draws: u64,
    pub(super) now: u64,
    /// Until when the task that has just run sleeps.
    pub(super) wake_at: u64,
    pub(super) recover_after_millis: u64,
    /// One in this many requests stalls, as in a suspended process.
    stall_odds: u64,
    pub(super) bucket: Bucket,
    late: Vec<(u64, LateRequest)>,
    machines: Vec<Machine>,
    /// The nodes whose tasks have yet to start.
    pub(super) started: Vec<NodeId>,
    pub(super) clusters: BTreeMap<String, Cluster>,
    /// The mark and records of each acknowledged commit, by generation and time.
    acknowledged: BTreeMap<(u64, u64), (String, Vec<u8>)>,
    pub(super) violation: Option<String>,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut world = Self { seed, ..Self::default() };
        world.recover_after_millis = 5_000 + world.draw(30_000);
        world.stall_odds = 20 << world.draw(6);
        let first = "first".to_owned();
        for _ in 0..VOTERS as u64 + world.draw(5) {
            let machine = Machine { cluster: Some(first.clone()), ..world.new_machine() };
            world.machines.push(machine);
        }
        let voters = world.machines[..VOTERS].iter().map(|it| it.node).collect();
        world.clusters.insert(first, Cluster { voters, ..Cluster::default() });
        world
    }

    /// A number below `limit`.
    pub(super) fn draw(&mut self, limit: u64) -> u64 {
        self.draws += 1;
        let digest = Digest::of([self.seed, self.draws].map(u64::to_le_bytes).as_flattened());
        digest.0.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes)) % limit
    }

    fn has_faults(&self) -> bool {
        (QUIET_MILLIS..FAULT_PERIOD_MILLIS).contains(&self.now)
    }

    pub(super) fn latency(&mut self) -> u64 {
        let stalls = self.has_faults() && self.draw(self.stall_odds) == 0;
        1 + self.draw(if stalls { 40_000 } else { 100 })
    }

    pub(super) fn deliver_late(&mut self, request: LateRequest) {
        if self.draw(3) == 0 {
            let at = self.now + self.draw(60_000);
            self.late.push((at, request));
        }
    }

    fn new_machine(&mut self) -> Machine {
        let (node, clock_offset) = (NodeId(self.draw(u64::MAX)), 1_000_000 + self.draw(60_000));
        self.started.push(node);
        Machine { node, cluster: None, side: 0, reaches_store: true, clock_offset, leads: None }
    }

    pub(super) fn machine(&self, node: NodeId) -> Option<&Machine> {
        self.machines.iter().find(|it| it.node == node)
    }

    pub(super) fn join(&mut self, node: NodeId, cluster: &str) {
        let machine = self.machines.iter_mut().find(|it| it.node == node);
        machine.into_iter().for_each(|it| it.cluster = Some(cluster.to_owned()));
    }

    /// Starts a new node in the place of this one.
    pub(super) fn replace(&mut self, node: NodeId) {
        let new = self.new_machine();
        if let Some(old) = self.machines.iter_mut().find(|it| it.node == node) {
            *old = Machine { side: old.side, reaches_store: old.reaches_store, ..new };
        }
    }

    /// The machines that a node reaches, with its own.
    pub(super) fn reached_by(&self, node: NodeId) -> impl Iterator<Item = &Machine> {
        let side = self.machine(node).map(|it| it.side);
        self.machines.iter().filter(move |it| Some(it.side) == side)
    }

    /// The members of a node's cluster that it reaches.
    pub(super) fn survivors(&self, node: NodeId) -> Vec<Survivor> {
        let Some(id) = self.machine(node).and_then(|it| it.cluster.as_ref()) else {
            return Vec::new();
        };
        let members = self.reached_by(node).filter(|it| it.cluster.as_ref() == Some(id));
        let votes = |node| self.clusters[id].voters.contains(node);
        members
            .map(|it| Survivor { node: it.node, votes: votes(&it.node), leads: it.leads.is_some() })
            .collect()
    }

    pub(super) fn has_quorum(&self, node: NodeId) -> bool {
        let cluster = self.machine(node).and_then(|it| it.cluster.as_ref());
        let reached = self.survivors(node).iter().filter(|it| it.votes).count();
        cluster.is_some_and(|id| 2 * reached > self.clusters[id].voters.len())
    }

    pub(super) fn tick(&mut self, now: u64) {
        self.now = now;
        for (_, request) in self.late.extract_if(.., |(at, _)| *at <= now) {
            request(&mut self.bucket);
        }
        if self.has_faults() {
            self.inject_fault();
        } else {
            self.machines.iter_mut().for_each(|it| (it.side, it.reaches_store) = (0, true));
        }
        for id in self.clusters.keys().cloned().collect::<Vec<_>>() {
            self.advance_consensus(&id);
        }
        if self.bucket.last_commit().is_some_and(|(_, records)| records.is_none()) {
            self.violation =
                Some("an object of the mirror's last commit has been deleted".to_owned());
        }
    }

    fn inject_fault(&mut self) {
        let kind = self.draw(100);
        for index in 0..self.machines.len() {
            let (node, is_hit) = (self.machines[index].node, self.draw(2) == 0);
            match kind {
                0 => self.replace(node),
                1..=3 if is_hit => self.replace(node),
                4..=6 => self.machines[index].side = is_hit.into(),
                7..=9 => self.machines[index].reaches_store = is_hit,
                10..=11 => self.machines[index].side = 0,
                12..=15 => self.machines[index].reaches_store = true,
                _ => {}
            }
        }
    }

    /// The side with a quorum has a leader, which appends a record and replaces lost voters. A former leader
    /// on the other side does not learn of that.
    fn advance_consensus(&mut self, id: &String) {
        let is_able = |it: &&Machine| it.cluster.as_ref() == Some(id) && self.has_quorum(it.node);
        let Some(alive) = self.machines.iter().find(is_able).map(|it| self.survivors(it.node))
        else {
            return;
        };
        let (record, choice) = (self.draw(256) as u8, self.draw(u64::MAX) as usize);
        let Some(cluster) = self.clusters.get_mut(id) else { return };
        let reached = |node: &NodeId| alive.iter().any(|it| it.node == *node);
        let leads = |it: &&Machine| {
            reached(&it.node) && it.leads.is_some_and(|(term, _)| term == cluster.term)
        };
        let leader = self.machines.iter().find(leads).map(|it| it.node).unwrap_or_else(|| {
            let voters: Vec<_> = alive.iter().filter(|it| it.votes).collect();
            cluster.term += 1;
            voters[choice % voters.len()].node
        });
        cluster.records.push(record);
        for machine in self.machines.iter_mut().filter(|it| reached(&it.node)) {
            machine.leads =
                (machine.node == leader).then_some((cluster.term, cluster.records.len()));
        }
        if let Some(spare) = alive.iter().find(|it| !it.votes) {
            match cluster.voters.iter().position(|it| !reached(it)) {
                Some(lost) if choice.is_multiple_of(8) => cluster.voters[lost] = spare.node,
                None if cluster.voters.len() < VOTERS => cluster.voters.push(spare.node),
                _ => {}
            }
        }
    }

    /// A commit has succeeded. A writer's commits follow each other, and so do the generations.
    pub(super) fn acknowledge(&mut self, generation: u64, mark: &str, records: &[u8]) {
        let (key, own) = ((generation, self.now), (mark.to_owned(), records.to_vec()));
        let before = self.acknowledged.range(..key).next_back().map(|(_, it)| (it, &own));
        let after = self.acknowledged.range(key..).next().map(|(_, it)| (&own, it));
        for (earlier, later) in before.into_iter().chain(after) {
            if !later.1.starts_with(&earlier.1) {
                self.violation =
                    Some(format!("{} has overwritten records of {}", later.0, earlier.0));
            } else if earlier.0 != later.0 && self.bucket.get(REPLACED, &earlier.0).is_none() {
                self.violation =
                    Some(format!("{} writes, and {} is not fenced off", later.0, earlier.0));
            }
        }
        let mut earlier = self.acknowledged.range(..key).rev().skip_while(|(_, it)| it.0 == mark);
        if earlier.any(|(_, it)| it.0 == mark) {
            self.violation = Some(format!("{mark} writes again after a restore has replaced it"));
        }
        self.acknowledged.insert(key, own);
    }

    pub(super) fn check_settled(&self) -> Result<(), String> {
        let (state, records) = self.bucket.last_commit().ok_or("the mirror is empty")?;
        if let Some(other) =
            self.machines.iter().find(|it| it.cluster.as_ref() != Some(&state.mark))
        {
            return Err(format!(
                "a node is in cluster {:?}, and the mirror has {}",
                other.cluster, state.mark
            ));
        }
        let is_current =
            records.is_some_and(|it| it.len() + 10 > self.clusters[&state.mark].records.len());
        match is_current && self.bucket.get(REPLACED, &state.mark).is_none() {
            true if self.has_quorum(self.machines[0].node) => Ok(()),
            _ => Err(format!("cluster {} does not advance its mirror", state.mark)),
        }
    }
}
