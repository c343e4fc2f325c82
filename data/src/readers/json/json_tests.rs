//! JSON files whose objects are rows, as programs write them.

use crate::testing::{Folder, ReadTable, read_corrupted};

fn table(text: &str) -> ReadTable {
    Folder::with(&[("t.jsonl", text.as_bytes())]).read("t.jsonl").unwrap()
}

fn error_message(text: &str) -> String {
    Folder::with(&[("t.jsonl", text.as_bytes())]).read_error("t.jsonl")
}

#[test]
fn the_keys_of_all_lines_are_columns() {
    let read = table(concat!(
        "{\"name\": \"ann {\\\"x\\\"}\", \"age\": 31, \"old\": false}\n\n",
        "{\"age\": null, \"name\": \"b\\u00f6\", \"weight\": -1.5e3}\r\n",
        "{\"weight\": 12345678901234567890}",
    ));
    assert_eq!(read.names, ["name", "age", "old", "weight"]);
    assert_eq!(read.numbers, [1, 3, 4]);
    let rows = [
        ["ann {\"x\"}", "31", "false", ""],
        ["bö", "", "", "-1500"],
        ["", "", "", "12345678901234567890"],
    ];
    assert_eq!(read.rows, rows);
}

#[test]
fn one_list_of_objects_is_the_same_table() {
    let rows = [["1", "x"], ["2", "y"]];
    for text in [
        "{\"a\":1,\"b\":\"x\"}\n{\"a\":2,\"b\":\"y\"}\n",
        "[{\"a\":1,\"b\":\"x\"},{\"a\":2,\"b\":\"y\"}]",
        "\u{feff}[\n  {\n    \"a\": 1,\n    \"b\": \"x\"\n  },\n  {\"a\": 2, \"b\": \"y\"}\n]\n",
    ] {
        assert_eq!(table(text).rows, rows, "{text}");
    }
}

#[test]
fn numeric_lists_of_one_length_are_columns() {
    let text = r#"{"v":[1,2.5],"a":"x,y","r":[1]} {"v":[null,4],"r":[1,2]} {"v":null,"a":"z"}"#;
    let read = table(&text.replace("} {", "}\n{"));
    assert_eq!(read.names, ["v[0]", "v[1]", "a"]);
    assert_eq!(read.rows, [["1", "2.5", "x,y"], ["", "4", ""], ["", "", "z"]]);
}

#[test]
fn lists_and_objects_are_left_out_by_name() {
    let text = "{\"a\":1,\"tags\":null,\"who\":{\"b\":2}}\n{\"a\":2,\"tags\":[1,{}]}\n";
    let folder = Folder::with(&[("t.jsonl", text.as_bytes())]);
    assert_eq!(folder.read("t.jsonl").unwrap().names, ["a"]);
    let files = folder.source("t.jsonl").find(None).unwrap();
    assert_eq!(files.left_out(), ["tags (a list)", "who (an object)"]);
}

#[test]
fn python_nan_and_infinity_are_read() {
    let read = table("{\"a\": NaN, \"b\": \"NaN \\\" NaN\"}\n{\"a\": -Infinity}\n");
    assert_eq!(read.rows, [["", "NaN \" NaN"], ["-inf", ""]]);
}

#[test]
fn all_lines_that_are_no_objects_are_counted() {
    let message = error_message("{\"a\":1}\n{\"a\":1\n{\"a\":\"x\n5\n{\"a\" 1}\n{\"a\":2}\n");
    assert_eq!(
        message,
        "t.jsonl: no JSON object in line 2 (EOF while parsing an object, column 6), \
         line 3 (EOF while parsing a string, column 7), line 4 (not an object) and 1 more, \
         expected one for each row, such as {\"age\": 31}"
    );
}

#[test]
fn column_oriented_json_is_rejected() {
    let message = error_message("{\"a\": {\"0\": 1, \"1\": 2}, \"b\": {\"0\": 1, \"1\": 2}}");
    assert!(
        message.starts_with("t.jsonl: has objects without scalar values, expected"),
        "{message}"
    );
}

#[test]
fn several_files_have_the_keys_of_all() {
    let folder = Folder::with(&[("d/1.jsonl", b"{\"a\":1}"), ("d/2.jsonl", b"{\"b\":2}")]);
    assert_eq!(folder.read("d").unwrap().rows, [["1", ""], ["", "2"]]);
}

#[test]
fn corrupt_file_is_an_error_not_a_panic() {
    read_corrupted("t.jsonl", b"{\"a\":1,\"b\":\"x\\\"\"}\n{\"a\":2.5,\"b\":null,\"c\":[{}]}\n");
    read_corrupted("t.json", b"[{\"a\":1},{\"a\":NaN}]");
}
