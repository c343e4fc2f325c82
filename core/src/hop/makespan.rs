//! Simulates whole studies with only the planner, and measures the makespan relative to the lower
//! bound max(busiest slot, longest trial) for the sampled durations (open shop, as in Nakandala et
//! al., "Cerebro", VLDB 2020, section 5.1).

use super::{Assignment, Candidate, Planner, Shuffle, Situation, URGENT, open_steps};
use crate::ids::{Epoch, NodeId, PartitionId, SlotId, Timestamp, TrialId};
use crate::membership::{ClusterView, Offer};
use crate::random::Random;
use crate::spec::PartitionOrder;
use crate::unit::UnitStep;
use std::collections::{BTreeMap, BTreeSet};

const EPOCHS: u32 = 5;
/// Milliseconds of an ordinary unit, for the planner's estimates.
const UNIT_MILLIS: f64 = 1000.0;
/// The duration of a validation, relative to a training unit.
const VALIDATION: f64 = 0.25;
/// The maximum relative deviation of a unit's duration.
const JITTER: f64 = 0.03;

/// How durations of units differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Costs {
    /// All trials and all nodes are alike.
    Equal,
    /// Trials are up to six-fold apart, uniformly.
    Models,
    /// Nodes are up to twice as slow as the fastest, in four steps.
    Nodes,
}

/// A simulated trial.
#[derive(Debug, Clone)]
struct SimulatedTrial {
    size: f64,
    epochs_done: u32,
    visited: Vec<PartitionId>,
    place: Option<NodeId>,
    since: u64,
    trained: f64,
}

/// A study on nodes of one slot each, with as many partitions as nodes.
struct Simulation {
    order: PartitionOrder,
    shuffle: Option<Shuffle>,
    random: Random,
    view: ClusterView,
    slowness: BTreeMap<NodeId, f64>,
    planner: Planner,
    partitions: u32,
    trials: Vec<SimulatedTrial>,
    /// Each busy slot's end time and assignment.
    running: BTreeMap<SlotId, (f64, Assignment)>,
    busy: BTreeMap<NodeId, f64>,
    now: f64,
    last_ticket: u64,
}

impl Simulation {
    /// Each node holds its own partition first, and the ones of the `replicas - 1` nodes before.
    fn new(
        order: PartitionOrder,
        costs: Costs,
        size: (u32, u32),
        replicas: u32,
        seed: u64,
    ) -> Self {
        let (trials, nodes) = size;
        let mut random = Random::new(seed);
        let mut runner = |_| {
            let size = if costs == Costs::Models { 1.0 + 5.0 * random.uniform() } else { 1.0 };
            let visited = Vec::new();
            let place = None;
            SimulatedTrial { size, epochs_done: 0, visited, place, since: 0, trained: 0.0 }
        };
        let runners = (0..trials).map(&mut runner).collect();
        let mut simulation = Self {
            order,
            shuffle: None,
            random,
            view: ClusterView::default(),
            slowness: BTreeMap::new(),
            planner: Planner::new(order, nodes),
            partitions: nodes,
            trials: runners,
            running: BTreeMap::new(),
            busy: BTreeMap::new(),
            now: 0.0,
            last_ticket: 0,
        };
        for node in 0..nodes {
            let held = (0..replicas).map(|rank| (PartitionId((node + nodes - rank) % nodes), rank));
            let slow = if costs == Costs::Nodes { f64::from(node % 4) / 3.0 } else { 0.0 };
            simulation.join(NodeId(u64::from(node) + 1), held.collect(), 1.0 + slow);
        }
        simulation
    }

    fn shuffled(mut self, seed: u64) -> Self {
        self.shuffle = Some(Shuffle::new(seed, self.partitions, self.partitions));
        self.planner.ready.turns = Some(Default::default());
        self
    }

    fn join(&mut self, node: NodeId, partitions: BTreeMap<PartitionId, u32>, slowness: f64) {
        self.slowness.insert(node, slowness);
        self.view.join(node, 1, Offer { slots: 1, partitions, validation: true });
        self.with_planner(|planner, situation| {
            planner.node_changed(node, situation.now, situation)
        });
    }

