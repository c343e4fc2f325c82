//! Estimates unit durations: a cost for each trial and a slowdown factor for each node. A node
//! counts as slow only if the same trial has run faster elsewhere. Guides placement; no result
//! depends on it.

use super::UnitAttempt;
use crate::ids::{NodeId, SlotId, TrialId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The weight of a new observation in the exponential moving average.
const EMA_WEIGHT: f64 = 0.25;

/// A node's slowness is the median over its last trials, once there are enough of them.
const RATIOS_MIN: usize = 3;
const RATIOS_MAX: usize = 7;

/// Differences below this are noise, in milliseconds.
const NOISE_MILLIS: f64 = 20.0;

/// The slowdown factor from which a node counts as slow.
const SLOW_THRESHOLD: f64 = 2.0;

/// How many nodes are remembered for each trial, and how many durations for each kind of unit.
const NODES_MAX: usize = 8;
const RECENT_MAX: usize = 16;

/// A unit counts as hung if one batch takes this many times as long as a whole unit of its trial.
const STALL_FACTOR: f64 = 20.0;

/// The minimum stall timeout: a machine may be busy with something else.
const STALL_MILLIS_MIN: u64 = 10_000;

/// The assumed duration before any observation.
const DEFAULT_MILLIS: f64 = 1000.0;

/// A class of units. Durations are comparable only within one class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum UnitKind {
    /// Training that includes start-up: a new process, or a slot's first unit.
    Cold,
    Training,
    Validation,
}

/// A trial's last two training units on a node.
#[derive(Debug, Clone, Copy)]
struct Visit {
    node: NodeId,
    last: f64,
    /// The shorter of the two, so that one stall does not count.
    millis: f64,
}

/// Estimates of unit durations.
#[derive(Debug, Clone, Default)]
pub(super) struct Costs {
    trials: BTreeMap<TrialId, f64>,
    visits: BTreeMap<TrialId, VecDeque<Visit>>,
    /// For each node, its time for a trial over the best time of any node.
    ratios: BTreeMap<NodeId, VecDeque<(Option<TrialId>, f64)>>,
    slowness: BTreeMap<NodeId, f64>,
    /// The slow nodes, with the duration of a unit there.
    slow: BTreeMap<NodeId, f64>,
    recent: BTreeMap<UnitKind, VecDeque<(NodeId, f64)>>,
    warm: BTreeSet<SlotId>,
    /// How much later than their own duration results arrive: the network, and storing checkpoints.
    delay: f64,
    overall: Option<f64>,
    /// How many partitions a unit trains on, if that can be several. The durations above are then those of
    /// one partition.
    length: Option<f64>,
}

impl Costs {
    /// A unit of `trial` took `millis` on `slot`.
    pub(super) fn observe(&mut self, trial: TrialId, slot: SlotId, kind: UnitKind, millis: u64) {
        let millis = (millis as f64).max(1e-3);
        if kind == UnitKind::Training {
            self.compare(trial, slot.node, millis);
        }
        let normalized = millis / self.slowness_of(slot.node);
        push_bounded(self.recent.entry(kind).or_default(), (slot.node, normalized), RECENT_MAX);
        if kind != UnitKind::Validation {
            self.warm.insert(slot);
            let blend = |old: Option<f64>| {
                old.map_or(normalized, |old| old + EMA_WEIGHT * (normalized - old))
            };
            self.trials.insert(trial, blend(self.trials.get(&trial).copied()));
            self.overall = Some(blend(self.overall));
        }
    }

    pub(super) fn observe_length(&mut self, partitions: u64) {
        let new = partitions as f64;
        self.length = Some(self.length.map_or(new, |old| old + EMA_WEIGHT * (new - old)));
    }

    pub(super) fn observe_delay(&mut self, millis: u64) {
        self.delay += EMA_WEIGHT * (millis as f64 - self.delay);
    }

    pub(super) fn delay(&self) -> f64 {
        self.delay
    }

