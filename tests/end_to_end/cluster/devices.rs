//! Clusters that mix CPU and GPU nodes. A software adapter stands in for the GPU.

use super::harness::ClusterLayout;
use super::reference::TestStudy;
use super::waiting::DEADLINE;
use wallaby::wallaby_core::ids::NodeId;
use wallaby::wallaby_core::record::Record;
use wallaby_actors::cluster::api_types::StudyPhase;

#[test]
fn gpu_node_runs_no_unit_of_a_study_started_on_cpu() {
    let mut cluster =
        ClusterLayout { nodes: 2, replicas: 1, ..ClusterLayout::voters(1, "") }.set_up();
    cluster.set_variable_of("node2", "WALLABY_SOFTWARE_CARDS", "1");
    cluster.start("node1");
    cluster.await_ready();
    cluster.start_with("node2", &["--device", "wgpu"]);
    // The node compiles its canary's kernels before it joins, which is slow on a software adapter.
    cluster.await_ready_within(5 * DEADLINE);
    let [cpu_node, gpu_node] =
        ["node1", "node2"].map(|name| cluster.state_seen_by("node1", name).unwrap());
    assert_ne!(cpu_node.numerics, gpu_node.numerics);

    let test_study = TestStudy { trials: 3, ..TestStudy::default() };
    test_study.write(&cluster.sandbox);
    let arguments =
        ["submit".to_owned()].into_iter().chain(test_study.arguments()).collect::<Vec<_>>();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let stderr = cluster.wallaby(&arguments).finish().expect(0).err;
    assert!(stderr.contains("node2 will not run this study"), "{stderr}");
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    let entries = cluster.query(|api, node| api.records(node, test_study.name)).unwrap();
    let nodes = entries.iter().filter_map(|entry| match &entry.record {
        Record::UnitCommitted(commit) => Some(commit.slot.node),
        _ => None,
    });
    assert!(nodes.into_iter().all(|node| node == NodeId(cpu_node.id)));
    cluster.finish_and_check(&test_study);
}
