//! Tests from realistic files to partitions: what is inferred, and what models receive.

use super::*;
use crate::column_ref::ColumnRef;
use crate::partition::{Partition, Target};
use crate::source::Source;
use crate::spec::{ColumnKind, Holdout, ScalingKind};
use std::sync::Arc;
use tempfile::TempDir;

/// A header followed by `line(row)` for each row.
pub(super) fn table(header: &str, rows: usize, line: impl Fn(usize) -> String) -> String {
    let lines = (0..rows).map(|row| line(row) + "\n");
    format!("{header}\n{}", lines.collect::<String>())
}

pub(super) fn plan_of(
    text: &str,
    change: impl Fn(&mut DataSpec),
) -> (Result<DataPlan, DataError>, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t.csv");
    std::fs::write(&path, text).unwrap();
    let mut spec = DataSpec::of(Source { path: path.display().to_string(), ..Source::default() });
    spec.target = Some(ColumnRef::Name("y".to_owned()));
    change(&mut spec);
    (spec.plan(Arc::new(|_| ())), folder)
}

pub(super) fn encoding_of(plan: &DataPlan, name: &str) -> String {
    let columns = plan.columns();
    columns.into_iter().find(|column| column.name == name).unwrap().becomes
}

fn write_and_read_partitions(plan: &DataPlan) -> Vec<Partition> {
    let folder = tempfile::tempdir().unwrap();
    let parts = plan.write_partitions(folder.path()).unwrap();
    let files = parts.partitions.iter().chain([&parts.validation]).chain(&parts.test);
    let read = |part: &crate::PartitionFile| {
        let bytes = std::fs::read(&part.path).unwrap();
        assert_eq!(part.digest, *blake3::hash(&bytes).as_bytes());
        Partition::from_bytes(&bytes).unwrap()
    };
    files.map(read).collect()
}

#[test]
fn raw_table_is_encoded_as_numbers_and_categories() {
    let text = table("id,size,colour,since,same,empty,y", 200, |row| {
        let size = if row % 10 == 3 { String::new() } else { format!("{}.5", row * 7 % 51) };
        let colour = ["red", "green", "blue"][row % 3];
        let day = 1 + row % 28;
        format!(
            "{row},{size},{colour},2024-{:02}-{day:02},x,,{}",
            1 + row % 12,
            ["no", "yes"][row % 2]
        )
    });
    let (plan, _folder) = plan_of(&text, |_| ());
    let plan = plan.unwrap();
    assert_eq!(encoding_of(&plan, "id"), "unused: a row counter");
    assert_eq!(encoding_of(&plan, "size"), "numeric, with a missing indicator");
    assert_eq!(encoding_of(&plan, "colour"), "categorical, 3 levels");
    assert_eq!(encoding_of(&plan, "since"), "timestamp + year + week cycle");
    assert_eq!(encoding_of(&plan, "same"), "unused: constant");
    assert_eq!(encoding_of(&plan, "empty"), "unused: empty");
    assert_eq!(encoding_of(&plan, "y"), "the target: 2 classes");
    assert_eq!(plan.why, "its values are booleans");
    let parts = write_and_read_partitions(&plan);
    assert_eq!(parts.len(), 2);
    assert_eq!(parts.iter().map(Partition::rows).sum::<usize>(), 200);
    assert!(parts.iter().all(|part| part.width == plan.problem.inputs.width()));
    assert!(parts.iter().flat_map(|part| &part.categories).all(|class| (1..=3).contains(class)));
}

#[test]
fn leaking_column_is_excluded_unless_the_study_declares_it() {
    let text = table("a,alive,y", 100, |row| {
        format!("{},{},{}", row * 3 % 17, ["no", "yes"][row % 2], row % 2)
    });
    let (plan, _folder) = plan_of(&text, |_| ());
    let plan = plan.unwrap();
    assert!(plan.warnings[0].starts_with("column alive leaks the target"), "{:?}", plan.warnings);
    assert_eq!(plan.problem.inputs.numbers, ["a"]);
    let (named, _folder) = plan_of(&text, |spec| {
        spec.kinds = [("alive".to_owned(), ColumnKind::Category)].into();
    });
    assert_eq!(named.unwrap().problem.inputs.categories.len(), 1);
}

