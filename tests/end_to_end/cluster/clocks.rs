//! Wall clocks that jump by hours, injected with `libfaketime`.

use super::harness::{Cluster, ClusterLayout};
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use std::io::Write;
use std::path::Path;
use std::time::Duration;
use wallaby::wallaby_core::record::JournalEntry;
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState, StudyPhase};

const HOUR: Duration = Duration::from_secs(3600);

/// Possible paths of `libfaketime`.
const LIBRARIES: [&str; 3] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib64/faketime/libfaketimeMT.so.1",
];

/// Finds the library, or prints a skip notice that bypasses the test's output capture.
fn library() -> Option<&'static str> {
    let found = LIBRARIES.into_iter().find(|path| Path::new(path).exists());
    if found.is_none() {
        let message = b"SKIPPED: clocks that jump, as libfaketime is not installed (faketime)\n";
        std::io::stderr().write_all(message).unwrap();
    }
    found
}

#[test]
fn clock_jumps_on_leader_and_follower_do_not_affect_results() {
    let Some(library) = library() else { return };
    let mut cluster = ClusterLayout::voters(3, "delay:150").set_up();
    let names: Vec<String> = cluster.nodes().iter().map(|node| node.name.clone()).collect();
    for name in &names {
        let clock = cluster.sandbox.path(format!("{name}/clock"));
        cluster.sandbox.write(&format!("{name}/clock"), "+0");
        let variables = &mut cluster.node_mut(name).variables;
        let mut set = |name: &str, value: &str| variables.insert(name.to_owned(), value.to_owned());
        set("LD_PRELOAD", library);
        set("FAKETIME_TIMESTAMP_FILE", clock.to_str().unwrap());
        set("FAKETIME_NO_CACHE", "1");
        // The monotonic clock must not jump.
        set("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    }
    cluster.start_all();
    let test_study = TestStudy { epochs: 4, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    let before = cluster.await_units(test_study.name, 10).units_done;
    let leader = cluster.leader();
    let follower = cluster.followers().remove(0);
    cluster.sandbox.write(&format!("{leader}/clock"), "+5h");
    cluster.sandbox.write(&format!("{follower}/clock"), "-7h");
    cluster.await_units(test_study.name, before + 20);
    assert_eq!(cluster.leader(), leader, "no node was taken for dead");
    // Restart a node, so that its new incarnation starts in the past.
    let before = cluster.state_seen_by(&leader, &follower).unwrap();
    cluster.kill(&follower);
    cluster.start(&follower);
    let back = await_alive(&cluster, &leader, &follower);
    assert!(
        back.incarnation_number + 6 * HOUR.as_nanos() as u64 <= before.incarnation_number,
        "{before:?}, {back:?}"
    );
    // Elect a leader whose clock is in the past: it reads the clock when its term starts.
    for name in cluster.followers() {
        cluster.sandbox.write(&format!("{name}/clock"), "-7h");
    }
    cluster.kill(&leader);
    let next = cluster.await_leader_except(&[&leader]);
    let before = cluster.study(test_study.name).unwrap().units_done;
    cluster.await_units(test_study.name, before + 5);
    cluster.start(&leader);
    await_alive(&cluster, &next, &leader);

    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    let entries = cluster.query(|api, node| api.records(node, test_study.name)).unwrap();
    let back = |pair: &[JournalEntry]| pair[0].at.millis_since(pair[1].at);
    let jump = entries.windows(2).map(back).max().unwrap();
    assert!(jump >= 6 * HOUR.as_millis() as u64, "no record is older than the one before");
    cluster.finish_and_check(&test_study);
}

/// Waits until the observer sees the node's current incarnation as alive.
#[track_caller]
fn await_alive(cluster: &Cluster, observer: &str, name: &str) -> NodeInfo {
    poll_until(&format!("{name} is there again"), DEADLINE, || {
        let back = cluster.state_seen_by(observer, name)?;
        let is_current = Some(back.pid) == cluster.node(name).pid();
        ensure(is_current && back.state == NodeState::Alive, || format!("{back:?}")).map(|()| back)
    })
}
