//! Studies that release 0.6 stored without `edition = 2027`, as `NAME`, and with it, as `NAME-2027`.
//! A repeated command finds each of them, with or without the line.

use super::programs::steps_from;
use super::{
    assert_matches_fixture, assert_replays_whole, json, succeed, unpack_fixture, upgrades,
};
use crate::sandbox::Sandbox;

/// Adds the line to a study file, or removes it.
pub(super) fn set_edition(sandbox: &Sandbox, study: &str, has_line: bool) {
    let mut document = json(&sandbox.read(&format!("{study}.json")));
    let keys = document.as_object_mut().unwrap();
    keys.remove("edition");
    if has_line {
        keys.insert("edition".to_owned(), 2027.into());
    }
    sandbox.write(&format!("{study}.json"), document.to_string());
}

/// Repeats the command with and without the line. Asserts that it leaves the finished run as it is,
/// and gives the killed one the results of `expected/STUDY-ENDING`, if that is named. Returns both sandboxes.
fn repeat<'a>(study: &str, ending: impl Into<Option<&'a str>> + Copy) -> [Sandbox; 2] {
    [false, true].map(|has_line| {
        let sandbox = unpack_fixture("release-0.6");
        let [finished, killed] = [1, 2].map(|number| format!("{study}-{number}"));
        sandbox.copy(&format!("runs/{killed}"), "copy");
        assert_matches_fixture(&sandbox, &killed, "copy");
        set_edition(&sandbox, study, has_line);
        let before = sandbox.list("runs");

        succeed(&sandbox, &format!("run {study}.json --run runs/{finished}"));
        assert_matches_fixture(&sandbox, &finished, &format!("runs/{finished}"));
        let resumed = succeed(&sandbox, &format!("run {study}.json"));
        assert_eq!(sandbox.list("runs"), before, "{resumed:#?}");
        if let Some(ending) = ending.into()
            && !resumed.err.contains("numerics class changes")
        {
            assert_matches_fixture(
                &sandbox,
                &format!("{study}-{ending}"),
                &format!("runs/{killed}"),
            );
        }
        sandbox
    })
}

fn best_epoch_and_value(sandbox: &Sandbox, run: &str) -> (Option<u64>, Option<f64>) {
    let best = json(&succeed(sandbox, &format!("best runs/{run} --json")).out);
    (best["epoch"].as_u64(), best["objective"].as_f64())
}

#[test]
fn a_script_stored_without_the_line_starts_over_and_ranks_by_its_last_value() {
    for sandbox in repeat("script", "1") {
        assert_eq!(sandbox.read("trained.log"), steps_from(1));
        assert_eq!(best_epoch_and_value(&sandbox, "script-2"), (Some(1), Some(1.5)));
    }
}

#[test]
fn a_script_stored_with_the_line_resumes_and_ranks_by_its_best_epoch() {
    for sandbox in repeat("script-2027", "1") {
        assert_eq!(sandbox.read("trained.log"), steps_from(6));
        assert_eq!(best_epoch_and_value(&sandbox, "script-2027-2"), (Some(3), Some(0.5)));
    }
}

#[test]
fn a_script_without_a_budget_keeps_its_search() {
    // Under `auto` the further trials differ from those of 0.6, where each pause cost a restart.
    for (study, ending) in [("curve", Some("resumed")), ("curve-2027", None)] {
        for sandbox in repeat(study, ending) {
            let search = |run| {
                json(&sandbox.read(&format!("runs/{study}-{run}/study.json")))["search"].clone()
            };
            assert_eq!(search(2), search(1));
            let (_, best) = best_epoch_and_value(&sandbox, &format!("{study}-2"));
            assert!(ending.is_some() || best.unwrap() < 0.21, "{best:?}");
            assert_replays_whole(&sandbox, &format!("runs/{study}-1"));
            assert_eq!(upgrades(&sandbox, &format!("runs/{study}-2")), 0);
        }
    }
}

#[test]
fn a_built_in_model_without_a_number_of_trials_keeps_its_search() {
    for study in ["table", "table-2027"] {
        repeat(study, "resumed");
    }
}

#[test]
fn another_range_does_not_change_the_sampler_to_that_of_todays_policy() {
    let sandbox = unpack_fixture("release-0.6");
    let stored = || json(&sandbox.read("runs/curve-1/study.json"))["search"].clone();
    let before = stored();
    let mut document = json(&sandbox.read("curve.json"));
    let (_, range) =
        document["search"]["space"].as_object_mut().unwrap().iter_mut().next().unwrap();
    range["high"] = (range["high"].as_f64().unwrap() * 0.9).into();
    sandbox.write("curve.json", document.to_string());
    succeed(&sandbox, "run curve.json --run runs/curve-1 --accept-changes");
    assert_ne!(stored()["space"], before["space"]);
    assert_eq!([&stored()["sampler"], &before["sampler"]], ["gp", "gp"]);
}

#[test]
fn unfinished_runs_with_different_defaults_are_not_chosen_between() {
    let sandbox = unpack_fixture("release-0.6");
    succeed(&sandbox, "run script.json --new");
    let mut metadata = json(&sandbox.read("runs/script-3/run.json"));
    metadata["ended"] = false.into();
    sandbox.write("runs/script-3/run.json", metadata.to_string());
    std::fs::rename(sandbox.path("runs/script-2"), sandbox.path("runs/script-4")).unwrap();
    let error = sandbox.wallaby(&["run", "script.json"]).finish().expect(6).err;
    assert!(
        error.contains("resume runs/script-3") && error.contains("resume runs/script-4"),
        "{error}"
    );
}
