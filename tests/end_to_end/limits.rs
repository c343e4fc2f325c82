//! `check` and `run` agree on each limit of `docs/limits.md` that a study can reach.

use crate::sandbox::{Sandbox, noise};
use serde_json::{Value as Json, json};

fn script() -> Json {
    json!({
        "model": {"command": "echo m0: 1 m1: 1 m2: 1 m3: 1 m4: 1 m5: 1 m6: 1 m7: 1"},
        "search": {"sampler": "random", "space": {"x": [1, 2]}},
        "objective": {"metric": "m0", "direction": "minimize"},
        "budget": {"trials": 1},
    })
}

fn table(path: &str) -> Json {
    json!({
        "data": {"path": path, "target": "y"},
        "model": {"family": "linear"},
        "budget": {"trials": 1, "epochs": 1},
    })
}

/// The study with the value at a dotted key.
fn with(mut study: Json, key: &str, value: Json) -> Json {
    *key.split('.').fold(&mut study, |table, name| &mut table[name]) = value;
    study
}

/// Both commands accept the study, and its run can be read again.
#[track_caller]
fn assert_accepted(sandbox: &Sandbox, study: &Json) -> String {
    sandbox.write("study.json", study.to_string());
    let checked = sandbox.wallaby(&["check", "study.json"]).finish().expect(0);
    sandbox.wallaby(&["run", "study.json", "--run", "accepted"]).finish().expect(0);
    sandbox.wallaby(&["best", "accepted"]).finish().expect(0);
    std::fs::remove_dir_all(sandbox.path("accepted")).unwrap();
    checked.out + &checked.err
}

/// Both commands reject the study with one exit code, name the limit, and leave no run.
#[track_caller]
fn assert_rejected(sandbox: &Sandbox, study: &Json, limit: &str) {
    sandbox.write("study.json", study.to_string());
    let checked = sandbox.wallaby(&["check", "study.json"]).finish();
    let run = sandbox.wallaby(&["run", "study.json", "--run", "rejected"]).finish();
    assert!(
        checked.code() != Some(0) && checked.code() == run.code(),
        "{}\n{}",
        checked.err,
        run.err
    );
    for said in [checked.err, run.err] {
        let start: String = said.chars().take(600).collect();
        assert!(said.replace(',', "").contains(limit), "{limit} is not in {start}");
    }
    assert_eq!(sandbox.list("rejected"), [""; 0]);
}

/// `study(limit)` is accepted, and `study(limit + 1)` rejected.
#[track_caller]
fn assert_limit(limit: usize, study: impl Fn(usize) -> Json) {
    let sandbox = Sandbox::new();
    assert_accepted(&sandbox, &study(limit));
    assert_rejected(&sandbox, &study(limit + 1), &limit.to_string());
}

fn csv(header: &str, rows: usize, row: impl Fn(usize) -> String) -> String {
    (0..rows).map(row).fold(format!("{header}\n"), |all, row| all + &row + "\n")
}

fn plain(rows: usize) -> String {
    csv("t,a,y", rows, |row| format!("{row},{},{}", noise(row, 0), noise(row, 1)))
}

#[test]
fn search_space() {
    assert_limit(4096, |count| {
        let space = (0..count).map(|at| (format!("x{at}"), json!([1, 2])));
        with(script(), "search.space", Json::Object(space.collect()))
    });
    assert_limit(4096, |count| with(script(), "search.space.x", (0..count).collect()));
    let grid = || with(script(), "search.sampler", json!("grid"));
    let range = |points: usize| json!({"low": 0.5, "high": 1.5, "points": points});
    assert_limit(65_536, |points| with(grid(), "search.space.x", range(points)));
    let sandbox = Sandbox::new();
    let full = with(grid(), "search.space", json!({"x": range(65_536), "y": range(65_536)}));
    assert_accepted(&sandbox, &full);
    assert_rejected(&sandbox, &with(full, "search.space.z", json!([1, 2])), "4294967296");
}

