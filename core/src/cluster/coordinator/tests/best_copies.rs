//! Tests that the best model has its copies before its trial and its study end.

use super::*;

/// Two nodes on which the only trial has run its last unit. Returns the one with its last checkpoint.
fn with_slow_last_copy() -> (TestCluster, StudyId, NodeId) {
    let mut cluster = TestCluster::new(2);
    let id = cluster.submit("study", 1, 1, DEFAULT_PRIORITY);
    let improve = |start: &Start, output: &mut crate::unit::UnitOutput| {
        output.metrics.insert("loss".to_owned(), 1.0 / f64::from(start.attempt.unit.epoch.0));
    };
    while cluster.catalog.study(id).unwrap().study.best().is_none() {
        cluster.step_with(improve);
    }
    cluster.nodes.values_mut().for_each(|node| node.is_far = true);
    while cluster.step_with(improve) {}
    let trial = &cluster.catalog.study(id).unwrap().study.trials[0];
    assert_eq!((trial.epoch.0, &trial.end), (2, &None));
    let [holder] = cluster.coordinator.holders(&trial.newest().unwrap().state)[..] else {
        panic!()
    };
    (cluster, id, holder)
}

#[test]
fn the_study_ends_when_the_second_copy_arrives() {
    let (mut cluster, id, holder) = with_slow_last_copy();
    let last = cluster.last_checkpoints(id)[0].unwrap();
    cluster.send_arrival(NodeId(3 - holder.0), last);
    assert!(cluster.ended());
    assert_eq!(cluster.catalog.study(id).unwrap().study.stored_best(), Some(last));
}

#[test]
fn a_best_model_that_is_lost_before_its_copy_is_trained_again_from_the_epoch_before() {
    let (mut cluster, id, holder) = with_slow_last_copy();
    let other = NodeId(3 - holder.0);
    cluster.units.clear();
    cluster.kill(holder);
    cluster.finish();
    assert_eq!(cluster.last_checkpoints(id), baseline_checkpoints(1, 1));
    assert_eq!(cluster.coordinator.holders(&cluster.last_checkpoints(id)[0].unwrap()), [other]);
    assert_eq!(cluster.units[&(id, other)], 2, "one epoch and its validation");
}

#[test]
fn a_copy_that_fails_everywhere_does_not_keep_the_study_from_ending() {
    let (mut cluster, id, holder) = with_slow_last_copy();
    let (node, blob) = (NodeId(3 - holder.0), cluster.last_checkpoints(id)[0].unwrap());
    cluster.send(ClusterEvent::Missed { node, blob, why: String::new() });
    assert!(cluster.ended());
}

#[test]
fn a_reached_target_ends_the_study_only_with_the_copy() {
    let mut cluster = TestCluster::new(2);
    let mut creation = creation(1, 5, 1);
    creation.spec.budget.target = Some(2.0);
    let id = cluster.create(creation, DEFAULT_PRIORITY);
    cluster.nodes.values_mut().for_each(|node| node.is_far = true);
    while cluster.step() {}
    assert!(!cluster.ended());
    let best = cluster.catalog.study(id).unwrap().study.stored_best().unwrap();
    cluster.send_arrival(NodeId(3 - cluster.coordinator.holders(&best)[0].0), best);
    assert!(cluster.ended());
}