#[test]
fn all_type_mismatches_are_reported_together() {
    let text = table("a,b,y", 100, |row| {
        let a = if row == 5 || row == 9 { "oops".to_owned() } else { row.to_string() + ".1" };
        let b = if row == 7 { "1x".to_owned() } else { (row * row).to_string() };
        format!("{a},{b},{}", row % 2)
    });
    let (plan, folder) = plan_of(&text, |_| ());
    let message = plan.err().unwrap().to_string();
    let message = message.replace(&format!("{}/", folder.path().display()), "");
    assert_eq!(
        message,
        "column a holds numbers, except in 2 cells of 100\n  \
         for example t.csv:7 (\"oops\")\n  \
         correct them, or count them as missing (add \"oops\" to data.missing), or treat the column as \
         categorical (data.kinds = { a = \"category\" })\n\
         column b holds numbers, except in 1 cell of 100\n  for example t.csv:9 (\"1x\")\n  \
         correct them, or count them as missing (add \"1x\" to data.missing), or treat the column as \
         categorical (data.kinds = { b = \"category\" })"
    );
    let (fixed, _folder) = plan_of(&text, |spec| {
        spec.missing = Some(vec!["oops".to_owned(), "1x".to_owned()]);
    });
    assert_eq!(fixed.unwrap().transform.inputs_len(), 2);
}

#[test]
fn the_task_follows_from_the_target() {
    let task = |target: &dyn Fn(usize) -> String| {
        let text = table("a,y", 120, |row| format!("{}.5,{}", row * 7 % 31, target(row)));
        let (plan, _folder) = plan_of(&text, |_| ());
        let plan = plan.unwrap();
        (plan.problem.outputs(), plan.why)
    };
    let expected = |outputs, why: &str| (outputs, why.to_owned());
    assert_eq!(
        task(&|row| (row % 10).to_string()),
        expected(10, "its values are all integers from 0 to 9")
    );
    assert_eq!(
        task(&|row| (row % 2 * 2 + 2).to_string()),
        expected(2, "its values are either 2 or 4")
    );
    assert_eq!(
        task(&|row| (row % 60 + 18).to_string()),
        expected(1, "its values are integers from 18 to 77")
    );
    assert_eq!(task(&|row| format!("{row}.25")), expected(1, "its values are real numbers"));
    assert_eq!(task(&|row| format!("c{}", row % 5)), expected(5, "it has 5 distinct labels"));
}

#[test]
fn numbers_with_a_decimal_comma_are_numbers() {
    let text = table("a;y", 60, |row| format!("{},5;{}", row * 7 % 31, row % 2));
    let (plan, _folder) = plan_of(&text, |_| ());
    assert_eq!(plan.unwrap().problem.inputs.numbers, ["a"]);
}

#[test]
fn scaling_is_fitted_on_training_rows_and_applied_to_validation() {
    let text = table("a,y", 100, |row| format!("{},{}.5", row * row, row));
    for scaling in [ScalingKind::Deviation, ScalingKind::Logarithm, ScalingKind::Quantiles] {
        let (plan, _folder) = plan_of(&text, |spec| spec.scaling = scaling);
        let parts = write_and_read_partitions(&plan.unwrap());
        let (validation, training) = parts.split_last().unwrap();
        let numbers: Vec<f32> = training.iter().flat_map(|part| part.numbers.clone()).collect();
        let mean = numbers.iter().sum::<f32>() / numbers.len() as f32;
        assert!(mean.abs() < 0.05, "{scaling:?}: {mean}");
        assert!(validation.numbers.iter().all(|number| number.abs() < 4.0));
    }
}