    fn with_planner<T>(&mut self, act: impl FnOnce(&mut Planner, &Situation<'_>) -> T) -> T {
        let situation = Situation {
            view: &self.view,
            slowness: &self.slowness,
            now: Timestamp((self.now * UNIT_MILLIS).round() as u64),
            contended: false,
            deferred_too: true,
        };
        act(&mut self.planner, &situation)
    }

    /// Runs until all trials are done.
    fn run(mut self) -> Self {
        for trial in 0..self.trials.len() as u32 {
            self.queue_trial(trial);
        }
        loop {
            while let Some(assignment) =
                self.with_planner(|planner, situation| planner.next(situation))
            {
                self.start(assignment);
            }
            let first = self.running.values().min_by(|a, b| a.0.total_cmp(&b.0));
            let Some((end, assignment)) = first.copied() else { break };
            // A slot's idle timeout may expire first.
            let wakes = self.planner.wake_at().map(|at| at.0 as f64 / UNIT_MILLIS);
            if let Some(at) = wakes.filter(|at| *at < end) {
                self.now = self.now.max(at);
                continue;
            }
            self.now = end;
            self.finish(assignment);
        }
        assert!(self.trials.iter().all(|runner| runner.epochs_done == EPOCHS), "all are done");
        self
    }

    /// Each idle node takes a random idle trial that has not visited it yet.
    fn run_epoch_to_barrier(&mut self) {
        let trials: BTreeSet<TrialId> = (0..self.trials.len() as u32).map(TrialId).collect();
        let mut open: Vec<_> = self.slowness.keys().map(|node| (*node, trials.clone())).collect();
        let mut idle = trials;
        let mut running = BTreeMap::new();
        loop {
            for (node, open) in &mut open {
                let ready: Vec<TrialId> = open.intersection(&idle).copied().collect();
                if !running.contains_key(node) && !ready.is_empty() {
                    let trial = self.random.pick(&ready);
                    open.remove(&trial);
                    idle.remove(&trial);
                    running.insert(*node, (self.spend(trial, *node, 1.0), trial));
                }
            }
            let first = running.iter().min_by(|(_, a), (_, b)| a.0.total_cmp(&b.0));
            let Some((&node, &(end, trial))) = first else { return };
            self.now = end;
            running.remove(&node);
            idle.insert(trial);
        }
    }

    fn ratio(&self) -> f64 {
        let trained = self.trials.iter().map(|runner| runner.trained);
        self.now / self.busy.values().copied().chain(trained).fold(0.0, f64::max)
    }

    fn start(&mut self, assignment: Assignment) {
        let units = if assignment.step == UnitStep::Validate { VALIDATION } else { 1.0 };
        let end = self.spend(assignment.trial, assignment.slot.node, units);
        self.running.insert(assignment.slot, (end, assignment));
    }

    /// Draws and accounts for the duration of work that starts now; returns its end.
    fn spend(&mut self, trial: TrialId, node: NodeId, units: f64) -> f64 {
        let runner = &mut self.trials[trial.0 as usize];
        let jitter = 1.0 + JITTER * (2.0 * self.random.uniform() - 1.0);
        let duration = units * runner.size * self.slowness[&node] * jitter;
        runner.trained += duration;
        *self.busy.entry(node).or_default() += duration;
        self.now + duration
    }

    fn queue_trial(&mut self, trial: u32) {
        let runner = &self.trials[trial as usize];
        if runner.epochs_done >= EPOCHS {
            return self.planner.remove(TrialId(trial));
        }
        let cost = runner.size * UNIT_MILLIS;
        let epoch_units = f64::from(self.partitions) + VALIDATION;
        let epochs_left = f64::from(EPOCHS - runner.epochs_done);
        let epoch = Epoch(runner.epochs_done + 1);
        let order = self.shuffle.as_ref().map(|it| it.order(TrialId(trial), epoch));
        let steps = match order.and_then(|mut order| order.nth(runner.visited.len())) {
            Some(partition) => vec![UnitStep::Train(partition)],
            None => open_steps(self.order, TrialId(trial), &runner.visited, self.partitions),
        };
        let candidate = Candidate {
            trial: TrialId(trial),
            steps,
            place: runner.place,
            copies: Default::default(),
            since: URGENT + 1 + runner.since,
            chosen: false,
            cost,
            remaining: cost * (epochs_left * epoch_units - runner.visited.len() as f64),
        };
        self.planner.add(candidate);
    }

    fn finish(&mut self, assignment: Assignment) {
        self.running.remove(&assignment.slot);
        self.with_planner(|planner, situation| planner.release(assignment.slot, situation));
        self.last_ticket += 1;
        let runner = &mut self.trials[assignment.trial.0 as usize];
        runner.since = self.last_ticket;
        runner.place = Some(assignment.slot.node);
        match assignment.step {
            UnitStep::Train(partition) => runner.visited.push(partition),
            UnitStep::Validate => {
                runner.visited.clear();
                runner.epochs_done += 1;
            }
        }
        self.queue_trial(assignment.trial.0);
    }
}

/// The scheduler to simulate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scheduler {
    /// Our planner.
    Planner(PartitionOrder),
    /// Cerebro's: random order, a barrier after each epoch. Its validation is not counted.
    Cerebro,
    /// Our planner, with a new cycle in each epoch.
    Shuffled,
}

