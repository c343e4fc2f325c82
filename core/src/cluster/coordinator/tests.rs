//! Tests the coordinator against fake nodes that finish units instantly or die.

mod causes;
mod classes;
mod event_log;
mod regressions;
mod removal;
mod replication;
mod shards;
mod wake;

use super::*;
use crate::cluster::message::NodeReport;
use crate::cluster::record::DEFAULT_PRIORITY;
use crate::ids::Stamp;
use crate::simulation::unit_output;
use crate::study::Phase;
use crate::testing::creation;
use std::collections::BTreeMap;

/// A node's disk and its assigned units.
#[derive(Default)]
struct FakeNode {
    incarnation: u64,
    alive: bool,
    /// Copies to it fail.
    is_full: bool,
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
            boot: node.incarnation,
            name: format!("node{}", id.0),
            slots: 1,
            numerics: node.class.unwrap_or(CLASS),
            room: free_bytes,
            held: node.blobs.iter().map(|blob| (*blob, Stamp(0))).collect(),
            draining: false,
            told: Vec::new(),
            capacity: None,
            device: None,
        };
        self.send(ClusterEvent::NodeReported(report));
    }

    fn kill(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        node.alive = false;
        let incarnation = node.incarnation;
        self.send(ClusterEvent::NodeLeft { node: id, boot: incarnation });
    }

    /// Submits a study after uploading each data blob to its first holder.
    fn submit(&mut self, name: &str, trials: u32, partitions: u32, priority: u32) -> StudyId {
        let mut creation = creation(trials, 2, partitions);
        creation.spec.name = name.to_owned();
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
                    } else if self.nodes[&node].alive {
                        self.copies += 1;
                        self.nodes.get_mut(&node).unwrap().blobs.insert(blob);
                        let arrived = self.arrival(node, blob);
                        self.coordinator.handle(Timestamp(self.now), arrived);
                    }
                }
                ClusterCommand::Download { node, blob, .. } => self.downloads.push((node, blob)),
                ClusterCommand::Ask { .. } | ClusterCommand::Stop { .. } => {}
                ClusterCommand::Release { node, blob, .. } => {
                    self.nodes.get_mut(&node).unwrap().blobs.remove(&blob);
                }
            }
        }
        assert_eq!(self.coordinator.violation(), None);
    }

    /// Lets one node finish one unit. If all are idle, advances time and returns false.
    fn step(&mut self) -> bool {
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
        let output = unit_output(start.attempt.unit, start.attempt.input);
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

#[test]
fn checkpoints_do_not_depend_on_the_node_count() {
    let alone = baseline_checkpoints(6, 4);
    for nodes in 2..=5 {
        let mut cluster = TestCluster::new(nodes);
        let study = cluster.submit("study", 6, 4, DEFAULT_PRIORITY);
        cluster.finish();
        assert_eq!(cluster.last_checkpoints(study), alone, "{nodes} nodes");
        let busy =
            (1..=nodes.min(4)).filter(|id| cluster.units.contains_key(&(study, NodeId(*id))));
        assert_eq!(busy.count() as u64, nodes.min(4), "{:?}", cluster.units);
    }
}

#[test]
fn killed_nodes_change_no_checkpoint_and_cost_only_units_in_flight() {
    let alone = baseline_checkpoints(8, 6);
    for seed in 0..40 {
        let mut cluster = TestCluster::new(4);
        cluster.rng_state = seed * 977 + 5;
        let study = cluster.submit("study", 8, 6, DEFAULT_PRIORITY);
        let mut down: Option<NodeId> = None;
        for step in 0..200 {
            if cluster.ended() {
                break;
            }
            cluster.step();
            if step % 12 == 11 {
                match down.take() {
                    Some(node) => cluster.join(node),
                    None => {
                        let node = NodeId(cluster.draw(4) as u64 + 1);
                        cluster.kill(node);
                        down = Some(node);
                    }
                }
            }
        }
        cluster.finish();
        assert_eq!(cluster.last_checkpoints(study), alone, "seed {seed}");
        let listed = cluster.catalog.study(study).unwrap();
        let needed = 8 * 2 * 7;
        assert!(listed.study.commits < needed + 40, "{} of {needed}", listed.study.commits);
    }
}

#[test]
fn latest_checkpoint_of_every_trial_has_two_replicas() {
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 6, 6, DEFAULT_PRIORITY);
    for _ in 0..60 {
        cluster.step();
        for to_copy in cluster.coordinator.studies.get(study).unwrap().states_to_copy() {
            let holders = cluster.coordinator.holders(&to_copy.state);
            assert!(holders.len() >= 2, "{to_copy:?} on {holders:?}");
        }
    }
}

