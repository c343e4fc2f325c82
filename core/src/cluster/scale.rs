//! A benchmark of the coordinator: a large, fault-free cluster in virtual time. Nodes compute
//! nothing, but send the same events at the same rate as real ones.
//!
//! Core reads no clock. The benchmark calls [`World::next_event`], [`World::decide`] and
//! [`World::carry_out`] in turn, and times only `decide`, which is the leader's cost.

use super::coordinator::{ClusterCommand, ClusterEvent, Coordinator, Ticket};
use super::letter::Report;
use super::placement::{Placement, Room, place};
use super::record::{ClusterRecord, PRIORITY, StudyId};
use crate::engine::{Event, Start, Try};
use crate::ids::{Digest, Moment, NodeId, SlotId, Stamp, Term};
use crate::record::{Blob, Creation, Manifest, Record};
use crate::space::{Domain, Scale};
use crate::spec::Spec;
use crate::unit::{Metrics, Output, Step};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The duration of a training unit, within 3 %.
const UNIT_MILLIS: u64 = 1_000;

/// How long a validation takes.
const VALIDATION_MILLIS: u64 = 250;

/// How long it takes to copy a checkpoint between nodes.
const COPY_MILLIS: u64 = 10;

/// How long the journal takes to commit a batch.
const COMMIT_MILLIS: u64 = 5;

/// How often a node reports its running units.
const BEAT_MILLIS: u64 = 1_000;

const CLASS: Digest = Digest([7; 32]);

/// The size of the benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Case {
    /// Number of nodes.
    pub nodes: u32,
    /// Slots per node.
    pub slots: u32,
    /// Trials of the study.
    pub trials: u32,
    /// The number of concurrent trials; `None` for twice the number of slots.
    pub under_way: Option<u32>,
    /// Partitions of the data.
    pub partitions: u32,
    /// The replication factor.
    pub replicas: u32,
}

/// A scheduled simulation event.
enum Happening {
    /// Deliver an event to the coordinator.
    Told(ClusterEvent),
    /// A unit finishes.
    Computed(StudyId, Try),
    /// All appended records become durable.
    Committed,
    /// A node reports its running units.
    Beat(NodeId),
}

/// A node's disk and what its slots run.
#[derive(Default)]
struct Node {
    blobs: BTreeMap<Digest, Stamp>,
    running: BTreeMap<SlotId, (StudyId, Try)>,
}

/// The cluster and its coordinator.
pub struct World {
    coordinator: Coordinator,
    now: Moment,
    agenda: BTreeMap<(Moment, u64), Happening>,
    planned: u64,
    nodes: BTreeMap<NodeId, Node>,
    slots: u32,
    stamps: u64,
    /// Events that are ready for the coordinator.
    told: VecDeque<ClusterEvent>,
    commands: Vec<ClusterCommand>,
    /// The newest appended batch that is not durable yet.
    pending: Option<Ticket>,
    copy_millis: u64,
    units: u64,
    ended: bool,
}

impl World {
    /// A cluster whose nodes have all joined and hold their data, with a newly submitted study.
    pub fn new(case: &Case) -> Self {
        let creation = creation(case);
        let room = |node| Room { node: NodeId(node), slots: case.slots, bytes: 1 << 50 };
        let rooms: Vec<Room> = (1..=u64::from(case.nodes)).map(room).collect();
        let sizes = vec![1; case.partitions as usize];
        let placement = place(&sizes, &rooms, case.replicas);
        let catalog = super::Catalog::default();
        let mut world = Self {
            coordinator: Coordinator::new(&catalog, Term(1), CLASS, case.replicas, Moment(0)),
            now: Moment(0),
            agenda: BTreeMap::new(),
            planned: 0,
            nodes: disks(&creation, &rooms, &placement),
            slots: case.slots,
            stamps: 0,
            told: VecDeque::new(),
            commands: Vec::new(),
            pending: None,
            copy_millis: COPY_MILLIS,
            units: 0,
            ended: false,
        };
        for node in rooms.iter().map(|room| room.node) {
            world.told.push_back(world.report(node));
            // Stagger the heartbeats.
            world.plan(node.0 % BEAT_MILLIS, Happening::Beat(node));
        }
        let creation = Box::new(creation);
        let priority = PRIORITY;
        world.told.push_back(ClusterEvent::Created { creation, placement, priority });
        world
    }

