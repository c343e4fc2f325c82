//! Tests of sharing slots, failover, draining and garbage collection.

use super::*;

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
        incarnation_number: 1,
        name: "other".to_owned(),
        slots: 4,
        numerics: Digest([8; 32]),
        free_bytes: 1 << 30,
        held: Vec::new(),
        draining: false,
        told: Vec::new(),
        capacity: None,
        device: None,
        elapsed: None,
        labels: None,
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
