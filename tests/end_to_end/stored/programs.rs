//! Commands of releases 0.5 and 0.6 and of format 11, from `tests/fixtures/record_programs.py`. `NAME-1` has
//! finished. `NAME-2` was interrupted in its second trial, which had reported step 4 of 8 and saved
//! step 5.

use super::{assert_continued, assert_matches_fixture, json, succeed, unpack_fixture};
use crate::sandbox::Sandbox;
use serde_json::Value as Json;
use wallaby::wallaby_core::engine::check_decisions;
use wallaby::wallaby_core::ids::Timestamp;
use wallaby::wallaby_core::record::JournalEntry;

const FIXTURES: [&str; 2] = ["release-0.5", "release-0.6"];

/// Unpacks the fixture, and checks copies of both runs of `study`: reading repairs a journal.
fn unpack_and_read(fixture: &str, study: &str) -> Sandbox {
    let sandbox = unpack_fixture(fixture);
    for run in [format!("{study}-1"), format!("{study}-2")] {
        sandbox.copy(&format!("runs/{run}"), &run);
        assert_matches_fixture(&sandbox, &run, &run);
    }
    sandbox
}

/// The lines that the second trial logs and saves for the steps from `first` on.
pub(super) fn steps_from(first: u32) -> String {
    (first..=8).map(|step| format!("2 {step}\n")).collect()
}

/// The trial, epoch and loss of each row of an exported table of epochs.
fn losses(sandbox: &Sandbox, path: &str) -> Vec<[Json; 3]> {
    let rows = json(&sandbox.read(path));
    let cells = |row: &Json| ["trial", "epoch", "loss"].map(|column| row[column].clone());
    rows.as_array().unwrap().iter().map(cells).collect()
}

/// Repeats the command. Asserts that the interrupted run trains from step `first` on, and ends with
/// the metrics and weights of the finished one.
fn assert_resumes_at(sandbox: &Sandbox, study: &str, first: u32) {
    succeed(sandbox, &format!("run {study}.json"));
    assert_eq!(sandbox.read("trained.log"), steps_from(first));
    let run = format!("runs/{study}-2");
    assert_continued(sandbox, &format!("{study}-2"), &run, 2);
    succeed(sandbox, &format!("export {run} --format json --out tables"));
    let finished = losses(sandbox, &format!("expected/{study}-1/epochs.json"));
    assert_eq!(losses(sandbox, "tables/epochs.json"), finished);
    assert_eq!(sandbox.read(&format!("{run}/best/final/weights")), steps_from(1));
}

/// A converted study may store its folders in other bytes, so only those of 0.6 are compared.
fn assert_has_the_hashes_of_the_finished_run(sandbox: &Sandbox, fixture: &str, study: &str) {
    if fixture == "release-0.6" {
        let finished = sandbox.read(&format!("expected/{study}-1/hashes"));
        assert_eq!(sandbox.hashes(&format!("runs/{study}-2")), finished);
    }
}

#[test]
fn a_killed_command_keeps_the_defaults_by_which_it_starts_over_and_ranks_by_its_last_value() {
    for fixture in FIXTURES {
        let sandbox = unpack_and_read(fixture, "default");
        assert_resumes_at(&sandbox, "default", 1);
        assert_has_the_hashes_of_the_finished_run(&sandbox, fixture, "default");
        let best = json(&succeed(&sandbox, "best runs/default-2 --json").out);
        assert_eq!((best["epoch"].as_u64(), best["objective"].as_f64()), (Some(1), Some(1.5)));
    }
}

#[test]
fn a_killed_command_resumes_from_the_latest_save_in_the_folder_that_it_left() {
    for fixture in FIXTURES {
        let sandbox = unpack_and_read(fixture, "latest");
        assert_resumes_at(&sandbox, "latest", 6);
        assert_has_the_hashes_of_the_finished_run(&sandbox, fixture, "latest");
    }
}

/// A row does not wait for the capture of the folder, so the hashes depend on timing.
#[test]
fn a_killed_command_with_a_metrics_file_resumes_from_its_last_row() {
    for fixture in FIXTURES {
        assert_resumes_at(&unpack_and_read(fixture, "logged"), "logged", 5);
    }
}

#[test]
fn a_run_continues_beside_its_mirror_and_updates_it() {
    for fixture in FIXTURES {
        let sandbox = unpack_and_read(fixture, "mirrored");
        assert_resumes_at(&sandbox, "mirrored", 5);
        let hashes = sandbox.hashes("runs/mirrored-2");
        std::fs::remove_dir_all(sandbox.path("runs")).unwrap();
        succeed(&sandbox, "run mirrored.json");
        assert_eq!(sandbox.read("trained.log"), steps_from(5));
        assert_eq!(sandbox.hashes("runs/mirrored-2"), hashes);
    }
}

#[test]
fn a_lost_run_continues_from_its_mirror() {
    for fixture in FIXTURES {
        let sandbox = unpack_fixture(fixture);
        std::fs::remove_dir_all(sandbox.path("runs")).unwrap();
        assert_resumes_at(&sandbox, "mirrored", 5);
        assert_has_the_hashes_of_the_finished_run(&sandbox, fixture, "mirrored");
    }
}

