//! Measurements from the observations: time to detect a fault, time to recover, and goodput.

use crate::fault::Fault;
use crate::watch::Observations;
use std::collections::{BTreeMap, BTreeSet};
use wallaby::wallaby_core::ids::Timestamp;
use wallaby::wallaby_core::record::{Commit, Record};
use wallaby::wallaby_core::unit::Unit;
use wallaby_actors::cluster::api_types::NodeState;

/// An injected fault and its timing.
#[derive(Debug, Clone)]
pub(crate) struct FaultRecord {
    pub(crate) fault: Fault,
    /// The names of the nodes that were hit.
    pub(crate) nodes: Vec<String>,
    /// Whether the leader was among them.
    pub(crate) hit_leader: bool,
    /// Whether all of them were voters.
    pub(crate) hit_only_voters: bool,
    /// When it was injected, in milliseconds since the Unix epoch.
    pub(crate) began: u64,
    /// When healing started, or the victims' processes were running again.
    pub(crate) undone: u64,
    /// When all victims had rejoined the cluster.
    pub(crate) healed: u64,
}

/// The impact of a fault. Times are in milliseconds after its injection.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct FaultCost {
    /// When another node first reacted: it suspected the victim, elected a new leader, or recorded
    /// a lost unit.
    pub(crate) detected: Option<u64>,
    /// When the last of the victims' in-flight units was restarted or committed.
    pub(crate) running: Option<u64>,
    /// The number of units that were computed again.
    pub(crate) redone: usize,
}

/// All commits in order, with their timestamps.
pub(crate) fn commits(observed: &Observations) -> impl Iterator<Item = (Timestamp, &Commit)> {
    observed.entries.iter().filter_map(|entry| match &entry.record {
        Record::UnitCommitted(commit) => Some((entry.at, commit)),
        _ => None,
    })
}

/// The start of the first unit and the time of the last commit.
pub(crate) fn span(observed: &Observations) -> Option<(u64, u64)> {
    let first = commits(observed).map(|(_, commit)| commit.started.0).min()?;
    Some((first, commits(observed).map(|(at, _)| at.0).max()?))
}

/// How long the study's work took, in milliseconds.
pub(crate) fn duration(observed: &Observations) -> u64 {
    span(observed).map_or(0, |(first, last)| last - first)
}

/// Measures the impact of a fault.
pub(crate) fn cost(observed: &Observations, injected: &FaultRecord) -> FaultCost {
    let began = injected.began;
    // Events long after the fault was healed have another cause.
    let window_end = injected.healed.max(began) + 5_000;
    let within = |at: u64| (began..window_end).contains(&at);
    let hit = |name: &str| injected.nodes.iter().any(|node| node == name);

    let suspected = observed.suspicions.iter().find(|(at, observer, node, state)| {
        let is_valid_observer = injected.nodes.len() > 2 || !hit(observer);
        within(*at) && hit(node) && is_valid_observer && *state != NodeState::Draining
    });
    let first = |predicate: &dyn Fn(&Record) -> bool| {
        let found =
            observed.entries.iter().find(|entry| within(entry.at.0) && predicate(&entry.record));
        found.map(|entry| entry.at.0)
    };
    let elected =
        first(&|record| injected.hit_leader && matches!(record, Record::TermBegan { .. }));
    let lost = first(&|record| {
        let Record::UnitFailed { slot, .. } = record else { return false };
        observed.names.get(&slot.node.0).is_some_and(|name| hit(name))
    });
    let times = [suspected.map(|(at, ..)| *at), elected, lost];
    // A detection after the fault was healed does not count.
    let lasted = if injected.fault.is_instant() { window_end } else { injected.undone };
    let detected = times.into_iter().flatten().min().filter(|at| *at <= lasted);
    let detected = detected.map(|at| at.saturating_sub(began));

    // The unit that each slot ran last before the fault.
    let mut before: BTreeMap<(String, u32), (u64, Unit)> = BTreeMap::new();
    for (at, unit) in observed.running.iter().filter(|(at, _)| *at <= began && at + 2_000 > began) {
        before.insert((unit.node.clone(), unit.slot.index), (*at, unit.unit.into()));
    }
    let in_flight: BTreeSet<Unit> =
        before.iter().filter(|((node, _), _)| hit(node)).map(|(_, (_, unit))| *unit).collect();
    // The time of the restart, or of the commit if the unit was not restarted.
    let again = commits(observed)
        .filter(|(at, commit)| at.0 > began && in_flight.contains(&commit.unit))
        .map(|(at, commit)| commit.started.0.checked_sub(began).unwrap_or(at.0 - began))
        .max();
    FaultCost { detected, running: again, redone: redone(observed, began, window_end) }
}

/// Counts the units that were recomputed between `from` and `to` after an earlier attempt or
/// commit. A running unit that a new leader adopted does not count.
fn redone(observed: &Observations, from: u64, to: u64) -> usize {
    let mut attempts: BTreeMap<Unit, Vec<u64>> = BTreeMap::new();
    for (_, running) in &observed.running {
        attempts.entry(running.unit.into()).or_default().push(running.since);
    }
    let mut repeated = BTreeSet::new();
    for (at, commit) in commits(observed) {
        let earlier = attempts.entry(commit.unit).or_default();
        let computed_from = at.0.saturating_sub(commit.output.millis);
        let is_earlier_attempt =
            |since: &u64| *since < commit.started.0 && since + START_DELAY_MAX_MS < computed_from;
        if (from..to).contains(&commit.started.0) && earlier.iter().any(is_earlier_attempt) {
            repeated.insert((commit.unit, commit.started));
        }
        earlier.push(commit.started.0);
    }
    repeated.len()
}

