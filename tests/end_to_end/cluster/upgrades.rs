//! Nodes of two protocol versions in one cluster, as during a rolling upgrade.

mod old_release;

use super::evidence::Tolerances;
use super::harness::ClusterLayout;
use super::reference::TestStudy;
use super::waiting::DEADLINE;
use wallaby_actors::cluster::api_types::StudyPhase;
use wallaby_journal::read_journal;

const PROTOCOLS: &str = "WALLABY_PROTOCOLS";

#[test]
fn a_cluster_is_upgraded_node_by_node_while_a_study_runs() {
    let mut cluster = ClusterLayout::voters(3, "delay:100").set_up();
    let names = ["node1", "node2", "node3"];
    for name in names.iter() {
        cluster.set_variable_of(name, PROTOCOLS, "1-1");
    }
    cluster.start_all();
    cluster.await_ready();
    let test_study = TestStudy::default();
    cluster.submit(&test_study, &[]);
    for (name, units) in names.into_iter().zip([10, 30, 50]) {
        cluster.await_units(test_study.name, units);
        cluster.kill(name);
        let (records, _) = read_journal(&cluster.node(name).data().join("journal.redb")).unwrap();
        assert!(records.iter().all(|(_, bytes)| bytes[0] == 2), "{name} got a record of format 3");
        cluster.set_variable_of(name, PROTOCOLS, "1-3");
        cluster.start(name);
        cluster.await_ready();
    }
    let client =
        |range| cluster.wallaby(&["trials", test_study.name]).env(PROTOCOLS, range).finish();
    client("1-1").expect(0);
    client("2-3").expect(0);
    client("5-6").expect(14).expect_stderr("protocol 1 to 3");
    cluster.run_ok(&["label", test_study.name, "--note", "upgraded"]);
    let journal = cluster.node(&cluster.leader()).data().join("journal.redb");
    let tolerances = Tolerances { has_old_rules: true, ..Tolerances::default() };
    cluster.finish_and_check_with(&[&test_study], &tolerances);
    assert_eq!(read_journal(&journal).unwrap().0.last().unwrap().1[0], 3);
}

#[test]
fn a_feature_that_needs_an_upgrade_names_the_outdated_nodes() {
    let mut cluster = ClusterLayout::voters(3, "").set_up();
    cluster.set_variable_of("node2", PROTOCOLS, "1-1");
    cluster.set_variable_of("node3", PROTOCOLS, "1-2");
    cluster.start_all();
    let test_study = TestStudy { trials: 2, epochs: 1, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    let rejects = |line: &str, nodes: &str| {
        let finished = cluster.wallaby(&line.split(' ').collect::<Vec<_>>()).finish();
        assert_ne!(finished.code(), Some(0), "{line}");
        finished
            .expect_stderr(&format!("needs Wallaby 0.3 or later on every node: upgrade {nodes}\n"));
    };
    rejects("extend digits --trials +1 --lag 4", "node2, node3");
    let with_folds = cluster.sandbox.read("study.toml").replace("partitions = 4", "folds = 3");
    cluster.sandbox.write("folds.toml", with_folds);
    rejects("submit folds.toml", "node2, node3");
    // Protocol 2 is enough for these. The leader checks the last one, and the client the others.
    for key in ["objective.keep=2", "objective.epoch=last", "budget.trial_timeout=1h"] {
        rejects(&format!("submit study.toml --set {key}"), "node2");
    }
    rejects("extend digits --trials +1 --trial-timeout 1h", "node2");
    let arguments = test_study.arguments();
    let mut revise =
        vec!["submit", "--accept-changes", "--set", "search.space.weight_decay=[0.0,0.1]"];
    revise.extend(arguments.iter().map(String::as_str));
    let rejected = cluster.wallaby(&revise).finish();
    rejected.expect_stderr("needs a release with protocol 4 on every node: upgrade node2, node3\n");
}

#[test]
fn auto_needs_protocol_6_and_hyperband_does_without() {
    let mut cluster = ClusterLayout::voters(3, "").set_up();
    cluster.set_variable_of("node2", PROTOCOLS, "1-5");
    cluster.start_all();
    let test_study = TestStudy { trials: 2, epochs: 2, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    let submit = |policy: &str| {
        let set = format!("search.policy={policy}");
        let budget = ["--set", "budget.trials=2", "--set", "budget.epochs=4"];
        let arguments = ["submit", "study.toml", "--name", policy, "--set", &set];
        cluster.wallaby(&[&arguments[..], &budget].concat()).finish()
    };
    let rejected = submit("auto");
    assert_ne!(rejected.code(), Some(0));
    rejected.expect_stderr("needs a release with protocol 6 on every node: upgrade node2\n");
    submit("hyperband").expect(0).expect_stderr("fills its brackets one after another");
    cluster.await_phase("hyperband", StudyPhase::Ended, DEADLINE);
    for change in [["--repeats", "4", "--epochs", "4"], ["--trial", "0", "--epochs", "+1"]] {
        let rejected = cluster.wallaby(&[&["extend", "hyperband"], &change[..]].concat()).finish();
        assert_ne!(
            rejected.expect_stderr("protocol 6 on every node: upgrade node2").code(),
            Some(0)
        );
    }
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
