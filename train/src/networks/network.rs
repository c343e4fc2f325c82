//! Bring your own network: what a burn module must add to be trained by [`crate::Neural`].
//! Declares contracts only.

use crate::families::mlp::Perceptron;
use crate::{Batch, Initial, Mode, UnitError};
use burn::module::Module;
use burn::tensor::{Device, Tensor};
use wallaby_core::parameter::Parameter;
use wallaby_core::value::Config;
use wallaby_data::Problem;

/// A burn module from examples to answers.
pub trait Network: Module {
    /// The answer is `[rows, outputs]`: one unnormalised score (logit) for each class, or one value.
    /// Randomness comes from `mode` alone. Networks that want a table of numbers, whatever the data
    /// holds, begin with a [`crate::InputLayer`].
    fn forward(&self, batch: Batch, mode: &mut Mode) -> Tensor<2>;

    /// The network as a perceptron, if it is nothing else: on the processor those learn faster, small ones
    /// several times as fast.
    fn as_perceptron(&self) -> Option<&Perceptron> {
        None
    }

    /// The first value of the parameter at `path` (field names joined by dots) of shape `shape`.
    /// `built` tells whether the module was built with a value rather than a lazy initializer.
    ///
    /// burn's own initializers draw from a generator shared by the process; this is what replaces
    /// them. See [`Initial::usual`] for the default rule.
    fn initial(&self, path: &str, shape: &[usize], built: bool) -> Initial {
        Initial::usual(path, shape, built)
    }
}

/// A family of networks: how to build one from a configuration.
pub trait Architecture: Send + Sync {
    /// What it builds.
    type Network: Network;

    /// The name in `[model] family = "…"`.
    fn name(&self) -> &'static str;

    /// What it is and what it is for, in a few words: `wallaby models` shows them.
    fn about(&self) -> &'static str {
        ""
    }

    /// Its own parameters; [`crate::Neural`] adds those of training (optimizer, batch size …).
    fn parameters(&self) -> Vec<Parameter>;

    /// How many numbers it makes of an example beside the answers of its linear layers: for networks that
    /// use a layer for each step, compare steps, or make images smaller. Memory and the size of batches
    /// follow from it. If it does not say, each convolution counts with an answer for each pixel.
    fn inner_values(&self, config: &Config, problem: &Problem) -> Option<usize> {
        let _ = (config, problem);
        None
    }

    /// A network for this configuration and problem on that device. Values are accepted by
    /// [`Architecture::parameters`]; weights are overwritten afterwards.
    ///
    /// # Errors
    /// [`UnitError::UnfitInputs`] if it has no use for some of the inputs; or the combination of
    /// values makes no network.
    fn build(
        &self,
        config: &Config,
        problem: &Problem,
        device: &Device,
    ) -> Result<Self::Network, UnitError>;
}
