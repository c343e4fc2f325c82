//! A poison unit, which crashes its process on every attempt.

use super::evidence::Tolerances;
use super::harness::ClusterLayout;
use super::reference::TestStudy;
use super::waiting::{ensure, poll_until};
use std::time::Duration;
use wallaby_actors::cluster::api_types::StudyPhase;

/// The timeout for sixteen crashes and restarts.
const RESTARTS_TIMEOUT: Duration = Duration::from_secs(300);

#[test]
#[ignore = "takes a minute"]
fn a_unit_that_aborts_every_process_fails_its_trial_and_not_the_cluster() {
    let mut cluster = ClusterLayout::voters(3, "delay:20,abort:2").start();
    let test_study = TestStudy { trials: 4, epochs: 1, ..TestStudy::default() };
    // It waits for replicas, and the nodes may lose their quorum before that.
    let submit = cluster.submission(&test_study, &[]).start();
    let mut deaths = 0;
    poll_until("the study ends although its nodes abort", RESTARTS_TIMEOUT, || {
        let names: Vec<String> = cluster.nodes().iter().map(|node| node.name.clone()).collect();
        for name in names {
            if cluster.node_mut(&name).try_wait().is_some() {
                deaths += 1;
                cluster.start(&name);
            }
        }
        let observed = cluster.study(test_study.name)?;
        ensure(observed.phase == StudyPhase::Ended, || format!("{deaths} deaths, {observed:?}"))
    });
    submit.finish().expect(0);
    assert!(deaths >= 2, "{deaths} processes aborted");
    let tolerances = Tolerances { failing: [2].into(), ..Tolerances::default() };
    let checked = cluster.finish_and_check_with(&[&test_study], &tolerances);
    // Not every death is recorded: the leader may die first, or the trial may have ended.
    assert!(checked.failures >= 16, "it takes 16 losses: {deaths} deaths, {checked:?}");
}
