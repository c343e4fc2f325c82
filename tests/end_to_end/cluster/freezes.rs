//! Processes frozen with SIGSTOP and resumed later, when their messages are stale.

use super::harness::{Cluster, ClusterLayout};
use super::measure::{await_detection, await_progress, await_rerun, print_duration};
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::{NodeState, Role};

/// Waits until `span` has passed. Here the duration itself is part of the scenario.
fn await_elapsed(what: &str, since: Instant, span: Duration) {
    poll_until(what, span + DEADLINE, || ensure(since.elapsed() >= span, || "not yet".to_owned()));
}

/// The longest time for which a frozen node keeps its units.
const REASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(15);

/// Freezes a follower in mid-unit for `span` while the others continue, then checks the result.
fn freeze_a_trainer(faults: &'static str, span: Duration) {
    let mut cluster = ClusterLayout::voters(3, faults).start();
    let test_study = TestStudy::default();
    let victim = cluster.followers().remove(0);
    let observer = cluster.leader();
    cluster.submit(&test_study, &[]);
    let lost = cluster.await_unit_on(test_study.name, &victim);
    let frozen = Instant::now();
    cluster.freeze(&victim);
    await_detection(&cluster, &observer, &victim, frozen);
    let before = cluster.study(test_study.name).unwrap().units_done;
    await_progress(&cluster, test_study.name, before, frozen);
    if span > REASSIGNMENT_TIMEOUT {
        await_rerun(&cluster, test_study.name, &lost, frozen);
    }
    await_elapsed("the freeze lasts", frozen, span);
    let thawed = Instant::now();
    cluster.thaw(&victim);
    cluster.await_state(&observer, &victim, &[NodeState::Alive]);
    print_duration("the thawed node is alive again", thawed.elapsed());
    cluster.await_unit_on(test_study.name, &victim);
    print_duration("the thawed node works again", thawed.elapsed());
    cluster.finish_and_check(&test_study);
}

#[test]
fn trainer_frozen_for_five_seconds_blocks_no_one_and_its_late_result_is_harmless() {
    freeze_a_trainer("delay:300", Duration::from_secs(5));
}

#[test]
#[ignore = "takes a minute"]
fn trainer_frozen_for_45_seconds_rejoins_cleanly() {
    freeze_a_trainer("delay:1500", Duration::from_secs(45));
}

fn claims_leadership(cluster: &Cluster, name: &str) -> Result<bool, String> {
    let nodes = cluster.seen_by(name)?;
    Ok(nodes.iter().any(|node| node.name == name && node.role == Role::Leader))
}

#[test]
fn frozen_leader_is_replaced_and_steps_down_when_resumed() {
    let mut cluster = ClusterLayout::voters(3, "delay:250").start();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    let before = cluster.await_units(test_study.name, 10).units_done;
    let leader = cluster.leader();
    let frozen = Instant::now();
    cluster.freeze(&leader);
    let next = cluster.await_leader_except(&[&leader]);
    print_duration("another node leads", frozen.elapsed());
    await_progress(&cluster, test_study.name, before + 3, frozen);
    await_detection(&cluster, &next, &leader, frozen);
    let thawed = Instant::now();
    cluster.thaw(&leader);
    poll_until("the thawed leader says that another one leads", DEADLINE, || {
        ensure(!claims_leadership(&cluster, &leader)?, || "it says that it leads".to_owned())
    });
    print_duration("the thawed leader leads no more", thawed.elapsed());
    cluster.await_state(&next, &leader, &[NodeState::Alive]);
    let checked = cluster.finish_and_check(&test_study);
    assert!(checked.terms >= 2, "{checked:?}");
}
