//! A file gives the result of its clean twin, or a message that names the cause.

use crate::testing::{Folder, png};
use crate::{ColumnRef, DataPlan, DataSpec, HeldBack, TaskKind, Unlabelled};
use std::sync::Arc;

fn table(header: &str, line: impl Fn(usize) -> String) -> String {
    (0..120).fold(header.to_owned(), |text, row| text + &line(row) + "\n")
}

fn plan_in(folder: &Folder, path: &str, change: impl Fn(&mut DataSpec)) -> DataPlan {
    let mut spec = DataSpec { target: Some("y".into()), ..DataSpec::of(folder.source(path)) };
    change(&mut spec);
    spec.plan(Arc::new(|_| ())).unwrap()
}

fn plan(text: &str, change: impl Fn(&mut DataSpec)) -> DataPlan {
    plan_in(&Folder::with(&[("t.csv", text.as_bytes())]), "t.csv", change)
}

fn predict(plan: &DataPlan, text: &str) -> Result<Unlabelled, String> {
    let folder = Folder::with(&[("new.csv", text.as_bytes())]);
    folder
        .source("new.csv")
        .read_unlabelled(&plan.transform, &plan.problem, &[])
        .map_err(|it| it.to_string())
}

#[track_caller]
fn says(messages: &[String], words: &str) {
    assert!(matches!(messages, [only] if only.contains(words)), "{messages:?}");
}

fn sales() -> String {
    table("region,x,y\n", |row| {
        format!(
            "{},{},{}.5",
            ["north", "south"][row % 2],
            ["1.125", "2.375", "3"][row % 3],
            row % 7
        )
    })
}

#[test]
fn three_decimals_beside_integers_are_decimals() {
    let plan = plan(&sales(), |_| ());
    assert_eq!(plan.columns()[1].holds, "numbers from 1.125 to 3");
    let first = |other| {
        predict(&plan, &format!("region,x\nnorth,1.125\nnorth,{other}\n")).unwrap().rows.numbers[0]
    };
    assert_eq!([first("3"), first("3000")], [first("2.5"); 2]);
}

#[test]
fn a_model_trained_on_grouped_thousands_keeps_reading_them() {
    let plan = plan(&sales(), |spec| spec.decimal = Some(','));
    let grouped = predict(&plan, "region,x\nnorth,1.125\nnorth,3\n").unwrap();
    assert_eq!(grouped.rows, predict(&plan, "region,x\nnorth,1125\nnorth,3\n").unwrap().rows);
    says(&grouped.warnings, "',' as the decimal mark");
}

#[test]
fn an_empty_row_gets_a_prediction() {
    let plan = plan(&sales(), |_| ());
    let rows = |text| predict(&plan, text).unwrap().rows;
    assert_eq!(
        rows("region,x\n,\nnorth,1\n,\nsouth,2\n"),
        rows("region,x\nNA,NA\nnorth,1\nNA,NA\nsouth,2\n")
    );
    says(&predict(&plan, "region,x\nnorth,1\n,\n").unwrap().warnings, "new.csv:3");
}

#[test]
fn unseen_categories_are_counted() {
    let plan = plan(&sales(), |_| ());
    let warnings = |last| predict(&plan, &format!("{}{last},1,1\n", sales())).unwrap().warnings;
    says(&warnings("South"), "new.csv:122; the nearest known value is \"south\"");
    assert!(warnings("east").is_empty());
    says(&predict(&plan, "region,x\nN,1\nS,1\n").unwrap().warnings, "2 of 2 values");
}

#[test]
fn dates_and_numbers_are_not_taken_for_each_other() {
    let plan = plan(
        &table("day,x,y\n", |row| format!("{}.03.23,{},{}.5", 1 + row % 28, row % 5, row % 7)),
        |_| (),
    );
    assert_eq!(plan.columns()[0].holds, "dates from 2023-03-01 to 2023-03-28");
    says(&plan.remarks, "\"%d.%m.%y\"");
    assert!(predict(&plan, "day,x\n44971,1\n").unwrap_err().contains("new.csv:2 (\"44971\")"));
    assert!(
        predict(&plan, "day,x\n2023-03-01,2023-03-01\n")
            .unwrap_err()
            .contains("column x: 1 cell holds a date")
    );
    assert_eq!(
        predict(&plan, "day,x\n1677628800,1\n").unwrap().rows,
        predict(&plan, "day,x\n2023-03-01,1\n").unwrap().rows
    );
}

