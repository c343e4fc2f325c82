//! Training passes: what they depend on, what they may not depend on, and how they fail.

use super::*;
use crate::{Device, DeviceKind, Family, Mlp, Neural, Progress, synthetic};
use wallaby_core::ids::Digest;
use wallaby_core::parameter::complete;
use wallaby_core::seed::Seed;
use wallaby_core::value::{Config, Value};
use wallaby_data::{ImageSize, Partition, Problem};

fn config(overrides: &[(&str, Value)]) -> Config {
    let overrides =
        overrides.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    complete(&Neural(Mlp).parameters(), &overrides)
}

/// One trial on four partitions of a small classification.
struct Trial {
    config: Config,
    problem: Problem,
    partitions: Vec<Partition>,
    seed: u64,
    device: Device,
    progress: Progress,
}

impl Trial {
    fn new(overrides: &[(&str, Value)]) -> Self {
        Self::on(synthetic::classification(3, 250, 6, 4), overrides)
    }

    fn on((problem, all_rows): (Problem, Partition), overrides: &[(&str, Value)]) -> Self {
        let partitions = synthetic::cut(&all_rows, 4);
        let device = Device::cpu();
        let progress = Progress::default();
        Self { config: config(overrides), problem, partitions, seed: 1, device, progress }
    }

    fn unit<'a>(&'a self, number: usize, state: Option<&'a [u8]>) -> Unit<'a> {
        let seed = Seed::of_study(self.seed);
        Unit {
            trial_seed: seed.child("trial"),
            unit_seed: seed.child(&number.to_string()),
            state,
            partition: Some(Digest::of(&[(number % self.partitions.len()) as u8])),
            ..Unit::first(&self.config, &self.problem, seed, &self.device, &self.progress)
        }
    }

    /// The checkpoint after `units` units, saved and restored at every one.
    fn hopping(&self, units: usize) -> Result<Vec<u8>, UnitError> {
        let mut state: Option<Vec<u8>> = None;
        for number in 0..units {
            let unit = self.unit(number, state.as_deref());
            let partition = &self.partitions[number % self.partitions.len()];
            state = Some(Neural(Mlp).train(&unit, partition)?.state);
        }
        Ok(state.unwrap())
    }

    /// The same in one session, without intermediate checkpoints.
    fn continuous(&self, units: usize) -> Vec<u8> {
        let mut session = TrainingSession::open(&Mlp, &self.unit(0, None)).unwrap();
        for number in 0..units {
            let partition = &self.partitions[number % self.partitions.len()];
            (session, _) = session.train_pass(partition, &self.unit(number, None)).unwrap();
        }
        session.save().unwrap()
    }

    fn loss(&self, state: Option<&[u8]>) -> f64 {
        let losses = self.partitions.iter().enumerate().map(|(number, partition)| {
            Neural(Mlp).validate(&self.unit(number, state), partition).unwrap()["loss"]
        });
        losses.sum()
    }
}

/// A problem with numbers, categories and images together.
fn mixed() -> (Problem, Partition) {
    let size = ImageSize { height: 3, width: 4, channels: 2 };
    let (mut problem, mut rows) = synthetic::images(3, 250, size, 4);
    let (numbers, numeric_rows) = synthetic::classification(3, 250, 6, 4);
    let (categories, categorical_rows) = synthetic::categories(3, 250, 1);
    problem.inputs.numbers = numbers.inputs.numbers;
    problem.inputs.categories = categories.inputs.categories;
    rows.numbers = numeric_rows.numbers;
    rows.categories = categorical_rows.categories;
    rows.width.numbers = numeric_rows.width.numbers;
    rows.width.categories = categorical_rows.width.categories;
    (problem, rows)
}

fn optimizer(name: &str) -> (&'static str, Value) {
    ("optimizer", name.into())
}

#[test]
fn saving_and_restoring_at_every_unit_changes_no_bit() {
    for name in ["sgd", "adam", "adamw", "rmsprop", "lion"] {
        let trial = Trial::new(&[
            optimizer(name),
            ("schedule", "one_cycle".into()),
            ("clip", 0.5.into()),
            ("average", 0.9.into()),
            ("class_weights", "balanced".into()),
            ("weight_decay", 0.01.into()),
            ("dropout", 0.2.into()),
            ("hidden", Value::List(vec![Value::Int(17), Value::Int(9)])),
            ("batch_size", Value::Int(16)),
        ]);
        assert!(trial.hopping(9).unwrap() == trial.continuous(9), "{name}");
    }
}

