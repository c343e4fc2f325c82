//! Live nodes that temporarily get no units of this study: quarantined ones, and those so slow that
//! the study ends sooner without them. When an exclusion expires, the next units probe the node.

use super::Engine;
use crate::ids::{NodeId, Timestamp};
use crate::membership::Node;
use std::collections::{BTreeMap, BTreeSet};

/// The first quarantine, in milliseconds. Each failed probe doubles it, up to the maximum.
pub(crate) const QUARANTINE_MILLIS: u64 = 30_000;
const QUARANTINE_MILLIS_MAX: u64 = 600_000;

/// A slow node is first excluded for this many unit durations. Each further exclusion is longer by
/// the same factor.
const SLOW_BACKOFF_FACTOR: u64 = 4;
const SLOW_MILLIS_MIN: u64 = 1_000;
const SLOW_MILLIS_MAX: u64 = 3_600_000;

/// Slow nodes that add at most this share of the throughput together are not worth their delays.
const NEGLIGIBLE_SHARE: f64 = 0.125;

#[derive(Debug, Clone, Copy, Default)]
struct Exclusion {
    /// `None` while the node is being probed.
    until: Option<Timestamp>,
    times: u32,
}

/// The nodes that are or were excluded.
#[derive(Debug, Default)]
pub(super) struct Exclusions {
    quarantined: BTreeMap<NodeId, Exclusion>,
    slow: BTreeMap<NodeId, Exclusion>,
}

impl Exclusions {
    /// When a node is probed next.
    pub(super) fn next(&self) -> Option<Timestamp> {
        self.quarantined
            .values()
            .chain(self.slow.values())
            .filter_map(|exclusion| exclusion.until)
            .min()
    }

    /// A node has failed; if that was a probe, its quarantine starts again.
    pub(super) fn probe_failed(&mut self, node: NodeId, now: Timestamp) {
        if let Some(probed) =
            self.quarantined.get_mut(&node).filter(|exclusion| exclusion.until.is_none())
        {
            probed.times += 1;
            let millis = (QUARANTINE_MILLIS << probed.times.min(8)).min(QUARANTINE_MILLIS_MAX);
            probed.until = Some(Timestamp(now.0 + millis));
        }
    }

    /// An operator may have repaired this node, or all of them.
    pub(super) fn probe_now(&mut self, node: Option<NodeId>) {
        let chosen =
            self.quarantined.iter_mut().filter(|(id, _)| node.is_none_or(|only| only == **id));
        for (_, exclusion) in chosen {
            *exclusion = Exclusion::default();
        }
    }

    pub(super) fn is_slow(&self, node: NodeId) -> bool {
        self.slow.get(&node).is_some_and(|exclusion| exclusion.until.is_some())
    }
}

impl Engine {
    /// The nodes that are excluded for being slow, with their slowdown factors.
    pub fn slow_nodes(&self) -> impl Iterator<Item = (NodeId, f64)> {
        let slow = self.exclusions.slow.keys().filter(|node| self.exclusions.is_slow(**node));
        slow.map(|node| (*node, self.costs.slowness_of(*node)))
    }

    /// Brings the view up to date with the nodes' health and speed.
    pub(super) fn review_exclusions(&mut self) {
        self.review_quarantines();
        self.review_slow_nodes();
        let all = self.exclusions.quarantined.iter().chain(&self.exclusions.slow);
        if all.clone().next().is_none() && self.view.excluded().is_empty() {
            return;
        }
        let excluded: BTreeSet<NodeId> =
            all.filter(|(_, exclusion)| exclusion.until.is_some()).map(|(node, _)| *node).collect();
        let changed: Vec<_> =
            excluded.symmetric_difference(self.view.excluded()).copied().collect();
        for node in changed {
            self.change_node(node, |view| view.exclude(node, excluded.contains(&node)));
            self.watch_units_on(node);
        }
    }

    fn review_quarantines(&mut self) {
        let health = &self.study.health;
        let now = self.now;
        let quarantined = &mut self.exclusions.quarantined;
        quarantined.retain(|node, _| health.is_quarantined(*node));
        for (node, _) in health.quarantined() {
            let until = Some(Timestamp(now.0 + QUARANTINE_MILLIS));
            let exclusion = quarantined.entry(node).or_insert(Exclusion { until, times: 0 });
            exclusion.until.take_if(|until| *until <= now);
        }
    }

    fn review_slow_nodes(&mut self) {
        for (node, exclusion) in &mut self.exclusions.slow {
            if exclusion.until.take_if(|until| *until <= self.now).is_some() {
                self.costs.forget_speed(*node);
            }
        }
        let dispensable = self.dispensable_nodes();
        for (node, exclusion) in &mut self.exclusions.slow {
            exclusion.until.take_if(|_| !dispensable.contains(node));
        }
        for node in dispensable {
            let unit = self.costs.slow_unit_millis(node);
            let exclusion = self.exclusions.slow.entry(node).or_default();
            if exclusion.until.is_none() {
                exclusion.times += 1;
                let millis =
                    unit.max(SLOW_MILLIS_MIN) * SLOW_BACKOFF_FACTOR.pow(exclusion.times.min(8));
                exclusion.until =
                    Some(Timestamp(self.now.0 + millis.min(SLOW_MILLIS_MAX.max(unit))));
            }
        }
    }

    /// The slow nodes that the study is better off without, provided that other nodes hold their
    /// data.
    fn dispensable_nodes(&self) -> BTreeSet<NodeId> {
        let mut slow: Vec<NodeId> = self.costs.slow_nodes().collect();
        let mut dispensable = BTreeSet::new();
        slow.retain(|node| !self.awaits_slow_witness(*node));
        if slow.is_empty() {
            return dispensable;
        }
        slow.sort_by(|a, b| self.costs.slowness_of(*b).total_cmp(&self.costs.slowness_of(*a)));
        let health = &self.study.health;
        let working =
            || self.view.nodes().filter(|(id, node)| node.is_open() && !health.is_quarantined(*id));
        let speed =
            |(id, node): (NodeId, &Node)| f64::from(node.offer.slots) / self.costs.slowness_of(id);
        let total: f64 = working().map(speed).sum();
        let mut dropped = 0.0;
        for (id, node) in
            slow.into_iter().filter_map(|id| working().find(|(other, _)| *other == id))
        {
            let slowness = self.costs.slowness_of(id);
            let faster =
                || working().filter(|(other, _)| 2.0 * self.costs.slowness_of(*other) <= slowness);
            let has_substitute = |step| {
                faster().any(|(other_id, other)| {
                    other.offer.rank(step).is_some()
                        && !health.is_in_doubt(other_id)
                        && !dispensable.contains(&other_id)
                })
            };
            let share = speed((id, node)) / total;
            let is_late = self.is_too_late_for(slowness, faster().map(speed).sum());
            if (dropped + share <= NEGLIGIBLE_SHARE || is_late)
                && node.offer.steps().all(has_substitute)
            {
                dropped += share;
                dispensable.insert(id);
            }
        }
        dispensable
    }

    /// Whether faster nodes of this throughput, in slots, would run out of work before a node of this
    /// slowness finishes what it starts now.
    fn is_too_late_for(&self, slowness: f64, throughput: f64) -> bool {
        let spec = &self.study.creation.spec;
        let mut trials = self.demand();
        if let Some(limit) = self.study.lag_limit() {
            // Later proposals wait for its result.
            trials = trials.min(limit as usize);
        }
        trials as f64 <= throughput * if spec.workload().keeps_slots() { slowness } else { 1.0 }
    }
}
