//! The numerics class of a device: machines whose canaries agree compute the same bits. Vector
//! width and cache sizes change the order of summation, so the class is measured rather than
//! derived from the hardware.

use crate::checkpoint::{Checkpoint, digest_of};
use crate::family::{Family, Unit};
use crate::synthetic;
use crate::{Architecture, Batch, Device, InputLayer, Mode, Network, Neural, Progress, UnitError};
use burn::module::Module;
use burn::nn::{BatchNorm, BatchNormConfig, Linear, LinearConfig};
use burn::tensor::{Tensor, activation};
use safetensors::tensor::TensorView;
use std::collections::BTreeMap;
use wallaby_core::ids::Digest;
use wallaby_core::parameter::{Parameter, complete};
use wallaby_core::seed::Seed;
use wallaby_core::value::{Config, Value};
use wallaby_data::Problem;

/// Larger than the block size of 512 into which a matrix product may split its sums.
const INPUTS: usize = 600;

/// Outputs of the first layer.
const HIDDEN: usize = 13;

/// Increment this whenever a built-in family computes different bits on the same machine. Stored
/// studies then see another class, rather than results that do not reproduce.
const REVISION: u8 = 1;

/// The same for changes that leave the CPU's bits as they are.
const GPU_REVISION: u8 = 2;

/// A network made of the operations in which CPUs are known to differ.
#[derive(Debug, Module)]
struct Probe {
    inputs: InputLayer,
    wide: Linear,
    norm: BatchNorm,
    narrow: Linear,
}

#[derive(Debug, Clone, Copy)]
struct ProbeArchitecture;

impl Network for Probe {
    fn forward(&self, batch: Batch, mode: &mut Mode) -> Tensor<2> {
        let rows = self.inputs.forward(batch, mode);
        let values = self.norm.forward(self.wide.forward(rows));
        let activations = activation::softmax(values.clone(), 1) + activation::gelu(values);
        self.narrow.forward(mode.dropout(activations, 0.1))
    }
}

impl Architecture for ProbeArchitecture {
    type Network = Probe;

    fn name(&self) -> &'static str {
        "canary"
    }

    fn parameters(&self) -> Vec<Parameter> {
        Vec::new()
    }

    fn build(
        &self,
        _: &Config,
        problem: &Problem,
        device: &burn::tensor::Device,
    ) -> Result<Probe, UnitError> {
        let inputs = InputLayer::new(&problem.inputs, 4, device);
        Ok(Probe {
            wide: LinearConfig::new(inputs.width(), HIDDEN).init(device),
            norm: BatchNormConfig::new(HIDDEN).init(device),
            narrow: LinearConfig::new(HIDDEN, problem.outputs()).init(device),
            inputs,
        })
    }
}

/// Trains a small network for five steps; equal digests mean equal numerics.
///
/// # Errors
/// The computation fails on this device.
pub fn canary(device: &Device) -> Result<Digest, UnitError> {
    let (problem, partition) = synthetic::regression(0, 75, INPUTS);
    let family = Neural(ProbeArchitecture);
    // Explicit, so that a changed default does not change the class.
    let overrides = [
        ("batch_size", Value::Int(16)),
        ("optimizer", "adam".into()),
        ("schedule", "constant".into()),
        ("learning_rate", Value::Float(1e-3)),
        ("beta1", Value::Float(0.9)),
        ("beta2", Value::Float(0.999)),
        ("epsilon", Value::Float(1e-8)),
    ];
    let off = ["warmup", "weight_decay", "clip", "average", "huber"]
        .map(|name| (name, Value::Float(0.0)));
    let overrides: Config =
        overrides.into_iter().chain(off).map(|(name, value)| (name.into(), value)).collect();
    let config = complete(&family.parameters(), &overrides);
    let seed = Seed::of_study(0).child("canary");
    let progress = Progress::default();
    let unit = Unit::first(&config, &problem, seed, device, &progress);
    let state = family.train(&unit, &partition)?.state;
    let hardware = class_of(Checkpoint::parse(&state)?.tensors);
    // The probe runs few of the GPU kernels, so each GPU model is a class of its own.
    let gpu = device.name().map(|model| [&[GPU_REVISION], model.as_bytes()].concat());
    Ok(Digest::of(&[&hardware.0[..], &[REVISION], &gpu.unwrap_or_default()].concat()))
}

/// A digest of the tensors alone, whatever else a checkpoint holds. The framing is frozen: stored
/// studies recorded classes that were computed over exactly these bytes.
fn class_of(tensors: BTreeMap<String, TensorView<'_>>) -> Digest {
    let digest = digest_of("canary", "adam", 5, &tensors);
    let frame = format!(
        r#"{{"format":"wallaby checkpoint 1","family":"canary","optimizer":"adam","steps":5,"digest":"{digest}"}}"#
    );
    let bytes = safetensors::serialize(tensors, Some([("wallaby".to_owned(), frame)].into()));
    Digest::of(&bytes.expect("tensors that were just read can be written"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conformance;
    use crate::units::session::TrainingSession;

    #[test]
    fn canary_is_deterministic() {
        let digest = canary(&Device::cpu()).unwrap();
        let others: Vec<_> = std::thread::scope(|scope| {
            let threads: Vec<_> =
                (0..3).map(|_| scope.spawn(|| canary(&Device::cpu()).unwrap())).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        assert_eq!(others, [digest; 3]);
    }

    #[test]
    fn the_class_of_given_tensors_never_changes() {
        let view = TensorView::new(safetensors::Dtype::F32, vec![1], &[0, 0, 128, 63]).unwrap();
        let class = class_of([("weights.w".to_owned(), view)].into());
        assert_eq!(
            class.to_string(),
            "0588dff5419741b5fbbb2d13043d80178b1cdb60de94789f55577a9a78bedaca"
        );
    }

    #[test]
    fn running_statistics_survive_a_hop() {
        let (problem, partition) = synthetic::regression(0, 75, INPUTS);
        let config = complete(&Neural(ProbeArchitecture).parameters(), &Config::new());
        let device = Device::cpu();
        let seed = Seed::of_study(1);
        let progress = Progress::default();
        let start = Unit::first(&config, &problem, seed, &device, &progress);
        let train = |unit: Unit<'_>| Neural(ProbeArchitecture).train(&unit, &partition).unwrap();
        let first = train(start).state;
        let hopping = train(Unit { state: Some(&first), ..start }).state;
        let session = TrainingSession::open(&ProbeArchitecture, &start).unwrap();
        let (session, _) = session.train_pass(&partition, &start).unwrap();
        let (session, _) = session.train_pass(&partition, &start).unwrap();
        assert!(session.save().unwrap() == hopping);
    }

    #[test]
    fn a_network_with_running_statistics_keeps_the_contract() {
        conformance::check(&Neural(ProbeArchitecture), &Device::cpu()).unwrap();
    }
}
