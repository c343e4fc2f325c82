//! Tests of files that are easily misread: they are parsed correctly, or reported.

use super::tests::{encoding_of, plan_of, table};
use super::*;
use crate::column_ref::ColumnRef;
use crate::partition::Target;
use crate::source::Source;
use crate::spec::ColumnKind;
use crate::unlabelled::Unlabelled;
use std::path::Path;

/// Writes `text` to a file and reads it as rows to predict.
fn read(plan: &DataPlan, folder: &Path, name: &str, text: &str) -> Result<Unlabelled, DataError> {
    let path = folder.join(name);
    std::fs::write(&path, text).unwrap();
    let source = Source::at(&path.display().to_string());
    source.read_unlabelled(&Default::default(), &plan.transform, &plan.problem, &[])
}

fn plan_error(text: &str, change: impl Fn(&mut DataSpec)) -> String {
    let (plan, folder) = plan_of(text, change);
    let message = plan.err().expect("planning fails").to_string();
    message.replace(&format!("{}/", folder.path().display()), "")
}

#[test]
fn thousands_points_are_inferred_from_other_columns() {
    let amount = |row: usize| match row % 3 {
        0 => (300 + row).to_string(),
        _ => format!("{}.{:03}", 1 + row % 9, row * 7 % 1000),
    };
    let text =
        table("shop;sales;y", 90, |row| format!("{},5;{};{}", row % 4, amount(row), row % 2));
    let (plan, _folder) = plan_of(&text, |_| ());
    assert_eq!(plan.unwrap().columns()[1].holds, "integers from 300 to 9623");
}

#[test]
fn ambiguous_numbers_get_a_warning() {
    let text = table("a;y", 90, |row| format!("{}.{:03};{}", 1 + row % 9, 100 + row * 7, row % 2));
    let (plan, _folder) = plan_of(&text, |_| ());
    let plan = plan.unwrap();
    assert!(plan.warnings[0].ends_with("set data.decimal = \",\""));
    let (other, _folder) = plan_of(&text, |spec| spec.decimal = Some(','));
    let other = other.unwrap();
    assert_eq!(other.warnings, [""; 0]);
    assert!(other.columns()[0].holds.starts_with("integers from 1"));
}

#[test]
fn other_files_have_their_own_decimal_mark() {
    let number = |row: usize| format!("{}.{:03}", 1 + row % 9, 101 + row * 7);
    let text = table("x,y", 90, |row| format!("{},{}.5", number(row), row % 7));
    let commas = table("x;y", 20, |row| format!("{};{},5", number(row).replace('.', ","), row % 7));
    let valid = tempfile::tempdir().unwrap();
    let path = valid.path().join("valid.csv").display().to_string();
    std::fs::write(&path, &commas).unwrap();
    let (plan, folder) = plan_of(&text, |spec| spec.validation = Holdout::File(Source::at(&path)));
    let plan = plan.unwrap();
    assert_eq!(plan.columns()[0].holds, "numbers from 1.101 to 9.724");
    let new = read(&plan, folder.path(), "new.csv", &commas).unwrap();
    let same = read(&plan, folder.path(), "same.csv", &commas.replace(',', ".").replace(';', ","));
    assert_eq!(new.rows, same.unwrap().rows);
}

#[test]
fn one_invalid_cell_does_not_change_the_column_type() {
    let text = table("price;version;day;y", 100, |row| {
        let day = if row == 3 { "unknown".to_owned() } else { format!("{}.03.2024", 1 + row % 28) };
        let price =
            if row == 5 { "n.n.".to_owned() } else { format!("{},{:02}", row, row * 7 % 100) };
        format!("{price};1.{};{day};{}", row % 4, row % 3)
    });
    let message = plan_error(&text, |_| ());
    assert!(message.contains("column price holds numbers, except in 1 cell of 100"), "{message}");
    assert!(message.contains("column day holds dates, except in 1 cell of 100"), "{message}");
    let missing = vec!["unknown".to_owned(), "n.n.".to_owned()];
    let (plan, _folder) = plan_of(&text, |spec| spec.missing = Some(missing.clone()));
    let plan = plan.unwrap();
    assert_eq!(encoding_of(&plan, "price"), "numeric, with a missing indicator");
    assert_eq!(encoding_of(&plan, "version"), "numeric");
    assert!(encoding_of(&plan, "day").starts_with("timestamp"));
}

