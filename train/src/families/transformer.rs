//! Small transformer encoders for sequences, the family `transformer`: full self-attention, then
//! mean pooling over the steps.
//!
//! Source: Vaswani et al., Attention Is All You Need (2017), section 3, the encoder, with
//! normalisation before each part as in Xiong et al., On Layer Normalization in the Transformer
//! Architecture (2020), section 3.

use crate::families::mlp::Perceptron;
use crate::families::sequence::{self, sequence_length};
use crate::kernels::attention::self_attention;
use crate::kernels::dense::dense;
use crate::kernels::layer_norm::layer_norm;
use crate::kernels::sequence::{add_positions, mean_pool};
use crate::settings::Settings;
use crate::{Activation, Architecture, Batch, Initial, InputLayer, Mode, Network, UnitError};
use burn::module::Module;
use burn::nn::attention::{MultiHeadAttention, MultiHeadAttentionConfig};
use burn::nn::{Embedding, EmbeddingConfig, LayerNorm, LayerNormConfig, Linear, LinearConfig};
use burn::tensor::{Device, Tensor};
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::value::Config;
use wallaby_data::{Inputs, Problem};

const HEADS: &str = "Number of attention heads; must divide `units`.";

/// The width of the feed-forward layer, as a multiple of the model width.
const FEED_FORWARD_RATIO: usize = 4;

/// The architecture of the family `transformer`.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Transformer;

/// A transformer encoder with an MLP head.
#[derive(Debug, Module)]
pub(crate) struct Encoder {
    inputs: InputLayer,
    entry: Linear,
    /// Learned positional embeddings.
    places: Embedding,
    blocks: Vec<Block>,
    norm: LayerNorm,
    head: Perceptron,
    #[module(skip)]
    dropout: f64,
}

/// A pre-norm encoder block. `look` is the self-attention and `before_look` its layer norm; `wide`
/// and `narrow` are the feed-forward layers and `before_thought` their layer norm. The field names
/// are stored in checkpoints.
#[derive(Debug, Module)]
pub(crate) struct Block {
    before_look: LayerNorm,
    look: MultiHeadAttention,
    before_thought: LayerNorm,
    wide: Linear,
    narrow: Linear,
    #[module(skip)]
    activation: Activation,
}

impl Architecture for Transformer {
    type Network = Encoder;

    fn name(&self) -> &'static str {
        "transformer"
    }

    fn is_built_in(&self) -> bool {
        true
    }

    fn about(&self) -> &'static str {
        "small transformer, for sequences"
    }

    fn parameters(&self) -> Vec<Parameter> {
        let mut parameters = sequence::parameters();
        let heads = Accepts::Int { low: 1, high: 256 };
        parameters.push(Parameter::new("heads", heads, 4, HEADS).shaping());
        parameters
    }

    fn inner_values(&self, config: &Config, problem: &Problem) -> Option<usize> {
        let heads = Settings(config).count("heads").unwrap_or_default();
        Some(sequence::activation_count(config, problem, 8 + 2 * FEED_FORWARD_RATIO, heads))
    }

    fn build(
        &self,
        config: &Config,
        problem: &Problem,
        device: &Device,
    ) -> Result<Encoder, UnitError> {
        let settings = Settings(config);
        let steps = sequence_length(&problem.inputs, self.name())?;
        let units = settings.count("units")?;
        let heads = settings.count("heads")?;
        if units % heads != 0 {
            return Err(UnitError::BadConfig {
                parameter: "heads".to_owned(),
                found: heads.to_string(),
                expected: format!("a number that divides units = {units}"),
            });
        }
        let dropout = settings.number("dropout")?;
        let step = Inputs { steps: 1, ..problem.inputs.clone() };
        let inputs = InputLayer::new(&step, settings.count("embedding")?, device);
        let linear = |from, to| LinearConfig::new(from, to).init(device);
        let norm = || LayerNormConfig::new(units).init(device);
        let activation = settings.activation()?;
        let block = |_| Block {
            before_look: norm(),
            // burn's own dropout would draw from an RNG that all trainers share.
            look: MultiHeadAttentionConfig::new(units, heads).with_dropout(0.0).init(device),
            before_thought: norm(),
            wide: linear(units, FEED_FORWARD_RATIO * units),
            narrow: linear(FEED_FORWARD_RATIO * units, units),
            activation,
        };
        Ok(Encoder {
            entry: linear(inputs.width(), units),
            places: EmbeddingConfig::new(steps, units).init(device),
            blocks: (0..settings.count("layers")?).map(block).collect(),
            norm: norm(),
            head: Perceptron::from_config(
                config,
                &Inputs::default(),
                units,
                problem.outputs(),
                device,
            )?,
            inputs: inputs.with_dropout(dropout),
            dropout,
        })
    }
}

impl Block {
    fn forward(&self, steps: Tensor<3>, dropout: f64, mode: &mut Mode) -> Tensor<3> {
        let attended = self_attention(&self.look, layer_norm(&self.before_look, steps.clone()));
        let steps = steps + mode.dropout(attended, dropout);
        let normalised = layer_norm(&self.before_thought, steps.clone());
        let feed_forward =
            dense(&self.narrow, dense(&self.wide, normalised, Some(self.activation)), None);
        steps + mode.dropout(feed_forward, dropout)
    }
}

impl Network for Encoder {
    fn forward(&self, batch: Batch, mode: &mut Mode) -> Tensor<2> {
        let positions = self.places.weight.val();
        let [steps, units] = positions.dims();
        let projected = dense(&self.entry, self.inputs.forward(batch.unfolded(steps), mode), None);
        let rows = projected.dims()[0] / steps;
        let mut values = add_positions(projected.reshape([rows, steps, units]), positions);
        for block in &self.blocks {
            values = block.forward(values, self.dropout, mode);
        }
        self.head.forward_layers(mean_pool(layer_norm(&self.norm, values)), mode)
    }

    fn initial(&self, path: &str, shape: &[usize], built: bool) -> Initial {
        match shape {
            // As large as the inputs, or mean pooling would lose the order of the steps.
            [_, _] if path == "places.weight" => Initial::Normal { deviation: 1.0 },
            [inputs, outputs] if path.contains(".look.") => Initial::glorot(*inputs, *outputs),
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
    fn attends_to_the_first_step() {
        let (problem, all_rows) = recall(1, 300, 6);
        let overrides = [("layers", 1.into()), ("units", 16.into())];
        let metrics = trained(&Neural(Transformer), &overrides, &problem, &all_rows, 25);
        assert!(metrics["accuracy"] > 0.98, "{metrics:?}");
    }

    #[test]
    fn heads_that_do_not_divide_the_units_are_rejected() {
        let (problem, _) = recall(1, 4, 3);
        let overrides = Config::from([("heads".to_owned(), 5.into())]);
        let config = wallaby_core::parameter::complete(&Transformer.parameters(), &overrides);
        let error = Transformer.build(&config, &problem, &Device::flex()).unwrap_err();
        let expected = "parameter heads is 5, expected a number that divides units = 64";
        assert_eq!(error.to_string(), expected);
    }
}
