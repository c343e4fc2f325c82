use super::*;
use crate::testing::trained;
use crate::{Cache, Cached, Device, Progress, synthetic};
use std::collections::BTreeMap;
use std::sync::Mutex;
use wallaby_core::ids::Digest;
use wallaby_core::parameter::complete;
use wallaby_core::seed::Seed;
use wallaby_data::Partition;

#[test]
fn learns_classification_regression_and_categories() {
    let (problem, all_rows) = synthetic::categories(1, 300, 1);
    let metrics = trained(&Trees, &[("shrinkage", 0.3.into())], &problem, &all_rows, 2);
    assert_eq!(metrics["accuracy"], 1.0, "{metrics:?}");
    let (problem, all_rows) = synthetic::regression(1, 300, 4);
    let metrics = trained(&Trees, &[], &problem, &all_rows, 5);
    assert!(metrics["r2"] > 0.95, "{metrics:?}");
    let (problem, all_rows) = synthetic::classification(1, 300, 4, 2);
    let metrics = trained(&Trees, &[], &problem, &all_rows, 2);
    assert!(metrics["auc"] > 0.99, "{metrics:?}");
}

pub(super) fn tasks() -> [(Problem, Partition); 4] {
    [
        synthetic::categories(1, 300, 1),
        synthetic::regression(1, 101, 4),
        synthetic::classification(1, 101, 4, 2),
        synthetic::classification(1, 101, 4, 3),
    ]
}

#[test]
fn splitting_rounds_over_units_does_not_change_the_model() {
    for (problem, all_rows) in tasks() {
        let loss = |rounds: i64, units| {
            trained(&Trees, &[("rounds", rounds.into())], &problem, &all_rows, units)["loss"]
        };
        assert_eq!(loss(7, 3), loss(21, 1));
    }
}

#[test]
fn each_unit_samples_other_features() {
    // One of the four features per tree: with the same one in every unit, the model underfits.
    let (problem, all_rows) = synthetic::regression(1, 300, 4);
    let overrides =
        [("rounds", 1.into()), ("column_share", 0.25.into()), ("shrinkage", 0.5.into())];
    let metrics = trained(&Trees, &overrides, &problem, &all_rows, 60);
    assert!(metrics["r2"] > 0.95, "{metrics:?}");
}

/// Keeps everything, and counts what is put.
#[derive(Debug, Default)]
struct Unbounded(Mutex<(BTreeMap<Digest, Cached>, usize)>);

impl Cache for Unbounded {
    fn get(&self, key: Digest) -> Option<Cached> {
        self.0.lock().unwrap().0.get(&key).cloned()
    }

    fn put(&self, key: Digest, value: Cached, _: u64) {
        let mut inner = self.0.lock().unwrap();
        inner.0.insert(key, value);
        inner.1 += 1;
    }
}

#[test]
fn a_cache_changes_no_bit_and_each_segment_is_evaluated_once() {
    let device = Device::cpu();
    let progress = Progress::default();
    for (problem, all_rows) in tasks() {
        let overrides = Config::from([("row_share".to_owned(), 0.5.into())]);
        let config = complete(&Trees.parameters(), &overrides);
        let cache = Unbounded::default();
        let first = Unit::first(&config, &problem, Seed::of_study(1), &device, &progress);
        let cached = Unit { cache: Some(&cache), partition: Some(Digest::of(b"rows")), ..first };
        let mut states: Vec<Vec<u8>> = Vec::new();
        for _ in 0..4 {
            let state = states.last().map(Vec::as_slice);
            let expected = Trees.train(&Unit { state, ..first }, &all_rows).unwrap();
            assert_eq!(Trees.train(&Unit { state, ..cached }, &all_rows).unwrap(), expected);
            let state = Some(expected.state.as_slice());
            let predicted = |unit| Trees.predict(&Unit { state, ..unit }, &all_rows).unwrap();
            assert_eq!(predicted(cached), predicted(first));
            states.push(expected.state);
        }
        // The features, and the margins of four segments.
        assert_eq!(cache.0.lock().unwrap().1, 5);
        // After a rollback the cache is ahead of the checkpoint, and then behind it.
        for state in [1, 3].map(|at| Some(states[at].as_slice())) {
            let predicted = |unit| Trees.predict(&Unit { state, ..unit }, &all_rows).unwrap();
            assert_eq!(predicted(cached), predicted(first));
        }
    }
}

#[test]
fn stored_checkpoints_of_both_formats_predict_and_resume() {
    let stored: [(&[u8], i64); 2] = [
        (include_bytes!("../../../../tests/fixtures/trees-1.state"), 4),
        (include_bytes!("../../../../tests/fixtures/trees-2.state"), 4),
    ];
    let (problem, all_rows) = synthetic::regression(1, 101, 4);
    let device = Device::cpu();
    let config = complete(&Trees.parameters(), &Config::new());
    let progress = Progress::default();
    let first = Unit::first(&config, &problem, Seed::of_study(1), &device, &progress);
    let loss = |state: &[u8]| {
        Trees.validate(&Unit { state: Some(state), ..first }, &all_rows).unwrap()["loss"]
    };
    let expected =
        |rounds: i64| trained(&Trees, &[("rounds", rounds.into())], &problem, &all_rows, 1)["loss"];
    for (state, rounds) in stored {
        assert!((loss(state) / expected(rounds) - 1.0).abs() < 1e-5);
        let resumed = Trees.train(&Unit { state: Some(state), ..first }, &all_rows).unwrap().state;
        assert!((loss(&resumed) / expected(rounds + 20) - 1.0).abs() < 1e-4);
        assert!(for_xgboost(state).unwrap().is_ok());
    }
}

#[test]
fn truncated_checkpoint_is_rejected() {
    let state: &[u8] = include_bytes!("../../../../tests/fixtures/trees-2.state");
    assert_eq!(ensemble::read(state).unwrap().len(), 2);
    assert!((0..state.len()).all(|end| ensemble::read(&state[..end]).is_err()));
}
