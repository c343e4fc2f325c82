//! Operations along the middle axis of `[examples, steps, features]`.

use super::operation::{BackwardPass, apply, is_on_cpu};
use super::vector::{add, add_rows, column_sums};
use burn::tensor::Tensor;

/// The mean over the steps.
pub(crate) fn mean_pool(input: Tensor<3>) -> Tensor<2> {
    #[cfg(feature = "gpu-common")]
    if super::gpu::holds(&input) {
        return super::gpu::sum::mean_pool(input);
    }
    let [examples, steps, features] = input.dims();
    let scaled = move |values: Vec<f32>| -> Vec<f32> {
        values.into_iter().map(|value| value / steps as f32).collect()
    };
    apply([input.into()], [examples, features], |[input]| {
        let mut sums = vec![0.0; examples * features];
        for (sums, example) in sums.chunks_mut(features).zip(input.chunks(steps * features)) {
            add_rows(sums, example);
        }
        (scaled(sums), move |pass: BackwardPass<'_, 1>| {
            let mut spread = Vec::with_capacity(pass.inputs[0].len());
            for row in scaled(pass.gradient).chunks(features) {
                (0..steps).for_each(|_| spread.extend_from_slice(row));
            }
            [spread]
        })
    })
}

/// Adds `[steps, features]` to each example.
pub(crate) fn add_positions(input: Tensor<3>, positions: Tensor<2>) -> Tensor<3> {
    #[cfg(feature = "gpu-common")]
    if super::gpu::holds(&input) {
        return super::gpu::sum::add_positions(input, positions);
    }
    let shape = input.dims();
    apply([input.into(), positions.into()], shape, |[input, positions]| {
        let mut output = input.to_vec();
        output.chunks_mut(positions.len()).for_each(|example| add(example, positions));
        (output, |pass: BackwardPass<'_, 2>| {
            let sums = column_sums(&pass.gradient, pass.inputs[1].len());
            [pass.gradient, sums]
        })
    })
}

/// To `[steps, examples, features]`.
pub(crate) fn steps_first(input: Tensor<3>) -> Tensor<3> {
    if !is_on_cpu(&input) {
        return input.swap_dims(0, 1);
    }
    let [examples, steps, features] = input.dims();
    let swapped = move |values: &[f32], inner: usize| {
        let mut output = Vec::with_capacity(values.len());
        for at in 0..inner {
            values
                .chunks(features)
                .skip(at)
                .step_by(inner)
                .for_each(|row| output.extend_from_slice(row));
        }
        output
    };
    apply([input.into()], [steps, examples, features], |[input]| {
        (swapped(input, steps), move |pass: BackwardPass<'_, 1>| {
            [swapped(&pass.gradient, examples)]
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernels::comparison::{assert_same, linear, random_tensor};

    #[test]
    fn outputs_and_gradients_are_those_of_burn() {
        let (input, positions) = (random_tensor(1, [5, 3, 19]), linear(2, 3, 19).weight);
        let found = || mean_pool(steps_first(add_positions(input.clone(), positions.val())));
        let expected = || (input.clone() + positions.val().unsqueeze()).mean_dim(0).flatten(0, 1);
        assert_same(found, expected, &input, &positions);
    }
}
