//! Multi-head self-attention, one head of one example at a time.
//!
//! Attention weights are stored as `[keys, queries]`, so the softmax runs down columns and needs no
//! sum across a vector.

use super::dense::dense;
use super::exponential::fused_exp;
use super::operation::{BackwardPass, apply};
use super::product::{Matrix, multiply};
use super::vector::{add, update, vectorized};
use burn::nn::attention::MultiHeadAttention;
use burn::tensor::Tensor;

/// `layer`, which must have no dropout, over `[examples, steps, units]`.
pub(crate) fn self_attention(layer: &MultiHeadAttention, input: Tensor<3>) -> Tensor<3> {
    let shape @ [examples, steps, units] = input.dims();
    let heads = Heads { examples, steps, units, width: layer.d_k };
    let projections = [&layer.query, &layer.key, &layer.value];
    let projections = projections.map(|projection| dense(projection, input.clone(), None));
    #[cfg(feature = "gpu-common")]
    if super::gpu::holds(&input) {
        return dense(&layer.output, super::gpu::attention::attend(projections, layer.d_k), None);
    }
    let context = apply(projections.map(Into::into), shape, |inputs| {
        let (context, weights) = heads.forward(inputs);
        (context, move |pass: BackwardPass<'_, 3>| heads.backward(pass, &weights))
    });
    dense(&layer.output, context, None)
}

#[derive(Clone, Copy)]
struct Heads {
    examples: usize,
    steps: usize,
    units: usize,
    /// Units of one head.
    width: usize,
}

impl Heads {
    /// Where each head of each example starts.
    fn starts(self) -> impl Iterator<Item = usize> {
        let example_starts = move |example| {
            (0..self.units)
                .step_by(self.width)
                .map(move |offset| example * self.steps * self.units + offset)
        };
        (0..self.examples).flat_map(example_starts)
    }

    fn head(self, values: &[f32], start: usize) -> Matrix<'_> {
        Matrix::strided(&values[start..], self.steps, self.width, self.units)
    }

    fn scale(self) -> f32 {
        1.0 / (self.width as f32).sqrt()
    }

    /// The context, and the attention weights.
    fn forward(self, [queries, keys, values]: [&[f32]; 3]) -> (Vec<f32>, Vec<f32>) {
        let Self { steps, units, .. } = self;
        let mut context = vec![0.0; values.len()];
        let mut all = Vec::with_capacity(values.len() / self.width * steps);
        let mut weights = vec![0.0; steps * steps];
        let mut scratch = vec![0.0; 2 * steps];
        for start in self.starts() {
            let [queries, keys, values] =
                [queries, keys, values].map(|tensor| self.head(tensor, start));
            multiply(keys, queries.transposed(), &mut weights, steps, false);
            softmax_columns(&mut weights, self.scale(), &mut scratch);
            let by_query = Matrix::new(&weights, steps).transposed();
            multiply(by_query, values, &mut context[start..], units, false);
            all.extend_from_slice(&weights);
        }
        (context, all)
    }

    fn backward(self, pass: BackwardPass<'_, 3>, weights: &[f32]) -> [Vec<f32>; 3] {
        let Self { steps, units, .. } = self;
        let [mut grad_queries, mut grad_keys, mut grad_values] =
            pass.inputs.map(|input| vec![0.0; input.len()]);
        let mut grad_scores = vec![0.0; steps * steps];
        let mut scratch = vec![0.0; steps];
        for (start, weights) in self.starts().zip(weights.chunks_exact(steps * steps)) {
            let [queries, keys, values] = pass.inputs.map(|input| self.head(input, start));
            let gradient = self.head(&pass.gradient, start);
            multiply(
                Matrix::new(weights, steps),
                gradient,
                &mut grad_values[start..],
                units,
                false,
            );
            multiply(values, gradient.transposed(), &mut grad_scores, steps, false);
            softmax_gradient(&mut grad_scores, weights, self.scale(), &mut scratch);
            let grad_scores = Matrix::new(&grad_scores, steps);
            multiply(grad_scores, queries, &mut grad_keys[start..], units, false);
            multiply(grad_scores.transposed(), keys, &mut grad_queries[start..], units, false);
        }
        [grad_queries, grad_keys, grad_values]
    }
}

/// Replaces each column by the softmax of `scale` times it. `scratch` holds two rows.
fn softmax_columns(scores: &mut [f32], scale: f32, scratch: &mut [f32]) {
    let columns = scratch.len() / 2;
    let (largest, sums) = scratch.split_at_mut(columns);
    largest.fill(f32::NEG_INFINITY);
    sums.fill(0.0);
    vectorized(
        #[inline(always)]
        || {
            for row in scores.chunks_exact(columns) {
                update(largest, [row], |largest, [score]| largest.max(score));
            }
            for row in scores.chunks_exact_mut(columns) {
                update(row, [largest], |score, [largest]| (score - largest) * scale);
            }
            for score in scores.iter_mut() {
                *score = fused_exp(*score);
            }
            for row in scores.chunks_exact(columns) {
                add(sums, row);
            }
            for sum in sums.iter_mut() {
                *sum = 1.0 / *sum;
            }
            for row in scores.chunks_exact_mut(columns) {
                update(row, [sums], |weight, [inverse_sum]| weight * inverse_sum);
            }
        },
    );
}

/// Backpropagates through [`softmax_columns`], in place. `means` holds one row.
fn softmax_gradient(gradient: &mut [f32], weights: &[f32], scale: f32, means: &mut [f32]) {
    let columns = means.len();
    means.fill(0.0);
    vectorized(
        #[inline(always)]
        || {
            for (row, weights) in gradient.chunks_exact(columns).zip(weights.chunks_exact(columns))
            {
                update(means, [row, weights], |mean, [dy, weight]| mean + dy * weight);
            }
            let rows = gradient.chunks_exact_mut(columns);
            for (row, weights) in rows.zip(weights.chunks_exact(columns)) {
                update(row, [weights, means], |dy, [weight, mean]| (dy - mean) * weight * scale);
            }
        },
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernels::comparison::{assert_same, linear, scaled};
    use burn::nn::attention::MhaInput;
    use burn::nn::attention::MultiHeadAttentionConfig;

    #[test]
    fn outputs_and_gradients_are_those_of_burn() {
        for (steps, units, heads, scale) in
            [(2, 1, 1, 1.0), (5, 12, 4, 1.0), (48, 32, 2, 1.0), (9, 6, 6, 6.0)]
        {
            let input = scaled(1, [3, steps, units], scale);
            let config = MultiHeadAttentionConfig::new(units, heads).with_dropout(0.0);
            let [query, key, value, output] = [2, 3, 4, 5].map(|seed| linear(seed, units, units));
            let layer =
                MultiHeadAttention { query, key, value, output, ..config.init(&input.device()) };
            let expected = || layer.forward(MhaInput::self_attn(input.clone())).context;
            assert_same(|| self_attention(&layer, input.clone()), expected, &input, &layer);
        }
    }
}
