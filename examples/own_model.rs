//! Bring your own model: the `wallaby` command with one more family of networks.
//!
//! ```sh
//! cargo run --release --example own_model -- run examples/digits.toml \
//!   --set model.family=residual --set 'search.space={ width = [16, 32, 64] }'
//! ```
//! Every command works, and so do crashes, resumption, `verify` and the search over `width`.

use std::process::ExitCode;
use std::sync::Arc;
use wallaby::Registry;
use wallaby::wallaby_core::parameter::{Accepts, Parameter};
use wallaby::wallaby_core::value::Config;
use wallaby::wallaby_data::Problem;
use wallaby::wallaby_train::burn;
use wallaby::wallaby_train::{Architecture, Batch, InputLayer, Mode, Network, Neural};
use wallaby::wallaby_train::{Settings, UnitError};

use burn::module::Module;
use burn::nn::{Linear, LinearConfig};
use burn::tensor::{Device, Tensor, activation};

/// An ordinary burn module: an MLP with one residual block.
#[derive(Debug, Module)]
struct Residual {
    inputs: InputLayer,
    enter: Linear,
    block: Linear,
    leave: Linear,
}

impl Network for Residual {
    fn forward(&self, batch: Batch, mode: &mut Mode) -> Tensor<2> {
        let stream = self.enter.forward(self.inputs.forward(batch, mode));
        let added = activation::relu(self.block.forward(stream.clone()));
        // All randomness comes from `mode`, so that a retried unit gives bit-identical results.
        self.leave.forward(stream + mode.dropout(added, 0.1))
    }
}

/// The family's name in study files, and its hyperparameters.
struct ResidualFamily;

impl Architecture for ResidualFamily {
    type Network = Residual;

    fn name(&self) -> &'static str {
        "residual"
    }

    fn parameters(&self) -> Vec<Parameter> {
        let accepts = Accepts::Int { low: 1, high: 4096 };
        vec![Parameter::new("width", accepts, 32, "Features of the stream.")]
    }

    fn build(
        &self,
        config: &Config,
        problem: &Problem,
        device: &Device,
    ) -> Result<Residual, UnitError> {
        let width = Settings(config).count("width")?;
        // Turns any input into one feature matrix; each category gets an embedding of size 8.
        let inputs = InputLayer::new(&problem.inputs, 8, device);
        let linear = |inputs, outputs| LinearConfig::new(inputs, outputs).init(device);
        Ok(Residual {
            enter: linear(inputs.width(), width),
            block: linear(width, width),
            leave: linear(width, problem.outputs()),
            inputs,
        })
    }
}

fn main() -> ExitCode {
    let mut registry = Registry::built_in();
    registry.register(Arc::new(Neural(ResidualFamily))).expect("no other family has this name");
    wallaby::cli::main(registry)
}
