//! Tests `wake_at`: a coordinator that is ticked only at its own deadlines makes the same
//! decisions, at the same times, as one that is ticked constantly.

use super::*;
use crate::record::Manifest;
use crate::simulation::Random;
use crate::unit::{Failure, UnitStep};

/// The tick interval of the constantly ticked coordinator.
const POLL_MILLIS: u64 = 50;

/// How long faults are injected.
const FAULT_PERIOD_MILLIS: u64 = 120_000;

/// Two coordinators that receive the same events.
struct CoordinatorPair {
    /// Ticked only at its deadlines.
    sleeper: Coordinator,
    /// Also ticked every [`POLL_MILLIS`].
    poller: Coordinator,
    rng: Random,
    now: u64,
    event_queue: BTreeMap<(u64, u64), ClusterEvent>,
    sequence: u64,
    nodes: BTreeMap<NodeId, BTreeMap<Digest, Stamp>>,
    restarted: BTreeSet<NodeId>,
    incarnation: u64,
    decisions: u64,
}

impl CoordinatorPair {
    fn new(seed: u64) -> Self {
        let coordinator = || Coordinator::new(&Catalog::default(), Term(1), CLASS, 2, Timestamp(0));
        let mut pair = Self {
            sleeper: coordinator(),
            poller: coordinator(),
            rng: Random::new(seed),
            now: 0,
            event_queue: BTreeMap::new(),
            sequence: 0,
            nodes: (1..=4).map(|node| (NodeId(node), BTreeMap::new())).collect(),
            restarted: BTreeSet::new(),
            incarnation: 1,
            decisions: 0,
        };
        for (name, at) in [("one", 10), ("two", 5_000)] {
            pair.submit(name, at);
        }
        for node in 1..=4 {
            pair.join(NodeId(node), 0);
        }
        for _ in 0..12 {
            pair.draw_fault();
        }
        pair
    }

    fn submit(&mut self, name: &str, at: u64) {
        let mut creation = creation(12, 2, 5);
        creation.spec.name = name.to_owned();
        if self.rng.bernoulli(0.3) {
            creation.spec.budget.wall_clock_seconds = Some(40);
        }
        let Manifest { partitions, validation, .. } = &creation.manifest;
        let mut placement = Placement::new();
        for (blob, node) in partitions.iter().chain([validation]).zip(0..) {
            let holders = [NodeId(node % 4 + 1), NodeId((node + 1) % 4 + 1)];
            for holder in holders {
                self.nodes.get_mut(&holder).unwrap().insert(blob.digest, Stamp(0));
            }
            placement.push(holders.into());
        }
        placement.truncate(partitions.len());
        let creation = Box::new(creation);
        let priority = DEFAULT_PRIORITY;
        self.schedule(at, ClusterEvent::Created { creation, placement, priority });
    }

    fn schedule(&mut self, delay: u64, event: ClusterEvent) {
        self.sequence += 1;
        self.event_queue.insert((self.now + delay, self.sequence), event);
    }

    fn join(&mut self, node: NodeId, delay: u64) {
        let held = self.nodes[&node].iter().map(|(blob, stamp)| (*blob, *stamp)).collect();
        let report = NodeReport {
            node,
            incarnation_number: self.incarnation,
            name: format!("node{}", node.0),
            slots: 1 + node.0 as u32 % 2,
            numerics: CLASS,
            free_bytes: 1 << 30,
            held,
            draining: false,
            told: Vec::new(),
            capacity: None,
            device: None,
            elapsed: None,
            labels: None,
        };
        self.schedule(delay, ClusterEvent::NodeReported(report));
    }

    fn draw_fault(&mut self) {
        let node = NodeId(self.rng.from(1..=4));
        let at = self.rng.from(0..=FAULT_PERIOD_MILLIS);
        let millis = self.rng.from(100..=20_000);
        if self.rng.bernoulli(0.5) {
            self.schedule(at, ClusterEvent::NodeSuspected(node));
            self.schedule(at + millis, ClusterEvent::NodeTrusted(node));
        } else if self.restarted.insert(node) {
            // At most once per node, so that its incarnations are consecutive.
            self.schedule(at, ClusterEvent::NodeLeft { node, incarnation_number: 1 });
            self.incarnation = 2;
            self.join(node, at + millis);
            self.incarnation = 1;
        }
    }

    /// Sends an event to both, and asserts that they emit the same commands.
    fn send(&mut self, event: &ClusterEvent) {
        let now = Timestamp(self.now);
        self.sleeper.handle(now, event.clone());
        self.poller.handle(now, event.clone());
        let commands: Vec<ClusterCommand> = std::iter::from_fn(|| self.sleeper.poll()).collect();
        let same: Vec<ClusterCommand> = std::iter::from_fn(|| self.poller.poll()).collect();
        assert_eq!(commands, same, "at {} ms, after {event:?}", self.now);
        assert_eq!(self.sleeper.violation(), None);
        self.decisions += commands.len() as u64;
        for command in commands {
            self.apply(command);
        }
    }

    fn store(&mut self, node: NodeId, blob: Digest) -> ClusterEvent {
        self.sequence += 1;
        let stamp = Stamp(self.sequence);
        self.nodes.get_mut(&node).unwrap().insert(blob, stamp);
        ClusterEvent::Arrived { node, blob, stamp }
    }

