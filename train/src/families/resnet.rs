//! Residual networks for images, the family `resnet`: three stages of residual blocks, each stage
//! with half the height and width and twice the channels of the one before.
//!
//! Source: He et al., Deep Residual Learning for Image Recognition (2015), section 4.2.

use crate::families::cnn::image_shape;
use crate::families::mlp::Perceptron;
use crate::kernels::images::{batch_norm, convolve};
use crate::kernels::sequence::mean_pool;
use crate::settings::Settings;
use crate::units::augmentation::Augmentation;
use crate::{Architecture, Batch, Initial, Mlp, Mode, Network, UnitError};
use burn::module::Module;
use burn::nn::conv::{Conv2d, Conv2dConfig};
use burn::nn::{BatchNorm, BatchNormConfig, PaddingConfig2d};
use burn::tensor::{Device, Tensor};
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::space::Domain;
use wallaby_core::value::{Config, Value};
use wallaby_data::{Inputs, Problem};

const STAGES: usize = 3;

const DEPTH: &str = "Residual blocks in each of the three stages; a block has two convolutions.";
const WIDTH: &str = "Channels of the first stage; each later stage doubles them.";

/// The architecture of the family `resnet`.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Resnet;

/// A residual network.
#[derive(Debug, Module)]
pub(crate) struct Residual {
    entry: Convolution,
    blocks: Vec<Block>,
    head: Perceptron,
    #[module(skip)]
    augmentation: Augmentation,
}

/// A residual block: two convolutions, whose output is added to the input.
#[derive(Debug, Module)]
pub(crate) struct Block {
    first: Convolution,
    second: Convolution,
    /// A projection shortcut, if the output shape differs from the input's.
    shortcut: Option<Convolution>,
}

/// A convolution with its normalisation.
#[derive(Debug, Module)]
pub(crate) struct Convolution {
    convolution: Conv2d,
    norm: BatchNorm,
}

impl Architecture for Resnet {
    type Network = Residual;

    fn name(&self) -> &'static str {
        "resnet"
    }

    fn is_built_in(&self) -> bool {
        true
    }

    fn about(&self) -> &'static str {
        "residual network, for images"
    }

    fn parameters(&self) -> Vec<Parameter> {
        let one_of = |values: [i64; 3]| Domain::of(values.map(Value::Int).into());
        let depth = Accepts::Int { low: 1, high: 64 };
        let width = Accepts::Int { low: 1, high: 1024 };
        let mut parameters = Mlp.parameters();
        parameters.extend([
            Parameter::new("depth", depth, 1, DEPTH).searched(one_of([1, 2, 3])).shaping(),
            Parameter::new("width", width, 16, WIDTH).searched(one_of([8, 16, 32])).shaping(),
        ]);
        parameters.extend(Augmentation::parameters());
        parameters
    }

    fn inner_values(&self, config: &Config, problem: &Problem) -> Option<usize> {
        let settings = Settings(config);
        let (_, height, width) = image_shape(&problem.inputs, self.name()).ok()?;
        let depth = settings.count("depth").ok()?;
        let channels = settings.count("width").ok()?;
        // Each stage has twice the channels of the one before, and a quarter of its pixels.
        let of_stage =
            |stage| (2 * depth + 1) * (channels * height * width).div_ceil(1usize << stage);
        Some((0..STAGES).map(of_stage).sum())
    }

    fn build(
        &self,
        config: &Config,
        problem: &Problem,
        device: &Device,
    ) -> Result<Residual, UnitError> {
        let settings = Settings(config);
        let (channels, _, _) = image_shape(&problem.inputs, self.name())?;
        let depth = settings.count("depth")?;
        let width = settings.count("width")?;
        let entry = Convolution::new([channels, width], 3, 1, device);
        let mut before = width;
        let blocks = (0..STAGES * depth).map(|at| {
            let after = width << (at / depth);
            let block = Block::new([before, after], device);
            before = after;
            block
        });
        let blocks = blocks.collect();
        let others = Inputs { image: None, ..problem.inputs.clone() };
        let head = Perceptron::from_config(config, &others, before, problem.outputs(), device)?;
        Ok(Residual { entry, blocks, head, augmentation: Augmentation::from_settings(settings)? })
    }
}

impl Convolution {
    fn new(channels: [usize; 2], kernel: usize, stride: usize, device: &Device) -> Self {
        // This padding preserves the image size at a stride of 1.
        let padding = kernel / 2;
        let convolution = Conv2dConfig::new(channels, [kernel; 2])
            .with_stride([stride; 2])
            .with_padding(PaddingConfig2d::Explicit(padding, padding, padding, padding))
            .with_bias(false);
        let norm = BatchNormConfig::new(channels[1]);
        Self { convolution: convolution.init(device), norm: norm.init(device) }
    }

    /// Channels-last. Adds `residual` before the ReLU, if there is one.
    fn forward(&self, image: Tensor<4>, residual: Option<Tensor<4>>, relu: bool) -> Tensor<4> {
        batch_norm(&self.norm, convolve(&self.convolution, image, false, None), residual, relu)
    }
}

impl Block {
    fn new(channels: [usize; 2], device: &Device) -> Self {
        let [before, after] = channels;
        let stride = if before == after { 1 } else { 2 };
        Self {
            first: Convolution::new(channels, 3, stride, device),
            second: Convolution::new([after, after], 3, 1, device),
            shortcut: (before != after).then(|| Convolution::new(channels, 1, stride, device)),
        }
    }

    fn forward(&self, image: Tensor<4>) -> Tensor<4> {
        let hidden = self.first.forward(image.clone(), None, true);
        let residual = match &self.shortcut {
            Some(shortcut) => shortcut.forward(image, None, false),
            None => image,
        };
        self.second.forward(hidden, Some(residual), true)
    }
}

impl Network for Residual {
    fn forward(&self, mut batch: Batch, mode: &mut Mode) -> Tensor<2> {
        let images = self.augmentation.take_from(&mut batch, mode);
        let images = self.entry.forward(images, None, true);
        let images = self.blocks.iter().fold(images, |images, block| block.forward(images));
        self.head.forward_head(mean_pool(images.flatten(1, 2)), batch, mode)
    }

    fn batch_norms(&mut self) -> Vec<&mut BatchNorm> {
        let layers = self.blocks.iter_mut().flat_map(|block| {
            [&mut block.first, &mut block.second].into_iter().chain(&mut block.shortcut)
        });
        layers.chain([&mut self.entry]).map(|layer| &mut layer.norm).collect()
    }

    fn initial(&self, path: &str, shape: &[usize], built: bool) -> Initial {
        let last = format!("head.layers.{}.weight", self.head.layers.len() - 1);
        match shape {
            // Globally pooled features vary little, so a head with small weights would learn
            // slowly.
            [inputs, outputs] if path == last => Initial::glorot(*inputs, *outputs),
            [inputs, _]
                if path.starts_with("head.layers.") && !self.head.activation.saturates() =>
            {
                Initial::he(*inputs)
            }
            _ => self.head.initial_with_head(path, shape, built),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Neural;
    use crate::testing::{bars, trained};

    #[test]
    fn learns_a_pattern_at_any_position() {
        let (problem, all_rows) = bars(1, 300);
        let metrics = trained(&Neural(Resnet), &[("width", 4.into())], &problem, &all_rows, 12);
        assert!(metrics["accuracy"] > 0.98, "{metrics:?}");
    }
}
