//! The multilayer perceptron, the family `mlp`: linear layers with an activation and dropout
//! between them, over all inputs concatenated. Without hidden layers it is linear or logistic
//! regression.

use crate::kernels::dense::dense;
use crate::settings::Settings;
use crate::{Activation, Architecture, Batch, Initial, InputLayer, Mode, Network, UnitError};
use burn::module::Module;
use burn::nn::{Linear, LinearConfig};
use burn::tensor::{Device, Tensor};
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::space::{Domain, Scale};
use wallaby_core::value::{Config, Value};
use wallaby_data::{Inputs, Problem};

/// The default search space of hidden layers, for small and medium tables.
const SHAPES: &[&[i64]] = &[&[32], &[128], &[256], &[64, 32], &[128, 64], &[256, 128]];

const HIDDEN: &str = "Hidden layer sizes; an empty list gives a linear model.";
const DROPOUT: &str = "Dropout rate of hidden layers and categorical embeddings.";

/// The architecture of the family `mlp`.
#[derive(Debug, Clone, Copy, Default)]
pub struct Mlp;

/// A multilayer perceptron.
#[derive(Debug, Module)]
pub struct Perceptron {
    pub(crate) inputs: InputLayer,
    pub(crate) layers: Vec<Linear>,
    #[module(skip)]
    pub(crate) activation: Activation,
    #[module(skip)]
    pub(crate) dropout: f64,
}

impl Architecture for Mlp {
    type Network = Perceptron;

    fn name(&self) -> &'static str {
        "mlp"
    }

    fn is_built_in(&self) -> bool {
        true
    }

    fn about(&self) -> &'static str {
        "multilayer perceptron (MLP), for any data"
    }

    fn parameters(&self) -> Vec<Parameter> {
        let shapes = Domain::Choice(SHAPES.iter().copied().map(widths).collect());
        let dropout_rates =
            Domain::Float { low: 0.0, high: 0.5, scale: Scale::Linear, points: Some(3) };
        let hidden = Accepts::Ints { low: 1, high: 65_536, length: 16 };
        let activation = Accepts::Words(Activation::NAMES.to_vec());
        let dropout = Accepts::Float { low: 0.0, high: 0.95, open: false };
        let embedding = Accepts::Int { low: 1, high: 1024 };
        vec![
            Parameter::new("hidden", hidden, widths(&[128]), HIDDEN).searched(shapes).shaping(),
            Parameter::new("activation", activation, "relu", "Activation of the hidden layers."),
            Parameter::new("dropout", dropout, 0.0, DROPOUT).searched(dropout_rates),
            Parameter::new("embedding", embedding, 8, "Categorical embedding dimension.").shaping(),
        ]
    }

    fn build(
        &self,
        config: &Config,
        problem: &Problem,
        device: &Device,
    ) -> Result<Perceptron, UnitError> {
        Perceptron::from_config(config, &problem.inputs, 0, problem.outputs(), device)
    }
}

impl Perceptron {
    /// An MLP configured by `config`, over `inputs` plus `features` values from earlier layers.
    pub(crate) fn from_config(
        config: &Config,
        inputs: &Inputs,
        features: usize,
        outputs: usize,
        device: &Device,
    ) -> Result<Self, UnitError> {
        let settings = Settings(config);
        let embedding = settings.count("embedding")?;
        let dropout = settings.number("dropout")?;
        let inputs = InputLayer::new(inputs, embedding, device).with_dropout(dropout);
        let widths = [&[features + inputs.width()], &*settings.counts("hidden")?, &[outputs]];
        let activation = settings.activation()?;
        Ok(Self { activation, dropout, ..Self::new(inputs, &widths.concat(), device) })
    }

    /// Layers of these widths, the first of which is the input width.
    pub(crate) fn new(inputs: InputLayer, widths: &[usize], device: &Device) -> Self {
        let steps = widths.windows(2).map(|pair| (pair[0], pair[1]));
        let linear = |(inputs, outputs)| LinearConfig::new(inputs, outputs).init(device);
        let layers = steps.map(linear).collect();
        Self { inputs, layers, activation: Activation::Relu, dropout: 0.0 }
    }

    /// The forward pass as a head: over the `features` of earlier layers, concatenated with the
    /// batch's other inputs.
    pub(crate) fn forward_head(
        &self,
        features: Tensor<2>,
        batch: Batch,
        mode: &mut Mode,
    ) -> Tensor<2> {
        let values = match self.inputs.width() {
            0 => features,
            _ => Tensor::cat(vec![features, self.inputs.forward(batch, mode)], 1),
        };
        self.forward_layers(values, mode)
    }

    /// The initialiser of a parameter in a network whose field `head` is this MLP.
    pub(crate) fn initial_with_head(&self, path: &str, shape: &[usize], built: bool) -> Initial {
        match path.strip_prefix("head.") {
            Some(path) => self.initial(path, shape, built),
            None => Initial::built_in(path, shape, built),
        }
    }

    /// The forward pass from the input of the first linear layer.
    pub(crate) fn forward_layers(&self, mut values: Tensor<2>, mode: &mut Mode) -> Tensor<2> {
        let Some((last, hidden)) = self.layers.split_last() else { return values };
        for layer in hidden {
            values = dense(layer, values, Some(self.activation));
            values = mode.dropout(values, self.dropout);
        }
        dense(last, values, None)
    }
}

pub(crate) fn widths(widths: &[i64]) -> Value {
    Value::List(widths.iter().copied().map(Value::Int).collect())
}

impl Network for Perceptron {
    fn forward(&self, batch: Batch, mode: &mut Mode) -> Tensor<2> {
        self.forward_layers(self.inputs.forward(batch, mode), mode)
    }

    fn as_perceptron(&self) -> Option<&Perceptron> {
        Some(self)
    }

    fn initial(&self, path: &str, shape: &[usize], built: bool) -> Initial {
        match shape {
            [inputs, outputs] if path.starts_with("layers.") && self.activation.saturates() => {
                Initial::glorot(*inputs, *outputs)
            }
            _ => Initial::built_in(path, shape, built),
        }
    }
}

#[cfg(test)]
#[path = "mlp_tests.rs"]
mod tests;
