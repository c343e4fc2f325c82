//! Tests of what a table's encoding and split lose or leak, and of its baseline.

use super::tests::{encoding_of, plan_of, table};
use super::*;
use crate::column_ref::ColumnRef;
use crate::partition::Target;
use crate::unlabelled::Unlabelled;

/// A number below 1,000 that is unrelated between rows and between salts.
fn noise(row: usize, salt: usize) -> usize {
    let hash = blake3::hash(format!("{row} {salt}").as_bytes());
    usize::from(u16::from_le_bytes([hash.as_bytes()[0], hash.as_bytes()[1]])) % 1000
}

fn plan(text: &str, change: impl Fn(&mut DataSpec)) -> DataPlan {
    plan_of(text, change).0.unwrap()
}

fn warnings(text: &str, change: impl Fn(&mut DataSpec)) -> String {
    plan(text, change).warnings.join("\n")
}

/// A table of 400 rows with the column `a`, an unrelated one, and two classes.
fn beside_noise(cell: impl Fn(usize) -> String) -> String {
    table("a,b,y", 400, |row| format!("{},{},{}", cell(row), noise(row, 1), row % 2))
}

fn predict(plan: &DataPlan, text: &str) -> Result<Unlabelled, DataError> {
    let folder = crate::testing::Folder::with(&[("new.csv", text.as_bytes())]);
    folder.source("new.csv").read_unlabelled(
        &Default::default(),
        &plan.transform,
        &plan.problem,
        &[],
    )
}

fn by_time(spec: &mut DataSpec) {
    spec.time = Some(ColumnRef::Name("t".to_owned()));
}

#[test]
fn clean_table_gets_no_warning() {
    assert_eq!(warnings(&beside_noise(|row| format!("c{}", noise(row, 0) % 7)), |_| ()), "");
    let few_values = table("a,b,y", 400, |row| {
        format!("{},{},{}", row % 3, noise(row, 0) % 2, noise(row, 1) % 2)
    });
    assert_eq!(warnings(&few_values, |_| ()), "");
}

