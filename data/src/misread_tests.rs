//! Messy files must give the same result as their clean equivalent, or a message that names the
//! cause.

use crate::testing::{Folder, png};
use crate::{
    ColumnKind, ColumnRef, DataPlan, DataSpec, Holdout, ParseOverrides, Source, TaskKind,
    Unlabelled,
};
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
    predict_as(plan, text, |_, _| ())
}

fn predict_as(
    plan: &DataPlan,
    text: &str,
    configure: impl Fn(&mut Source, &mut ParseOverrides),
) -> Result<Unlabelled, String> {
    let folder = Folder::with(&[("new.csv", text.as_bytes())]);
    let mut source = folder.source("new.csv");
    let mut overrides = ParseOverrides::default();
    configure(&mut source, &mut overrides);
    source
        .read_unlabelled(&overrides, &plan.transform, &plan.problem, &[])
        .map_err(|error| error.to_string())
}

fn plan_error(text: &str, change: impl Fn(&mut DataSpec)) -> String {
    let folder = Folder::with(&[("t.csv", text.as_bytes())]);
    let mut spec = DataSpec { target: Some("y".into()), ..DataSpec::of(folder.source("t.csv")) };
    change(&mut spec);
    spec.plan(Arc::new(|_| ())).err().unwrap().to_string()
}

#[track_caller]
fn assert_single_message(messages: &[String], expected: &str) {
    assert!(matches!(messages, [only] if only.contains(expected)), "{messages:?}");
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
}

#[test]
fn an_empty_row_gets_a_prediction() {
    let plan = plan(&sales(), |_| ());
    let rows = |text| predict(&plan, text).unwrap().rows;
    assert_eq!(
        rows("region,x\n,\nnorth,1\n,\nsouth,2\n"),
        rows("region,x\nNA,NA\nnorth,1\nNA,NA\nsouth,2\n")
    );
    let warnings = predict(&plan, "region,x\nnorth,1\n,\n").unwrap().warnings;
    assert_single_message(&warnings[..1], "new.csv:3");
    assert_single_message(&warnings[1..], "column x: 1 value is missing, unlike in training");
    assert_single_message(
        &predict(&plan, "region,x\n,1\n,2\n").unwrap().warnings,
        "all 2 values are missing",
    );
}

#[test]
fn unseen_categories_are_counted() {
    let plan = plan(&sales(), |_| ());
    let warnings = |last| predict(&plan, &format!("{}{last},1,1\n", sales())).unwrap().warnings;
    assert_single_message(&warnings("South"), "new.csv:122; the nearest known value is \"south\"");
    assert!(warnings("east").is_empty());
    assert_single_message(
        &predict(&plan, "region,x\nN,1\nS,1\n").unwrap().warnings,
        "2 of 2 values",
    );
}

#[test]
fn dates_and_numbers_are_not_confused() {
    let plan = plan(
        &table("day,x,y\n", |row| format!("{}.03.23,{},{}.5", 1 + row % 28, row % 5, row % 11)),
        |_| (),
    );
    assert_eq!(plan.columns()[0].holds, "dates from 2023-03-01 to 2023-03-28 (%d.%m.%y)");
    assert_single_message(&plan.warnings, "1970 to 2069");
    let rows =
        |day: &str| predict(&plan, &format!("day,x\n{day},1\n")).map(|unlabelled| unlabelled.rows);
    for day in ["44986", "1677628800", "20230301", "1 March 2023"] {
        assert_eq!(rows(day).unwrap(), rows("2023-03-01").unwrap(), "{day}");
    }
    assert!(rows("17").unwrap_err().contains("new.csv:2 (\"17\")"));
    assert!(
        predict(&plan, "day,x\n2023-03-01,2023-03-01\n")
            .unwrap_err()
            .contains("column x: 1 cell holds no number")
    );
}

#[test]
fn a_pandas_header_that_training_lacked_is_reported() {
    let text = table("", |row| format!("{}.5,{},{}.5", row % 3, row % 5, row % 7));
    let plan = plan(&text, |spec| spec.target = Some(ColumnRef::Number(-1)));
    let clean = predict(&plan, "1.5,2\n").unwrap().rows;
    // With two columns, `0,1` is as likely a row.
    assert_single_message(&predict(&plan, "0,1\n1.5,2\n").unwrap().warnings, "--header true");
    assert_eq!(
        predict_as(&plan, "0,1\n1.5,2\n", |source, _| source.header = Some(true)).unwrap().rows,
        clean
    );
    let indexed = predict(&plan, ",0,1\n0,1.5,2\n").unwrap();
    assert_eq!((indexed.rows, indexed.warnings.len()), (clean, 2));
    assert!(predict(&plan, "1.5,2\n0,1\n").unwrap().warnings.is_empty());
}

