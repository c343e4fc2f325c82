//! `kill -9` of a trainer, of the leader, of two nodes at once, and of all nodes.

use super::harness::Layout;
use super::measure::{await_detection, await_progress, await_rerun, tell};
use super::reference::Plot;
use super::waiting::{DEADLINE, await_some, holds};
use std::time::Instant;

#[test]
fn a_trainer_killed_in_mid_unit_costs_that_unit_and_nothing_else() {
    let mut cluster = Layout::voters(3, "delay:80").start();
    let victim = cluster.followers().remove(0);
    // Restart it with long units, so that it dies in the middle of one.
    cluster.kill(&victim);
    cluster.set_faults(&victim, "delay:3000");
    cluster.start(&victim);
    cluster.await_ready();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    let lost = cluster.await_unit_on(plot.name, &victim);
    let witness = cluster.leader();
    let killed = Instant::now();
    cluster.kill(&victim);
    await_detection(&cluster, &witness, &victim, killed);
    await_rerun(&cluster, plot.name, &lost, killed);
    let checked = cluster.conclude(&plot);
    assert!(checked.failures >= 1, "the lost unit is recorded: {checked:?}");
}

#[test]
fn a_killed_leader_is_replaced_and_the_study_goes_on() {
    let mut cluster = Layout::voters(3, "delay:100").start();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    let before = cluster.await_units(plot.name, 12).units_done;
    let leader = cluster.leader();
    let killed = Instant::now();
    cluster.kill(&leader);
    cluster.await_leader_but(&[&leader]);
    tell("another node leads", killed.elapsed());
    // Units in flight may still commit; they do not prove progress under the new leader.
    await_progress(&cluster, plot.name, before + 3, killed);
    let checked = cluster.conclude(&plot);
    assert!(checked.terms >= 2, "{checked:?}");
}

#[test]
fn five_voters_lose_their_leader_and_another_at_once() {
    // Three replicas of each partition, so that two nodes can fail at once.
    let mut cluster = Layout { replicas: 3, ..Layout::voters(5, "delay:150") }.start();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    let before = cluster.await_units(plot.name, 12).units_done;
    let leader = cluster.leader();
    let other = cluster.followers().remove(0);
    let killed = Instant::now();
    cluster.kill(&leader);
    cluster.kill(&other);
    cluster.await_leader_but(&[&leader, &other]);
    tell("another node leads", killed.elapsed());
    await_progress(&cluster, plot.name, before + 5, killed);
    cluster.conclude(&plot);
}

#[test]
fn a_cluster_of_which_every_node_is_killed_goes_on_when_they_are_back() {
    let mut cluster = Layout::voters(3, "delay:80").start();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    let before = cluster.await_units(plot.name, 20).units_done;
    let names = cluster.there();
    for name in names.iter() {
        cluster.kill(name);
    }
    let (first, others) = names.split_first().unwrap();
    cluster.start(first);
    for listing in ["nodes", "status"] {
        await_some(
            &format!("one of three tells by {listing} that there is no leader"),
            DEADLINE,
            || {
                let told = cluster.wallaby(&[listing]).finish();
                holds(told.out.contains("no leader"), || format!("{}{}", told.out, told.err))
            },
        );
    }
    let restarted = Instant::now();
    for name in others.iter() {
        cluster.start(name);
    }
    cluster.leader();
    tell("all were killed and started: somebody leads", restarted.elapsed());
    await_progress(&cluster, plot.name, before, restarted);
    let units = u64::from(plot.trials * plot.epochs * (plot.partitions + 1));
    assert!(before < units, "they were killed in mid-study");
    cluster.conclude(&plot);
}
