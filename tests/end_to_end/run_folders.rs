//! Choosing and locking run folders: one process at a time, one study per folder, no newer formats,
//! and no folders that are not runs.

use crate::sandbox::Sandbox;
use crate::small_disk::SmallDisk;
use std::fs;

#[test]
fn an_unfinished_run_is_continued_and_a_finished_one_left_alone() {
    let sandbox = Sandbox::new();
    let mut process = sandbox.wallaby(&["run", "study.toml", "--json"]).faults("delay:5").start();
    process.await_event("unit_committed");
    process.kill();
    sandbox.wallaby(&["run", "study.toml"]).finish().expect(0);
    assert_eq!(sandbox.list("runs"), ["small-1"]);
    let next = sandbox.wallaby(&["run", "study.toml", "--quiet"]).finish().expect(0);
    assert_eq!(next.out, "runs/small-2\n");
    assert_eq!(sandbox.hashes("runs/small-1"), sandbox.hashes("runs/small-2"));
}

#[test]
fn new_starts_another_run_beside_an_unfinished_one() {
    let sandbox = Sandbox::new();
    let mut process = sandbox.wallaby(&["run", "study.toml", "--json"]).faults("delay:5").start();
    process.await_event("unit_committed");
    process.kill();
    let new = sandbox.wallaby(&["run", "study.toml", "--new", "--quiet"]).finish().expect(0);
    assert_eq!(new.out, "runs/small-2\n");
    let taken = sandbox.study("runs/small-1", &["--new"]).finish().expect(6);
    taken.expect_stderr("runs/small-1 holds a run already");
}

#[test]
fn second_process_is_rejected_with_the_lock_holders_pid() {
    let sandbox = Sandbox::new();
    let mut first = sandbox.study("run", &["--json"]).faults("delay:600000").start();
    first.await_event("trial_proposed");
    let message = format!("run is in use by process {}", first.id());
    for command in ["resume", "verify"] {
        sandbox.wallaby(&[command, "run"]).finish().expect(6).expect_stderr(&message);
    }
    sandbox.study("run", &[]).finish().expect(6).expect_stderr(&message);
    first.kill();
    sandbox.run("run", &[]);
}

#[test]
fn processes_that_start_together_do_not_share_a_folder() {
    let sandbox = Sandbox::new();
    let start = || sandbox.wallaby(&["run", "study.toml", "--new", "--quiet"]).start();
    let mut folders: Vec<String> =
        [start(), start(), start()].map(|process| process.finish().expect(0).out).into();
    folders.sort();
    folders.dedup();
    assert_eq!(folders.len(), 3);
}

#[test]
fn studies_that_start_together_do_not_share_a_folder() {
    let sandbox = Sandbox::new();
    let start = |seed: &str| sandbox.study("shared", &["--quiet", "--seed", seed]).start();
    let seeds = ["1", "2", "3"];
    let processes = seeds.map(start).map(|process| process.finish());
    let (done, rejected): (Vec<_>, Vec<_>) =
        seeds.iter().zip(&processes).partition(|(_, process)| process.code() == Some(0));
    assert!(rejected.iter().all(|(_, process)| process.code() == Some(6)), "{rejected:#?}");
    let [(seed, _)] = done[..] else { panic!("one study has it: {done:#?}") };
    sandbox.run("alone", &["--seed", seed]);
    assert_eq!(sandbox.hashes("shared"), sandbox.hashes("alone"));
}

#[test]
fn unusual_run_numbers_are_ignored_until_the_number_overflows() {
    let sandbox = Sandbox::new();
    let run = || sandbox.wallaby(&["run", "study.toml", "--quiet"]).finish();
    for odd in ["small-+1", "small-007", "small-18446744073709551616", "small-"] {
        fs::create_dir_all(sandbox.path("runs").join(odd)).unwrap();
    }
    assert_eq!(run().expect(0).out, "runs/small-1\n");
    fs::create_dir(sandbox.path("runs/small-18446744073709551615")).unwrap();
    run().expect(6).expect_stderr("no run can have a greater number: choose a --run");
}