    fn apply(&mut self, command: ClusterCommand) {
        let injects_faults = self.now < FAULT_PERIOD_MILLIS;
        let roll = if injects_faults { self.rng.uniform() } else { 1.0 };
        match command {
            ClusterCommand::Append { ticket, .. } => {
                let delay = self.rng.from(2..=20);
                self.schedule(delay, ClusterEvent::Durable(ticket));
            }
            // Some commands are lost.
            ClusterCommand::Start { .. } if roll < 0.03 => {}
            ClusterCommand::Start { study, start, .. } => self.run(study, start.attempt, roll),
            ClusterCommand::Copy { .. } if roll < 0.05 => {}
            ClusterCommand::Shorten { .. }
            | ClusterCommand::Suspend { .. }
            | ClusterCommand::EndSuspended { .. } => {}
            ClusterCommand::Stop { study, attempt } => {
                let event = Event::UnitFailed(attempt, Failure::Stopped);
                self.schedule(5, ClusterEvent::Study { study, event });
            }
            ClusterCommand::Copy { node, blob, .. } if roll < 0.15 => {
                self.schedule(30, ClusterEvent::Missed { node, blob, why: String::new() });
            }
            ClusterCommand::Copy { node, blob, .. } => {
                let arrived = self.store(node, blob);
                let delay = self.rng.from(5..=200);
                self.schedule(delay, arrived);
            }
            ClusterCommand::Download { .. } => unreachable!("this data has no origin"),
            ClusterCommand::Ask { node } => {
                self.incarnation = if self.restarted.contains(&node) { 2 } else { 1 };
                self.join(node, 5);
                self.incarnation = 1;
            }
            ClusterCommand::Release { .. } if roll < 0.05 => {}
            ClusterCommand::Release { node, blob, .. } => {
                self.nodes.get_mut(&node).unwrap().remove(&blob);
            }
        }
    }

    fn run(&mut self, study: StudyId, attempt: UnitAttempt, roll: f64) {
        let millis = self.rng.from(150..=1_500);
        if self.rng.bernoulli(0.05) {
            // A long unit, for which the trainer sends heartbeats.
            for beat in 1..10 {
                let event = Event::UnitRunning(attempt);
                self.schedule(beat * 3_000, ClusterEvent::Study { study, event });
            }
        }
        let event = match (roll, attempt.input) {
            (0.03..0.05, _) => Event::UnitFailed(attempt, Failure::StorageFull("full".to_owned())),
            (0.05..0.07, _) => Event::UnitFailed(attempt, Failure::Panicked("no".to_owned())),
            (0.07..0.09, Some(state)) => {
                let failure = Failure::StateUnusable { state, detail: "gone".to_owned() };
                Event::UnitFailed(attempt, failure)
            }
            _ => {
                let mut output = unit_output(attempt.unit, attempt.input);
                output.millis = millis;
                if attempt.unit.step != UnitStep::Validate {
                    let arrived = self.store(attempt.slot.node, output.state);
                    self.schedule(millis, arrived);
                }
                Event::UnitFinished(attempt, output)
            }
        };
        self.schedule(millis, ClusterEvent::Study { study, event });
    }

    /// Processes the next event or deadline. Returns false if there is none.
    fn step(&mut self) -> bool {
        let next = self.event_queue.first_key_value().map(|((at, _), _)| *at);
        let wakes = self.sleeper.wake_at().map(|at| at.0);
        let Some(until) = next.into_iter().chain(wakes).min() else { return false };
        // Until then only the poller is ticked, and it must emit nothing.
        let mut poll_at = (self.now / POLL_MILLIS + 1) * POLL_MILLIS;
        while poll_at < until {
            self.poller.handle(Timestamp(poll_at), ClusterEvent::Ticked);
            assert_eq!(self.poller.poll(), None, "at {} ms, before {until}", poll_at);
            poll_at += POLL_MILLIS;
        }
        self.now = self.now.max(until);
        if wakes.is_some_and(|at| at <= self.now) {
            self.send(&ClusterEvent::Ticked);
            let again = self.sleeper.wake_at();
            assert!(again.is_none_or(|at| at.0 > self.now), "it wakes at {again:?} for nothing");
        } else if let Some((_, event)) = self.event_queue.pop_first() {
            self.send(&event);
        }
        true
    }
}

impl CoordinatorPair {
    /// Resumes the studies that paused because of full disks. Returns false if there are none.
    fn resume(&mut self) -> bool {
        let studies = self.sleeper.studies();
        let paused = studies.filter(|(_, study)| matches!(study.phase, Phase::Paused(_)));
        let paused: Vec<StudyId> = paused.map(|(study, _)| study).collect();
        for study in &paused {
            let study = *study;
            let event = Event::ResumeRequested;
            self.schedule(1_000, ClusterEvent::Study { study, event });
        }
        !paused.is_empty()
    }
}

#[test]
fn ticking_only_at_deadlines_matches_constant_ticking() {
    compare_ticking(0..6);
}

#[test]
fn ticking_only_at_deadlines_matches_on_more_seeds() {
    compare_ticking(6..60);
}

fn compare_ticking(seeds: std::ops::Range<u64>) {
    let mut decisions = 0;
    for seed in seeds.clone() {
        let mut pair = CoordinatorPair::new(seed);
        while pair.step() || pair.resume() {
            let phases: Vec<_> = pair.sleeper.studies().map(|(_, study)| &study.phase).collect();
            assert!(pair.now < 3_600_000, "seed {seed}: there is no end: {phases:?}");
        }
        for (id, study) in pair.sleeper.studies() {
            let phase = &study.phase;
            assert!(
                matches!(phase, Phase::Ended(_)),
                "seed {seed}, {id} after {} ms: {phase:?}",
                pair.now
            );
        }
        decisions += pair.decisions;
    }
    assert!(decisions > seeds.map(|_| 500).sum(), "{decisions}");
}
