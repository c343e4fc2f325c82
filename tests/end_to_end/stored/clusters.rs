//! The folders of a three-node cluster, with a finished, a paused and a deleted study, and its backup.
//! Starting all nodes from them is the upgrade by stopping.

use super::editions::set_edition;
use super::{assert_continued, assert_matches_fixture, fixtures, json, succeed, unpack_fixture};
use crate::cluster::launch::free_address;
use crate::cluster::waiting::{DEADLINE, poll_until};
use crate::process::{Invocation, Process};
use crate::sandbox::Sandbox;
use wallaby_journal::read_journal;

/// Unpacks a fixture and moves its cluster to free ports.
fn cluster(fixture: &str) -> Sandbox {
    let sandbox = unpack_fixture(fixture);
    let config: toml::Table = sandbox.read("cluster/cluster.toml").parse().unwrap();
    let seeds = config["cluster"]["seeds"].as_array().unwrap();
    for (old, new) in seeds.iter().map(|seed| (seed.as_str().unwrap(), free_address())) {
        for file in ["cluster", "node1/node", "node2/node", "node3/node"] {
            let file = format!("cluster/{file}.toml");
            let text = sandbox.read(&file).replace(old, &new.to_string());
            sandbox
                .write(&file, text.replace("user = 0\n", "").replace("python = \"python3\"\n", ""));
        }
    }
    sandbox
}

fn node(sandbox: &Sandbox, number: u32, extra: &[&str]) -> Invocation {
    let config = format!("cluster/node{number}/node.toml");
    sandbox.wallaby(&[&["node", "--config", &config], extra].concat())
}

fn start(sandbox: &Sandbox, number: u32, extra: &[&str]) -> Process {
    node(sandbox, number, extra).start()
}

/// Runs a command as the owner of the stored studies.
#[track_caller]
fn operate(sandbox: &Sandbox, line: &str) -> String {
    let words: Vec<&str> = line.split(' ').chain(["--cluster", "cluster"]).collect();
    sandbox.wallaby(&words).env("USER", "operator").finish().expect(0).out
}

/// After a restore a study pauses until its former holders have timed out.
fn await_end(sandbox: &Sandbox, study: &str) {
    poll_until("the end of the study", DEADLINE, || {
        let waited = sandbox.wallaby(&["wait", study, "--cluster", "cluster"]).finish();
        (waited.code() == Some(0)).ok_or(waited.err)
    });
}

/// Asserts that a study has the results of `expected/NAME`, unless it moved to another numerics class.
fn assert_has_results_of(sandbox: &Sandbox, study: &str, name: &str) {
    if operate(sandbox, &format!("show {study}")).matches(" from unit ").count() < 2 {
        let expected = sandbox.read(&format!("expected/{name}/hashes"));
        assert_eq!(operate(sandbox, &format!("hashes {study}")), expected, "{study}");
    }
}

/// The studies of release 0.6 are found with and without the edition, and end as they did there.
fn assert_continues_as_release_0_6(sandbox: &Sandbox) {
    assert_has_results_of(sandbox, "paused", "finished");
    assert_matches_fixture(sandbox, "table-2027", "table-2027 --cluster cluster");
    operate(sandbox, "resume table-2027");
    await_end(sandbox, "table-2027");
    assert_has_results_of(sandbox, "table-2027", "table-2027-1");
    let studies = || json(&operate(sandbox, "status --json")).as_array().unwrap().len();
    let before = studies();
    for has_line in [false, true] {
        for (file, name) in [("network", "paused"), ("table-2027", "table-2027")] {
            set_edition(sandbox, file, has_line);
            operate(sandbox, &format!("submit {file}.json --name {name}"));
        }
    }
    assert_eq!(studies(), before);
}

/// Waits until `count` nodes are alive and there is a leader.
fn await_nodes(sandbox: &Sandbox, count: usize) {
    poll_until("a leader and all nodes", DEADLINE, || {
        let nodes = sandbox.wallaby(&["nodes", "--cluster", "cluster"]).finish();
        let is_ready =
            nodes.out.contains(" leader ") && nodes.out.matches(" alive ").count() == count;
        is_ready.ok_or(nodes.out + &nodes.err)
    });
}