#[test]
fn a_failed_trial_is_read_and_retried() {
    for fixture in FIXTURES {
        let sandbox = unpack_fixture(fixture);
        assert_matches_fixture(&sandbox, "failing-1", "runs/failing-1");
        assert!(succeed(&sandbox, "logs runs/failing-1 1").out.contains("the upload failed"));
        succeed(&sandbox, "retry runs/failing-1");
        assert_eq!(sandbox.read("trained.log"), steps_from(5));
        assert_continued(&sandbox, "failing-1", "runs/failing-1", 2);
        assert_eq!(sandbox.read("runs/failing-1/best/final/weights"), steps_from(1));
    }
}

#[test]
fn a_killed_command_of_open_length_resumes_and_ranks_by_its_best_epoch() {
    let sandbox = unpack_and_read("format-11", "open");
    assert_resumes_at(&sandbox, "open", 6);
    let best = json(&succeed(&sandbox, "best runs/open-2 --json").out);
    assert_eq!((best["epoch"].as_u64(), best["objective"].as_f64()), (Some(3), Some(0.5)));
}

#[test]
fn a_stored_curve_is_read_and_continued() {
    let sandbox = unpack_and_read("format-11", "default");
    assert_resumes_at(&sandbox, "default", 1);
    let curves = sandbox.read("runs/default-1/curves.csv");
    assert_eq!(curves.lines().count(), 1 + 2 * 4);
    assert_eq!(sandbox.read("runs/default-2/curves.csv"), curves);
}

#[test]
fn the_stored_files_of_a_failure_are_read_and_resumed_from() {
    let sandbox = unpack_fixture("format-11");
    assert_matches_fixture(&sandbox, "failing-1", "runs/failing-1");
    succeed(&sandbox, "weights runs/failing-1 1 --last --files left");
    assert_eq!(sandbox.read("left/weights").lines().last(), Some("2 5"));
    succeed(&sandbox, "retry runs/failing-1");
    assert_eq!(sandbox.read("trained.log"), steps_from(6));
    assert_continued(&sandbox, "failing-1", "runs/failing-1", 2);
}

#[test]
fn the_decisions_of_a_stored_default_search_replay_and_it_can_be_extended() {
    let sandbox = unpack_fixture("format-11");
    let replays = |run: &str| {
        let record = crate::run_record::RunRecord::read(&sandbox.path(run));
        // A deterministic study's decisions do not depend on the records' times.
        let entry = |record| JournalEntry { at: Timestamp(0), record };
        check_decisions(&record.records.into_iter().map(entry).collect::<Vec<_>>()).unwrap();
        record.study.trials.len()
    };
    for name in ["curve-1", "flat-1"] {
        assert_matches_fixture(&sandbox, name, &format!("runs/{name}"));
    }
    let before = replays("runs/curve-1");
    assert_eq!(replays("runs/flat-1"), 20);
    succeed(
        &sandbox,
        "run curve.json --run runs/curve-1 --accept-changes --set budget.trainings=24",
    );
    assert!(replays("runs/curve-1") > before);
}

#[test]
fn a_pruned_trial_continues_with_the_reports_that_its_checkpoint_carries() {
    let sandbox = unpack_fixture("format-11");
    assert_matches_fixture(&sandbox, "bars-1", "runs/bars-1");
    assert_matches_fixture(&sandbox, "bursts-1", "runs/bursts-1");
    // It was pruned at epoch 4, with the save of epoch 6.
    let extended = succeed(&sandbox, "extend runs/bursts-1 --trial 6");
    assert!(!extended.err.contains("starts over"), "{}", extended.err);
    let trials = json(&succeed(&sandbox, "trials runs/bursts-1 --json").out);
    let trial = trials.as_array().unwrap().iter().find(|it| it["trial"] == 6).unwrap();
    assert_eq!(trial["epochs"], 12);
}

#[test]
fn runs_of_format_12_are_read_and_an_upgraded_one_is_not_upgraded_again() {
    let sandbox = unpack_and_read("format-12", "open");
    assert_resumes_at(&sandbox, "open", 6);
    assert!(super::runs::record_formats(&sandbox, "runs/restarted-1").contains(&12));
    assert_matches_fixture(&sandbox, "restarted-1", "runs/restarted-1");
    assert_matches_fixture(&sandbox, "private-1", "runs/private-1");
    succeed(&sandbox, "weights runs/private-1 0 --files winner");
    assert_eq!(sandbox.read("winner/model.pt"), "3\n");
    assert_matches_fixture(&sandbox, "upgraded-1", "runs/upgraded-1");
    succeed(&sandbox, "extend runs/upgraded-1 --trials +1");
    assert_eq!(super::upgrades(&sandbox, "runs/upgraded-1"), 1);
    super::assert_replays_in_part(&sandbox, "runs/upgraded-1");
}
