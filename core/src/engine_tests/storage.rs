//! Full disks and lost data: a study that cannot continue pauses with the cause.

use super::*;

fn full() -> Failure {
    Failure::StorageFull("0 bytes left on /data".to_owned())
}

fn paused_for_storage() -> Record {
    let cause =
        Pause::StorageFull("its checkpoint cannot be stored: 0 bytes left on /data".to_owned());
    Record::StudyPaused { cause }
}

fn paused_for(data: &str) -> Record {
    Record::StudyPaused { cause: Pause::DataLost(format!("no live node holds {data}")) }
}

#[test]
fn a_full_disk_on_the_only_node_pauses_the_study() {
    let (mut leader, attempts) = Leader::with_nodes(creation(2, 1, 1), [offer(2, [0])]);
    assert_eq!(leader.send(Event::UnitFailed(attempts[0], full())), [], "a unit is running");
    let commands = leader.finish(attempts[1], 0.5);
    let committed = commit(attempts[1], 0, output(state(1, 1, 1), 0.5));
    assert_eq!(commands, [append(4, 0, [committed, paused_for_storage()])]);
    assert_eq!(leader.persist(), [Command::Rest]);
    assert_eq!(leader.send(Event::Ticked), []);
}

#[test]
fn after_a_full_disk_a_resumed_study_tries_again() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    leader.send(Event::UnitFailed(attempts[0], full()));
    assert_eq!(leader.persist(), [Command::Rest]);
    assert_eq!(leader.send(Event::ResumeRequested), [append(4, 0, [Record::StudyResumed])]);
    let commands = leader.persist();
    assert_eq!(commands, [closing(start_fresh(slot(1, 0), train(0, 1, 0), fence(1, 2)))]);

    let records = appended(&leader.send(Event::UnitFailed(only(&commands), full())));
    assert_eq!(records, [paused_for_storage()], "still full");
}

#[test]
fn a_repeated_failure_from_an_earlier_term_does_not_close_the_node_again() {
    let (first, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    let (mut leader, _) = first.successor();
    leader.engine.set_bounds(Bounds { units_max: 0, ..Bounds::default() });
    leader.send(joined(1, 1, offer(1, [0])));
    let takes_units = |leader: &Leader| leader.engine.view().node(NodeId(1)).unwrap().takes_units();
    leader.send(Event::UnitFailed(attempts[0], full()));
    assert!(!takes_units(&leader));
    leader.send(Event::ResumeRequested);
    leader.send(Event::UnitFailed(attempts[0], full()));
    assert!(takes_units(&leader));
}

#[test]
fn a_full_disk_sends_its_units_to_other_holders_and_costs_the_trial_nothing() {
    let second = Offer { partitions: [(crate::ids::PartitionId(0), 1)].into(), ..offer(1, []) };
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0]), second]);
    let commands = leader.send(Event::UnitFailed(attempts[0], full()));
    assert_eq!(commands, [closing(start_fresh(slot(2, 0), train(0, 1, 0), fence(1, 2)))]);
    assert_eq!(leader.engine.study().trials[0].failures(), 0);
}

#[test]
fn a_node_whose_disk_was_full_is_tried_again_after_a_while() {
    let second = Offer { partitions: [(crate::ids::PartitionId(0), 1)].into(), ..offer(1, []) };
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0]), second]);
    leader.send(Event::UnitFailed(attempts[0], full()));
    let standing =
        |leader: &Leader| leader.engine.view().node(NodeId(1)).map(|node| node.standing.clone());
    leader.wait(FULL_MILLIS - 1).send(Event::Ticked);
    assert_eq!(standing(&leader), Some(crate::membership::NodeStatus::Full));
    leader.wait(1).send(Event::Ticked);
    assert_eq!(standing(&leader), Some(crate::membership::NodeStatus::Alive));
}

#[test]
fn a_full_disk_on_the_only_holder_pauses_the_study_after_a_while() {
    let nodes = [offer(1, [0]), offer(1, [])];
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), nodes);
    assert_eq!(leader.send(Event::UnitFailed(attempts[0], full())), []);
    assert_eq!(leader.wait(STALL_MILLIS_MAX - 1).send(Event::Ticked), []);
    let commands = leader.wait(1).send(Event::Ticked);
    assert_eq!(commands, [append(3, STALL_MILLIS_MAX, [paused_for_storage()])]);
}

