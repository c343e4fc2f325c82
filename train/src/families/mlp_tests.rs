//! Tests of the MLP: its shapes, its initial weights, and what it can learn.

use super::*;
use crate::networks::weights;
use crate::testing::trained;
use crate::{Family, Neural, Progress, Unit, synthetic};
use wallaby_core::parameter::complete;
use wallaby_core::seed::Seed;
use wallaby_data::{ImageSize, Partition, Target};

fn overrides_for(hidden: &[i64], activation: &str) -> [(&'static str, Value); 3] {
    [("hidden", widths(hidden)), ("activation", activation.into()), ("learning_rate", 0.01.into())]
}

fn config(hidden: &[i64], activation: &str) -> Config {
    let overrides =
        overrides_for(hidden, activation).map(|(name, value)| (name.to_owned(), value)).into();
    complete(&Neural(Mlp).parameters(), &overrides)
}

#[test]
fn layers_have_the_widths_of_the_configuration() {
    let (problem, _) = synthetic::classification(1, 4, 7, 3);
    let network = Mlp.build(&config(&[5, 2], "relu"), &problem, &Device::flex()).unwrap();
    let shapes: Vec<_> =
        weights::param_infos(&network).into_values().map(|slot| slot.shape).collect();
    assert_eq!(shapes, [vec![5], vec![7, 5], vec![2], vec![5, 2], vec![3], vec![2, 3]]);
}

#[test]
fn only_categories_add_weights_of_inputs() {
    let (problem, _) = synthetic::categories(1, 4, 2);
    let network = Mlp.build(&config(&[5], "relu"), &problem, &Device::flex()).unwrap();
    let slots = weights::param_infos(&network);
    assert_eq!(slots["inputs.embedding.weight"].shape, [7 + 4, 8]);
    // Two steps of a number and two categories.
    assert_eq!(slots["layers.0.weight"].shape, [2 * (1 + 2 * 8), 5]);
    let initial = network.initial("inputs.embedding.weight", &[11, 8], false);
    assert!(matches!(initial, Initial::Normal { .. }));
}

#[test]
fn initialisation_depends_on_the_activation() {
    let (problem, _) = synthetic::classification(1, 4, 7, 3);
    let initial = |activation, path| {
        let network = Mlp.build(&config(&[5], activation), &problem, &Device::flex()).unwrap();
        network.initial(path, &[7, 5], false)
    };
    assert_eq!(initial("relu", "layers.0.weight"), Initial::small(7));
    assert_eq!(initial("relu", "layers.1.weight"), Initial::small(7));
    assert_eq!(initial("tanh", "layers.0.weight"), Initial::glorot(7, 5));
}

#[test]
fn memory_is_estimated_without_allocating() {
    let (mut problem, _) = synthetic::categories(1, 4, 1);
    let memory = |hidden: &[i64], problem: &Problem| {
        let cpu = crate::DeviceKind::Cpu;
        Neural(Mlp).memory(&config(hidden, "relu"), problem, cpu, 1000).unwrap()
    };
    assert!(memory(&[32], &problem) < 4 << 20);
    assert!(memory(&[65_536, 65_536], &problem) > 160 << 30);
    problem.inputs.categories[0].classes = u32::MAX;
    assert!(memory(&[4], &problem) > 1 << 40);
}

#[test]
fn xor_needs_a_hidden_layer() {
    let numbers: Vec<f32> = (0..4).flat_map(|at| [(at & 1) as f32, (at >> 1) as f32]).collect();
    let target = Target::Classes(vec![0, 1, 1, 0]);
    let all_rows = Partition::from_numbers(2, numbers, target);
    let (problem, _) = synthetic::classification(1, 4, 2, 2);
    let accuracy = |hidden: &[i64]| {
        trained(&Neural(Mlp), &overrides_for(hidden, "tanh"), &problem, &all_rows, 400)["accuracy"]
    };
    assert!(accuracy(&[]) < 1.0);
    assert_eq!(accuracy(&[16]), 1.0);
}

#[test]
fn regression_explains_most_of_the_variance() {
    let (problem, all_rows) = synthetic::regression(1, 300, 4);
    let metrics = trained(&Neural(Mlp), &overrides_for(&[32], "relu"), &problem, &all_rows, 40);
    assert!(metrics["r2"] > 0.9, "{metrics:?}");
}

#[test]
fn embedding_learns_the_deciding_category() {
    let (problem, all_rows) = synthetic::categories(1, 300, 1);
    let metrics = trained(&Neural(Mlp), &overrides_for(&[16], "relu"), &problem, &all_rows, 30);
    assert_eq!(metrics["accuracy"], 1.0, "{metrics:?}");
}

#[test]
fn images_are_classified() {
    let size = ImageSize { height: 4, width: 4, channels: 3 };
    let (problem, all_rows) = synthetic::images(1, 300, size, 4);
    let metrics = trained(&Neural(Mlp), &overrides_for(&[16], "relu"), &problem, &all_rows, 20);
    assert!(metrics["accuracy"] > 0.95, "{metrics:?}");
}

#[test]
fn predictions_of_classes_are_probabilities() {
    let (problem, all_rows) = synthetic::classification(1, 30, 4, 3);
    let config = config(&[8], "gelu");
    let device = crate::Device::cpu();
    let progress = Progress::default();
    let unit = Unit::first(&config, &problem, Seed::of_study(5), &device, &progress);
    let probabilities = Neural(Mlp).predict(&unit, &all_rows).unwrap();
    assert_eq!(probabilities.len(), 90);
    assert!(probabilities.chunks(3).all(|row| (row.iter().sum::<f32>() - 1.0).abs() < 1e-6));
    let other_target = Partition { target: Target::Values(vec![0.0; 30]), ..all_rows };
    assert_eq!(Neural(Mlp).predict(&unit, &other_target).unwrap(), probabilities);
    let narrow = Partition::from_numbers(3, vec![0.0; 3], Target::Values(vec![0.0]));
    assert!(Neural(Mlp).predict(&unit, &narrow).is_err());
}
