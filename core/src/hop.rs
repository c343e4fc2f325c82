//! The hop planner: which ready trial runs next on which idle slot.
//!
//! Model hopper parallelism after Nakandala et al., "Cerebro: A Data System for Optimized Deep
//! Learning Model Selection", VLDB 2020, section 5, without its barriers and with a seeded cyclic
//! order in place of a random one.
//!
//! The planner is incremental: it tracks ready trials and idle slots, so a decision costs only as
//! much as what it affects. Each ready trial waits in the queue of one node, its home. An idle slot
//! checks its own node's queue first, then tries to steal a trial from another node whose data it
//! also holds. A slot that finds nothing checks again when something relevant changes, or when it
//! has been idle for long enough ([`Planner::wake_at`]).

mod free;
pub mod makespan;
mod ready;
mod rotation;
mod shortage;
mod shuffle;
mod slots;

pub use shuffle::Shuffle;

use crate::ids::{Epoch, NodeId, PartitionId, SlotId, Timestamp, TrialId};
use crate::membership::ClusterView;
use crate::spec::PartitionOrder;
use crate::unit::UnitStep;
use free::Arrivals;
use ready::{ReadyTrials, Turns};
use slots::Slots;
use std::collections::{BTreeMap, BTreeSet};

/// The [`Candidate::since`] of a trial whose unit was lost with its node: first in the queue.
pub(crate) const URGENT: u64 = 0;

/// From this [`Candidate::since`] on, a trial is deferred, because its unit has failed repeatedly.
pub(crate) const DEFERRED: u64 = 1 << 32;

/// Limits how many eligible trials or nodes are compared.
const COMPARED_MAX: usize = 16;

/// A trial that could start its next unit now.
#[derive(Debug, Clone, PartialEq)]
pub struct Candidate {
    pub trial: TrialId,
    /// Its possible next steps; never empty. In `rotation` exactly one; in `free` all unvisited
    /// partitions, in cyclic order from the trial's position.
    pub steps: Vec<UnitStep>,
    /// The node that has its newest checkpoint; `None` if it has none yet.
    pub place: Option<NodeId>,
    /// The nodes that already have a copy of that checkpoint.
    pub copies: BTreeSet<NodeId>,
    /// Its queue position: the smallest has waited longest. [`URGENT`] goes first, [`DEFERRED`] and
    /// above go last.
    pub since: u64,
    /// Whether a policy has promoted it: it goes before trials that may still be pruned.
    pub chosen: bool,
    /// Expected duration of its next unit in milliseconds, on a node of ordinary speed.
    pub cost: f64,
    /// Expected work left until its last epoch, in the same milliseconds.
    pub remaining: f64,
}

/// `trial` takes `step` on `slot`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Assignment {
    pub slot: SlotId,
    pub trial: TrialId,
    pub step: UnitStep,
}

/// The cluster state that every call to the planner needs.
#[derive(Debug, Clone, Copy)]
pub struct Situation<'a> {
    /// The live nodes, their slots and their data.
    pub view: &'a ClusterView,
    /// Each node's slowdown factor; 1 if absent.
    pub slowness: &'a BTreeMap<NodeId, f64>,
    pub now: Timestamp,
    /// Whether other studies would take any slot that is left idle.
    pub contended: bool,
    /// Whether a deferred trial may start now.
    pub deferred_too: bool,
}

impl Situation<'_> {
    fn slowness_of(&self, node: NodeId) -> f64 {
        self.slowness.get(&node).copied().unwrap_or(1.0)
    }

    /// Expected duration of the candidate's next unit on `node`.
    fn cost_on(&self, candidate: &Candidate, node: NodeId) -> f64 {
        candidate.cost * self.slowness_of(node)
    }
}

/// The result of an idle slot's attempt to steal a trial from another node's queue.
enum Steal {
    /// This trial should run on this slot, which may differ from the one that searched.
    Trial(TrialId, SlotId),
    /// Nothing now. Retry at this time, unless something changes earlier.
    Nothing(Option<Timestamp>),
}

