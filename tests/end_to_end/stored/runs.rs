//! Run folders of every format: `NAME-1` finished, `NAME-2` was killed halfway.

use super::{
    FORMATS, assert_continued, assert_matches_fixture, assert_replays_in_part,
    assert_replays_whole, json, succeed, unpack, unpack_fixture, upgrades,
};
use crate::raw_data::python_with;
use crate::sandbox::Sandbox;
use std::collections::BTreeSet;
use wallaby_core::encoding::FORMAT;
use wallaby_journal::read_journal;

fn reads_resumes_and_extends(format: u16, study: &str) {
    continues(&unpack(format), format, study, 6);
}

fn continues(sandbox: &Sandbox, format: u16, study: &str, trials: usize) {
    let finished = format!("{study}-1");
    let killed = format!("{study}-2");
    let path = |name: &str| format!("runs/{name}");
    sandbox.copy(&path(&killed), "copy");
    assert_matches_fixture(sandbox, &killed, "copy");
    assert_matches_fixture(sandbox, &finished, &path(&finished));

    let resume = match format > 1 && super::is_found_again(sandbox, &path(&killed)) {
        true => format!("run {study}.json"),
        false => format!("resume runs/{killed}"),
    };
    let is_same_class = !succeed(sandbox, &resume).err.contains("numerics class changes");
    assert_continued(sandbox, &killed, &path(&killed), trials);
    let is_converted = upgrades(sandbox, &path(&killed)) > 0;
    if is_converted {
        assert!(format < 11, "{study} has the rules of release 0.6");
        assert_replays_in_part(sandbox, &path(&killed));
    } else if is_same_class || ["function", "dynamic", "lag", "hopping"].contains(&study) {
        assert_eq!(sandbox.hashes(&path(&killed)), sandbox.hashes(&path(&finished)), "{study}");
        assert_replays_whole(sandbox, &path(&killed));
    }
    if study != "grid" {
        succeed(sandbox, &format!("extend runs/{finished} --trials +2"));
        assert_continued(sandbox, &finished, &path(&finished), trials + 2);
        assert_eq!(upgrades(sandbox, &path(&finished)), usize::from(is_converted), "{study}");
    }
}

#[test]
fn verify_replays_only_what_a_converted_study_has_done_since_its_upgrade() {
    for (fixture, run, new_trial) in [
        ("release-0.3", "runs/network-1", "trial 7: 9 units, every bit equal"),
        ("release-0.5", "runs/function-1", "trial 7: 6 units, every bit equal"),
    ] {
        let sandbox = unpack_fixture(fixture);
        assert_replays_in_part(&sandbox, run);
        let first = sandbox.wallaby(&["verify", run, "--trial", "0"]).finish().expect(11);
        assert!(first.err.contains("trial 0 cannot be checked"), "{first:?}");
        assert_eq!(upgrades(&sandbox, run), 0, "reading appends nothing");
        for _ in 0..2 {
            succeed(&sandbox, &format!("extend {run} --trials +1"));
            assert_eq!(upgrades(&sandbox, run), 1);
        }
        let replayed = assert_replays_in_part(&sandbox, run);
        assert!(replayed.contains(new_trial) && replayed.contains("each follows"), "{replayed}");
    }
}