#[test]
fn new_leader_resumes_from_the_catalog_and_node_reports() {
    let alone = baseline_checkpoints(5, 4);
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 5, 4, DEFAULT_PRIORITY);
    for term in 2..8 {
        for _ in 0..7 {
            cluster.step();
        }
        let now = Timestamp(cluster.now);
        cluster.coordinator = Coordinator::new(&cluster.catalog, Term(term), CLASS, 2, now);
        cluster.apply_commands();
        for id in 1..=3 {
            cluster.join(NodeId(id));
        }
    }
    cluster.finish();
    assert_eq!(cluster.last_checkpoints(study), alone);
}

#[test]
fn studies_share_the_slots_by_priority_and_leave_none_idle() {
    let mut cluster = TestCluster::new(4);
    let low = cluster.submit("low", 40, 4, 10);
    let high = cluster.submit("high", 40, 4, 30);
    for _ in 0..30 {
        cluster.step();
    }
    cluster.units.clear();
    for _ in 0..200 {
        cluster.step();
        let running = cluster.coordinator.running().count();
        assert!(running >= 3, "{running} of 4 slots run");
    }
    let units =
        |study| cluster.units.iter().filter(|((id, _), _)| *id == study).map(|(_, n)| n).sum();
    let low: u32 = units(low);
    let high: u32 = units(high);
    assert!((2.0..4.5).contains(&(f64::from(high) / f64::from(low))), "{high} to {low}");
}

#[test]
fn lost_replicas_are_repaired_and_a_new_node_gets_work() {
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 30, 6, DEFAULT_PRIORITY);
    cluster.step();
    cluster.kill(NodeId(2));
    cluster.now += REPLACE_MILLIS + 1;
    for _ in 0..3 {
        cluster.now += 1_000;
        cluster.send(ClusterEvent::Ticked);
    }
    let placement = &cluster.catalog.study(study).unwrap().placement;
    assert!(placement.iter().all(|holders| holders.len() == 2 && !holders.contains(&NodeId(2))));
    cluster.join(NodeId(9));
    for _ in 0..60 {
        cluster.step();
        cluster.send(ClusterEvent::Ticked);
    }
    assert!(cluster.units.get(&(study, NodeId(9))).is_some_and(|units| *units > 5));
    cluster.finish();
}

#[test]
fn new_node_gets_its_share_of_work_despite_locality() {
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 10, 8, DEFAULT_PRIORITY);
    for _ in 0..20 {
        cluster.step();
    }
    cluster.join(NodeId(4));
    cluster.send(ClusterEvent::Ticked);
    let before = cluster.units.clone();
    for _ in 0..100 {
        cluster.step();
        cluster.send(ClusterEvent::Ticked);
    }
    let done = |node| {
        let key = (study, NodeId(node));
        cluster.units.get(&key).unwrap_or(&0) - before.get(&key).unwrap_or(&0)
    };
    assert!(done(4) >= 15, "{:?}", [1, 2, 3, 4].map(done));
}

#[test]
fn repeated_reviews_never_exceed_a_nodes_free_space() {
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 10, 8, DEFAULT_PRIORITY);
    // Blobs have 100 bytes each. It gets the validation rows, and four partitions are its share.
    cluster.join_with_free_bytes(NodeId(4), 450);
    for _ in 0..10 {
        cluster.now += 250;
        cluster.send(ClusterEvent::Ticked);
    }
    let placement = &cluster.catalog.study(study).unwrap().placement;
    assert_eq!(placement.iter().filter(|holders| holders.contains(&NodeId(4))).count(), 3);
}

