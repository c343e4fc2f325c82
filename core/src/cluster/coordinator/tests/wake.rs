//! Tests `wake_at`: a coordinator that is ticked only at its own deadlines makes the same
//! decisions, at the same times, as one that is ticked constantly.

use super::*;
use crate::record::Manifest;
use crate::simulation::Random;
use crate::unit::{Failure, Step};

/// The tick interval of the constantly ticked coordinator.
const OFTEN_MILLIS: u64 = 50;

/// How long faults are injected.
const STORMY_MILLIS: u64 = 120_000;

/// Two coordinators that receive the same events.
struct Twins {
    /// Ticked only at its deadlines.
    sleeper: Coordinator,
    /// Also ticked every [`OFTEN_MILLIS`].
    watcher: Coordinator,
    random: Random,
    now: u64,
    agenda: BTreeMap<(u64, u64), ClusterEvent>,
    planned: u64,
    nodes: BTreeMap<NodeId, BTreeMap<Digest, Stamp>>,
    away: BTreeSet<NodeId>,
    boot: u64,
    decisions: u64,
}

impl Twins {
    fn new(seed: u64) -> Self {
        let coordinator = || Coordinator::new(&Catalog::default(), Term(1), CLASS, 2, Moment(0));
        let mut twins = Self {
            sleeper: coordinator(),
            watcher: coordinator(),
            random: Random::new(seed),
            now: 0,
            agenda: BTreeMap::new(),
            planned: 0,
            nodes: (1..=4).map(|node| (NodeId(node), BTreeMap::new())).collect(),
            away: BTreeSet::new(),
            boot: 1,
            decisions: 0,
        };
        for (name, at) in [("one", 10), ("two", 5_000)] {
            twins.submit(name, at);
        }
        for node in 1..=4 {
            twins.join(NodeId(node), 0);
        }
        for _ in 0..12 {
            twins.draw_fault();
        }
        twins
    }

