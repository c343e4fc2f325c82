//! Files that a run or a node stores are readable only by their owner.

use crate::cluster::harness::ClusterLayout;
use crate::cluster::reference::TestStudy;
use crate::sandbox::Sandbox;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Asserts owner-only permissions on `path` and everything below it, and returns the number of
/// entries.
#[track_caller]
fn require_private(path: &Path) -> usize {
    let metadata = fs::metadata(path).unwrap();
    let expected = if metadata.is_dir() { 0o700 } else { 0o600 };
    let mode = metadata.permissions().mode() & 0o777;
    assert_eq!(mode, expected, "{} has mode {mode:o}", path.display());
    let entries = fs::read_dir(path).into_iter().flatten();
    1 + entries.map(|entry| require_private(&entry.unwrap().path())).sum::<usize>()
}

#[test]
fn journal_and_blobs_are_private_and_results_use_the_default_mode() {
    let sandbox = Sandbox::new();
    sandbox.run("here", &[]);
    assert!(require_private(&sandbox.path("here/blobs")) > 5);
    require_private(&sandbox.path("here/journal.redb"));
    let report = fs::metadata(sandbox.path("here/report.html")).unwrap();
    let user_file = fs::metadata(sandbox.path("study.toml")).unwrap();
    assert_eq!(
        report.permissions().mode(),
        user_file.permissions().mode(),
        "as any file of the user"
    );
}

#[test]
fn all_files_of_a_node_are_private() {
    let mut cluster = ClusterLayout::voters(1, "delay:50").start();
    let plot = TestStudy::default();
    cluster.submit(&plot, &[]);
    cluster.await_units(plot.name, 5);
    cluster.stop_all();
    assert!(require_private(cluster.node("node1").data()) > 10);
}
