//! Continuing studies: with a larger budget, with enqueued configurations, warm-started from
//! earlier studies, and with a changed study file.

use crate::run_record::RunRecord;
use crate::sandbox::Sandbox;
use wallaby::wallaby_core::record::TrialEnd;
use wallaby::wallaby_core::value::Value;

const LARGER: &[&str] = &["--set", "budget.trials=9", "--set", "budget.epochs=5"];

#[test]
fn extended_study_equals_one_started_with_that_budget() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(LARGER);
    sandbox.run("run", &[]);
    let rejected = sandbox.wallaby(&["extend", "run", "--trials", "6"]).finish().expect(2);
    rejected.expect_stderr("run has had its 6 trials of 3 epochs, expected more of either");
    sandbox.wallaby(&["extend", "run", "--trials", "+3", "--epochs", "5"]).finish().expect(0);
    assert_eq!(sandbox.hashes("run"), expected);
    sandbox.wallaby(&["verify", "run"]).finish().expect(0);
}

#[test]
fn a_study_is_extended_while_it_runs() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(LARGER);
    let mut running = sandbox.study("run", &["--json"]).faults("delay:30").start();
    running.await_event("epoch_finished");
    let extended = ["extend", "run", "--trials", "9", "--epochs", "+2"];
    let output = sandbox.wallaby(&extended).finish().expect(0).out;
    assert!(output.contains("run has its new budget"), "{output}");
    running.finish().expect(0);
    assert_eq!(sandbox.hashes("run"), expected);
}

#[test]
fn enqueued_configuration_is_tried_next() {
    let sandbox = Sandbox::new();
    let invalid = ["enqueue", "run", "learning_rate=fast", "widht=3"];
    let mut running = sandbox.study("run", &["--json", "--slots", "1"]).faults("delay:30").start();
    running.await_event("epoch_finished");
    let rejected = sandbox.wallaby(&invalid).finish().expect(2);
    let rejected = rejected.expect_stderr("learning_rate = \"fast\": expected a number");
    rejected.expect_stderr("widht = 3: unknown key");
    sandbox.wallaby(&["enqueue", "run", "learning_rate=0.0625"]).finish().expect(0);
    running.finish().expect(0);
    let study = RunRecord::read(&sandbox.path("run")).study;
    let is_enqueued = |trial: &&_| {
        let trial: &wallaby::wallaby_core::trial::Trial = trial;
        trial.config["learning_rate"] == Value::Float(0.0625)
    };
    let tried: Vec<_> = study.trials.iter().filter(is_enqueued).collect();
    assert_eq!((study.trials.len(), tried.len()), (6, 1), "it is one of the study's trials");
    assert_eq!(tried[0].end, Some(TrialEnd::Completed));

    // With the trial budget spent, the configuration runs once the study is extended.
    let late = sandbox.wallaby(&["enqueue", "run", "learning_rate=0.125"]).finish().expect(0);
    late.expect_stderr("`wallaby extend run --trials +1` runs this trial");
    sandbox.wallaby(&["extend", "run", "--trials", "+1"]).finish().expect(0);
    let study = RunRecord::read(&sandbox.path("run")).study;
    assert_eq!(study.trials[6].config["learning_rate"], Value::Float(0.125));
    sandbox.wallaby(&["verify", "run"]).finish().expect(0);
}

#[test]
fn study_is_warm_started_from_earlier_ones() {
    let sandbox = Sandbox::new();
    sandbox.run("earlier", &["--set", "budget.trials=12"]);
    let informed = ["--set", "search.known=earlier", "--set", "search.sampler=tpe"];
    sandbox.run("run", &informed);
    sandbox.run("ignorant", &["--set", "search.sampler=tpe"]);
    assert_ne!(sandbox.hashes("run"), sandbox.hashes("ignorant"));
    // The run has copied the earlier results and no longer needs their folder.
    std::fs::remove_dir_all(sandbox.path("earlier")).unwrap();
    sandbox.wallaby(&["verify", "run"]).finish().expect(0);
    sandbox.wallaby(&["extend", "run", "--trials", "8"]).finish().expect(0);
    let gone = sandbox.study("new", &informed).finish();
    gone.expect(2).expect_stderr("earlier: no such file");
}

#[test]
fn changed_study_file_of_an_unfinished_run_is_rejected_with_options() {
    let sandbox = Sandbox::with_ended_and_killed_run();
    let more = sandbox.read("study.toml").replace("trials = 6", "trials = 8");
    sandbox.write("study.toml", more);
    let conflict = sandbox.wallaby(&["run", "study.toml"]).finish().expect(6);
    let conflict = conflict.expect_stderr("budget.trials was 6, now 8");
    let conflict = conflict
        .expect_stderr("`wallaby extend runs/small-2 --trials 8` continues it with the new budget");
    conflict.expect_stderr("`--new` starts another run");
    let extend = ["extend", "runs/small-2", "--trials", "8", "--json"];
    let mut extended = sandbox.wallaby(&extend).faults("delay:30").start();
    extended.await_event("epoch_finished");
    extended.signal("INT");
    extended.finish().expect(12);
    // Now the study file matches the run.
    sandbox.wallaby(&["run", "study.toml"]).finish().expect(0);
    assert_eq!(RunRecord::read(&sandbox.path("runs/small-2")).study.trials.len(), 8);
    assert_eq!(sandbox.list("runs"), ["small-1", "small-2"]);
}
