//! Migration loses nothing, whenever it is killed, and is not needed for reading.

use super::{
    FORMATS, assert_close, assert_matches_fixture, assert_matches_fixture_with, json, succeed,
    unpack,
};
use crate::process::Invocation;
use crate::sandbox::Sandbox;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

fn tool(sandbox: &Sandbox, program: &str, arguments: &[&str]) {
    let status = Command::new(program).args(arguments).current_dir(sandbox.path("")).status();
    assert!(status.unwrap().success(), "{program} {arguments:?}");
}

fn assert_original_is_kept(sandbox: &Sandbox, original: &str) {
    tool(sandbox, "diff", &["-r", "-x", "run.lock", "-x", "running", original, "run/format-1"]);
}

#[test]
fn the_original_is_kept_byte_for_byte_until_the_run_is_deleted() {
    let sandbox = unpack(1);
    sandbox.copy("runs/network-2", "run");
    succeed(&sandbox, "resume run").expect_stderr("the original is kept in run/format-1");
    assert_original_is_kept(&sandbox, "runs/network-2");
    assert!(!succeed(&sandbox, "resume run").err.contains("migrated"));
    succeed(&sandbox, "clean run --all --yes");
    assert!(!sandbox.path("run").exists());
}

#[test]
fn a_migration_that_is_killed_is_completed_by_the_next_command() {
    for stage in
        ["journal.redb.new-0", "format-1", "format-1/best", "format-1/blobs", "study.json.new"]
    {
        let sandbox = unpack(1);
        sandbox.copy("runs/network-1", "run");
        let process = sandbox.wallaby(&["resume", "run"]).start();
        let started = Instant::now();
        let has = |name| sandbox.path("run").join(name).exists();
        while !has(stage) && !has("report.html") {
            assert!(started.elapsed() < Duration::from_secs(60), "{stage} never appeared");
            std::thread::yield_now();
        }
        process.kill();
        assert_matches_fixture(&sandbox, "network-1", "run");
        assert_original_is_kept(&sandbox, "runs/network-1");
    }
}

#[test]
fn read_only_folders_of_every_format_are_read_and_left_unchanged() {
    for format in FORMATS {
        let sandbox = unpack(format);
        sandbox.write("runs/network-2/blobs/00/.unfinished-1", "left by the kill");
        sandbox.copy("runs", "before");
        tool(&sandbox, "chmod", &["-R", "a-w", "runs"]);
        let wallaby = |line: &str| {
            // Root ignores permissions unless it gives up this capability.
            let drop =
                rustix::process::geteuid().is_root().then_some("--bounding-set=-dac_override");
            let all =
                drop.into_iter().chain([env!("CARGO_BIN_EXE_wallaby")]).chain(line.split(' '));
            let all: Vec<&str> = all.collect();
            Invocation::new(Path::new("setpriv"), &sandbox.path(""), &all).finish().expect(0)
        };
        for name in ["network-1", "network-2"] {
            assert_matches_fixture_with(wallaby, &sandbox, name, &format!("runs/{name}"));
            wallaby(&format!("show runs/{name}"));
            wallaby(&format!("report runs/{name} --out report.html"));
        }
        tool(&sandbox, "diff", &["-r", "before", "runs"]);
        tool(&sandbox, "chmod", &["-R", "u+w", "runs"]);
    }
}

#[test]
fn a_migrated_search_proposes_the_remaining_points_of_its_grid() {
    let sandbox = unpack(1);
    succeed(&sandbox, "resume runs/grid-2");
    let points = |run| {
        let trials = json(&succeed(&sandbox, &format!("trials {run} --sort trial --json")).out);
        let point = |trial: &serde_json::Value| {
            format!("{} {}", trial["config.activation"], trial["config.batch_size"])
        };
        trials.as_array().unwrap().iter().map(point).collect::<Vec<_>>()
    };
    assert_eq!(points("runs/grid-2"), points("runs/grid-1"));
}

#[test]
fn a_migrated_model_parses_numbers_as_format_1_did() {
    let sandbox = unpack(1);
    let predict = |rows: &str| {
        sandbox.write("rows.csv", rows);
        succeed(&sandbox, "predict runs/grid-1 --data rows.csv").out
    };
    assert_close(&predict("1.125,1\n2,1\n"), &predict("1.1250,1.0\n2.0,1.0\n"));
    assert_close(&predict("09,-01\n00.5,1\n"), &predict("9,-1\n0.5,1\n"));
    sandbox.write("rows.csv", "1,2\n1,\n");
    let missing = sandbox.wallaby(&["predict", "runs/grid-1", "--data", "rows.csv"]).finish();
    missing.expect(4).expect_stderr("no number");
}

#[test]
fn clean_keeps_migrated_partitions_and_extend_fails_without_them() {
    let sandbox = unpack(1);
    succeed(&sandbox, "clean --yes");
    succeed(&sandbox, "extend runs/unscaled-1 --trials +1");
    tool(&sandbox, "rm", &["-r", "runs/network-1/blobs"]);
    let before = sandbox.hashes("runs/network-1");
    let rejected = sandbox.wallaby(&["extend", "runs/network-1", "--epochs", "4"]).finish();
    rejected.expect(2).expect_stderr("lacks its partitions");
    assert_eq!(sandbox.hashes("runs/network-1"), before);
}
