//! What a new user of a cluster meets first.

use super::harness::{Cluster, ClusterLayout};
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};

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

#[test]
fn a_single_voter_is_reported_until_the_remedy_is_applied() {
    let mut cluster = ClusterLayout { voters: 1, ..ClusterLayout::voters(3, "") }.start();
    let warning = "would not survive the loss of";
    let submitted = cluster.submission(&TINY, &[]).finish().expect(0);
    submitted.expect_stderr(warning).expect_stderr("`wallaby members target 3`");
    assert!(cluster.run_ok(&["status"]).contains(warning));

    cluster.run_ok(&["members", "target", "3"]);
    let await_status = |cluster: &Cluster, warns: bool| {
        poll_until("the status follows the voters", DEADLINE, || {
            let status = cluster.wallaby(&["status"]).finish().out;
            ensure(status.contains("tiny") && status.contains(warning) == warns, || status.clone())
        });
    };
    await_status(&cluster, false);
    let follower = cluster.followers().remove(0);
    cluster.kill(&follower);
    await_status(&cluster, true);
}
