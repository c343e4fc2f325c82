//! Cluster membership and voters, under different configurations and failures.

use super::harness::{Cluster, ClusterLayout};
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use wallaby_actors::cluster::api_types::{MemberInfo, MembersInfo, NodeState, Role, StudyPhase};

/// The exit code of a node that is not admitted to its cluster.
const NOT_ADMITTED: i32 = 14;

/// The exit code of a node whose journal is corrupt.
const CORRUPT: i32 = 7;

impl Cluster {
    fn members(&self) -> MembersInfo {
        serde_json::from_str(&self.run_ok(&["members", "--json"])).unwrap()
    }

    /// Waits until exactly these nodes are voters, and all are alive.
    #[track_caller]
    pub(super) fn await_voters(&self, expected: &[&str]) -> Vec<MemberInfo> {
        poll_until(&format!("{expected:?} vote"), DEADLINE, || {
            let members = self.members();
            let votes = |member: &MemberInfo| matches!(member.role, Role::Leader | Role::Voter);
            let voters: Vec<MemberInfo> =
                members.members.iter().filter(|member| votes(member)).cloned().collect();
            let mut names: Vec<&str> = voters.iter().map(|member| member.name.as_str()).collect();
            names.sort_unstable();
            let all_alive = voters.iter().all(|member| member.state == NodeState::Alive);
            ensure(names == expected && all_alive, || format!("{members:#?}")).map(|()| voters)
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
fn nodes_bootstrap_one_cluster_regardless_of_seed_order() {
    let mut cluster = ClusterLayout::voters(3, "").set_up();
    // Each lists itself first, and one lists only itself.
    cluster.set_seeds("node1", &["node1"]);
    cluster.set_seeds("node2", &["node2", "node1"]);
    cluster.set_seeds("node3", &["node3", "node2"]);
    cluster.start_all();
    let leaders: Vec<String> = ["node1", "node2", "node3"]
        .iter()
        .flat_map(|observer| cluster.seen_by(observer).unwrap())
        .filter(|node| node.role == Role::Leader)
        .map(|node| node.name)
        .collect();
    assert!(
        leaders.len() == 3 && leaders.iter().all(|leader| *leader == leaders[0]),
        "{leaders:?}"
    );
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.finish_and_check(&test_study);
}

#[test]
fn dead_voter_is_replaced_so_the_cluster_survives_a_second_failure() {
    // With three replicas, every partition survives the two failures.
    let mut cluster =
        ClusterLayout { nodes: 4, replicas: 3, ..ClusterLayout::voters(3, "delay:100") }.set_up();
    cluster.set_variable("WALLABY_CLUSTER_REPLACE_AFTER", "2s");
    cluster.start_all();
    cluster.await_voters(&["node1", "node2", "node3"]);
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, 4);
    cluster.kill("node1");
    cluster.await_voters(&["node2", "node3", "node4"]);
    cluster.kill("node2");
    cluster.await_leader_except(&["node1", "node2"]);
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    // A dead member is removed by command.
    let output = cluster.run_ok(&["members", "remove", "node1"]);
    assert!(!output.contains("node1"), "{output}");
    for name in ["node1", "node2"].iter() {
        cluster.start(name);
    }
    cluster.await_ready();
    cluster.finish_and_check(&test_study);
}

#[test]
fn a_cluster_grows_from_one_voter_to_five_and_shrinks_again_under_a_study() {
    let mut cluster = ClusterLayout { nodes: 5, ..ClusterLayout::voters(1, "delay:80") }.start();
    let test_study = TestStudy { trials: 8, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    for target in ["3", "5", "3", "1"] {
        let output = cluster.run_ok(&["members", "target", target]);
        let expected = format!("{target} of {target} voters are online");
        assert!(output.contains(&expected), "{output}");
    }
    let output = cluster.wallaby(&["members", "target", "2"]).finish();
    assert!(output.err.contains("cannot have 2 voters, expected 1, 3, 5 or 7"), "{output:?}");
    let checked = cluster.finish_and_check(&test_study);
    assert_eq!(checked.failures, 0, "{checked:?}");
}

#[test]
fn operators_choose_who_votes() {
    let cluster = ClusterLayout { nodes: 4, ..ClusterLayout::voters(3, "") }.start();
    cluster.run_ok(&["members", "promote", "node4"]);
    let voters =
        cluster.members().members.into_iter().filter(|member| member.role != Role::Trainer);
    assert!(voters.into_iter().any(|member| member.name == "node4"));
    let leader = cluster.leader();
    let output = cluster.run_ok(&["members", "demote", &leader]);
    assert!(
        !output.lines().any(|line| line.starts_with(&leader) && line.contains("voter")),
        "{output}"
    );
    assert_eq!(
        cluster.members().members.iter().filter(|member| member.role != Role::Trainer).count(),
        3
    );
}

/// A cluster of three voters, and a fourth node that is not started.
fn three_of_four(faults: &'static str) -> (Cluster, Vec<MemberInfo>) {
    let mut cluster = ClusterLayout { nodes: 4, ..ClusterLayout::voters(3, faults) }.set_up();
    for name in ["node1", "node2", "node3"].iter() {
        cluster.start(name);
    }
    cluster.await_ready();
    let voters = cluster.await_voters(&["node1", "node2", "node3"]);
    (cluster, voters)
}

#[test]
fn duplicate_node_name_is_rejected_without_disruption() {
    let (mut cluster, before) = three_of_four("delay:100");
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.start_with("node4", &["--name", "node2"]);
    assert_eq!(cluster.await_exit("node4"), Some(NOT_ADMITTED), "{}", cluster.node("node4").tail());
    let output = cluster.node("node4").current_log();
    assert!(output.contains("the name \"node2\" is taken"), "{output}");
    let after = cluster.await_voters(&["node1", "node2", "node3"]);
    let numbers = |voters: &[MemberInfo]| voters.iter().map(|member| member.id).collect::<Vec<_>>();
    assert_eq!(numbers(&after), numbers(&before));
    let checked = cluster.finish_and_check(&test_study);
    assert_eq!((checked.repeated, checked.failures), (0, 0), "{checked:?}");
}

#[test]
fn voter_with_stale_disk_rejoins_as_a_new_node() {
    let mut cluster = ClusterLayout::voters(3, "").start();
    let victim = cluster.followers().remove(0);
    let data = cluster.node(&victim).data().to_owned();
    let copy = cluster.sandbox.path("copy");
    cluster.kill(&victim);
    copy_folder(&data, &copy);
    cluster.start(&victim);
    cluster.await_ready();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    let before = cluster.await_voters(&["node1", "node2", "node3"]);

    cluster.kill(&victim);
    cluster.wipe(&victim);
    copy_folder(&copy, &data);
    cluster.start(&victim);
    cluster.await_ready();
    let number =
        |voters: &[MemberInfo]| voters.iter().find(|member| member.name == victim).unwrap().id;
    poll_until("it votes under another number", DEADLINE, || {
        let after = cluster.await_voters(&["node1", "node2", "node3"]);
        ensure(number(&after) != number(&before), || format!("{after:?}"))
    });
    let output = cluster.node(&victim).log();
    assert!(output.contains("it is a stale copy; this node joins as a new one"), "{output}");
    cluster.finish_and_check(&test_study);
}

#[test]
fn voter_with_a_corrupt_journal_keeps_it_until_the_others_are_a_quorum() {
    let mut cluster = ClusterLayout::voters(3, "").start();
    let before = cluster.await_voters(&["node1", "node2", "node3"]);
    let [victim, other] = cluster.followers().try_into().unwrap();
    cluster.kill(&victim);
    cluster.kill(&other);
    let journal = cluster.node(&victim).data().join("journal.redb");
    let corrupt = b"not a journal";
    fs::write(&journal, corrupt).unwrap();

    cluster.start(&victim);
    assert_eq!(cluster.await_exit(&victim), Some(CORRUPT), "{}", cluster.node(&victim).tail());
    let output = cluster.node(&victim).current_log();
    assert!(output.contains("no quorum without this node; start them"), "{output}");
    assert_eq!(fs::read(&journal).unwrap(), corrupt);

    cluster.start(&other);
    cluster.await_ready();
    cluster.start(&victim);
    cluster.await_ready();
    let id = |voters: &[MemberInfo]| voters.iter().find(|voter| voter.name == victim).unwrap().id;
    poll_until("it votes under another id", DEADLINE, || {
        let after = cluster.await_voters(&["node1", "node2", "node3"]);
        ensure(id(&after) != id(&before), || format!("{after:?}"))
    });
    assert_eq!(fs::read(journal.with_extension("redb.corrupt")).unwrap(), corrupt);
}

#[test]
fn node_with_a_copy_of_another_data_folder_is_not_admitted() {
    let (mut cluster, before) = three_of_four("");
    // A snapshot of a whole machine, started beside it. A copy taken during a write would be torn.
    cluster.freeze("node3");
    copy_folder(cluster.node("node3").data(), cluster.node("node4").data());
    cluster.thaw("node3");
    // The original advances, so the copy is also stale. It must be rejected as a duplicate first.
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    cluster.await_ready();
    for name in ["node4", "node3"] {
        cluster.start_with("node4", &["--name", name]);
        let end = cluster.await_exit("node4");
        assert_eq!(end, Some(NOT_ADMITTED), "{}", cluster.node("node4").tail());
        let output = cluster.node("node4").current_log();
        assert!(output.contains("runs with a copy of this data folder"), "{output}");
    }
    let ids =
        |voters: &[MemberInfo]| voters.iter().map(|member| member.id).collect::<BTreeSet<_>>();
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