    fn compare(&mut self, trial: TrialId, node: NodeId, last: f64) {
        let visits = self.visits.entry(trial).or_default();
        let previous =
            visits.iter().position(|visit| visit.node == node).and_then(|at| visits.remove(at));
        let millis = previous.map_or(last, |previous| previous.last.min(last));
        push_bounded(visits, Visit { node, last, millis }, NODES_MAX);
        // A visit is compared when it is made, and the first one when there is a second.
        let is_second = visits.len() == 2 && previous.is_none();
        let skipped = if is_second { 0 } else { (visits.len() - 1).max(1) };
        let best = visits.iter().map(|visit| visit.millis).fold(f64::INFINITY, f64::min);
        for visit in visits.iter().skip(skipped).copied().collect::<Vec<_>>() {
            let ratios = self.ratios.entry(visit.node).or_default();
            ratios.retain(|(measured_on, _)| *measured_on != Some(trial));
            push_bounded(ratios, (Some(trial), ratio(visit.millis, best)), RATIOS_MAX);
            self.update(visit.node, visit.millis);
        }
    }

    /// Replaces the speed estimate of `node` with the result of a race: the same work took `node_millis`
    /// milliseconds on it and `rival_millis` on another node. `unit_millis` is the duration of a unit on `node`.
    pub(super) fn observe_race(
        &mut self,
        node: NodeId,
        node_millis: f64,
        rival_millis: f64,
        unit_millis: f64,
    ) {
        self.ratios.insert(node, [(None, ratio(node_millis, rival_millis)); RATIOS_MIN].into());
        self.update(node, unit_millis);
    }

    fn update(&mut self, node: NodeId, unit_millis: f64) {
        let mut ratios: Vec<f64> = self.ratios[&node].iter().map(|(_, ratio)| *ratio).collect();
        if ratios.len() < RATIOS_MIN {
            return;
        }
        ratios.sort_by(f64::total_cmp);
        let slowness = ratios[(ratios.len() - 1) / 2];
        self.slowness.insert(node, slowness);
        self.slow.remove(&node);
        if slowness >= SLOW_THRESHOLD {
            self.slow.insert(node, unit_millis);
        }
    }

    /// Discards the measurements of a node's speed.
    pub(super) fn forget_speed(&mut self, node: NodeId) {
        self.ratios.remove(&node);
        self.slowness.remove(&node);
        self.slow.remove(&node);
    }

    /// A node has left: its next units start cold.
    pub(super) fn forget_node(&mut self, node: NodeId) {
        self.forget_speed(node);
        self.warm.retain(|slot| slot.node != node);
    }

    /// Whether the slot has finished a unit of this study.
    pub(super) fn is_warm(&self, slot: SlotId) -> bool {
        self.warm.contains(&slot)
    }

    /// How many times longer than the fastest nodes this one takes.
    pub(super) fn slowness_of(&self, node: NodeId) -> f64 {
        self.slowness.get(&node).copied().unwrap_or(1.0)
    }

    pub(super) fn is_slow(&self, node: NodeId) -> bool {
        self.slow.contains_key(&node)
    }

