//! Users' scripts, functions and classes: the examples in `examples/python`, and their failure
//! modes.

mod clusters;
mod code;
mod failures;
mod resources;
mod values;

use crate::dev_cluster::DevCluster;
use crate::process::Finished;
use crate::raw_data;
use crate::sandbox::Sandbox;
use serde_json::Value as Json;
use std::path::Path;
use std::time::{Duration, Instant};

/// The study file of an example.
fn example(name: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/python");
    folder.join(name).to_str().unwrap().to_owned()
}

const COMMAND: &str = "model.command = 'python3 train.py {x}'";
/// For scripts that the test watches, or steers, through files in the project.
const SHARED: &str = "code.working_directory = 'shared'";
const FUNCTION: &str = "model.function = 'train.py:objective'";

/// A sandbox with `train.py`, and a `study.toml` of dotted keys that minimises `loss`.
fn project(model: &str, keys: &[&str], script: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox
        .write("study.toml", format!("objective.metric = 'loss'\n{model}\n{}\n", keys.join("\n")));
    sandbox.write("train.py", format!("import fcntl, os, signal, sys, time\n{script}\n"));
    sandbox
}

fn run(sandbox: &Sandbox, folder: &str, extra: &[&str]) -> Finished {
    sandbox.wallaby(&[&["run", "study.toml", "--run", folder], extra].concat()).finish()
}

fn shown(sandbox: &Sandbox, run: &str) -> Json {
    serde_json::from_str(&sandbox.wallaby(&["show", run, "--json"]).finish().expect(0).out).unwrap()
}

#[track_caller]
pub(crate) fn eventually(condition: impl Fn() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < Duration::from_secs(60), "it never happened");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn best(sandbox: &Sandbox, run: &str) -> Json {
    let output = sandbox.wallaby(&["best", run, "--json"]).finish().expect(0);
    serde_json::from_str(&output.out).unwrap()
}

#[test]
fn script_arguments_are_searched_and_trials_pruned() {
    let sandbox = Sandbox::new();
    sandbox.wallaby(&["run", &example("train.toml"), "--run", "run"]).finish().expect(0);
    let best = best(&sandbox, "run");
    assert!(best["objective"].as_f64().unwrap() < 0.02);
    let parameters: Vec<_> = best["config"].as_object().unwrap().keys().collect();
    assert_eq!(parameters, ["hidden", "lr"]);
    let trials = std::fs::read_to_string(sandbox.path("run/trials.csv")).unwrap();
    assert!(trials.contains("stopped") && trials.contains("completed"), "{trials}");
    let log = sandbox.wallaby(&["logs", "run", "0", "--follow"]).finish().expect(0).out;
    assert!(log.starts_with("epoch 1: loss="), "{log}");
    sandbox.wallaby(&["export", "run", "--format", "tensorboard"]).finish().expect(0);
    sandbox.write("run/logs/notes.txt", "mine");
    sandbox.wallaby(&["clean", "--all", "run", "--yes"]).finish().expect(0);
    assert_eq!([sandbox.list("run"), sandbox.list("run/logs")], [["logs"], ["notes.txt"]]);
}

#[test]
fn enqueue_cannot_change_the_command_or_leave_the_search_space() {
    let sandbox = Sandbox::new();
    sandbox.wallaby(&["run", &example("train.toml"), "--run", "run"]).finish().expect(0);
    for (assignment, expected) in [
        ("command=touch it", "is not searched, expected one of hidden, lr"),
        ("folder=/etc", "is not searched"),
        ("lr=0.1; touch it", "expected a value within search.space"),
        ("hidden=1000", "expected a value within search.space"),
    ] {
        let rejected = sandbox.wallaby(&["enqueue", "run", assignment]).finish().expect(2);
        rejected.expect_stderr(expected);
    }
    sandbox.wallaby(&["enqueue", "run", "lr=0.25", "hidden=3"]).finish().expect(0);
}