#[test]
fn series_is_split_into_windows_with_a_horizon() {
    let text =
        table("day,y", 100, |row| format!("2024-{:02}-{:02},{row}.5", 1 + row / 28, 1 + row % 28));
    let (plan, _folder) = plan_of(&text, |spec| {
        spec.time = Some(ColumnRef::Name("day".to_owned()));
        (spec.window, spec.horizon, spec.partitions) = (5, 2, Some(3));
        (spec.scaling, spec.test) = (ScalingKind::None, Holdout::Share(0.1));
    });
    let plan = plan.unwrap();
    let at = plan.problem.inputs.numbers.iter().position(|name| name == "y").unwrap();
    let parts = write_and_read_partitions(&plan);
    assert_eq!(parts.iter().map(Partition::rows).collect::<Vec<_>>(), [22, 22, 22, 19, 9]);
    for part in &parts {
        let Target::Values(targets) = &part.target else { panic!("values expected") };
        for (row, target) in targets.iter().enumerate() {
            let step =
                |step: usize| part.numbers[(part.start(row) + step) * part.width.numbers + at];
            let steps: Vec<f32> = (0..5).map(step).collect();
            let expected: Vec<f32> = (0..5).map(|step| target - 6.0 + step as f32).collect();
            assert_eq!(steps, expected, "{row}");
        }
    }
}

#[test]
fn prediction_rows_are_encoded_as_in_training() {
    let text = table("id,a,colour,y", 100, |row| {
        format!("n{row},{},{},{}.5", row * 3 % 17, ["red", "green"][row % 2], row % 13)
    });
    let (plan, folder) = plan_of(&text, |_| ());
    let plan = plan.unwrap();
    let path = folder.path().join("new.csv");
    std::fs::write(&path, "colour,id,a\ngreen,x7,3\nyellow,x8,\n").unwrap();
    let source = Source { path: path.display().to_string(), ..Source::default() };
    let keep = [ColumnRef::Name("id".to_owned())];
    let read =
        source.read_unlabelled(&Default::default(), &plan.transform, &plan.problem, &keep).unwrap();
    assert_eq!(read.kept, [("id".to_owned(), vec!["x7".to_owned(), "x8".to_owned()])]);
    assert_eq!((read.rows.rows(), read.rows.categories), (2, vec![1, 0]), "yellow is unknown");
    std::fs::write(&path, "id,a\nx,1\n").unwrap();
    let error = source
        .read_unlabelled(&Default::default(), &plan.transform, &plan.problem, &[])
        .unwrap_err();
    assert!(error.to_string().contains("no column colour"), "{error}");
}

#[test]
fn end_of_each_series_is_held_out() {
    let text = table("shop,day,y", 60, |row| format!("{},{},{row}", row % 3, row / 3));
    let (plan, _folder) = plan_of(&text, |spec| {
        spec.time = Some(ColumnRef::Name("day".to_owned()));
        spec.group = Some(ColumnRef::Name("shop".to_owned()));
        (spec.window, spec.horizon) = (3, 1);
    });
    // The first three of each shop's 20 days have no full window before them.
    let plan = plan.unwrap();
    assert_eq!(plan.rows(), [3 * 14, 3 * 3, 0]);
    let late = (0..60).filter(|row| plan.split.parts[*row] == crate::partition::split::VALIDATION);
    assert!(late.eq(51..60));
}

#[test]
fn window_longer_than_every_series_is_rejected_when_planning() {
    let text = table("day,y", 30, |row| format!("{row},{}", row % 7));
    let (plan, _folder) = plan_of(&text, |spec| {
        spec.time = Some(ColumnRef::Name("day".to_owned()));
        (spec.window, spec.horizon) = (30, 1);
    });
    assert!(matches!(plan, Err(DataError::Key { key: "window", .. })));
}

#[test]
fn rows_without_a_target_are_dropped_with_a_warning() {
    let target = |row: usize| ["x", "y", ""][row % 3];
    let text = table("a,y", 90, |row| format!("{},{}", row % 7, target(row)));
    let (plan, _folder) = plan_of(&text, |_| ());
    let plan = plan.unwrap();
    assert_eq!(plan.rows().iter().sum::<usize>(), 60);
    assert_eq!(plan.warnings, ["30 rows have no target (column y) and are dropped"]);
    let rows: usize = write_and_read_partitions(&plan).iter().map(Partition::rows).sum();
    assert_eq!(rows, 60);
}

