//! Scaled dot-product attention, for all heads of all examples at once.
//!
//! Attention weights are stored as `[keys, queries]`, so that the threads of neighbouring queries
//! read neighbouring values.

use super::buffer::Buffer;
use super::operation::apply;
use super::product::{Axis, Layout, Product};
use burn::tensor::Tensor;
use cubecl::prelude::*;

/// The context of queries, keys and values. All are `[examples, steps, units]`, with heads of
/// `width` units.
pub(crate) fn attend(projections: [Tensor<3>; 3], width: usize) -> Tensor<3> {
    let shape @ [examples, steps, units] = projections[0].dims();
    let heads = examples * units / width;
    let by_head = Layout {
        batch: Axis::nested([examples, steps * units], [units / width, width]),
        ..Layout::new(Axis::new(steps, units), Axis::new(width, 1))
    };
    let by_key =
        Layout { batch: Axis::new(heads, steps * steps), ..Layout::row_major(steps, steps) };
    let scale = 1.0 / (width as f32).sqrt();
    let pairs = move |keys: &Buffer, queries: &Buffer| {
        Product::new((keys, by_head), (queries, by_head.transposed())).compute_as(by_key)
    };
    let mix = move |weights: &Buffer, layout: Layout, rows: &Buffer| {
        Product::new((weights, layout), (rows, by_head)).compute_as(by_head)
    };
    apply(projections.map(Into::into), shape, |[queries, keys, values]| {
        let weights = pairs(&keys, &queries);
        let grid = move |on: &Buffer| on.grid(heads * steps).looping(steps);
        launch!(softmax, grid(&weights), heads * steps, weights.arg(), steps, scale);
        let context = mix(&weights, by_key.transposed(), &values);
        (context, move |gradient: Buffer, _| {
            let grad_scores = pairs(&values, &gradient);
            launch!(
                softmax_gradient,
                grid(&weights),
                heads * steps,
                weights.arg(),
                grad_scores.arg(),
                steps,
                scale
            );
            [
                Some(mix(&grad_scores, by_key.transposed(), &keys)),
                Some(mix(&grad_scores, by_key, &queries)),
                Some(mix(&weights, by_key, &gradient)),
            ]
        })
    })
}

/// Replaces each column by the softmax of `scale` times it.
#[cube(launch)]
fn softmax(columns: usize, scores: &mut [f32], steps: usize, scale: f32) {
    if ABSOLUTE_POS >= columns {
        terminate!();
    }
    let start = ABSOLUTE_POS / steps * steps * steps + ABSOLUTE_POS % steps;
    let mut largest = scores[start];
    for key in 1..steps {
        largest = largest.max(scores[start + key * steps]);
    }
    let mut sum = 0.0f32;
    for key in 0..steps {
        let weight = ((scores[start + key * steps] - largest) * scale).exp();
        scores[start + key * steps] = weight;
        sum += weight;
    }
    for key in 0..steps {
        scores[start + key * steps] /= sum;
    }
}

/// Backpropagates through [`softmax`], in place.
#[cube(launch)]
fn softmax_gradient(
    columns: usize,
    weights: &[f32],
    gradient: &mut [f32],
    steps: usize,
    scale: f32,
) {
    if ABSOLUTE_POS >= columns {
        terminate!();
    }
    let start = ABSOLUTE_POS / steps * steps * steps + ABSOLUTE_POS % steps;
    let mut mean = 0.0f32;
    for key in 0..steps {
        mean += weights[start + key * steps] * gradient[start + key * steps];
    }
    for key in 0..steps {
        let at = start + key * steps;
        gradient[at] = (gradient[at] - mean) * weights[at] * scale;
    }
}
