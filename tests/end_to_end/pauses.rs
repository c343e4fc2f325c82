//! Signals: the first pauses after the running units, the second exits at once. The run resumes
//! after either.

use crate::process::Invocation;
use crate::run_record::RunRecord;
use crate::sandbox::Sandbox;
use std::path::Path;
use wallaby::wallaby_core::record::{Pause, Record};

fn is_requested_pause(record: &Record) -> bool {
    matches!(record, Record::StudyPaused { cause: Pause::Requested })
}

#[test]
fn signal_pauses_gracefully_and_prints_how_to_resume() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    for signal in ["INT", "TERM"] {
        let mut process = sandbox.study(signal, &["--json"]).faults("delay:20").start();
        process.await_event("unit_committed");
        process.signal(signal);
        let paused = process.finish().expect(12);
        assert_eq!(paused.events_named("study_paused")[0]["cause"], "requested");
        assert_eq!(paused.events().last().unwrap()["phase"], "paused");
        let paused = paused.expect_stderr(&format!("`wallaby resume {signal}` resumes it"));
        let record = RunRecord::read(&sandbox.path(signal));
        assert!(is_requested_pause(record.records.last().unwrap()), "{paused:#?}");

        let resumed = sandbox.run(signal, &["--json"]);
        assert_eq!(resumed.events_named("study_resumed").len(), 1);
        let expected_message = format!("wallaby: resuming small in {signal}\n");
        assert_eq!(
            resumed.err, expected_message,
            "a run that was paused in order needs no mending"
        );
        assert_eq!(sandbox.hashes(signal), expected);
    }
}

#[test]
fn sighup_is_ignored_under_nohup() {
    let sandbox = Sandbox::new();
    let program = env!("CARGO_BIN_EXE_wallaby");
    let arguments = [program, "run", "study.toml", "--run", "run", "--json"];
    let ignoring = Invocation::new(Path::new("nohup"), &sandbox.path(""), &arguments);
    let mut ignoring = ignoring.faults("delay:5").start();
    ignoring.await_event("unit_committed");
    ignoring.signal("HUP");
    assert_eq!(ignoring.finish().expect(0).events().last().unwrap()["phase"], "ended");
}

#[test]
fn a_paused_run_has_its_results_so_far() {
    let sandbox = Sandbox::new();
    let mut process = sandbox.study("run", &["--json"]).faults("delay:10").start();
    process.await_event("epoch_finished");
    process.signal("INT");
    process.finish().expect(12);
    assert!(sandbox.read("run/trials.csv").contains(",unfinished,"));
    assert!(sandbox.read("run/metrics.csv").lines().count() >= 2);
    sandbox.wallaby(&["best", "run"]).finish().expect(0);
}

#[test]
fn second_signal_exits_at_once_and_the_run_resumes() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    // Units so long that the pause would outlast every timeout.
    let mut process = sandbox.study("run", &["--json"]).faults("delay:600000").start();
    process.await_event("trial_proposed");
    process.signal("INT");
    process.await_stderr("interrupt again to exit immediately");
    process.signal("INT");
    process.finish().expect(130);
    let record = RunRecord::read(&sandbox.path("run"));
    assert!(!record.has(is_requested_pause));
    sandbox.wallaby(&["resume", "run"]).finish().expect(0);
    assert_eq!(sandbox.hashes("run"), expected);
}

#[test]
fn another_process_can_pause_or_cancel_a_run() {
    let sandbox = Sandbox::new();
    for (command, code) in [("pause", 12), ("cancel", 16)] {
        let mut process = sandbox.study(command, &["--json"]).faults("delay:20").start();
        process.await_event("unit_committed");
        sandbox.wallaby(&[command, command]).finish().expect(0);
        process.finish().expect(code);
        let rejected = sandbox.wallaby(&[command, command]).finish().expect(2);
        rejected.expect_stderr(&format!("{command} is not running"));
        assert!(
            sandbox.list(&format!("{command}/orders")).is_empty(),
            "nothing waits for the next run"
        );
    }
}
