//! An index of the ready trials, by their home node's queue and by their possible next steps. Makes
//! no decisions.

use super::{Candidate, DEFERRED, URGENT};
use crate::ids::{NodeId, TrialId};
use crate::spec::PartitionOrder;
use crate::unit::UnitStep;
use std::collections::{BTreeMap, BTreeSet};

/// After this many rounds of all trials, needing a hop no longer lowers a trial's priority. Fewer
/// rounds cause unnecessary hops.
const STARVATION_ROUNDS: u64 = 4;

/// A trial's priority; smaller goes first. Lost units come first, then promoted trials, then the
/// rest, then deferred trials. Within a class, `rotation` prefers the longest wait and `free` the
/// most remaining work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    class: u8,
    /// The less work is left, the larger.
    done: u64,
    since: u64,
    trial: TrialId,
}

impl Rank {
    fn of(order: PartitionOrder, candidate: &Candidate) -> Self {
        let trial = candidate.trial;
        let since = candidate.since;
        let class = match since {
            URGENT => 0,
            DEFERRED.. => 3,
            _ => 2 - u8::from(candidate.chosen),
        };
        match order {
            PartitionOrder::Rotation => Self { class, done: 0, since, trial },
            PartitionOrder::Free => {
                // Non-negative floats sort like their bit patterns.
                let done = u64::MAX - candidate.remaining.max(0.0).to_bits();
                Self { class, done, since, trial }
            }
        }
    }

    fn is_deferred(&self) -> bool {
        self.since >= DEFERRED
    }
}

/// Start-time fair queueing by units: a new trial begins at the count of the one that last started.
#[derive(Debug, Default)]
pub(super) struct Turns {
    counts: BTreeMap<TrialId, u64>,
    current: u64,
}

impl Turns {
    fn of(&mut self, trial: TrialId) -> u64 {
        *self.counts.entry(trial).or_insert(self.current)
    }

    pub(super) fn take(&mut self, trial: TrialId) {
        self.current = self.of(trial);
        self.counts.insert(trial, self.current + 1);
    }
}

/// A ready trial.
#[derive(Debug)]
pub(super) struct QueuedTrial {
    pub(super) candidate: Candidate,
    /// The node in whose queue it waits; `None` if no live node has its data.
    pub(super) home: Option<NodeId>,
    rank: Rank,
    /// Whether its checkpoint still has to be copied to its home.
    hops: bool,
}

/// The trials that wait for one node.
#[derive(Debug, Default)]
struct NodeQueue {
    staying: BTreeSet<Rank>,
    hopping: BTreeSet<Rank>,
    /// Their total expected work on a node of ordinary speed.
    micros: u64,
}

impl NodeQueue {
    fn ranks_mut(&mut self, hops: bool) -> &mut BTreeSet<Rank> {
        if hops { &mut self.hopping } else { &mut self.staying }
    }

    fn len(&self) -> usize {
        self.staying.len() + self.hopping.len()
    }
}

/// All ready trials.
#[derive(Debug)]
pub(super) struct ReadyTrials {
    order: PartitionOrder,
    trials: BTreeMap<TrialId, QueuedTrial>,
    queues: BTreeMap<Option<NodeId>, NodeQueue>,
    /// Indexed by possible next step.
    steps: BTreeMap<UnitStep, BTreeSet<Rank>>,
    deferred: BTreeSet<TrialId>,
    /// The largest `since` of any trial that is not deferred.
    newest: u64,
    /// If set, the fewest turns go before the longest wait.
    pub(super) turns: Option<Turns>,
}

fn micros(candidate: &Candidate) -> u64 {
    (candidate.cost * 1e3) as u64
}

impl ReadyTrials {
    pub(super) fn new(order: PartitionOrder) -> Self {
        let trials = BTreeMap::new();
        let lines = BTreeMap::new();
        let steps = BTreeMap::new();
        Self {
            order,
            trials,
            queues: lines,
            steps,
            deferred: BTreeSet::new(),
            newest: 0,
            turns: None,
        }
    }

    pub(super) fn insert(&mut self, candidate: Candidate, home: Option<NodeId>) {
        let mut rank = Rank::of(self.order, &candidate);
        let trial = candidate.trial;
        if let Some(turns) = self.turns.as_mut().filter(|_| !rank.is_deferred()) {
            rank.done = turns.of(trial);
        }
        let moves = candidate.place.is_some() && candidate.place != home;
        let hops = self.order == PartitionOrder::Rotation
            && moves
            && home.is_none_or(|home| !candidate.copies.contains(&home));
        if rank.is_deferred() {
            self.deferred.insert(trial);
        } else {
            self.newest = self.newest.max(candidate.since);
        }
        for step in &candidate.steps {
            self.steps.entry(*step).or_default().insert(rank);
        }
        let queue = self.queues.entry(home).or_default();
        queue.micros += micros(&candidate);
        queue.ranks_mut(hops).insert(rank);
        self.trials.insert(trial, QueuedTrial { candidate, home, rank, hops });
    }

