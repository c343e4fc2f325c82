//! Corrupt or missing blobs are reported, never used, and rebuilt where possible.

use crate::run_record::{RunRecord, flip_byte};
use crate::sandbox::Sandbox;
use std::fs;
use wallaby::wallaby_core::record::{Pause, Record};

/// Starts a run and pauses it gracefully after the first finished epoch.
fn paused(sandbox: &Sandbox, run: &str) -> RunRecord {
    let mut process = sandbox.study(run, &["--json"]).faults("delay:5").start();
    process.await_event("epoch_finished");
    process.signal("INT");
    process.finish().expect(12);
    RunRecord::read(&sandbox.path(run))
}

/// The path relative to the sandbox, as the program prints it.
fn name_of(sandbox: &Sandbox, path: &std::path::Path) -> String {
    path.strip_prefix(sandbox.path("")).unwrap().display().to_string()
}

#[test]
fn corrupt_checkpoint_is_reported_and_its_trial_rolled_back() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    let record = paused(&sandbox, "run");
    let trial = record.study.active().find(|trial| trial.newest().is_some()).unwrap().id.0;
    let checkpoint = record.newest_checkpoint(trial as usize);
    flip_byte(&checkpoint, 300);
    let resumed = sandbox.wallaby(&["resume", "run", "--json"]).finish().expect(0);
    let failed = resumed.events_named("unit_failed");
    assert_eq!((failed.len(), &failed[0]["trial"]), (1, &trial.into()));
    let message = failed[0]["failure"].as_str().unwrap();
    assert!(message.contains(&name_of(&sandbox, &checkpoint)), "{message}");
    assert_eq!(resumed.events_named("trial_rolled_back")[0]["trial"], trial);
    assert_eq!(sandbox.hashes("run"), expected);
}

#[test]
fn run_without_blobs_restarts_its_trials_to_the_same_result() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    paused(&sandbox, "run");
    fs::remove_dir_all(sandbox.path("run/blobs")).unwrap();
    let resumed = sandbox.wallaby(&["resume", "run"]).finish().expect(0);
    assert!(resumed.out.contains("continues from its start"), "{}", resumed.out);
    assert_eq!(sandbox.hashes("run"), expected);
    sandbox.wallaby(&["verify", "run"]).finish().expect(0);
}

#[test]
fn corrupt_partition_is_rebuilt_from_its_source() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    let record = paused(&sandbox, "run");
    let before = fs::read(record.partition(1)).unwrap();
    flip_byte(&record.partition(1), 200);
    sandbox.wallaby(&["resume", "run"]).finish().expect(0);
    assert_eq!(sandbox.hashes("run"), expected);
    assert_eq!(fs::read(record.partition(1)).unwrap(), before, "the blob is whole again");
}

#[test]
fn lost_partition_pauses_the_study_until_its_source_is_back() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    let record = paused(&sandbox, "run");
    flip_byte(&record.partition(1), 200);
    fs::rename(sandbox.path("classes.csv"), sandbox.path("elsewhere.csv")).unwrap();
    let stopped = sandbox.wallaby(&["resume", "run"]).finish().expect(7);
    let stopped = stopped.expect_stderr("no live node holds partition 1");
    let stopped = stopped.expect_stderr("classes.csv is not the data that the study started with");
    stopped.expect_stderr("`wallaby resume run` resumes it");
    let pause = RunRecord::read(&sandbox.path("run")).records.pop();
    assert!(matches!(pause, Some(Record::StudyPaused { cause: Pause::DataLost(_) })), "{pause:?}");

    fs::rename(sandbox.path("elsewhere.csv"), sandbox.path("classes.csv")).unwrap();
    sandbox.wallaby(&["resume", "run"]).finish().expect(0);
    assert_eq!(sandbox.hashes("run"), expected);
}

#[test]
fn lost_best_model_is_retrained() {
    let sandbox = Sandbox::new();
    sandbox.baseline_hashes(&[]);
    let weights = fs::read(sandbox.path("undisturbed/best/model.safetensors")).unwrap();
    fs::remove_dir_all(sandbox.path("undisturbed/blobs")).unwrap();
    fs::remove_dir_all(sandbox.path("undisturbed/best")).unwrap();
    let resumed = sandbox.wallaby(&["resume", "undisturbed"]).finish().expect(0);
    resumed.expect_stderr("is trained again from the journal");
    let again = fs::read(sandbox.path("undisturbed/best/model.safetensors")).unwrap();
    assert_eq!(again, weights);
    sandbox.run("undisturbed", &[]);
}

#[test]
fn best_model_lost_with_its_data_is_reported() {
    let sandbox = Sandbox::new();
    sandbox.baseline_hashes(&[]);
    fs::remove_dir_all(sandbox.path("undisturbed/blobs")).unwrap();
    fs::remove_file(sandbox.path("classes.csv")).unwrap();
    let rejected = sandbox.wallaby(&["resume", "undisturbed"]).finish().expect(7);
    let rejected = rejected.expect_stderr("cannot be trained again");
    rejected.expect_stderr("classes.csv: no such file");
}
