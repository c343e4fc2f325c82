//! `wallaby predict`: accuracy matches validation, column order does not matter, and invalid input
//! gives clear errors.

use crate::run_record::{RunRecord, flip_byte};
use crate::sandbox::{Sandbox, noise};

const DIGITS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/digits.toml");
const DIGITS_DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/digits/digits.csv.gz");

fn rows(csv: &str) -> Vec<csv::StringRecord> {
    csv::Reader::from_reader(csv.as_bytes()).records().map(Result::unwrap).collect()
}

#[track_caller]
fn predict(sandbox: &Sandbox, run: &str, data: &str) -> String {
    sandbox.wallaby(&["predict", run, "--data", data]).finish().expect(0).out
}

/// The fraction of predictions that equal the label in the last column.
fn accuracy(predictions: &str, data: &str) -> f64 {
    let predictions = rows(predictions);
    let data = rows(data);
    assert_eq!(predictions.len(), data.len());
    let right = predictions.iter().zip(&data).filter(|(a, d)| a[0] == d[d.len() - 1]).count();
    right as f64 / data.len() as f64
}

/// The CSV with its columns in this order.
fn reordered(csv: &str, order: &[usize]) -> String {
    let line = |line: &str| {
        let cells: Vec<&str> = line.split(',').collect();
        order.iter().map(|at| cells[*at]).collect::<Vec<_>>().join(",") + "\n"
    };
    csv.lines().map(line).collect()
}

#[test]
fn digit_accuracy_matches_the_validation_score() {
    let sandbox = Sandbox::new();
    sandbox.wallaby(&["run", DIGITS, "--set", "budget.trials=4"]).finish().expect(0);
    let predictions = rows(&predict(&sandbox, "runs/digits-1", DIGITS_DATA));
    let unpacked = unpack(DIGITS_DATA);
    let labels: Vec<&str> = unpacked.lines().map(|line| line.rsplit(',').next().unwrap()).collect();
    assert_eq!(predictions.len(), labels.len());
    let right = predictions
        .iter()
        .zip(&labels)
        .filter(|(prediction, label)| &prediction[0] == **label)
        .count();
    let best = RunRecord::read(&sandbox.path("runs/digits-1")).study.best().unwrap().1.value;
    let accuracy = right as f64 / labels.len() as f64;
    assert!(accuracy > best - 0.01, "{accuracy}, but {best} when it was measured");
}

fn unpack(path: &str) -> String {
    let unpacked = std::process::Command::new("gzip").args(["-dc", path]).output().unwrap();
    String::from_utf8(unpacked.stdout).unwrap()
}

#[test]
fn predictions_are_a_class_and_probabilities_that_sum_to_one() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    let predictions = predict(&sandbox, "run", "classes.csv");
    let head = "class,probability_class-0,probability_class-1,probability_class-2\n";
    assert!(predictions.starts_with(head), "{predictions}");
    for row in rows(&predictions) {
        let parts: Vec<f64> = row.iter().skip(1).map(|cell| cell.parse().unwrap()).collect();
        assert!((parts.iter().sum::<f64>() - 1.0).abs() < 1e-5, "{row:?}");
        let best = (0..3).max_by(|a, b| parts[*a].total_cmp(&parts[*b])).unwrap();
        assert_eq!(row[0], format!("class-{best}"));
    }
    assert!(accuracy(&predictions, &sandbox.read("classes.csv")) > 0.7);
}

#[test]
fn column_order_is_irrelevant_and_the_target_is_optional() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    let expected = predict(&sandbox, "run", "classes.csv");
    let data = sandbox.read("classes.csv");
    for order in [[0, 1, 2, 3].as_slice(), &[3, 1, 0, 2], &[4, 3, 2, 1, 0]] {
        sandbox.write("new.csv", reordered(&data, order));
        assert_eq!(predict(&sandbox, "run", "new.csv"), expected, "{order:?}");
    }
}

#[test]
fn invalid_columns_are_reported() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    let rejected = |csv: &str| {
        sandbox.write("new.csv", csv);
        sandbox.wallaby(&["predict", "run", "--data", "new.csv"]).finish().expect(4)
    };
    rejected("a,b,d\n1,2,3\n").expect_stderr("new.csv: no column c, expected every feature column");
    rejected("a,b,c,d\n1,2,x,4\n").expect_stderr("new.csv:2 (\"x\")");
    rejected("a,b,c,d\n").expect_stderr("has columns but no rows");
    let missing = sandbox.wallaby(&["predict", "run", "--data", "no.csv"]).finish().expect(4);
    missing.expect_stderr("no.csv: no such file");
}

