//! Tests with files written by the `parquet` crate.

use crate::cell::Notation;
use crate::column_ref::ColumnRef;
use crate::problem::{Problem, Task};
use crate::rows::StorageType;
use crate::testing::{Folder, png};
use crate::transform::{Column, ColumnEncoding, Transform, VERSION};
use parquet::basic::{Compression, GzipLevel, ZstdLevel};
use parquet::data_type::*;
use parquet::file::{properties::WriterProperties, writer::SerializedFileWriter};
use parquet::schema::parser::parse_message_type;
use std::sync::Arc;

/// A table of all flat types and a list, with a missing value in the second of three rows.
const SCHEMA: &str = "message table {
    required boolean flag;
    optional int32 whole;
    optional int64 unsigned (INTEGER(64, false));
    optional int32 day (DATE);
    optional int64 moment (TIMESTAMP(MICROS, true));
    optional int32 price (DECIMAL(9, 2));
    optional fixed_len_byte_array(3) fixed (DECIMAL(5, 1));
    optional double number;
    optional group person { optional binary name (STRING); }
    repeated int32 tags;
    required int64 __index_level_0__;
}";

const LEVELS: Option<&[i16]> = Some(&[1, 0, 1]);

/// The file, with `groups` times the same three rows.
fn file(groups: usize, compression: Compression) -> Vec<u8> {
    let schema = Arc::new(parse_message_type(SCHEMA).unwrap());
    let properties = Arc::new(WriterProperties::builder().set_compression(compression).build());
    let mut bytes = Vec::new();
    let mut writer = SerializedFileWriter::new(&mut bytes, schema, properties).unwrap();
    for _ in 0..groups {
        let mut group = writer.next_row_group().unwrap();
        macro_rules! column {
            ($type:ty, $values:expr, $levels:expr, $repeats:expr) => {
                let mut column = group.next_column().unwrap().unwrap();
                column.typed::<$type>().write_batch(&$values, $levels, $repeats).unwrap();
                column.close().unwrap();
            };
        }
        column!(BoolType, [true, false, true], None, None);
        column!(Int32Type, [-1, 3], LEVELS, None);
        column!(Int64Type, [-1, 3], LEVELS, None);
        column!(Int32Type, [1, -1], LEVELS, None);
        column!(Int64Type, [1_500_000, 0], LEVELS, None);
        column!(Int32Type, [1234, -5], LEVELS, None);
        let fixed = |bytes: [u8; 3]| FixedLenByteArray::from(bytes.to_vec());
        column!(FixedLenByteArrayType, [fixed([0, 1, 0]), fixed([255; 3])], LEVELS, None);
        column!(DoubleType, [0.5, 2.0], LEVELS, None);
        column!(ByteArrayType, ["ann".into(), "bö".into()], Some(&[2, 0, 2]), None);
        column!(Int32Type, [7, 8], Some(&[1, 1, 0, 0]), Some(&[0, 1, 0, 0]));
        column!(Int64Type, [0, 1, 2], None, None);
        group.close().unwrap();
    }
    writer.close().unwrap();
    bytes
}

#[test]
fn kept_columns_are_as_in_the_file() {
    let folder = Folder::with(&[("t.parquet", &file(1, Compression::SNAPPY))]);
    let transform = Transform {
        tone: None,
        target_spelling: Default::default(),
        step: None,
        version: VERSION,
        notation: Notation::default(),
        columns: vec![Column {
            spelling: Default::default(),
            name: "number".to_owned(),
            place: 7,
            range: None,
            becomes: ColumnEncoding::Unused { why: String::new() },
        }],
        steps: 1,
        horizon: 0,
        time: None,
        group: None,
    };
    let problem = Problem::new(Vec::new(), Task::Regression);
    let keep = ["unsigned", "day", "moment", "price"].map(ColumnRef::from);
    let read = folder
        .source("t.parquet")
        .read_unlabelled(&Default::default(), &transform, &problem, &keep)
        .unwrap();
    let first: Vec<&str> = read.kept.iter().map(|(_, cells)| &*cells[0]).collect();
    let moment = "1970-01-01T00:00:01.500";
    assert_eq!(first, ["18446744073709551615", "1970-01-02", moment, "12.34"]);
    assert!(read.kept.iter().all(|(_, cells)| cells[1].is_empty()));
}