/// The trials that are ready and the slots that are idle.
#[derive(Debug)]
pub struct Planner {
    order: PartitionOrder,
    partitions: u32,
    /// Trials that have become ready since the last planning step, and have no home yet.
    incoming: BTreeMap<TrialId, Candidate>,
    ready: ReadyTrials,
    slots: Slots,
    arrivals: Arrivals,
    /// Whether deferred trials were allowed in the last planning step.
    allowed_deferred: bool,
}

impl Planner {
    /// A planner for trials that visit `partitions` partitions in this order.
    pub fn new(order: PartitionOrder, partitions: u32) -> Self {
        let ready = ReadyTrials::new(order);
        let slots = Slots::default();
        let arrivals = Arrivals::default();
        let incoming = BTreeMap::new();
        Self { order, partitions, incoming, ready, slots, arrivals, allowed_deferred: true }
    }

    /// A planner for trials in the order of a [`Shuffle`]. It prefers those that have had the fewest
    /// turns, because trials in different epochs follow different cycles and get in each other's way.
    pub(crate) fn for_shuffle(partitions: u32) -> Self {
        let mut planner = Self::new(PartitionOrder::Rotation, partitions);
        planner.ready.turns = Some(Turns::default());
        planner
    }

    /// Adds a trial that is ready for its next unit.
    pub fn add(&mut self, candidate: Candidate) {
        self.remove(candidate.trial);
        self.incoming.insert(candidate.trial, candidate);
    }

    /// Removes a trial that is no longer ready.
    pub fn remove(&mut self, trial: TrialId) {
        self.incoming.remove(&trial);
        self.ready.remove(trial);
        self.arrivals.remove(trial);
    }

    /// Notes that `node` has received a copy of a ready trial's checkpoint.
    pub fn copied(&mut self, trial: TrialId, node: NodeId) {
        self.ready.copied(trial, node);
        if let Some(candidate) = self.incoming.get_mut(&trial) {
            candidate.copies.insert(node);
        }
    }

    /// The node in whose queue a ready trial waits.
    pub fn home(&self, trial: TrialId) -> Option<NodeId> {
        self.ready.get(trial)?.home
    }

    /// An idle slot of a node that takes units.
    pub(crate) fn idle_slot(&self, node: NodeId) -> Option<SlotId> {
        self.slots.first_idle(node)
    }

    /// How many trials wait for a slot.
    pub(crate) fn ready_len(&self) -> usize {
        self.ready.len()
    }

    /// The lowest-numbered trial that waits for a slot.
    pub(crate) fn first_ready(&self) -> Option<TrialId> {
        self.ready.candidates().next().map(|candidate| candidate.trial)
    }

    /// The ready trials whose newest checkpoint is on `node`.
    pub(crate) fn placed_on(&self, node: NodeId) -> Vec<TrialId> {
        let all = self.ready.candidates().chain(self.incoming.values());
        let placed = all.filter(|candidate| candidate.place == Some(node));
        placed.map(|candidate| candidate.trial).collect()
    }

    /// Marks a slot as busy for an expected `millis`, such as with a unit that the planner did not
    /// assign.
    pub(crate) fn occupy(&mut self, slot: SlotId, millis: f64, now: Timestamp) {
        for step in self.slots.occupy(slot, millis, now) {
            if self.ready.has_trial_for(step) {
                self.slots.wake_for_step(step);
            }
        }
    }

    /// Marks a slot as idle.
    pub fn release(&mut self, slot: SlotId, situation: &Situation<'_>) {
        let node = situation.view.node(slot.node).filter(|node| node.takes_units());
        let open = node.is_some_and(|node| slot.index < node.offer.slots);
        self.slots.release(slot, open.then_some(situation.now), situation.now);
    }

    /// Notes that a node has joined or left, or that its slots, data or status have changed. New
    /// slots count as idle since `idle_since`.
    pub(crate) fn node_changed(
        &mut self,
        node: NodeId,
        idle_since: Timestamp,
        situation: &Situation<'_>,
    ) {
        let member = situation.view.node(node).filter(|node| node.takes_units());
        let open = member.map_or(0, |node| node.offer.slots);
        self.slots.open(node, open, idle_since, situation.now);
        // These trials may need a new home: those of this node, those without a holder, and those
        // of the first two holders of this node's data.
        let mut homes = BTreeSet::from([None, Some(node)]);
        for step in member.into_iter().flat_map(|node| node.offer.steps()) {
            homes.extend(situation.view.holders(step).take(2).map(Some));
        }
        for trial in homes.into_iter().flat_map(|home| self.ready.queue(home)).collect::<Vec<_>>() {
            let waiting = self.ready.remove(trial);
            self.incoming.extend(waiting.map(|waiting| (trial, waiting.candidate)));
        }
    }

