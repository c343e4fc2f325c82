//! Nodes of two protocol versions in one cluster, as during a rolling upgrade.

use super::harness::Layout;
use super::reference::Plot;
use wallaby_actors::journal::read_journal;

const PROTOCOLS: &str = "WALLABY_PROTOCOLS";

#[test]
fn a_cluster_is_upgraded_node_by_node_while_a_study_runs() {
    let mut cluster = Layout::voters(3, "delay:100").set_up();
    let names = ["node1", "node2", "node3"];
    names.iter().for_each(|name| cluster.set_variable_of(name, PROTOCOLS, "1-1"));
    cluster.start_all();
    cluster.await_ready();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    for (name, units) in names.into_iter().zip([10, 30, 50]) {
        cluster.await_units(plot.name, units);
        cluster.kill(name);
        let (records, _) = read_journal(&cluster.node(name).data().join("journal.redb")).unwrap();
        assert!(records.iter().all(|(_, bytes)| bytes[0] == 2), "{name} got a record of format 3");
        cluster.set_variable_of(name, PROTOCOLS, "1-3");
        cluster.start(name);
        cluster.await_ready();
    }
    let client =
        |range| cluster.wallaby(&["trials", plot.name]).variable(PROTOCOLS, range).finish();
    client("1-1").expect(0);
    client("2-3").expect(0);
    client("4-5").expect(14).complains("protocol 1 to 3");
    cluster.said(&["label", plot.name, "--note", "upgraded"]);
    let journal = cluster.node(&cluster.leader()).data().join("journal.redb");
    cluster.conclude(&plot);
    assert_eq!(read_journal(&journal).unwrap().0.last().unwrap().1[0], 3);
}
