//! Convolutional networks for images, the family `cnn`: blocks of a convolution and a pooling that
//! halves the image, then an MLP head, which also gets all other inputs.

use crate::families::mlp::{Perceptron, widths};
use crate::kernels::images::{Pooling, batch_norm, convolve, flatten, pool};
use crate::settings::Settings;
use crate::units::augmentation::Augmentation;
use crate::{Activation, Architecture, Batch, Initial, Mlp, Mode, Network, UnitError};
use burn::module::Module;
use burn::nn::conv::{Conv2d, Conv2dConfig};
use burn::nn::{BatchNorm, BatchNormConfig, PaddingConfig2d};
use burn::tensor::{Device, Tensor};
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::space::Domain;
use wallaby_core::value::Config;
use wallaby_data::{Inputs, Problem};

/// The default search space of channel counts, for small images.
const BLOCKS: &[&[i64]] = &[&[16, 32], &[32, 64], &[32, 64, 128]];

const CHANNELS: &str = "Output channels of each block; a block halves the height and width.";
const KERNEL: &str = "Convolution kernel size.";
const NORM: &str = "Apply batch normalisation after each convolution.";
const POOLING: &str = "Type of 2 × 2 pooling.";

/// The architecture of the family `cnn`.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Cnn;

/// A convolutional network.
#[derive(Debug, Module)]
pub(crate) struct Convolutional {
    blocks: Vec<Block>,
    head: Perceptron,
    #[module(skip)]
    augmentation: Augmentation,
}

/// A convolution, with its batch normalisation, pooling and activation.
#[derive(Debug, Module)]
pub(crate) struct Block {
    convolution: Conv2d,
    norm: Option<BatchNorm>,
    #[module(skip)]
    activation: Activation,
    #[module(skip)]
    pooling: Pooling,
}

impl Architecture for Cnn {
    type Network = Convolutional;

    fn name(&self) -> &'static str {
        "cnn"
    }

    fn is_built_in(&self) -> bool {
        true
    }

    fn about(&self) -> &'static str {
        "convolutional network, for images"
    }

    fn parameters(&self) -> Vec<Parameter> {
        let blocks = Domain::Choice(BLOCKS.iter().copied().map(widths).collect());
        let channels = Accepts::Ints { low: 1, high: 4096, length: 12 };
        let kernel = Accepts::Int { low: 1, high: 31 };
        let pooling = Accepts::Words(vec!["max", "mean"]);
        let mut parameters = Mlp.parameters();
        parameters.extend([
            Parameter::new("channels", channels, widths(&[32, 64]), CHANNELS)
                .searched(blocks)
                .shaping(),
            Parameter::new("kernel", kernel, 3, KERNEL).shaping(),
            Parameter::new("batch_norm", Accepts::Bool, false, NORM).shaping(),
            Parameter::new("pooling", pooling, "max", POOLING),
        ]);
        parameters.extend(Augmentation::parameters());
        parameters
    }

    fn inner_values(&self, config: &Config, problem: &Problem) -> Option<usize> {
        let settings = Settings(config);
        let (_, mut height, mut width) = image_shape(&problem.inputs, self.name()).ok()?;
        // When pooling is fused into the convolution, the unpooled output is never stored.
        let is_fused =
            !settings.flag("batch_norm").ok()? && settings.string("pooling").ok()? == "max";
        let values = settings.counts("channels").ok()?.into_iter().map(|channels| {
            let before = if is_fused { 0 } else { height * width };
            (height, width) = (halved(height), halved(width));
            channels * (before + height * width)
        });
        Some(values.sum())
    }

    fn build(
        &self,
        config: &Config,
        problem: &Problem,
        device: &Device,
    ) -> Result<Convolutional, UnitError> {
        let settings = Settings(config);
        let (mut channels, mut height, mut width) = image_shape(&problem.inputs, self.name())?;
        let kernel = [settings.count("kernel")?; 2];
        let has_norm = settings.flag("batch_norm")?;
        let activation = settings.activation()?;
        let pooling =
            if settings.string("pooling")? == "max" { Pooling::Max } else { Pooling::Mean };
        let mut block = |out: usize| {
            let convolution =
                Conv2dConfig::new([channels, out], kernel).with_padding(PaddingConfig2d::Same);
            (channels, height, width) = (out, halved(height), halved(width));
            Block {
                convolution: convolution.with_bias(!has_norm).init(device),
                norm: has_norm.then(|| BatchNormConfig::new(out).init(device)),
                activation,
                pooling,
            }
        };
        let blocks = settings.counts("channels")?.into_iter().map(&mut block).collect();
        let features = channels * height * width;
        let others = Inputs { image: None, ..problem.inputs.clone() };
        let head = Perceptron::from_config(config, &others, features, problem.outputs(), device)?;
        Ok(Convolutional { blocks, head, augmentation: Augmentation::from_settings(settings)? })
    }
}

/// The channels, height and width of a problem's images. The steps of an example are stacked as
/// channels.
pub(crate) fn image_shape(
    inputs: &Inputs,
    family: &'static str,
) -> Result<(usize, usize, usize), UnitError> {
    let Some(image) = inputs.image else {
        let reason = "needs images, and this data has none".to_owned();
        return Err(UnitError::UnfitInputs { family, reason });
    };
    let channels = image.size.channels as usize * inputs.steps.max(1) as usize;
    Ok((channels, image.size.height as usize, image.size.width as usize))
}

/// A side's length after pooling; at least 1.
fn halved(length: usize) -> usize {
    (length / 2).max(1)
}

impl Block {
    /// Channels-last. The activation follows the pooling, which leaves it a quarter of the values.
    fn forward(&self, images: Tensor<4>) -> Tensor<4> {
        if self.norm.is_none() && self.pooling == Pooling::Max {
            return convolve(&self.convolution, images, true, Some(self.activation));
        }
        let mut images = convolve(&self.convolution, images, false, None);
        if let Some(norm) = &self.norm {
            images = batch_norm(norm, images, None, false);
        }
        self.activation.forward(pool(images, self.pooling))
    }
}

impl Network for Convolutional {
    fn forward(&self, mut batch: Batch, mode: &mut Mode) -> Tensor<2> {
        let images = self.augmentation.take_from(&mut batch, mode);
        let images = self.blocks.iter().fold(images, |images, block| block.forward(images));
        self.head.forward_head(flatten(images), batch, mode)
    }

    fn batch_norms(&mut self) -> Vec<&mut BatchNorm> {
        self.blocks.iter_mut().filter_map(|block| block.norm.as_mut()).collect()
    }

    fn initial(&self, path: &str, shape: &[usize], built: bool) -> Initial {
        self.head.initial_with_head(path, shape, built)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{bars, trained};
    use crate::{Neural, synthetic};

    #[test]
    fn learns_a_pattern_at_any_position() {
        let (problem, all_rows) = bars(1, 400);
        let overrides = [("channels", widths(&[8])), ("hidden", widths(&[16]))];
        let metrics = trained(&Neural(Cnn), &overrides, &problem, &all_rows, 15);
        assert!(metrics["accuracy"] > 0.98, "{metrics:?}");
    }

    #[test]
    fn table_without_images_is_rejected() {
        let (problem, _) = synthetic::classification(1, 4, 3, 2);
        let config = wallaby_core::parameter::complete(&Cnn.parameters(), &Config::new());
        let error = Cnn.build(&config, &problem, &Device::flex()).unwrap_err().to_string();
        assert_eq!(error, "family cnn needs images, and this data has none");
    }
}