#[test]
fn autodiff_on_cached_rows_learns_what_the_mlp_path_learns() {
    assert_learns_as_the_cpu(|| {
        Device::gpu(DeviceKind::Cpu, burn::tensor::Device::flex(), 1 << 20)
    });
}

#[cfg(feature = "wgpu")]
#[test]
fn gpu_tests_of_every_optimizer_match_the_cpu() {
    assert_learns_as_the_cpu(crate::testing::gpu);
}

fn assert_learns_as_the_cpu(gpu: impl Fn() -> Device) {
    let numbers = synthetic::classification(3, 250, 6, 4);
    for (name, data) in [
        ("sgd", &numbers),
        ("adam", &numbers),
        ("adamw", &numbers),
        ("rmsprop", &numbers),
        ("lion", &numbers),
        ("adam", &mixed()),
    ] {
        let overrides = [
            optimizer(name),
            ("schedule", "one_cycle".into()),
            ("clip", 0.5.into()),
            ("average", 0.9.into()),
            ("class_weights", "balanced".into()),
            ("label_smoothing", 0.1.into()),
            ("weight_decay", 0.01.into()),
            ("dropout", 0.2.into()),
            ("batch_size", Value::Int(16)),
        ];
        let trial = || Trial::on(data.clone(), &overrides);
        let on_cpu = trial();
        let on_gpu = Trial { device: gpu(), ..trial() };
        let [expected, state] = [&on_cpu, &on_gpu].map(|trial| trial.hopping(9).unwrap());
        assert!(state == on_gpu.continuous(9), "{name}");
        let expected = on_cpu.loss(Some(&expected));
        let found = on_gpu.loss(Some(&state));
        assert!((found / expected - 1.0).abs() < 1e-3, "{name}: {found} against {expected}");
    }
}

#[test]
fn an_embedding_survives_every_hop_bit_by_bit() {
    for name in ["sgd", "adam", "adamw"] {
        let overrides = [optimizer(name), ("weight_decay", 0.01.into()), ("dropout", 0.2.into())];
        let trial = Trial::on(synthetic::categories(3, 250, 2), &overrides);
        assert!(trial.hopping(9).unwrap() == trial.continuous(9), "{name}");
    }
}