#[test]
fn function_is_searched_and_resumes_after_a_kill() {
    let sandbox = Sandbox::new();
    let study = example("objective.toml");
    let run = |extra: &[&str]| sandbox.wallaby(&[&["run", &study, "--run", "run"], extra].concat());
    let mut first = run(&["--json"]).start();
    first.await_event("unit_committed");
    first.kill();
    run(&[]).finish().expect(0);
    assert!(best(&sandbox, "run")["objective"].as_f64().unwrap() < 0.01);
}

/// The number of processes that have `argument` among their arguments.
fn running(argument: &str) -> usize {
    let folders = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let lines =
        folders.filter_map(|entry| std::fs::read_to_string(entry.path().join("cmdline")).ok());
    lines.filter(|line| line.split('\0').any(|part| part == argument)).count()
}

#[test]
fn no_child_process_survives_when_wallaby_is_killed() {
    let sandbox = Sandbox::new();
    // The program is suspended between epochs, and has a child in a separate session.
    let command =
        "setsid sleep 271828 & for i in 1 2 3 4 5 6 7 8 9; do echo loss: $i; sleep 0.1; done; wait";
    let study = format!(
        "[model]\ncommand = {command:?}\n[objective]\nmetric = \"loss\"\n[budget]\ntrials = 4\nepochs = 9\n"
    );
    std::fs::write(sandbox.path("study.toml"), study).unwrap();
    let mut first = sandbox.wallaby(&["run", "study.toml", "--run", "run", "--json"]).start();
    for _ in 0..4 {
        drop(first.await_event("unit_committed"));
    }
    assert!(running("271828") > 0);
    first.kill();
    let started = Instant::now();
    while running("271828") > 0 {
        assert!(started.elapsed() < Duration::from_secs(30), "something is left");
        std::thread::yield_now();
    }
}

#[test]
fn failing_function_reports_its_location() {
    let sandbox = Sandbox::new();
    let script = "def objective(config):\n    raise ValueError('no such file')\n";
    std::fs::write(sandbox.path("bad.py"), script).unwrap();
    let study = "[model]\nfunction = \"bad.py:objective\"\n[objective]\nmetric = \"loss\"\n\
                 [budget]\ntrials = 1\n";
    std::fs::write(sandbox.path("bad.toml"), study).unwrap();
    let output = sandbox.wallaby(&["run", "bad.toml", "--run", "run"]).finish();
    assert!(output.err.contains("ValueError: no such file ("), "{}", output.err);
    assert!(output.err.contains("bad.py, line 2)"), "{}", output.err);
}

#[test]
fn incomplete_program_study_is_rejected_before_it_runs() {
    let sandbox = Sandbox::new();
    let rejected = |study: &str, needle: &str| {
        std::fs::write(sandbox.path("odd.toml"), study).unwrap();
        sandbox.wallaby(&["check", "odd.toml"]).finish().expect(3).expect_stderr(needle);
    };
    let model = "[model]\ncommand = \"true\"\n";
    rejected(model, "objective.metric: missing, expected the name of a metric");
    let odd = format!("{model}[objective]\nmetric = \"reward\"\n");
    rejected(&odd, "objective.direction: missing, expected maximize or minimize");
    let data = format!("{model}[data]\npath = \"a.csv\"\n[objective]\nmetric = \"loss\"\n");
    rejected(&data, "data: has no effect because model.command loads its own data");
    rejected(
        "[model]\nfamily = \"command\"\n[objective]\nmetric = \"loss\"\n",
        "model.command: missing",
    );
}

#[test]
fn example_worker_passes_the_check_and_is_searched() {
    let sandbox = Sandbox::new();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/worker");
    let script = folder.join("worker.py");
    let script = script.to_str().unwrap();
    let check = ["worker", "check", "--set", "rate=0.02", "--", "python3", script];
    sandbox.wallaby(&check).finish().expect(0);
    let broken = ["worker", "check", "--", "python3 -c 'print(1/0)'"];
    sandbox.wallaby(&broken).finish().expect(10).expect_stderr("division by zero");
    let study = folder.join("study.toml");
    sandbox.wallaby(&["run", study.to_str().unwrap(), "--run", "run"]).finish().expect(0);
    assert!(best(&sandbox, "run")["objective"].as_f64().unwrap() > 0.9);
}

