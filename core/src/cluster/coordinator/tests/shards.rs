//! Shards that stay in place: how many copies they get, and how lost ones are downloaded again.

use super::*;
use crate::cluster::message::Origin;
use crate::record::{Blob, Creation, Manifest, Pause, Shard, Shards, StorePrefixes};
use crate::unit::Failure;

const PARTITIONS: usize = 3;

fn shard(name: &str) -> Shard {
    let blob = Blob { digest: Digest::of(name.as_bytes()), rows: 0, bytes: 100 };
    Shard { name: name.to_owned(), blob }
}

fn training_blob(partition: usize) -> Digest {
    shard(&format!("train-{partition}")).blob.digest
}

fn all_in_s3(creation: &Creation) -> BTreeMap<Digest, Origin> {
    let mut origins = BTreeMap::new();
    for shard in creation.manifest.shards.iter().flat_map(Shards::all) {
        let origin = Origin { pattern: "s3://sets/*".to_owned(), name: shard.name.clone() };
        origins.insert(shard.blob.digest, origin);
    }
    origins
}

/// Three nodes with `cluster.replicas = 2`. Partition `n` starts on node `n + 1` alone.
fn world_with_shards(replicas: Option<u32>) -> (TestCluster, StudyId) {
    let mut cluster = TestCluster::new(3);
    cluster.coordinator.find_origins_with(all_in_s3);
    let shards = Shards {
        partitions: (0..PARTITIONS)
            .map(|partition| vec![shard(&format!("train-{partition}"))])
            .collect(),
        validation: vec![shard("validation")],
        test: Vec::new(),
        in_place: true,
        replicas,
        ..Shards::default()
    };
    for (shard, node) in shards.all().zip([1, 2, 3, 1].map(NodeId)) {
        cluster.nodes.get_mut(&node).unwrap().blobs.insert(shard.blob.digest);
        cluster.send_arrival(node, shard.blob.digest);
    }
    let manifest = Manifest::of_shards(shards);
    let creation = Box::new(Creation { manifest, ..creation(4, 2, PARTITIONS as u32) });
    let placement = cluster.coordinator.plan_study(&creation);
    let study = cluster.catalog.next_study();
    cluster.send(ClusterEvent::Created { creation, placement, priority: DEFAULT_PRIORITY });
    (cluster, study)
}

/// The same with one copy of each shard, after the only holder of partition 1 has died.
fn world_with_a_lost_shard() -> (TestCluster, StudyId) {
    let (mut cluster, study) = world_with_shards(Some(1));
    cluster.kill(NodeId(2));
    (cluster, study)
}

impl TestCluster {
    fn run_for_seconds(&mut self, seconds: u64) {
        let end = self.now + seconds * 1_000;
        while self.now < end {
            self.step();
        }
    }

    /// Runs until a download is requested, and returns its node.
    fn await_download(&mut self, blob: Digest) -> NodeId {
        for _ in 0..200 {
            if !self.downloads.is_empty() {
                let (node, ordered) = self.downloads.remove(0);
                assert_eq!(ordered, blob);
                return node;
            }
            self.step();
        }
        panic!("no download is ordered");
    }

    fn finish_download(&mut self, node: NodeId, blob: Digest) {
        self.nodes.get_mut(&node).unwrap().blobs.insert(blob);
        self.send_arrival(node, blob);
    }

    fn fail_download(&mut self, node: NodeId, blob: Digest, why: &str) {
        self.send(ClusterEvent::Missed { node, blob, why: why.to_owned() });
    }

    fn phase(&self, study: StudyId) -> Phase {
        self.catalog.study(study).unwrap().study.phase.clone()
    }

    fn copies_per_partition(&self) -> Vec<usize> {
        (0..PARTITIONS)
            .map(|partition| self.coordinator.holders(&training_blob(partition)).len())
            .collect()
    }
}

