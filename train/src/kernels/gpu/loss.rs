//! The losses of [`Criterion::loss`] and their gradients, in one launch with one thread per row.

use super::buffer::Buffer;
use super::operation::apply;
use crate::device::activity::upload;
use crate::optimization::loss::Criterion;
use burn::tensor::{Gradients, Int, Tensor, TensorData};
use cubecl::prelude::*;
use wallaby_data::Target;

/// Backpropagates the mean loss of `outputs`, and adds each row's loss to its place in `totals`.
pub(crate) fn backward(
    criterion: &Criterion,
    outputs: Tensor<2>,
    (target, rows): (&Target, &[usize]),
    totals: &Buffer,
) -> Gradients {
    let device = outputs.device();
    let [count, width] = outputs.dims();
    let scale = 1.0 / count as f32;
    let floats = |values: Vec<f32>| {
        let length = values.len();
        Buffer::of::<1>(upload(TensorData::new(values, [length]), &device))
    };
    let root: Tensor<1> = apply([outputs.into()], [1], |[outputs]| {
        let gradient = outputs.allocate(outputs.len());
        let grid = outputs.grid(count).looping(width);
        match target {
            Target::Classes(all) => {
                let classes: Vec<i32> = rows.iter().map(|row| all[*row]).collect();
                let classes = upload::<1, Int>(TensorData::new(classes, [count]), &device);
                let weights =
                    (!criterion.weights.is_empty()).then(|| floats(criterion.weights.clone()));
                launch!(
                    cross_entropy,
                    grid,
                    width,
                    count,
                    outputs.arg(),
                    Buffer::of_ints(classes).arg(),
                    weights.as_ref().unwrap_or(&outputs).arg(),
                    gradient.arg(),
                    totals.arg(),
                    criterion.smoothing,
                    scale,
                    weights.is_some(),
                );
            }
            Target::Values(all) => launch!(
                huber,
                grid,
                count,
                outputs.arg(),
                floats(rows.iter().map(|row| all[*row]).collect()).arg(),
                gradient.arg(),
                totals.arg(),
                if criterion.huber > 0.0 { criterion.huber as f32 } else { f32::MAX },
                scale,
            ),
        }
        // The root of the graph only hands the gradient on; its value is never read.
        (outputs.allocate(1), move |_, _| [Some(gradient.clone())])
    });
    root.backward()
}

#[cube(launch)]
fn cross_entropy(
    width: usize,
    rows: usize,
    logits: &[f32],
    classes: &[i32],
    weights: &[f32],
    gradient: &mut [f32],
    totals: &mut [f32],
    smoothing: f32,
    scale: f32,
    #[comptime] has_weights: bool,
) {
    let row = ABSOLUTE_POS;
    if row >= rows {
        terminate!();
    }
    let start = row * width;
    let class = classes[row] as usize;
    let mut largest = logits[start];
    for at in 1..width {
        largest = largest.max(logits[start + at]);
    }
    let uniform = smoothing / width as f32;
    let mut sum = 0.0f32;
    let mut expected = (1.0f32 - smoothing) * (logits[start + class] - largest);
    for at in 0..width {
        let shifted = logits[start + at] - largest;
        sum += shifted.exp();
        expected += uniform * shifted;
    }
    let mut weight = 1.0f32;
    if has_weights {
        weight = weights[class];
    }
    totals[row] += weight * (sum.ln() - expected);
    for at in 0..width {
        let wanted = uniform + select(at == class, 1.0f32 - smoothing, 0.0f32);
        let probability = (logits[start + at] - largest).exp() / sum;
        gradient[start + at] = (probability - wanted) * scale * weight;
    }
}

/// The squared error, which grows linearly beyond `bound`.
#[cube(launch)]
fn huber(
    rows: usize,
    outputs: &[f32],
    values: &[f32],
    gradient: &mut [f32],
    totals: &mut [f32],
    bound: f32,
    scale: f32,
) {
    let row = ABSOLUTE_POS;
    if row < rows {
        let error = outputs[row] - values[row];
        let bounded = error.max(-bound).min(bound);
        totals[row] += bounded * (2.0f32 * error - bounded);
        gradient[row] = 2.0f32 * scale * bounded;
    }
}
