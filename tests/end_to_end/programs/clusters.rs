//! A project runs on several nodes as it does locally.

use super::resources::{EXCLUSIVE, NINE};
use super::*;
use std::os::unix::fs::PermissionsExt;

fn submit_and_wait(dev: &DevCluster<'_>, name: &str, extra: &[&str]) -> Finished {
    dev.run_ok(&[&["submit", "study.toml", "--name", name], extra].concat());
    dev.wallaby(&["wait", name]).finish().expect(0)
}

/// A busy machine may cause a notice of a slow unit.
const SLOW_UNIT: &str = "check what else is running on";

#[track_caller]
fn assert_no_warning(stderr: &str) {
    assert_only(stderr, &[SLOW_UNIT]);
}

#[track_caller]
fn assert_only(stderr: &str, notices: &[&str]) {
    let is_expected = |line: &str| notices.iter().any(|notice| line.contains(notice));
    assert!(stderr.lines().all(is_expected), "{stderr}");
}

#[test]
fn studies_share_the_gpus_of_three_nodes_repeat_nothing_and_leave_no_process() {
    let sandbox = project("model.command = 'python3 train.py {x} marker-314159'", &NINE, EXCLUSIVE);
    let dev = DevCluster::start_with(&sandbox, "3", |dev| {
        let dev = dev.argument("--slots=3").env("CUDA_VISIBLE_DEVICES", "0,1");
        dev.env("WALLABY_NODE_ENV", "SHAR*").env("SHARED", sandbox.path("").to_str().unwrap())
    });
    let too_large = dev.wallaby(&["submit", "study.toml", "--set", "resources.gpus=3"]).finish();
    too_large.expect(3).expect_stderr("needs gpus = 3").expect_stderr("has gpus = 2");
    dev.run_ok(&["submit", "study.toml", "--name", "one", "--set", "resources.gpus=1"]);
    // Each study may hold all GPUs for long enough that the other one says what it waits for.
    let two = submit_and_wait(&dev, "two", &["--set", "resources.gpus=2"]);
    assert_only(&two.err, &[SLOW_UNIT, "two waits: the resources that it needs are used by one "]);
    let one = dev.wallaby(&["wait", "one"]).finish().expect(0);
    assert_only(&one.err, &[SLOW_UNIT, "one waits: the resources that it needs are used by two "]);
    assert_eq!(sandbox.read("trained").lines().count(), 2 * 81);
    submit_and_wait(
        &dev,
        "parks",
        &["--set", "resources.gpus=1", "--set", "search.policy=halving"],
    );
    assert_eq!(dev.json(&["status", "parks", "--json"])["trials_failed"], 0);
    eventually(|| running("marker-314159") == 0);
    dev.stop();
}

#[test]
fn files_and_execute_bits_travel_and_the_home_directory_outlives_a_study() {
    let sandbox = project(
        "model.command = './run {x}'",
        &["search.space.x = [1, 2]", "code.exclude = '*.tmp'"],
        "",
    );
    let script = "#!/bin/sh -eu\ntest -n \"$USER\" -a -z \"${PRIVATE:-}\" -a ! -e old.tmp -a ! -e c -a -d out\n\
                  [ -e ~/$1 ] || { touch ~/$1; [ $1 = 2 ]; }\necho loss: $(wc -c < data/weights.bin)";
    sandbox.write("run", script);
    std::fs::set_permissions(sandbox.path("run"), PermissionsExt::from_mode(0o755)).unwrap();
    sandbox.write("data/weights.bin", vec![0xff; 20_000_000]);
    sandbox.write("old.tmp", "");
    sandbox.write("out/.gitkeep", "");
    let dev = DevCluster::start_with(&sandbox, "1", |dev| dev.env("PRIVATE", "yes"));
    dev.wallaby(&["submit", "study.toml"])
        .finish()
        .expect(0)
        .expect_stderr("excluded (code.exclude): old.tmp");
    submit_and_wait(&dev, "study", &[]).expect_stderr("1 trial failed");
    assert!(dev.run_ok(&["status", "study"]).contains("1 × exit status: 1"));
    dev.run_ok(&["retry", "study"]);
    assert_no_warning(&dev.wallaby(&["wait", "study"]).finish().expect(0).err);
    assert_no_warning(&submit_and_wait(&dev, "next", &["--seed", "1"]).err);
    assert_eq!(dev.json(&["best", "next", "--json"])["objective"], 2e7);
    dev.stop();
}

#[test]
fn small_requests_do_not_starve_a_large_one() {
    let keys = [
        "search.space.x = { low = 0.1, high = 0.5 }",
        "search.sampler = 'random'",
        "budget.trials = 2",
    ];
    let sandbox = project("model.command = 'sleep {x}; echo loss: 1'", &keys, "");
    let dev = DevCluster::start_with(&sandbox, "1", |dev| {
        dev.argument("--slots=2").env("CUDA_VISIBLE_DEVICES", "0,1")
    });
    dev.run_ok(&["submit", "study.toml", "--set", "budget.trials=10000"]);
    submit_and_wait(&dev, "large", &["--set", "resources.gpus=2"]);
    assert_eq!(dev.json(&["status", "study", "--json"])["phase"], "running");
    dev.run_ok(&["cancel", "study"]);
    dev.run_ok(&["delete", "study", "--yes"]);
    dev.stop();
}

#[test]
fn a_draining_node_finishes_a_program_that_cannot_resume() {
    let script = "for n in range(12): time.sleep(0.5); print('loss:', n)";
    let sandbox = project(
        COMMAND,
        &["search.space.x = [1, 2]", "budget.epochs = 12", "model.resumes = false"],
        script,
    );
    let dev = DevCluster::start(&sandbox, "2", "");
    dev.run_ok(&["submit", "study.toml"]);
    eventually(|| dev.json(&["status", "study", "--json"])["units_done"].as_u64() > Some(4));
    let nodes = dev.json(&["nodes", "--json"]);
    let follower = nodes.as_array().unwrap().iter().find(|node| node["role"] != "leader").unwrap();
    dev.run_ok(&["drain", follower["name"].as_str().unwrap()]);
    assert_no_warning(&dev.wallaby(&["wait", "study"]).finish().expect(0).err);
    dev.stop();
}
