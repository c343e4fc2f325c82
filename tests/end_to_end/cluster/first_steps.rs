//! What a new user of a cluster meets first.

use super::harness::ClusterLayout;
use super::reference::TestStudy;

const TINY: TestStudy = TestStudy { name: "tiny", trials: 1, epochs: 1, partitions: 2 };

#[test]
fn a_study_may_be_named_like_a_route() {
    let cluster = ClusterLayout::voters(1, "").start();
    cluster.submit(&TestStudy { name: "plan", ..TINY }, &[]);
    cluster.run_ok(&["wait", "plan"]);
    cluster.run_ok(&["fetch", "plan", "fetched"]);
    assert_eq!(cluster.run_ok(&["hashes", "plan"]), cluster.sandbox.hashes("fetched"));
    cluster.run_ok(&["delete", "plan", "--yes"]);
    assert!(cluster.studies().unwrap().is_empty());
}
