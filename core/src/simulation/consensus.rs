//! An idealised model of Raft. At most one leader, with a majority of the voters, can append. Its
//! batches become durable in order, and a deposed leader loses some suffix of those in flight. The
//! real voter planner decides membership changes, which are applied here.

use super::leader::LeaderProcess;
use super::world::{SimulationEvent, World};
use crate::cluster::{Catalog, ClusterRecord, NodeObservation, VoterChange, VoterPlanner};
use crate::ids::{NodeId, Term, Timestamp};
use crate::record::Record;
use crate::study::Phase;
use std::collections::BTreeSet;

/// How often the voters check for a leader.
const ELECTION_CHECK_MILLIS: u64 = 200;

/// A voter that has been offline this long is replaced. It is shorter than the fault period.
const VOTER_TIMEOUT_MILLIS: u64 = 10_000;

impl World {
    /// Whether a machine is a healthy voter that can reach a majority of the voters.
    fn has_majority(&self, machine_index: usize) -> bool {
        let machine = &self.machines[machine_index];
        self.voters.contains(&machine.id)
            && machine.is_healthy(self.now)
            && self.is_majority_with(machine_index, &self.voters)
    }

    /// Whether a majority of these nodes is healthy and can reach a machine.
    fn is_majority_with(&self, machine_index: usize, voters: &BTreeSet<NodeId>) -> bool {
        let with = self.machines.iter().filter(|other| {
            voters.contains(&other.id)
                && other.is_healthy(self.now)
                && self.can_talk(machine_index, other.index)
        });
        with.count() * 2 > voters.len()
    }

    /// Whether more than half of the voters still have their disks if this machine loses its own.
    pub(super) fn can_lose_vote(&self, machine_index: usize) -> bool {
        let keeps = |m: &&super::machine::Machine| {
            m.index != machine_index
                && !m.gone
                && m.next_id.is_none()
                && self.voters.contains(&m.id)
        };
        self.machines.iter().filter(keeps).count() * 2 > self.voters.len()
    }

    /// Lets the leader make its next membership change.
    fn manage_voters(&mut self, machine_index: usize) {
        let now = self.now;
        let seen = |node: NodeId| {
            let machine = self.machines.iter().find(|machine| machine.id == node);
            let silent = machine
                .and_then(|machine| machine.silent_since)
                .map(|since| now.millis_since(since));
            let follows = self.learners.get(&node).is_some_and(|ready| *ready <= now);
            NodeObservation {
                node,
                gone_millis: if machine.is_some() { silent } else { Some(u64::MAX) },
                replaced: machine.is_none(),
                draining: machine.is_some_and(|machine| machine.is_draining()),
                caught_up: self.voters.contains(&node) || follows,
            }
        };
        let known: BTreeSet<NodeId> =
            self.machines.iter().map(|machine| machine.id).chain(self.voters.clone()).collect();
        let seen: Vec<NodeObservation> = known.into_iter().map(seen).collect();
        let learners: BTreeSet<NodeId> = self.learners.keys().copied().collect();
        let planner = VoterPlanner {
            me: self.machines[machine_index].id,
            voters: &self.voters,
            learners: &learners,
            seen: &seen,
            members: self.catalog.members(),
            wanted: self.scenario.voters as u32,
            patience_millis: VOTER_TIMEOUT_MILLIS,
        };
        let Some(change) = planner.next_change() else { return };
        self.trace(|| format!("voters: {change:?}"));
        match change {
            VoterChange::Follow(node) => {
                let ready = Timestamp(now.0 + self.rng.from(100..=3_000));
                self.learners.insert(node, ready);
            }
            VoterChange::Forget(node) => _ = self.learners.remove(&node),
            VoterChange::Vote(voters) if self.is_majority_with(machine_index, &voters) => {
                self.stats.replaced += voters.difference(&self.voters).count() as u64;
                let before = std::mem::replace(&mut self.voters, voters);
                self.learners.extend(before.into_iter().map(|node| (node, now)));
                self.learners.retain(|node, _| !self.voters.contains(node));
            }
            VoterChange::Vote(_) => {}
            VoterChange::HandOver => {
                let candidates = (0..self.machines.len())
                    .filter(|other| *other != machine_index && self.has_majority(*other));
                let candidates: Vec<usize> = candidates.collect();
                if !candidates.is_empty() {
                    let next = self.rng.pick(&candidates);
                    self.elect(next);
                }
            }
        }
    }

    pub(super) fn check_leadership(&mut self) {
        self.schedule(ELECTION_CHECK_MILLIS, SimulationEvent::LeadershipChecked);
        self.remove_deposed_leaders();
        let leads = |leader: &&LeaderProcess| {
            self.machines[leader.machine].incarnation_number == leader.incarnation
                && self.has_majority(leader.machine)
        };
        if let Some(machine_index) = self.leader().filter(leads).map(|leader| leader.machine) {
            self.leaderless = None;
            return self.manage_voters(machine_index);
        }
        let since = *self.leaderless.get_or_insert(self.now);
        if self.now.millis_since(since) < 600 || self.rng.bernoulli(0.6) {
            return;
        }
        let candidates: Vec<usize> = (0..self.machines.len())
            .filter(|machine_index| self.has_majority(*machine_index))
            .collect();
        if !candidates.is_empty() {
            let machine_index = self.rng.pick(&candidates);
            self.elect(machine_index);
        }
    }