/// The makespan over its lower bound, for `(trials, nodes)` and the durations that `seed` draws.
pub fn ratio(scheduler: Scheduler, costs: Costs, size: (u32, u32), seed: u64) -> f64 {
    match scheduler {
        Scheduler::Planner(order) => Simulation::new(order, costs, size, 1, seed).run().ratio(),
        Scheduler::Shuffled => Simulation::new(PartitionOrder::Rotation, costs, size, 1, seed)
            .shuffled(seed)
            .run()
            .ratio(),
        Scheduler::Cerebro => {
            let mut simulation = Simulation::new(PartitionOrder::Free, costs, size, 1, seed);
            for _ in 0..EPOCHS {
                simulation.run_epoch_to_barrier();
            }
            simulation.ratio()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DRAWS: u64 = 8;

    /// The mean over several seeds.
    fn ratio(order: PartitionOrder, costs: Costs, size: (u32, u32), replicas: u32) -> f64 {
        let ratios = (0..DRAWS)
            .map(|seed| Simulation::new(order, costs, size, replicas, seed).run().ratio());
        ratios.sum::<f64>() / DRAWS as f64
    }

    #[test]
    fn random_order_with_barriers_is_slower_when_trials_are_few() {
        let cerebro = super::ratio(Scheduler::Cerebro, Costs::Equal, (8, 8), 0);
        assert!((1.1..2.0).contains(&cerebro), "{cerebro}");
    }

    #[test]
    fn studies_take_little_more_than_the_shortest_possible_time() {
        for costs in [Costs::Equal, Costs::Models, Costs::Nodes] {
            for size in [(8, 8), (16, 8), (16, 16), (32, 8)] {
                let rotation = ratio(PartitionOrder::Rotation, costs, size, 1);
                assert!(rotation <= 1.02, "{size:?} {costs:?}: {rotation}");
                let free = ratio(PartitionOrder::Free, costs, size, 1);
                let plenty = size.0 >= 2 * size.1;
                assert!(free <= if plenty { 1.02 } else { 1.05 }, "{size:?} {costs:?}: {free}");
            }
        }
    }

    #[test]
    fn a_new_cycle_in_each_epoch_costs_little() {
        for costs in [Costs::Equal, Costs::Models, Costs::Nodes] {
            for size in [(8, 8), (16, 8)] {
                let ratios =
                    (0..DRAWS).map(|seed| super::ratio(Scheduler::Shuffled, costs, size, seed));
                let mean = ratios.sum::<f64>() / DRAWS as f64;
                assert!(mean <= 1.03, "{size:?} {costs:?}: {mean}");
            }
        }
    }

    #[test]
    fn replicas_do_not_make_shuffled_trials_wait_for_each_other() {
        for (size, seed) in [(4, 4), (8, 8), (16, 8)].into_iter().zip(0..) {
            let simulation = Simulation::new(PartitionOrder::Rotation, Costs::Equal, size, 2, seed);
            let ratio = simulation.shuffled(seed).run().ratio();
            assert!(ratio <= 1.03, "{size:?}: {ratio}");
        }
    }

    #[test]
    fn a_single_trial_on_a_single_node_takes_the_shortest_time() {
        for order in [PartitionOrder::Rotation, PartitionOrder::Free] {
            assert!((ratio(order, Costs::Models, (1, 1), 1) - 1.0).abs() < 1e-9, "{order:?}");
        }
    }

    #[test]
    fn replicas_cost_no_more_than_a_twentieth() {
        for (trials, nodes, replicas) in [(8, 8, 2), (16, 8, 2), (16, 8, 3), (12, 6, 2), (9, 4, 2)]
        {
            let ratio = ratio(PartitionOrder::Rotation, Costs::Equal, (trials, nodes), replicas);
            assert!(ratio <= 1.05, "{trials} trials, {nodes} nodes, {replicas} holders: {ratio}");
        }
        for order in [PartitionOrder::Rotation, PartitionOrder::Free] {
            for size in [(8, 8), (16, 8)] {
                let ratio = ratio(order, Costs::Equal, size, size.1);
                assert!(ratio <= 1.05, "{order:?}, {size:?}, all on all: {ratio}");
            }
        }
    }

    #[test]
    fn a_new_node_is_used_although_it_is_no_primary_holder() {
        // Three nodes hold everything among them; a fourth holds each partition as the last one.
        let mut simulation = Simulation::new(PartitionOrder::Rotation, Costs::Equal, (8, 3), 2, 1);
        simulation.join(
            NodeId(4),
            (0..3).map(|partition| (PartitionId(partition), 9)).collect(),
            1.0,
        );
        let done = simulation.run();
        let ratio = done.now / (done.busy.values().sum::<f64>() / 4.0);
        assert!(ratio <= 1.15, "{ratio} of the shortest time on four nodes");
    }
}
