//! Tests of NumPy arrays: compressed and plain, in every byte order and memory order.

use crate::testing::{Folder, read_corrupted, zip};

/// An `.npy` file.
fn npy(kind: &str, fortran: bool, shape: &str, items: &[u8]) -> Vec<u8> {
    let order = if fortran { "True" } else { "False" };
    let header = format!("{{'descr': '{kind}', 'fortran_order': {order}, 'shape': ({shape}), }}\n");
    let mut bytes = b"\x93NUMPY\x01\x00".to_vec();
    bytes.extend((header.len() as u16).to_le_bytes());
    bytes.extend(header.as_bytes());
    bytes.extend(items);
    bytes
}

/// An `.npz` file, compressed like `savez_compressed` or plain.
fn npz(arrays: &[(&str, Vec<u8>)], compressed: bool) -> Vec<u8> {
    let names: Vec<String> = arrays.iter().map(|(name, _)| format!("{name}.npy")).collect();
    let arrays = names.iter().zip(arrays).map(|(name, (_, array))| (&name[..], array.clone()));
    zip(&arrays.collect::<Vec<_>>(), compressed)
}

fn doubles(numbers: &[f64]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn rows(name: &str, bytes: &[u8]) -> Vec<Vec<String>> {
    Folder::with(&[(name, bytes)]).read(name).unwrap().rows
}

#[test]
fn every_type_of_item_becomes_a_cell() {
    for (kind, items, cells) in [
        ("|b1", vec![0, 1], ["0", "1"]),
        ("|i1", vec![1, 255], ["1", "-1"]),
        ("|u1", vec![1, 255], ["1", "255"]),
        ("<i2", vec![1, 0, 255, 255], ["1", "-1"]),
        (">u2", vec![1, 0, 0, 2], ["256", "2"]),
        (">i4", vec![0, 0, 0, 1, 255, 255, 255, 254], ["1", "-2"]),
        ("<u8", vec![1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0], ["1", "2"]),
        ("<f2", vec![0, 0x3c, 0, 0x7e], ["1", "NaN"]),
        (">f4", vec![0x3f, 0x80, 0, 0, 0x40, 0, 0, 0], ["1", "2"]),
        ("<f8", doubles(&[0.5, -2.0]), ["0.5", "-2"]),
        ("|S3", b"ab\0xyz".to_vec(), ["ab", "xyz"]),
        ("<U1", vec![b'a', 0, 0, 0, 0xfc, 0, 0, 0], ["a", "ü"]),
        (
            "<M8[D]",
            [1i64, i64::MIN].iter().flat_map(|ticks| ticks.to_le_bytes()).collect(),
            ["86400", "NaN"],
        ),
        (
            "<M8[ms]",
            [1500i64, -500].iter().flat_map(|ticks| ticks.to_le_bytes()).collect(),
            ["1.5", "-0.5"],
        ),
    ] {
        let read = rows("t.npy", &npy(kind, false, "2,", &items));
        assert_eq!(read, [[cells[0]], [cells[1]]], "{kind}");
    }
}

#[test]
fn rows_are_equal_in_both_memory_orders_plain_and_compressed() {
    let expected = [["1", "2", "3"], ["4", "5", "6"]];
    let by_rows = npy("<f8", false, "2, 3", &doubles(&[1., 2., 3., 4., 5., 6.]));
    let by_columns = npy("<f8", true, "2, 3", &doubles(&[1., 4., 2., 5., 3., 6.]));
    for array in [by_rows, by_columns] {
        assert_eq!(rows("t.npy", &array), expected);
        assert_eq!(rows("t.npy.zst", &zstd::encode_all(&array[..], 1).unwrap()), expected);
        for compressed in [false, true] {
            assert_eq!(rows("t.npz", &npz(&[("x", array.clone())], compressed)), expected);
        }
    }
}

#[test]
fn bytes_of_three_or_four_dimensions_are_images() {
    let bytes: Vec<u8> = (1..=12).collect();
    for (fortran, shape, images) in [
        (false, "2, 2, 3", ["[1, 2, 3, 4, 5, 6]", "[7, 8, 9, 10, 11, 12]"]),
        (true, "2, 2, 3", ["[1, 5, 9, 3, 7, 11]", "[2, 6, 10, 4, 8, 12]"]),
        (false, "2, 1, 2, 3", ["[1, 2, 3, 4, 5, 6]", "[7, 8, 9, 10, 11, 12]"]),
        (false, "2, 3, 1, 2", ["[1, 3, 5, 2, 4, 6]", "[7, 9, 11, 8, 10, 12]"]),
    ] {
        let folder = Folder::with(&[("t.npy", &npy("|u1", fortran, shape, &bytes))]);
        let read = folder.read("t.npy").unwrap();
        assert_eq!(
            (read.names, read.rows),
            (vec!["image".into()], images.map(|image| vec![image.into()]).into())
        );
    }
}

#[test]
fn arrays_of_an_archive_are_the_columns_of_a_table() {
    let arrays = [
        ("x", npy("<f8", false, "2, 2", &doubles(&[1., 2., 3., 4.]))),
        ("y", npy("|u1", false, "2, 1", &[0, 1])),
        ("names", npy("<U1", false, "1,", b"a\0\0\0")),
        ("all", npy("|O", false, "2,", b"")),
    ];
    let folder = Folder::with(&[("t.npz", &npz(&arrays, true))]);
    let read = folder.read("t.npz").unwrap();
    assert_eq!(read.names, ["x_0", "x_1", "y"]);
    assert_eq!(read.rows, [["1", "2", "0"], ["3", "4", "1"]]);
    let files = folder.source("t.npz").find(None).unwrap();
    assert_eq!(files.natural_target(), Some("y"));
    assert_eq!(files.left_out(), ["all (Python objects)", "names (1 rows instead of 2)"]);
}

#[test]
fn the_parts_of_an_archive_are_read_one_at_a_time() {
    let array = |items: &[u8]| npy("|u1", false, &format!("{},", items.len()), items);
    let arrays = [
        ("x_train", array(&[1, 2])),
        ("train_labels", array(&[3, 4])),
        ("x_test", array(&[5])),
        ("test_labels", array(&[6])),
    ];
    let folder = Folder::with(&[("t.npz", &npz(&arrays, false))]);
    let read = folder.read("t.npz").unwrap();
    assert_eq!(
        (read.names, read.rows),
        (
            vec!["x".into(), "labels".into()],
            vec![vec!["1".to_owned(), "3".into()], vec!["2".into(), "4".into()]]
        )
    );
    assert_eq!(folder.read("t.npz#test").unwrap().rows, [["5", "6"]]);
    assert!(folder.read_error("t.npz#val").starts_with("t.npz#val: has only the arrays x_train, "));
    assert_eq!(folder.read_error("u.npz#test"), "u.npz#test: no such file or folder");
}

#[test]
fn several_files_are_one_table_if_one_is_named_as_a_target() {
    let array = |items: &[u8]| npy("|u1", false, "2,", items);
    let folder = Folder::with(&[("d/x.npy", &array(&[1, 2])), ("d/y.npy", &array(&[3, 4]))]);
    let read = folder.read("d").unwrap();
    assert_eq!(
        (read.names, read.rows),
        (
            vec!["x".into(), "y".into()],
            vec![vec!["1".to_owned(), "3".into()], vec!["2".into(), "4".into()]]
        )
    );
    let folder = Folder::with(&[("d/1.npy", &array(&[1, 2])), ("d/2.npy", &array(&[3, 4]))]);
    assert_eq!(folder.read("d").unwrap().rows, [["1"], ["2"], ["3"], ["4"]]);
}

#[test]
fn unsupported_arrays_are_reported() {
    let array = |kind: &str, shape: &str| npy(kind, false, shape, &[0; 64]);
    for (array, expected) in [
        (array("|O", "2,"), "is an array of Python objects, expected an array of numbers"),
        (array("<c16", "2,"), "is an array of complex numbers, expected an array of numbers"),
        (
            array("<f4", "2, 2, 2"),
            "is an array of images that are not uint8; numpy: (255 * x).astype(\"uint8\") \
             converts",
        ),
        (array("<f8", ""), "is an array of a single value, expected an array of numbers"),
        (array("<f8", "9, 1"), "corrupt NumPy (it is truncated), expected an intact file"),
        (array("<f8", "0, 1"), "has columns but no rows"),
    ] {
        let message = Folder::with(&[("t.npy", &array)]).read_error("t.npy");
        assert!(message.starts_with(&format!("t.npy: {expected}")), "{message}");
    }
    let arrays = [("x", npy("|u1", false, "2,", &[1, 2])), ("y", npy("|u1", false, "1,", &[1]))];
    let message = Folder::with(&[("t.npz", &npz(&arrays, false))]).read_error("t.npz");
    assert_eq!(message, "t.npz: has 2 rows in x and 1 in y, expected the same number in both");
}

#[test]
fn corrupt_file_is_an_error_not_a_panic() {
    let array = npy("<f8", true, "2, 3", &doubles(&[1., 4., 2., 5., 3., 6.]));
    read_corrupted("t.npy", &array);
    read_corrupted("t.npy", &npy("|u1", false, "2, 3, 2", &[7; 12]));
    read_corrupted(
        "t.npz",
        &npz(&[("x", array.clone()), ("y", npy("|b1", false, "2,", &[0, 1]))], false),
    );
    read_corrupted("t.npz", &npz(&[("x", array)], true));
}