#[test]
fn shards_in_place_get_the_replicas_of_the_cluster_unless_the_study_sets_its_own() {
    for (replicas, expected) in [(None, 2), (Some(1), 1), (Some(3), 3)] {
        let (cluster, study) = world_with_shards(replicas);
        assert_eq!(cluster.copies_per_partition(), [expected; PARTITIONS], "{replicas:?}");
        assert_eq!(cluster.coordinator.missing_replicas(study), 0);
    }
}

#[test]
fn a_drain_keeps_the_replicas_of_shards_in_place() {
    for has_ended in [false, true] {
        let (mut cluster, _) = world_with_shards(Some(2));
        if has_ended {
            cluster.finish();
        }
        cluster.send(ClusterEvent::NodeDraining(NodeId(1)));
        while !cluster.coordinator.is_drained(NodeId(1)) {
            assert!(cluster.now < 600_000);
            cluster.step();
            cluster.send(ClusterEvent::Ticked);
        }
        cluster.kill(NodeId(1));
        assert_eq!(cluster.copies_per_partition(), [2; PARTITIONS], "ended: {has_ended}");
    }
}

#[test]
fn a_stored_study_with_one_copy_gets_its_replicas_from_the_next_leader() {
    let (mut cluster, study) = world_with_shards(None);
    let placement: Placement = (1..=3).map(|node| vec![NodeId(node)]).collect();
    for (partition, holders) in placement.iter().enumerate() {
        for (_, node) in cluster.nodes.iter_mut().filter(|(id, _)| !holders.contains(id)) {
            node.blobs.remove(&training_blob(partition));
        }
    }
    cluster.catalog.apply(&ClusterRecord::Placed { study, placement }).unwrap();
    cluster.coordinator =
        Coordinator::new(&cluster.catalog, Term(2), CLASS, 2, Timestamp(cluster.now));
    cluster.coordinator.find_origins_with(all_in_s3);
    for node in 1..=3 {
        cluster.join(NodeId(node));
        cluster.wait(1_000);
    }
    assert_eq!(cluster.copies_per_partition(), [2; PARTITIONS]);
    assert_eq!(cluster.downloads, [], "nodes that report late have lost nothing");
}

#[test]
fn a_shard_that_still_has_a_copy_is_not_downloaded() {
    let (mut cluster, _) = world_with_shards(None);
    cluster.kill(NodeId(2));
    cluster.wait(REPLACE_MILLIS + 1_000);
    assert_eq!(cluster.copies_per_partition(), [2; PARTITIONS]);
    cluster.finish();
    assert_eq!(cluster.downloads, []);
}

#[test]
fn a_lost_shard_is_downloaded_by_one_node_and_its_study_waits_without_pausing() {
    let (mut undisturbed, study) = world_with_shards(Some(1));
    undisturbed.finish();
    let (mut cluster, _) = world_with_a_lost_shard();
    let blob = training_blob(1);
    let node = cluster.await_download(blob);
    cluster.run_for_seconds(50);
    assert_eq!(cluster.phase(study), Phase::Running);
    assert_eq!(cluster.downloads, []);
    assert_eq!(cluster.await_download(blob), node, "the order may have been lost");
    cluster.finish_download(node, blob);
    cluster.finish();
    assert_eq!(cluster.last_checkpoints(study), undisturbed.last_checkpoints(study));
    assert_eq!(cluster.coordinator.downloads.next_deadline(), None);
}

#[test]
fn a_holder_that_restarts_in_time_saves_the_download() {
    let (mut cluster, _) = world_with_a_lost_shard();
    cluster.run_for_seconds(7);
    cluster.join(NodeId(2));
    cluster.finish();
    assert_eq!(cluster.downloads, []);
}