#[test]
fn draining_node_may_leave_once_its_blobs_are_replicated() {
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 10, 6, DEFAULT_PRIORITY);
    for _ in 0..10 {
        cluster.step();
    }
    cluster.send(ClusterEvent::NodeDraining(NodeId(2)));
    assert!(!cluster.coordinator.is_drained(NodeId(2)), "a unit is running");
    for _ in 0..40 {
        cluster.step();
        cluster.send(ClusterEvent::Ticked);
    }
    assert!(cluster.coordinator.is_drained(NodeId(2)));
    cluster.kill(NodeId(2));
    let commits = cluster.catalog.study(study).unwrap().study.commits;
    cluster.finish();
    let listed = cluster.catalog.study(study).unwrap();
    assert_eq!(listed.study.commits, 10 * 2 * 7, "nothing was done twice; {commits} before");
}

#[test]
fn unneeded_blobs_are_garbage_collected() {
    let mut cluster = TestCluster::new(3);
    cluster.submit("study", 6, 4, DEFAULT_PRIORITY);
    cluster.submit("twin", 6, 4, DEFAULT_PRIORITY);
    for step in 0..60 {
        cluster.step();
        if step == 30 {
            cluster.kill(NodeId(3));
            cluster.join(NodeId(3));
        }
    }
    cluster.finish();
    for _ in 0..40 {
        cluster.now += 5_000;
        cluster.send(ClusterEvent::Ticked);
    }
    let needed: BTreeSet<Digest> = cluster
        .coordinator
        .studies
        .all()
        .flat_map(|(_, study)| study.needed_checkpoints())
        .collect();
    for (id, node) in &cluster.nodes {
        let is_garbage = |blob: &&Digest| !cluster.coordinator.is_needed(blob);
        assert_eq!(node.blobs.iter().find(is_garbage), None, "{id}");
    }
    assert!(needed.iter().all(|state| cluster.coordinator.holders(state).len() >= 2));
}

#[test]
fn cancelled_study_ends_after_its_running_units() {
    let mut cluster = TestCluster::new(2);
    let study = cluster.submit("study", 10, 4, DEFAULT_PRIORITY);
    for _ in 0..5 {
        cluster.step();
    }
    cluster.send(ClusterEvent::Study { study, event: Event::CancelRequested });
    while cluster.step() {}
    assert!(cluster.ended());
    let trials = &cluster.catalog.study(study).unwrap().study.trials;
    assert!(trials.iter().all(|trial| trial.end == Some(crate::record::TrialEnd::Cancelled)));
}

#[test]
fn a_node_of_another_numerics_class_runs_nothing() {
    let mut cluster = TestCluster::new(2);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    let report = NodeReport {
        node: NodeId(5),
        boot: 1,
        name: "other".to_owned(),
        slots: 4,
        numerics: Digest([8; 32]),
        room: 1 << 30,
        held: Vec::new(),
        draining: false,
        told: Vec::new(),
        capacity: None,
        device: None,
    };
    cluster
        .nodes
        .insert(NodeId(5), FakeNode { incarnation: 1, alive: true, ..FakeNode::default() });
    cluster.send(ClusterEvent::NodeReported(report));
    cluster.finish();
    assert!(!cluster.units.contains_key(&(study, NodeId(5))));
}

#[test]
fn desired_state_survives_a_leader_change() {
    for (event, phase) in [
        (Event::PauseRequested, Phase::Paused(crate::record::Pause::Requested)),
        (Event::CancelRequested, Phase::Ended(crate::record::Conclusion::Cancelled)),
    ] {
        let mut cluster = TestCluster::new(3);
        let study = cluster.submit("study", 10, 4, DEFAULT_PRIORITY);
        for _ in 0..5 {
            cluster.step();
        }
        cluster.send(ClusterEvent::Study { study, event });
        let now = Timestamp(cluster.now);
        cluster.coordinator = Coordinator::new(&cluster.catalog, Term(2), CLASS, 2, now);
        cluster.apply_commands();
        for id in 1..=3 {
            cluster.join(NodeId(id));
        }
        for _ in 0..40 {
            cluster.step();
        }
        assert_eq!(cluster.catalog.study(study).unwrap().study.phase, phase);
    }
}

#[test]
fn paused_study_continues_after_resume() {
    let mut cluster = TestCluster::new(2);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    cluster.send(ClusterEvent::Study { study, event: Event::PauseRequested });
    while cluster.step() {}
    assert!(!cluster.ended());
    cluster.send(ClusterEvent::Study { study, event: Event::ResumeRequested });
    cluster.finish();
    assert_eq!(cluster.last_checkpoints(study), baseline_checkpoints(4, 4));
}
