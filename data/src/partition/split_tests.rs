//! Tests of the split: every row is assigned once, and the holdout sets are what the study asks
//! for.

use super::*;
use crate::cell::Notation;
use crate::source::Source;
use proptest::prelude::*;
use std::collections::BTreeMap;

fn metadata_with_labels(labels: &[&str]) -> RowMetadata {
    let mut metadata = RowMetadata { rows: labels.len(), ..RowMetadata::default() };
    let parser = crate::cell::Parser::new(&Notation::default());
    for label in labels.iter() {
        metadata.labels.push(parser.parse(label).0, label, &parser);
    }
    metadata
}

fn split(metadata: &RowMetadata, change: impl Fn(&mut DataSpec)) -> Result<Split, DataError> {
    let mut spec =
        DataSpec { partitions: Some(2), seed: [7; 32], ..DataSpec::of(Source::default()) };
    spec.validation = Holdout::Share(0.25);
    change(&mut spec);
    let (_, classes) = metadata.labels.clone().take_classes();
    Split::new(&spec, metadata, Some(&classes).filter(|classes| !classes.is_empty()).map(|c| &**c))
}

/// The rows assigned to `part`.
fn rows_of(split: &Split, part: u32) -> Vec<usize> {
    (0..split.parts.len()).filter(|row| split.parts[*row] == part).collect()
}

#[test]
fn the_default_number_of_partitions_follows_rows_and_bytes() {
    // Training rows, bytes of a row, partitions.
    for (rows, row_bytes, expected) in
        [(330, 100, 1), (6_000, 100, 3), (60_000, 100, 8), (30, 200_000, 5), (3_000, 1 << 19, 12)]
    {
        let metadata = RowMetadata { row_bytes, ..metadata_with_labels(&vec!["a"; rows / 3 * 4]) };
        let split = split(&metadata, |spec| spec.partitions = None).unwrap();
        assert_eq!(split.sizes.len(), expected, "{rows} rows");
    }
}

proptest! {
    #[test]
    fn every_row_is_assigned_once_and_partitions_are_even(
        labels in prop::collection::vec(prop::sample::select(vec!["a", "b", "c"]), 12..80),
        share in 0.05f64..0.6,
        partitions in 1u32..4,
        seed in any::<[u8; 32]>(),
    ) {
        let split = split(&metadata_with_labels(&labels), |spec| {
            spec.validation = Holdout::Share(share);
            (spec.partitions, spec.seed) = (Some(partitions), seed);
        });
        let split = split.unwrap();
        for (part, size) in split.sizes.iter().enumerate() {
            prop_assert_eq!(rows_of(&split, part as u32).len(), *size);
        }
        prop_assert!(split.sizes.iter().max().unwrap() - split.sizes.iter().min().unwrap() <= 1);
        prop_assert_eq!(split.sizes.iter().sum::<usize>() + split.validation, labels.len());
    }
}

#[test]
fn validation_holdout_is_stratified() {
    let labels: Vec<&str> = [vec!["a"; 80], vec!["b"; 20], vec!["rare"; 2], vec!["once"]].concat();
    let split = split(&metadata_with_labels(&labels), |_| ()).unwrap();
    let mut counts = BTreeMap::new();
    for row in rows_of(&split, VALIDATION) {
        *counts.entry(labels[row]).or_insert(0) += 1;
    }
    let expected = BTreeMap::from([("a", 20), ("b", 5), ("rare", 1)]);
    assert_eq!(counts, expected, "a class of one row is only trained on");
}

#[test]
fn latest_rows_are_held_out_and_partitions_are_contiguous_in_time() {
    let mut metadata = metadata_with_labels(&[]);
    (metadata.rows, metadata.times) = (40, (0..40).map(|row| f64::from(39 - row)).collect());
    let split = split(&metadata, |spec| {
        spec.time = Some(crate::ColumnRef::Number(0));
        (spec.validation, spec.test) = (Holdout::Share(0.1), Holdout::Share(0.1));
    });
    let split = split.unwrap();
    assert_eq!(rows_of(&split, TEST), [0, 1, 2, 3]);
    assert_eq!(rows_of(&split, VALIDATION), [4, 5, 6, 7]);
    let first = rows_of(&split, 0);
    assert!(first.windows(2).all(|pair| pair[1] == pair[0] + 1), "{first:?}");
}