    pub(super) fn slow_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.slow.keys().copied()
    }

    pub(super) fn slow_unit_millis(&self, node: NodeId) -> u64 {
        self.slow.get(&node).map_or(0, |millis| (millis * self.length.unwrap_or(1.0)) as u64)
    }

    /// How long other nodes would take for an attempt: its trial's time there, or else the upper
    /// quartile of other trials'.
    pub(super) fn expected_elsewhere(&self, attempt: &UnitAttempt, kind: UnitKind) -> Option<f64> {
        let node = attempt.slot.node;
        let visits = self.visits.get(&attempt.unit.trial).into_iter().flatten();
        let same_trial =
            visits.filter(|visit| visit.node != node).map(|visit| visit.millis).reduce(f64::min);
        let recent = self.recent.get(&kind)?.iter().filter(|(other, _)| *other != node);
        let mut recent: Vec<f64> = recent.map(|(_, millis)| *millis).collect();
        recent.sort_by(f64::total_cmp);
        let upper_quartile = recent.get(recent.len() * 3 / 4).copied();
        match kind {
            UnitKind::Training => same_trial.or(upper_quartile),
            UnitKind::Cold | UnitKind::Validation => {
                upper_quartile.map(|quartile| quartile.max(same_trial.unwrap_or(0.0)))
            }
        }
    }

    /// Expected milliseconds of a unit of `trial` on an ordinary node.
    pub(super) fn trial_millis(&self, trial: TrialId) -> f64 {
        self.partition_millis(trial) * self.length.unwrap_or(1.0)
    }

    /// The same for one of its partitions.
    pub(super) fn partition_millis(&self, trial: TrialId) -> f64 {
        self.trials.get(&trial).copied().or(self.overall).unwrap_or(DEFAULT_MILLIS)
    }

    /// Expected milliseconds of a unit of an unknown trial.
    pub(super) fn average_millis(&self) -> f64 {
        self.overall.unwrap_or(DEFAULT_MILLIS) * self.length.unwrap_or(1.0)
    }

    /// Whether any training unit has finished.
    pub(super) fn has_observations(&self) -> bool {
        self.overall.is_some()
    }

    /// How slow each observed node is.
    pub(super) fn slowness(&self) -> &BTreeMap<NodeId, f64> {
        &self.slowness
    }

    /// Expected milliseconds of a unit of `trial` on `node`.
    pub(super) fn millis_on(&self, trial: TrialId, node: NodeId) -> f64 {
        self.trial_millis(trial) * self.slowness_of(node)
    }

    /// How long a unit of `trial` may make no progress on `node` before it counts as hung, in
    /// milliseconds. `None` before the trial's first unit has finished.
    pub(super) fn stall_timeout(&self, trial: TrialId, node: NodeId) -> Option<u64> {
        let is_observed = self.trials.contains_key(&trial);
        is_observed
            .then(|| ((STALL_FACTOR * self.millis_on(trial, node)) as u64).max(STALL_MILLIS_MIN))
    }

    /// Discards the estimates of a trial that has ended.
    pub(super) fn forget(&mut self, trial: TrialId) {
        self.trials.remove(&trial);
        self.visits.remove(&trial);
    }
}

fn ratio(millis: f64, best: f64) -> f64 {
    ((millis + NOISE_MILLIS) / (best + NOISE_MILLIS)).max(1.0)
}

fn push_bounded<T>(window: &mut VecDeque<T>, item: T, capacity: usize) {
    window.push_back(item);
    if window.len() > capacity {
        window.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::slot;

    #[test]
    fn a_slow_node_is_distinguished_from_an_expensive_trial() {
        let mut costs = Costs::default();
        for _ in 0..40 {
            for trial in [0, 2, 3].map(TrialId) {
                costs.observe(trial, slot(1, 0), UnitKind::Training, 100);
                costs.observe(trial, slot(2, 0), UnitKind::Training, 1000);
            }
            costs.observe(TrialId(1), slot(1, 0), UnitKind::Training, 600);
        }
        assert_eq!(costs.slow_nodes().collect::<Vec<_>>(), [NodeId(2)]);
        let ratio = costs.millis_on(TrialId(0), NodeId(2)) / costs.millis_on(TrialId(0), NodeId(1));
        assert!((5.0..20.0).contains(&ratio), "{ratio}");
        let ratio = costs.trial_millis(TrialId(1)) / costs.trial_millis(TrialId(0));
        assert!((3.0..9.0).contains(&ratio), "{ratio}");
    }

    #[test]
    fn an_unknown_trial_costs_what_others_cost() {
        let mut costs = Costs::default();
        assert_eq!(costs.trial_millis(TrialId(5)), DEFAULT_MILLIS);
        costs.observe(TrialId(0), slot(1, 0), UnitKind::Cold, 40);
        assert_eq!(costs.trial_millis(TrialId(5)), 40.0);
    }
}
