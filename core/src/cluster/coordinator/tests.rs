//! Tests the coordinator against fake nodes that finish units instantly or die.

mod best_copies;
mod causes;
mod classes;
mod drain;
mod event_log;
mod inventory;
mod regressions;
mod removal;
mod replication;
mod restores;
mod scheduling;
mod shards;
mod wake;

use super::*;
use crate::cluster::message::NodeReport;
use crate::cluster::record::DEFAULT_PRIORITY;
use crate::engine::Start;
use crate::ids::Stamp;
use crate::simulation::unit_output;
use crate::study::Phase;
use crate::testing::creation;
use crate::unit::Failure;
use std::collections::BTreeMap;
use std::collections::BTreeSet;

/// A node's disk and its assigned units.
#[derive(Default)]
struct FakeNode {
    incarnation: u64,
    alive: bool,
    /// Copies to it fail.
    is_full: bool,
    /// Copies to it do not end.
    is_far: bool,
    class: Option<Digest>,
    blobs: BTreeSet<Digest>,
    assigned: Vec<(StudyId, crate::engine::Start)>,
}

struct TestCluster {
    coordinator: Coordinator,
    catalog: Catalog,
    now: u64,
    nodes: BTreeMap<NodeId, FakeNode>,
    rng_state: u64,
    copies: u64,
    /// Download commands that the test has not responded to yet.
    downloads: Vec<(NodeId, Digest)>,
    /// The last stamp issued for a blob arrival.
    stamps: u64,
    units: BTreeMap<(StudyId, NodeId), u32>,
}

const CLASS: Digest = Digest([7; 32]);

impl TestCluster {
    fn new(nodes: u64) -> Self {
        let coordinator = Coordinator::new(&Catalog::default(), Term(1), CLASS, 2, Timestamp(0));
        let mut cluster = Self {
            coordinator,
            catalog: Catalog::default(),
            now: 0,
            nodes: BTreeMap::new(),
            rng_state: 1,
            copies: 0,
            downloads: Vec::new(),
            stamps: 0,
            units: BTreeMap::new(),
        };
        for id in 1..=nodes {
            cluster.join(NodeId(id));
        }
        cluster
    }

    fn draw(&mut self, below: usize) -> usize {
        self.rng_state =
            self.rng_state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (self.rng_state >> 33) as usize % below.max(1)
    }

    fn send(&mut self, event: ClusterEvent) {
        self.coordinator.handle(Timestamp(self.now), event);
        self.apply_commands();
    }

    /// The event for a blob's arrival on a node, with a fresh stamp.
    fn arrival(&mut self, node: NodeId, blob: Digest) -> ClusterEvent {
        self.stamps += 1;
        ClusterEvent::Arrived { node, blob, stamp: Stamp(self.stamps) }
    }

    fn send_arrival(&mut self, node: NodeId, blob: Digest) {
        let event = self.arrival(node, blob);
        self.send(event);
    }

    fn join(&mut self, id: NodeId) {
        self.join_with_free_bytes(id, 1 << 30);
    }

    fn join_with_free_bytes(&mut self, id: NodeId, free_bytes: u64) {
        let node = self.nodes.entry(id).or_default();
        node.incarnation += 1;
        node.alive = true;
        node.assigned.clear();
        let report = NodeReport {
            node: id,
            incarnation_number: node.incarnation,
            name: format!("node{}", id.0),
            slots: 1,
            numerics: node.class.unwrap_or(CLASS),
            free_bytes,
            held: node.blobs.iter().map(|blob| (*blob, Stamp(0))).collect(),
            draining: false,
            told: Vec::new(),
            capacity: None,
            device: None,
            elapsed: None,
            labels: None,
        };
        self.send(ClusterEvent::NodeReported(report));
    }

    fn kill(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        node.alive = false;
        let incarnation = node.incarnation;
        self.send(ClusterEvent::NodeLeft { node: id, incarnation_number: incarnation });
    }

    /// Submits a study after uploading each data blob to its first holder.
    fn submit(&mut self, name: &str, trials: u32, partitions: u32, priority: u32) -> StudyId {
        let mut creation = creation(trials, 2, partitions);
        creation.spec.name = name.to_owned();
        self.create(creation, priority)
    }

    fn create(&mut self, creation: crate::record::Creation, priority: u32) -> StudyId {
        let blobs: Vec<Digest> = creation.manifest.partitions.iter().map(|b| b.digest).collect();
        let placement = self.coordinator.plan(&vec![100; blobs.len()]);
        for (blob, holders) in blobs.iter().zip(&placement) {
            self.nodes.get_mut(&holders[0]).unwrap().blobs.insert(*blob);
            self.send_arrival(holders[0], *blob);
        }
        let first = *self.nodes.keys().next().unwrap();
        let validation = creation.manifest.validation.digest;
        self.nodes.get_mut(&first).unwrap().blobs.insert(validation);
        self.send_arrival(first, validation);
        let id = self.catalog.next_study();
        self.send(ClusterEvent::Created { creation: Box::new(creation), placement, priority });
        id
    }

