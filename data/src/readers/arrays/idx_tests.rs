//! Tests with miniature MNIST files.

use crate::testing::{Folder, read_corrupted};
use flate2::{Compression, write::GzEncoder};
use std::io::Write;

const TRAIN_IMAGES: &[u8] = &[0, 0, 8, 3, 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 2, 1, 2, 3, 4];
const TRAIN_LABELS: &[u8] = &[0, 0, 8, 1, 0, 0, 0, 2, 7, 8];
const TEST_IMAGES: &[u8] = &[0, 0, 8, 3, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 2, 5, 6];
const TEST_LABELS: &[u8] = &[0, 0, 8, 1, 0, 0, 0, 1, 9];

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn mnist() -> Folder {
    Folder::with(&[
        ("mnist/train-images-idx3-ubyte.gz", &gzip(TRAIN_IMAGES)),
        ("mnist/train-labels-idx1-ubyte", TRAIN_LABELS),
        ("mnist/t10k-images-idx3-ubyte", TEST_IMAGES),
        ("mnist/t10k-images-idx3-ubyte.gz", &gzip(TEST_IMAGES)),
        ("mnist/t10k-labels-idx1-ubyte.gz", &gzip(TEST_LABELS)),
    ])
}

#[test]
fn images_and_labels_are_found_together() {
    let folder = mnist();
    let train = [["[1, 2]", "7"], ["[3, 4]", "8"]];
    for path in ["", "/train-images-idx3-ubyte.gz", "/train-labels-idx1-ubyte"] {
        let read = folder.read(&format!("mnist{path}")).unwrap();
        assert_eq!(read.names, ["image", "label"]);
        assert_eq!(read.rows, train, "{path}");
    }
    assert_eq!(folder.read("mnist/t10k-images-idx3-ubyte.gz").unwrap().rows, [["[5, 6]", "9"]]);
    assert_eq!(folder.source("mnist").find(None).unwrap().natural_target(), Some("label"));
}

#[test]
fn images_without_labels_can_be_read() {
    let folder = Folder::with(&[("new-images-idx3-ubyte", TRAIN_IMAGES)]);
    assert_eq!(folder.read("new-images-idx3-ubyte").unwrap().rows, [["[1, 2]"], ["[3, 4]"]]);
}

#[test]
fn label_count_must_match_image_count() {
    let folder = mnist();
    folder.write("mnist/train-labels-idx1-ubyte", TEST_LABELS);
    let expected = "has 2 rows in image and 1 in label, expected the same number in both";
    let message = folder.read_error("mnist");
    assert_eq!(message, format!("mnist/train-images-idx3-ubyte.gz: {expected}"));
}

#[test]
fn one_of_several_sets_must_be_named() {
    let folder = Folder::with(&[("d/a-ubyte", TRAIN_IMAGES), ("d/b-ubyte", TRAIN_IMAGES)]);
    let expected = "d: a folder with 2 sets of images, expected the path of one of its files";
    assert_eq!(folder.read_error("d"), expected);
}

#[test]
fn corrupt_file_is_an_error_not_a_panic() {
    read_corrupted("images", TRAIN_IMAGES);
    read_corrupted("labels", TRAIN_LABELS);
}

#[test]
fn labels_url_is_derived_from_the_images_url() {
    let labels =
        crate::readers::arrays::idx::labels_url("https://host/images/train-images-idx3-ubyte.gz");
    assert_eq!(labels.unwrap(), "https://host/images/train-labels-idx1-ubyte.gz");
    assert_eq!(crate::readers::arrays::idx::labels_url("https://host/images.csv"), None);
}