    pub(super) fn remove(&mut self, trial: TrialId) -> Option<QueuedTrial> {
        let waiting = self.trials.remove(&trial)?;
        self.deferred.remove(&trial);
        for step in &waiting.candidate.steps {
            if let Some(ranks) = self.steps.get_mut(step) {
                ranks.remove(&waiting.rank);
                if ranks.is_empty() {
                    self.steps.remove(step);
                }
            }
        }
        if let Some(queue) = self.queues.get_mut(&waiting.home) {
            queue.micros -= micros(&waiting.candidate);
            queue.ranks_mut(waiting.hops).remove(&waiting.rank);
            if queue.len() == 0 {
                self.queues.remove(&waiting.home);
            }
        }
        Some(waiting)
    }

    pub(super) fn get(&self, trial: TrialId) -> Option<&QueuedTrial> {
        self.trials.get(&trial)
    }

    pub(super) fn len(&self) -> usize {
        self.trials.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.trials.is_empty()
    }

    /// Notes that `node` has received a copy of a trial's checkpoint.
    pub(super) fn copied(&mut self, trial: TrialId, node: NodeId) {
        let Some(waiting) = self.trials.get_mut(&trial) else { return };
        waiting.candidate.copies.insert(node);
        if waiting.hops && waiting.home == Some(node) {
            waiting.hops = false;
            let queue = self.queues.entry(waiting.home).or_default();
            queue.hopping.remove(&waiting.rank);
            queue.staying.insert(waiting.rank);
        }
    }

    /// The next trial for `node`, given that `busy` slots are running. Prefers a trial that needs
    /// no hop, then the longest wait, then the lowest id. The first preference expires to prevent
    /// starvation: with prefetching hardly any trial needs a hop, and one whose copy was lost with
    /// a node would wait until all others end.
    pub(super) fn first(&self, node: NodeId, busy: usize, deferred_too: bool) -> Option<TrialId> {
        let queue = self.queues.get(&Some(node))?;
        let round = (self.len() + busy) as u64;
        let starved_before = self.newest.saturating_sub(STARVATION_ROUNDS * round).max(URGENT + 1);
        let key =
            |rank: &Rank, hops| (rank.is_deferred(), hops && rank.since >= starved_before, *rank);
        let staying = queue.staying.first().map(|rank| key(rank, false));
        let hopping = queue.hopping.first().map(|rank| key(rank, true));
        let (deferred, _, rank) = staying.into_iter().chain(hopping).min()?;
        (deferred_too || !deferred).then_some(rank.trial)
    }

    /// The trials in a node's queue, or with `None` those whose data has no holder.
    pub(super) fn queue(&self, home: Option<NodeId>) -> impl Iterator<Item = TrialId> {
        let queue = self.queues.get(&home).into_iter();
        queue.flat_map(|queue| queue.staying.iter().chain(&queue.hopping)).map(|rank| rank.trial)
    }

    pub(super) fn queue_len(&self, node: NodeId) -> usize {
        self.queues.get(&Some(node)).map_or(0, NodeQueue::len)
    }

    /// The expected work in the queue of `node`, at ordinary speed.
    pub(super) fn queue_millis(&self, node: NodeId) -> f64 {
        self.queues.get(&Some(node)).map_or(0.0, |queue| queue.micros as f64 / 1e3)
    }

    /// Whether some ready trial can take this step next.
    pub(super) fn has_trial_for(&self, step: UnitStep) -> bool {
        self.steps.contains_key(&step)
    }

    /// The steps that some ready trial can take next and whose data is in `held`.
    pub(super) fn steps_in_demand<'a>(
        &'a self,
        held: &'a crate::membership::Offer,
    ) -> Box<dyn Iterator<Item = UnitStep> + 'a> {
        if held.partitions.len() < self.steps.len() {
            Box::new(held.steps().filter(|step| self.has_trial_for(*step)))
        } else {
            Box::new(self.steps.keys().copied().filter(|step| held.rank(*step).is_some()))
        }
    }

    /// The trials that can take `step` next, lowest priority first.
    pub(super) fn last(
        &self,
        step: UnitStep,
        deferred_too: bool,
    ) -> impl Iterator<Item = &QueuedTrial> {
        let ranks = self.steps.get(&step).into_iter().flat_map(|ranks| ranks.iter().rev());
        let ranks = ranks.skip_while(move |rank| !deferred_too && rank.is_deferred());
        ranks.map(|rank| &self.trials[&rank.trial])
    }

    /// The highest-priority trial that can take one of these steps next.
    pub(super) fn first_for(
        &self,
        steps: impl Iterator<Item = UnitStep>,
        deferred_too: bool,
    ) -> Option<&QueuedTrial> {
        let first = steps.filter_map(|step| self.steps.get(&step)?.first()).min();
        let first = first.filter(|rank| deferred_too || !rank.is_deferred());
        first.map(|rank| &self.trials[&rank.trial])
    }

    /// The deferred trials.
    pub(super) fn deferred(&self) -> Vec<TrialId> {
        self.deferred.iter().copied().collect()
    }

    pub(super) fn candidates(&self) -> impl Iterator<Item = &Candidate> {
        self.trials.values().map(|waiting| &waiting.candidate)
    }
}