    /// Resets idle times when the study resumes after a pause.
    pub fn restart(&mut self, now: Timestamp) {
        self.slots.restart(now);
    }

    /// The next unit to start; `None` if no more can start now. A step is only assigned to a node
    /// that holds its data.
    pub fn next(&mut self, situation: &Situation<'_>) -> Option<Assignment> {
        self.queue_incoming(situation);
        if situation.deferred_too && !self.allowed_deferred {
            for trial in self.ready.deferred() {
                self.wake_slots_for(trial);
            }
        }
        self.allowed_deferred = situation.deferred_too;
        self.slots.wake(situation.now, situation.contended);
        while let Some(slot) = self.slots.pop_to_check_home() {
            if let Some(trial) = self.first_queued(slot, situation) {
                return Some(self.assign(trial, slot, situation));
            }
            self.slots.mark_to_steal(slot);
        }
        while let Some(slot) = self.slots.pop_to_steal() {
            let steal = match self.order {
                PartitionOrder::Rotation => self.steal_in_rotation(slot, situation),
                PartitionOrder::Free => self.steal_in_free_order(slot, situation),
            };
            match steal {
                Steal::Trial(trial, better) => {
                    if better != slot {
                        self.slots.mark_to_steal(slot);
                    }
                    return Some(self.assign(trial, better, situation));
                }
                Steal::Nothing(until) => {
                    let node = situation.view.node(slot.node);
                    self.slots.wait(
                        slot,
                        until,
                        node.into_iter().flat_map(|member| member.offer.steps()),
                    );
                }
            }
        }
        self.slots.note_waiting(!self.ready.is_empty(), situation.now);
        None
    }

    /// [`Planner::next`] for trials that will keep their slot, so that waiting for a particular
    /// node never pays: the first in the queue starts on the node with the most idle slots.
    pub(crate) fn next_in_line(&mut self, situation: &Situation<'_>) -> Option<Assignment> {
        self.queue_incoming(situation);
        let choices = situation.view.nodes().filter_map(|(id, node)| {
            let slot = self.slots.first_idle(id)?;
            let first = self.ready.first_for(node.offer.steps(), situation.deferred_too)?;
            Some((self.slots.idle_at(id), slot, first.candidate.trial))
        });
        let (_, slot, trial) = choices.max()?;
        Some(self.assign(trial, slot, situation))
    }

    /// When [`Planner::next`] may return an assignment without any other change.
    pub fn wake_at(&self) -> Option<Timestamp> {
        self.slots.wake_at()
    }

    /// Chooses for each newly ready trial the node in whose queue it waits (its home), longest
    /// waiting first.
    fn queue_incoming(&mut self, situation: &Situation<'_>) {
        if self.incoming.is_empty() {
            return;
        }
        let mut incoming: Vec<Candidate> =
            std::mem::take(&mut self.incoming).into_values().collect();
        incoming.sort_by_key(|candidate| candidate.since);
        for candidate in incoming {
            let home = match self.order {
                PartitionOrder::Rotation => self.home_in_rotation(&candidate, situation),
                PartitionOrder::Free => self.home_in_free_order(&candidate, situation),
            };
            let trial = candidate.trial;
            self.ready.insert(candidate, home);
            self.wake_slots_for(trial);
        }
    }

    /// The first trial in the queue of the slot's node.
    fn first_queued(&self, slot: SlotId, situation: &Situation<'_>) -> Option<TrialId> {
        if self.order == PartitionOrder::Free && !self.trials_are_scarce(situation.view) {
            return None;
        }
        self.ready.first(slot.node, self.slots.busy_len(), situation.deferred_too)
    }

