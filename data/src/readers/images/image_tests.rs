//! Tests of image inputs: a folder per class, a flat folder, or paths in a table.

use crate::testing::{Folder, png, read, read_corrupted};

const GREY: &str = "[7, 7, 7, 7, 7, 7]";
const COLOUR: &str = "[10, 20, 30, 10, 20, 30]";

/// Two classes, grey, of different sizes.
fn photos() -> Folder {
    Folder::with(&[
        ("photos/cat/1.png", &png(2, 1, &[7])),
        ("photos/cat/old/2.png", &png(4, 2, &[9])),
        ("photos/dog/1.PNG", &png(2, 1, &[10, 20, 30, 255])),
        ("photos/dog/2.webp", b"x"),
        ("photos/notes.md", b"x"),
        ("photos/.hidden/1.png", b"x"),
    ])
}

#[test]
fn the_folder_of_an_image_is_its_label() {
    let folder = photos();
    let read = folder.read("photos").unwrap();
    assert_eq!(read.names, ["image", "label"]);
    // One image in colour does not make all so: 18 = 0.299 * 10 + 0.587 * 20 + 0.114 * 30.
    assert_eq!(read.rows, [["[7, 7]", "cat"], ["[9, 9]", "cat"], ["[18, 18]", "dog"]]);
    let files = folder.source("photos").find(None).unwrap();
    assert_eq!((files.natural_target(), files.count()), (Some("label"), 3));
    assert!(files.left_out()[0].starts_with("2 files (neither PNG nor JPEG): "));
    assert_eq!(files.to_string(), "images, 1 × 2 × 1 pixels, 3 files");
}

#[test]
fn images_are_resized_to_the_configured_size() {
    let folder = photos();
    let mut source = folder.source("photos");
    source.size = Some([2, 3]);
    assert_eq!(read(&source).unwrap().rows[0][0], "[7, 7, 7, 7, 7, 7]");
}

#[test]
fn large_images_are_downscaled_by_default() {
    let folder = Folder::with(&[("p/a.png", &png(1024, 512, &[1, 2, 3]))]);
    let files = folder.source("p").find(None).unwrap();
    let size = files.image_size().unwrap();
    assert_eq!((size.height, size.width, size.channels), (128, 256, 3));
}

#[test]
fn images_in_a_flat_folder_have_no_label() {
    let folder = photos();
    for path in ["photos/cat/1.png", "photos/cat/*.png"] {
        let read = folder.read(path).unwrap();
        assert_eq!(
            (read.names, read.rows),
            (vec!["image".to_owned()], vec![vec!["[7, 7]".into()]])
        );
    }
    assert_eq!(folder.read("photos/*/*.[pP][nN][gG]").unwrap().names, ["image", "label"]);
}

#[test]
fn the_training_folder_is_the_data_where_there_is_a_test_folder() {
    let image = png(1, 1, &[5]);
    let all = ["p/train/cat/1.png", "p/train/dog/1.png", "p/test/cat/1.png"];
    let folder = Folder::with(&all.map(|name| (name, &image[..])));
    assert_eq!(folder.read("p").unwrap().rows, [["[5]", "cat"], ["[5]", "dog"]]);
    let files = folder.source("p").find(None).unwrap();
    assert_eq!(files.name(), folder.path("p/train").display().to_string());
    assert_eq!(folder.read("p/test").unwrap().rows, [["[5]", "cat"]]);
}

#[test]
fn paths_in_a_table_become_images() {
    let folder = photos();
    let table = "age,file,label\n1,cat/1.png,a\n2,dog/1.PNG,b\n";
    folder.write("photos/labels.csv", table.as_bytes());
    for path in ["photos/labels.csv", "photos"] {
        let read = folder.read(path).unwrap();
        assert_eq!(read.names, ["age", "file", "label"]);
        assert_eq!(read.rows, [["1", GREY, "a"], ["2", COLOUR, "b"]], "{path}");
    }
    let files = folder.source("photos").find(None).unwrap();
    assert_eq!(files.natural_target(), Some("label"));
    folder.write("photos/labels.csv", format!("{table}3,cat/9.png,b\n4,,b\n").as_bytes());
    let message = folder.read_error("photos");
    let start =
        "photos/labels.csv: cannot decode \"cat/9.png\" in line 4 (no such file), \"\" in line 5";
    assert!(message.starts_with(start), "{message}");
}