#[test]
fn title_rows_above_the_header_are_skipped_and_counted() {
    let clean = plan(&sales(), |_| ());
    for (title, delimiter) in [("Sales,,\n,,\n", ","), ("Sales of 2021\nBy region, net\n\n", ";")] {
        let text = title.to_owned() + &sales().replace(',', delimiter);
        let titled = plan(&text, |_| ());
        assert_eq!(titled.transform.columns, clean.transform.columns);
        assert_single_message(&titled.warnings, "2 rows above the header");
        assert_eq!(predict(&clean, &text).unwrap().rows, predict(&clean, &sales()).unwrap().rows);
    }
}

#[test]
fn total_rows_and_stray_quotes_are_reported_with_their_line() {
    let total = plan(&(sales() + "Total,9,999\n"), |_| ());
    assert_single_message(&total.warnings, "t.csv:122 (\"Total\")");
    assert_eq!(total.problem, plan(&sales(), |_| ()).problem);
    let inches = sales() + "\"big,1,1\nnorth,1,1\n5\",1,1\n";
    let swallowed = plan(&inches, |_| ());
    assert_single_message(
        &swallowed.warnings,
        "t.csv:122 (3 lines); if quotes are part of the values, set data.quoting = false",
    );
    assert_eq!(
        plan(&inches, |spec| spec.source.quoting = Some(false)).rows().iter().sum::<usize>(),
        123
    );
    assert!(predict(&total, &inches).unwrap_err().contains("--quoting false"));
    assert_eq!(
        predict_as(&total, &inches, |source, _| source.quoting = Some(false)).unwrap().rows.rows(),
        123
    );
    assert!(
        plan(&(sales().replace("south", "total") + "\"two\nlines\",1,1\ntotal,1,1\n"), |_| ())
            .warnings
            .is_empty()
    );
}

#[test]
fn sibling_test_file_is_not_used_for_training() {
    let text = sales();
    let folder = Folder::with(
        &["d/train-0.csv", "d/train-1.csv", "d/test.csv"].map(|name| (name, text.as_bytes())),
    );
    let alone = plan_in(&folder, "d", |_| ());
    assert_eq!(alone.rows(), [192, 48, 0]);
    assert_single_message(&alone.warnings, "not used: d/test.csv");
    let tested =
        plan_in(&folder, "d", |spec| spec.test = Holdout::File(folder.source("d/test.csv")));
    assert_eq!((tested.rows(), tested.warnings.len()), ([192, 48, 120], 0));
    assert_eq!(plan_in(&folder, "d/*.csv", |_| ()).rows(), [288, 72, 0]);
    folder.write("d/_delta_log/0.json", b"{}");
    assert!(folder.read_error("d").contains("Delta table"));
}

#[test]
fn ambiguous_task_is_reported() {
    let counts = table("x,y\n", |row| format!("{},{}", row % 7, 1 + row % 29));
    assert_single_message(&plan(&counts, |_| ()).warnings, "data.task = \"regression\"");
    assert!(plan(&counts, |spec| spec.task = Some(TaskKind::Regression)).warnings.is_empty());
    let censored = table("x,y\n", |row| {
        format!("{},{}{}.5", row % 7, if row % 10 == 0 { "<" } else { "" }, row % 10)
    });
    assert!(plan_error(&censored, |_| ()).contains("add \"<0.5\" to data.missing"));
    assert_eq!(
        plan(&censored, |spec| spec.task = Some(TaskKind::Classification)).problem.outputs(),
        10
    );
    assert_eq!(
        plan(&censored, |spec| spec.missing = Some(vec!["<0.5".to_owned()])).problem.outputs(),
        1
    );
}

#[test]
fn a_gap_in_a_series_is_reported_and_a_weekend_is_not() {
    let warnings = |time: fn(usize) -> usize| {
        let text = table("t,y\n", |row| format!("{},{}.5", time(row), row % 7));
        plan(&text, |spec| (spec.time, spec.window, spec.horizon) = (Some("t".into()), 3, 1))
            .warnings
    };
    assert_single_message(&warnings(|row| row + row / 60 * 240), "from 59 to 300");
    assert!(warnings(|row| row + row / 5 * 2).is_empty());
}

