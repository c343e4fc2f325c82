//! Run-reading and cluster commands, on a study that ran on a cluster.

use crate::dev_cluster::DevCluster;
use crate::sandbox::Sandbox;
use serde_json::Value as Json;

/// A cluster with an ended study, which has also been run locally as `runs/mine`.
fn cluster(sandbox: &Sandbox) -> DevCluster<'_> {
    sandbox.run("runs/mine", &[]);
    let dev = DevCluster::start(sandbox, "1", "");
    assert_eq!(dev.json(&["submit", "study.toml", "--json"])["blobs"], 5);
    assert_eq!(dev.run_ok(&["wait", "small", "--timeout", "60"]), "");
    dev
}

#[test]
fn commands_give_the_same_output_for_cluster_studies_and_runs() {
    let sandbox = Sandbox::new();
    let dev = cluster(&sandbox);
    for command in [&["hashes"][..], &["trials", "--json"], &["verify", "--trial", "2"]] {
        let output_for = |run| dev.run_ok(&[&[command[0], run], &command[1..]].concat());
        assert_eq!(output_for("small"), output_for("runs/mine"), "{command:?}");
    }
    let best = |run| dev.json(&["best", run, "--json"]);
    let remote = best("small");
    let local = best("runs/mine");
    for field in ["trial", "objective", "weights_blake3", "config"] {
        assert_eq!(remote[field], local[field], "{field}");
    }
    assert!(remote["weights"].is_null());
    let shown = dev.run_ok(&["show", "small"]);
    assert!(
        shown.contains("run         small\n") && shown.contains("state       ended\n"),
        "{shown}"
    );
    dev.run_ok(&["report", "small", "--out", "report.html"]);
    assert!(sandbox.read("report.html").contains("echarts"));
    dev.wallaby(&["report", "small"]).finish().expect(2).expect_stderr("expected --out FILE");
    dev.run_ok(&["export", "small", "--format", "csv", "--out", "tables"]);
    assert_eq!(sandbox.read("tables/trials.csv"), sandbox.read("runs/mine/trials.csv"));
    dev.wallaby(&["export", "small", "--format", "csv"]).finish().expect(2);

    let listed = dev.json(&["list", "--json"]);
    assert_eq!((&listed[0]["run"], &listed[1]["run"]), (&"runs/mine".into(), &"small".into()));
    let keys = |run: &Json| run.as_object().unwrap().keys().cloned().collect::<Vec<_>>();
    assert_eq!(keys(&listed[1]), keys(&listed[0]));
    assert_eq!(listed[1]["best"], listed[0]["best"]);
    assert_eq!(dev.json(&["status", "small", "--json"])["trials_done"], 6);
    assert!(dev.run_ok(&["nodes"]).contains("node1  leader  alive"));
    let watched = dev.run_ok(&["watch", "small", "--plain"]);
    assert!(watched.contains("rank  trial  accuracy"), "{watched}");
    let events = dev.wallaby(&["watch", "small", "--json"]).finish().expect(0);
    assert_eq!(events.events_named("run_finished")[0]["study"], "small");
    dev.wallaby(&["watch", "smal"]).finish().expect(2).expect_stderr("there is no study \"smal\"");
}

#[test]
fn labels_persist_and_archived_studies_are_listed_only_with_all() {
    let sandbox = Sandbox::new();
    let dev = cluster(&sandbox);
    for run in ["runs/mine", "small"] {
        let label = |arguments: &[&str]| dev.run_ok(&[&["label", run], arguments].concat());
        assert_eq!(label(&["--note", "wide", "--tags", "a, b,"]), "tags: a, b\nwide\n");
        assert_eq!(
            label(&["--archived", "true"]),
            "tags: a, b; archived\nwide\n",
            "the rest stays"
        );
        assert!(dev.run_ok(&["show", run]).contains("label       #a #b wide\n"));
        let of_trial = |text| label(&["--trial", "0", "--note", text]);
        assert!(of_trial("slow").ends_with("wide\ntrial 0: slow\n"), "the study's note stays");
        assert!(of_trial("").ends_with("wide\n"));
        let no_trial = dev.wallaby(&["label", run, "--trial", "99", "--note", "slow"]).finish();
        no_trial.expect(2).expect_stderr("--trial 99");
        let listed = |extra: &[&str]| dev.json(&[&["list", "--json"], extra].concat());
        assert!(listed(&[]).as_array().unwrap().iter().all(|study| study["run"] != run));
        let all = listed(&["--all"]);
        let study = all.as_array().unwrap().iter().find(|study| study["run"] == run).unwrap();
        assert_eq!((&study["label"]["tags"][1], &study["done"]), (&"b".into(), &1.0.into()));
        assert_eq!(
            study["curve"].as_array().unwrap().last().unwrap()[1],
            study["best"]["objective"]
        );
    }
    dev.run_ok(&["fetch", "small", "fetched", "--stored"]);
    assert_eq!(dev.json(&["show", "fetched", "--json"])["label"]["note"], "wide");
    let long = "x".repeat(10_001);
    dev.wallaby(&["label", "small", "--note", &long]).finish().expect(2).expect_stderr("at most");
}