/// Compares what the commands give with the files that the release left in the run's folder.
fn assert_has_its_curves_logs_and_files(sandbox: &Sandbox, run: &str) {
    sandbox.copy(run, "original");
    let original = |name: &str| std::fs::read(sandbox.path("original").join(name)).ok();
    let exported = |name: &str| std::fs::read(sandbox.path("out").join(name)).ok();
    std::fs::create_dir(sandbox.path("out")).unwrap();
    succeed(sandbox, &format!("show {run}"));
    if let Some(curves) = original("curves.csv") {
        // Resuming a finished run writes its tables again.
        let path = sandbox.path(run).join("curves.csv");
        std::fs::remove_file(&path).unwrap();
        succeed(sandbox, &format!("resume {run}"));
        assert!(std::fs::read(path).unwrap() == curves, "{run}");
    }
    for name in sandbox.list("original/logs").iter().take(2) {
        let trial = name.trim_start_matches("trial-").trim_end_matches(".txt");
        let log = succeed(sandbox, &format!("logs {run} {trial}")).out;
        assert_eq!(log, sandbox.read(&format!("original/logs/{name}")), "{run}");
    }
    let best = &json(&succeed(sandbox, &format!("best {run} --json")).out)["trial"];
    if let Some(weights) = original("best/model.safetensors") {
        succeed(sandbox, &format!("weights {run} {best} --stored --out out/weights"));
        assert!(exported("weights") == Some(weights), "{run}");
    }
    let files = sandbox.list("original/best/files");
    if !files.is_empty() {
        succeed(sandbox, &format!("weights {run} {best} --stored --files out/files"));
        assert_eq!(sandbox.list("out/files"), files, "{run}");
    }
    for name in files {
        assert_eq!(exported(&format!("files/{name}")), original(&format!("best/files/{name}")));
    }
    for folder in ["original", "out"] {
        std::fs::remove_dir_all(sandbox.path(folder)).unwrap();
    }
}

#[test]
fn finished_runs_of_every_release_have_their_curves_logs_and_files() {
    for (fixture, _) in super::fixtures() {
        let sandbox = unpack_fixture(&fixture);
        let is_recorded = |run: &&String| sandbox.path(format!("expected/{run}")).exists();
        for run in sandbox.list("runs").iter().filter(|run| run.ends_with("-1")).filter(is_recorded)
        {
            assert_has_its_curves_logs_and_files(&sandbox, &format!("runs/{run}"));
        }
    }
}

#[test]
fn folds_ensembles_lag_rules_and_dynamic_spaces_are_read_resumed_and_extended() {
    let sandbox = unpack("3-search");
    for study in ["auto", "dynamic", "lag"] {
        continues(&sandbox, 3, study, 14);
    }
}

#[test]
fn a_study_that_read_declared_categories_as_numbers_continues_so() {
    let sandbox = unpack("9-category");
    continues(&sandbox, 9, "stores", 6);
    succeed(&sandbox, "clean runs/stores-1");
    succeed(&sandbox, "extend runs/stores-1 --trials +1");
}

#[test]
fn transform_version_3_and_least_squares_are_read_resumed_and_extended() {
    continues(&unpack("6-tables"), 6, "trips", 6);
}

#[test]
fn every_run_of_release_0_3_is_read_resumed_and_extended() {
    every_run_continues("release-0.3", 3);
}

#[test]
fn every_run_of_release_0_4_is_read_resumed_and_extended() {
    every_run_continues("release-0.4", 6);
}

#[test]
fn every_run_of_release_0_5_is_read_resumed_and_extended() {
    every_run_continues("release-0.5", 10);
}

#[test]
fn every_run_of_release_0_6_is_read_and_continues_with_the_same_results() {
    every_run_continues("release-0.6", 11);
}

#[test]
fn a_hopping_function_of_release_0_5_is_read_resumed_and_extended() {
    continues(&unpack_fixture("release-0.5"), 9, "hopping", 6);
}

#[test]
fn a_hopping_function_with_visits_is_read_resumed_and_extended() {
    continues(&unpack_fixture("format-11"), 11, "visits", 6);
    continues(&unpack_fixture("release-0.6"), 11, "hopping", 6);
}

#[test]
fn a_killed_command_of_release_0_4_resumes_from_its_checkpoint_folder() {
    resumes_from_its_checkpoint_folder("release-0.4");
}

#[test]
fn a_killed_command_of_release_0_5_resumes_from_its_checkpoint_folder() {
    resumes_from_its_checkpoint_folder("release-0.5");
}

