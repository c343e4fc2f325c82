//! Whether a forward pass trains, and the randomness it may use then.
//! Nothing else in a forward pass is random.

use burn::tensor::{Tensor, TensorData};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use wallaby_core::seed::Seed;

/// Training, with its own RNG, or evaluation, which is deterministic.
#[derive(Debug, Clone)]
pub struct Mode(Option<ChaCha8Rng>);

impl Mode {
    /// A training pass whose noise comes from `seed`.
    pub fn training(seed: Seed) -> Self {
        Self(Some(ChaCha8Rng::from_seed(seed.0)))
    }

    /// A pass without noise.
    pub fn evaluation() -> Self {
        Self(None)
    }

    /// Whether this is a training pass.
    pub fn is_training(&self) -> bool {
        self.0.is_some()
    }

    /// While training, a random integer below `end`, which must be at least 1.
    pub fn below(&mut self, end: u32) -> Option<u32> {
        let number = u64::from(self.0.as_mut()?.next_u32());
        Some(((number * u64::from(end)) >> 32) as u32)
    }

    /// While training, sets each element to zero with `probability` in [0, 1) and scales the
    /// others by 1 / (1 − probability); otherwise the identity.
    ///
    /// Source: Srivastava et al., Dropout: A Simple Way to Prevent Neural Networks from
    /// Overfitting (JMLR 2014), section 4, in the inverted form of section 10.
    pub fn dropout<const D: usize>(&mut self, tensor: Tensor<D>, probability: f64) -> Tensor<D> {
        #[cfg(feature = "gpu-common")]
        if crate::kernels::gpu::holds(&tensor) {
            let Some((rng, threshold, scale)) = self.dropout_rule(probability) else {
                return tensor;
            };
            return crate::kernels::gpu::dropout::dropout(tensor, rng, threshold, scale);
        }
        let shape = tensor.shape();
        match self.dropout_mask(shape.num_elements(), probability) {
            Some(factors) => {
                let factors = TensorData::new(factors, shape);
                tensor.clone() * Tensor::from_data(factors, &tensor.device())
            }
            None => tensor,
        }
    }

    /// The mask that [`Mode::dropout`] multiplies `count` elements by; `None` if dropout is
    /// inactive.
    pub(crate) fn dropout_mask(&mut self, count: usize, probability: f64) -> Option<Vec<f32>> {
        let (rng, threshold, scale) = self.dropout_rule(probability)?;
        let mut draws = vec![[0; 4]; count];
        rng.fill_bytes(draws.as_flattened_mut());
        let factor =
            |draw: &[u8; 4]| if u32::from_le_bytes(*draw) < threshold { 0.0 } else { scale };
        Some(draws.iter().map(factor).collect())
    }

    /// The RNG, the draw below which an element is dropped, and the factor of the others.
    fn dropout_rule(&mut self, probability: f64) -> Option<(&mut ChaCha8Rng, u32, f32)> {
        let rng = self.0.as_mut().filter(|_| probability > 0.0)?;
        Some((rng, (probability * 2f64.powi(32)) as u32, (1.0 / (1.0 - probability)) as f32))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use burn::tensor::Device;

    fn dropped(mode: &mut Mode) -> Vec<f32> {
        let ones = Tensor::<2>::ones([100, 100], &Device::flex());
        mode.dropout(ones, 0.25).into_data().try_into_vec().unwrap()
    }

    #[test]
    fn dropout_keeps_the_mean_and_drops_the_requested_fraction() {
        let values = dropped(&mut Mode::training(Seed::of_study(1)));
        let zeros = values.iter().filter(|value| **value == 0.0).count();
        let mean = values.iter().sum::<f32>() / values.len() as f32;
        assert!((2300..2700).contains(&zeros), "{zeros} of 10000");
        assert!((mean - 1.0).abs() < 0.04, "{mean}");
    }

    #[test]
    fn dropout_depends_on_the_seed_alone() {
        let draw = |seed| dropped(&mut Mode::training(Seed::of_study(seed)));
        assert_eq!(draw(1), draw(1));
        assert_ne!(draw(1), draw(2));
    }

    #[test]
    fn evaluation_drops_nothing() {
        assert!(dropped(&mut Mode::evaluation()).iter().all(|value| *value == 1.0));
    }
}
