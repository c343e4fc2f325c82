//! A node that does not belong to the cluster.

use super::harness::ClusterLayout;
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use wallaby_links::secret::Secret;

#[test]
fn node_with_another_secret_is_rejected_and_both_sides_log_it() {
    let mut cluster = ClusterLayout { nodes: 4, ..ClusterLayout::voters(3, "delay:20") }.set_up();
    for name in ["node1", "node2", "node3"].iter() {
        cluster.start(name);
    }
    cluster.await_ready();
    let other = cluster.sandbox.path("other.secret");
    Secret::generate().write_new(&other).unwrap();
    let outsider = cluster.node_mut("node4");
    let path = other.to_str().unwrap().to_owned();
    outsider.variables.insert("WALLABY_CLUSTER_SECRET_FILE".to_owned(), path);
    cluster.start("node4");
    let code = cluster.await_exit("node4");
    let output = cluster.node("node4").log();
    assert!(output.contains("has another cluster secret"), "{output}");
    assert_eq!(code, Some(14), "{output}");
    poll_until("a node of the cluster logs the rejected peer", DEADLINE, || {
        let has_rejection = |log: String| log.contains("it has another cluster secret, or none");
        let logged = cluster.nodes().iter().take(3).any(|node| has_rejection(node.log()));
        ensure(logged, || "no node logs it".to_owned())
    });
    let nodes = cluster.seen_by("node1").unwrap();
    assert!(nodes.iter().all(|node| node.name != "node4"), "{nodes:?}");
    let test_study = TestStudy { trials: 2, epochs: 1, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    cluster.finish_and_check(&test_study);
}