#[test]
fn a_killed_command_of_release_0_6_resumes_from_its_checkpoint_folder() {
    resumes_from_its_checkpoint_folder("release-0.6");
}

fn resumes_from_its_checkpoint_folder(fixture: &str) {
    let sandbox = unpack_fixture(fixture);
    for run in ["resuming-1", "resuming-2"] {
        sandbox.copy(&format!("runs/{run}"), run);
        assert_matches_fixture(&sandbox, run, run);
    }
    succeed(&sandbox, "run resuming.json");
    assert_continued(&sandbox, "resuming-2", "runs/resuming-2", 2);
    assert_eq!(sandbox.read("trained.log"), "2 3\n2 4\n");
    assert_eq!(sandbox.read("runs/resuming-2/best/files/weights"), "2 1\n2 2\n2 3\n2 4\n");
    succeed(&sandbox, "weights runs/resuming-1 0 --files kept");
    assert_eq!(sandbox.read("kept/state/epoch"), "4\n");
}

/// A new format without a fixture fails this test.
#[test]
fn the_newest_format_has_a_fixture() {
    assert!(record_formats(&unpack(FORMAT), "runs/upgraded-1").contains(&FORMAT));
}

#[test]
fn runs_of_format_10_are_read_resumed_and_extended() {
    let sandbox = unpack(10);
    for study in ["mlp", "resnet", "cnn", "recurrent", "transformer"] {
        assert!(record_formats(&sandbox, &format!("runs/{study}-1")).contains(&10));
        continues(&sandbox, 10, study, 6);
    }
}

#[test]
fn runs_of_format_9_are_read_resumed_and_extended() {
    let sandbox = unpack(9);
    for study in ["function", "line"] {
        assert!(record_formats(&sandbox, &format!("runs/{study}-1")).contains(&9));
        continues(&sandbox, 9, study, 6);
    }
}

#[test]
fn runs_of_format_8_are_read_resumed_and_extended() {
    let sandbox = unpack(8);
    assert_matches_fixture(&sandbox, "timed-1", "runs/timed-1");
    for run in ["runs/auto-1", "runs/timed-1"] {
        assert!(record_formats(&sandbox, run).contains(&8));
        assert_replays_in_part(&sandbox, run);
    }
    continues(&sandbox, 8, "auto", 14);
}

#[test]
fn a_killed_command_of_format_7_resumes_from_its_snapshot() {
    let sandbox = unpack(7);
    assert_eq!(record_formats(&sandbox, "runs/steps-1"), [3, 7].into());
    for run in ["steps-1", "steps-2"] {
        sandbox.copy(&format!("runs/{run}"), run);
        assert_matches_fixture(&sandbox, run, run);
    }
    succeed(&sandbox, "run steps.json");
    assert_eq!(sandbox.read("trained.log"), "8\n9\n10\n11\n12\n");
    assert_eq!(sandbox.read("runs/steps-2/metrics.csv"), sandbox.read("runs/steps-1/metrics.csv"));
    assert_replays_in_part(&sandbox, "runs/steps-2");
}

fn every_run_continues(fixture: &str, format: u16) {
    let sandbox = || unpack_fixture(fixture);
    for study in ["network", "trees", "function"] {
        continues(&sandbox(), format, study, 6);
    }
    for study in ["auto", "dynamic", "lag"] {
        continues(&sandbox(), format, study, 14);
    }
    if python_with("numpy").is_some() {
        continues(&sandbox(), format, "class", 6);
    }
}

#[test]
fn networks_of_every_format_are_read_resumed_and_extended() {
    for format in FORMATS {
        reads_resumes_and_extends(format, "network");
    }
    reads_resumes_and_extends(1, "grid");
    reads_resumes_and_extends(1, "unscaled");
}

#[test]
fn trees_are_read_resumed_and_extended() {
    for format in FORMATS.skip(1) {
        reads_resumes_and_extends(format, "trees");
    }
}

