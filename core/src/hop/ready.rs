//! An index of the ready trials, by their home node's queue and by their possible next steps. Makes
//! no decisions.

use super::{Candidate, DEFERRED, URGENT};
use crate::ids::{NodeId, TrialId};
use crate::spec::Order;
use crate::unit::Step;
use std::collections::{BTreeMap, BTreeSet};

/// After this many rounds of all trials, needing a hop no longer lowers a trial's priority. Fewer
/// rounds cause unnecessary hops.
const ROUNDS: u64 = 4;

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
    fn of(order: Order, candidate: &Candidate) -> Self {
        let trial = candidate.trial;
        let since = candidate.since;
        let class = match since {
            URGENT => 0,
            DEFERRED.. => 3,
            _ => 2 - u8::from(candidate.chosen),
        };
        match order {
            Order::Rotation => Self { class, done: 0, since, trial },
            Order::Free => {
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

/// A ready trial.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) candidate: Candidate,
    /// The node in whose queue it waits; `None` if no live node has its data.
    pub(super) home: Option<NodeId>,
    rank: Rank,
    /// Whether its checkpoint still has to be copied to its home.
    hops: bool,
}

/// The trials that wait for one node.
#[derive(Debug, Default)]
struct Line {
    staying: BTreeSet<Rank>,
    hopping: BTreeSet<Rank>,
    /// Their total expected work on a node of ordinary speed.
    micros: u64,
}

impl Line {
    fn part(&mut self, hops: bool) -> &mut BTreeSet<Rank> {
        if hops { &mut self.hopping } else { &mut self.staying }
    }

    fn len(&self) -> usize {
        self.staying.len() + self.hopping.len()
    }
}

/// All ready trials.
#[derive(Debug)]
pub(super) struct Ready {
    order: Order,
    trials: BTreeMap<TrialId, Waiting>,
    lines: BTreeMap<Option<NodeId>, Line>,
    /// Indexed by possible next step.
    steps: BTreeMap<Step, BTreeSet<Rank>>,
    deferred: BTreeSet<TrialId>,
    /// The largest `since` of any trial that is not deferred.
    newest: u64,
}

fn micros(candidate: &Candidate) -> u64 {
    (candidate.cost * 1e3) as u64
}

impl Ready {
    pub(super) fn new(order: Order) -> Self {
        let trials = BTreeMap::new();
        let lines = BTreeMap::new();
        let steps = BTreeMap::new();
        Self { order, trials, lines, steps, deferred: BTreeSet::new(), newest: 0 }
    }

    pub(super) fn insert(&mut self, candidate: Candidate, home: Option<NodeId>) {
        let rank = Rank::of(self.order, &candidate);
        let trial = candidate.trial;
        let moves = candidate.place.is_some() && candidate.place != home;
        let hops = self.order == Order::Rotation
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
        let line = self.lines.entry(home).or_default();
        line.micros += micros(&candidate);
        line.part(hops).insert(rank);
        self.trials.insert(trial, Waiting { candidate, home, rank, hops });
    }

    pub(super) fn remove(&mut self, trial: TrialId) -> Option<Waiting> {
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
        if let Some(line) = self.lines.get_mut(&waiting.home) {
            line.micros -= micros(&waiting.candidate);
            line.part(waiting.hops).remove(&waiting.rank);
            if line.len() == 0 {
                self.lines.remove(&waiting.home);
            }
        }
        Some(waiting)
    }

    pub(super) fn get(&self, trial: TrialId) -> Option<&Waiting> {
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
            let line = self.lines.entry(waiting.home).or_default();
            line.hopping.remove(&waiting.rank);
            line.staying.insert(waiting.rank);
        }
    }

    /// The next trial for `node`, given that `busy` slots are running. Prefers a trial that needs
    /// no hop, then the longest wait, then the lowest id. The first preference expires to prevent
    /// starvation: with prefetching hardly any trial needs a hop, and one whose copy was lost with
    /// a node would wait until all others end.
    pub(super) fn first(&self, node: NodeId, busy: usize, deferred_too: bool) -> Option<TrialId> {
        let line = self.lines.get(&Some(node))?;
        let round = (self.len() + busy) as u64;
        let patient = self.newest.saturating_sub(ROUNDS * round).max(URGENT + 1);
        let key = |rank: &Rank, hops| (rank.is_deferred(), hops && rank.since >= patient, *rank);
        let staying = line.staying.first().map(|rank| key(rank, false));
        let hopping = line.hopping.first().map(|rank| key(rank, true));
        let (deferred, _, rank) = staying.into_iter().chain(hopping).min()?;
        (deferred_too || !deferred).then_some(rank.trial)
    }

    /// The trials in a node's queue, or with `None` those whose data has no holder.
    pub(super) fn line(&self, home: Option<NodeId>) -> impl Iterator<Item = TrialId> {
        let line = self.lines.get(&home).into_iter();
        line.flat_map(|line| line.staying.iter().chain(&line.hopping)).map(|rank| rank.trial)
    }

    pub(super) fn line_len(&self, node: NodeId) -> usize {
        self.lines.get(&Some(node)).map_or(0, Line::len)
    }

    /// The expected work in the queue of `node`, at ordinary speed.
    pub(super) fn line_millis(&self, node: NodeId) -> f64 {
        self.lines.get(&Some(node)).map_or(0.0, |line| line.micros as f64 / 1e3)
    }

    /// Whether some ready trial can take this step next.
    pub(super) fn is_wanted(&self, step: Step) -> bool {
        self.steps.contains_key(&step)
    }

    /// The steps that some ready trial can take next and whose data is in `held`.
    pub(super) fn wanted<'a>(
        &'a self,
        held: &'a crate::membership::Offer,
    ) -> Box<dyn Iterator<Item = Step> + 'a> {
        if held.partitions.len() < self.steps.len() {
            Box::new(held.steps().filter(|step| self.is_wanted(*step)))
        } else {
            Box::new(self.steps.keys().copied().filter(|step| held.rank(*step).is_some()))
        }
    }

    /// The trials that can take `step` next, lowest priority first.
    pub(super) fn last(&self, step: Step, deferred_too: bool) -> impl Iterator<Item = &Waiting> {
        let ranks = self.steps.get(&step).into_iter().flat_map(|ranks| ranks.iter().rev());
        let ranks = ranks.skip_while(move |rank| !deferred_too && rank.is_deferred());
        ranks.map(|rank| &self.trials[&rank.trial])
    }

    /// The highest-priority trial that can take one of these steps next.
    pub(super) fn first_for(
        &self,
        steps: impl Iterator<Item = Step>,
        deferred_too: bool,
    ) -> Option<&Waiting> {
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
