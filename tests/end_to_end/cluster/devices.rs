//! Clusters that mix CPU and GPU nodes. A software adapter stands in for the GPU.

use super::harness::Layout;
use super::reference::Plot;
use super::waiting::DEADLINE;
use wallaby::wallaby_core::ids::NodeId;
use wallaby::wallaby_core::record::Record;
use wallaby_actors::cluster::api_types::StudyPhase;

#[test]
fn a_node_with_a_card_does_no_unit_of_a_study_that_a_processor_began() {
    let mut cluster = Layout { nodes: 2, replicas: 1, ..Layout::voters(1, "") }.set_up();
    cluster.set_variable_of("node2", "WALLABY_SOFTWARE_CARDS", "1");
    cluster.start("node1");
    cluster.await_ready();
    cluster.start_with("node2", &["--device", "wgpu"]);
    cluster.await_ready();
    let [here, there] =
        ["node1", "node2"].map(|name| cluster.state_seen_by("node1", name).unwrap());
    assert_ne!(here.numerics, there.numerics);

    let plot = Plot { trials: 3, ..Plot::default() };
    plot.write(&cluster.sandbox);
    let arguments = ["submit".to_owned()].into_iter().chain(plot.arguments()).collect::<Vec<_>>();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let told = cluster.wallaby(&arguments).finish().expect(0).err;
    assert!(told.contains("node2 will not run this study"), "{told}");
    cluster.await_phase(plot.name, StudyPhase::Ended, DEADLINE);
    let entries = cluster.ask(|api, node| api.records(node, plot.name)).unwrap();
    let nodes = entries.iter().filter_map(|entry| match &entry.record {
        Record::UnitCommitted(commit) => Some(commit.slot.node),
        _ => None,
    });
    assert!(nodes.into_iter().all(|node| node == NodeId(here.id)));
    cluster.conclude(&plot);
}