#[test]
fn configured_date_format_does_not_affect_other_formats() {
    let text = table("ordered,paid,shipped,y", 100, |row| {
        let day = 1 + row % 12;
        let month = 1 + row % 11;
        let paid = if row % 3 == 0 { "13.02.2021" } else { "2021-03-14" };
        format!("{day:02}/{month:02}/2021,{paid},2021/{month:02}/{:02},{}", 1 + row % 28, row % 2)
    });
    let (plan, _folder) = plan_of(&text, |_| ());
    assert!(
        encoding_of(&plan.unwrap(), "ordered")
            .ends_with("set data.dates = \"%d/%m/%Y\" or \"%m/%d/%Y\"")
    );
    let (plan, _folder) = plan_of(&text, |spec| spec.dates = vec!["%d/%m/%Y".to_owned()]);
    let plan = plan.unwrap();
    for column in ["ordered", "paid", "shipped"] {
        assert!(encoding_of(&plan, column).starts_with("timestamp"), "{column}");
    }
}

#[test]
fn large_integers_stay_distinct_categories() {
    let id = |row: usize| 1_712_345_678_901_234_567 + (row % 6) as u64;
    let text = table("user,a,y", 90, |row| format!("{},{},{}", id(row), row % 7, row % 2));
    let (plan, _folder) = plan_of(&text, |spec| {
        spec.kinds.insert("user".to_owned(), ColumnKind::Category);
    });
    assert_eq!(encoding_of(&plan.unwrap(), "user"), "categorical, 6 levels");
}

#[test]
fn one_leading_zero_makes_a_code_column_categorical() {
    let code =
        |row: usize| if row == 8 { "02139".to_owned() } else { (10_001 + row % 9).to_string() };
    let text = table("zip,a,y", 100, |row| format!("{},{},{}", code(row), row % 7, row % 2));
    let (plan, _folder) = plan_of(&text, |_| ());
    let plan = plan.unwrap();
    assert_eq!(encoding_of(&plan, "zip"), "categorical, 9 levels");
    assert_eq!(plan.warnings, [""; 0]);
}

#[test]
fn advice_about_the_target_can_be_followed() {
    let target = |row: usize| if row == 8 { "old".to_owned() } else { (row % 9).to_string() };
    let text = table("a,y", 100, |row| format!("{},{}", row % 7, target(row)));
    let message = plan_error(&text, |_| ());
    assert!(message.ends_with("(data.task = \"classification\")"), "{message}");
    let (plan, _folder) = plan_of(&text, |spec| spec.task = Some(TaskKind::Classification));
    assert_eq!(plan.unwrap().problem.outputs(), 10);
}

#[test]
fn class_may_be_named_like_a_missing_marker() {
    let text = table("a,y", 90, |row| format!("{},{}", row % 7, ["None", "mild", "bad"][row % 3]));
    let (plan, _folder) = plan_of(&text, |_| ());
    let warning = "30 rows have no target (column y) and are dropped; data.present = [\"None\"] \
                  makes \"None\" a label";
    assert_eq!(plan.unwrap().warnings, [warning]);
    let (plan, _folder) = plan_of(&text, |spec| spec.present = vec!["None".to_owned()]);
    assert_eq!(plan.unwrap().problem.outputs(), 3);
}

#[test]
fn all_missing_columns_are_reported_together() {
    let text = table("a,y", 90, |row| format!("{},{}", row % 7, row % 2));
    let message = plan_error(&text, |spec| {
        spec.group = Some(ColumnRef::Name("shop".to_owned()));
        spec.leave_out = vec![ColumnRef::Name("id".to_owned())];
        spec.kinds.insert("b".to_owned(), ColumnKind::Number);
    });
    let line = |name: &str| format!("t.csv: no column {name:?}, expected one of a, y");
    assert_eq!(message, ["shop", "id", "b"].map(line).join("\n"));
}

#[test]
fn duplicate_column_names_are_made_unique() {
    let text = table("a,a,y", 90, |row| format!("{},{},{}", row % 7, row % 5, row % 2));
    let (plan, _folder) = plan_of(&text, |_| ());
    assert_eq!(plan.unwrap().problem.inputs.numbers, ["a", "a_2"]);
}

