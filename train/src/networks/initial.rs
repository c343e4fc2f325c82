//! Weight initialisation, seeded by the trial's seed and the parameter's path. Replaces burn's
//! initializers, which share one RNG between all trainers of a process.

use burn::tensor::TensorData;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use wallaby_core::seed::Seed;

/// How a parameter is initialised.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Initial {
    /// Keep the value that the module was built with.
    Keep,
    /// Fill with this value.
    Constant(f32),
    /// Draw uniformly from −bound to bound.
    Uniform {
        /// The largest magnitude.
        bound: f32,
    },
    /// Draw from a normal distribution with mean 0.
    Normal {
        /// Its standard deviation.
        deviation: f32,
    },
}

/// Small relative to standardised inputs, so that an unseen category has almost no effect.
const EMBEDDING_STD_DEV: f32 = 0.1;

/// Names of parameters that burn's layers initialize to a constant.
const CONSTANT_NAMES: [&str; 4] = ["gamma", "beta", "running_mean", "running_var"];

impl Initial {
    /// Uniform with variance 2 / inputs, for layers followed by a rectifier.
    ///
    /// Source: He et al., Delving Deep into Rectifiers (ICCV 2015), section 2.2, equation 10.
    pub fn he(inputs: usize) -> Self {
        Self::Uniform { bound: (6.0 / inputs.max(1) as f64).sqrt() as f32 }
    }

    /// Uniform with variance 2 / (inputs + outputs), for layers followed by a saturating
    /// activation or by none.
    ///
    /// Source: Glorot and Bengio, Understanding the Difficulty of Training Deep Feedforward
    /// Neural Networks (AISTATS 2010), section 4.2.1, equation 16.
    pub fn glorot(inputs: usize, outputs: usize) -> Self {
        Self::Uniform { bound: (6.0 / (inputs + outputs).max(1) as f64).sqrt() as f32 }
    }

    /// Uniform with variance 1 / (3 × inputs), the scale of PyTorch's layers. With Adam, shallow networks
    /// learn faster from it than from [`Initial::he`].
    pub(crate) fn small(inputs: usize) -> Self {
        Self::Uniform { bound: (1.0 / inputs.max(1) as f64).sqrt() as f32 }
    }

    /// The default rule. Parameters that the module was `built` with and the constants of
    /// normalisation layers are kept; vectors start at zero; the table of a field `embedding` gets
    /// small normal draws; other matrices `[inputs, outputs]` and convolution kernels
    /// `[outputs, inputs, …]` use [`Initial::he`].
    pub fn usual(path: &str, shape: &[usize], built: bool) -> Self {
        Self::by_shape(path, shape, built, Self::he)
    }

    /// The rule of the built-in networks: as [`Initial::usual`], with [`Initial::small`] weights.
    pub(crate) fn built_in(path: &str, shape: &[usize], built: bool) -> Self {
        Self::by_shape(path, shape, built, Self::small)
    }

    fn by_shape(path: &str, shape: &[usize], built: bool, weights: fn(usize) -> Self) -> Self {
        let name = path.rsplit('.').next().unwrap_or(path);
        if built || CONSTANT_NAMES.contains(&name) {
            return Self::Keep;
        }
        match shape {
            [] | [_] => Self::Constant(0.0),
            _ if is_embedding(path) => Self::Normal { deviation: EMBEDDING_STD_DEV },
            [inputs, _] => weights(*inputs),
            [_, receptive @ ..] => weights(receptive.iter().product()),
        }
    }

    /// The initial values, or `None` to keep the existing ones.
    pub(crate) fn draw(self, trial_seed: Seed, path: &str, shape: &[usize]) -> Option<TensorData> {
        let count = shape.iter().product();
        let mut rng = ChaCha8Rng::from_seed(trial_seed.child("weights").child(path).0);
        let values: Vec<f32> = match self {
            Self::Keep => return None,
            Self::Constant(value) => vec![value; count],
            Self::Uniform { bound } => {
                (0..count).map(|_| bound * symmetric_unit(rng.next_u32())).collect()
            }
            Self::Normal { deviation } => {
                (0..count).map(|_| deviation * normal(&mut rng)).collect()
            }
        };
        Some(TensorData::new(values, shape.to_vec()))
    }
}

/// Whether the parameter at `path` is the table of a field `embedding`.
fn is_embedding(path: &str) -> bool {
    path.strip_suffix("embedding.weight").is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// A standard normal draw. It uses `libm`, so the bits are the same on every machine.
///
/// Source: Box and Muller, A Note on the Generation of Random Normal Deviates (1958).
fn normal(rng: &mut ChaCha8Rng) -> f32 {
    let [first, second] = [(); 2].map(|()| f64::from(rng.next_u32()) / 2f64.powi(32));
    let radius = (-2.0 * libm::log(1.0 - first)).sqrt();
    (radius * libm::cos(std::f64::consts::TAU * second)) as f32
}

/// A number in [−1, 1) from the upper 24 bits, which an `f32` holds exactly.
fn symmetric_unit(bits: u32) -> f32 {
    (bits >> 8) as f32 / (1u32 << 23) as f32 - 1.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(seed: u64, path: &str) -> Vec<f32> {
        let data = Initial::he(24).draw(Seed::of_study(seed), path, &[24, 500]).unwrap();
        data.try_into_vec().unwrap()
    }

    #[test]
    fn he_draws_have_the_variance_of_the_paper() {
        let values = values(1, "weight");
        let count = values.len() as f32;
        let mean = values.iter().sum::<f32>() / count;
        let variance = values.iter().map(|value| value * value).sum::<f32>() / count;
        assert!(mean.abs() < 0.01, "{mean}");
        assert!((variance - 2.0 / 24.0).abs() < 0.003, "{variance}");
    }

    #[test]
    fn normal_draws_have_their_standard_deviation() {
        let initial = Initial::Normal { deviation: 0.1 };
        let data = initial.draw(Seed::of_study(1), "", &[12_000]).unwrap();
        let values: Vec<f32> = data.try_into_vec().unwrap();
        let within = |bound: f32| values.iter().filter(|value| value.abs() < bound).count();
        // 68.3 and 95.4 per cent.
        assert!((8_000..8_400).contains(&within(0.1)), "{}", within(0.1));
        assert!((11_350..11_550).contains(&within(0.2)), "{}", within(0.2));
    }

    #[test]
    fn draws_depend_on_seed_and_path() {
        assert_eq!(values(1, "a"), values(1, "a"));
        assert_ne!(values(1, "a"), values(1, "b"));
        assert_ne!(values(1, "a"), values(2, "a"));
    }

    #[test]
    fn default_rule_depends_on_shape_and_name() {
        assert_eq!(Initial::usual("norm.gamma", &[8], false), Initial::Keep);
        assert_eq!(Initial::usual("scale", &[8], true), Initial::Keep);
        assert_eq!(Initial::usual("linear.bias", &[8], false), Initial::Constant(0.0));
        assert_eq!(Initial::usual("linear.weight", &[6, 8], false), Initial::he(6));
        let table = Initial::usual("inputs.embedding.weight", &[6, 8], false);
        assert_eq!(table, Initial::Normal { deviation: EMBEDDING_STD_DEV });
        assert_eq!(Initial::usual("no_embedding.weight", &[6, 8], false), Initial::he(6));
        assert_eq!(Initial::usual("conv.weight", &[8, 2, 3, 3], false), Initial::he(18));
    }
}