#[test]
fn numbered_folders_are_classes_and_camera_files_are_images() {
    let mut motion_photo = include_bytes!("../tests/grey.jpg").to_vec();
    motion_photo.extend(b"video\xff\xda");
    let folder = Folder::with(&[("p/10/m.jfif", &motion_photo)]);
    for n in 0..29 {
        folder.write(&format!("p/{}/_DSC{n}.PNG", [10, 20, 50][n % 3]), &png(8, 8, &[n as u8]))
    }
    let plan = plan_in(&folder, "p", |spec| spec.target = None);
    assert_eq!((plan.rows().iter().sum::<usize>(), plan.problem.outputs()), (30, 3));
}

#[test]
fn text_that_looks_identical_is_one_class_and_declared_codes_stay_distinct() {
    let labels = ["café", "cafe\u{301}", "café\u{200b}", "a b", "a\u{a0}b", "a  b"];
    let text = table("x,y\n", |row| format!("{},{}", row % 7, labels[row % 6]));
    assert_eq!(plan(&text, |_| ()).problem.outputs(), 2);
    let codes = ["3.1", "3.10", "3.2"];
    let text = table("x,y\n", |row| format!("{},{}", codes[row % 3], codes[row / 3 % 3]));
    let declared = plan(&text, |spec| {
        spec.task = Some(TaskKind::Classification);
        spec.kinds.insert("x".into(), ColumnKind::Category);
    });
    assert_eq!(declared.problem.outputs(), 3);
    let ids = predict(&declared, "x\n3.1\n3.10\n3.2\n").unwrap().rows.categories;
    assert!(ids.iter().all(|id| *id > 0) && ids[0] != ids[1], "{ids:?}");
}

#[test]
fn flags_suggested_by_predict_work() {
    let plan = plan(
        &table("day,x,y\n", |row| format!("2023-03-{},{}.5,{}.5", 1 + row % 28, row % 5, row % 7)),
        |_| (),
    );
    let clean = predict(&plan, "day,x\n2023-03-04,1125\n2023-03-04,2.5\n").unwrap().rows;
    let dates = "day,x\n03/04/2023,1125\n03/04/2023,2.5\n";
    assert!(predict(&plan, dates).unwrap_err().ends_with("--dates \"%d/%m/%Y\" or \"%m/%d/%Y\""));
    assert_eq!(
        predict_as(&plan, dates, |_, overrides| overrides.dates = vec!["%m/%d/%Y".into()])
            .unwrap()
            .rows,
        clean
    );
    let marks = "day;x\n2023-03-04;1.125\n2023-03-04;2,5\n";
    assert!(predict(&plan, marks).unwrap_err().ends_with("--decimal ,"));
    assert_eq!(
        predict_as(&plan, marks, |_, overrides| overrides.decimal = Some(',')).unwrap().rows,
        clean
    );
}

#[test]
fn keys_suggested_by_date_messages_work() {
    let holds = |plan: DataPlan| plan.columns()[0].holds.clone();
    let short =
        table("day,y\n", |row| format!("23/{:02}/{:02},{}.5", 1 + row % 12, 1 + row % 28, row % 5));
    assert_single_message(
        &plan(&short, |_| ()).warnings,
        "data.dates = \"%y/%m/%d\" would fit too",
    );
    let stated = plan(&short, |spec| spec.dates = vec!["%y/%m/%d".into()]);
    assert_eq!(holds(stated), "dates from 2023-01-01 to 2023-12-28 (%y/%m/%d)");
    let serials = table("day,y\n", |row| format!("{},{}.5", 44_958 + row % 28, row % 11));
    assert_single_message(&plan(&serials, |_| ()).warnings, "set data.kinds.day = \"date\"");
    let serials = table("day,y\n", |row| match row {
        7 => "44986,1.5".to_owned(),
        _ => format!("2023-02-{},{}.5", 1 + row % 28, row % 7),
    });
    assert!(plan_error(&serials, |_| ()).contains("data.kinds.day = \"date\""));
    let declared = plan(&serials, |spec| spec.kinds = [("day".into(), ColumnKind::Date)].into());
    assert!(holds(declared).starts_with("dates from 2023-02-01 to 2023-03-01"));
}

#[test]
fn version_1_transform_still_ignores_alpha() {
    let folder = Folder::with(&[]);
    for n in 0..20 {
        folder.write(&format!("p/{}/{n}.png", n % 2), &png(1, 1, &[n as u8, 0]));
    }
    let mut plan = plan_in(&folder, "p", |spec| spec.target = None);
    let pixels = |plan: &DataPlan| {
        folder
            .source("p/1/7.png")
            .read_unlabelled(&Default::default(), &plan.transform, &plan.problem, &[])
            .unwrap()
            .rows
            .pixels
    };
    assert_eq!(pixels(&plan), [255]);
    plan.transform.version = 1;
    assert_eq!(pixels(&plan), [7]);
}