#[test]
fn image_column_is_detected_despite_missing_files_and_other_path_styles() {
    let folder = photos();
    let read = |table: &str| {
        folder.write("photos/labels.csv", table.as_bytes());
        folder.read("photos/labels.csv").map(|read| read.rows)
    };
    let rows = [[GREY, "a"], [COLOUR, "b"]];
    assert_eq!(read("file,label\ncat\\1.png,a\ndog\\1.PNG,b\n").unwrap(), rows);
    folder.write("photos/cat/only.png", &png(1, 2, &[7]));
    folder.write("photos/dog/alone.png", &png(1, 2, &[10, 20, 30]));
    assert_eq!(read("file,label\nonly.png,a\nalone.png,b\n").unwrap(), rows);
    let message = read("file,label\ngone.png,a\ncat/1.png,b\n").unwrap_err().to_string();
    assert!(message.contains("\"gone.png\" in line 2 (no such file)"), "{message}");
}

#[test]
fn a_table_that_names_no_images_does_not_hide_them() {
    let folder = photos();
    folder.write("photos/classes.txt", b"cat\ndog\n");
    assert_eq!(folder.read("photos").unwrap().names, ["image", "label"]);
}

#[test]
fn all_corrupt_images_are_reported_together() {
    let folder = photos();
    folder.write("photos/cat/0.png", b"");
    folder.write("photos/dog/2.jpg", b"GIF89a");
    folder.write("photos/dog/3.jpg", &png(2, 1, &[7])[..50]);
    let message = folder.read_error("photos");
    let start = "photos: cannot decode cat/0.png (empty), dog/2.jpg (neither PNG nor JPEG), dog/3";
    assert!(message.starts_with(start), "{message}");
    let message = folder.read_error("photos/dog/2.jpg");
    let expected = "expected intact PNG or JPEG files";
    assert_eq!(
        message,
        format!("photos/dog: cannot decode 2.jpg (neither PNG nor JPEG), {expected}")
    );
}

#[test]
fn corrupt_image_is_an_error_not_a_panic() {
    read_corrupted("t.png", &png(9, 9, &[1, 2, 3]));
    read_corrupted("t.jpg", include_bytes!("../../../tests/grey.jpg"));
    read_corrupted("t.jpg", include_bytes!("../../../tests/colours.jpg"));
}

#[test]
fn jpeg_images_are_read_in_grey_and_in_colours() {
    let grey = include_bytes!("../../../tests/grey.jpg");
    let colours = include_bytes!("../../../tests/colours.jpg");
    let folder = Folder::with(&[("grey.jpg", grey), ("colours.jpg", colours)]);
    // Each image is 8 × 8 pixels of one colour, up to JPEG rounding.
    assert_eq!(folder.read("grey.jpg").unwrap().rows[0][0], format!("{:?}", [100; 64]));
    let text = folder.read("colours.jpg").unwrap().rows[0][0].clone();
    let pixels: Vec<i32> =
        text.trim_matches(['[', ']']).split(", ").map(|value| value.parse().unwrap()).collect();
    assert_eq!(pixels.len(), 8 * 8 * 3);
    let near = |pixel: &[i32]| pixel.iter().zip([200, 100, 50]).all(|(a, b)| (a - b).abs() < 4);
    assert!(pixels.chunks(3).all(near), "{text}");
    // The decoder would pad a truncated file with grey.
    folder.write("colours.jpg", &colours[..colours.len() - 5]);
    assert!(folder.read_error("colours.jpg").contains("it is truncated"));
}
