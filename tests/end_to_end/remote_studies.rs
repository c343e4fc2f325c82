//! Run-reading and cluster commands, on a study that ran on a cluster.

use crate::dev_cluster::Dev;
use crate::sandbox::Sandbox;
use serde_json::Value as Json;

/// A cluster with an ended study, which has also been run locally as `runs/mine`.
fn cluster(sandbox: &Sandbox) -> Dev<'_> {
    sandbox.run("runs/mine", &[]);
    let dev = Dev::start(sandbox, "1", "");
    assert_eq!(dev.json(&["submit", "study.toml", "--json"])["blobs"], 5);
    assert_eq!(dev.said(&["wait", "small", "--timeout", "60"]), "");
    dev
}

#[test]
fn commands_tell_the_same_of_a_study_of_a_cluster_as_of_a_run() {
    let sandbox = Sandbox::new();
    let dev = cluster(&sandbox);
    for command in [&["hashes"][..], &["trials", "--json"], &["verify", "--trial", "2"]] {
        let of = |run| dev.said(&[&[command[0], run], &command[1..]].concat());
        assert_eq!(of("small"), of("runs/mine"), "{command:?}");
    }
    let best = |run| dev.json(&["best", run, "--json"]);
    let there = best("small");
    let here = best("runs/mine");
    for field in ["trial", "objective", "weights_blake3", "config"] {
        assert_eq!(there[field], here[field], "{field}");
    }
    assert!(there["weights"].is_null());
    let shown = dev.said(&["show", "small"]);
    assert!(shown.contains("run       small\n") && shown.contains("state     ended\n"), "{shown}");
    dev.said(&["report", "small", "--out", "report.html"]);
    assert!(sandbox.read("report.html").contains("echarts"));
    dev.wallaby(&["report", "small"]).finish().expect(2).complains("expected --out FILE");
    dev.said(&["export", "small", "--format", "csv", "--out", "tables"]);
    assert_eq!(sandbox.read("tables/trials.csv"), sandbox.read("runs/mine/trials.csv"));
    dev.wallaby(&["export", "small", "--format", "csv"]).finish().expect(2);

    let listed = dev.json(&["list", "--json"]);
    assert_eq!((&listed[0]["run"], &listed[1]["run"]), (&"runs/mine".into(), &"small".into()));
    let keys = |run: &Json| run.as_object().unwrap().keys().cloned().collect::<Vec<_>>();
    assert_eq!(keys(&listed[1]), keys(&listed[0]));
    assert_eq!(listed[1]["best"], listed[0]["best"]);
    assert_eq!(dev.json(&["status", "small", "--json"])["trials_done"], 6);
    assert!(dev.said(&["nodes"]).contains("node1  leader  alive"));
    let watched = dev.said(&["watch", "small", "--plain"]);
    assert!(watched.contains("rank  trial  accuracy"), "{watched}");
    let events = dev.wallaby(&["watch", "small", "--json"]).finish().expect(0);
    assert_eq!(events.events_named("run_finished")[0]["study"], "small");
    dev.wallaby(&["watch", "smal"]).finish().expect(2).complains("there is no study \"smal\"");
}

#[test]
fn a_label_is_kept_and_what_is_archived_is_listed_only_on_demand() {
    let sandbox = Sandbox::new();
    let dev = cluster(&sandbox);
    for run in ["runs/mine", "small"] {
        let label = |arguments: &[&str]| dev.said(&[&["label", run], arguments].concat());
        assert_eq!(label(&["--note", "wide", "--tags", "a, b,"]), "tags: a, b\nwide\n");
        assert_eq!(
            label(&["--archived", "true"]),
            "tags: a, b; archived\nwide\n",
            "the rest stays"
        );
        assert!(dev.said(&["show", run]).contains("label     #a #b wide\n"));
        let of_trial = |text| label(&["--trial", "0", "--note", text]);
        assert!(of_trial("slow").ends_with("wide\ntrial 0: slow\n"), "the study's note stays");
        assert!(of_trial("").ends_with("wide\n"));
        let no_trial = dev.wallaby(&["label", run, "--trial", "99", "--note", "slow"]).finish();
        no_trial.expect(2).complains("--trial 99");
        let listed = |more: &[&str]| dev.json(&[&["list", "--json"], more].concat());
        assert!(listed(&[]).as_array().unwrap().iter().all(|study| study["run"] != run));
        let all = listed(&["--all"]);
        let study = all.as_array().unwrap().iter().find(|study| study["run"] == run).unwrap();
        assert_eq!((&study["label"]["tags"][1], &study["done"]), (&"b".into(), &1.0.into()));
        assert_eq!(
            study["curve"].as_array().unwrap().last().unwrap()[1],
            study["best"]["objective"]
        );
    }
    dev.said(&["fetch", "small", "fetched", "--stored"]);
    assert_eq!(dev.json(&["show", "fetched", "--json"])["label"]["note"], "wide");
    let long = "x".repeat(10_001);
    dev.wallaby(&["label", "small", "--note", &long]).finish().expect(2).complains("at most");
}

