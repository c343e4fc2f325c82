//! A blocked study reports its cause, and a command with an unknown outcome reports that.

use super::harness::{Cluster, Layout};
use super::measure::tell;
use super::reference::Plot;
use super::waiting::{DEADLINE, await_some, holds};
use crate::run_record::flip_byte;
use std::time::Instant;
use wallaby::wallaby_core::ids::Digest;
use wallaby::wallaby_core::record::Record;
use wallaby_actors::cluster::api_types::StudyPhase;

/// The digest of a partition's blob.
#[track_caller]
fn partition_of(cluster: &Cluster, study: &str, partition: usize) -> Digest {
    let entries = cluster.ask(|api, node| api.records(node, study)).unwrap();
    let Record::StudyCreated(creation) = &entries[0].record else { panic!("{:?}", entries[0]) };
    creation.manifest.partitions[partition].digest
}

/// Corrupts every replica of a blob. Returns the nodes that held one.
fn damage(cluster: &Cluster, blob: &Digest) -> Vec<String> {
    let digits = blob.to_string();
    let copy = |data: &std::path::Path| data.join("blobs").join(&digits[..2]).join(&digits[2..]);
    let having = cluster.nodes().iter().filter(|node| copy(node.data()).exists());
    let having: Vec<_> = having.collect();
    for node in having.iter() {
        flip_byte(&copy(node.data()), 100);
    }
    having.into_iter().map(|node| node.name.clone()).collect()
}

#[test]
fn a_partition_of_which_every_copy_is_damaged_is_named() {
    let mut cluster = Layout::voters(3, "delay:60").start();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.await_units(plot.name, 10);
    let blob = partition_of(&cluster, plot.name, 2);
    // Restart the nodes, because a partition cached in memory is not read again.
    for name in cluster.there().iter() {
        cluster.kill(name);
    }
    let had = damage(&cluster, &blob);
    assert!(had.len() >= 2, "{had:?}");
    cluster.start_all();
    let back = Instant::now();
    // The original data file still exists, but nodes must not read it.
    let status = await_some("status names the partition", DEADLINE, || {
        let told = cluster.wallaby(&["status", plot.name]).finish();
        let named = told.out.contains("no readable copy of partition 2");
        holds(named, || format!("{}{}", told.out, told.err)).map(|()| told.out)
    });
    tell("status names the corrupt partition", back.elapsed());
    assert!(had.iter().all(|node| status.contains(node)), "{had:?} had it: {status}");
    let seen = cluster.study(plot.name).unwrap();
    assert_eq!(seen.causes[0].cause, "data_lost", "{seen:?}");

    let fetched = cluster.wallaby(&["fetch", plot.name, "fetched"]).finish().expect(0);
    assert!(!fetched.err.contains("no node of the cluster responds"), "{}", fetched.err);
    assert!(fetched.err.contains(&format!("blob {blob}")), "{}", fetched.err);

    let before = cluster.study(plot.name).unwrap().units_done;
    cluster.submit(&plot, &[]);
    cluster.await_units(plot.name, before + 1);
    cluster.conclude(&plot);
}

#[test]
fn without_a_majority_a_command_says_that_its_outcome_is_not_known_and_status_who_is_missing() {
    let mut cluster = Layout::voters(3, "delay:100").start();
    // Not `digits`: `resume digits` would refer to the folder of that name.
    let plot = Plot { name: "steered", trials: 8, epochs: 4, ..Plot::default() };
    cluster.submit(&plot, &[]);
    cluster.await_units(plot.name, 5);
    let followers = cluster.followers();
    for name in followers.iter() {
        cluster.kill(name);
    }
    let told = cluster.wallaby(&["pause", plot.name]).finish().expect(17);
    let told = told.complains("the outcome is unknown");
    let told = told.complains("`wallaby status steered`");
    assert_eq!(told.out, "", "nothing is claimed");
    let status = cluster.said(&["status", plot.name]);
    assert!(status.contains("only 1 of 3 voters are online"), "{status}");
    assert!(followers.iter().all(|name| status.contains(name)), "{status}");
    // Pausing is idempotent, so it does not matter whether the first request was applied.
    cluster.start(&followers[0]);
    cluster.said(&["pause", plot.name]);
    cluster.await_phase(plot.name, StudyPhase::Paused, DEADLINE);
    cluster.start(&followers[1]);
    cluster.await_ready();
    cluster.said(&["resume", plot.name]);
    cluster.conclude(&plot);
}

#[test]
fn fetch_waits_for_nodes_that_are_down_and_goes_on_when_they_are_back() {
    let mut cluster = Layout { nodes: 4, replicas: 1, ..Layout::voters(3, "") }.start();
    let plot = Plot { trials: 3, epochs: 1, ..Plot::default() };
    cluster.submit(&plot, &[]);
    cluster.await_phase(plot.name, StudyPhase::Ended, DEADLINE);
    // Each of these holds the only replica of some partitions.
    let down = [cluster.followers().remove(0), "node4".to_owned()];
    for name in down.iter() {
        cluster.kill(name);
    }
    let mut fetching = cluster.wallaby(&["fetch", plot.name, "fetched"]).start();
    fetching.await_complaint("waits up to 60 s");
    for name in down.iter() {
        cluster.start(name);
    }
    let fetched = fetching.finish().expect(0);
    assert!(!fetched.err.contains("missing"), "{}", fetched.err);
    cluster.sandbox.wallaby(&["verify", "fetched"]).finish().expect(0);
}
