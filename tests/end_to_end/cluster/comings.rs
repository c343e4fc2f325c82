//! Nodes that join, leave gracefully, and rejoin after losing their disk.

use super::harness::Layout;
use super::measure::tell;
use super::reference::Plot;
use super::waiting::{DEADLINE, await_some, holds};
use std::time::Instant;
use wallaby::wallaby_core::record::Record;
use wallaby_actors::cluster::api_types::{NodeState, Role, StudyPhase};

#[test]
fn a_wiped_voter_joins_under_a_new_number_and_votes_again() {
    let mut cluster = Layout::voters(3, "delay:150").start();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.await_units(plot.name, 8);
    let victim = cluster.followers().remove(0);
    let witness = cluster.leader();
    let old = cluster.state_seen_by(&witness, &victim).unwrap();
    cluster.kill(&victim);
    cluster.wipe(&victim);
    let rejoined = Instant::now();
    cluster.start(&victim);
    let new = await_some("it votes under a new number", DEADLINE, || {
        let new = cluster.state_seen_by(&witness, &victim)?;
        let voters = cluster.api.hello(cluster.node(&witness).address)?.voters;
        let votes = new.role == Role::Voter && voters.iter().any(|voter| voter.id == new.id);
        let gone = voters.iter().all(|voter| voter.id != old.id);
        holds(votes && gone && new.id != old.id, || format!("{new:?}, {voters:?}")).map(|()| new)
    });
    tell("a wiped voter votes again", rejoined.elapsed());

    // The new id survives a restart.
    cluster.kill(&victim);
    cluster.start(&victim);
    await_some("it is back under the new number", DEADLINE, || {
        let back = cluster.state_seen_by(&witness, &victim)?;
        let same = back.id == new.id && back.boot > new.boot;
        holds(same && back.state == NodeState::Alive, || format!("{back:?}"))
    });
    cluster.conclude(&plot);
}

/// Three voters and one non-voter.
fn with_a_trainer(faults: &'static str) -> Layout {
    Layout { nodes: 4, ..Layout::voters(3, faults) }
}

#[test]
fn a_trainer_that_joins_in_mid_study_gets_work() {
    // With one replica, the new node's partitions can be trained on nowhere else.
    let mut cluster = Layout { replicas: 1, ..with_a_trainer("delay:150") }.set_up();
    for name in ["node1", "node2", "node3"].iter() {
        cluster.start(name);
    }
    cluster.await_ready();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.await_units(plot.name, 10);
    let joined = Instant::now();
    cluster.start("node4");
    cluster.await_unit_on(plot.name, "node4");
    tell("a newcomer has work", joined.elapsed());
    let newcomer = cluster.state_seen_by("node1", "node4").unwrap();
    assert_eq!(newcomer.role, Role::Trainer, "{newcomer:?}");
    let checked = cluster.conclude(&plot);
    assert_eq!((checked.repeated, checked.failures), (0, 0), "{checked:?}");
}

#[test]
fn a_trainer_that_joins_in_mid_study_does_its_share_although_trials_could_stay_where_they_are() {
    let mut cluster = with_a_trainer("delay:100").set_up();
    for name in ["node1", "node2", "node3"].iter() {
        cluster.start(name);
    }
    cluster.await_ready();
    let plot = Plot { trials: 8, epochs: 3, partitions: 8, ..Plot::default() };
    cluster.submit(&plot, &[]);
    cluster.await_units(plot.name, 10);
    let joined = Instant::now();
    cluster.start("node4");
    cluster.await_unit_on(plot.name, "node4");
    tell("a newcomer has work, with two holders of each partition", joined.elapsed());
    let newcomer = cluster.state_seen_by("node1", "node4").unwrap().id;
    // From here on each node should do a quarter of the work, except at the end, when units run
    // short.
    let began = cluster.study(plot.name).unwrap().records;
    cluster.await_phase(plot.name, StudyPhase::Ended, DEADLINE);
    let entries = cluster.ask(|api, node| api.records(node, plot.name)).unwrap();
    let commits = entries.iter().skip(began as usize).filter_map(|entry| match &entry.record {
        Record::UnitCommitted(commit) => Some(commit.slot.node.0),
        _ => None,
    });
    let (its, all) =
        commits.fold((0, 0), |(its, all), node| (its + u32::from(node == newcomer), all + 1));
    assert!(its * 6 >= all, "the newcomer did {its} of {all} units");
    cluster.conclude(&plot);
}

#[test]
fn a_trainer_made_anew_under_another_name_goes_on_with_what_its_folder_holds() {
    // With one replica, no other node could take over its partitions.
    let mut cluster = Layout { replicas: 1, ..with_a_trainer("delay:150") }.start();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.await_unit_on(plot.name, "node4");
    let old = cluster.state_seen_by("node1", "node4").unwrap();
    cluster.kill("node4");
    cluster.start_with("node4", &["--name", "successor"]);
    let renamed = Instant::now();
    cluster.await_unit_on(plot.name, "successor");
    tell("a trainer works under another name", renamed.elapsed());
    let new = cluster.await_state("node1", "successor", &[NodeState::Alive]);
    assert_eq!(new.id, old.id);
    cluster.conclude(&plot);
}

#[test]
fn a_drained_trainer_finishes_hands_over_and_leaves_and_nothing_is_done_twice() {
    let mut cluster = with_a_trainer("delay:150").start();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.await_unit_on(plot.name, "node4");
    let drained = Instant::now();
    cluster.said(&["drain", "node4"]);
    assert_eq!(cluster.await_end("node4"), Some(0), "{}", cluster.node("node4").tail());
    tell("a drained trainer has left", drained.elapsed());
    cluster.await_state("node1", "node4", &[NodeState::Left]);
    let checked = cluster.conclude(&plot);
    assert_eq!((checked.repeated, checked.failures), (0, 0), "nothing was done twice: {checked:?}");
}

#[test]
fn a_drained_leader_leaves_and_another_one_leads() {
    let mut cluster = Layout::voters(3, "delay:150").start();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.await_units(plot.name, 8);
    let leader = cluster.leader();
    let drained = Instant::now();
    cluster.said(&["drain", &leader]);
    assert_eq!(cluster.await_end(&leader), Some(0), "{}", cluster.node(&leader).tail());
    tell("a drained leader has left", drained.elapsed());
    cluster.await_leader_but(&[&leader]);
    let checked = cluster.conclude(&plot);
    assert_eq!((checked.repeated, checked.failures), (0, 0), "nothing was done twice: {checked:?}");
}