#[test]
fn regression_predictions_are_in_the_units_of_the_target() {
    let sandbox = Sandbox::new();
    let row = |row: usize| {
        let x = noise(row, 0);
        format!("{x},{},{}\n", noise(row, 1), 100.0 + 10.0 * x)
    };
    let data = "x,z,y\n".to_owned() + &(0..200).map(row).collect::<String>();
    sandbox.write("line.csv", &data);
    let set =
        ["--set", "data.path=line.csv", "--set", "data.target=y", "--set", "budget.epochs=40"];
    sandbox.run("run", &set);
    let predictions = predict(&sandbox, "run", "line.csv");
    assert!(predictions.starts_with("value\n"), "{predictions}");
    let error = |(prediction, row): (&csv::StringRecord, &csv::StringRecord)| {
        (prediction[0].parse::<f64>().unwrap() - row[2].parse::<f64>().unwrap()).abs()
    };
    let predictions = rows(&predictions);
    let data = rows(&data);
    let errors: f64 = predictions.iter().zip(&data).map(error).sum();
    assert!(errors / 200.0 < 20.0, "mean error {}", errors / 200.0);
}

#[test]
fn lost_model_is_retrained_and_predicts_the_same() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    let expected = predict(&sandbox, "run", "classes.csv");
    let record = RunRecord::read(&sandbox.path("run"));
    flip_byte(&record.blob(record.study.best().unwrap().1.state), 100);
    let again = sandbox.wallaby(&["predict", "run", "--data", "classes.csv"]).finish().expect(0);
    assert_eq!(again.out, expected);
    again.expect_stderr("is trained again from the journal");
}

#[test]
fn predictions_can_be_written_to_a_file() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    let arguments = ["predict", "run", "--data", "classes.csv", "--out", "answers.csv"];
    let output = sandbox.wallaby(&arguments).finish().expect(0);
    assert_eq!(output.out, "");
    assert_eq!(sandbox.read("answers.csv"), predict(&sandbox, "run", "classes.csv"));
    output.expect_stderr("200 predictions written to answers.csv");
}

#[test]
fn predictions_never_overwrite_the_input() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    let before = sandbox.read("classes.csv");
    for out in ["classes.csv", "./classes.csv", "run/../classes.csv"] {
        let rejected = sandbox.wallaby(&["predict", "run", "--data", "classes.csv", "--out", out]);
        rejected.finish().expect(2).expect_stderr("is the file of --data");
        assert_eq!(sandbox.read("classes.csv"), before);
    }
}

#[test]
fn non_finite_prediction_is_reported_with_its_cell() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    sandbox.write("new.csv", "a,b,c,d\n1,2,3,4\n1,2,1e300,4\n");
    let rejected = sandbox.wallaby(&["predict", "run", "--data", "new.csv"]).finish().expect(4);
    assert_eq!(rejected.out, "");
    rejected
        .expect_stderr("new.csv:3: the model has no finite prediction for this row; its c is far");
}

#[test]
fn duplicate_feature_names_are_disambiguated() {
    let sandbox = Sandbox::new();
    let data = sandbox.read("classes.csv").replacen("a,b,c,d,", "a,b,a,d,", 1);
    sandbox.write("classes.csv", &data);
    sandbox.run("run", &[]);
    let predictions = predict(&sandbox, "run", "classes.csv");
    sandbox.write("new.csv", data.replacen("a,b,a,d,", "a,b,a_2,d,", 1));
    assert_eq!(predict(&sandbox, "run", "new.csv"), predictions);
}

#[test]
fn target_given_by_index_is_matched_by_its_training_name() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &["--set", "data.target=-1"]);
    let expected = predict(&sandbox, "run", "classes.csv");
    let data = sandbox.read("classes.csv");
    sandbox.write("new.csv", reordered(&data, &[4, 3, 2, 1, 0]));
    assert_eq!(predict(&sandbox, "run", "new.csv"), expected);
    sandbox.write("new.csv", data.replacen(",label", ",weight", 1));
    assert_eq!(predict(&sandbox, "run", "new.csv"), expected, "another column is left alone");
    let config: serde_json::Value =
        serde_json::from_str(&sandbox.read("run/best/config.json")).unwrap();
    assert_eq!(config["problem"]["target"], "label");
}

#[test]
fn run_without_a_result_cannot_predict() {
    let sandbox = Sandbox::new();
    let mut process = sandbox.study("run", &["--json"]).faults("delay:600000").start();
    process.await_event("trial_proposed");
    let arguments = ["predict", "run", "--data", "classes.csv"];
    sandbox.wallaby(&arguments).finish().expect(6).expect_stderr("in use by process");
    process.kill();
    sandbox.wallaby(&arguments).finish().expect(9).expect_stderr("no trial of run has a result");
}

#[test]
fn an_explicit_decimal_mark_holds_for_new_rows() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &["--set", "data.decimal='.'"]);
    let predict = |a: &str| {
        sandbox.write("new.csv", format!("a,b,c,d\n{a},1,1,1\n2,1,1,1\n"));
        sandbox.wallaby(&["predict", "run", "--data", "new.csv"]).finish().expect(0).out
    };
    assert_eq!(predict("1.125"), predict("1.1250"));
}
