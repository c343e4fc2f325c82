//! What stands beside the score of a table, and that `predict` uses what was scored.

use crate::sandbox::{Sandbox, noise};
use serde_json::Value as Json;
use std::io::Read;
use std::ops::Range;

fn table(header: &str, rows: Range<usize>, row: impl Fn(usize) -> String) -> String {
    rows.map(row).fold(format!("{header}\n"), |all, row| all + &row + "\n")
}

fn with_table(text: &str, study: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write("table.csv", text);
    sandbox.write("study.toml", format!("[data]\npath = \"table.csv\"\ntarget = \"y\"\n{study}"));
    sandbox
}

fn best(sandbox: &Sandbox, run: &str) -> Json {
    serde_json::from_str(&sandbox.wallaby(&["best", run, "--json"]).finish().expect(0).out).unwrap()
}

fn number(value: &Json) -> f64 {
    value.as_f64().unwrap_or_else(|| panic!("{value} is no number"))
}

/// One row in twenty is positive, and the features are noise.
fn rare_positives() -> String {
    let label = |row: usize| if row.is_multiple_of(20) { "yes" } else { "no" };
    table("a,b,y", 0..1000, |row| format!("{},{},{}", noise(row, 0), noise(row, 1), label(row)))
}

#[test]
fn winner_that_only_predicts_the_majority_is_said_to_be_no_better() {
    let study =
        "[model]\nfamily = \"linear\"\nlearning_rate = 0.1\n[budget]\ntrials = 1\nepochs = 5\n";
    let sandbox = with_table(&rare_positives(), study);
    let finished = sandbox.run("run", &[]);
    let said = finished.out + &finished.err;
    let report = sandbox.read("run/report.html");
    for text in ["the majority class has accuracy 0.95", "does not beat", "never predicts"] {
        assert!(said.contains(text) && report.contains(text), "{text}: {said}");
    }
    let baseline = &best(&sandbox, "run")["baseline"];
    assert!(number(&baseline["objective"]) == 0.95 && baseline["beaten"] == false, "{baseline}");
}

#[test]
fn auto_ranks_imbalanced_classes_by_balanced_accuracy() {
    let study = "[model]\nfamily = \"auto\"\n[budget]\ntrials = 1\nepochs = 1\n";
    let sandbox = with_table(&rare_positives(), study);
    let checked = sandbox.wallaby(&["check", "study.toml"]).finish().expect(0).out;
    assert!(checked.contains("imbalanced classes: no 95.0 %, yes 5.0 %"), "{checked}");
    sandbox.run("run", &[]);
    let best = best(&sandbox, "run");
    assert_eq!(best["metric"], "balanced_accuracy");
    assert_eq!(number(&best["baseline"]["objective"]), 0.5);
}

#[test]
fn ensemble_is_scored_as_it_predicts_and_columns_have_importances() {
    let row = |row| {
        let [a, b, unused, error] = [0, 1, 2, 3].map(|column| noise(row, column));
        format!("{a},{b},{unused},{}", 3.0 * a + b + 2.0 * error)
    };
    let study = "validation = \"validation.csv\"\n[model]\nfamily = \"auto\"\n\
                 [objective]\nmetric = \"rmse\"\n[budget]\ntrials = 7\nepochs = 8\n";
    let sandbox = with_table(&table("a,b,unused,y", 0..800, row), study);
    sandbox.write("validation.csv", table("a,b,unused,y", 800..1300, row));
    sandbox.run("run", &[]);
    let best = best(&sandbox, "run");
    let scored = best.get("ensemble_metrics").unwrap_or(&best["metrics"]);
    assert!(number(&scored["rmse"]) <= number(&best["objective"]), "{best}");
    let predicted =
        sandbox.wallaby(&["predict", "run", "--data", "validation.csv"]).finish().expect(0);
    let errors = predicted.out.lines().skip(1).zip(800..).map(|(value, at)| {
        value.parse::<f64>().unwrap() - row(at).rsplit(',').next().unwrap().parse::<f64>().unwrap()
    });
    let rmse = (errors.map(|error| error * error).sum::<f64>() / 500.0).sqrt();
    assert!((rmse - number(&scored["rmse"])).abs() < 1e-4, "{rmse}: {best}");
    let printed = predicted.err.split("rmse ").nth(1).unwrap().trim().parse::<f64>().unwrap();
    assert!((printed - rmse).abs() < 1e-3, "{}", predicted.err);
    // Shuffling adds twice a column's variance to the error's: 2 × 9 / 4 and 2 × 1 / 4 of it.
    let importance = |name: &str| number(&best["column_importances"][name]);
    assert!(
        (3.5..5.5).contains(&importance("a")) && (0.3..0.7).contains(&importance("b")),
        "{best}"
    );
    assert!(importance("unused").abs() < 0.05 && best["baseline"]["beaten"] == true, "{best}");
}

