//! `wallaby events`: the event log of joins, departures, elections and user actions.

use super::harness::Layout;
use super::reference::Plot;
use super::waiting::DEADLINE;
use serde_json::Value as Json;
use std::time::Instant;
use wallaby_actors::cluster::api_types::StudyPhase;

/// A study of a few units.
const SMALL: Plot = Plot { name: "small", trials: 1, epochs: 1, partitions: 1 };

#[test]
fn the_diary_tells_who_did_what_and_goes_on_when_the_node_that_is_asked_dies() {
    let mut cluster = Layout::voters(3, "").start();
    let follower = cluster.wallaby(&["events", "--follow", "--json"]).variable("USER", "ann");
    let mut follower = follower.start();
    let mut told: Vec<Json> = Vec::new();
    let mut await_event = |told: &mut Vec<Json>, kind: &str, about: &str| {
        let began = Instant::now();
        loop {
            let line = follower.next_line().expect("it follows until it is ended");
            let event: Json = serde_json::from_str(&line).unwrap();
            let found =
                event["kind"] == kind && (event["study"] == about || event["node"] == about);
            told.push(event);
            if found {
                return;
            }
            assert!(began.elapsed() < DEADLINE, "no {kind} of {about}: {told:#?}");
        }
    };
    cluster.submit(&SMALL, &[]);
    cluster.await_phase(SMALL.name, StudyPhase::Ended, DEADLINE);
    await_event(&mut told, "study-submitted", SMALL.name);
    // The client prefers the first of its seeds.
    cluster.kill("node1");
    await_event(&mut told, "node-left", "node1");
    let deleted = cluster.wallaby(&["delete", SMALL.name, "--yes"]).variable("USER", "ben");
    deleted.finish().expect(0);
    await_event(&mut told, "study-deleted", SMALL.name);
    let deleted = told.last().unwrap();
    assert!(deleted["user"].as_str().unwrap().starts_with("ben@"), "{deleted}");
    assert_eq!(deleted["address"], "127.0.0.1", "{deleted}");
    cluster.start("node1");
    await_event(&mut told, "node-joined", "node1");

    let numbers = told.iter().map(|event| event["number"].as_u64().unwrap());
    assert!(numbers.eq(0..told.len() as u64), "each event once, in order: {told:#?}");
    let elected = told.iter().any(|event| event["kind"] == "leader-elected");
    assert!(elected, "{told:#?}");
    // The event log survives a restart of all nodes.
    cluster.stop_all();
    cluster.start_all();
    let shown = cluster.said(&["events", "--json"]);
    let shown: Vec<Json> = shown.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(shown[..told.len()], told[..]);
    assert!(cluster.said(&["events"]).contains("small was deleted by ben@"));
}
