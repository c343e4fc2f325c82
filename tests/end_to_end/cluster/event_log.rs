//! `wallaby events`: the event log of joins, departures, elections and user actions.

use super::harness::ClusterLayout;
use super::reference::TestStudy;
use super::waiting::DEADLINE;
use serde_json::Value as Json;
use std::time::Instant;
use wallaby_actors::cluster::api_types::StudyPhase;

/// A study of a few units.
const SMALL: TestStudy = TestStudy { name: "small", trials: 1, epochs: 1, partitions: 1 };

#[test]
fn event_log_records_users_and_following_survives_node_failure() {
    let mut cluster = ClusterLayout::voters(3, "").start();
    let follower = cluster.wallaby(&["events", "--follow", "--json"]).env("USER", "ann");
    let mut follower = follower.start();
    let mut events: Vec<Json> = Vec::new();
    let mut await_event = |events: &mut Vec<Json>, kind: &str, subject: &str| {
        let started = Instant::now();
        loop {
            let line = follower.next_line().expect("it follows until it is ended");
            let event: Json = serde_json::from_str(&line).unwrap();
            let found =
                event["kind"] == kind && (event["study"] == subject || event["node"] == subject);
            events.push(event);
            if found {
                return;
            }
            assert!(started.elapsed() < DEADLINE, "no {kind} of {subject}: {events:#?}");
        }
    };
    cluster.submit(&SMALL, &[]);
    cluster.await_phase(SMALL.name, StudyPhase::Ended, DEADLINE);
    await_event(&mut events, "study-submitted", SMALL.name);
    // The client prefers the first of its seeds.
    cluster.kill("node1");
    await_event(&mut events, "node-left", "node1");
    let deleted = cluster.wallaby(&["delete", SMALL.name, "--yes", "--force"]).env("USER", "ben");
    deleted.finish().expect(0);
    await_event(&mut events, "study-deleted", SMALL.name);
    let deleted = events.last().unwrap();
    assert!(deleted["user"].as_str().unwrap().starts_with("ben@"), "{deleted}");
    assert_eq!(deleted["address"], "127.0.0.1", "{deleted}");
    cluster.start("node1");
    await_event(&mut events, "node-joined", "node1");

    let numbers = events.iter().map(|event| event["number"].as_u64().unwrap());
    assert!(numbers.eq(0..events.len() as u64), "each event once, in order: {events:#?}");
    let elected = events.iter().any(|event| event["kind"] == "leader-elected");
    assert!(elected, "{events:#?}");
    // The event log survives a restart of all nodes.
    cluster.stop_all();
    cluster.start_all();
    let shown = cluster.run_ok(&["events", "--json"]);
    let shown: Vec<Json> = shown.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(shown[..events.len()], events[..]);
    assert!(cluster.run_ok(&["events"]).contains("small was deleted by ben@"));
}
