//! `kill -9` of a trainer, of the leader, of two nodes at once, and of all nodes.

use super::harness::ClusterLayout;
use super::measure::{await_detection, await_progress, await_rerun, print_duration};
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use std::time::Instant;

#[test]
fn trainer_killed_mid_unit_loses_only_that_unit() {
    let mut cluster = ClusterLayout::voters(3, "delay:80").start();
    let victim = cluster.followers().remove(0);
    // Restart it with long units, so that it dies in the middle of one.
    cluster.kill(&victim);
    cluster.set_faults(&victim, "delay:3000");
    cluster.start(&victim);
    cluster.await_ready();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    let lost = cluster.await_unit_on(test_study.name, &victim);
    let observer = cluster.leader();
    let killed = Instant::now();
    cluster.kill(&victim);
    await_detection(&cluster, &observer, &victim, killed);
    await_rerun(&cluster, test_study.name, &lost, killed);
    let checked = cluster.finish_and_check(&test_study);
    assert!(checked.failures >= 1, "the lost unit is recorded: {checked:?}");
}

#[test]
fn killed_leader_is_replaced_and_the_study_continues() {
    let mut cluster = ClusterLayout::voters(3, "delay:100").start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    let before = cluster.await_units(test_study.name, 12).units_done;
    let leader = cluster.leader();
    let killed = Instant::now();
    cluster.kill(&leader);
    cluster.await_leader_except(&[&leader]);
    print_duration("another node leads", killed.elapsed());
    // Units in flight may still commit; they do not prove progress under the new leader.
    await_progress(&cluster, test_study.name, before + 3, killed);
    let checked = cluster.finish_and_check(&test_study);
    assert!(checked.terms >= 2, "{checked:?}");
}

#[test]
fn five_voters_lose_their_leader_and_another_at_once() {
    // Three replicas of each partition, so that two nodes can fail at once.
    let mut cluster =
        ClusterLayout { replicas: 3, ..ClusterLayout::voters(5, "delay:150") }.start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    let before = cluster.await_units(test_study.name, 12).units_done;
    let leader = cluster.leader();
    let other = cluster.followers().remove(0);
    let killed = Instant::now();
    cluster.kill(&leader);
    cluster.kill(&other);
    cluster.await_leader_except(&[&leader, &other]);
    print_duration("another node leads", killed.elapsed());
    await_progress(&cluster, test_study.name, before + 5, killed);
    cluster.finish_and_check(&test_study);
}

#[test]
fn study_resumes_after_all_nodes_are_killed_and_restarted() {
    let mut cluster = ClusterLayout::voters(3, "delay:80").start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    let before = cluster.await_units(test_study.name, 20).units_done;
    let names = cluster.running_nodes();
    for name in names.iter() {
        cluster.kill(name);
    }
    let (first, others) = names.split_first().unwrap();
    cluster.start(first);
    for listing in ["nodes", "status"] {
        poll_until(
            &format!("one of three tells by {listing} that there is no leader"),
            DEADLINE,
            || {
                let finished = cluster.wallaby(&[listing]).finish();
                ensure(finished.out.contains("no leader"), || {
                    format!("{}{}", finished.out, finished.err)
                })
            },
        );
    }
    let restarted = Instant::now();
    for name in others.iter() {
        cluster.start(name);
    }
    cluster.leader();
    print_duration("all were killed and restarted: a leader is elected", restarted.elapsed());
    await_progress(&cluster, test_study.name, before, restarted);
    let units = u64::from(test_study.trials * test_study.epochs * (test_study.partitions + 1));
    assert!(before < units, "they were killed in mid-study");
    cluster.finish_and_check(&test_study);
}
