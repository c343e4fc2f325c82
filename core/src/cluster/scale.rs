//! A benchmark of the coordinator: a large, fault-free cluster in virtual time. Nodes compute
//! nothing, but send the same events at the same rate as real ones.
//!
//! Core reads no clock. The benchmark calls [`World::next_event`], [`World::decide`] and
//! [`World::carry_out`] in turn, and times only `decide`, which is the leader's cost.

use super::coordinator::{ClusterCommand, ClusterEvent, Coordinator, Ticket};
use super::message::NodeReport;
use super::placement::{NodeCapacity, Placement, place};
use super::record::{ClusterRecord, DEFAULT_PRIORITY, StudyId};
use crate::engine::{Event, Start, UnitAttempt};
use crate::ids::{Digest, NodeId, SlotId, Stamp, Term, Timestamp};
use crate::record::{Blob, Creation, Manifest, Record};
use crate::space::{Domain, Scale};
use crate::spec::Spec;
use crate::unit::{Metrics, UnitOutput, UnitStep};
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
const HEARTBEAT_MILLIS: u64 = 1_000;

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
enum ScheduledEvent {
    /// Deliver an event to the coordinator.
    Deliver(ClusterEvent),
    /// A unit finishes.
    Computed(StudyId, UnitAttempt),
    /// All appended records become durable.
    Committed,
    /// A node reports its running units.
    Heartbeat(NodeId),
}

/// A node's disk and what its slots run.
#[derive(Default)]
struct Node {
    blobs: BTreeMap<Digest, Stamp>,
    running: BTreeMap<SlotId, (StudyId, UnitAttempt)>,
}