#[test]
fn the_weights_of_any_trial_come_back_to_the_same_bits() {
    let sandbox = Sandbox::new();
    let dev = cluster(&sandbox);
    let best = dev.json(&["best", "runs/mine", "--json"])["trial"].to_string();
    let expected = std::fs::read(sandbox.path("runs/mine/best/model.safetensors")).unwrap();
    for (run, file) in [("runs/mine", "here"), ("small", "there")] {
        dev.said(&["weights", run, &best, "--out", file]);
        assert_eq!(std::fs::read(sandbox.path(file)).unwrap(), expected, "{run}");
    }
    let other = if best == "0" { "1" } else { "0" };
    let [here, there] = ["runs/mine", "small"].map(|run| {
        dev.said(&["weights", run, other, "--last", "--out", "last"]);
        std::fs::read(sandbox.path("last")).unwrap()
    });
    assert!(here == there && here != expected);
    // Deleted weights are retrained.
    dev.said(&["clean", "--yes"]);
    let lost = dev.wallaby(&["weights", "runs/mine", other, "--stored"]).finish().expect(2);
    lost.complains(&format!("`wallaby weights runs/mine {other}` retrains it"));
    for (run, file) in [("runs/mine", "here"), ("small", "there")] {
        dev.said(&["weights", run, other, "--out", file]);
    }
    let of = |file| std::fs::read(sandbox.path(file)).unwrap();
    assert!(of("here") == of("there") && of("here") != expected);
    dev.wallaby(&["weights", "small", "99"]).finish().expect(9);
}

#[test]
fn a_study_that_is_submitted_again_brings_no_data_and_can_be_steered() {
    let sandbox = Sandbox::new();
    let dev = cluster(&sandbox);
    let again = dev.json(&["submit", "study.toml", "--json"]);
    assert_eq!((&again["blobs"], &again["study"]), (&0.into(), &"small".into()));
    let arguments = ["submit", "study.toml", "--name", "long", "--set", "budget.epochs=5000"];
    dev.said(&arguments);
    for order in [&["pause", "long"][..], &["resume", "long"], &["priority", "long", "40"]] {
        dev.said(order);
    }
    assert_eq!(dev.json(&["status", "long", "--json"])["priority"], 40);
    dev.said(&["cancel", "long"]);
    dev.wallaby(&["wait", "long", "--timeout", "60"]).finish().expect(16);
    dev.said(&["delete", "long", "--yes"]);
    assert_eq!(dev.json(&["status", "--json"]).as_array().unwrap().len(), 1);
}

#[test]
fn a_fetched_study_is_a_run_folder_that_needs_no_cluster() {
    let sandbox = Sandbox::new();
    let dev = cluster(&sandbox);
    assert_eq!(dev.json(&["fetch", "small", "runs/theirs", "--json"])["ended"], true);
    dev.said(&["fetch", "small", "runs/theirs"]);
    sandbox.run("runs/other", &["--set", "study.seed=2"]);
    dev.wallaby(&["fetch", "small", "runs/other"]).finish().expect(6);
    let refused = dev.wallaby(&["fetch", "small", "runs/mine"]).finish().expect(2);
    refused.complains("holds another run of this study");
    dev.end();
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
