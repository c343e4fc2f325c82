//! Deleting studies frees their space in the journal.

use super::harness::{Cluster, Layout};
use super::reference::Plot;
use super::waiting::{DEADLINE, await_some, holds};
use wallaby_actors::cluster::api_types::StudyPhase;

/// Runs and deletes `studies` small studies.
fn make_and_delete(cluster: &Cluster, studies: u32) {
    let plot = Plot { name: "passing", trials: 2, epochs: 1, partitions: 2 };
    for _ in 0..studies {
        cluster.submit(&plot, &[]);
        cluster.await_phase(plot.name, StudyPhase::Ended, DEADLINE);
        cluster.said(&["delete", plot.name, "--yes"]);
    }
}

#[test]
fn the_records_of_studies_that_are_deleted_leave_the_journal() {
    let mut cluster = Layout::voters(1, "").start();
    let address = cluster.node("node1").address;
    let metric = |cluster: &Cluster, name: &str| cluster.api.metric(address, name).unwrap();
    make_and_delete(&cluster, 60);
    let written = metric(&cluster, "wallaby_journal_records_total");
    assert!(written > 900.0, "{written} records");
    // Event log records remain, and so do records below the compaction threshold.
    await_some("records of no use leave the journal", DEADLINE, || {
        let entries = metric(&cluster, "wallaby_journal_entries");
        holds(entries < 500.0, || format!("{entries} entries of {written}"))
    });
    // The compacted journal must survive a restart and accept a new study.
    cluster.stop_all();
    cluster.start_all();
    cluster.conclude_study(&Plot::default());
}