    /// Starts a new term, with a leader built from the journal.
    pub(super) fn elect(&mut self, machine_index: usize) {
        self.settle_batches();
        self.term = Term(self.term.0 + 1);
        self.leaderless = None;
        self.stats.elections += u64::from(self.term.0 > 1);
        let term = self.term;
        let incarnation = self.machines[machine_index].incarnation();
        let process = LeaderProcess::new(machine_index, term, self);
        self.trace(|| format!("{incarnation} leads in {term}"));
        self.leaders.insert(term, process);
        self.apply_leader_commands(term);
    }

    /// Makes a random prefix of the deposed leader's in-flight batches durable, and drops the rest.
    pub(super) fn settle_batches(&mut self) {
        while self.rng.bernoulli(0.5) {
            let leader = self.leaders.get_mut(&self.term);
            let Some((_, records)) = leader.and_then(|l| l.batches.pop_front()) else { break };
            self.apply(&records);
        }
        if let Some(leader) = self.leaders.get_mut(&self.term) {
            leader.batches.clear();
        }
    }

    /// Deposed leaders eventually step down, once they can reach a majority.
    fn remove_deposed_leaders(&mut self) {
        let current = self.term;
        let earlier: Vec<Term> = self.leaders.keys().copied().filter(|t| *t < current).collect();
        for term in earlier {
            let Some(leader) = self.leaders.get(&term) else { continue };
            let machine_index = leader.machine;
            let dead = !self.machines[leader.machine].runs_incarnation(leader.incarnation);
            if dead || (self.has_majority(machine_index) && self.rng.bernoulli(0.3)) {
                self.leaders.remove(&term);
            }
        }
    }

    /// Commits a leader's next batch, if it still leads and can reach a majority.
    pub(super) fn commit(&mut self, term: Term) {
        let Some(leader) = self.leaders.get(&term).filter(|_| term == self.term) else { return };
        let machine_index = leader.machine;
        if !self.machines[machine_index].runs_incarnation(leader.incarnation) {
            return;
        }
        if !self.has_majority(machine_index) {
            return self.schedule(100, SimulationEvent::Committed(term));
        }
        let leader = self.leaders.get_mut(&term);
        let Some((ticket, records)) = leader.and_then(|leader| leader.batches.pop_front()) else {
            return;
        };
        self.apply(&records);
        let delay = self.rng.from(0..=5);
        self.schedule(delay, SimulationEvent::Durable(term, ticket));
    }

    /// Schedules the next commit, after all earlier ones.
    pub(super) fn schedule_commit(&mut self, term: Term) {
        let slow = self.rng.bernoulli(0.02);
        let delay = if slow { self.rng.from(50..=800) } else { self.rng.from(2..=20) };
        let delay = delay + self.scenario.unequal.round_trip_millis;
        let commit_at = Timestamp(self.now.0 + delay).max(self.committed_at);
        self.committed_at = commit_at;
        self.schedule(commit_at.millis_since(self.now), SimulationEvent::Committed(term));
    }

    fn apply(&mut self, records: &[ClusterRecord]) {
        for record in records {
            if let ClusterRecord::Study { study, entry } = record {
                match &entry.record {
                    Record::UnitCommitted(commit) => {
                        self.stats.commits += 1;
                        self.audit_commit(*study, commit);
                    }
                    Record::TrialRolledBack { .. } => self.stats.rollbacks += 1,
                    Record::StudyEnded { .. } => self.stats.millis = self.now.0,
                    _ => {}
                }
                self.journals.entry(*study).or_default().push(entry.clone());
            }
            if let ClusterRecord::Placed { study, placement } = record
                && placement.iter().flatten().collect::<BTreeSet<_>>().len() < 2
            {
                self.single_node_studies.insert(*study);
            }
            if let ClusterRecord::Removed { study } = record
                && let Some(listed) = self.catalog.study(*study)
            {
                let judged = super::oracle::check_study(self, *study, listed);
                self.stats.deleted += 1;
                if let Err(what) = judged {
                    self.report_violation(|| format!("{study}, which is removed: {what}"));
                }
            }
            self.observe_record(record);
            if let Err(error) = self.catalog.apply(record) {
                self.report_violation(|| format!("the journal contradicts itself: {error}"));
            }
        }
        self.idle_since = None;
        if self.is_over() {
            self.idle_since = Some(self.now);
            self.schedule_aftermath();
        }
    }

    /// Whether all studies have ended according to the journal.
    fn is_over(&self) -> bool {
        let ended = |catalog: &Catalog| {
            let mut studies = catalog.studies();
            studies.all(|(_, listed)| matches!(listed.study.phase, Phase::Ended(_)))
        };
        self.catalog.next_study().0 as usize == self.scenario.studies.len() && ended(&self.catalog)
    }
}
