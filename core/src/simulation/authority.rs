//! An idealised model of Raft. At most one leader, with a majority of the voters, can append. Its
//! batches become durable in order, and a deposed leader loses some suffix of those in flight. The
//! real voter planner decides membership changes, which are applied here.

use super::leader::Leading;
use super::world::{Happening, World};
use crate::cluster::{Catalog, ClusterRecord, Polls, Seen, VoterChange};
use crate::ids::{Moment, NodeId, Term};
use crate::record::Record;
use crate::study::Phase;
use std::collections::BTreeSet;

/// How often the voters check for a leader.
const VOTE_MILLIS: u64 = 200;

/// A voter that has been offline this long is replaced. It is shorter than the fault period.
const PATIENCE_MILLIS: u64 = 20_000;

impl World {
    /// Whether a machine is a healthy voter that can reach a majority of the voters.
    fn has_majority(&self, at: usize) -> bool {
        let machine = &self.machines[at];
        self.voters.contains(&machine.id)
            && machine.is_well(self.now)
            && self.is_majority_with(at, &self.voters)
    }

    /// Whether a majority of these nodes is healthy and can reach a machine.
    fn is_majority_with(&self, at: usize, voters: &BTreeSet<NodeId>) -> bool {
        let with = self.machines.iter().filter(|other| {
            voters.contains(&other.id) && other.is_well(self.now) && self.can_talk(at, other.index)
        });
        with.count() * 2 > voters.len()
    }

    /// Whether more than half of the voters still have their disks if this machine loses its own.
    pub(super) fn can_lose_vote(&self, at: usize) -> bool {
        let keeps = |m: &&super::machine::Machine| {
            m.index != at && !m.gone && m.next_id.is_none() && self.voters.contains(&m.id)
        };
        self.machines.iter().filter(keeps).count() * 2 > self.voters.len()
    }

    /// Lets the leader make its next membership change.
    fn look_after_voters(&mut self, at: usize) {
        let now = self.now;
        let seen = |node: NodeId| {
            let machine = self.machines.iter().find(|machine| machine.id == node);
            let silent = machine.and_then(|it| it.silent_since).map(|it| now.millis_since(it));
            let follows = self.learners.get(&node).is_some_and(|ready| *ready <= now);
            Seen {
                node,
                gone_millis: if machine.is_some() { silent } else { Some(u64::MAX) },
                replaced: machine.is_none(),
                draining: machine.is_some_and(|machine| machine.is_draining()),
                caught_up: self.voters.contains(&node) || follows,
            }
        };
        let known: BTreeSet<NodeId> =
            self.machines.iter().map(|machine| machine.id).chain(self.voters.clone()).collect();
        let seen: Vec<Seen> = known.into_iter().map(seen).collect();
        let learners: BTreeSet<NodeId> = self.learners.keys().copied().collect();
        let polls = Polls {
            me: self.machines[at].id,
            voters: &self.voters,
            learners: &learners,
            seen: &seen,
            members: self.catalog.members(),
            wanted: self.scenario.voters as u32,
            patience_millis: PATIENCE_MILLIS,
        };
        let Some(change) = polls.next_change() else { return };
        self.note(|| format!("voters: {change:?}"));
        match change {
            VoterChange::Follow(node) => {
                let ready = Moment(now.0 + self.random.from(100..=3_000));
                self.learners.insert(node, ready);
            }
            VoterChange::Forget(node) => _ = self.learners.remove(&node),
            VoterChange::Vote(voters) if self.is_majority_with(at, &voters) => {
                self.outcome.replaced += voters.difference(&self.voters).count() as u64;
                let before = std::mem::replace(&mut self.voters, voters);
                self.learners.extend(before.into_iter().map(|node| (node, now)));
                self.learners.retain(|node, _| !self.voters.contains(node));
            }
            VoterChange::Vote(_) => {}
            VoterChange::HandOver => {
                let able =
                    (0..self.machines.len()).filter(|it| *it != at && self.has_majority(*it));
                let able: Vec<usize> = able.collect();
                if !able.is_empty() {
                    let next = self.random.pick(&able);
                    self.elect(next);
                }
            }
        }
    }