#[test]
fn trials_at_once_give_the_same_bits_as_one_after_another() {
    let trials: Vec<Trial> =
        (0..4).map(|seed| Trial { seed, ..Trial::new(&[("dropout", 0.1.into())]) }).collect();
    let alone: Vec<_> = trials.iter().map(|trial| trial.hopping(8).unwrap()).collect();
    let together: Vec<_> = std::thread::scope(|scope| {
        let threads: Vec<_> =
            trials.iter().map(|trial| scope.spawn(|| trial.hopping(8).unwrap())).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    assert!(alone == together);
}

#[test]
fn equal_seeds_give_equal_bytes_and_other_seeds_others() {
    let trial = |seed| Trial { seed, ..Trial::new(&[]) };
    assert!(trial(1).hopping(2).unwrap() == trial(1).hopping(2).unwrap());
    assert!(trial(1).hopping(2).unwrap() != trial(2).hopping(2).unwrap());
}

#[test]
fn the_order_of_the_rows_comes_from_the_unit() {
    let trial = Trial::new(&[]);
    let after =
        |number| Neural(Mlp).train(&trial.unit(number, None), &trial.partitions[0]).unwrap();
    assert_ne!(after(0).state, after(1).state);
    assert_eq!(after(0), after(0));
}

#[test]
fn every_optimizer_lowers_the_loss() {
    let rates =
        [("sgd", 0.02), ("adam", 0.005), ("adamw", 0.005), ("rmsprop", 0.001), ("lion", 0.002)];
    for (name, rate) in rates {
        let trial = Trial::new(&[optimizer(name), ("learning_rate", rate.into())]);
        let first = trial.loss(None);
        let last = trial.loss(Some(&trial.hopping(80).unwrap()));
        assert!(last < 0.5 * first, "{name}: from {first} to {last}");
    }
}

#[test]
fn schedule_follows_the_progress_of_training() {
    let schedule = ("schedule", "step".into());
    let epochs = ("schedule_epochs", 1.into());
    let trial = Trial::new(&[schedule, epochs, optimizer("lion"), ("batch_size", 65_536.into())]);
    let mut state = trial.hopping(1).unwrap();
    // Every weight moves by the learning rate: by a tenth of it after half of the epoch.
    let moved = [0.25, 0.5, 0.75].map(|from| {
        let unit = Unit { part: [from, from + 0.24], ..trial.unit(1, Some(&state)) };
        let next = Neural(Mlp).train(&unit, &trial.partitions[1]).unwrap().state;
        let moved = max_weight_change(&state, &next);
        state = next;
        moved
    });
    for (moved, expected) in moved.into_iter().zip([1e-3, 1e-4, 1e-5]) {
        assert!((moved / expected - 1.0).abs() < 0.1, "{moved} against {expected}");
    }
}

/// The largest change of any weight between two checkpoints.
fn max_weight_change(before: &[u8], after: &[u8]) -> f32 {
    let [before, after] = [before, after].map(|state| {
        let bytes = crate::checkpoint::weights_only(state).unwrap();
        let file = safetensors::SafeTensors::deserialize(&bytes).unwrap();
        let mut tensors = file.tensors();
        tensors.sort_by(|(a, _), (b, _)| a.cmp(b));
        let bytes = tensors.iter().flat_map(|(_, view)| view.data().to_vec()).collect::<Vec<_>>();
        bytes.as_chunks::<4>().0.iter().map(|word| f32::from_le_bytes(*word)).collect::<Vec<f32>>()
    });
    before.iter().zip(&after).map(|(a, b)| (a - b).abs()).fold(0.0, f32::max)
}

#[test]
fn averaged_weights_make_the_predictions() {
    let trial = Trial::new(&[("average", 0.99.into()), ("learning_rate", 0.05.into())]);
    let state = trial.hopping(40).unwrap();
    let checkpoint = crate::checkpoint::Checkpoint::open(&state, "mlp").unwrap();
    assert!(checkpoint.has(crate::checkpoint::Section::Averages, "layers.0.weight"));
    let plain = Trial::new(&[("learning_rate", 0.05.into())]);
    let averaged = trial.loss(Some(&state));
    let last = plain.loss(Some(&plain.hopping(40).unwrap()));
    assert!(averaged != last && averaged < trial.loss(None), "{averaged}, {last}");
}

#[test]
fn the_loss_of_a_unit_is_the_mean_over_its_rows() {
    let trial = Trial::new(&[("batch_size", Value::Int(65_536))]);
    let partition = &trial.partitions[3];
    let unit = trial.unit(0, None);
    let trained = Neural(Mlp).train(&unit, partition).unwrap();
    let before = Neural(Mlp).validate(&unit, partition).unwrap();
    assert!((trained.metrics["loss"] - before["loss"]).abs() < 1e-5);
    assert_eq!(trained.metrics["rows"], partition.rows() as f64);
}

#[test]
fn every_training_and_validation_batch_is_reported() {
    let trial = Trial::new(&[("batch_size", Value::Int(16))]);
    Neural(Mlp).train(&trial.unit(0, None), &trial.partitions[0]).unwrap();
    assert_eq!((trial.progress.done(), trial.progress.expected()), (4, 4), "of 63 rows");

    let (problem, many) = synthetic::classification(3, 2100, 6, 4);
    let trial = Trial { problem, ..Trial::new(&[]) };
    Neural(Mlp).validate(&trial.unit(0, None), &many).unwrap();
    assert_eq!((trial.progress.done(), trial.progress.expected()), (3, 3));
}

#[test]
fn a_huge_learning_rate_diverges() {
    for name in ["sgd", "adam", "adamw"] {
        let trial = Trial::new(&[optimizer(name), ("learning_rate", 1e38.into())]);
        let error = trial.hopping(20).unwrap_err();
        assert!(matches!(error, UnitError::Diverged { .. }), "{name}: {error}");
    }
}

#[test]
fn checkpoint_of_another_shape_or_optimizer_is_rejected() {
    let state = Trial::new(&[]).hopping(1).unwrap();
    let list = Value::List(vec![Value::Int(129)]);
    for other in [("hidden", list), optimizer("sgd"), optimizer("adamw")] {
        let trial = Trial::new(std::slice::from_ref(&other));
        let unit = trial.unit(1, Some(&state));
        let error = Neural(Mlp).train(&unit, &trial.partitions[0]).unwrap_err();
        assert!(matches!(error, UnitError::BadState { .. }), "{other:?}: {error}");
    }
}

#[test]
fn checkpoint_resumes_with_another_learning_rate() {
    let state = Trial::new(&[]).hopping(1).unwrap();
    let trial = Trial::new(&[("learning_rate", 0.5.into()), ("batch_size", Value::Int(7))]);
    let unit = trial.unit(1, Some(&state));
    assert!(Neural(Mlp).train(&unit, &trial.partitions[0]).is_ok());
}