#[test]
fn functions_and_classes_are_read_resumed_and_extended() {
    for format in FORMATS.skip(1) {
        reads_resumes_and_extends(format, "function");
    }
    if python_with("numpy").is_some() {
        for format in FORMATS.skip(1) {
            reads_resumes_and_extends(format, "class");
        }
    }
}

#[test]
fn finished_trials_get_more_epochs() {
    for format in FORMATS {
        let sandbox = unpack(format);
        let stderr = succeed(&sandbox, "extend runs/network-1 --epochs 4").err;
        assert_eq!(stderr.contains("restart from epoch 1"), format == 1, "{stderr}");
        let trials = json(&succeed(&sandbox, "trials runs/network-1 --json").out);
        assert!(trials.as_array().unwrap().iter().all(|trial| trial["epochs"] == 4), "{trials}");
    }
}

#[test]
fn stored_labels_and_pending_commands_are_applied() {
    for format in FORMATS.skip(1) {
        let sandbox = unpack(format);
        assert!(succeed(&sandbox, "show runs/network-1").out.contains("the baseline"));
        succeed(&sandbox, "resume enqueued");
        assert!(sandbox.read("enqueued/trials.csv").contains(",0.125,"));
    }
}

#[test]
fn unreadable_command_file_is_reported_and_kept() {
    let sandbox = unpack(2);
    for (bytes, message) in
        [(&b"\xd9\xd9\xf7\x63\x00"[..], "format 99 is newer"), (b"\x7f", "cannot read")]
    {
        sandbox.write("enqueued/orders/1.order", bytes);
        let rejected = sandbox.wallaby(&["resume", "enqueued"]).finish();
        assert_ne!(rejected.expect_stderr("1.order").expect_stderr(message).code(), Some(0));
        assert_eq!(sandbox.list("enqueued/orders").len(), 2);
    }
}

pub(super) fn record_formats(sandbox: &Sandbox, run: &str) -> BTreeSet<u16> {
    let (records, _) = read_journal(&sandbox.path(run).join("journal.redb")).unwrap();
    records.iter().map(|(_, bytes)| bytes[0].into()).collect()
}

#[test]
fn only_the_upgrade_of_a_study_needs_format_12() {
    let sandbox = Sandbox::new();
    sandbox.run("new", &[]);
    assert_eq!(record_formats(&sandbox, "new"), [11].into());
    let sandbox = unpack(2);
    succeed(&sandbox, "resume runs/network-2");
    assert_eq!(record_formats(&sandbox, "runs/network-2"), [2, 11, 12].into());
}

#[test]
fn runs_of_format_6_are_read_resumed_and_extended() {
    let sandbox = unpack(6);
    for study in ["auto", "hyperband"] {
        assert_eq!(record_formats(&sandbox, &format!("runs/{study}-1")), [3, 6].into());
        assert_replays_in_part(&sandbox, &format!("runs/{study}-1"));
        continues(&sandbox, 6, study, 14);
    }
    for run in ["steered-1", "front-1"] {
        assert_matches_fixture(&sandbox, run, &format!("runs/{run}"));
        assert_replays_in_part(&sandbox, &format!("runs/{run}"));
    }
}

#[test]
fn revised_runs_are_read_verified_and_revised_again() {
    let sandbox = unpack(4);
    assert_eq!(record_formats(&sandbox, "runs/revised-1"), [3, 4].into());
    for run in ["revised-1", "snapshot-1"] {
        assert_matches_fixture(&sandbox, run, &format!("runs/{run}"));
        assert_replays_in_part(&sandbox, &format!("runs/{run}"));
    }
    sandbox.write("train.sh", "echo \"loss: 0.0$1\"\n");
    succeed(&sandbox, "run revised.json --accept-changes --set search.space.x=[1,2,3,4,5]");
    let best = json(&succeed(&sandbox, "best runs/revised-1 --json").out);
    assert_eq!((&best["objective"], &best["revision"]), (&0.05.into(), &3.into()));
}
