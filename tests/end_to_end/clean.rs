//! `wallaby clean`: nothing is deleted without `--yes`, and nothing that is still needed.

use crate::sandbox::Sandbox;
use crate::small_disk::SmallDisk;
use serde_json::Value as Json;

/// The number of files in a run's blob store.
fn blob_count(sandbox: &Sandbox, run: &str) -> usize {
    let folders = sandbox.list(&format!("{run}/blobs"));
    folders.iter().map(|folder| sandbox.list(&format!("{run}/blobs/{folder}")).len()).sum()
}

fn clean(sandbox: &Sandbox, arguments: &[&str]) -> Json {
    let arguments = [&["clean", "--json"], arguments].concat();
    serde_json::from_str(&sandbox.wallaby(&arguments).finish().expect(0).out).unwrap()
}

#[test]
fn without_yes_is_a_dry_run() {
    let sandbox = Sandbox::with_ended_and_killed_run();
    let before = blob_count(&sandbox, "runs/small-1");
    let output = sandbox.wallaby(&["clean"]).finish().expect(0);
    assert!(output.out.contains("runs/small-1: would remove"), "{}", output.out);
    assert!(output.out.contains("runs/small-2: stays, it has not ended"), "{}", output.out);
    sandbox.wallaby(&["clean", "--all"]).finish().expect(0).expect_stderr("--yes");
    assert_eq!(blob_count(&sandbox, "runs/small-1"), before);
}

#[test]
fn cleaned_run_still_predicts_and_verifies() {
    let sandbox = Sandbox::with_ended_and_killed_run();
    let predict = || {
        let arguments = ["predict", "runs/small-1", "--data", "classes.csv"];
        sandbox.wallaby(&arguments).finish().expect(0).out
    };
    let predictions = predict();
    let hashes = sandbox.hashes("runs/small-1");
    let cleaned = clean(&sandbox, &["--yes"]);
    assert_eq!((&cleaned[0]["removed"], &cleaned[1]["removed"]), (&true.into(), &false.into()));
    assert_eq!(blob_count(&sandbox, "runs/small-1"), 1, "the state of the best model");
    assert_eq!(predict(), predictions);
    assert_eq!(sandbox.hashes("runs/small-1"), hashes);
    sandbox.wallaby(&["verify", "runs/small-1"]).finish().expect(0);
    sandbox.wallaby(&["resume", "runs/small-2"]).finish().expect(0);
    assert_eq!(sandbox.hashes("runs/small-2"), hashes, "the other run has lost nothing");
}

#[test]
fn cleaning_twice_finds_nothing_more() {
    let sandbox = Sandbox::new();
    sandbox.run("runs/small-1", &[]);
    assert!(clean(&sandbox, &["--yes"])[0]["bytes"].as_u64().unwrap() > 0);
    assert_eq!(clean(&sandbox, &["--yes"])[0]["files"], 0);
}

#[test]
fn all_deletes_only_ended_or_named_runs() {
    let sandbox = Sandbox::with_ended_and_killed_run();
    sandbox.wallaby(&["label", "runs/small-1", "--note", "nothing new"]).finish().expect(0);
    clean(&sandbox, &["--all", "--yes"]);
    assert_eq!(sandbox.list("runs"), ["small-2"]);
    clean(&sandbox, &["--all", "--yes", "runs/small-2"]);
    assert_eq!(sandbox.list("runs"), [""; 0]);
}

#[test]
fn foreign_files_are_kept() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    for format in ["csv", "json", "parquet"] {
        sandbox.wallaby(&["export", "run", "--format", format]).finish().expect(0);
    }
    let mine = ["notes.txt", "export/plot.py", "best/paper.md", "blobs/readme", "running/tests.sh"];
    for name in mine {
        sandbox.write(&format!("run/{name}"), "mine");
    }
    clean(&sandbox, &["--all", "--yes", "run"]);
    assert_eq!(sandbox.list("run"), ["best", "blobs", "export", "notes.txt", "running"]);
    let left = |folder: &str| sandbox.list(&format!("run/{folder}"));
    assert_eq!((left("export"), left("best")), (vec!["plot.py".into()], vec!["paper.md".into()]));
    assert_eq!((left("blobs"), left("running")), (vec!["readme".into()], vec!["tests.sh".into()]));
    sandbox.wallaby(&["clean", "--all", "--yes", "run"]).finish().expect(6);
    assert_eq!(sandbox.read("run/notes.txt"), "mine");
}

