//! A study keeps its data, checkpoints and logs through drains, crashes and corruption, until it is
//! deleted.

use super::harness::{Cluster, ClusterLayout};
use super::heterogeneous::{for_programs, three_nodes};
use super::waiting::{DEADLINE, ensure, poll_until};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use wallaby_actors::cluster::api_types::{NodeState, StudyPhase};

const SCRIPT: &str = "echo greetings from $NODE; echo model $1 > $WALLABY_FOLDER/model";

/// node1 only coordinates, and a study of four trials has ended on node2 and node3.
fn ended_on_two_trainers() -> Cluster {
    let mut cluster = ClusterLayout { nodes: 3, ..ClusterLayout::voters(1, "") }.set_up();
    cluster.set_variable_of("node1", "WALLABY_NODE_SLOTS", "0");
    let cluster = for_programs(cluster);
    cluster.submit_script(4, SCRIPT);
    cluster.await_phase("script", StudyPhase::Ended, DEADLINE);
    cluster
}

fn has_all_logs(cluster: &Cluster) -> Result<(), String> {
    (0..4).try_for_each(|trial| {
        let log = cluster.wallaby(&["logs", "script", &trial.to_string()]).finish();
        ensure(log.out.contains("greetings from node"), || format!("{log:?}"))
    })
}

#[test]
fn drained_nodes_hand_over_the_checkpoints_code_and_logs_of_an_ended_study() {
    let mut cluster = ended_on_two_trainers();
    let hashes = cluster.run_ok(&["hashes", "script"]);
    // The copy that would stay is corrupt, and nothing has read it.
    let best = cluster.study("script").unwrap().best.unwrap().trial.to_string();
    let line = hashes.lines().find(|line| line.split_whitespace().next() == Some(&best));
    let digest = line.unwrap().split_whitespace().last().unwrap();
    poll_until("two copies of the best checkpoint", DEADLINE, || {
        let has_copy = |node: &&str| blob_path(&cluster, node, digest).exists();
        let holders = ["node1", "node2", "node3"].into_iter().filter(has_copy).count();
        ensure(holders >= 2, || format!("{holders} copies"))
    });
    let holders = ["node3", "node2", "node1"].map(|node| blob_path(&cluster, node, digest));
    let staying = holders.iter().find(|path| path.exists()).unwrap();
    let intact = corrupt(staying);
    for old in ["node2", "node3"] {
        cluster.run_ok(&["drain", old]);
        assert_eq!(cluster.await_exit(old), Some(0));
        cluster.wipe(old);
    }
    has_all_logs(&cluster).unwrap();
    assert_eq!(fs::read(blob_path(&cluster, "node1", digest)).unwrap(), intact);
    let digests = hashes.split_whitespace().filter(|word| word.len() == 64);
    let stored = digests.filter(|digest| blob_path(&cluster, "node1", digest).exists());
    assert_eq!(stored.count(), 4, "{hashes}");

    cluster.start("node2");
    cluster.run_ok(&["extend", "script", "--trials", "+1"]);
    cluster.run_ok(&["wait", "script"]);
    assert_eq!(cluster.study("script").unwrap().trials_done, 5);
}

#[test]
fn a_drained_node_leaves_its_logs_on_two_nodes() {
    let mut cluster = ended_on_two_trainers();
    cluster.run_ok(&["drain", "node2"]);
    assert_eq!(cluster.await_exit("node2"), Some(0));
    // The leader would make the second copy only later.
    cluster.kill("node1");
    let logs = files_under(cluster.node("node3").data().join("logs"));
    let complete = logs.iter().filter(|path| fs::read_to_string(path).unwrap().contains("loss: "));
    let trials: BTreeSet<_> = complete.filter_map(|path| path.file_name()).collect();
    assert_eq!(trials.len(), 4, "{logs:?}");
}

#[test]
fn the_event_log_lists_a_drained_leader_and_a_drained_trainer_as_drained() {
    let mut cluster = ClusterLayout { nodes: 5, ..ClusterLayout::voters(3, "") }.set_up();
    cluster.start_all();
    poll_until("the leader knows all nodes", DEADLINE, || {
        let events = cluster.run_ok(&["events"]);
        ensure(events.matches("has joined").count() >= 5, || events.clone())
    });
    for name in ["node5".to_owned(), cluster.leader()] {
        cluster.run_ok(&["drain", &name]);
        assert_eq!(cluster.await_exit(&name), Some(0));
        poll_until("its departure is logged", DEADLINE, || {
            let events = cluster.run_ok(&["events"]);
            ensure(events.contains(&format!("{name} was drained")), || events.clone())
        });
    }
}