    /// Wakes idle slots that could run a ready trial.
    fn wake_slots_for(&mut self, trial: TrialId) {
        let Some(waiting) = self.ready.get(trial) else { return };
        if waiting.home.is_some_and(|home| self.slots.wake_on_node(home)) {
            return;
        }
        let steps = waiting.candidate.steps.iter().take(COMPARED_MAX);
        for step in steps {
            self.slots.wake_for_step(*step);
        }
    }

    fn assign(&mut self, trial: TrialId, slot: SlotId, situation: &Situation<'_>) -> Assignment {
        let waiting = self.ready.remove(trial).expect("only ready trials are found");
        let candidate = waiting.candidate;
        if let Some(turns) = &mut self.ready.turns {
            turns.take(trial);
        }
        let step = candidate.steps.iter().find(|step| situation.view.serves(slot.node, **step));
        let step = *step.expect("only nodes with its data find a trial");
        let millis = situation.cost_on(&candidate, slot.node);
        if self.order == PartitionOrder::Free {
            self.arrivals.expect(&candidate, step, self.partitions, millis, situation.now);
        }
        self.occupy(slot, millis, situation.now);
        Assignment { slot, trial, step }
    }

    /// The expected wait of a trial that joins the queue of `node` now, in milliseconds.
    fn wait_at(&self, node: NodeId, situation: &Situation<'_>) -> f64 {
        if self.slots.idle_at(node) > self.ready.queue_len(node) {
            return 0.0;
        }
        let slots = situation.view.node(node).map_or(1, |node| node.offer.slots.max(1));
        let queued_millis = self.ready.queue_millis(node) * situation.slowness_of(node);
        (self.slots.millis_left(node, situation.now) + queued_millis) / f64::from(slots)
    }
}

/// The rotation: partitions in a cycle that starts at `trial mod partitions`.
pub(crate) fn rotation_order(trial: TrialId, partitions: u32) -> impl Iterator<Item = PartitionId> {
    let start = trial.0 % partitions.max(1);
    (0..partitions).map(move |offset| PartitionId((start + offset) % partitions))
}

/// All partitions, each as far as possible from those before it: 0, 4, 2, 6, 1, … of eight. A node
/// holds consecutive partitions, so trials that start there start on different nodes.
pub(crate) fn spread_starts(partitions: u32) -> Vec<u32> {
    let scaled =
        |index: u32| ((u64::from(index.reverse_bits()) * u64::from(partitions)) >> 32) as u32;
    let mut seen = BTreeSet::new();
    let all = (0..partitions.next_power_of_two()).map(scaled);
    all.filter(|partition| seen.insert(*partition)).collect()
}

/// The partition at which `epoch` starts in the cycle of `trial`, if each epoch visits `visits` of them.
pub fn first_of_epoch(trial: TrialId, epoch: Epoch, visits: u32, partitions: u32) -> PartitionId {
    let earlier_visits = u64::from(epoch.0.saturating_sub(1)) * u64::from(visits);
    PartitionId(((u64::from(trial.0) + earlier_visits) % u64::from(partitions)) as u32)
}

/// The steps open to a trial that has visited `visited` in this epoch, in the order of the cycle:
/// in `rotation` the next one, in `free` all, from the one after the partition visited last.
pub fn open_steps(
    order: PartitionOrder,
    trial: TrialId,
    visited: &[PartitionId],
    partitions: u32,
) -> Vec<UnitStep> {
    if visited.len() >= partitions as usize {
        return vec![UnitStep::Validate];
    }
    match order {
        // In rotation, the visited partitions are a prefix of the cycle.
        PartitionOrder::Rotation => {
            let position = trial.0 % partitions + visited.len() as u32;
            vec![UnitStep::Train(PartitionId(position % partitions))]
        }
        PartitionOrder::Free => {
            let seen: BTreeSet<PartitionId> = visited.iter().copied().collect();
            let start = visited.last().map_or(trial, |last| TrialId(last.0 + 1));
            let cycle = rotation_order(start, partitions);
            cycle.filter(|partition| !seen.contains(partition)).map(UnitStep::Train).collect()
        }
    }
}

#[cfg(test)]
#[path = "hop_tests.rs"]
mod tests;