#[test]
fn fractions_that_leave_no_training_rows_are_rejected() {
    let text = table("a,y", 90, |row| format!("{},{}", row % 7, row % 2));
    let message = plan_error(&text, |spec| {
        (spec.validation, spec.test) = (Holdout::Share(0.6), Holdout::Share(0.5));
    });
    assert!(
        message.starts_with("0.5 for test and 0.6 for validation leave no training rows"),
        "{message}"
    );
}

#[test]
fn feature_missing_from_every_json_row_is_rejected() {
    let text = table("age,y", 90, |row| format!("{},{}", row % 7, row % 2));
    let (plan, folder) = plan_of(&text, |_| ());
    let plan = plan.unwrap();
    let message =
        read(&plan, folder.path(), "new.jsonl", "{\"years\":3}\n").unwrap_err().to_string();
    assert!(message.ends_with("of the model; null denotes a missing value"), "{message}");
    assert!(read(&plan, folder.path(), "new.jsonl", "{\"age\":3}\n{}\n").is_ok());
}

#[test]
fn a_series_is_continued_from_its_last_known_target() {
    let text = table("day,y", 60, |row| format!("{row},{row}.5"));
    let (plan, folder) = plan_of(&text, |spec| {
        spec.time = Some(ColumnRef::Name("day".to_owned()));
        (spec.window, spec.horizon) = (3, 2);
    });
    let plan = plan.unwrap();
    assert_eq!(plan.warnings, [""; 0]);
    let new = "day,y\n60,1.5\n61,2.5\n62,3.5\n63,4.5\n64,\n65,\n";
    let read = read(&plan, folder.path(), "new.csv", new).unwrap();
    assert_eq!(read.rows.target, Target::Values(vec![0.0; 2]));
    assert!(read.location(1).ends_with("new.csv:5"), "{}", read.location(1));
}

#[test]
fn several_series_without_a_group_get_a_warning() {
    let text = table("day,y", 60, |row| format!("{},{}.5", row / 3, row % 7));
    let (plan, _folder) = plan_of(&text, |spec| {
        spec.time = Some(ColumnRef::Name("day".to_owned()));
        (spec.window, spec.horizon) = (3, 1);
    });
    let warning = plan.unwrap().warnings.remove(0);
    assert!(warning.contains("in 40 of 60 rows") && warning.contains("data.group"), "{warning}");
}

#[test]
fn headerless_file_must_have_the_same_column_count() {
    let text =
        table("5,1,9,0", 90, |row| format!("{},{},{},{}", row % 7, row % 5, row % 9, row % 2));
    let (plan, folder) = plan_of(&text, |spec| spec.target = Some(ColumnRef::Number(-1)));
    let plan = plan.unwrap();
    let read = |text: &str| read(&plan, folder.path(), "new.csv", text);
    assert_eq!(read("1,2,3\n").unwrap().rows, read("1,2,3,0\n").unwrap().rows);
    let message = read("77,1,2,3,0\n").unwrap_err().to_string();
    assert!(message.contains("has 5 columns, not 3 and the target as"), "{message}");
}

#[test]
fn similar_labels_and_duplicate_holdout_files_get_warnings() {
    let text = table("a,y", 90, |row| format!("{},{}", row % 7, ["Oak", "oak", "fir"][row % 3]));
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("same.csv").display().to_string();
    std::fs::write(&path, &text).unwrap();
    let (plan, _folder) = plan_of(&text, |spec| spec.validation = Holdout::File(Source::at(&path)));
    let warnings = plan.unwrap().warnings;
    assert!(warnings[0].starts_with("\"Oak\" and \"oak\" are two classes"), "{warnings:?}");
    assert!(warnings[1].contains("same.csv holds the same rows as the data"), "{warnings:?}");
}

#[test]
fn each_column_has_its_own_order_of_day_and_month() {
    let text = table("here,there,y", 100, |row| {
        let day = 1 + row % 28;
        let month = 1 + row % 11;
        format!("{day:02}/{month:02}/2021,{month:02}/{day:02}/2021,{}", row % 2)
    });
    let (plan, _folder) = plan_of(&text, |_| ());
    let plan = plan.unwrap();
    let holds = |column: usize| plan.columns()[column].holds.clone();
    assert_eq!(holds(0).replace("%d/%m", "%m/%d"), holds(1));
    assert!(holds(1).ends_with("(%m/%d/%Y)"));
}