fn assert_cluster_is_intact(sandbox: &Sandbox, format: u16) {
    let run_ok = |line: &str| operate(sandbox, line);
    assert_matches_fixture(sandbox, "finished", "finished --cluster cluster");
    assert_matches_fixture(sandbox, "paused", "paused --cluster cluster");
    // The fixtures of releases 0.3 to 0.5 also have these.
    if sandbox.path("expected/auto").exists() {
        for name in ["auto", "dynamic", "lag"] {
            assert_matches_fixture(sandbox, name, &format!("{name} --cluster cluster"));
        }
    }
    assert!(!run_ok("list").contains("deleted"));
    assert_eq!(json(&run_ok("status paused --json"))["priority"], 20);
    if format > 1 {
        let label = &json(&run_ok("status finished --json"))["label"];
        assert_eq!(
            (&label["note"], &label["trials"]["1"]),
            (&"the baseline".into(), &"slow".into())
        );
        assert_eq!(label["tags"].as_array().unwrap().len(), 2);
        assert!(
            run_ok("user list")
                .lines()
                .any(|line| line.contains("reader") && line.contains("viewer"))
        );
    }
    if format > 1 && super::is_found_again(sandbox, "runs/network-1") {
        run_ok("submit network.json --name finished");
    }
    run_ok("resume paused");
    run_ok("extend finished --trials +1");
    for (name, trials) in [("paused", 6), ("finished", 7)] {
        await_end(sandbox, name);
        assert_continued(sandbox, name, &format!("{name} --cluster cluster"), trials);
    }
    if format == 11 {
        assert_continues_as_release_0_6(sandbox);
    }
}

#[test]
fn a_cluster_of_every_format_starts_from_its_folders() {
    for (fixture, format) in fixtures() {
        let sandbox = cluster(&fixture);
        let _nodes = [1, 2, 3].map(|number| start(&sandbox, number, &["--rejoin"]));
        await_nodes(&sandbox, 3);
        assert_cluster_is_intact(&sandbox, format);
        assert_eq!(sandbox.path("cluster/node1/data/format-1/journal.redb").exists(), format == 1);
    }
}

#[test]
fn a_converted_study_waits_for_the_last_node_of_release_0_6() {
    let sandbox = cluster("release-0.4");
    let _upgraded = [1, 2].map(|number| start(&sandbox, number, &["--rejoin"]));
    let outdated = node(&sandbox, 3, &["--rejoin"]).env("WALLABY_PROTOCOLS", "14-14").start();
    await_nodes(&sandbox, 3);
    let units = || json(&operate(&sandbox, "status paused --json"))["units_done"].clone();
    let before = units();
    operate(&sandbox, "resume paused");
    // With the lowest priority, this study could not end before a runnable one has had a slot.
    operate(&sandbox, "submit network.json --name new --priority 1");
    await_end(&sandbox, "new");
    poll_until("the status says why the study waits", DEADLINE, || {
        let status = operate(&sandbox, "status paused");
        status.contains("continues once every node is upgraded").ok_or(status)
    });
    assert_eq!(units(), before);

    outdated.kill();
    let _upgraded_last = start(&sandbox, 3, &["--rejoin"]);
    await_end(&sandbox, "paused");
    assert_continued(&sandbox, "paused", "paused --cluster cluster", 6);
    super::assert_replays_in_part(&sandbox, "paused --cluster cluster");
}

#[test]
fn a_backup_of_every_format_is_restored() {
    for (fixture, format) in fixtures().skip(1) {
        let sandbox = cluster(&fixture);
        succeed(&sandbox, "restore backup.tar --config cluster/node1/node.toml --data restored");
        std::fs::remove_file(sandbox.path("cluster/cluster.id")).unwrap();
        let _node = start(&sandbox, 1, &["--data", "restored"]);
        await_nodes(&sandbox, 1);
        assert_cluster_is_intact(&sandbox, format);
    }
}

#[test]
fn a_backup_with_a_record_of_format_5_is_restored() {
    let sandbox = cluster("format-5");
    succeed(&sandbox, "restore backup.tar --config cluster/node1/node.toml --data restored");
    let (records, _) = read_journal(&sandbox.path("restored/journal.redb")).unwrap();
    assert!(records.iter().any(|(_, bytes)| bytes[0] == 5));
    std::fs::remove_file(sandbox.path("cluster/cluster.id")).unwrap();
    let _node = start(&sandbox, 1, &["--data", "restored"]);
    await_nodes(&sandbox, 1);
    assert_matches_fixture(&sandbox, "rolled-back", "rolled-back --cluster cluster");
}

#[test]
fn a_newer_node_folder_or_backup_is_reported_as_newer_whatever_its_fields() {
    let sandbox = cluster("format-2");
    sandbox.write("cluster/node1/data/node.json", r#"{"format": 99}"#);
    start(&sandbox, 1, &[]).finish().expect_stderr("format 99").expect_stderr("newer");
    let mut backup = tar::Builder::new(Vec::new());
    backup
        .append_path_with_name(sandbox.path("cluster/node1/data/node.json"), "backup.json")
        .unwrap();
    sandbox.write("newer.tar", backup.into_inner().unwrap());
    let restore = ["restore", "newer.tar", "--config", "cluster/node1/node.toml", "--data", "new"];
    sandbox.wallaby(&restore).finish().expect_stderr("format 99").expect_stderr("newer");
}
