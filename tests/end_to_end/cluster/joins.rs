//! Nodes that join, leave gracefully, and rejoin after losing their disk.

use super::harness::ClusterLayout;
use super::measure::print_duration;
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use std::time::Instant;
use wallaby::wallaby_core::record::Record;
use wallaby_actors::cluster::api_types::{NodeState, Role, StudyPhase};

#[test]
fn wiped_voter_rejoins_with_a_new_id_and_votes_again() {
    let mut cluster = ClusterLayout::voters(3, "delay:150").start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, 8);
    let victim = cluster.followers().remove(0);
    let observer = cluster.leader();
    let old = cluster.state_seen_by(&observer, &victim).unwrap();
    cluster.kill(&victim);
    cluster.wipe(&victim);
    let rejoined = Instant::now();
    cluster.start(&victim);
    let new = poll_until("it votes under a new number", DEADLINE, || {
        let new = cluster.state_seen_by(&observer, &victim)?;
        let voters = cluster.api.hello(cluster.node(&observer).address)?.voters;
        let votes = new.role == Role::Voter && voters.iter().any(|voter| voter.id == new.id);
        let gone = voters.iter().all(|voter| voter.id != old.id);
        ensure(votes && gone && new.id != old.id, || format!("{new:?}, {voters:?}")).map(|()| new)
    });
    print_duration("a wiped voter votes again", rejoined.elapsed());

    // The new id survives a restart.
    cluster.kill(&victim);
    cluster.start(&victim);
    poll_until("it is back under the new number", DEADLINE, || {
        let back = cluster.state_seen_by(&observer, &victim)?;
        let same = back.id == new.id && back.incarnation_number > new.incarnation_number;
        ensure(same && back.state == NodeState::Alive, || format!("{back:?}"))
    });
    cluster.finish_and_check(&test_study);
}

/// Three voters and one non-voter.
fn with_a_trainer(faults: &'static str) -> ClusterLayout {
    ClusterLayout { nodes: 4, ..ClusterLayout::voters(3, faults) }
}

#[test]
fn trainer_that_joins_mid_study_gets_work() {
    // With one replica, the new node's partitions can be trained on nowhere else.
    let mut cluster = ClusterLayout { replicas: 1, ..with_a_trainer("delay:150") }.set_up();
    for name in ["node1", "node2", "node3"].iter() {
        cluster.start(name);
    }
    cluster.await_ready();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, 10);
    let joined = Instant::now();
    cluster.start("node4");
    cluster.await_unit_on(test_study.name, "node4");
    print_duration("a newcomer has work", joined.elapsed());
    let newcomer = cluster.state_seen_by("node1", "node4").unwrap();
    assert_eq!(newcomer.role, Role::Trainer, "{newcomer:?}");
    let checked = cluster.finish_and_check(&test_study);
    assert_eq!((checked.repeated, checked.failures), (0, 0), "{checked:?}");
}

#[test]
fn trainer_that_joins_mid_study_does_its_share_even_with_two_replicas() {
    let mut cluster = with_a_trainer("delay:100").set_up();
    for name in ["node1", "node2", "node3"].iter() {
        cluster.start(name);
    }
    cluster.await_ready();
    let test_study = TestStudy { trials: 8, epochs: 3, partitions: 8, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, 10);
    let joined = Instant::now();
    cluster.start("node4");
    cluster.await_unit_on(test_study.name, "node4");
    print_duration("a newcomer has work, with two holders of each partition", joined.elapsed());
    let newcomer = cluster.state_seen_by("node1", "node4").unwrap().id;
    // From here on each node should do a quarter of the work, except at the end, when units run
    // short.
    let first_record = cluster.study(test_study.name).unwrap().records;
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    let entries = cluster.query(|api, node| api.records(node, test_study.name)).unwrap();
    let commits =
        entries.iter().skip(first_record as usize).filter_map(|entry| match &entry.record {
            Record::UnitCommitted(commit) => Some(commit.slot.node.0),
            _ => None,
        });
    let (its, all) =
        commits.fold((0, 0), |(its, all), node| (its + u32::from(node == newcomer), all + 1));
    assert!(its * 6 >= all, "the newcomer did {its} of {all} units");
    cluster.finish_and_check(&test_study);
}

#[test]
fn trainer_restarted_under_another_name_keeps_its_id_and_data() {
    // With one replica, no other node could take over its partitions.
    let mut cluster = ClusterLayout { replicas: 1, ..with_a_trainer("delay:150") }.start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.await_unit_on(test_study.name, "node4");
    let old = cluster.state_seen_by("node1", "node4").unwrap();
    cluster.kill("node4");
    cluster.start_with("node4", &["--name", "successor"]);
    let renamed = Instant::now();
    cluster.await_unit_on(test_study.name, "successor");
    print_duration("a trainer works under another name", renamed.elapsed());
    let new = cluster.await_state("node1", "successor", &[NodeState::Alive]);
    assert_eq!(new.id, old.id);
    cluster.finish_and_check(&test_study);
}

#[test]
fn drained_trainer_hands_over_and_leaves_without_repeating_work() {
    let mut cluster = with_a_trainer("delay:150").start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.await_unit_on(test_study.name, "node4");
    let drained = Instant::now();
    cluster.run_ok(&["drain", "node4"]);
    assert_eq!(cluster.await_exit("node4"), Some(0), "{}", cluster.node("node4").tail());
    print_duration("a drained trainer has left", drained.elapsed());
    cluster.await_state("node1", "node4", &[NodeState::Left]);
    let checked = cluster.finish_and_check(&test_study);
    assert_eq!((checked.repeated, checked.failures), (0, 0), "nothing was done twice: {checked:?}");
}

#[test]
fn drained_leader_leaves_and_another_is_elected() {
    let mut cluster = ClusterLayout::voters(3, "delay:150").start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, 8);
    let leader = cluster.leader();
    let drained = Instant::now();
    cluster.run_ok(&["drain", &leader]);
    assert_eq!(cluster.await_exit(&leader), Some(0), "{}", cluster.node(&leader).tail());
    print_duration("a drained leader has left", drained.elapsed());
    cluster.await_leader_except(&[&leader]);
    let checked = cluster.finish_and_check(&test_study);
    assert_eq!((checked.repeated, checked.failures), (0, 0), "nothing was done twice: {checked:?}");
}
