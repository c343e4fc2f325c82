//! Output for people and for scripts, and behaviour when the reader closes the pipe.

use crate::process::Invocation;
use crate::sandbox::Sandbox;
use serde_json::Value as Json;
use std::path::Path;

#[test]
fn quiet_shows_the_run_folder_and_nothing_else() {
    let sandbox = Sandbox::new();
    let run = sandbox.run("run", &["--quiet"]);
    assert_eq!((run.out.as_str(), run.err.as_str()), ("run\n", ""));
}

#[test]
fn json_events_cover_the_whole_run() {
    let sandbox = Sandbox::new();
    let run = sandbox.run("run", &["--json"]);
    let events = run.events();
    assert_eq!(events[0]["event"], "run_started");
    assert_eq!(events[0]["run"], "run");
    let count = |name: &str| run.events_named(name).len();
    assert_eq!(count("trial_proposed"), 6);
    assert_eq!(count("unit_committed"), crate::sandbox::TRAINING_UNITS);
    assert_eq!(count("epoch_finished"), 6 * 3);
    assert_eq!(count("trial_ended"), 6);
    let last = events.last().unwrap();
    assert_eq!((&last["event"], &last["phase"]), (&"run_finished".into(), &"ended".into()));
    let best = sandbox.wallaby(&["best", "run", "--json"]).finish().expect(0);
    assert_eq!(last["best"], serde_json::from_str::<Json>(&best.out).unwrap());
}

#[test]
fn progress_is_monotonic_and_reaches_completion() {
    let run = Sandbox::new().run("run", &["--json"]);
    let done: Vec<f64> = run
        .events_named("epoch_finished")
        .iter()
        .map(|event| event["done"].as_f64().unwrap())
        .collect();
    assert!(done.is_sorted() && done.iter().all(|share| (0.0..=1.0).contains(share)), "{done:?}");
    assert!(done.last().unwrap() > &0.95, "{done:?}");
}

#[test]
fn piped_output_has_no_escape_codes() {
    let sandbox = Sandbox::new();
    sandbox.write("wrong.toml", "[study]\nname = 3\n");
    for arguments in [
        ["run", "study.toml", "--run", "run"].as_slice(),
        &["run", "study.toml", "--run", "run"],
        &["run", "wrong.toml"],
        &["check", "study.toml"],
        &["best", "run"],
        &["show", "run"],
        &["trials", "run"],
        &["list"],
        &["man"],
        &["verify", "run"],
        &["frobnicate"],
        &["--help"],
    ] {
        let finished = sandbox.wallaby(arguments).finish();
        assert!(!finished.out.contains('\x1b') && !finished.err.contains('\x1b'), "{finished:?}");
    }
}

#[test]
fn closed_pipe_does_not_stop_the_study() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    for mode_flags in [[].as_slice(), &["--json"]] {
        let run = format!("run{}", mode_flags.len());
        let mut process = sandbox.study(&run, mode_flags).faults("delay:2").start();
        process.next_line();
        process.close_stdout();
        process.finish().expect(0);
        assert_eq!(sandbox.hashes(&run), expected);
    }
}

#[test]
fn usage_errors_exit_with_2_and_mention_help() {
    let sandbox = Sandbox::new();
    for arguments in [
        [].as_slice(),
        &["run"],
        &["frobnicate"],
        &["run", "study.toml", "--quiet", "--json"],
        &["run", "study.toml", "--slots", "many"],
        &["resume", "run", "--slots", "0"],
        &["simulate"],
        &["simulate", "--seeds", "0"],
    ] {
        let rejected = sandbox.wallaby(arguments).finish();
        assert_eq!(rejected.code(), Some(2), "{arguments:?}: {rejected:#?}");
        assert!(rejected.err.contains("--help"), "{arguments:?}: {rejected:#?}");
    }
}

#[test]
fn simulation_finds_no_invariant_violation() {
    let simulated = Sandbox::new().wallaby(&["simulate", "--seeds", "50"]).finish().expect(0);
    assert!(simulated.out.starts_with("50 clusters"), "{}", simulated.out);
    assert!(simulated.out.ends_with("0 broke a promise\n"), "{}", simulated.out);
}

#[test]
fn the_table_ranks_the_trials_with_the_best_first() {
    let sandbox = Sandbox::new();
    let run = sandbox.run("run", &[]);
    let table = run.out.split_once("\nrank ").unwrap().1;
    let ranks: Vec<&str> =
        table.lines().skip(1).take(6).map(|line| line.split(' ').next().unwrap()).collect();
    assert_eq!(ranks, ["1", "2", "3", "4", "5", "6"]);
    let again = sandbox.run("run", &[]);
    assert!(again.out.contains(table), "a finished run shows the same: {}", again.out);
}

#[test]
fn a_study_file_may_come_from_standard_input() {
    let sandbox = Sandbox::new();
    let program = env!("CARGO_BIN_EXE_wallaby");
    let through_a_pipe = |text: &str| {
        sandbox.write("piped", text);
        let command = format!("{program} check - --json < piped");
        Invocation::new(Path::new("sh"), &sandbox.path(""), &["-c", &command]).finish()
    };
    let toml = through_a_pipe(&sandbox.read("study.toml")).expect(0);
    let checked: Json = serde_json::from_str(&toml.out).unwrap();
    assert_eq!(checked["target"], "label");
    let json = r#"{"data": {"path": "classes.csv", "target": "label"}, "budget": {"trials": 0}}"#;
    through_a_pipe(json).expect(3).expect_stderr("study.json:1: budget.trials = 0");
}
