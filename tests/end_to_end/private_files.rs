//! Files that a run or a node stores are readable only by their owner.

use crate::cluster::harness::Layout;
use crate::cluster::reference::Plot;
use crate::sandbox::Sandbox;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Asserts owner-only permissions on `path` and everything below it, and returns the number of
/// entries.
#[track_caller]
fn require_private(path: &Path) -> usize {
    let about = fs::metadata(path).unwrap();
    let expected = if about.is_dir() { 0o700 } else { 0o600 };
    let mode = about.permissions().mode() & 0o777;
    assert_eq!(mode, expected, "{} has mode {mode:o}", path.display());
    let entries = fs::read_dir(path).into_iter().flatten();
    1 + entries.map(|entry| require_private(&entry.unwrap().path())).sum::<usize>()
}

#[test]
fn the_journal_and_the_blobs_of_a_run_are_for_their_owner_and_its_results_may_be_shared() {
    let sandbox = Sandbox::new();
    sandbox.run("here", &[]);
    assert!(require_private(&sandbox.path("here/blobs")) > 5);
    require_private(&sandbox.path("here/journal.redb"));
    let report = fs::metadata(sandbox.path("here/report.html")).unwrap();
    let own = fs::metadata(sandbox.path("study.toml")).unwrap();
    assert_eq!(report.permissions().mode(), own.permissions().mode(), "as any file of the user");
}

#[test]
fn everything_that_a_node_stores_is_for_its_owner() {
    let mut cluster = Layout::voters(1, "delay:50").start();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.await_units(plot.name, 5);
    cluster.stop_all();
    assert!(require_private(cluster.node("node1").data()) > 10);
}