    /// Sets the time it takes to copy a checkpoint between nodes.
    pub fn with_copy_millis(self, copy_millis: u64) -> Self {
        Self { copy_millis, ..self }
    }

    /// The coordinator's next event; `None` when the study has ended.
    pub fn next_event(&mut self) -> Option<ClusterEvent> {
        while self.told.is_empty() && !self.ended {
            let next = self.agenda.first_key_value().map(|((at, _), _)| *at);
            if let Some(at) = self.coordinator.wake_at().filter(|at| Some(*at) <= next) {
                self.now = self.now.max(at);
                return Some(ClusterEvent::Ticked);
            }
            let ((now, _), happening) = self.agenda.pop_first()?;
            self.now = now;
            self.happen(happening);
        }
        self.told.pop_front().filter(|_| !self.ended)
    }

    /// Runs the coordinator on an event. Its commands are buffered for [`World::carry_out`].
    pub fn decide(&mut self, event: ClusterEvent) {
        self.coordinator.handle(self.now, event);
        self.commands.extend(std::iter::from_fn(|| self.coordinator.poll()));
    }

    /// Executes the buffered commands.
    ///
    /// # Panics
    /// If the coordinator has broken an invariant.
    pub fn carry_out(&mut self) {
        assert_eq!(self.coordinator.violation(), None);
        for command in std::mem::take(&mut self.commands) {
            match command {
                ClusterCommand::Append { ticket, records } => self.append(ticket, &records),
                ClusterCommand::Start { study, start, .. } => self.start(study, &start),
                ClusterCommand::Copy { node, blob, .. } => {
                    let arrived = self.store(node, blob);
                    self.plan(self.copy_millis, Happening::Told(arrived));
                }
                ClusterCommand::Stop { .. } | ClusterCommand::Download { .. } => {}
                ClusterCommand::Ask { node } => {
                    let report = self.report(node);
                    self.plan(1, Happening::Told(report));
                }
                ClusterCommand::Release { node, blob, .. } => {
                    self.node(node).blobs.remove(&blob);
                }
            }
        }
    }

    /// How many units have been committed.
    pub fn units(&self) -> u64 {
        self.units
    }

    /// The virtual time.
    pub fn now(&self) -> Moment {
        self.now
    }

