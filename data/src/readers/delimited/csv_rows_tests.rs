//! Tests of realistic text tables: what is accepted, and the exact messages for what is rejected.

use crate::error::DataError;
use crate::source::Source;
use crate::testing::{Folder, Read, read};
use flate2::{Compression, write::GzEncoder};
use std::io::Write;

fn table(bytes: &[u8]) -> Read {
    Folder::with(&[("t.csv", bytes)]).read("t.csv").unwrap()
}

fn mistake(text: &str) -> String {
    Folder::with(&[("t.csv", text.as_bytes())]).mistake("t.csv")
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
fn packing_line_ends_empty_rows_and_a_byte_order_mark_change_nothing() {
    let text = "a,b\n1,2\n3,4\n";
    let plain = table(text.as_bytes()).rows;
    assert_eq!(table("\u{feff}a,b\r\n\r\n1,2\r\n,,,\n\"3\",4,,".as_bytes()).rows, plain);
    assert_eq!(table(&gzip(text)).rows, plain);
    assert_eq!(table(&zstd::encode_all(text.as_bytes(), 3).unwrap()).rows, plain);
}

#[test]
fn all_rows_of_another_length_are_counted() {
    let told = mistake("a,b\n1,2\n1\n1,2,3\n,\n5,6\n1,2,3\n9\n");
    let expected = "t.csv: expected 2 cells in each row, as in the first, but line 3 has 1, \
                    line 4 has 3, line 7 has 3 and 1 more";
    assert_eq!(told, expected);
    assert!(
        mistake("a,b\n1,2,3\n").ends_with("a value that contains the delimiter must be quoted")
    );
}

#[test]
fn a_title_before_the_table_is_skipped() {
    let read = Folder::with(&[("t.csv", b"Sales of 2021\n\na,b\n1,2\n")]).read("t.csv").unwrap();
    assert_eq!((read.names, read.numbers), (vec!["a".to_owned(), "b".to_owned()], vec![4]));
}

#[test]
fn files_without_rows_are_refused() {
    assert_eq!(mistake(""), "t.csv: is empty, expected rows");
    assert_eq!(mistake("\n\n"), "t.csv: is empty, expected rows");
    assert_eq!(mistake("a,b\n"), "t.csv: has columns but no rows, expected at least one row");
}

#[test]
fn two_columns_of_one_name_are_told_apart_unless_they_are_cells() {
    let folder = Folder::with(&[("t.csv", b"a,b, a,a_2\n1,2,3,x\n")]);
    assert_eq!(folder.read("t.csv").unwrap().names, ["a", "b", "a_3", "a_2"]);
    let source = Source { header: Some(true), ..folder.source("t.csv") };
    folder.write("t.csv", b"5,1,5,x\n1,2,3,x\n");
    assert!(folder.mistake_of(&source).ends_with("a data row, set header = false"));
}

#[test]
fn remarks_before_the_table_are_no_rows() {
    let folder = Folder::with(&[("t.csv", b"sep=;\n# of 2024\na;b\n1;x\n2;#\n")]);
    let read = folder.read("t.csv").unwrap();
    assert_eq!((read.names, read.numbers), (vec!["a".to_owned(), "b".to_owned()], vec![4, 5]));
}

#[test]
fn bytes_that_are_not_text_are_found_on_their_line() {
    let folder = Folder::with(&[("t.csv", b"a,b\n\xc3\xa9,2\n\xff\xfe,3\n")]);
    assert!(folder.mistake("t.csv").starts_with("t.csv:3: not UTF-8, expected"));
}

#[test]
fn a_quote_left_open_is_named_by_its_line() {
    for (text, line) in [
        ("a,b\n1,\"x\n2,y\n3,z\n", 2),
        ("a,\"b\n1,2\n", 1),
        ("a,b\n1,\"two\nlines\"\n\"2,x\n", 4),
        ("a,b\n1,2\n3,\"x", 3),
    ] {
        let told = mistake(text);
        assert!(told.starts_with(&format!("t.csv:{line}: a quote (\") opens")), "{text:?}: {told}");
    }
}

#[test]
fn damaged_files_are_told_from_a_damaged_disk() {
    let whole = gzip(&format!("a,b\n{}", "1,2\n".repeat(1000)));
    let mut flipped = whole.clone();
    let middle = flipped.len() / 2;
    flipped[middle] ^= 0xff;
    for bytes in [&whole[..whole.len() / 2], &flipped] {
        let told = Folder::with(&[("t.csv.gz", bytes)]).mistake("t.csv.gz");
        assert!(told.starts_with("t.csv.gz: corrupt gzip ("), "{told}");
    }
}

#[test]
fn what_is_no_file_is_refused() {
    let folder = Folder::with(&[("empty/.hidden.csv", b"")]);
    let refused = |path: &str| folder.read(path).unwrap_err();
    assert!(matches!(refused("none.csv"), DataError::Missing { .. }));
    assert!(matches!(refused("empty"), DataError::NoFiles { .. }));
    assert!(matches!(refused("*.csv"), DataError::NoFiles { .. }));
}

#[cfg(unix)]
#[test]
fn a_pipe_is_refused_rather_than_waited_for() {
    let folder = Folder::with(&[]);
    let pipe = folder.path("pipe.csv");
    assert!(std::process::Command::new("mkfifo").arg(pipe).status().unwrap().success());
    let refused = folder.read("pipe.csv").unwrap_err();
    assert!(matches!(refused, DataError::NotAFile { kind: "a pipe or a device", .. }));
}

#[test]
fn an_unusable_delimiter_is_refused() {
    let folder = Folder::with(&[("t.csv", b"a,b\n1,2\n")]);
    for delimiter in ['"', '\n', 'é'] {
        let mut source = folder.source("t.csv");
        source.delimiter = Some(delimiter);
        let told = read(&source).unwrap_err().to_string();
        assert!(told.starts_with(&format!("delimiter = {delimiter:?}: expected")), "{told}");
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
    assert_eq!(folder.mistake("d"), format!("d/4.csv: {expected}"));
    folder.write("d/4.csv", b"a,b,c\n1,2,3\n");
    let expected = "has a column \"c\", unlike d/1.csv, expected files with the same columns";
    assert_eq!(folder.mistake("d"), format!("d/4.csv: {expected}"));
}
