//! Nodes with less memory than their studies need.

use super::harness::{Cluster, ClusterLayout};
use super::waiting::DEADLINE;
use std::fs;
#[cfg(target_os = "linux")]
use wallaby_actors::cluster::api_types::StudyPhase;

/// The data of [`STUDY`] takes 123 MB, of which 98 MB are in its only partition.
const ROWS: usize = 60_000;
const COLUMNS: usize = 512;

const STUDY: &str = r#"
[data]
path = "wide.npy"
target = -1
task = "classification"
partitions = 1

[model]
hidden = [4]
batch_size = 256

[search.space]
learning_rate = [0.001, 0.01]

[budget]
trials = 2
epochs = 1
"#;

/// One node limited to 64 MiB, of which 24 MiB are for its two units.
fn small_node() -> Cluster {
    let mut cluster =
        ClusterLayout { slots: 2, replicas: 1, ..ClusterLayout::voters(1, "") }.set_up();
    let variables = &mut cluster.node_mut("node1").variables;
    variables.insert("WALLABY_NODE_MEMORY".to_owned(), "64MiB".to_owned());
    cluster.start_all();
    cluster
}

/// A numeric table in NumPy's `.npy` format, version 1. The last column has two classes.
fn table(rows: usize, columns: usize) -> Vec<u8> {
    let shape =
        format!("{{'descr': '<f4', 'fortran_order': False, 'shape': ({rows}, {columns}), }}");
    let head = format!("{shape:<117}\n");
    let mut bytes = b"\x93NUMPY\x01\x00".to_vec();
    bytes.extend((head.len() as u16).to_le_bytes());
    bytes.extend(head.into_bytes());
    let mut state = 1u32;
    for _ in 0..rows {
        let class = state >> 31;
        for column in 1..=columns {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let number = (state >> 8) as f32 / 16_777_216.0 + class as f32;
            let number = if column == columns { class as f32 } else { number };
            bytes.extend(number.to_le_bytes());
        }
    }
    bytes
}

#[test]
#[cfg(target_os = "linux")]
fn study_larger_than_memory_streams_from_disk_to_the_same_result() {
    let mut cluster = small_node();
    cluster.sandbox.write("wide.npy", table(ROWS, COLUMNS));
    cluster.sandbox.write("wide.toml", STUDY);
    cluster.run_ok(&["submit", "wide.toml"]);
    cluster.await_phase("wide", StudyPhase::Ended, DEADLINE);
    let node = cluster.node_mut("node1");
    assert!(node.try_wait().is_none(), "the node is still running");
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid().unwrap())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap().trim();
    let kibibytes: usize = peak.strip_suffix(" kB").unwrap().parse().unwrap();
    let partition = ROWS * COLUMNS * 4 / 5 * 4 / 1024;
    assert!(kibibytes < partition, "the node took {kibibytes} KiB, its data has {partition}");
    cluster.sandbox.wallaby(&["run", "wide.toml", "--run", "alone"]).finish().expect(0);
    assert_eq!(cluster.run_ok(&["hashes", "wide"]), cluster.sandbox.hashes("alone"));
}

#[test]
fn model_too_large_for_any_node_is_rejected_with_both_sizes() {
    let cluster = small_node();
    cluster.sandbox.write("study.toml", STUDY.replace("wide.npy", "classes.csv"));
    let large = ["submit", "study.toml", "--set", "model.hidden=[4096, 4096]"];
    let rejected = cluster.wallaby(&large).finish().expect(3);
    let rejected =
        rejected.expect_stderr("node1: trial 0 (learning_rate = 0.001) is too large: it needs");
    rejected.expect_stderr("expected at most 26 MB, the limit for units on a node with 68 MB");
    assert_eq!(cluster.run_ok(&["status", "--json"]).trim(), "[]");
}

#[test]
fn killed_node_reports_the_unclean_shutdown_at_its_next_start() {
    let mut cluster = small_node();
    let note = cluster.node("node1").data().join("process.json");
    super::waiting::poll_until("a note of what it takes", DEADLINE, || {
        let bytes = fs::read(&note).map_err(|error| error.to_string())?;
        super::waiting::ensure(!bytes.is_empty(), || "it is empty".to_owned())
    });
    cluster.kill("node1");
    cluster.start("node1");
    cluster.await_ready();
    let log = cluster.node("node1").current_log();
    assert!(log.contains("the previous process on this node did not shut down cleanly"), "{log}");
    cluster.stop_all();
    assert!(!note.exists());
    cluster.start("node1");
    cluster.await_ready();
    let log = cluster.node("node1").current_log();
    assert!(!log.contains("did not shut down cleanly"), "{log}");
}
