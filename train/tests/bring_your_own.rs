//! Tests of families defined outside the crate, using only the public API: a residual network with
//! normalisation, and a family that is not a network.

use std::panic::catch_unwind;
use std::sync::Arc;
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::value::Config;
use wallaby_data::{PartitionRows, Problem};
use wallaby_train::burn;
use wallaby_train::burn::module::Module;
use wallaby_train::burn::nn::{BatchNorm, BatchNormConfig, Linear, LinearConfig};
use wallaby_train::burn::tensor::{Tensor, activation};
use wallaby_train::conformance::{self, ConformanceError};
use wallaby_train::{
    Architecture, Batch, Device, Family, InputLayer, Metrics, Mode, Network, Neural, Registry,
    Settings, Trained, Unit, UnitError,
};

#[derive(Debug, Module)]
struct Residual {
    inputs: InputLayer,
    input: Linear,
    norm: BatchNorm,
    middle: Linear,
    output: Linear,
}

impl Network for Residual {
    fn forward(&self, batch: Batch, mode: &mut Mode) -> Tensor<2> {
        let values = self.input.forward(self.inputs.forward(batch, mode));
        let middle = activation::relu(self.norm.forward(values.clone()));
        let middle = mode.dropout(self.middle.forward(middle), 0.1);
        self.output.forward(values + middle)
    }
}

struct ResidualFamily;

impl Architecture for ResidualFamily {
    type Network = Residual;

    fn name(&self) -> &'static str {
        "residual"
    }

    fn parameters(&self) -> Vec<Parameter> {
        vec![Parameter::new(
            "width",
            Accepts::Int { low: 1, high: 1024 },
            16,
            "Width of the stream.",
        )]
    }

    fn build(
        &self,
        config: &Config,
        problem: &Problem,
        device: &burn::tensor::Device,
    ) -> Result<Residual, UnitError> {
        let width = Settings(config).count("width")?;
        let inputs = InputLayer::new(&problem.inputs, 4, device);
        Ok(Residual {
            input: LinearConfig::new(inputs.width(), width).init(device),
            norm: BatchNormConfig::new(width).init(device),
            middle: LinearConfig::new(width, width).init(device),
            output: LinearConfig::new(width, problem.outputs()).init(device),
            inputs,
        })
    }
}

/// Panics in training mode, and takes only numeric features.
#[derive(Debug, Module)]
struct Panicking {
    linear: Linear,
}

impl Network for Panicking {
    fn forward(&self, batch: Batch, mode: &mut Mode) -> Tensor<2> {
        let outputs = self.linear.forward(batch.numbers.expect("the data has numbers"));
        assert!(!mode.is_training(), "this network cannot train");
        outputs
    }
}

struct PanickingFamily;

impl Architecture for PanickingFamily {
    type Network = Panicking;

    fn name(&self) -> &'static str {
        "clumsy"
    }

    fn parameters(&self) -> Vec<Parameter> {
        Vec::new()
    }

    fn build(
        &self,
        _: &Config,
        problem: &Problem,
        device: &burn::tensor::Device,
    ) -> Result<Panicking, UnitError> {
        let inputs = problem.inputs.numbers.len();
        Ok(Panicking { linear: LinearConfig::new(inputs, problem.outputs()).init(device) })
    }
}

/// Learns nothing: its checkpoint and its metrics are constant.
struct Forgetful;

impl Family for Forgetful {
    fn name(&self) -> &'static str {
        "forgetful"
    }

    fn parameters(&self) -> Vec<Parameter> {
        Vec::new()
    }

    fn train(&self, _: &Unit<'_>, _: &dyn PartitionRows) -> Result<Trained, UnitError> {
        Ok(Trained { state: vec![0; 64], metrics: Metrics::new() })
    }

    fn validate(&self, unit: &Unit<'_>, _: &dyn PartitionRows) -> Result<Metrics, UnitError> {
        Ok(unit.problem.metrics().iter().map(|name| ((*name).to_owned(), 1.0)).collect())
    }
}

#[test]
fn external_network_conforms() {
    conformance::check(&Neural(ResidualFamily), &Device::cpu()).unwrap();
}

#[test]
fn a_panic_in_one_network_leaves_the_others_unharmed() {
    let device = Device::cpu();
    for _ in 0..3 {
        let panic = catch_unwind(|| conformance::check(&Neural(PanickingFamily), &device));
        assert!(panic.is_err());
    }
    conformance::check(&Neural(ResidualFamily), &device).unwrap();
}

#[test]
fn family_that_does_not_learn_is_detected() {
    let error = conformance::check(&Forgetful, &Device::cpu()).unwrap_err();
    assert!(matches!(error, ConformanceError::NothingLearned { .. }), "{error}");
}

#[test]
fn external_families_are_registered_beside_the_built_in_ones() {
    let mut registry = Registry::built_in();
    registry.register(Arc::new(Neural(ResidualFamily))).unwrap();
    registry.register(Arc::new(Forgetful)).unwrap();
    assert!(["forgetful", "mlp", "residual"].iter().all(|name| registry.get(name).is_some()));
}