/// The maximum delay between a unit's assignment and its start, in milliseconds.
const START_DELAY_MAX_MS: u64 = 250;

/// Slot utilisation from the first unit to the end of the last fault, or to the end of the study if
/// there was none. In slot-milliseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Goodput {
    /// Compute time of results that were not rolled back. Each unit is capped at 1.5 times the
    /// median duration, so that slowed nodes do not inflate it.
    pub(crate) useful: u64,
    /// The available time of slots whose process was running and not blocked. Time that a node
    /// spends joining, being discovered or fetching data counts against the cluster.
    pub(crate) capacity: u64,
}

impl Goodput {
    /// Useful time divided by capacity.
    pub(crate) fn ratio(self) -> f64 {
        self.useful as f64 / self.capacity.max(1) as f64
    }
}

/// Measures goodput from the first unit on.
pub(crate) fn goodput(observed: &Observations, injected: &[FaultRecord]) -> Goodput {
    let (first, end) = span(observed).unwrap_or_default();
    let last = injected.iter().map(|fault| fault.healed).max().unwrap_or(end).min(end);
    goodput_between(observed, injected, first, last)
}

/// The slot-milliseconds lost from the start of each fault to the start of the next, in order.
/// Repeated and discarded work counts as lost.
pub(crate) fn lost(observed: &Observations, injected: &[FaultRecord]) -> Vec<i64> {
    let end = span(observed).map_or(0, |(_, end)| end);
    let last = injected.iter().map(|fault| fault.healed).max().unwrap_or(end).min(end);
    let next = injected.iter().skip(1).map(|fault| fault.began).chain([last]);
    let lost = injected.iter().zip(next).map(|(fault, next)| {
        let Goodput { useful, capacity } = goodput_between(observed, injected, fault.began, next);
        capacity as i64 - useful as i64
    });
    lost.collect()
}

/// Measures goodput between two times.
fn goodput_between(
    observed: &Observations,
    injected: &[FaultRecord],
    from: u64,
    to: u64,
) -> Goodput {
    // A rolled-back unit is committed again; the map keeps only its last commit.
    let units: BTreeMap<Unit, (u64, u64)> =
        commits(observed).map(|(at, commit)| (commit.unit, (at.0, commit.output.millis))).collect();
    let mut times: Vec<u64> = units.values().map(|(_, time)| *time).collect();
    times.sort_unstable();
    let median = times.get(times.len() / 2).copied().unwrap_or_default();
    let useful = units.into_values().map(|(at, time)| {
        let began = at.saturating_sub(time.min(median + median / 2));
        at.min(to).saturating_sub(began.max(from))
    });
    let slot_time = |(name, slots): (&String, &u32)| {
        u64::from(*slots) * available_time(observed, injected, name, from, to)
    };
    Goodput { useful: useful.sum(), capacity: observed.slots.iter().map(slot_time).sum() }
}

/// How long a node's process was running and not blocked, in milliseconds.
fn available_time(
    observed: &Observations,
    injected: &[FaultRecord],
    name: &str,
    first: u64,
    last: u64,
) -> u64 {
    let sampled: BTreeSet<u64> =
        observed.memory.iter().filter(|(_, node, ..)| node == name).map(|(at, ..)| *at).collect();
    let held: Vec<&FaultRecord> = injected
        .iter()
        .filter(|fault| fault.fault.blocks_work() && fault.nodes.iter().any(|node| node == name))
        .collect();
    let is_held = |at: u64| held.iter().any(|fault| (fault.began..fault.undone).contains(&at));
    // Each interval between two samples is attributed half to each of them.
    let steps = observed.samples.windows(2).map(|pair| {
        let works =
            pair.iter().filter(|(at, _)| sampled.contains(at) && !is_held(*at)).count() as u64;
        let step = pair[1].0.min(last).saturating_sub(pair[0].0.max(first));
        works * step.min(pair[1].1) / 2
    });
    steps.sum()
}

/// The longest time without a commit while no fault was active, in milliseconds.
pub(crate) fn longest_stall(observed: &Observations, injected: &[FaultRecord]) -> u64 {
    let times: Vec<u64> = commits(observed).map(|(at, _)| at.0).collect();
    let mut longest = 0;
    for pair in times.windows(2) {
        // Subtract the faults, which are sorted by start, from this gap.
        let mut fault_free_since = pair[0];
        for fault in injected.iter().filter(|fault| fault.healed > pair[0] && fault.began < pair[1])
        {
            longest = longest.max(fault.began.saturating_sub(fault_free_since));
            fault_free_since = fault_free_since.max(fault.healed);
        }
        longest = longest.max(pair[1].saturating_sub(fault_free_since));
    }
    longest
}

/// The intervals in which two of the three voters were unreachable, so that nothing could be
/// committed.
pub(crate) fn quorum_losses(injected: &[FaultRecord]) -> Vec<(u64, u64)> {
    let takes_voter_down = |record: &&FaultRecord| {
        matches!(record.fault, Fault::Disconnect(_) | Fault::Down(_) | Fault::Pause(_))
            && record.hit_only_voters
    };
    let all: Vec<&FaultRecord> = injected.iter().filter(takes_voter_down).collect();
    let mut intervals = Vec::new();
    for (at, one) in all.iter().enumerate() {
        for other in all.iter().skip(at + 1).filter(|other| other.nodes != one.nodes) {
            let from = one.began.max(other.began);
            let to = one.undone.min(other.undone);
            // Entries in flight when the second voter failed may still be committed.
            if from + SETTLED_MS < to {
                intervals.push((from + SETTLED_MS, to));
            }
        }
    }
    intervals
}

/// How long after quorum is lost in-flight entries may still be committed, in milliseconds.
const SETTLED_MS: u64 = 1_500;
