//! Tests removing and reopening studies, and uploading lost data again.

use super::*;

/// Advances time until unused blobs have been garbage collected.
fn sweep(cluster: &mut TestCluster) {
    for _ in 0..40 {
        cluster.now += 5_000;
        cluster.send(ClusterEvent::Ticked);
    }
}

#[test]
fn a_removed_study_leaves_no_blob_and_frees_its_name() {
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    cluster.finish();
    cluster.send(ClusterEvent::Removed(study));
    assert!(cluster.coordinator.is_removed(study));
    assert_eq!(cluster.coordinator.study_by_name("study"), None);
    assert!(cluster.catalog.study_by_name("study").is_none());
    for (id, node) in &cluster.nodes {
        assert_eq!(node.blobs, BTreeSet::new(), "{id}");
    }
    let again = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    assert_ne!(again, study);
    cluster.finish();
    assert_eq!(cluster.last_checkpoints(again), baseline_checkpoints(4, 4));
}

#[test]
fn running_study_is_not_removed() {
    let mut cluster = TestCluster::new(2);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    cluster.step();
    cluster.send(ClusterEvent::Removed(study));
    assert!(!cluster.coordinator.is_removed(study));
    cluster.finish();
    assert_eq!(cluster.last_checkpoints(study), baseline_checkpoints(4, 4));
}

#[test]
fn removal_survives_a_leader_change_and_spares_shared_data() {
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    cluster.finish();
    // The same data under another name.
    let twin = cluster.submit("twin", 4, 4, DEFAULT_PRIORITY);
    cluster.send(ClusterEvent::Removed(study));
    cluster.coordinator =
        Coordinator::new(&cluster.catalog, Term(2), CLASS, 2, Timestamp(cluster.now));
    cluster.apply_commands();
    for id in 1..=3 {
        cluster.join(NodeId(id));
    }
    assert!(cluster.coordinator.is_removed(study));
    cluster.finish();
    assert_eq!(cluster.last_checkpoints(twin), baseline_checkpoints(4, 4));
    sweep(&mut cluster);
    let twin = cluster.coordinator.studies.get(twin).unwrap();
    let held = |blob: &Digest| cluster.coordinator.holders(blob).len();
    assert!(twin.data().all(|blob| held(blob) >= 2));
}

#[test]
fn study_resumes_when_permanently_lost_data_is_uploaded_again() {
    let mut cluster = TestCluster::new(3);
    cluster.coordinator = Coordinator::new(&Catalog::default(), Term(2), CLASS, 1, Timestamp(0));
    for id in 1..=3 {
        cluster.join(NodeId(id));
    }
    let study = cluster.submit("study", 4, 6, DEFAULT_PRIORITY);
    cluster.step();
    // The only holder of its partitions dies, and its disk with it.
    cluster.kill(NodeId(2));
    cluster.nodes.remove(&NodeId(2));
    for _ in 0..60 {
        cluster.step();
    }
    assert!(!cluster.ended());
    let manifest = cluster.catalog.study(study).unwrap().study.creation.manifest.clone();
    let lost: Vec<Digest> = manifest.partitions.iter().map(|blob| blob.digest).collect();
    let lost = lost.into_iter().filter(|blob| cluster.coordinator.holders(blob).is_empty());
    let lost: Vec<Digest> = lost.collect();
    assert!(!lost.is_empty());
    for blob in lost {
        cluster.nodes.get_mut(&NodeId(3)).unwrap().blobs.insert(blob);
        cluster.send_arrival(NodeId(3), blob);
    }
    cluster.finish();
    assert_eq!(cluster.last_checkpoints(study), baseline_checkpoints(4, 6));
}

#[test]
fn no_blob_is_released_before_the_removal_is_durable() {
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    cluster.finish();
    cluster.coordinator.handle(Timestamp(cluster.now), ClusterEvent::Removed(study));
    let mut batch = None;
    while let Some(command) = cluster.coordinator.poll() {
        match command {
            ClusterCommand::Append { ticket, .. } => batch = Some(ticket),
            other => panic!("{other:?} before the removal is durable"),
        }
    }
    let durable = ClusterEvent::Durable(batch.expect("the removal is recorded"));
    cluster.coordinator.handle(Timestamp(cluster.now), durable);
    let released = std::iter::from_fn(|| cluster.coordinator.poll())
        .filter(|command| matches!(command, ClusterCommand::Release { .. }));
    assert!(released.count() >= 5, "four partitions and the validation rows, on each holder");
}

