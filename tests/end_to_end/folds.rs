//! Cross-validation, ensembles and `model.family = "auto"`.

use crate::sandbox::{Sandbox, noise};
use serde_json::{Value as Json, json};

const DATA: &str = "[data]\npath = \"table.csv\"\ntarget = \"y\"\n";

/// `y` is linear in `x`, plus noise that a model can memorise on 200 rows.
fn with_table(study: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    let rows = |rows: std::ops::Range<usize>| {
        let row = |row| format!("{},{}\n", noise(row, 0), 10.0 * noise(row, 0) + noise(row, 1));
        rows.map(row).fold("x,y\n".to_owned(), |all, row| all + &row)
    };
    sandbox.write("table.csv", rows(0..200));
    sandbox.write("test.csv", rows(200..260));
    sandbox.write("study.toml", format!("{DATA}{study}"));
    sandbox
}

fn best(sandbox: &Sandbox, run: &str) -> Json {
    serde_json::from_str(&sandbox.wallaby(&["best", run, "--json"]).finish().expect(0).out).unwrap()
}

/// The RMSE of `predict` on a file.
fn rmse(sandbox: &Sandbox, run: &str, file: &str) -> f64 {
    let out =
        sandbox.wallaby(&["predict", run, "--data", file, "--keep", "y"]).finish().expect(0).out;
    let pairs = out.lines().skip(1).map(|line| line.split_once(',').unwrap());
    let errors: Vec<f64> = pairs
        .map(|(y, predicted)| y.parse::<f64>().unwrap() - predicted.parse::<f64>().unwrap())
        .collect();
    (errors.iter().map(|error| error * error).sum::<f64>() / errors.len() as f64).sqrt()
}

#[test]
fn no_fold_is_scored_on_rows_that_it_trained_on() {
    let sandbox = with_table(
        "folds = 4\ntest = \"test.csv\"\n\
         [model]\nfamily = \"trees\"\ntree_depth = 20\nshrinkage = 1.0\nleaf_penalty = 0.0\n\
         [search.space]\n[objective]\nmetric = \"rmse\"\n[budget]\ntrials = 1\nepochs = 2\n",
    );
    sandbox.run("run", &[]);
    let best = best(&sandbox, "run");
    let metric = |name: &str| best["metrics"][name].as_f64().unwrap();
    // The nearest neighbour's error is √2 times the noise of 0.29.
    assert!(metric("train_loss") < 0.01 && (0.35..0.5).contains(&metric("rmse")), "{best}");
    let test = best["test"]["rmse"].as_f64().unwrap();
    assert!((rmse(&sandbox, "run", "test.csv") - test).abs() < 1e-4, "{best}");
    let selection = &best["selection"];
    assert_eq!((&selection["rows"], &selection["folds"]), (&json!(200), &json!(4)));
    assert!((0.01..0.04).contains(&selection["standard_error"].as_f64().unwrap()), "{best}");
    let mut archive =
        tar::Archive::new(std::fs::File::open(sandbox.path("run/best/model.tar")).unwrap());
    let names = archive
        .entries()
        .unwrap()
        .map(|entry| entry.unwrap().path().unwrap().display().to_string());
    assert!(names.eq((0..4).map(|fold| format!("fold-{fold}.json"))));
}

#[test]
fn auto_averages_families_and_gives_the_same_trials_after_a_kill_on_other_slots() {
    let sandbox = with_table(
        "test = \"test.csv\"\n[model]\nfamily = \"auto\"\n[budget]\ntrials = 12\nepochs = 4\n",
    );
    let checked = sandbox.wallaby(&["check", "study.toml"]).finish().expect(0).out;
    assert!(checked.contains("200 rows in 5 folds, 60 test rows"), "{checked}");
    assert!(checked.contains("12 trials of linear or mlp or trees × 4 epochs"), "{checked}");
    let expected = sandbox.baseline_hashes(&["--set", "run.slots=1"]);
    let mut killed =
        sandbox.study("killed", &["--json", "--set", "run.slots=3"]).faults("delay:20").start();
    killed.await_event("trial_ended");
    killed.kill();
    sandbox.run("killed", &["--set", "run.slots=3"]);
    assert_eq!(sandbox.hashes("killed"), expected);
    let best = best(&sandbox, "killed");
    assert!(best["ensemble"].as_array().unwrap().len() > 1, "{best}");
    let test = best["test"]["rmse"].as_f64().unwrap();
    let predicted = rmse(&sandbox, "killed", "test.csv");
    assert!((predicted - test).abs() < 1e-4 && test < 0.35, "{predicted}: {best}");
    sandbox.wallaby(&["verify", "killed", "--trial", "1"]).finish().expect(0);
    sandbox.wallaby(&["extend", "killed", "--trials", "+1"]).finish().expect(0);
}

#[test]
fn auto_keeps_explicit_settings_and_folds_conflict_with_holdout() {
    let sandbox = with_table("validation = 0.5\n[model]\nfamily = \"auto\"\ntree_depth = 2\n");
    let checked = sandbox.wallaby(&["check", "study.toml"]).finish().expect(0).out;
    assert!(checked.contains("100 training rows, 100 validation rows"), "{checked}");
    assert!(checked.contains("shrinkage") && !checked.contains("tree_depth"), "{checked}");
    let both = sandbox.wallaby(&["check", "study.toml", "--set", "data.folds=3"]).finish();
    both.expect_stderr("data.validation: conflicts with data.folds");
}

#[test]
fn a_class_with_fewer_rows_than_folds_keeps_its_auc() {
    let sandbox = with_table(
        "folds = 5\n[model]\nfamily = \"linear\"\nlearning_rate = 0.1\n\
         [objective]\nmetric = \"auc\"\n[budget]\ntrials = 1\n",
    );
    let row = |row| format!("{},{}\n", noise(row, 0) + if row < 3 { 1.5 } else { 0.0 }, row < 3);
    sandbox.write("table.csv", (0..200).map(row).fold("x,y\n".to_owned(), |all, row| all + &row));
    sandbox.run("run", &["--set", "data.kinds.x=number"]);
    assert_eq!(best(&sandbox, "run")["objective"], 1.0);
}
