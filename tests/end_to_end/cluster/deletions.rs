//! Deleting studies frees their space in the journal.

use super::harness::{Cluster, ClusterLayout};
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use wallaby_actors::cluster::api_types::StudyPhase;

/// Runs and deletes `studies` small studies.
fn make_and_delete(cluster: &Cluster, studies: u32) {
    let test_study = TestStudy { name: "passing", trials: 2, epochs: 1, partitions: 2 };
    for _ in 0..studies {
        cluster.submit(&test_study, &[]);
        cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
        cluster.run_ok(&["delete", test_study.name, "--yes"]);
    }
}

#[test]
fn records_of_deleted_studies_are_compacted_away() {
    let mut cluster = ClusterLayout::voters(1, "").start();
    let address = cluster.node("node1").address;
    let metric = |cluster: &Cluster, name: &str| cluster.api.metric(address, name).unwrap();
    make_and_delete(&cluster, 60);
    let written = metric(&cluster, "wallaby_journal_records_total");
    assert!(written > 900.0, "{written} records");
    // Event log records remain, and so do records below the compaction threshold.
    poll_until("records of no use leave the journal", DEADLINE, || {
        let entries = metric(&cluster, "wallaby_journal_entries");
        ensure(entries < 500.0, || format!("{entries} entries of {written}"))
    });
    // The compacted journal must survive a restart and accept a new study.
    cluster.stop_all();
    cluster.start_all();
    cluster.submit_and_check(&TestStudy::default());
}
