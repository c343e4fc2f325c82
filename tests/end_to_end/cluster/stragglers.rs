//! A straggler: one node that is much slower than the others.

use super::checker::CheckSummary;
use super::harness::ClusterLayout;
use super::measure::print_ratio;
use super::reference::TestStudy;
use super::waiting::DEADLINE;
use std::collections::BTreeMap;
use wallaby::wallaby_core::ids::NodeId;
use wallaby::wallaby_core::record::{Commit, JournalEntry, Record};
use wallaby_actors::cluster::api_types::StudyPhase;

/// The maximum ratio of a study's duration to the ideal duration on the fast nodes alone. It is 1.5
/// on an idle machine, and would be 6.7 if the slow node ran its third of the units.
const STRETCH_MAX: f64 = 3.0;

/// Timing statistics from a study's records.
struct Timings {
    /// Each node's number of units and their mean duration in milliseconds.
    nodes: BTreeMap<NodeId, (usize, f64)>,
    /// From the first start to the last result.
    took_millis: f64,
}

impl Timings {
    fn of(entries: &[JournalEntry]) -> Self {
        let commit = |entry: &JournalEntry| match &entry.record {
            Record::UnitCommitted(commit) => Some((commit.clone(), entry.at)),
            _ => None,
        };
        let commits: Vec<(Commit, _)> = entries.iter().filter_map(commit).collect();
        let started = commits.iter().map(|(commit, _)| commit.started).min().unwrap();
        let ended = commits.iter().map(|(_, at)| *at).max().unwrap();
        let mut millis: BTreeMap<NodeId, Vec<u64>> = BTreeMap::new();
        for (commit, _) in commits {
            millis.entry(commit.slot.node).or_default().push(commit.output.millis);
        }
        let mean = |all: &Vec<u64>| all.iter().sum::<u64>() as f64 / all.len() as f64;
        let nodes = millis.iter().map(|(node, all)| (*node, (all.len(), mean(all)))).collect();
        Self { nodes, took_millis: ended.millis_since(started) as f64 }
    }
}

/// Runs a study with one node ten times slower than the others, and checks its result.
fn run_with_a_slow_node() -> (NodeId, Timings, CheckSummary) {
    let mut cluster = ClusterLayout::voters(3, "delay:80").set_up();
    cluster.set_faults("node3", "delay:800");
    cluster.start_all();
    let test_study = TestStudy { epochs: 4, ..TestStudy::default() };
    cluster.submit(&test_study, &["--set", "run.speculative=true"]);
    let slow = NodeId(cluster.state_seen_by("node1", "node3").unwrap().id);
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    let entries = cluster.query(|api, node| api.records(node, test_study.name)).unwrap();
    let checked = cluster.finish_and_check(&test_study);
    (slow, Timings::of(&entries), checked)
}

#[test]
fn a_node_ten_times_slower_than_the_others_changes_no_result() {
    run_with_a_slow_node();
}

#[test]
#[ignore = "a benchmark"]
fn straggler_runs_few_units_and_does_not_delay_the_study() {
    let (slow, pace, checked) = run_with_a_slow_node();
    assert_eq!((checked.repeated, checked.failures), (0, 0), "slow is not dead: {checked:?}");
    let (slow_units, slow_millis) = pace.nodes.get(&slow).copied().unwrap_or_default();
    let fast: Vec<(usize, f64)> =
        pace.nodes.iter().filter(|(node, _)| **node != slow).map(|(_, stats)| *stats).collect();
    assert_eq!(fast.len(), 2, "{:?}", pace.nodes);
    let fast_millis = fast.iter().map(|(_, mean)| mean).sum::<f64>() / 2.0;
    // Load on the machine slows all nodes alike.
    assert!(slow_millis > 3.0 * fast_millis, "it is slow: {:?}", pace.nodes);
    assert!(fast.iter().all(|(units, _)| slow_units * 2 < *units), "{:?}", pace.nodes);
    let units = slow_units + fast.iter().map(|(units, _)| units).sum::<usize>();
    let ideal_millis = units as f64 * fast_millis / 2.0;
    let stretch = pace.took_millis / ideal_millis;
    print_ratio("the time of a study over that of its fast nodes alone", stretch);
    assert!(stretch < STRETCH_MAX, "{stretch}: {:?}, {} ms", pace.nodes, pace.took_millis);
}
