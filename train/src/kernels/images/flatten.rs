//! Flattens channels-last images in channels-first order, the one that stored weights expect.

use super::channels_first;
use crate::kernels::operation::{BackwardPass, apply, is_on_cpu};
use crate::kernels::tiles::transpose;
use burn::tensor::Tensor;

/// To `[examples, channels × height × width]`.
pub(crate) fn flatten(images: Tensor<4>) -> Tensor<2> {
    if !is_on_cpu(&images) {
        return by_burn(images);
    }
    let [examples, height, width, channels] = images.dims();
    let pixels = height * width;
    apply([images.into()], [examples, channels * pixels], |[images]| {
        let backward =
            move |pass: BackwardPass<'_, 1>| [transpose_each(&pass.gradient, channels, pixels)];
        (transpose_each(images, pixels, channels), backward)
    })
}

/// Transposes each of the consecutive row-major matrices in `matrices`.
fn transpose_each(matrices: &[f32], rows: usize, columns: usize) -> Vec<f32> {
    let mut transposed = vec![0.0; matrices.len()];
    for (matrix, to) in matrices.chunks(rows * columns).zip(transposed.chunks_mut(rows * columns)) {
        transpose(matrix, columns, [rows, columns], to, rows);
    }
    transposed
}

fn by_burn(images: Tensor<4>) -> Tensor<2> {
    channels_first(images).flatten(1, 3)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernels::comparison::{assert_same, random_tensor};
    use burn::nn::Linear;

    #[test]
    fn outputs_and_gradients_are_those_of_burn() {
        for shape in [[3, 4, 6, 5], [2, 1, 1, 7], [1, 5, 3, 1]] {
            let images = random_tensor(4, shape);
            let expected = || by_burn(images.clone());
            assert_same(|| flatten(images.clone()), expected, &images, &None::<Linear>);
        }
    }
}
