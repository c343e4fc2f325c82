//! Raw, unprocessed tables, and minimal study files.

use crate::sandbox::{Sandbox, noise};
use serde_json::Value as Json;
use std::io::Write as _;
use std::process::{Command, Stdio};

/// The minimal study file.
const SHORTEST: &str = "[data]\npath = \"people.csv\"\ntarget = \"bought\"\n";
const QUICK: [&str; 4] = ["--set", "budget.trials=2", "--set", "budget.epochs=3"];

/// One row with categories, missing values, dates and numbers. The target depends on town and age.
fn person(row: usize) -> [String; 5] {
    let town = ["Łódź", "Oslo", "Rome"][row % 3];
    let age = 20.0 + (60.0 * noise(row, 0)).round();
    let bought = if town == "Oslo" || age > 60.0 { "yes" } else { "no" };
    let age = if row.is_multiple_of(11) { "NA".to_owned() } else { age.to_string() };
    let day = format!("2024-{:02}-{:02}", 1 + row % 12, 1 + row % 28);
    [format!("P{row:04}"), town.to_owned(), age, day, bought.to_owned()]
}

fn people(rows: usize) -> String {
    let row = |row| person(row).join(",") + "\n";
    "id,town,age,seen,bought\n".to_owned() + &(0..rows).map(row).collect::<String>()
}

fn sandbox() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write("people.csv", people(400));
    sandbox.write("study.toml", SHORTEST);
    sandbox
}

/// The accuracy of the predictions in this column of a CSV.
fn accuracy(predictions: &str, column: usize) -> f64 {
    let mut reader = csv::Reader::from_reader(predictions.as_bytes());
    let rows: Vec<csv::StringRecord> = reader.records().map(Result::unwrap).collect();
    let is_right = |(at, row): &(usize, &csv::StringRecord)| row[column] == person(*at)[4];
    rows.iter().enumerate().filter(is_right).count() as f64 / rows.len() as f64
}

#[test]
fn path_and_target_are_enough_for_a_raw_table() {
    let sandbox = sandbox();
    let checked = sandbox.wallaby(&["check", "study.toml"]).finish().expect(0);
    for needle in [
        "town    strings, such as \"Łódź\"",
        "categorical, 3 levels",
        "numeric, with a missing indicator",
        "timestamp + year",
        "classification into 2 classes of bought",
        "320 training rows, 80 validation rows",
    ] {
        assert!(checked.out.contains(needle), "{needle} is not in\n{}", checked.out);
    }
    let run =
        sandbox.wallaby(&["run", "study.toml", "--set", "budget.trials=4"]).finish().expect(0);
    assert!(run.out.contains("categorical, 3 levels"), "{}", run.out);
    let keep = ["predict", "runs/people-1", "--data", "people.csv", "--keep", "id"];
    let predictions = sandbox.wallaby(&keep).finish().expect(0).out;
    assert!(
        predictions.starts_with("id,class,probability_no,probability_yes\nP0000,"),
        "{predictions}"
    );
    assert!(accuracy(&predictions, 1) > 0.85, "{}", accuracy(&predictions, 1));
}

#[test]
fn prediction_input_may_be_piped_and_have_unseen_categories() {
    let sandbox = sandbox();
    sandbox.run("run", &QUICK);
    sandbox.write("new.csv", "town,age,seen\nOslo,33,2024-05-01\nParis,,\n");
    let from_file =
        sandbox.wallaby(&["predict", "run", "--data", "new.csv"]).finish().expect(0).out;
    assert_eq!(from_file.lines().count(), 3, "{from_file}");
    let input = std::fs::File::open(sandbox.path("new.csv")).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_wallaby"));
    let command = command.args(["predict", "run", "--data", "-"]).current_dir(sandbox.path(""));
    let output = command.stdin(Stdio::from(input)).output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), from_file);
}

#[test]
fn the_same_rows_give_the_same_bits_in_any_format() {
    let sandbox = sandbox();
    sandbox.run("csv", &QUICK);
    let line = |row| {
        let [id, town, age, seen, bought] = person(row);
        let age = if age == "NA" { "null".to_owned() } else { age };
        format!(
            "{{\"id\":{id:?},\"town\":{town:?},\"age\":{age},\"seen\":{seen:?},\"bought\":{bought:?}}}\n"
        )
    };
    sandbox.write("people.jsonl", (0..400).map(line).collect::<String>());
    sandbox.run("jsonl", &[&QUICK[..], &["--set", "data.path=people.jsonl"]].concat());
    assert_eq!(sandbox.hashes("jsonl"), sandbox.hashes("csv"));
    sandbox.write("parts/1.csv", people(200));
    let rest = people(400).lines().skip(201).collect::<Vec<_>>().join("\n");
    sandbox.write("parts/2.csv", format!("id,town,age,seen,bought\n{rest}\n"));
    sandbox.run("parts-run", &[&QUICK[..], &["--set", "data.path=parts/*.csv"]].concat());
    assert_eq!(sandbox.hashes("parts-run"), sandbox.hashes("csv"));
}