#[test]
fn cluster_runs_the_code_submitted_with_a_study() {
    let sandbox = Sandbox::new();
    sandbox.write("code/tools/rates.py", "def scaled(rate):\n    return 3 * rate\n");
    sandbox.write(
        "code/train.py",
        "import os\nfrom tools.rates import scaled\n\n\ndef objective(config):\n    \
         assert 'WALLABY_SECRET_WORD' not in os.environ\n    print('seen by node')\n    return scaled(config['rate'])\n",
    );
    sandbox.write(
        "code/study.toml",
        "[model]\nfunction = \"train.py:objective\"\n[search.space]\n\
         rate = { low = 0.0, high = 1.0 }\n[objective]\nmetric = \"loss\"\n\
         [budget]\ntrials = 6\nepochs = 1\n",
    );
    let dev = DevCluster::start(&sandbox, "2", "");
    dev.wallaby(&["submit", "code/study.toml", "--name", "own"]).finish().expect(0);
    // Remove the source, so that only the uploaded snapshot can run.
    std::fs::remove_dir_all(sandbox.path("code")).unwrap();
    dev.wallaby(&["wait", "own"]).finish().expect(0);
    let log = dev.run_ok(&["logs", "own", "0"]);
    assert!(log.contains("seen by node") && log.starts_with("-- node"), "{log}");
    let best = dev.json(&["best", "own", "--json"]);
    let rate = best["config"]["rate"].as_f64().unwrap();
    assert_eq!(best["objective"].as_f64().unwrap(), 3.0 * rate);
    dev.wallaby(&["fetch", "own", "fetched"]).finish().expect(0);
    assert!(sandbox.path("fetched/best/code/tools/rates.py").exists());
    dev.stop();
}

#[test]
fn class_with_incomplete_checkpoint_is_detected() {
    if raw_data::python().is_none() {
        return;
    }
    let sandbox = Sandbox::new();
    let forgetful = "import numpy as np\n\n\nclass Forgetful:\n    \
                     def build(self, config, data):\n        self.steps, self.weight = 0, 0.0\n\n    \
                     def train(self, rows):\n        self.steps += 1\n        \
                     self.weight += 1.0 / self.steps\n\n    \
                     def scores(self, rows):\n        \
                     return np.full((len(rows), 3), self.weight) * [1, 2, 3]\n\n    \
                     def save(self, path):\n        open(path, 'w').write(repr(self.weight))\n\n    \
                     def load(self, path):\n        self.weight = float(open(path).read())\n";
    sandbox.write("model.py", forgetful);
    sandbox.write(
        "own.toml",
        "[data]\npath = \"classes.csv\"\ntarget = \"label\"\n[model]\n\
         class = \"model.py:Forgetful\"\n[search.space]\nx = [1]\n[budget]\ntrials = 1\n",
    );
    let output = sandbox.wallaby(&["run", "own.toml", "--run", "run"]).finish();
    assert!(output.err.contains("state from one of self.steps, self.weight"), "{}", output.err);
}

#[test]
fn pytorch_network_hops_and_is_bit_identical_after_a_kill() {
    if raw_data::python().is_none() {
        return;
    }
    let sandbox = Sandbox::new();
    let study = example("digits.toml");
    let run = |folder: &str, slots: &str| {
        let few = ["--set", "budget.trials=3", "--set", "budget.epochs=2", "--slots", slots];
        sandbox.wallaby(&[&["run", &study, "--run", folder, "--json"], &few[..]].concat())
    };
    run("one", "1").finish().expect(0);
    let mut killed = run("two", "2").start();
    for _ in 0..4 {
        drop(killed.await_event("unit_committed"));
    }
    killed.kill();
    run("two", "2").finish().expect(0);
    assert_eq!(sandbox.hashes("one"), sandbox.hashes("two"));
    sandbox.wallaby(&["verify", "one"]).finish().expect(0);
    // One process trains all trials here, but each trial has its own log.
    for trial in 0..3 {
        assert!(sandbox.path(format!("one/logs/trial-{trial}.txt")).exists());
    }
    assert!(best(&sandbox, "one")["objective"].as_f64().unwrap() > 0.9);
}