#[test]
fn predict_writes_the_named_format_with_distinct_columns_and_a_confusion_matrix() {
    let row =
        |row: usize| format!("{},k{},{}", (row % 2) as f64 + noise(row, 0) / 2.0, row % 3, row % 2);
    let study = "[model]\nfamily = \"trees\"\n[budget]\ntrials = 1\nepochs = 2\n";
    let sandbox = with_table(&table("a,class,y", 0..100, row), study);
    sandbox.run("run", &[]);
    sandbox.write("new.csv", "a,class,y\n0.1,k0,0\n1.3,k1,1\n1.2,k2,0\n0.2,k0,\n");
    let predict = |out: &str| {
        sandbox
            .wallaby(&["predict", "run", "--data", "new.csv", "--keep", "class", "--out", out])
            .finish()
    };
    let said = predict("out.tsv").expect(0).err;
    assert!(said.contains("on 3 rows with a target: accuracy 0.6667"), "{said}");
    let matrix: Vec<Vec<&str>> =
        said.lines().rev().take(2).map(|it| it.split_whitespace().skip(1).collect()).collect();
    assert_eq!(matrix, [["1", "0", "1"], ["0", "1", "1"]]);
    assert!(
        sandbox
            .read("out.tsv")
            .starts_with("input_class\tclass\tprobability_0\tprobability_1\nk0\t0\t")
    );
    predict("out.json").expect(0);
    let rows: Vec<Json> = serde_json::from_str(&sandbox.read("out.json")).unwrap();
    assert!(rows.len() == 4 && rows[1]["class"] == "1" && number(&rows[1]["probability_1"]) > 0.5);
    predict("out.jsonl.gz").expect(0);
    let mut lines = String::new();
    let file = std::fs::File::open(sandbox.path("out.jsonl.gz")).unwrap();
    flate2::read::GzDecoder::new(file).read_to_string(&mut lines).unwrap();
    assert!(lines.lines().map(|line| serde_json::from_str::<Json>(line).unwrap()).eq(rows));
    predict("out.parquet").expect(0);
    assert!(std::fs::read(sandbox.path("out.parquet")).unwrap().starts_with(b"PAR1"));
    predict("out.xlsx").expect(2).expect_stderr(".xlsx cannot be written");
    assert!(!sandbox.path("out.xlsx").exists());
}

#[test]
fn auto_follows_a_trend_as_least_squares_does() {
    let row = |row: usize| format!("{row},{}", 0.5 * row as f64 + noise(row, 0));
    let study = "time = \"t\"\nwindow = 8\nhorizon = 1\n[model]\nfamily = \"auto\"\n\
                 [objective]\nmetric = \"rmse\"\n[budget]\ntrials = 3\nepochs = 2\n";
    let sandbox = with_table(&table("t,y", 0..500, row), study);
    sandbox.run("run", &[]);
    let best = best(&sandbox, "run");
    // The noise has a deviation of 0.29, and the naive forecast errs by √(0.5² + 2 × 0.29²).
    assert!(number(&best["objective"]) < 0.35, "{best}");
    assert_eq!(best["baseline"]["predicts"], "the last known value");
    assert!((number(&best["baseline"]["objective"]) - 0.645).abs() < 0.05, "{best}");
    sandbox.wallaby(&["verify", "run", "--trial", "0"]).finish().expect(0);
}

#[test]
fn trend_over_dates_is_followed_beside_another_column() {
    let row = |row: usize| {
        let y = 0.5 * row as f64 + 5.0 * noise(row, 1) + noise(row, 0);
        format!("{}-01-01,{},{y}", 1700 + row, noise(row + 1, 1))
    };
    let study = "time = \"t\"\nwindow = 3\nhorizon = 1\n[model]\nfamily = \"auto\"\n\
                 [objective]\nmetric = \"rmse\"\n[budget]\ntrials = 2\nepochs = 1\n";
    let sandbox = with_table(&table("t,x,y", 0..300, row), study);
    let said = sandbox.run("run", &[]).out;
    assert!(said.contains("solver = least_squares"), "{said}");
    assert!(number(&best(&sandbox, "run")["objective"]) < 0.4);
}

#[test]
fn least_squares_finds_the_same_weights_on_any_number_of_partitions() {
    let row = |row: usize| {
        let [a, b] = [0, 1].map(|column| noise(row, column));
        format!("{a},{b},k{},{}", row % 3, 4.0 * a - 3.0 * b + [0.0, 5.0, 2.0][row % 3])
    };
    let study = "[model]\nfamily = \"linear\"\nsolver = \"least_squares\"\n[budget]\ntrials = 1\nepochs = 1\n";
    let sandbox = with_table(&table("a,b,k,y", 0..300, row), study);
    sandbox.write("new.csv", "a,b,k\n1,0.5,k1\n");
    for partitions in ["1", "7"] {
        sandbox.run(partitions, &["--set", &format!("data.partitions={partitions}")]);
        let out =
            sandbox.wallaby(&["predict", partitions, "--data", "new.csv"]).finish().expect(0).out;
        assert!((out.lines().nth(1).unwrap().parse::<f64>().unwrap() - 7.5).abs() < 1e-3, "{out}");
    }
}

#[test]
fn screening_drops_a_useless_column_of_many_levels_and_keeps_a_useful_one() {
    let row = |row: usize| {
        let level = |column| (300.0 * noise(row, column)) as usize;
        let y = 2.0 * noise(row, 0) + 2.0 * noise(level(2), 9) + noise(row, 3);
        format!("{},u{},s{},{y}", noise(row, 0), level(1), level(2))
    };
    let study = "[model]\nfamily = \"auto\"\n[objective]\nmetric = \"rmse\"\n[budget]\ntrials = 1\nepochs = 10\n";
    let sandbox = with_table(&table("a,useless,useful,y", 0..4000, row), study);
    let rmse = |run: &str, arguments: &[&str]| {
        sandbox.run(run, arguments);
        number(&best(&sandbox, run)["objective"])
    };
    let without = rmse("without", &["--set", "data.leave_out=[\"useless\"]"]);
    let (screened, unscreened) =
        (rmse("screened", &[]), rmse("all", &["--set", "model.screen_levels=0"]));
    assert!(
        screened < 1.05 * without && screened < unscreened,
        "{screened} {without} {unscreened}"
    );
    assert!(number(&best(&sandbox, "screened")["column_importances"]["useful"]) > 1.0);
}
