//! Recurrent networks (GRU, LSTM) for sequences, the family `recurrent`. They predict from the
//! hidden state after the last step.

use crate::families::mlp::Perceptron;
use crate::families::sequence::{self, steps_of};
use crate::kernels::recurrence::Cell;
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
pub struct Recurrent;

/// A recurrent network.
#[derive(Debug, Module)]
pub struct Reader {
    inputs: InputLayer,
    layers: Vec<Memory>,
    head: Perceptron,
    #[module(skip)]
    steps: usize,
    #[module(skip)]
    dropout: f64,
}

/// One GRU or LSTM layer with a hidden state of `units` values.
#[derive(Debug, Module)]
pub(crate) struct Memory {
    /// Projects the input to all gates, concatenated.
    input: Linear,
    /// Projects the hidden state to all gates, concatenated.
    recurrent: Linear,
    #[module(skip)]
    cell: Cell,
}

impl Architecture for Recurrent {
    type Network = Reader;

    fn name(&self) -> &'static str {
        "recurrent"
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
        Some(sequence::values(config, problem, 2 * Cell::Lstm.gates(), 0))
    }

    fn build(
        &self,
        config: &Config,
        problem: &Problem,
        device: &Device,
    ) -> Result<Reader, UnitError> {
        let settings = Settings(config);
        let steps = steps_of(&problem.inputs, self.name())?;
        let units = settings.count("units")?;
        let dropout = settings.number("dropout")?;
        let cell = if settings.word("cell")? == "lstm" { Cell::Lstm } else { Cell::Gru };
        let step = Inputs { steps: 1, ..problem.inputs.clone() };
        let inputs = InputLayer::new(&step, settings.count("embedding")?, device);
        let linear = |width| LinearConfig::new(width, cell.gates() * units).init(device);
        let layer = |at| {
            let width = if at == 0 { inputs.width() } else { units };
            Memory { input: linear(width), recurrent: linear(units), cell }
        };
        Ok(Reader {
            layers: (0..settings.count("layers")?).map(layer).collect(),
            head: Perceptron::read(config, &Inputs::default(), units, problem.outputs(), device)?,
            inputs: inputs.with_dropout(dropout),
            steps,
            dropout,
        })
    }
}

impl Network for Reader {
    fn forward(&self, batch: Batch, mode: &mut Mode) -> Tensor<2> {
        let each = self.inputs.forward(batch.unfolded(self.steps), mode);
        let [all, width] = each.dims();
        let mut sequence = each.reshape([all / self.steps, self.steps, width]).swap_dims(0, 1);
        for (at, Memory { input, recurrent, cell }) in self.layers.iter().enumerate() {
            if at > 0 {
                sequence = mode.dropout(sequence, self.dropout);
            }
            sequence = cell.run([input, recurrent], sequence);
        }
        let last = sequence.narrow(0, self.steps - 1, 1).flatten(0, 1);
        self.head.answer(mode.dropout(last, self.dropout), mode)
    }

    fn initial(&self, path: &str, shape: &[usize], built: bool) -> Initial {
        match shape {
            // Gates saturate on both sides.
            [inputs, gates] if path.starts_with("layers.") => {
                Initial::glorot(*inputs, gates / self.layers[0].cell.gates())
            }
            _ => self.head.initial_below(path, shape, built),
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
            let (problem, whole) = recall(1, 300, 6);
            let given = [
                ("cell", cell.into()),
                ("layers", 1.into()),
                ("units", 16.into()),
                ("learning_rate", 0.01.into()),
            ];
            let metrics = trained(&Neural(Recurrent), &given, &problem, &whole, 20);
            assert!(metrics["accuracy"] > 0.98, "{cell}: {metrics:?}");
        }
    }
}
