//! Recurrent networks for sequences, the family `recurrent`: they read an example step by step, and
//! answer from what they remember at its end.

use crate::families::mlp::Perceptron;
use crate::families::sequence::{self, steps_of};
use crate::settings::Settings;
use crate::{Architecture, Batch, Initial, InputLayer, Mode, Network, UnitError};
use burn::module::Module;
use burn::nn::{Linear, LinearConfig};
use burn::tensor::activation::{sigmoid, tanh};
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

/// A layer that remembers: `units` numbers of an example.
#[derive(Debug, Module)]
pub(crate) struct Memory {
    /// Of the step, to all gates side by side.
    input: Linear,
    /// Of what is remembered, to the same.
    recurrent: Linear,
    #[module(skip)]
    cell: Cell,
}

/// How memory is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cell {
    /// Cho et al., Learning Phrase Representations using RNN Encoder-Decoder (EMNLP 2014), section
    /// 2.3; the gate of the reset is applied after the product, which is one product less.
    Gru,
    /// Hochreiter and Schmidhuber, Long Short-Term Memory (1997), with the gate of Gers et al.,
    /// Learning to Forget (2000), which is open at first.
    Lstm,
}

impl Cell {
    fn gates(self) -> usize {
        match self {
            Self::Gru => 3,
            Self::Lstm => 4,
        }
    }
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
        let (units, dropout) = (settings.count("units")?, settings.number("dropout")?);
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

impl Memory {
    /// What is remembered after each step.
    fn forward(&self, steps: Vec<Tensor<2>>) -> Vec<Tensor<2>> {
        let Some(first) = steps.first() else { return steps };
        let [units, _] = self.recurrent.weight.dims();
        let empty = Tensor::zeros([first.dims()[0], units], &first.device());
        let mut kept = [empty.clone(), empty];
        let read = |step| {
            kept = self.read(step, kept.clone());
            kept[0].clone()
        };
        steps.into_iter().map(read).collect()
    }

    /// What is remembered after one more step: what the layer tells, and what an LSTM keeps to itself.
    fn read(&self, step: Tensor<2>, [told, kept]: [Tensor<2>; 2]) -> [Tensor<2>; 2] {
        let input = self.input.forward(step);
        let recurrent = self.recurrent.forward(told.clone());
        let units = told.dims()[1];
        let part = |of: &Tensor<2>, at: usize, parts: usize| {
            of.clone().narrow(1, at * units, parts * units)
        };
        match self.cell {
            Cell::Gru => {
                let gates = sigmoid(part(&input, 0, 2) + part(&recurrent, 0, 2));
                let new = tanh(part(&input, 2, 1) + part(&gates, 0, 1) * part(&recurrent, 2, 1));
                let told = new.clone() + part(&gates, 1, 1) * (told - new);
                [told, kept]
            }
            Cell::Lstm => {
                let sum = input + recurrent;
                let (enter, leave) = (sigmoid(part(&sum, 0, 1)), sigmoid(part(&sum, 1, 1)));
                // Open at first: what is to be forgotten is learnt.
                let keep = sigmoid(part(&sum, 2, 1) + 1.0);
                let kept = keep * kept + enter * tanh(part(&sum, 3, 1));
                [leave * tanh(kept.clone()), kept]
            }
        }
    }
}

impl Network for Reader {
    fn forward(&self, batch: Batch, mode: &mut Mode) -> Tensor<2> {
        let step = |at| self.inputs.forward(batch.step(at, self.steps), mode);
        let mut steps: Vec<Tensor<2>> = (0..self.steps).map(step).collect();
        for (at, layer) in self.layers.iter().enumerate() {
            if at > 0 {
                let between = |step| mode.dropout(step, self.dropout);
                steps = steps.into_iter().map(between).collect();
            }
            steps = layer.forward(steps);
        }
        let last = steps.pop().expect("a sequence has steps");
        self.head.answer(mode.dropout(last, self.dropout), mode)
    }

    fn initial(&self, path: &str, shape: &[usize], built: bool) -> Initial {
        match shape {
            // Gates flatten out on both sides.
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