/// The cluster and its coordinator.
pub struct World {
    coordinator: Coordinator,
    now: Timestamp,
    event_queue: BTreeMap<(Timestamp, u64), ScheduledEvent>,
    sequence: u64,
    nodes: BTreeMap<NodeId, Node>,
    slots: u32,
    stamps: u64,
    /// Events that are ready for the coordinator.
    inbox: VecDeque<ClusterEvent>,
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
        let capacity =
            |node| NodeCapacity { node: NodeId(node), slots: case.slots, bytes: 1 << 50 };
        let capacities: Vec<NodeCapacity> = (1..=u64::from(case.nodes)).map(capacity).collect();
        let sizes = vec![1; case.partitions as usize];
        let placement = place(&sizes, &capacities, case.replicas);
        let catalog = super::Catalog::default();
        let mut world = Self {
            coordinator: Coordinator::new(&catalog, Term(1), CLASS, case.replicas, Timestamp(0)),
            now: Timestamp(0),
            event_queue: BTreeMap::new(),
            sequence: 0,
            nodes: disks(&creation, &capacities, &placement),
            slots: case.slots,
            stamps: 0,
            inbox: VecDeque::new(),
            commands: Vec::new(),
            pending: None,
            copy_millis: COPY_MILLIS,
            units: 0,
            ended: false,
        };
        for node in capacities.iter().map(|capacity| capacity.node) {
            world.inbox.push_back(world.report(node));
            // Stagger the heartbeats.
            world.schedule(node.0 % HEARTBEAT_MILLIS, ScheduledEvent::Heartbeat(node));
        }
        let creation = Box::new(creation);
        let priority = DEFAULT_PRIORITY;
        world.inbox.push_back(ClusterEvent::Created { creation, placement, priority });
        world
    }

    /// Sets the time it takes to copy a checkpoint between nodes.
    pub fn with_copy_millis(self, copy_millis: u64) -> Self {
        Self { copy_millis, ..self }
    }

    /// The coordinator's next event; `None` when the study has ended.
    pub fn next_event(&mut self) -> Option<ClusterEvent> {
        while self.inbox.is_empty() && !self.ended {
            let next = self.event_queue.first_key_value().map(|((at, _), _)| *at);
            if let Some(at) = self.coordinator.wake_at().filter(|at| Some(*at) <= next) {
                self.now = self.now.max(at);
                return Some(ClusterEvent::Ticked);
            }
            let ((now, _), event) = self.event_queue.pop_first()?;
            self.now = now;
            self.fire(event);
        }
        self.inbox.pop_front().filter(|_| !self.ended)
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
                    self.schedule(self.copy_millis, ScheduledEvent::Deliver(arrived));
                }
                ClusterCommand::Stop { .. }
                | ClusterCommand::Shorten { .. }
                | ClusterCommand::Suspend { .. }
                | ClusterCommand::EndSuspended { .. }
                | ClusterCommand::Download { .. } => {}
                ClusterCommand::Ask { node } => {
                    let report = self.report(node);
                    self.schedule(1, ScheduledEvent::Deliver(report));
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
    pub fn now(&self) -> Timestamp {
        self.now
    }

    fn schedule(&mut self, delay: u64, event: ScheduledEvent) {
        self.sequence += 1;
        self.event_queue.insert((Timestamp(self.now.0 + delay), self.sequence), event);
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).expect("the coordinator only names existing nodes")
    }

    fn fire(&mut self, scheduled: ScheduledEvent) {
        match scheduled {
            ScheduledEvent::Deliver(event) => self.inbox.push_back(event),
            ScheduledEvent::Computed(study, attempt) => self.computed(study, attempt),
            ScheduledEvent::Committed => {
                self.inbox.extend(self.pending.take().map(ClusterEvent::Durable));
            }
            ScheduledEvent::Heartbeat(node) => {
                let running = self.nodes[&node].running.values();
                let running = running.map(|(study, attempt)| ClusterEvent::Study {
                    study: *study,
                    event: Event::UnitRunning(*attempt),
                });
                self.inbox.extend(running);
                self.schedule(HEARTBEAT_MILLIS, ScheduledEvent::Heartbeat(node));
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
            self.schedule(COMMIT_MILLIS, ScheduledEvent::Committed);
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
            self.schedule(delay, ScheduledEvent::Deliver(arrived));
        }
        self.node(slot.node).running.insert(slot, (study, attempt));
        let base_millis = match attempt.unit.step {
            UnitStep::Train(_) => UNIT_MILLIS,
            UnitStep::Validate => VALIDATION_MILLIS,
        };
        let jitter = attempt.fence.attempt * 7919 % 61;
        delay += base_millis * (970 + jitter) / 1_000;
        self.schedule(delay, ScheduledEvent::Computed(study, attempt));
    }

    fn computed(&mut self, study: StudyId, attempt: UnitAttempt) {
        let node = attempt.slot.node;
        let unit = attempt.unit;
        self.node(node).running.remove(&attempt.slot);
        let made = || Digest::of(format!("{unit} {:?}", attempt.input).as_bytes());
        let (state, millis) = match (unit.step, attempt.input) {
            (UnitStep::Validate, Some(state)) => (state, VALIDATION_MILLIS),
            _ => (made(), UNIT_MILLIS),
        };
        let loss = 1.0 / f64::from(unit.epoch.0) + f64::from(state.0[0]) / 256.0;
        let metrics = Metrics::from([("loss".to_owned(), loss), ("rows".to_owned(), 10.0)]);
        let output = UnitOutput { state, bytes: 1, metrics, millis, program: None };
        let arrived = self.store(node, state);
        self.inbox.push_back(arrived);
        let event = Event::UnitFinished(attempt, output);
        self.inbox.push_back(ClusterEvent::Study { study, event });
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
        ClusterEvent::NodeReported(NodeReport {
            node,
            incarnation_number: 1,
            name: format!("node{}", node.0),
            slots: self.slots,
            numerics: CLASS,
            free_bytes: 1 << 50,
            held: known.blobs.iter().map(|(blob, stamp)| (*blob, *stamp)).collect(),
            draining: false,
            told: running.map(|(study, attempt)| (*study, Event::UnitRunning(*attempt))).collect(),
            capacity: None,
            device: None,
            elapsed: None,
            labels: None,
        })
    }
}

/// Every node with the data that is placed on it.
fn disks(
    creation: &Creation,
    capacities: &[NodeCapacity],
    placement: &Placement,
) -> BTreeMap<NodeId, Node> {
    let Manifest { partitions, validation, .. } = &creation.manifest;
    let mut held: BTreeMap<NodeId, BTreeSet<Digest>> =
        capacities.iter().map(|capacity| (capacity.node, [validation.digest].into())).collect();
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
        partitions: (0..case.partitions).map(|index| blob(format!("partition {index}"))).collect(),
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
        revision: None,
    }
}
