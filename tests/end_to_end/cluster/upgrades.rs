//! Nodes of two protocol versions in one cluster, as during a rolling upgrade.

mod old_release;

use super::harness::ClusterLayout;
use super::reference::TestStudy;
use wallaby_journal::read_journal;

const PROTOCOLS: &str = "WALLABY_PROTOCOLS";

/// The protocols with which a node or client stands in for a release.
const RELEASE_0_6: &str = "14-14";
const RELEASE_0_5: &str = "1-13";

#[test]
fn a_cluster_is_upgraded_node_by_node_while_a_study_runs() {
    let mut cluster = ClusterLayout::voters(3, "delay:100").set_up();
    cluster.set_variable(PROTOCOLS, RELEASE_0_6);
    cluster.start_all();
    let test_study = TestStudy::default();
    cluster.submission(&test_study, &[]).env(PROTOCOLS, RELEASE_0_6).finish().expect(0);
    for (name, units) in [("node1", 10), ("node2", 30), ("node3", 50)] {
        cluster.await_units(test_study.name, units);
        cluster.kill(name);
        let (records, _) = read_journal(&cluster.node(name).data().join("journal.redb")).unwrap();
        assert!(records.iter().all(|(_, bytes)| bytes[0] == 11), "{name} got a newer record");
        cluster.node_mut(name).variables.remove(PROTOCOLS);
        cluster.start(name);
        cluster.await_ready();
    }
    cluster.wallaby(&["trials", test_study.name]).env(PROTOCOLS, RELEASE_0_6).finish().expect(0);
    cluster.finish_and_check(&test_study);
}

#[test]
fn nodes_and_clients_before_release_0_6_are_rejected_with_both_protocols() {
    let mut cluster = ClusterLayout { nodes: 2, ..ClusterLayout::voters(1, "") }.set_up();
    cluster.start("node1");
    cluster.await_ready();
    let client = cluster.wallaby(&["nodes"]).env(PROTOCOLS, RELEASE_0_5).finish().expect(14);
    client.expect_stderr("protocol 14 to 15").expect_stderr("protocol 1 to 13");

    cluster.set_variable_of("node2", PROTOCOLS, RELEASE_0_5);
    cluster.start("node2");
    assert_eq!(cluster.await_exit("node2"), Some(14), "{}", cluster.node("node2").tail());
    let log = cluster.node("node2").log();
    assert!(log.contains("protocol 14 to 15") && log.contains("protocol 1 to 13"), "{log}");
    assert!(cluster.state_seen_by("node1", "node2").is_err());
}

#[test]
fn nodes_show_the_version_and_commit_of_their_binary() {
    let cluster = ClusterLayout::voters(1, "").start();
    let printed = cluster.run_ok(&["--version"]);
    let version = env!("CARGO_PKG_VERSION");
    let commit = env!("WALLABY_BUILD_COMMIT");
    assert_eq!(printed, format!("wallaby {version} ({commit})\n"));
    assert!(cluster.run_ok(&["nodes"]).contains(&format!(" {version} ({commit}) ")));
    let node = cluster.state_seen_by("node1", "node1").unwrap();
    assert_eq!((node.version.as_str(), node.commit.as_deref()), (version, Some(commit)));
}