    fn plan(&mut self, delay: u64, happening: Happening) {
        self.planned += 1;
        self.agenda.insert((Moment(self.now.0 + delay), self.planned), happening);
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).expect("the coordinator only names existing nodes")
    }

    fn happen(&mut self, happening: Happening) {
        match happening {
            Happening::Told(event) => self.told.push_back(event),
            Happening::Computed(study, attempt) => self.computed(study, attempt),
            Happening::Committed => {
                self.told.extend(self.pending.take().map(ClusterEvent::Durable));
            }
            Happening::Beat(node) => {
                let running = self.nodes[&node].running.values();
                let running = running.map(|(study, attempt)| ClusterEvent::Study {
                    study: *study,
                    event: Event::UnitRunning(*attempt),
                });
                self.told.extend(running);
                self.plan(BEAT_MILLIS, Happening::Beat(node));
            }
        }
    }

    fn append(&mut self, ticket: Ticket, records: &[ClusterRecord]) {
        for record in records {
            if let ClusterRecord::Study { entry, .. } = record {
                self.units += u64::from(matches!(entry.record, Record::UnitCommitted(_)));
                self.ended |= matches!(entry.record, Record::StudyEnded { .. });
            }
        }
        if self.pending.replace(ticket).is_none() {
            self.plan(COMMIT_MILLIS, Happening::Committed);
        }
    }

    /// Fetches the input checkpoint if necessary, and schedules the unit's completion.
    fn start(&mut self, study: StudyId, start: &Start) {
        let attempt = start.attempt;
        let slot = attempt.slot;
        let lacks = |state: &Digest| !self.nodes[&slot.node].blobs.contains_key(state);
        let mut delay = 0;
        if let Some(state) = attempt.input.filter(lacks) {
            delay = self.copy_millis;
            let arrived = self.store(slot.node, state);
            self.plan(delay, Happening::Told(arrived));
        }
        self.node(slot.node).running.insert(slot, (study, attempt));
        let ordinary = match attempt.unit.step {
            Step::Train(_) => UNIT_MILLIS,
            Step::Validate => VALIDATION_MILLIS,
        };
        let luck = attempt.fence.attempt * 7919 % 61;
        delay += ordinary * (970 + luck) / 1_000;
        self.plan(delay, Happening::Computed(study, attempt));
    }

    fn computed(&mut self, study: StudyId, attempt: Try) {
        let node = attempt.slot.node;
        let unit = attempt.unit;
        self.node(node).running.remove(&attempt.slot);
        let made = || Digest::of(format!("{unit} {:?}", attempt.input).as_bytes());
        let (state, millis) = match (unit.step, attempt.input) {
            (Step::Validate, Some(state)) => (state, VALIDATION_MILLIS),
            _ => (made(), UNIT_MILLIS),
        };
        let loss = 1.0 / f64::from(unit.epoch.0) + f64::from(state.0[0]) / 256.0;
        let metrics = Metrics::from([("loss".to_owned(), loss), ("rows".to_owned(), 10.0)]);
        let output = Output { state, bytes: 1, metrics, millis, program: None };
        let arrived = self.store(node, state);
        self.told.push_back(arrived);
        let event = Event::UnitFinished(attempt, output);
        self.told.push_back(ClusterEvent::Study { study, event });
    }

    /// Stores a blob on a node, and returns the event that the node sends.
    fn store(&mut self, node: NodeId, blob: Digest) -> ClusterEvent {
        self.stamps += 1;
        let stamp =
            *self.nodes.entry(node).or_default().blobs.entry(blob).or_insert(Stamp(self.stamps));
        ClusterEvent::Arrived { node, blob, stamp }
    }

    fn report(&self, node: NodeId) -> ClusterEvent {
        let known = &self.nodes[&node];
        let running = known.running.values();
        ClusterEvent::NodeReported(Report {
            node,
            boot: 1,
            name: format!("node{}", node.0),
            slots: self.slots,
            numerics: CLASS,
            room: 1 << 50,
            held: known.blobs.iter().map(|(blob, stamp)| (*blob, *stamp)).collect(),
            draining: false,
            told: running.map(|(study, attempt)| (*study, Event::UnitRunning(*attempt))).collect(),
            capacity: None,
            device: None,
        })
    }
}

/// Every node with the data that is placed on it.
fn disks(creation: &Creation, rooms: &[Room], placement: &Placement) -> BTreeMap<NodeId, Node> {
    let Manifest { partitions, validation, .. } = &creation.manifest;
    let mut held: BTreeMap<NodeId, BTreeSet<Digest>> =
        rooms.iter().map(|room| (room.node, [validation.digest].into())).collect();
    for (blob, holders) in partitions.iter().zip(placement) {
        for node in holders {
            held.entry(*node).or_default().insert(blob.digest);
        }
    }
    let node = |blobs: BTreeSet<Digest>| Node {
        blobs: blobs.into_iter().map(|blob| (blob, Stamp(0))).collect(),
        running: BTreeMap::new(),
    };
    held.into_iter().map(|(id, blobs)| (id, node(blobs))).collect()
}

/// A study of one epoch with random search over three parameters.
fn creation(case: &Case) -> Creation {
    let blob = |name: String| Blob { digest: Digest::of(name.as_bytes()), rows: 10, bytes: 1 };
    let float = || Domain::Float { low: 1e-4, high: 1.0, scale: Scale::Log, points: None };
    let names = ["rate", "decay", "dropout"];
    let space = names.into_iter().map(|name| (name.to_owned(), float())).collect();
    let mut spec = Spec::new("scale", space, case.trials, 1);
    spec.search.concurrency = case.under_way;
    let manifest = Manifest {
        partitions: (0..case.partitions).map(|at| blob(format!("partition {at}"))).collect(),
        validation: blob("validation".to_owned()),
        test: None,
        problem: String::new(),
        code: None,
        shards: None,
    };
    Creation {
        spec,
        manifest,
        document: String::new(),
        fingerprint: Digest::of(b"scale"),
        stated: None,
    }
}