#[test]
fn every_flat_type_is_read_and_lists_are_left_out() {
    let folder = Folder::with(&[("t.parquet", &file(2, Compression::SNAPPY))]);
    let read = folder.read("t.parquet").unwrap();
    let names =
        ["flag", "whole", "unsigned", "day", "moment", "price", "fixed", "number", "person.name"];
    assert_eq!(read.names, names);
    // Integers that a float cannot represent are returned as text.
    let unsigned = u64::MAX.to_string();
    let rows = [
        ["1", "-1", &unsigned, "86400", "1.5", "12.34", "25.6", "0.5", "ann"],
        ["0", "NaN", "", "NaN", "NaN", "NaN", "NaN", "NaN", ""],
        ["1", "3", "3", "-86400", "0", "-0.05", "-0.1", "2", "bö"],
    ];
    assert_eq!(read.rows, [rows, rows].concat());
    assert_eq!(read.numbers, [1, 2, 3, 4, 5, 6]);
    let files = folder.source("t.parquet").find(None).unwrap();
    let excluded = ["tags (lists of different lengths)", "__index_level_0__ (the pandas index)"];
    assert_eq!(files.left_out(), excluded);
    let forms: Vec<StorageType> =
        files.open(false).unwrap().headers().iter().map(|head| head.storage_type).collect();
    assert_eq!(
        (forms[0], forms[3], forms[5], forms[8]),
        (StorageType::Flag, StorageType::Day, StorageType::Number, StorageType::Text)
    );
}

#[test]
fn corrupt_file_is_an_error_not_a_panic() {
    crate::testing::read_corrupted("t.parquet", &file(1, Compression::UNCOMPRESSED));
}

#[test]
fn file_without_rows_is_reported() {
    let folder = Folder::with(&[("t.parquet", &file(0, Compression::UNCOMPRESSED))]);
    let expected = "t.parquet: has columns but no rows, expected at least one row";
    assert_eq!(folder.read_error("t.parquet"), expected);
}

#[test]
fn every_compression_gives_the_same_rows() {
    let plain = Folder::with(&[("t.parquet", &file(1, Compression::UNCOMPRESSED))]);
    let plain = plain.read("t.parquet").unwrap();
    let compressions =
        [Compression::ZSTD(ZstdLevel::default()), Compression::GZIP(GzipLevel::default())];
    for compression in compressions {
        let folder = Folder::with(&[("t.parquet", &file(1, compression))]);
        assert_eq!(folder.read("t.parquet").unwrap(), plain, "{compression:?}");
    }
    let all = zstd::encode_all(&file(1, Compression::SNAPPY)[..], 1).unwrap();
    assert_eq!(Folder::with(&[("t.parquet.zst", &all)]).read("t.parquet.zst").unwrap(), plain);
}

/// Written by pyarrow 26 with `compression="lz4"`: one row of one column.
#[test]
fn lz4_is_read() {
    let folder = Folder::with(&[("t.parquet", include_bytes!("../../../tests/lz4.parquet"))]);
    assert_eq!(folder.read("t.parquet").unwrap().rows, [["1"]]);
}

#[test]
fn images_in_cells_are_read_as_hugging_face_stores_them() {
    let schema = "message table {
        optional group image { optional binary bytes; optional binary path (STRING); }
        required int64 label;
    }";
    let schema = Arc::new(parse_message_type(schema).unwrap());
    let mut bytes = Vec::new();
    let mut writer = SerializedFileWriter::new(&mut bytes, schema, Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    let images: [ByteArray; 2] = [png(2, 1, &[7]).into(), png(1, 1, &[8]).into()];
    let mut column = group.next_column().unwrap().unwrap();
    column.typed::<ByteArrayType>().write_batch(&images, Some(&[2, 2]), None).unwrap();
    column.close().unwrap();
    let mut column = group.next_column().unwrap().unwrap();
    column.typed::<ByteArrayType>().write_batch(&[], Some(&[1, 1]), None).unwrap();
    column.close().unwrap();
    let mut column = group.next_column().unwrap().unwrap();
    column.typed::<Int64Type>().write_batch(&[3, 4], None, None).unwrap();
    column.close().unwrap();
    group.close().unwrap();
    writer.close().unwrap();
    let folder = Folder::with(&[("t.parquet", &bytes)]);
    let read = folder.read("t.parquet").unwrap();
    assert_eq!(read.names, ["image", "label"]);
    assert_eq!(read.rows, [["[7, 7]", "3"], ["[8, 8]", "4"]]);
    let files = folder.source("t.parquet").find(None).unwrap();
    assert_eq!(files.natural_target(), Some("label"));
    assert_eq!(files.left_out(), ["image.path (an image's file name)"]);
}