#[test]
fn weights_of_any_trial_are_reproduced_bit_for_bit() {
    let sandbox = Sandbox::new();
    let dev = cluster(&sandbox);
    let best = dev.json(&["best", "runs/mine", "--json"])["trial"].to_string();
    let expected = std::fs::read(sandbox.path("runs/mine/best/model.safetensors")).unwrap();
    for (run, file) in [("runs/mine", "here"), ("small", "there")] {
        dev.run_ok(&["weights", run, &best, "--out", file]);
        assert_eq!(std::fs::read(sandbox.path(file)).unwrap(), expected, "{run}");
    }
    let other = if best == "0" { "1" } else { "0" };
    let [local, remote] = ["runs/mine", "small"].map(|run| {
        dev.run_ok(&["weights", run, other, "--last", "--out", "last"]);
        std::fs::read(sandbox.path("last")).unwrap()
    });
    assert!(local == remote && local != expected);
    // Deleted weights are retrained.
    dev.run_ok(&["clean", "--yes"]);
    let lost = dev.wallaby(&["weights", "runs/mine", other, "--stored"]).finish().expect(2);
    lost.expect_stderr(&format!("`wallaby weights runs/mine {other}` retrains it"));
    for (run, file) in [("runs/mine", "here"), ("small", "there")] {
        dev.run_ok(&["weights", run, other, "--out", file]);
    }
    let read = |file| std::fs::read(sandbox.path(file)).unwrap();
    assert!(read("here") == read("there") && read("here") != expected);
    dev.wallaby(&["weights", "small", "99"]).finish().expect(9);
}

#[test]
fn resubmitted_study_uploads_no_data_and_can_be_controlled() {
    let sandbox = Sandbox::new();
    let dev = cluster(&sandbox);
    let again = dev.json(&["submit", "study.toml", "--json"]);
    assert_eq!((&again["blobs"], &again["study"]), (&0.into(), &"small".into()));
    let arguments = ["submit", "study.toml", "--name", "long", "--set", "budget.epochs=5000"];
    dev.run_ok(&arguments);
    for command in [&["pause", "long"][..], &["resume", "long"], &["priority", "long", "40"]] {
        dev.run_ok(command);
    }
    assert_eq!(dev.json(&["status", "long", "--json"])["priority"], 40);
    dev.run_ok(&["cancel", "long"]);
    dev.wallaby(&["wait", "long", "--timeout", "60"]).finish().expect(16);
    dev.run_ok(&["delete", "long", "--yes"]);
    assert_eq!(dev.json(&["status", "--json"]).as_array().unwrap().len(), 1);
}

#[test]
fn a_fetched_study_is_a_run_folder_that_needs_no_cluster() {
    let sandbox = Sandbox::new();
    let dev = cluster(&sandbox);
    assert_eq!(dev.json(&["fetch", "small", "runs/theirs", "--json"])["ended"], true);
    dev.run_ok(&["fetch", "small", "runs/theirs"]);
    sandbox.run("runs/other", &["--set", "study.seed=2"]);
    dev.wallaby(&["fetch", "small", "runs/other"]).finish().expect(6);
    let rejected = dev.wallaby(&["fetch", "small", "runs/mine"]).finish().expect(2);
    rejected.expect_stderr("holds another run of this study");
    dev.stop();
    for name in ["trials.csv", "study.json", "best/config.json"] {
        let theirs = format!("runs/theirs/{name}");
        let mine = format!("runs/mine/{name}");
        assert_eq!(sandbox.read(&theirs), sandbox.read(&mine), "{name}");
    }
    // Also without the source of the data.
    std::fs::remove_file(sandbox.path("classes.csv")).unwrap();
    sandbox.wallaby(&["verify", "runs/theirs"]).finish().expect(0);
    let listed = sandbox.wallaby(&["list"]).finish().expect(0).out;
    let ended = |line: &str| line.starts_with("runs/theirs") && line.contains("ended");
    assert!(listed.lines().any(ended), "{listed}");
}