#[test]
fn the_best_model_is_tested_once_on_rows_that_no_trial_saw() {
    let sandbox = sandbox();
    let run = sandbox.run("run", &[&QUICK[..], &["--set", "data.test=0.25"]].concat());
    assert!(run.out.contains("100 test rows"), "{}", run.out);
    let best: Json = serde_json::from_str(&sandbox.read("run/best/config.json")).unwrap();
    let tested = best["test"]["accuracy"].as_f64().unwrap();
    assert!(run.out.contains(&format!("{tested:.4} on the test rows")), "{}", run.out);
}

#[test]
fn invalid_cells_are_reported_with_possible_fixes() {
    let sandbox = sandbox();
    let text = people(400).replacen("P0001,Oslo,", "P0001,Oslo,old", 1);
    sandbox.write("people.csv", text);
    let rejected = sandbox.wallaby(&["run", "study.toml"]).finish().expect(4);
    for needle in ["people.csv:3", "column age", "data.missing", "data.kinds"] {
        assert!(rejected.err.contains(needle), "{needle} is not in\n{}", rejected.err);
    }
    assert_eq!(sandbox.list("runs"), [""; 0]);
}

#[test]
fn a_series_is_forecast_from_its_past() {
    let sandbox = sandbox();
    let line = |day: u32| {
        let date = 86_400.0 * f64::from(day);
        format!("{date},{:.3}\n", 10.0 + 5.0 * (f64::from(day) / 3.0).sin())
    };
    sandbox.write("waves.csv", "day,height\n".to_owned() + &(0..600).map(line).collect::<String>());
    let study = "[data]\npath = \"waves.csv\"\ntarget = \"height\"\ntime = \"day\"\nwindow = 8\n\
                 horizon = 1\n";
    sandbox.write("study.toml", study);
    sandbox.run("run", &["--set", "budget.trials=4"]);
    let best: Json = serde_json::from_str(&sandbox.read("run/best/config.json")).unwrap();
    let r2 = best["metrics"]["r2"].as_f64().unwrap();
    assert!(r2 > 0.95, "{best}");
}

/// A Python interpreter that has PyTorch, or `None` after printing a skip notice.
pub(crate) fn python() -> Option<String> {
    python_with("torch, safetensors")
}

/// The tests' Python, if it has these modules. Otherwise prints a skip notice.
pub(crate) fn python_with(modules: &str) -> Option<String> {
    let python = std::env::var("WALLABY_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    // Importing PyTorch would take seconds.
    let find =
        "import importlib.util, sys; assert all(map(importlib.util.find_spec, sys.argv[1:]))";
    let found = Command::new(&python).args(["-c", find]).args(modules.split(", ")).output();
    let found = found.is_ok_and(|output| output.status.success());
    if !found {
        // Not `eprintln!`, which the test runner hides.
        let notice = format!("SKIPPED: Python models, as {python} lacks one of: {modules}\n");
        let _ = std::io::stderr().write_all(notice.as_bytes());
    }
    found.then_some(python)
}

#[test]
fn pytorch_predicts_the_same_from_the_same_raw_rows() {
    let Some(python) = python() else {
        return;
    };
    let sandbox = sandbox();
    let scaling = "data.scaling={age = \"quantiles\", others = \"range\"}";
    let more = ["--set", scaling, "--set", "data.folds=3", "--set", "objective.average=2"];
    sandbox.run("run", &[&QUICK[..], &more].concat());
    let ours = sandbox.wallaby(&["predict", "run", "--data", "people.csv"]).finish().expect(0).out;
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/in_pytorch.py");
    let mut command = Command::new(python);
    let output = command.args([example, "run/best", "people.csv"]).current_dir(sandbox.path(""));
    let output = output.env("WALLABY_PROGRAM", env!("CARGO_BIN_EXE_wallaby")).output().unwrap();
    let theirs = String::from_utf8(output.stdout).unwrap();
    assert_same(&ours, &theirs, &String::from_utf8_lossy(&output.stderr));
}

/// Asserts that two CSVs have equal strings, and numbers that differ only by rounding.
fn assert_same(ours: &str, theirs: &str, error: &str) {
    assert_eq!(ours.lines().count(), theirs.lines().count(), "{error}");
    for (one, other) in ours.lines().zip(theirs.lines()) {
        for (one, other) in one.split(',').zip(other.split(',')) {
            match (one.parse::<f64>(), other.parse::<f64>()) {
                (Ok(one), Ok(other)) => assert!((one - other).abs() < 1e-5, "{one} {other}"),
                _ => assert_eq!(one, other),
            }
        }
    }
}
