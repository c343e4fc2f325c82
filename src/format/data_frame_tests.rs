//! Tests of sorting, type inference and export formats.

use super::*;
use ::parquet::file::reader::{FileReader, SerializedFileReader};
use ::parquet::record::RowAccessor;
use std::fs::File;
use std::io::Write;

fn sample_frame() -> DataFrame {
    let list = Value::List(vec![Value::Int(8), Value::Int(4)]);
    let row = |number: i64, loss: Option<f64>, hidden: &Value, flag: bool| {
        vec![Some(number.into()), loss.map(Value::Float), Some(hidden.clone()), Some(flag.into())]
    };
    DataFrame {
        columns: ["trial", "loss", "hidden", "flag"].map(str::to_owned).into(),
        rows: vec![
            row(2, Some(0.5), &list, true),
            row(10, None, &Value::Text("a, \"b\"".to_owned()), false),
            row(1, Some(1e-9), &list, true),
        ],
    }
}

fn parquet_reader(frame: &DataFrame) -> SerializedFileReader<File> {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&frame.to_parquet("trials").unwrap()).unwrap();
    SerializedFileReader::new(file).unwrap()
}

fn trials(frame: &DataFrame) -> Vec<i64> {
    frame.rows.iter().map(|row| row[0].as_ref().and_then(Value::as_i64).unwrap()).collect()
}

#[test]
fn numbers_sort_by_value_and_missing_values_come_last() {
    let mut frame = sample_frame();
    frame.sort(0, false);
    assert_eq!(trials(&frame), [1, 2, 10]);
    frame.sort(1, false);
    assert_eq!(trials(&frame), [1, 2, 10]);
    frame.sort(1, true);
    assert_eq!(trials(&frame), [2, 1, 10]);
}

#[test]
fn column_type_is_the_common_type_of_its_cells() {
    let frame = sample_frame();
    let kinds: Vec<ColumnType> = (0..4).map(|column| frame.column_type(column)).collect();
    assert_eq!(kinds, [ColumnType::Int, ColumnType::Float, ColumnType::Text, ColumnType::Bool]);
    assert_eq!(common_type(ColumnType::Int, ColumnType::Float), ColumnType::Float);
    assert_eq!(common_type(ColumnType::Bool, ColumnType::Float), ColumnType::Text);
    assert_eq!(DataFrame::default().to_json(), "[]\n");
}

#[test]
fn csv_quotes_special_characters() {
    let csv = String::from_utf8(sample_frame().to_csv()).unwrap();
    let expected = "trial,loss,hidden,flag\n2,0.5,\"[8, 4]\",true\n10,,\"a, \"\"b\"\"\",false\n\
                    1,1e-9,\"[8, 4]\",true\n";
    assert_eq!(csv, expected);
}

#[test]
fn json_keeps_types_and_the_order_of_the_columns() {
    let text = sample_frame().to_json();
    let first = "[\n  {\n    \"trial\": 2,\n    \"loss\": 0.5,\n    \"hidden\": [\n      8,\n      4\n    ],\n    \"flag\": true\n  },";
    assert!(text.starts_with(first) && text.ends_with("}\n]\n"), "{text}");
    let json: Json = serde_json::from_str(&text).unwrap();
    assert_eq!(json[0]["hidden"], serde_json::json!([8, 4]));
    assert_eq!(json[1]["loss"], Json::Null);
}

#[test]
fn parquet_round_trips_values_and_nulls() {
    let file = parquet_reader(&sample_frame());
    let rows: Vec<_> = file.get_row_iter(None).unwrap().map(Result::unwrap).collect();
    assert_eq!(rows.len(), 3);
    assert_eq!(rows[0].get_long(0).unwrap(), 2);
    assert_eq!(rows[0].get_double(1).unwrap(), 0.5);
    assert_eq!(rows[0].get_string(2).unwrap(), "[8, 4]");
    assert!(rows[0].get_bool(3).unwrap());
    assert!(rows[1].get_double(1).is_err(), "a missing value is null");
}

#[test]
fn empty_table_is_a_valid_parquet_file() {
    let empty = DataFrame { rows: Vec::new(), ..sample_frame() };
    let file = parquet_reader(&empty);
    assert_eq!(file.metadata().file_metadata().num_rows(), 0);
    assert_eq!(file.metadata().file_metadata().schema().get_fields().len(), 4);
}
