//! Cluster membership and voters, under different configurations and failures.

use super::harness::{Cluster, Layout};
use super::reference::Plot;
use super::waiting::{DEADLINE, await_some, holds};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use wallaby_actors::cluster::api_types::{MemberInfo, MembersInfo, NodeState, Role, StudyPhase};

/// The exit code of a node that is not admitted to its cluster.
const NOT_ADMITTED: i32 = 14;

impl Cluster {
    fn members(&self) -> MembersInfo {
        serde_json::from_str(&self.said(&["members", "--json"])).unwrap()
    }

    /// Waits until exactly these nodes are voters, and all are alive.
    #[track_caller]
    pub(super) fn await_voters(&self, expected: &[&str]) -> Vec<MemberInfo> {
        await_some(&format!("{expected:?} vote"), DEADLINE, || {
            let members = self.members();
            let votes = |it: &MemberInfo| matches!(it.role, Role::Leader | Role::Voter);
            let voters: Vec<MemberInfo> =
                members.members.iter().filter(|it| votes(it)).cloned().collect();
            let mut names: Vec<&str> = voters.iter().map(|it| it.name.as_str()).collect();
            names.sort_unstable();
            let there = voters.iter().all(|it| it.state == NodeState::Alive);
            holds(names == expected && there, || format!("{members:#?}")).map(|()| voters)
        })
    }

    /// Overrides one node's seeds.
    fn set_seeds(&mut self, name: &str, seeds: &[&str]) {
        let seeds: Vec<String> =
            seeds.iter().map(|seed| self.node(seed).address.to_string()).collect();
        let variables = &mut self.node_mut(name).variables;
        variables.insert("WALLABY_CLUSTER_SEEDS".to_owned(), seeds.join(","));
    }
}

#[test]
fn nodes_found_one_cluster_whatever_the_order_of_their_seeds() {
    let mut cluster = Layout::voters(3, "").set_up();
    // Each lists itself first, and one lists only itself.
    cluster.set_seeds("node1", &["node1"]);
    cluster.set_seeds("node2", &["node2", "node1"]);
    cluster.set_seeds("node3", &["node3", "node2"]);
    cluster.start_all();
    let leaders: Vec<String> = ["node1", "node2", "node3"]
        .iter()
        .flat_map(|witness| cluster.seen_by(witness).unwrap())
        .filter(|node| node.role == Role::Leader)
        .map(|node| node.name)
        .collect();
    assert!(leaders.len() == 3 && leaders.iter().all(|it| *it == leaders[0]), "{leaders:?}");
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.conclude(&plot);
}

#[test]
fn a_voter_that_never_comes_back_is_replaced_and_the_next_death_stops_nothing() {
    // With three replicas, every partition survives the two failures.
    let mut cluster = Layout { nodes: 4, replicas: 3, ..Layout::voters(3, "delay:100") }.set_up();
    cluster.set_variable("WALLABY_CLUSTER_REPLACE_AFTER", "2s");
    cluster.start_all();
    cluster.await_voters(&["node1", "node2", "node3"]);
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.await_units(plot.name, 4);
    cluster.kill("node1");
    cluster.await_voters(&["node2", "node3", "node4"]);
    cluster.kill("node2");
    cluster.await_leader_but(&["node1", "node2"]);
    cluster.await_phase(plot.name, StudyPhase::Ended, DEADLINE);
    // A dead member is removed by command.
    let said = cluster.said(&["members", "remove", "node1"]);
    assert!(!said.contains("node1"), "{said}");
    for name in ["node1", "node2"].iter() {
        cluster.start(name);
    }
    cluster.await_ready();
    cluster.conclude(&plot);
}

#[test]
fn a_cluster_grows_from_one_voter_to_five_and_shrinks_again_under_a_study() {
    let mut cluster = Layout { nodes: 5, ..Layout::voters(1, "delay:80") }.start();
    let plot = Plot { trials: 8, ..Plot::default() };
    cluster.submit(&plot, &[]);
    for target in ["3", "5", "3", "1"] {
        let said = cluster.said(&["members", "target", target]);
        let expected = format!("{target} of {target} voters are online");
        assert!(said.contains(&expected), "{said}");
    }
    let said = cluster.wallaby(&["members", "target", "2"]).finish();
    assert!(said.err.contains("cannot have 2 voters, expected 1, 3, 5 or 7"), "{said:?}");
    let checked = cluster.conclude(&plot);
    assert_eq!(checked.failures, 0, "{checked:?}");
}