#[test]
fn index_with_gaps_is_not_a_feature() {
    let text = table(",a,y", 90, |row| format!("{},{},{}", 2 * row, row % 7, row % 2));
    let (plan, _folder) = plan_of(&text, |_| ());
    assert_eq!(encoding_of(&plan.unwrap(), "column_0"), "unused: the row index");
}

#[test]
fn only_feature_is_kept_even_if_it_leaks() {
    let text =
        table("celsius,y", 90, |row| format!("{},{}", row % 40, 32.5 + 1.8 * (row % 40) as f64));
    let (plan, _folder) = plan_of(&text, |_| ());
    assert_eq!(encoding_of(&plan.unwrap(), "celsius"), "numeric");
}

#[test]
fn localised_dates_and_amounts_are_parsed() {
    let text = table("day;price;y", 90, |row| {
        format!("{:02}/03/2024;1.{:03},50 €;{}", 1 + row % 28, 100 + row, row % 2)
    });
    let (plan, _folder) = plan_of(&text, |_| ());
    let plan = plan.unwrap();
    assert!(encoding_of(&plan, "day").starts_with("timestamp"), "{}", encoding_of(&plan, "day"));
    assert_eq!(encoding_of(&plan, "price"), "numeric");
    assert_eq!(plan.columns()[1].holds, "numbers from 1100.5 to 1189.5");
}

#[test]
fn numeric_column_with_much_text_gets_a_warning() {
    let cell = |row: usize| if row.is_multiple_of(8) { "low".to_owned() } else { row.to_string() };
    let text = table("a,y", 96, |row| format!("{},{}", cell(row), row % 2));
    let (plan, _folder) = plan_of(&text, |_| ());
    assert!(plan.unwrap().warnings[0].contains("add \"low\" to data.missing"));
}

#[test]
fn series_rows_to_predict_may_come_in_any_order() {
    let line = |row: usize| format!("{},{},{}", row % 2, row / 2, row / 2 + 100 * (row % 2));
    let (plan, folder) = plan_of(&table("shop,day,y", 60, line), |spec| {
        spec.time = Some(ColumnRef::Name("day".to_owned()));
        spec.group = Some(ColumnRef::Name("shop".to_owned()));
        (spec.window, spec.horizon, spec.scaling) = (3, 1, ScalingKind::None);
        spec.leave_out = vec![ColumnRef::Name("day".to_owned())];
    });
    let plan = plan.unwrap();
    let path = folder.path().join("new.csv").display().to_string();
    let backwards: String = (0..8).rev().map(|row| line(row) + "\n").collect();
    std::fs::write(&path, format!("shop,day,y\n{backwards}")).unwrap();
    let read = Source::at(&path)
        .read_unlabelled(&Default::default(), &plan.transform, &plan.problem, &[])
        .unwrap();
    let width = read.rows.width.numbers;
    let windows: Vec<Vec<f32>> = (0..read.rows.rows())
        .map(|row| {
            (0..3).map(|step| read.rows.numbers[(read.rows.start(row) + step) * width]).collect()
        })
        .collect();
    assert_eq!(
        windows,
        [[101.0, 102.0, 103.0], [1.0, 2.0, 3.0], [100.0, 101.0, 102.0], [0.0, 1.0, 2.0]]
    );
    assert!(read.location(1).ends_with("new.csv:3"), "{}", read.location(1));
}

#[test]
fn holdout_file_shares_the_labels_of_the_main_data() {
    let text = table("a,y", 90, |row| format!("{},{}", row % 7, ["False", "True"][row % 2]));
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("valid.jsonl").display().to_string();
    let row = |row: usize| format!("{{\"a\":{row},\"y\":{}}}\n", row % 2 == 1);
    std::fs::write(&path, (0..9).map(row).collect::<String>()).unwrap();
    let (plan, _folder) = plan_of(&text, |spec| {
        spec.validation = Holdout::File(Source::at(&path));
    });
    let plan = plan.unwrap();
    assert_eq!(plan.rows(), [90, 9, 0]);
    let Task::Classification { labels } = &plan.problem.task else { panic!("classes expected") };
    assert_eq!(labels, &["False", "True"]);
}