#[test]
fn another_node_downloads_if_the_first_one_fails_or_dies() {
    for dies in [false, true] {
        let (mut cluster, study) = world_with_a_lost_shard();
        let blob = training_blob(1);
        let first = cluster.await_download(blob);
        if dies {
            cluster.kill(first);
        } else {
            cluster.fail_download(first, blob, "it is not under node.data_roots");
        }
        let second = cluster.await_download(blob);
        assert_ne!(second, first);
        cluster.run_for_seconds(20);
        assert_eq!(cluster.phase(study), Phase::Running);
    }
}

#[test]
fn a_study_pauses_with_the_errors_of_all_nodes_and_resumes_when_a_retry_succeeds() {
    let (mut cluster, study) = world_with_a_lost_shard();
    let blob = training_blob(1);
    for _ in 0..2 {
        let node = cluster.await_download(blob);
        cluster.fail_download(node, blob, "it has changed");
    }
    cluster.run_for_seconds(10);
    let Phase::Paused(Pause::DataLost(why)) = cluster.phase(study) else { panic!("it runs") };
    let expected = "train-1 cannot be downloaded again (node1, node3: it has changed)";
    assert!(why.contains(expected), "{why}");
    let node = cluster.await_download(blob);
    cluster.finish_download(node, blob);
    cluster.finish();
}

#[test]
fn a_lost_shard_without_an_origin_pauses_its_study() {
    let (mut cluster, study) = world_with_a_lost_shard();
    cluster.coordinator.find_origins_with(|_| BTreeMap::new());
    cluster.run_for_seconds(30);
    assert!(matches!(cluster.phase(study), Phase::Paused(Pause::DataLost(_))));
    assert_eq!(cluster.downloads, []);
}

/// Three nodes that cache six shards of a store, two on each.
fn world_with_a_store() -> (TestCluster, StudyId) {
    let mut cluster = TestCluster::new(3);
    let prefix = "s3://sets/".to_owned();
    let manifest = Manifest::of_shards(Shards {
        partitions: (0..6).map(|partition| vec![shard(&format!("train-{partition}"))]).collect(),
        validation: vec![shard("validation")],
        in_place: true,
        replicas: Some(1),
        store: Some(StorePrefixes { training: prefix.clone(), validation: Some(prefix) }),
        ..Shards::default()
    });
    let creation = Box::new(Creation { manifest, ..creation(4, 2, 6) });
    let placement = cluster.coordinator.plan_study(&creation);
    let study = cluster.catalog.next_study();
    cluster.send(ClusterEvent::Created { creation, placement, priority: DEFAULT_PRIORITY });
    (cluster, study)
}

#[test]
fn the_last_node_takes_over_all_cached_shards() {
    let (mut undisturbed, study) = world_with_a_store();
    undisturbed.finish();
    let (mut cluster, _) = world_with_a_store();
    cluster.kill(NodeId(2));
    cluster.kill(NodeId(3));
    while !cluster.ended() {
        assert_eq!(cluster.phase(study), Phase::Running);
        assert!(cluster.now < 1_000_000, "the study does not end");
        cluster.step();
    }
    assert_eq!(cluster.downloads, []);
    assert_eq!(cluster.last_checkpoints(study), undisturbed.last_checkpoints(study));
}

#[test]
fn a_node_that_cannot_read_the_store_fails_no_trial() {
    let (mut undisturbed, study) = world_with_a_store();
    undisturbed.finish();
    let (mut cluster, _) = world_with_a_store();
    while !cluster.ended() {
        assert!(cluster.now < 1_000_000, "the study does not end");
        let assigned = &mut cluster.nodes.get_mut(&NodeId(2)).unwrap().assigned;
        match assigned.pop() {
            Some((_, start)) => {
                let failure = Failure::DataUnusable("access is denied".to_owned());
                let event = Event::UnitFailed(start.attempt, failure);
                cluster.send(ClusterEvent::Study { study, event });
            }
            None => drop(cluster.step()),
        }
    }
    assert_eq!(cluster.last_checkpoints(study), undisturbed.last_checkpoints(study));
}