#[test]
fn groups_are_never_split() {
    let mut metadata = metadata_with_labels(&["a", "b"].repeat(50));
    metadata.groups = (0..100).map(|row| row / 7).collect();
    let split = split(&metadata, |spec| spec.group = Some(crate::ColumnRef::Number(0))).unwrap();
    let holdout = rows_of(&split, VALIDATION);
    assert!((7..=25).contains(&holdout.len()), "{}", holdout.len());
    let groups = |part: &[usize]| part.iter().map(|row| row / 7).collect::<Vec<_>>();
    let training = [rows_of(&split, 0), rows_of(&split, 1)].concat();
    assert!(groups(&holdout).iter().all(|group| !groups(&training).contains(group)));
}

#[test]
fn split_column_assigns_the_subsets() {
    let mut metadata = metadata_with_labels(&["a", "b", "a", "b"]);
    let subsets = [Subset::Test, Subset::Training, Subset::Validation, Subset::Training];
    metadata.subsets = subsets.map(Some).to_vec();
    let split = split(&metadata, |spec| spec.partitions = Some(1)).unwrap();
    assert_eq!(split.parts, [TEST, 0, VALIDATION, 0]);
}

#[test]
fn empty_subset_is_rejected_with_its_key() {
    let key_error =
        |metadata: &RowMetadata, change: fn(&mut DataSpec)| match split(metadata, change) {
            Err(DataError::Key { key, problem }) => (key, problem),
            other => panic!("{other:?}"),
        };
    let few = metadata_with_labels(&["a", "b", "a", "b"]);
    let (key, problem) = key_error(&few, |spec| spec.partitions = Some(9));
    assert_eq!(
        (key, &*problem),
        ("partitions", "9: expected from 1 to 2, the number of training rows")
    );
    assert_eq!(key_error(&metadata_with_labels(&["a"]), |_| ()).0, "validation");
}

#[test]
fn folds_are_stratified_and_leave_the_test_rows_out() {
    let labels: Vec<&str> = (0..100).map(|row| if row < 20 { "rare" } else { "usual" }).collect();
    let change = |spec: &mut DataSpec| (spec.folds, spec.test) = (Some(5), Holdout::Share(0.25));
    let split = split(&metadata_with_labels(&labels), change).unwrap();
    assert_eq!((&split.sizes[..], split.validation, split.test), (&[15; 5][..], 0, 25));
    for fold in 0..5 {
        assert_eq!(rows_of(&split, fold).iter().filter(|row| **row < 20).count(), 3);
    }
}

#[test]
fn group_stays_in_one_fold_and_too_few_groups_are_rejected() {
    let metadata = RowMetadata {
        groups: (0..60).map(|row| row * row % 7).collect(),
        ..metadata_with_labels(&["a"; 60])
    };
    let folds = split(&metadata, |spec| spec.folds = Some(4)).unwrap();
    let pairs: std::collections::BTreeSet<_> = metadata.groups.iter().zip(&folds.parts).collect();
    assert_eq!((pairs.len(), folds.sizes.len()), (4, 4));
    let error = split(&metadata, |spec| spec.folds = Some(5)).unwrap_err().to_string();
    assert!(error.contains("5 folds need 5 groups, and there are 4"), "{error}");
}

#[test]
fn time_folds_never_split_rows_with_equal_times() {
    // The file has the latest rows first, and half of the rows share the earliest time.
    let times = (0..24).map(|row| f64::from((12 - row).max(0) / 2)).collect();
    let metadata = RowMetadata { times, ..metadata_with_labels(&["a"; 24]) };
    let change = |spec: &mut DataSpec| (spec.folds, spec.time) = (Some(3), Some("t".into()));
    let split = split(&metadata, change).unwrap();
    assert_eq!(split.sizes.len(), 4);
    assert!(split.sizes.iter().all(|rows| *rows > 0), "{split:?}");
    for (later, earlier) in (0..23).zip(1..) {
        let is_same = metadata.times[later] == metadata.times[earlier];
        let [later, earlier] = [split.parts[later], split.parts[earlier]];
        assert!(if is_same { later == earlier } else { later >= earlier }, "{split:?}");
    }
    let folds = crate::Folds { blocks: vec![2, 3, 4], by_time: true };
    let all: Vec<_> = folds.validation().map(|rows| (folds.training(&rows), rows)).collect();
    assert_eq!(all, [(vec![0, 1], 2..5), (vec![0, 1, 2, 3, 4], 5..9)]);
}