#[test]
fn a_pandas_header_that_training_lacked_is_reported() {
    let text = table("", |row| format!("{}.5,{},{}.5", row % 3, row % 5, row % 7));
    let plan = plan(&text, |spec| spec.target = Some(ColumnRef::Number(-1)));
    says(&predict(&plan, "0,1\n1.5,2\n").unwrap().warnings, "header=False");
    says(&predict(&plan, ",0,1\n0,1.5,2\n").unwrap().warnings, "index=False");
    assert!(predict(&plan, "1.5,2\n0,1\n").unwrap().warnings.is_empty());
}

#[test]
fn title_rows_above_the_header_are_skipped_and_counted() {
    let clean = plan(&sales(), |_| ());
    for (title, delimiter) in [("Sales,,\n,,\n", ","), ("Sales of 2021\nBy region, net\n\n", ";")] {
        let text = title.to_owned() + &sales().replace(',', delimiter);
        let titled = plan(&text, |_| ());
        assert_eq!(titled.transform, clean.transform);
        says(&titled.remarks, "2 rows above the header");
        assert_eq!(predict(&clean, &text).unwrap().rows, predict(&clean, &sales()).unwrap().rows);
    }
}

#[test]
fn total_rows_and_stray_quotes_are_reported_with_their_line() {
    says(&plan(&(sales() + "Total,9,999\n"), |_| ()).remarks, "t.csv:122: the last row");
    says(
        &plan(&(sales() + "\"big,1,1\nnorth,1,1\n5\",1,1\n"), |_| ()).remarks,
        "t.csv:122: a quoted cell spans 3 lines",
    );
    assert!(
        plan(&(sales().replace("south", "total") + "\"two\nlines\",1,1\ntotal,1,1\n"), |_| ())
            .remarks
            .is_empty()
    );
}

#[test]
fn a_test_file_beside_the_training_file_stays_apart() {
    let text = sales();
    let folder = Folder::with(
        &["d/train-0.csv", "d/train-1.csv", "d/test.csv"].map(|name| (name, text.as_bytes())),
    );
    let alone = plan_in(&folder, "d", |_| ());
    assert_eq!(alone.rows(), [192, 48, 0]);
    says(&alone.remarks, "not used: d/test.csv");
    let tested =
        plan_in(&folder, "d", |spec| spec.test = HeldBack::File(folder.source("d/test.csv")));
    assert_eq!((tested.rows(), tested.remarks.len()), ([192, 48, 120], 0));
    assert_eq!(plan_in(&folder, "d/*.csv", |_| ()).rows(), [288, 72, 0]);
    folder.write("d/_delta_log/0.json", b"{}");
    assert!(folder.mistake("d").contains("Delta table"));
}

#[test]
fn a_doubtful_task_is_reported() {
    let counts = table("x,y\n", |row| format!("{},{}", row % 7, 1 + row % 29));
    says(&plan(&counts, |_| ()).remarks, "data.task = \"regression\"");
    assert!(plan(&counts, |spec| spec.task = Some(TaskKind::Regression)).remarks.is_empty());
    let censored = table("x,y\n", |row| {
        format!("{},{}{}.5", row % 7, if row % 10 == 0 { "<" } else { "" }, row % 10)
    });
    says(&plan(&censored, |_| ()).remarks, "12 cells such as \"<0.5\"");
    assert_eq!(
        plan(&censored, |spec| spec.missing = Some(vec!["<0.5".to_owned()])).problem.outputs(),
        1
    );
}

#[test]
fn a_gap_in_a_series_is_reported_and_a_weekend_is_not() {
    let remarks = |time: fn(usize) -> usize| {
        let text = table("t,y\n", |row| format!("{},{}.5", time(row), row % 7));
        plan(&text, |spec| (spec.time, spec.window, spec.horizon) = (Some("t".into()), 3, 1))
            .remarks
    };
    says(&remarks(|row| row + row / 60 * 240), "from 59 to 300");
    assert!(remarks(|row| row + row / 5 * 2).is_empty());
}

#[test]
fn numbered_folders_are_classes_and_camera_files_are_images() {
    let mut motion_photo = include_bytes!("../tests/grey.jpg").to_vec();
    motion_photo.extend(b"video\xff\xda");
    let folder = Folder::with(&[("p/10/m.jfif", &motion_photo)]);
    (0..29).for_each(|n| {
        folder.write(&format!("p/{}/_DSC{n}.PNG", [10, 20, 50][n % 3]), &png(8, 8, &[n as u8]))
    });
    let plan = plan_in(&folder, "p", |spec| spec.target = None);
    assert_eq!((plan.rows().iter().sum::<usize>(), plan.problem.outputs()), (30, 3));
}