#[test]
fn symlink_targets_are_kept() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    sandbox.copy("run/best", "models");
    std::fs::remove_dir_all(sandbox.path("run/best")).unwrap();
    std::os::unix::fs::symlink("../models", sandbox.path("run/best")).unwrap();
    clean(&sandbox, &["--all", "--yes", "run"]);
    assert_eq!(sandbox.list("models"), ["config.json", "model.safetensors", "validation.json"]);
    assert!(!sandbox.path("run").exists());
}

#[test]
fn named_runs_are_deleted_all_or_nothing() {
    let sandbox = Sandbox::new();
    sandbox.run("one", &[]);
    sandbox.run("two", &[]);
    let before = blob_count(&sandbox, "one");
    let rejected = sandbox.wallaby(&["clean", "--all", "--yes", "one", "two", "three"]).finish();
    assert_eq!(rejected.expect(6).expect_stderr("three is not a run folder").out, "");
    assert_eq!(blob_count(&sandbox, "one"), before);
    let done = sandbox.wallaby(&["clean", "--all", "--yes", "one", "./one", "two"]).finish();
    assert_eq!(done.expect(0).out.matches(": removed ").count(), 2);
    assert!(!sandbox.path("one").exists() && !sandbox.path("two").exists());
}

#[test]
fn failed_deletion_is_reported_and_other_runs_are_still_deleted() {
    let sandbox = Sandbox::new();
    for run in ["runs/a-1", "runs/a-2", "runs/a-3"] {
        sandbox.run(run, &[]);
    }
    let held = sandbox.path("runs/a-2/trials.csv");
    let Some(_held) = SmallDisk::pin_file(&held) else { return };
    let stopped = sandbox.wallaby(&["clean", "--all", "--yes"]).finish();
    assert!(stopped.out.contains("runs/a-1: removed "), "{stopped:#?}");
    assert!(
        stopped.out.contains("runs/a-2: stays, in part, runs/a-2/trials.csv: "),
        "{stopped:#?}"
    );
    assert!(stopped.out.contains("runs/a-3: removed "), "{stopped:#?}");
    assert_ne!(stopped.code(), Some(0));
}

#[test]
fn a_run_in_use_is_left_alone() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    let study = sandbox.wallaby(&["run", "study.toml", "--json"]);
    let mut process = study.faults("delay:5").start();
    process.await_event("epoch_finished");
    let cleaned = clean(&sandbox, &["--all", "--yes"]);
    assert!(cleaned[0]["why"].as_str().unwrap().contains("in use by process"), "{cleaned}");
    let named = ["clean", "--all", "--yes", "runs/small-1"];
    sandbox.wallaby(&named).finish().expect(6).expect_stderr("in use by process");
    process.finish().expect(0);
    assert_eq!(sandbox.hashes("runs/small-1"), expected);
}

#[test]
fn run_with_corrupt_best_model_is_not_cleaned_until_repaired() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    let record = crate::run_record::RunRecord::read(&sandbox.path("run"));
    let best = record.blob(record.study.best().unwrap().1.state);
    crate::run_record::flip_byte(&best, 100);
    let output = sandbox.wallaby(&["clean", "run", "--yes"]).finish().expect(0);
    assert!(output.out.contains("its best model is missing or corrupt"), "{}", output.out);
    sandbox.wallaby(&["resume", "run"]).finish().expect(0);
    assert_eq!(clean(&sandbox, &["run", "--yes"])[0]["removed"], true);
}