#[test]
fn run_of_a_newer_format_is_rejected_and_not_modified() {
    let sandbox = Sandbox::new();
    sandbox.wallaby(&["run", "study.toml"]).finish().expect(0);
    let newer = sandbox.read("runs/small-1/run.json").replace("\"format\": 1", "\"format\": 99");
    sandbox.write("runs/small-1/run.json", &newer);
    for arguments in [
        ["hashes", "runs/small-1"].as_slice(),
        &["resume", "runs/small-1"],
        &["run", "study.toml", "--run", "runs/small-1"],
    ] {
        let rejected = sandbox.wallaby(arguments).finish().expect(6);
        rejected.expect_stderr("runs/small-1 has format 99, expected at most 1");
    }
    assert_eq!(sandbox.read("runs/small-1/run.json"), newer);
    let other = sandbox.wallaby(&["run", "study.toml", "--quiet"]).finish().expect(0);
    assert_eq!(other.out, "runs/small-2\n", "it is not in the way of a new run");
}

#[test]
fn corrupt_run_json_is_reported() {
    let sandbox = Sandbox::new();
    sandbox.baseline_hashes(&[]);
    for text in ["", "{", "{}", "[1]", "{\"format\": 1}", "{\"format\": \"one\"}"] {
        sandbox.write("undisturbed/run.json", text);
        let rejected = sandbox.wallaby(&["resume", "undisturbed"]).finish().expect(6);
        rejected.expect_stderr("undisturbed/run.json is corrupt");
    }
}

#[test]
fn paths_that_are_not_runs_are_neither_read_nor_written() {
    let sandbox = Sandbox::new();
    sandbox.write("notes/todo.txt", "not a run");
    for run in ["notes", "nowhere", "classes.csv"] {
        for command in ["resume", "hashes", "best", "verify"] {
            let rejected = sandbox.wallaby(&[command, run]).finish();
            assert_eq!(rejected.code(), Some(6), "{command} {run:?}: {rejected:#?}");
        }
    }
    sandbox.study("notes", &[]).finish().expect(6).expect_stderr("notes is not empty");
    sandbox.study("classes.csv", &[]).finish().expect(6);
    assert_eq!(sandbox.list("notes"), ["todo.txt"]);
    assert!(!sandbox.path("nowhere").exists());
}

#[test]
fn a_study_file_is_not_overwritten_by_a_run_in_its_own_folder() {
    let sandbox = Sandbox::new();
    sandbox.write("own/study.json", "{}");
    sandbox.study("own", &[]).finish().expect(6).expect_stderr("own is not empty");
    assert_eq!(sandbox.read("own/study.json"), "{}");
}

#[test]
fn folder_of_another_study_is_rejected() {
    let sandbox = Sandbox::new();
    sandbox.baseline_hashes(&[]);
    for change in ["study.seed=2", "budget.trials=7", "model.hidden=[9]", "data.partitions=3"] {
        let rejected = sandbox.study("undisturbed", &["--set", change]).finish().expect(6);
        let key = change.split('=').next().unwrap();
        assert!(!rejected.err.contains("the data has changed"), "{}", rejected.err);
        rejected.expect_stderr("undisturbed is finished").expect_stderr(&format!("{key} was"));
    }
    let renamed = sandbox.study("undisturbed", &["--set", "study.name=other"]).finish().expect(6);
    renamed.expect_stderr("undisturbed holds another study (small)");
    sandbox.run("undisturbed", &["--slots", "3"]);
}

#[test]
fn a_run_that_cannot_be_written_to_is_read_and_not_resumed() {
    let sandbox = Sandbox::new();
    let folder = sandbox.path("disk");
    fs::create_dir(&folder).unwrap();
    let Some(disk) = SmallDisk::mount(&folder, 64 << 10) else { return };
    sandbox.run("disk/run", &[]);
    disk.make_read_only();
    sandbox.wallaby(&["resume", "disk/run"]).finish().expect(6).expect_stderr("disk/run: ");
    for command in ["hashes", "show"] {
        sandbox.wallaby(&[command, "disk/run"]).finish().expect(0);
    }
}

#[test]
fn an_empty_folder_may_become_a_run() {
    let sandbox = Sandbox::new();
    fs::create_dir(sandbox.path("run")).unwrap();
    sandbox.run("run", &[]);
    sandbox.run("deep/down/run", &[]);
}
