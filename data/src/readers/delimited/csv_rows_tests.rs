//! Tests of realistic text tables: what is accepted, and the exact messages for what is rejected.

use crate::error::DataError;
use crate::source::Source;
use crate::testing::{Folder, ReadTable, read};
use flate2::{Compression, write::GzEncoder};
use std::io::Write;

fn table(bytes: &[u8]) -> ReadTable {
    Folder::with(&[("t.csv", bytes)]).read("t.csv").unwrap()
}

fn error_message(text: &str) -> String {
    Folder::with(&[("t.csv", text.as_bytes())]).read_error("t.csv")
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn cells_come_trimmed_with_the_lines_of_their_rows() {
    let read = table(b"a, b ,\r\n\r\n1, x y ,\"2\n3\"\n4,,5");
    assert_eq!(read.names, ["a", "b", "column_2"]);
    assert_eq!(read.rows, [["1", "x y", "2\n3"], ["4", "", "5"]]);
    assert_eq!(read.numbers, [3, 5]);
}

#[test]
fn compression_line_endings_empty_rows_and_bom_change_nothing() {
    let text = "a,b\n1,2\n3,4\n";
    let plain = table(text.as_bytes()).rows;
    assert_eq!(table("\u{feff}a,b\r\n\r\n1,2\r\n,,,\n\"3\",4,,".as_bytes()).rows, plain);
    assert_eq!(table(&gzip(text)).rows, plain);
    assert_eq!(table(&zstd::encode_all(text.as_bytes(), 3).unwrap()).rows, plain);
}

#[test]
fn all_rows_of_another_length_are_counted() {
    let message = error_message("a,b\n1,2\n1\n1,2,3\n,\n5,6\n1,2,3\n9\n");
    let expected = "t.csv: expected 2 cells in each row, as in the first, but line 3 has 1, \
                    line 4 has 3, line 7 has 3 and 1 more; if rows leave out their last cells \
                    when those are empty, set data.pad_rows = true";
    assert_eq!(message, expected);
    assert!(
        error_message("a,b\n1,2,3\n")
            .ends_with("a value that contains the delimiter must be quoted")
    );
}

#[test]
fn a_title_before_the_table_is_skipped() {
    let read = Folder::with(&[("t.csv", b"Sales of 2021\n\na,b\n1,2\n")]).read("t.csv").unwrap();
    assert_eq!((read.names, read.numbers), (vec!["a".to_owned(), "b".to_owned()], vec![4]));
}

#[test]
fn files_without_rows_are_rejected() {
    assert_eq!(error_message(""), "t.csv: is empty, expected rows");
    assert_eq!(error_message("\n\n"), "t.csv: is empty, expected rows");
    assert_eq!(error_message("a,b\n"), "t.csv: has columns but no rows, expected at least one row");
}

#[test]
fn duplicate_names_are_made_unique_unless_they_look_like_data() {
    let folder = Folder::with(&[("t.csv", b"a,b, a,a_2\n1,2,3,x\n")]);
    assert_eq!(folder.read("t.csv").unwrap().names, ["a", "b", "a_3", "a_2"]);
    let source = Source { header: Some(true), ..folder.source("t.csv") };
    folder.write("t.csv", b"5,1,5,x\n1,2,3,x\n");
    assert!(folder.source_error(&source).ends_with("a data row, set header = false"));
}

#[test]
fn comments_before_the_table_are_skipped() {
    let folder = Folder::with(&[("t.csv", b"sep=;\n# of 2024\na;b\n1;x\n2;#\n")]);
    let read = folder.read("t.csv").unwrap();
    assert_eq!((read.names, read.numbers), (vec!["a".to_owned(), "b".to_owned()], vec![4, 5]));
}

#[test]
fn invalid_encoding_is_reported_with_its_line() {
    let folder = Folder::with(&[("t.csv", b"a,b\n\xc3\xa9,2\n\xff\xfe,3\n")]);
    assert!(folder.read_error("t.csv").starts_with("t.csv:3: not UTF-8, expected"));
}

#[test]
fn unclosed_quote_is_reported_with_its_line() {
    for (text, line) in [
        ("a,b\n1,\"x\n2,y\n3,z\n", 2),
        ("a,\"b\n1,2\n", 1),
        ("a,b\n1,\"two\nlines\"\n\"2,x\n", 4),
        ("a,b\n1,2\n3,\"x", 3),
    ] {
        let message = error_message(text);
        assert!(
            message.starts_with(&format!("t.csv:{line}: a quote (\") opens")),
            "{text:?}: {message}"
        );
    }
}

#[test]
fn corrupt_gzip_is_not_reported_as_an_io_error() {
    let whole = gzip(&format!("a,b\n{}", "1,2\n".repeat(1000)));
    let mut flipped = whole.clone();
    let middle = flipped.len() / 2;
    flipped[middle] ^= 0xff;
    for bytes in [&whole[..whole.len() / 2], &flipped] {
        let message = Folder::with(&[("t.csv.gz", bytes)]).read_error("t.csv.gz");
        assert!(message.starts_with("t.csv.gz: corrupt gzip ("), "{message}");
    }
}

#[test]
fn paths_without_data_files_are_rejected() {
    let folder = Folder::with(&[("empty/.hidden.csv", b"")]);
    let error_of = |path: &str| folder.read(path).unwrap_err();
    assert!(matches!(error_of("none.csv"), DataError::Missing { .. }));
    assert!(matches!(error_of("empty"), DataError::NoFiles { .. }));
    assert!(matches!(error_of("*.csv"), DataError::NoFiles { .. }));
}

#[cfg(unix)]
#[test]
fn pipe_is_rejected_without_blocking() {
    let folder = Folder::with(&[]);
    let pipe = folder.path("pipe.csv");
    assert!(std::process::Command::new("mkfifo").arg(pipe).status().unwrap().success());
    let error = folder.read("pipe.csv").unwrap_err();
    assert!(matches!(error, DataError::NotAFile { kind: "a pipe or a device", .. }));
}

#[test]
fn unusable_delimiter_is_rejected() {
    let folder = Folder::with(&[("t.csv", b"a,b\n1,2\n")]);
    for delimiter in ['"', '\n', 'é'] {
        let mut source = folder.source("t.csv");
        source.delimiter = Some(delimiter);
        let message = read(&source).unwrap_err().to_string();
        assert!(message.starts_with(&format!("delimiter = {delimiter:?}: expected")), "{message}");
    }
}

#[test]
fn several_files_are_one_table_with_the_columns_of_the_first() {
    let folder = Folder::with(&[
        ("d/2.csv", b"b,a\n4,3\n"),
        ("d/1.csv", b"a,b\n1,2\n"),
        ("d/3.csv", b"a,b\n"),
        ("d/notes.md", b"x"),
    ]);
    for path in ["d", "d/*.csv", "d/[123].csv"] {
        assert_eq!(folder.read(path).unwrap().rows, [["1", "2"], ["3", "4"]], "{path}");
    }
    folder.write("d/4.csv", b"a,c\n1,2\n");
    let expected = "has no column \"b\", unlike d/1.csv, expected files with the same columns";
    assert_eq!(folder.read_error("d"), format!("d/4.csv: {expected}"));
    folder.write("d/4.csv", b"a,b,c\n1,2,3\n");
    let expected = "has a column \"c\", unlike d/1.csv, expected files with the same columns";
    assert_eq!(folder.read_error("d"), format!("d/4.csv: {expected}"));
}