#[test]
fn operators_choose_who_votes() {
    let cluster = Layout { nodes: 4, ..Layout::voters(3, "") }.start();
    cluster.said(&["members", "promote", "node4"]);
    let voters = cluster.members().members.into_iter().filter(|it| it.role != Role::Trainer);
    assert!(voters.into_iter().any(|it| it.name == "node4"));
    let leader = cluster.leader();
    let said = cluster.said(&["members", "demote", &leader]);
    assert!(
        !said.lines().any(|line| line.starts_with(&leader) && line.contains("voter")),
        "{said}"
    );
    assert_eq!(cluster.members().members.iter().filter(|it| it.role != Role::Trainer).count(), 3);
}

/// A cluster of three voters, and a fourth node that is not started.
fn three_of_four(faults: &'static str) -> (Cluster, Vec<MemberInfo>) {
    let mut cluster = Layout { nodes: 4, ..Layout::voters(3, faults) }.set_up();
    for name in ["node1", "node2", "node3"].iter() {
        cluster.start(name);
    }
    cluster.await_ready();
    let voters = cluster.await_voters(&["node1", "node2", "node3"]);
    (cluster, voters)
}

#[test]
fn the_name_of_a_node_that_is_there_is_refused_and_nobody_is_disturbed() {
    let (mut cluster, before) = three_of_four("delay:100");
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.start_with("node4", &["--name", "node2"]);
    assert_eq!(cluster.await_end("node4"), Some(NOT_ADMITTED), "{}", cluster.node("node4").tail());
    let said = cluster.node("node4").log_of_this_life();
    assert!(said.contains("the name \"node2\" is taken"), "{said}");
    let after = cluster.await_voters(&["node1", "node2", "node3"]);
    let numbers = |voters: &[MemberInfo]| voters.iter().map(|it| it.id).collect::<Vec<_>>();
    assert_eq!(numbers(&after), numbers(&before));
    let checked = cluster.conclude(&plot);
    assert_eq!((checked.repeated, checked.failures), (0, 0), "{checked:?}");
}

#[test]
fn a_voter_with_an_old_disk_joins_as_a_new_one_and_takes_nothing_with_it() {
    let mut cluster = Layout::voters(3, "").start();
    let victim = cluster.followers().remove(0);
    let data = cluster.node(&victim).data().to_owned();
    let copy = cluster.sandbox.path("copy");
    cluster.kill(&victim);
    copy_folder(&data, &copy);
    cluster.start(&victim);
    cluster.await_ready();
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.await_phase(plot.name, StudyPhase::Ended, DEADLINE);
    let before = cluster.await_voters(&["node1", "node2", "node3"]);

    cluster.kill(&victim);
    cluster.wipe(&victim);
    copy_folder(&copy, &data);
    cluster.start(&victim);
    cluster.await_ready();
    let number = |voters: &[MemberInfo]| voters.iter().find(|it| it.name == victim).unwrap().id;
    await_some("it votes under another number", DEADLINE, || {
        let after = cluster.await_voters(&["node1", "node2", "node3"]);
        holds(number(&after) != number(&before), || format!("{after:?}"))
    });
    let said = cluster.node(&victim).log();
    assert!(said.contains("it is a stale copy; this node joins as a new one"), "{said}");
    cluster.conclude(&plot);
}

#[test]
fn a_node_with_a_copy_of_anothers_folder_does_not_vote_in_its_place() {
    let (mut cluster, before) = three_of_four("");
    // A snapshot of a whole machine, started beside it. A copy taken during a write would be torn.
    cluster.freeze("node3");
    copy_folder(cluster.node("node3").data(), cluster.node("node4").data());
    cluster.thaw("node3");
    // The original advances, so the copy is also stale. It must be rejected as a duplicate first.
    let plot = Plot::default();
    cluster.submit(&plot, &[]);
    cluster.await_phase(plot.name, StudyPhase::Ended, DEADLINE);
    cluster.await_ready();
    for name in ["node4", "node3"] {
        cluster.start_with("node4", &["--name", name]);
        let end = cluster.await_end("node4");
        assert_eq!(end, Some(NOT_ADMITTED), "{}", cluster.node("node4").tail());
        let said = cluster.node("node4").log_of_this_life();
        assert!(said.contains("runs with a copy of this data folder"), "{said}");
    }
    let ids = |voters: &[MemberInfo]| voters.iter().map(|it| it.id).collect::<BTreeSet<_>>();
    assert_eq!(ids(&cluster.await_voters(&["node1", "node2", "node3"])), ids(&before));
    cluster.wipe("node4");
    cluster.start("node4");
    cluster.await_ready();
}

fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy_folder(&entry.path(), &target),
            false => _ = fs::copy(entry.path(), target).unwrap(),
        }
    }
}