    fn submit(&mut self, name: &str, at: u64) {
        let mut creation = creation(12, 2, 5);
        creation.spec.name = name.to_owned();
        if self.random.chance(0.3) {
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
        let priority = PRIORITY;
        self.plan(at, ClusterEvent::Created { creation, placement, priority });
    }

    fn plan(&mut self, delay: u64, event: ClusterEvent) {
        self.planned += 1;
        self.agenda.insert((self.now + delay, self.planned), event);
    }

    fn join(&mut self, node: NodeId, delay: u64) {
        let held = self.nodes[&node].iter().map(|(blob, stamp)| (*blob, *stamp)).collect();
        let report = Report {
            node,
            boot: self.boot,
            name: format!("node{}", node.0),
            slots: 1 + node.0 as u32 % 2,
            numerics: CLASS,
            room: 1 << 30,
            held,
            draining: false,
            told: Vec::new(),
            capacity: None,
            device: None,
        };
        self.plan(delay, ClusterEvent::NodeReported(report));
    }

    fn draw_fault(&mut self) {
        let node = NodeId(self.random.from(1..=4));
        let at = self.random.from(0..=STORMY_MILLIS);
        let millis = self.random.from(100..=20_000);
        if self.random.chance(0.5) {
            self.plan(at, ClusterEvent::NodeSuspected(node));
            self.plan(at + millis, ClusterEvent::NodeTrusted(node));
        } else if self.away.insert(node) {
            // At most once per node, so that its incarnations are consecutive.
            self.plan(at, ClusterEvent::NodeLeft { node, boot: 1 });
            self.boot = 2;
            self.join(node, at + millis);
            self.boot = 1;
        }
    }

    /// Sends an event to both, and asserts that they emit the same commands.
    fn tell(&mut self, event: &ClusterEvent) {
        let now = Moment(self.now);
        self.sleeper.handle(now, event.clone());
        self.watcher.handle(now, event.clone());
        let commands: Vec<ClusterCommand> = std::iter::from_fn(|| self.sleeper.poll()).collect();
        let same: Vec<ClusterCommand> = std::iter::from_fn(|| self.watcher.poll()).collect();
        assert_eq!(commands, same, "at {} ms, after {event:?}", self.now);
        assert_eq!(self.sleeper.violation(), None);
        self.decisions += commands.len() as u64;
        for command in commands {
            self.obey(command);
        }
    }

    fn store(&mut self, node: NodeId, blob: Digest) -> ClusterEvent {
        self.planned += 1;
        let stamp = Stamp(self.planned);
        self.nodes.get_mut(&node).unwrap().insert(blob, stamp);
        ClusterEvent::Arrived { node, blob, stamp }
    }

    fn obey(&mut self, command: ClusterCommand) {
        let stormy = self.now < STORMY_MILLIS;
        let luck = if stormy { self.random.real() } else { 1.0 };
        match command {
            ClusterCommand::Append { ticket, .. } => {
                let delay = self.random.from(2..=20);
                self.plan(delay, ClusterEvent::Durable(ticket));
            }
            // Some commands are lost.
            ClusterCommand::Start { .. } if luck < 0.03 => {}
            ClusterCommand::Start { study, start, .. } => self.run(study, start.attempt, luck),
            ClusterCommand::Copy { .. } if luck < 0.05 => {}
            ClusterCommand::Stop { study, attempt } => {
                let event = Event::UnitFailed(attempt, Failure::Stopped);
                self.plan(5, ClusterEvent::Study { study, event });
            }
            ClusterCommand::Copy { node, blob, .. } if luck < 0.15 => {
                self.plan(30, ClusterEvent::Missed { node, blob, why: String::new() });
            }
            ClusterCommand::Copy { node, blob, .. } => {
                let arrived = self.store(node, blob);
                let delay = self.random.from(5..=200);
                self.plan(delay, arrived);
            }
            ClusterCommand::Download { .. } => unreachable!("this data has no origin"),
            ClusterCommand::Ask { node } => {
                self.boot = if self.away.contains(&node) { 2 } else { 1 };
                self.join(node, 5);
                self.boot = 1;
            }
            ClusterCommand::Release { .. } if luck < 0.05 => {}
            ClusterCommand::Release { node, blob, .. } => {
                self.nodes.get_mut(&node).unwrap().remove(&blob);
            }
        }
    }

    fn run(&mut self, study: StudyId, attempt: Try, luck: f64) {
        let millis = self.random.from(150..=1_500);
        if self.random.chance(0.05) {
            // A long unit, for which the trainer sends heartbeats.
            for beat in 1..10 {
                let event = Event::UnitRunning(attempt);
                self.plan(beat * 3_000, ClusterEvent::Study { study, event });
            }
        }
        let event = match (luck, attempt.input) {
            (0.03..0.05, _) => Event::UnitFailed(attempt, Failure::StorageFull("full".to_owned())),
            (0.05..0.07, _) => Event::UnitFailed(attempt, Failure::Panicked("no".to_owned())),
            (0.07..0.09, Some(state)) => {
                let failure = Failure::StateUnusable { state, detail: "gone".to_owned() };
                Event::UnitFailed(attempt, failure)
            }
            _ => {
                let mut output = computed(attempt.unit, attempt.input);
                output.millis = millis;
                if attempt.unit.step != Step::Validate {
                    let arrived = self.store(attempt.slot.node, output.state);
                    self.plan(millis, arrived);
                }
                Event::UnitFinished(attempt, output)
            }
        };
        self.plan(millis, ClusterEvent::Study { study, event });
    }

    /// Processes the next event or deadline. Returns false if there is none.
    fn step(&mut self) -> bool {
        let next = self.agenda.first_key_value().map(|((at, _), _)| *at);
        let wakes = self.sleeper.wake_at().map(|at| at.0);
        let Some(until) = next.into_iter().chain(wakes).min() else { return false };
        // Until then only the poller is ticked, and it must emit nothing.
        let mut often = (self.now / OFTEN_MILLIS + 1) * OFTEN_MILLIS;
        while often < until {
            self.watcher.handle(Moment(often), ClusterEvent::Ticked);
            assert_eq!(self.watcher.poll(), None, "at {} ms, before {until}", often);
            often += OFTEN_MILLIS;
        }
        self.now = self.now.max(until);
        if wakes.is_some_and(|at| at <= self.now) {
            self.tell(&ClusterEvent::Ticked);
            let again = self.sleeper.wake_at();
            assert!(again.is_none_or(|at| at.0 > self.now), "it wakes at {again:?} for nothing");
        } else if let Some((_, event)) = self.agenda.pop_first() {
            self.tell(&event);
        }
        true
    }
}

impl Twins {
    /// Resumes the studies that paused because of full disks. Returns false if there are none.
    fn resume(&mut self) -> bool {
        let studies = self.sleeper.studies();
        let paused = studies.filter(|(_, study)| matches!(study.phase, Phase::Paused(_)));
        let paused: Vec<StudyId> = paused.map(|(study, _)| study).collect();
        for study in &paused {
            let study = *study;
            let event = Event::ResumeRequested;
            self.plan(1_000, ClusterEvent::Study { study, event });
        }
        !paused.is_empty()
    }
}

#[test]
fn who_is_woken_decides_the_same_as_who_is_always_awake_and_sleeps_at_the_end() {
    let mut decisions = 0;
    for seed in 0..60 {
        let mut twins = Twins::new(seed);
        while twins.step() || twins.resume() {
            assert!(twins.now < 3_600_000, "seed {seed}: there is no end");
        }
        for (id, study) in twins.sleeper.studies() {
            let phase = &study.phase;
            assert!(
                matches!(phase, Phase::Ended(_)),
                "seed {seed}, {id} after {} ms: {phase:?}",
                twins.now
            );
        }
        decisions += twins.decisions;
    }
    assert!(decisions > 60 * 500, "{decisions}");
}