#[test]
fn ended_study_resumes_when_its_budget_is_raised() {
    let mut cluster = TestCluster::new(3);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    cluster.finish();
    let mut budget = cluster.catalog.study(study).unwrap().study.creation.spec.budget;
    budget.trials = Some(6);
    cluster.send(ClusterEvent::Study { study, event: Event::BudgetRequested(budget) });
    assert!(!cluster.ended());
    cluster.finish();
    assert_eq!(cluster.last_checkpoints(study), baseline_checkpoints(6, 4));
}

#[test]
fn cancelling_a_paused_study_releases_its_checkpoints() {
    let mut cluster = TestCluster::new(2);
    let study = cluster.submit("study", 4, 4, DEFAULT_PRIORITY);
    for _ in 0..8 {
        cluster.step();
    }
    cluster.send(ClusterEvent::Study { study, event: Event::PauseRequested });
    while cluster.step() {}
    let needed = |cluster: &TestCluster| cluster.catalog.study(study).unwrap().study.blobs();
    let before = needed(&cluster);
    cluster.send(ClusterEvent::Study { study, event: Event::CancelRequested });
    assert!(cluster.ended() && needed(&cluster).len() < before.len());
    assert!(cluster.nodes.values().all(|node| node.blobs.is_subset(&needed(&cluster))));
}

/// Handles an event without making anything durable. Returns the new batches and the released blobs.
fn send_without_journal(
    cluster: &mut TestCluster,
    event: ClusterEvent,
) -> (Vec<Ticket>, BTreeSet<Digest>) {
    cluster.coordinator.handle(Timestamp(cluster.now), event);
    let (mut tickets, mut released) = (Vec::new(), BTreeSet::new());
    while let Some(command) = cluster.coordinator.poll() {
        match command {
            ClusterCommand::Append { ticket, .. } => tickets.push(ticket),
            ClusterCommand::Release { blob, .. } => _ = released.insert(blob),
            _ => {}
        }
    }
    (tickets, released)
}

#[test]
fn shared_blobs_stay_until_the_removal_of_both_studies_is_durable() {
    let mut cluster = TestCluster::new(2);
    let studies = ["study", "twin"].map(|name| cluster.submit(name, 2, 2, DEFAULT_PRIORITY));
    cluster.finish();
    let blobs = cluster.coordinator.studies.get(studies[1]).unwrap().blobs();
    let [first, second] =
        studies.map(|id| send_without_journal(&mut cluster, ClusterEvent::Removed(id)).0[0]);
    let (_, released) = send_without_journal(&mut cluster, ClusterEvent::Durable(first));
    assert_eq!(&released & &blobs, BTreeSet::new());
    let (_, released) = send_without_journal(&mut cluster, ClusterEvent::Durable(second));
    assert_eq!(released, blobs);
}

#[test]
fn a_checkpoint_is_needed_until_the_rollback_that_abandons_it_is_durable() {
    let mut cluster = TestCluster::new(2);
    let study = cluster.submit("study", 1, 4, DEFAULT_PRIORITY);
    cluster.nodes.values_mut().for_each(|node| node.is_far = true);
    while cluster.last_checkpoints(study) == [None] {
        cluster.step();
    }
    let state = cluster.last_checkpoints(study)[0].unwrap();
    let [node] = cluster.coordinator.holders(&state)[..] else { panic!("it has a replica") };
    let event = ClusterEvent::NodeLeft { node, incarnation_number: 1 };
    let (tickets, _) = send_without_journal(&mut cluster, event);
    assert!(!cluster.coordinator.studies.need(&state), "the trial has rolled back");
    assert!(cluster.coordinator.is_needed(&state));
    send_without_journal(&mut cluster, ClusterEvent::Durable(*tickets.last().unwrap()));
    assert!(!cluster.coordinator.is_needed(&state));
}
