//! Recurrent networks (GRU, LSTM) for sequences, the family `recurrent`. They predict from the
//! hidden state after the last step.

use crate::families::mlp::Perceptron;
use crate::families::sequence::{self, sequence_length};
use crate::kernels::recurrence::RecurrentCell;
use crate::kernels::sequence::steps_first;
use crate::settings::Settings;
use crate::{Architecture, Batch, Initial, InputLayer, Mode, Network, UnitError};
use burn::module::Module;
use burn::nn::{Linear, LinearConfig};
use burn::tensor::{Device, Tensor};
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::value::Config;
use wallaby_data::{Inputs, Problem};

const CELL: &str = "Recurrent cell type.";

/// The architecture of the family `recurrent`.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Recurrent;

/// A recurrent network.
#[derive(Debug, Module)]
pub(crate) struct RecurrentNetwork {
    inputs: InputLayer,
    layers: Vec<RecurrentLayer>,
    head: Perceptron,
    #[module(skip)]
    steps: usize,
    #[module(skip)]
    dropout: f64,
}

/// One GRU or LSTM layer with a hidden state of `units` values.
#[derive(Debug, Module)]
pub(crate) struct RecurrentLayer {
    /// Projects the input to all gates, concatenated.
    input: Linear,
    /// Projects the hidden state to all gates, concatenated.
    recurrent: Linear,
    #[module(skip)]
    cell: RecurrentCell,
}

impl Architecture for Recurrent {
    type Network = RecurrentNetwork;

    fn name(&self) -> &'static str {
        "recurrent"
    }

    fn is_built_in(&self) -> bool {
        true
    }

    fn about(&self) -> &'static str {
        "GRU or LSTM, for sequences"
    }

    fn parameters(&self) -> Vec<Parameter> {
        let mut parameters = sequence::parameters();
        let cells = Accepts::Words(vec!["gru", "lstm"]);
        parameters.push(Parameter::new("cell", cells, "gru", CELL).shaping());
        parameters
    }

    fn inner_values(&self, config: &Config, problem: &Problem) -> Option<usize> {
        Some(sequence::activation_count(config, problem, 2 * RecurrentCell::Lstm.gates(), 0))
    }

    fn build(
        &self,
        config: &Config,
        problem: &Problem,
        device: &Device,
    ) -> Result<RecurrentNetwork, UnitError> {
        let settings = Settings(config);
        let steps = sequence_length(&problem.inputs, self.name())?;
        let units = settings.count("units")?;
        let dropout = settings.number("dropout")?;
        let cell = if settings.string("cell")? == "lstm" {
            RecurrentCell::Lstm
        } else {
            RecurrentCell::Gru
        };
        let step = Inputs { steps: 1, ..problem.inputs.clone() };
        let inputs = InputLayer::new(&step, settings.count("embedding")?, device);
        let linear = |width| LinearConfig::new(width, cell.gates() * units).init(device);
        let layer = |at| {
            let width = if at == 0 { inputs.width() } else { units };
            RecurrentLayer { input: linear(width), recurrent: linear(units), cell }
        };
        Ok(RecurrentNetwork {
            layers: (0..settings.count("layers")?).map(layer).collect(),
            head: Perceptron::from_config(
                config,
                &Inputs::default(),
                units,
                problem.outputs(),
                device,
            )?,
            inputs: inputs.with_dropout(dropout),
            steps,
            dropout,
        })
    }
}

impl Network for RecurrentNetwork {
    fn forward(&self, batch: Batch, mode: &mut Mode) -> Tensor<2> {
        let step_inputs = self.inputs.forward(batch.unfolded(self.steps), mode);
        let [all, width] = step_inputs.dims();
        let mut sequence = steps_first(step_inputs.reshape([all / self.steps, self.steps, width]));
        for (at, RecurrentLayer { input, recurrent, cell }) in self.layers.iter().enumerate() {
            if at > 0 {
                sequence = mode.dropout(sequence, self.dropout);
            }
            sequence = cell.run([input, recurrent], sequence);
        }
        let last = sequence.narrow(0, self.steps - 1, 1).flatten(0, 1);
        self.head.forward_layers(mode.dropout(last, self.dropout), mode)
    }

    fn initial(&self, path: &str, shape: &[usize], built: bool) -> Initial {
        match shape {
            // Gates saturate on both sides.
            [inputs, gates] if path.starts_with("layers.") => {
                Initial::glorot(*inputs, gates / self.layers[0].cell.gates())
            }
            _ => self.head.initial_with_head(path, shape, built),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Neural;
    use crate::testing::{recall, trained};

    #[test]
    fn it_remembers_the_first_step() {
        for cell in ["gru", "lstm"] {
            let (problem, all_rows) = recall(1, 300, 6);
            let overrides = [
                ("cell", cell.into()),
                ("layers", 1.into()),
                ("units", 16.into()),
                ("learning_rate", 0.01.into()),
            ];
            let metrics = trained(&Neural(Recurrent), &overrides, &problem, &all_rows, 20);
            assert!(metrics["accuracy"] > 0.98, "{cell}: {metrics:?}");
        }
    }
}