#[test]
fn data_without_a_holder_pauses_the_study_after_a_while() {
    let nodes = [offer(1, [0]), offer(1, [1])];
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), nodes);
    leader.send(left(2, 1));
    assert_eq!(leader.complete(attempts[0], 0.5), []);
    assert_eq!(leader.wait(STALL_MILLIS_MAX - 1).send(Event::Ticked), []);
    let commands = leader.wait(1).send(Event::Ticked);
    assert_eq!(commands, [append(4, STALL_MILLIS_MAX, [paused_for("partition 1")])]);
    assert_eq!(leader.persist(), [Command::Rest]);
}

#[test]
fn a_corrupt_only_copy_pauses_the_study_after_a_while() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    let corrupt = Failure::DataUnusable("bad hash".to_owned());
    assert_eq!(leader.send(Event::UnitFailed(attempts[0], corrupt)), []);
    let records = appended(&leader.wait(STALL_MILLIS_MAX).send(Event::Ticked));
    assert_eq!(records, [paused_for("partition 0")]);
}

#[test]
fn missing_validation_rows_are_missing_data() {
    let without = Offer { validation: false, ..offer(1, [0]) };
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [without]);
    assert_eq!(leader.complete(attempts[0], 0.5), []);
    let records = appended(&leader.wait(STALL_MILLIS_MAX).send(Event::Ticked));
    assert_eq!(records, [paused_for("validation")]);
}

/// A study that is paused because partition 1 was lost with node 2.
fn without_partition_1() -> Leader {
    let nodes = [offer(1, [0]), offer(1, [1])];
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), nodes);
    leader.send(left(2, 1));
    leader.complete(attempts[0], 0.5);
    leader.wait(STALL_MILLIS_MAX).settle(Event::Ticked);
    assert!(matches!(leader.engine.study().phase, Phase::Paused(Pause::DataLost(_))));
    leader
}

#[test]
fn a_study_without_data_resumes_when_a_holder_joins() {
    let mut leader = without_partition_1();
    let commands = leader.send(joined(3, 1, offer(1, [0])));
    assert_eq!(commands, [], "that one does not have it");
    let commands = leader.send(joined(4, 1, offer(1, [1])));
    assert_eq!(commands, [append(5, STALL_MILLIS_MAX, [Record::StudyResumed])]);
    let next = start_from(slot(4, 0), train(0, 1, 1), fence(1, 2), state(0, 1, 1), 1);
    assert_eq!(leader.persist(), [closing(next)]);
}

#[test]
fn a_requested_pause_outlasts_missing_data() {
    let mut leader = without_partition_1();
    assert_eq!(leader.send(Event::PauseRequested), []);
    assert_eq!(leader.send(joined(4, 1, offer(1, [1]))), []);
    assert_eq!(appended(&leader.send(Event::ResumeRequested)), [Record::StudyResumed]);
    assert_eq!(started(&leader.persist()).len(), 1);
}

#[test]
fn a_study_without_nodes_waits_for_them() {
    let (mut leader, _) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    leader.settle(left(1, 1));
    for _ in 0..5 {
        assert_eq!(leader.wait(STALL_MILLIS_MAX).send(Event::Ticked), []);
    }
    assert_eq!(leader.settle(joined(1, 2, offer(1, [0]))).len(), 1);
}

#[test]
fn a_missing_checkpoint_causes_a_rollback_after_a_while() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 2), [offer(1, [0, 1])]);
    leader.complete(attempts[0], 0.5);
    // A successor that never sees the node of the checkpoint, but another one with all data.
    let (mut second, _) = leader.successor();
    assert_eq!(second.settle(joined(2, 1, offer(1, [0, 1]))), []);
    assert_eq!(second.wait(STALL_MILLIS_MAX - 1).send(Event::Ticked), []);
    let records = appended(&second.wait(1).send(Event::Ticked));
    assert_eq!(records, [rolled_back(0, 1, 0)]);
    let again = start_fresh(slot(2, 0), train(0, 1, 0), fence(2, 1));
    assert_eq!(second.persist(), [again]);
}
