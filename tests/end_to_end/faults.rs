//! Failing trials: a model that panics or hangs, a loss that is NaN. The study continues without
//! them.

use crate::process::Finished;
use crate::sandbox::Sandbox;

fn without_trial(hashes: &str, trial: &str) -> Vec<String> {
    let other = |line: &&str| line.split(' ').next() != Some(trial);
    hashes.lines().filter(other).map(str::to_owned).collect()
}

fn ends(run: &Finished) -> Vec<(u64, String)> {
    let end = |event: serde_json::Value| {
        (event["trial"].as_u64().unwrap(), event["end"].as_str().unwrap().to_owned())
    };
    let mut ends: Vec<_> = run.events_named("trial_ended").into_iter().map(end).collect();
    ends.sort();
    ends
}

#[test]
fn panicking_model_fails_only_its_trial_after_three_attempts() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    let run = sandbox.study("run", &[]).faults("panic:3").finish().expect(0);
    assert_eq!(run.out.matches("the model panicked: injected into trial 3").count(), 3, "{run:#?}");
    assert_eq!(run.err.lines().count(), 2, "only the summary of failures: {}", run.err);
    assert!(run.err.contains("1 × the model panicked"));
    assert!(run.out.contains("trial 3 failed; the study continues"));
    let hashes = sandbox.hashes("run");
    assert!(hashes.contains("3 0 -\n"), "{hashes}");
    assert_eq!(without_trial(&hashes, "3"), without_trial(&expected, "3"));
    sandbox.wallaby(&["verify", "run"]).finish().expect(0);
}

#[test]
fn a_trial_that_panics_late_keeps_its_earlier_epochs() {
    let sandbox = Sandbox::new();
    let run = sandbox.study("run", &["--json"]).faults("panic:0:3").finish().expect(0);
    assert_eq!(ends(&run)[0], (0, "failed".to_owned()));
    assert!(sandbox.hashes("run").starts_with("0 2 "));
    let failed = run.events_named("unit_failed");
    assert_eq!(failed.len(), 3);
    assert!(failed.iter().all(|event| event["epoch"] == 3), "{failed:?}");
}

/// A grid of two learning rates: one converges and one overflows.
const ONE_DIVERGES: [&str; 8] = [
    "--set",
    "search.sampler=grid",
    "--set",
    "search.space.learning_rate=[0.01, 1e30]",
    "--set",
    "model.optimizer=sgd",
    "--set",
    "data.scaling=none",
];

#[test]
fn a_trial_that_diverges_fails_at_once_and_no_other() {
    let sandbox = Sandbox::new();
    let run = sandbox.run("run", &[&ONE_DIVERGES[..], &["--json"]].concat());
    assert_eq!(ends(&run), [(0, "completed".to_owned()), (1, "failed".to_owned())]);
    let failed = run.events_named("unit_failed");
    assert_eq!(failed.len(), 1, "the same again would give the same");
    assert!(failed[0]["failure"].as_str().unwrap().contains("diverged"), "{failed:?}");
    let table = sandbox.wallaby(&["resume", "run"]).finish().expect(0).out;
    assert!(table.contains("1.000e30"), "{table}");
}

#[test]
fn study_whose_trials_all_diverge_reports_why_it_has_no_result() {
    let sandbox = Sandbox::new();
    let all = [&ONE_DIVERGES[..], &["--set", "search.space.learning_rate=[1e30]"]].concat();
    let run = sandbox.study("run", &all).finish().expect(9);
    let run = run.expect_stderr("no trial of run has a result; trial 0: diverged");
    assert!(!run.out.contains("best/"), "it promises no model: {run:#?}");
    assert_eq!(sandbox.list("run/best"), [""; 0]);
    sandbox.wallaby(&["best", "run"]).finish().expect(9);
    sandbox.study("run", &all).finish().expect(9);
}

#[test]
fn unknown_fault_is_rejected() {
    let sandbox = Sandbox::new();
    let rejected = sandbox.study("run", &[]).faults("frobnicate:3").finish().expect(2);
    rejected.expect_stderr("fault \"frobnicate:3\" is unknown");
}

#[test]
fn a_model_that_hangs_fails_its_trial_and_frees_its_slot() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    let arguments = ["--set", "budget.stall=2s", "--plain"];
    let run = sandbox.study("run", &arguments).faults("hang:3").finish().expect(0);
    assert!(run.out.contains("it hung: no batch for"), "{run:#?}");
    // After the third hang only a new process can shed the stuck threads; it resumes automatically.
    assert!(run.err.contains("must resume in another process"), "{run:#?}");
    assert!(run.out.contains(" failed "), "{run:#?}");
    let hashes = sandbox.hashes("run");
    assert!(hashes.contains("3 0 -\n"), "{hashes}");
    assert_eq!(without_trial(&hashes, "3"), without_trial(&expected, "3"));
}