    fn apply_commands(&mut self) {
        while let Some(command) = self.coordinator.poll() {
            match command {
                ClusterCommand::Append { ticket, records } => {
                    for record in records {
                        let bytes = record.encode();
                        let record = ClusterRecord::decode(&bytes).unwrap();
                        self.catalog.apply(&record).unwrap();
                    }
                    self.coordinator.handle(Timestamp(self.now), ClusterEvent::Durable(ticket));
                }
                ClusterCommand::Start { study, start, sources, .. } => {
                    let node = start.attempt.slot.node;
                    if let Some(input) = start.attempt.input {
                        let has = |id: &NodeId| self.nodes[id].blobs.contains(&input);
                        assert!(sources.iter().any(has), "a listed source holds {input}");
                    }
                    let fake = self.nodes.get_mut(&node).unwrap();
                    if fake.alive {
                        let blob = start.attempt.input.filter(|input| fake.blobs.insert(*input));
                        fake.assigned.push((study, start));
                        if let Some(blob) = blob {
                            let arrived = self.arrival(node, blob);
                            self.coordinator.handle(Timestamp(self.now), arrived);
                        }
                    }
                }
                ClusterCommand::Copy { node, blob, sources, .. } => {
                    assert!(sources.iter().all(|id| self.nodes[id].blobs.contains(&blob)));
                    if self.nodes[&node].is_full {
                        let missed = ClusterEvent::Missed { node, blob, why: String::new() };
                        self.coordinator.handle(Timestamp(self.now), missed);
                    } else if self.nodes[&node].alive && !self.nodes[&node].is_far {
                        self.copies += 1;
                        self.nodes.get_mut(&node).unwrap().blobs.insert(blob);
                        let arrived = self.arrival(node, blob);
                        self.coordinator.handle(Timestamp(self.now), arrived);
                    }
                }
                ClusterCommand::Download { node, blob, .. } => self.downloads.push((node, blob)),
                ClusterCommand::Ask { .. }
                | ClusterCommand::Stop { .. }
                | ClusterCommand::Shorten { .. }
                | ClusterCommand::Suspend { .. }
                | ClusterCommand::EndSuspended { .. } => {}
                ClusterCommand::Release { node, blob, .. } => {
                    self.nodes.get_mut(&node).unwrap().blobs.remove(&blob);
                }
            }
        }
        assert_eq!(self.coordinator.violation(), None);
    }

    /// Lets one node finish one unit. If all are idle, advances time and returns false.
    fn step(&mut self) -> bool {
        self.step_with(|_, _| {})
    }

    /// Like [`Self::step`], and lets `edit` change the unit's output.
    fn step_with(&mut self, edit: impl Fn(&Start, &mut crate::unit::UnitOutput)) -> bool {
        self.now += 10;
        let busy: Vec<NodeId> = {
            let busy = self.nodes.iter().filter(|(_, node)| !node.assigned.is_empty());
            busy.map(|(id, _)| *id).collect()
        };
        if busy.is_empty() {
            self.now += 1_000;
            self.send(ClusterEvent::Ticked);
            return false;
        }
        let id = busy[self.draw(busy.len())];
        let node = self.nodes.get_mut(&id).unwrap();
        let (study, start) = node.assigned.remove(0);
        *self.units.entry((study, id)).or_default() += 1;
        let mut output = unit_output(start.attempt.unit, start.attempt.input);
        edit(&start, &mut output);
        node.blobs.insert(output.state);
        self.send_arrival(id, output.state);
        let event = Event::UnitFinished(start.attempt, output);
        self.send(ClusterEvent::Study { study, event });
        true
    }

    fn ended(&self) -> bool {
        self.catalog.studies().all(|(_, listed)| matches!(listed.study.phase, Phase::Ended(_)))
    }

    fn finish(&mut self) {
        for _ in 0..20_000 {
            if self.ended() {
                return;
            }
            self.step();
        }
        panic!("the studies do not end");
    }

    fn last_checkpoints(&self, study: StudyId) -> Vec<Option<Digest>> {
        let listed = self.catalog.study(study).unwrap();
        listed.study.trials.iter().map(|trial| trial.last_state).collect()
    }
}

/// The final checkpoints of a fault-free study on one node.
fn baseline_checkpoints(trials: u32, partitions: u32) -> Vec<Option<Digest>> {
    let mut cluster = TestCluster::new(1);
    let study = cluster.submit("alone", trials, partitions, DEFAULT_PRIORITY);
    cluster.finish();
    cluster.last_checkpoints(study)
}
