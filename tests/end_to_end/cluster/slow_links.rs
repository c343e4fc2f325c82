//! Studies make progress on slow links and slow disks. On an idle machine these also cause no
//! elections and no false failure detections.

use super::harness::{Cluster, ClusterLayout};
use super::measure::print_duration;
use super::network::Link;
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use crate::file_faults::{SLOW_FSYNC, preloaded};
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::StudyPhase;

const POOR: Link = Link { round_trip_millis: 200, mbit: 20, loss: 0.01 };

/// Checkpoints of 1.2 MB, which take longer to copy than to train.
const ENDLESS: [&str; 6] = [
    "--set",
    "run.speculative=true",
    "--set",
    "model.hidden=[1300]",
    "--set",
    "budget.epochs=1000",
];

impl Cluster {
    fn count_events(&self, kind: &str) -> usize {
        self.run_ok(&["events", "--json"]).matches(&format!("\"{kind}\"")).count()
    }
}

/// Submits an endless study, and waits until it has committed `units` units.
fn submit_and_await_units(cluster: &Cluster, units: u64) -> u64 {
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &ENDLESS);
    cluster.await_units(test_study.name, units).units_done
}

fn stays_stable_for_ten_minutes(cluster: &Cluster) {
    let name = TestStudy::default().name;
    let started = Instant::now();
    let units = submit_and_await_units(cluster, 6);
    std::thread::sleep(Duration::from_secs(600).saturating_sub(started.elapsed()));
    cluster.await_units(name, units + 1);
    let events = cluster.run_ok(&["events"]);
    let found = ["leader-elected", "node-left"].map(|kind| cluster.count_events(kind));
    assert_eq!(found, [1, 0], "{events}");
    print_duration(&cluster.run_ok(&["status", name]), started.elapsed());
}

fn start_on_slow_disks() -> Cluster {
    let mut cluster = ClusterLayout::voters(3, "").set_up();
    cluster.set_variable("LD_PRELOAD", &preloaded(&cluster.sandbox, SLOW_FSYNC));
    // Nodes that have waited long for the last voter must still wait for their first log entries.
    cluster.start("node1");
    cluster.start("node2");
    poll_until("node2 has waited for node3", DEADLINE, || {
        let log = cluster.node("node2").log();
        ensure(log.contains("waiting for other nodes"), || log.clone())
    });
    cluster.start("node3");
    cluster.await_ready();
    for node in cluster.nodes() {
        assert!(!node.log().contains("never bootstrapped"), "{}", node.log());
    }
    cluster
}

#[test]
fn study_progresses_on_a_poor_link_saturated_by_checkpoints() {
    let Some((cluster, _network)) = ClusterLayout::voters(3, "").start_with_link(Some(POOR)) else {
        return;
    };
    submit_and_await_units(&cluster, 12);
}

#[test]
fn a_cluster_bootstraps_and_a_study_progresses_on_slow_disks() {
    submit_and_await_units(&start_on_slow_disks(), 7);
}

#[test]
#[ignore = "ten minutes, on an idle machine"]
fn poor_link_causes_no_election_in_ten_minutes() {
    let Some((cluster, _network)) = ClusterLayout::voters(3, "").start_with_link(Some(POOR)) else {
        return;
    };
    stays_stable_for_ten_minutes(&cluster);
}

#[test]
#[ignore = "ten minutes, on an idle machine"]
fn slow_disks_cause_no_election_in_ten_minutes() {
    stays_stable_for_ten_minutes(&start_on_slow_disks());
}

#[test]
#[ignore = "a measurement"]
fn a_study_ends_the_same_at_any_round_trip() {
    for round_trip_millis in [0, 60, 110, 200] {
        let link = Link { round_trip_millis, mbit: 100, loss: 0.0 };
        let Some((mut cluster, _network)) =
            ClusterLayout::voters(3, "delay:200").start_with_link(Some(link))
        else {
            return;
        };
        let test_study = TestStudy::default();
        cluster.submit(&test_study, &[]);
        let study =
            cluster.await_phase(test_study.name, StudyPhase::Ended, Duration::from_secs(180));
        print_duration(
            &format!("a study at {round_trip_millis} ms"),
            Duration::from_secs_f64(study.seconds),
        );
        assert_eq!(cluster.count_events("leader-elected"), 1);
        cluster.finish_and_check(&test_study);
    }
}