#[test]
fn nested_lists() {
    let nested = |depth: usize| (0..depth).fold(json!(1), |value, _| json!([value]));
    assert_limit(8, |depth| with(script(), "search.space.x", json!([nested(depth), 2])));
    assert_limit(8, |depth| with(script(), "model.fixed", nested(depth)));
}

#[test]
fn objectives_epochs_and_slots() {
    assert_limit(8, |count| {
        let metrics: Vec<String> = (0..count).map(|at| format!("m{at}")).collect();
        with(
            script(),
            "objective",
            json!({"metric": metrics, "direction": vec!["minimize"; count]}),
        )
    });
    assert_limit(1_000_000, |epochs| with(script(), "budget.epochs", epochs.into()));
    assert_limit(1024, |slots| with(script(), "run.slots", slots.into()));
}

#[test]
fn keys_of_the_data() {
    let sandbox = Sandbox::new();
    sandbox.write("t.csv", plain(50));
    let series = || with(table("t.csv"), "data.time", json!("t"));
    assert_rejected(&sandbox, &with(series(), "data.window", json!(10_001)), "10000");
    assert_rejected(&sandbox, &with(series(), "data.horizon", json!(10_001)), "10000");
    assert_rejected(&sandbox, &with(table("t.csv"), "data.size", json!([4097, 8])), "4096");
    assert_rejected(&sandbox, &with(table("t.csv"), "data.partitions", json!(65_537)), "65536");
    sandbox.write("t.csv", plain(10_100));
    assert_accepted(&sandbox, &with(series(), "data.window", json!(10_000)));
    assert_accepted(&sandbox, &with(series(), "data.horizon", json!(10_000)));
    let exact = with(series(), "model.solver", json!("least_squares"));
    assert_rejected(&sandbox, &with(exact, "data.window", json!(1000)), "the limit is 1000");
}

#[test]
fn classes_and_categories() {
    let sandbox = Sandbox::new();
    let write = |classes: usize, each: usize| {
        let row = |row: usize| format!("{},c{}", noise(row, 0), row % classes);
        sandbox.write("t.csv", csv("a,y", each * classes, row));
    };
    write(1000, 3);
    assert_accepted(&sandbox, &table("t.csv"));
    write(1001, 3);
    assert_rejected(&sandbox, &table("t.csv"), "1001 distinct");
    let stated = with(table("t.csv"), "data.task", json!("classification"));
    assert_accepted(&sandbox, &stated);
    write(65_537, 2);
    assert_rejected(&sandbox, &stated, "65536");
    sandbox
        .write("t.csv", csv("a,y", 72_000, |row| format!("c{},{}", row % 12_000, noise(row, 0))));
    let said = assert_accepted(&sandbox, &with(table("t.csv"), "data.rare", json!(2)));
    assert!(said.replace(',', "").contains("10000 levels"), "{said}");
}

#[test]
fn lines_columns_and_rows_around_the_table() {
    let sandbox = Sandbox::new();
    sandbox.write("t.csv", plain(50) + &"7".repeat(64 << 20) + ",1,2\n");
    assert_rejected(&sandbox, &table("t.csv"), "67108864");
    sandbox
        .write("t.csv", csv(&("a,".repeat(1_000_000) + "y"), 3, |_| "1,".repeat(1_000_000) + "2"));
    assert_rejected(&sandbox, &table("t.csv"), "1000000");
    sandbox.write("t.csv", "a title\n".repeat(99) + &plain(500) + &"Source: a note\n".repeat(30));
    assert_accepted(&sandbox, &table("t.csv"));
    sandbox.write("t.csv", "a title\n".repeat(100) + &plain(500));
    assert_rejected(&sandbox, &table("t.csv"), "t.csv");
    sandbox.write("t.csv", plain(500) + &"Source: a note\n".repeat(31));
    assert_rejected(&sandbox, &table("t.csv"), "t.csv");
}