#[test]
fn a_node_whose_handover_is_cut_short_says_that_its_folder_is_needed() {
    let mut cluster = ended_on_two_trainers();
    cluster.kill("node1");
    cluster.node("node2").signal(Signal::TERM);
    assert_eq!(cluster.await_exit("node2"), Some(0));
    let log = cluster.node("node2").full_log();
    assert!(log.contains("leaves before it has handed over; keep its folder"), "{log}");
}

#[test]
fn dead_nodes_do_not_block_an_exclusion_and_may_have_a_checkpoint_until_they_are_removed() {
    let mut cluster = ended_on_two_trainers();
    let hashes = cluster.run_ok(&["hashes", "script"]);
    for node in ["node2", "node3"] {
        cluster.kill(node);
        cluster.await_state("node1", node, &[NodeState::Left]);
    }
    let digests = hashes.split_whitespace().filter(|word| word.len() == 64);
    for path in digests.map(|digest| blob_path(&cluster, "node1", digest)) {
        if path.exists() {
            fs::remove_file(path).unwrap();
        }
    }
    let exclude_best = || {
        let best = cluster.study("script").unwrap().best.unwrap().trial.to_string();
        let arguments = ["label", "script", "--trial", &best, "--excluded", "true"];
        cluster.wallaby(&arguments).finish().expect(0)
    };
    for node in ["node2", "node3"] {
        exclude_best().expect_stderr(&format!("`wallaby members remove {node}`"));
        cluster.run_ok(&["members", "remove", node]);
    }
    exclude_best().expect_stderr("its checkpoint was not kept");
}

#[test]
fn logs_survive_killed_trainers_and_a_delete_reaches_nodes_that_were_down() {
    let mut cluster = ended_on_two_trainers();
    poll_until("node1 has a copy of each log", DEADLINE, || {
        let copies = files_under(cluster.node("node1").data().join("logs"));
        let complete = |path: &&PathBuf| fs::read_to_string(path).unwrap().contains("loss: ");
        let trials = copies.iter().filter(complete).filter_map(|path| path.file_name());
        let trials: BTreeSet<_> = trials.collect();
        ensure(trials.len() == 4, || format!("{copies:?}"))
    });
    cluster.kill("node2");
    cluster.kill("node3");
    has_all_logs(&cluster).unwrap();

    cluster.run_ok(&["delete", "script", "--yes"]);
    cluster.start("node2");
    cluster.start("node3");
    poll_until("no log is left", DEADLINE, || {
        let logs = cluster.nodes().iter().flat_map(|node| files_under(node.data().join("logs")));
        let logs: Vec<PathBuf> = logs.collect();
        ensure(logs.is_empty(), || format!("{logs:?}"))
    });
}

#[test]
fn a_corrupt_copy_is_reported_and_replaced() {
    let cluster = three_nodes();
    cluster.submit_script(1, SCRIPT);
    cluster.await_phase("script", StudyPhase::Ended, DEADLINE);
    let hashes = cluster.run_ok(&["hashes", "script"]);
    let digest = hashes.split_whitespace().last().unwrap();
    let holders = |content: Option<&[u8]>| {
        let is_holder = |name: &String| {
            let copy = fs::read(blob_path(&cluster, name, digest));
            copy.is_ok_and(|copy| content.is_none_or(|content| content == copy))
        };
        let holders: Vec<String> = cluster.running_nodes().into_iter().filter(is_holder).collect();
        ensure(holders.len() >= 2, || format!("{holders:?}")).map(|()| holders)
    };
    let holder = poll_until("two copies", DEADLINE, || holders(None)).remove(0);
    let intact = corrupt(&blob_path(&cluster, &holder, digest));

    // The client asks the node with the corrupt copy first.
    let seed = cluster.node(&holder).address.to_string();
    let fetch =
        cluster.wallaby(&["fetch", "script", "fetched"]).env("WALLABY_CLUSTER_SEEDS", &seed);
    fetch.finish().expect(0);
    poll_until("two intact copies", DEADLINE, || holders(Some(&intact)));
    poll_until("the event and the status", DEADLINE, || {
        let output = cluster.run_ok(&["events"]) + &cluster.run_ok(&["status", "script"]);
        let is_logged = output.contains(&format!("on node {holder} is corrupt"));
        ensure(is_logged && output.contains("intact copies"), || output.clone())
    });
}

/// Overwrites a file, and returns its former content.
fn corrupt(path: &Path) -> Vec<u8> {
    let intact = fs::read(path).unwrap();
    fs::set_permissions(path, PermissionsExt::from_mode(0o600)).unwrap();
    fs::write(path, vec![0; intact.len()]).unwrap();
    intact
}

fn blob_path(cluster: &Cluster, node: &str, digest: &str) -> PathBuf {
    cluster.node(node).data().join("blobs").join(&digest[..2]).join(&digest[2..])
}

fn files_under(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries.flatten().flat_map(|entry| files_under(entry.path())).collect(),
        Err(_) => Vec::from_iter(path.is_file().then_some(path)),
    }
}