#[test]
fn other_columns_do_not_turn_decimal_points_into_thousands_in_csv() {
    let holds = |plan: &DataPlan| plan.columns()[0].holds.clone();
    let with =
        |other: &str| table("x,s,y\n", |row| format!("{}.125,{other},{}", 1 + row % 3, row * row));
    for other in ["\"1,2\"", "192.168.100.100"] {
        let doubtful = plan(&with(other), |_| ());
        assert_eq!(holds(&doubtful), "numbers from 1.125 to 3.125");
        assert_single_message(&doubtful.warnings, "another column has decimal commas");
        let tabs = with(other).replace(',', "\t").replace("1\t2", "1,2");
        let ignored = plan(&tabs, |spec| spec.leave_out = vec!["s".into()]);
        assert_eq!((holds(&ignored), ignored.warnings.len()), (holds(&doubtful), 0));
    }
    let plan =
        plan(&table("x,s,y\n", |row| format!("{}.5,{},{}.5", row % 3, row % 5, row % 7)), |_| ());
    let x = |text| predict(&plan, text).unwrap().rows.numbers[0];
    assert_eq!(
        [x("x,s\n1.125,\"1,5\"\n"), x("x;s;ip\n1.125;1;10.100.100\n")],
        [x("x,s\n1.125,1\n"); 2]
    );
}

#[test]
fn dotted_months_are_dates_and_times_of_day_are_seconds() {
    let twin = |header: &str, cell: fn(usize) -> String| {
        plan(&table(header, |row| format!("{},{}.5", cell(row), row % 7)), |_| ())
            .transform
            .columns
            .remove(0)
            .becomes
    };
    assert_eq!(
        twin("m,y\n", |row| format!("{:02}.{}", 1 + row % 12, 2000 + row / 12)),
        twin("m,y\n", |row| format!("{}-{:02}", 2000 + row / 12, 1 + row % 12))
    );
    assert_eq!(
        twin("t,y\n", |row| format!("{}{}:13:07.5", ["", "0 days "][row % 2], row % 24)),
        twin("t,y\n", |row| format!("{}.5", 3600 * (row % 24) + 787))
    );
}

#[test]
fn preambles_and_footers_of_any_width_are_skipped() {
    let clean = plan(&sales(), |_| ());
    for text in [
        format!("Exported,2024-01-01,Rows,120\n{}", sales()),
        format!("Report\nBy,Ann,2024-01-01\n\n{}", sales()),
        sales() + "Total,1,999\nSource: ONS, 2024\nNotes\n© 2024\n______\n",
    ] {
        let skipped = plan(&text, |_| ());
        assert_eq!((&skipped.problem, skipped.rows()), (&clean.problem, clean.rows()));
        assert_single_message(&skipped.warnings, "excluded: ");
    }
    assert_eq!(plan(&sales().replacen("y\n", "y,\n", 1), |_| ()).problem, clean.problem);
    assert!(plan_error(&(sales() + "north,1"), |_| ()).contains("line 122 has 2"));
    let named = table("x,y\n", |row| format!("r{row},{},{}.5", row % 5, row % 7));
    assert_single_message(&plan(&named, |_| ()).warnings, "one cell short");
    assert_single_message(&plan(&named.replace('r', ""), |_| ()).warnings, "one cell short");
}

#[test]
fn json_rows_must_agree_on_the_case_of_a_key() {
    let plan = plan(&sales(), |_| ());
    let lower = "{\"region\":\"north\",\"x\":1}\n";
    let upper = "{\"region\":\"north\",\"X\":1}\n";
    assert_eq!(predict(&plan, upper).unwrap().rows, predict(&plan, lower).unwrap().rows);
    assert!(
        predict(&plan, &[lower, upper].concat()).unwrap_err().contains("has both \"x\" and \"X\"")
    );
}

#[test]
fn prediction_warns_if_the_time_step_differs_from_training() {
    let series =
        |time: fn(usize) -> usize| table("t,y\n", |row| format!("{},{}.5", time(row), row % 7));
    let plan = plan(&series(|row| row), |spec| {
        (spec.time, spec.window, spec.horizon) = (Some("t".into()), 3, 1)
    });
    let warnings = |time| {
        let mut warnings = predict(&plan, &series(time)).unwrap().warnings;
        assert!(warnings.pop().unwrap().starts_with("2 rows get no prediction"));
        warnings
    };
    assert!(warnings(|row| row + 500).is_empty());
    assert_single_message(&warnings(|row| 7 * row), "a median step of 7, and training had 1");
    assert_single_message(&warnings(|row| row + row / 60 * 48), "from 59 to 108");
    assert_single_message(&warnings(|row| row / 2), "in 60 of 120 rows");
}