    pub(super) fn vote(&mut self) {
        self.plan(VOTE_MILLIS, Happening::Voted);
        self.tell_the_deposed();
        let leads = |leader: &&Leading| {
            self.machines[leader.at].boot == leader.boot && self.has_majority(leader.at)
        };
        if let Some(at) = self.leader().filter(leads).map(|leader| leader.at) {
            self.leaderless = None;
            return self.look_after_voters(at);
        }
        let since = *self.leaderless.get_or_insert(self.now);
        if self.now.millis_since(since) < 600 || self.random.chance(0.6) {
            return;
        }
        let able: Vec<usize> =
            (0..self.machines.len()).filter(|at| self.has_majority(*at)).collect();
        if !able.is_empty() {
            let at = self.random.pick(&able);
            self.elect(at);
        }
    }

    /// Starts a new term, with a leader built from the journal.
    pub(super) fn elect(&mut self, at: usize) {
        self.settle_batches();
        self.term = Term(self.term.0 + 1);
        self.leaderless = None;
        self.outcome.elections += u64::from(self.term.0 > 1);
        let term = self.term;
        let life = self.machines[at].life();
        let leading = Leading::new(at, term, self);
        self.note(|| format!("{life} leads in {term}"));
        self.leaders.insert(term, leading);
        self.obey(term);
    }

    /// Makes a random prefix of the deposed leader's in-flight batches durable, and drops the rest.
    pub(super) fn settle_batches(&mut self) {
        while self.random.chance(0.5) {
            let leader = self.leaders.get_mut(&self.term);
            let Some((_, records)) = leader.and_then(|l| l.batches.pop_front()) else { break };
            self.apply(&records);
        }
        if let Some(leader) = self.leaders.get_mut(&self.term) {
            leader.batches.clear();
        }
    }

    /// Deposed leaders eventually step down, once they can reach a majority.
    fn tell_the_deposed(&mut self) {
        let current = self.term;
        let earlier: Vec<Term> = self.leaders.keys().copied().filter(|t| *t < current).collect();
        for term in earlier {
            let Some(leader) = self.leaders.get(&term) else { continue };
            let at = leader.at;
            let dead = !self.machines[leader.at].lives(leader.boot);
            if dead || (self.has_majority(at) && self.random.chance(0.3)) {
                self.leaders.remove(&term);
            }
        }
    }

    /// Commits a leader's next batch, if it still leads and can reach a majority.
    pub(super) fn commit(&mut self, term: Term) {
        let Some(leader) = self.leaders.get(&term).filter(|_| term == self.term) else { return };
        let at = leader.at;
        if !self.machines[at].lives(leader.boot) {
            return;
        }
        if !self.has_majority(at) {
            return self.plan(100, Happening::Committed(term));
        }
        let leader = self.leaders.get_mut(&term);
        let Some((ticket, records)) = leader.and_then(|leader| leader.batches.pop_front()) else {
            return;
        };
        self.apply(&records);
        let delay = self.random.from(0..=5);
        self.plan(delay, Happening::Durable(term, ticket));
    }

    /// Schedules the next commit, after all earlier ones.
    pub(super) fn plan_commit(&mut self, term: Term) {
        let slow = self.random.chance(0.02);
        let delay = if slow { self.random.from(50..=800) } else { self.random.from(2..=20) };
        let delay = delay + self.scenario.unequal.round_trip_millis;
        let at = Moment(self.now.0 + delay).max(self.committed_at);
        self.committed_at = at;
        self.plan(at.millis_since(self.now), Happening::Committed(term));
    }

    fn apply(&mut self, records: &[ClusterRecord]) {
        for record in records {
            if let ClusterRecord::Study { study, entry } = record {
                match &entry.record {
                    Record::UnitCommitted(commit) => {
                        self.outcome.commits += 1;
                        self.audit_commit(*study, commit);
                    }
                    Record::TrialRolledBack { .. } => self.outcome.rollbacks += 1,
                    Record::StudyEnded { .. } => self.outcome.millis = self.now.0,
                    _ => {}
                }
                self.journals.entry(*study).or_default().push(entry.clone());
            }
            if let ClusterRecord::Placed { study, placement } = record
                && placement.iter().flatten().collect::<BTreeSet<_>>().len() < 2
            {
                self.lonely.insert(*study);
            }
            if let ClusterRecord::Removed { study } = record
                && let Some(listed) = self.catalog.study(*study)
            {
                let judged = super::oracle::judge_study(self, *study, listed);
                self.outcome.deleted += 1;
                if let Err(what) = judged {
                    self.accuse(|| format!("{study}, which is removed: {what}"));
                }
            }
            if let Err(error) = self.catalog.apply(record) {
                self.accuse(|| format!("the journal contradicts itself: {error}"));
            }
        }
        self.quiet = None;
        if self.is_over() {
            self.quiet = Some(self.now);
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