#[test]
fn units_times_of_day_and_gap_marks_are_read() {
    type Cell<'a> = &'a dyn Fn(usize) -> String;
    let cases: [(Cell<'_>, [f64; 2]); 4] = [
        (&|row| format!("\"1,{:03} km\"", row % 25), [1000.0, 1024.0]),
        (&|row| format!("-{}.5°C", row % 25), [-24.5, -0.5]),
        (&|row| format!("{}:30 PM", 1 + row % 5), [48_600.0, 63_000.0]),
        (&|row| ["3", "..", "5", "#DIV/0!", "4"][row % 5].to_owned(), [3.0, 5.0]),
    ];
    for (cell, range) in cases {
        let text = beside_noise(cell);
        let now = plan(&text, |_| ());
        assert_eq!(
            (now.transform.columns[0].range, &now.warnings),
            (Some(range), &Vec::new()),
            "{}",
            cell(1)
        );
        let stored = serde_json::to_string(&now.transform).unwrap();
        assert_eq!(
            serde_json::from_str::<Transform>(&stored).unwrap().columns[0].spelling,
            now.transform.columns[0].spelling
        );
        assert!(predict(&now, &text).unwrap().warnings.is_empty());
    }
}

#[test]
fn another_unit_is_never_dropped() {
    let mixed = beside_noise(|row| format!("{row} {}", ["km", "mi"][row % 3 / 2]));
    assert!(warnings(&mixed, |_| ()).contains("column a: 100 % of its values are too rare"));
    let thousands = beside_noise(|row| format!("{}{}", row + 1, ["", "k"][row % 3 / 2]));
    assert!(encoding_of(&plan(&thousands, |_| ()), "a").starts_with("unused"));
    let timed = plan(&beside_noise(|row| format!("{}:30", row % 23)), |_| ());
    assert!(predict(&timed, "a,b\n1930,1\n").unwrap_err().to_string().contains("no time of day"));
    let trained = plan(&beside_noise(|row| format!("{} km", noise(row, 0))), |_| ());
    assert!(
        predict(&trained, "a,b\n5 mi,1\n").unwrap_err().to_string().contains("holds no number")
    );
}

#[test]
fn lost_column_is_named_with_a_fix_that_works() {
    let messages = beside_noise(|row| match row % 20 {
        0..=1 => "thanks".to_owned(),
        _ => format!("my order {row} has not come"),
    });
    let said = warnings(&messages, |_| ());
    assert!(
        said.contains("\"my order 2 has not come\"") && said.contains("data.raw = true"),
        "{said}"
    );
    let marked =
        beside_noise(|row| if row % 5 == 0 { "secret".to_owned() } else { format!("{row}.5") });
    assert!(warnings(&marked, |_| ()).contains("add \"secret\" to data.missing"));
    let fixed = plan(&marked, |spec| spec.missing = Some(vec!["secret".to_owned()]));
    assert_eq!(
        (encoding_of(&fixed, "a"), fixed.warnings),
        ("numeric, with a missing indicator".to_owned(), vec![])
    );
    let outnumbered =
        beside_noise(|row| if row % 5 < 3 { "unknown".to_owned() } else { format!("{row}.5") });
    assert!(warnings(&outnumbered, |_| ()).contains("if \"unknown\" marks a gap"));
    let shares = beside_noise(|row| {
        [format!("{}%", row % 9), format!("0.{}", row % 7)][row % 3 / 2].clone()
    });
    assert!(warnings(&shares, |_| ()).contains("mixes percentages and fractions"));
    let cased = beside_noise(|row| ["basic", "Basic", "pro"][row % 3].to_owned());
    assert!(warnings(&cased, |_| ()).contains("differ only in case"));
}

#[test]
fn code_among_numbers_is_named() {
    let coded =
        beside_noise(|row| if row % 41 == 0 { "-999".to_owned() } else { (row % 31).to_string() });
    assert!(warnings(&coded, |_| ()).contains("-999 is far from the other values, 0 to 30"));
    let priced = table("a,b,y", 400, |row| {
        format!("{},{},{}", if row % 41 == 0 { 99 } else { row % 5 }, 90 + row % 19, noise(row, 0))
    });
    assert!(warnings(&priced, |_| ()).contains("which also applies to b;"));
    assert_eq!(warnings(&coded, |spec| spec.missing = Some(vec!["-999".to_owned()])), "");
}

#[test]
fn leaks_are_found_by_their_effect() {
    let filled =
        beside_noise(|row| if row % 2 == 0 { String::new() } else { noise(row, 0).to_string() });
    assert!(warnings(&filled, |_| ()).starts_with("whether column a is missing predicts"));
    let separating = beside_noise(|row| (row % 2 * 1000 + noise(row, 0)).to_string());
    assert!(warnings(&separating, |_| ()).starts_with("column a alone predicts"));
    let nested = table("a,y", 800, |row| format!("s{},c{}", row % 120, noise(row % 120, 0) % 6));
    assert!(warnings(&nested, |_| ()).starts_with("column a alone predicts"));
    let overlapping = beside_noise(|row| (row % 2 * 800 + noise(row, 0)).to_string());
    assert_eq!(warnings(&overlapping, |_| ()), "");
    let logarithm = table("a,y", 200, |row| {
        format!("{0},{1}", noise(row, 0), (noise(row, 0) as f64 / 99.0).exp())
    });
    assert!(warnings(&logarithm, |_| ()).contains("column a alone predicts"));
}

#[test]
fn duplicates_across_the_split_are_counted() {
    let line =
        |row: usize| format!("r{row},{},{},{}", noise(row / 8, 0), noise(row / 8, 1), row / 8 % 2);
    let text = table("id,a,b,y", 800, line);
    assert!(warnings(&text, |_| ()).contains("160 of 160 held-out rows (100 %) are duplicates"));
    assert!(warnings(&text, |spec| spec.folds = Some(5)).contains("of 800 held-out rows"));
    let numbered = table("id,a,b,y", 800, |row| {
        line(row).replacen(&format!("r{row}"), &(row * 7919 % 10_007).to_string(), 1)
    });
    assert!(warnings(&numbered, |_| ()).starts_with("160 of 160 held-out rows"));
    let grouped = warnings(&text, |spec| spec.group = Some(ColumnRef::Name("a".to_owned())));
    assert!(!grouped.contains("duplicates"), "{grouped}");
}

#[test]
fn rows_of_one_time_stay_together() {
    let text = table("t,a,y", 300, |row| {
        format!("{},{},{}.5", 2000 + row / 30, noise(row, 0), noise(row, 1))
    });
    let shares = |spec: &mut DataSpec| {
        by_time(spec);
        (spec.validation, spec.test) = (Holdout::Share(0.12), Holdout::Share(0.17));
    };
    assert_eq!(plan(&text, shares).rows(), [210, 30, 60]);
}

#[test]
fn baselines_are_the_majority_the_mean_and_the_naive_forecast() {
    let rare = plan(
        &table("a,y", 200, |row| format!("{},{}", noise(row, 0), u8::from(row % 10 == 0))),
        |_| (),
    );
    assert_eq!(rare.baseline.class_shares, [0.9, 0.1]);
    let line = table("t,y", 100, |row| format!("{},{}.5", 3 * row, row));
    let unscaled = |spec: &mut DataSpec| {
        by_time(spec);
        spec.scaling = crate::spec::ScalingKind::None;
    };
    let first_prediction = |plan: DataPlan| {
        let baseline = plan.baseline;
        let ((predictions, Target::Values(targets)), None) = baseline.predictions(&plan.problem)
        else {
            panic!()
        };
        (baseline.name, predictions[0], targets[0])
    };
    assert_eq!(first_prediction(plan(&line, unscaled)), ("the mean", 40.0, 80.5));
    let forecast = plan(&line, |spec| {
        unscaled(spec);
        (spec.window, spec.horizon) = (3, 3);
    });
    assert_eq!(first_prediction(forecast), ("the last known value", 78.5, 81.5));
}

#[test]
fn odd_but_ordinary_files_are_read_or_their_cause_is_named() {
    let error = |text: &str| plan_of(text, |_| ()).0.err().unwrap().to_string();
    let short = table("y,a,b", 50, |row| {
        format!("{},{}{}", row % 2, noise(row, 0), [",7", ",8", ""][row % 3])
    });
    assert!(error(&short).contains("data.pad_rows = true"));
    assert_eq!(plan(&short, |spec| spec.source.pad_rows = true).columns()[2].missing, 16);
    let units = table("a,b,y\nkg,m,class", 10, |row| {
        format!("{},{},{}", noise(row, 0), noise(row, 1), row % 2)
    });
    assert!(
        error(&units)
            .contains("t.csv:2 has text in 3 columns of numbers, like a second header row")
    );
    let ranks = table("a,y", 60, |row| format!("{},{}", noise(row, 0), 1 + row * 7 % 60));
    assert_eq!(plan(&ranks, |_| ()).problem.task, Task::Regression);
    let unlabelled =
        table("a,y", 300, |row| format!("{},{}", noise(row, 0), ["1", "0", "", "", ""][row % 5]));
    assert_eq!(plan(&unlabelled, |_| ()).rows(), [96, 24, 0]);
    let spectra = table("4000,4100,4200,y", 40, |row| {
        format!("{},{},{},c{}", noise(row, 0), noise(row, 1), noise(row, 2), row % 2)
    });
    let by_position = |spec: &mut DataSpec| spec.target = Some(ColumnRef::Number(-1));
    assert!(warnings(&spectra, by_position).contains("set data.header = true"));
}

#[test]
fn rows_to_predict_bring_their_targets_and_one_far_value_is_named() {
    let text =
        table("a,y", 100, |row| format!("{},{}", row % 31, ["no", "yes"][noise(row, 0) % 2]));
    let read = predict(&plan(&text, |_| ()), "y,a\nYes,3\n,4\nmaybe,45\nno,-9999\n").unwrap();
    let known = read.known.unwrap();
    assert_eq!((known.examples, known.targets), (vec![0, 3], Target::Classes(vec![1, 0])));
    assert!(
        read.warnings[0]
            .contains("1 of 4 values are far outside the training range, such as \"-9999\"")
    );
    assert!(read.warnings[1].starts_with("not scored: 1 row has a target that training lacked"));
}

#[test]
fn every_row_and_group_of_a_forecast_is_accounted_for() {
    let text = table("g,t,y", 60, |row| format!("s{},{},{}.5", row % 2, row / 2, noise(row, 0)));
    let trained = plan(&text, |spec| {
        by_time(spec);
        spec.group = Some(ColumnRef::Name("g".to_owned()));
        (spec.window, spec.horizon, spec.scaling) = (3, 1, crate::spec::ScalingKind::None);
    });
    let read = predict(&trained, "g,t,y\ns0,1,1\ns0,2,2\ns0,3,3\ns0,4,4\ns0,5,\ns1,1,9\n").unwrap();
    let starts = [
        "3 rows get no prediction",
        "1 series is shorter than the window, without any prediction: \"s1\"",
        "ignored: 1 row",
    ];
    assert_eq!(read.warnings.len(), 3, "{:?}", read.warnings);
    assert!(read.warnings.iter().zip(starts).all(|(warning, start)| warning.starts_with(start)));
    let known = read.known.unwrap();
    assert_eq!(
        (read.rows.rows(), known.examples, known.targets),
        (2, vec![0], Target::Values(vec![4.0]))
    );
}

#[test]
fn a_random_split_of_a_time_series_is_named_with_its_key() {
    let day =
        |row: usize| format!("{}-{:02}-{:02}", 2000 + row / 336, 1 + row / 28 % 12, 1 + row % 28);
    let sales = |trend: usize| {
        table("day,y", 400, |row| format!("{},{}", day(row), trend * row + noise(row, 0)))
    };
    for trend in [8, 1_000] {
        let said = warnings(&sales(trend), |_| ());
        assert!(said.contains("data.time = \"day\"") && !said.contains("leave_out"), "{said}");
    }
    assert_eq!(warnings(&sales(0), |_| ()), "");
    assert_eq!(warnings(&sales(8), |spec| spec.time = Some(ColumnRef::Name("day".into()))), "");
}

#[test]
fn a_category_that_counts_as_missing_is_named() {
    let regions = beside_noise(|row| ["EU", "NA", "APAC"][noise(row, 0) % 3].to_owned());
    assert!(warnings(&regions, |_| ()).contains("data.present = [\"NA\"]"));
    assert_eq!(warnings(&regions, |spec| spec.present = vec!["NA".into()]), "");
    assert_eq!(warnings(&regions, |spec| spec.missing = Some(vec!["NA".into()])), "");
    let colours = beside_noise(|row| ["red", "NA", "blue"][noise(row, 0) % 3].to_owned());
    assert_eq!(warnings(&colours, |_| ()), "");
}

#[test]
fn rare_names_and_identifiers_get_no_warning() {
    assert_eq!(warnings(&beside_noise(|row| format!("C{}", noise(row, 0))), |_| ()), "");
}
