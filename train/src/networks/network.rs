//! Bring your own network: what a burn module must add to be trained by [`crate::Neural`].
//! Declares contracts only.

use crate::families::mlp::Perceptron;
use crate::{Batch, Initial, Mode, UnitError};
use burn::module::Module;
use burn::nn::BatchNorm;
use burn::tensor::{Device, Tensor};
use wallaby_core::parameter::Parameter;
use wallaby_core::value::Config;
use wallaby_data::Problem;

/// A burn module that maps a batch to predictions.
pub trait Network: Module {
    /// Returns `[rows, outputs]`: one logit for each class, or one value. All randomness must come
    /// from `mode`. A network that wants one input matrix, whatever the data, starts with a
    /// [`crate::InputLayer`].
    fn forward(&self, batch: Batch, mode: &mut Mode) -> Tensor<2>;

    /// The network as an MLP, if it is exactly that. MLPs have a faster training path on the CPU,
    /// several times as fast for small ones.
    fn as_perceptron(&self) -> Option<&Perceptron> {
        None
    }

    /// The layers whose statistics are recomputed after each epoch.
    #[doc(hidden)]
    fn batch_norms(&mut self) -> Vec<&mut BatchNorm> {
        Vec::new()
    }

    /// The initialiser of the parameter at `path` (field names joined by dots) with shape `shape`.
    /// `built` is whether the module was built with a value rather than a lazy initializer.
    ///
    /// This replaces burn's own initializers, which draw from an RNG shared by the process. See
    /// [`Initial::usual`] for the default rule.
    fn initial(&self, path: &str, shape: &[usize], built: bool) -> Initial {
        Initial::usual(path, shape, built)
    }
}

/// A family of networks: how to build one from a configuration.
pub trait Architecture: Send + Sync {
    type Network: Network;

    /// The name in `[model] family = "…"`.
    fn name(&self) -> &'static str;

    /// A one-line description, shown by `wallaby models`.
    fn about(&self) -> &'static str {
        ""
    }

    /// Whether it flushes subnormals on the CPU, and predicts in batches that fit the caches. A user's
    /// network always computes as burn does.
    #[doc(hidden)]
    fn is_built_in(&self) -> bool {
        false
    }

    /// Its own hyperparameters; [`crate::Neural`] adds those of training (optimizer, batch size …).
    fn parameters(&self) -> Vec<Parameter>;

    /// The number of activations per example besides the outputs of its linear layers. Override it
    /// for networks that apply a layer at each step, use attention, or downsample images. The
    /// memory estimate and inference batch size follow from it. By default, each convolution counts
    /// with an output for every pixel.
    fn inner_values(&self, config: &Config, problem: &Problem) -> Option<usize> {
        let _ = (config, problem);
        None
    }

    /// Builds a network for this configuration and problem on `device`. The values were checked
    /// against [`Architecture::parameters`], and the weights are overwritten afterwards.
    ///
    /// # Errors
    /// [`UnitError::UnfitInputs`] if it does not support the inputs, or another error if the
    /// combination of values is invalid.
    fn build(
        &self,
        config: &Config,
        problem: &Problem,
        device: &Device,
    ) -> Result<Self::Network, UnitError>;
}
