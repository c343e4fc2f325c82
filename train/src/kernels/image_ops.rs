//! Convolutions and poolings of images on the processor. Convolutions become matrix products: a column
//! for each place of each image, which holds the pixels around it (Chellapilla et al., High Performance
//! Convolutional Neural Networks for Document Processing, 2006, section 3). Columns are made for a few
//! images at a time and made again for the slopes: they never leave the caches of a core.
//!
//! Images lie here as `[channels, examples, height, width]`, so that a product of several images needs no
//! sorting.

mod columns;
mod normalising;
mod pooling;

use crate::kernels::product::{Matrix, multiply};
use burn::backend::autodiff::checkpoint::base::Checkpointer;
use burn::backend::autodiff::checkpoint::strategy::CheckpointStrategy;
use burn::backend::autodiff::grads::Gradients;
use burn::backend::autodiff::ops::{Backward, Ops, OpsKind, unary};
use burn::backend::tensor::FloatTensor;
use burn::backend::{
    Autodiff, AutodiffBackend, Backend, Dispatch, Flex, TensorMetadata, backend_extension,
};
use burn::nn::BatchNorm;
use burn::nn::conv::Conv2d;
use burn::tensor::module::max_pool2d;
use burn::tensor::ops::MaxPoolOptions;
use burn::tensor::{Device, Tensor, TensorData};
use columns::{Window, add_columns, fill_columns};
use normalising::Normalised;
use pooling::{Pooling, Unpooling, pooled};
use std::ops::Range;

/// What becomes of the answers of a convolution.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Then {
    Nothing,
    /// See [`greatest`].
    Greatest,
}

/// A convolution without its bias, with zeros beyond the edges: with a stride of 1 images keep their size.
pub(crate) fn convolve(convolution: &Conv2d, images: Tensor<4>, then: Then) -> Tensor<4> {
    let weights = convolution.weight.val();
    if images.device() != Device::flex() {
        let without = Conv2d { bias: None, ..convolution.clone() };
        let answers = without.forward(images.swap_dims(0, 1)).swap_dims(0, 1);
        return if then == Then::Greatest { greatest(answers) } else { answers };
    }
    let window = Window { side: weights.dims()[2], stride: convolution.stride[0] };
    let (images, weights) = (images.into_dispatch(), weights.flatten::<2>(1, 3).into_dispatch());
    Tensor::from_dispatch(<Dispatch as ImageOps>::convolve(images, weights, window, then))
}

/// Adds the bias of a convolution, if it has one.
pub(crate) fn add_bias(convolution: &Conv2d, images: Tensor<4>) -> Tensor<4> {
    match &convolution.bias {
        Some(bias) => images + bias.val().reshape([-1, 1, 1, 1]),
        None => images,
    }
}

/// Normalises each channel over all examples.
pub(crate) fn normalize(norm: &BatchNorm, images: Tensor<4>) -> Tensor<4> {
    let shape = images.dims();
    let [channels, examples, height, width] = shape;
    let device = images.device();
    if device != Device::flex() || !device.is_autodiff() {
        return norm
            .forward(images.reshape([1, channels, examples * height * width]))
            .reshape(shape);
    }
    let images = images.into_dispatch();
    let moments = <Dispatch as ImageOps>::moments(images.clone());
    let of_batch = Tensor::<2>::from_dispatch(moments.clone()).inner();
    for (row, running) in [&norm.running_mean, &norm.running_var].into_iter().enumerate() {
        let new = Tensor::from_inner(of_batch.clone().narrow(0, row, 1).reshape([channels]));
        let old = running.value_sync();
        running.update((old * (1.0 - norm.momentum) + new * norm.momentum).detach());
    }
    let [gamma, beta] = [&norm.gamma, &norm.beta].map(|it| it.val().into_dispatch());
    let epsilon = norm.epsilon as f32;
    Tensor::from_dispatch(<Dispatch as ImageOps>::normalize(images, moments, gamma, beta, epsilon))
}

/// The greatest of each 2 × 2 pixels; of a length of 1 the pixel itself.
pub(crate) fn greatest(images: Tensor<4>) -> Tensor<4> {
    if images.device() != Device::flex() {
        let [_, _, height, width] = images.dims();
        return max_pool2d(images, MaxPoolOptions::new([height.min(2), width.min(2)]));
    }
    Tensor::from_dispatch(<Dispatch as ImageOps>::greatest(images.into_dispatch()))
}

/// What burn has no fast way for on the processor.
#[backend_extension(Flex, Autodiff)]
pub(crate) trait ImageOps: Backend {
    /// See [`convolve`]; weights are `[outputs, channels × side × side]`.
    fn convolve(
        images: FloatTensor<Self>,
        weights: FloatTensor<Self>,
        window: Window,
        then: Then,
    ) -> FloatTensor<Self>;

    /// See [`greatest`].
    fn greatest(images: FloatTensor<Self>) -> FloatTensor<Self>;

    /// See [`normalising::moments`]; has no slopes.
    fn moments(images: FloatTensor<Self>) -> FloatTensor<Self>;

    /// See [`normalize`]; the slopes of images include those by way of their moments.
    fn normalize(
        images: FloatTensor<Self>,
        moments: FloatTensor<Self>,
        gamma: FloatTensor<Self>,
        beta: FloatTensor<Self>,
        epsilon: f32,
    ) -> FloatTensor<Self>;
}

type Raw = FloatTensor<Flex>;

/// The numbers of a tensor, in order.
fn numbers(tensor: Raw) -> Vec<f32> {
    tensor.into_data().try_into_vec().expect("images are numbers")
}

/// The numbers of a tensor without gaps.
fn plain(tensor: &Raw) -> &[f32] {
    tensor.as_slice().expect("images are numbers")
}

fn tensor<const D: usize>(numbers: Vec<f32>, shape: [usize; D]) -> Raw {
    Raw::from_data(TensorData::new(numbers, shape))
}

impl ImageOps for Flex {
    fn convolve(images: Raw, weights: Raw, window: Window, then: Then) -> Raw {
        convolved(&images, &weights, window, then).0
    }

    fn greatest(images: Raw) -> Raw {
        let shape = Pooling::shape(images.shape().dims());
        tensor(pooled(images).0, shape)
    }

    fn moments(images: Raw) -> Raw {
        normalising::moments(&images)
    }

    fn normalize(images: Raw, moments: Raw, gamma: Raw, beta: Raw, epsilon: f32) -> Raw {
        Normalised { images, moments, gamma, epsilon }.answers(beta)
    }
}

/// The answers of a convolution, and which of its four each of them was, if they are the greatest.
fn convolved(images: &Raw, weights: &Raw, window: Window, then: Then) -> (Raw, Vec<u32>) {
    let shape = images.shape().dims();
    let [outputs, size] = weights.shape().dims();
    let [_, examples, height, width] = shape;
    let before = [outputs, examples, window.places(height), window.places(width)];
    let after = if then == Then::Greatest { Pooling::shape(before) } else { before };
    let (places, left) = (before[2] * before[3], after[2] * after[3]);
    let (images, weights) = (images.to_contiguous(), weights.to_contiguous());
    let mut answers = vec![0.0; outputs * examples * left];
    let mut which = vec![0; if then == Then::Greatest { answers.len() } else { 0 }];
    let (mut columns, mut room) = (Vec::new(), Vec::new());
    for group in window.groups(shape) {
        fill_columns(plain(&images), shape, window, &group, &mut columns);
        let together = group.len() * places;
        let (weights, columns) =
            (Matrix::new(plain(&weights), size), Matrix::new(&columns, together));
        if then == Then::Nothing {
            let to = &mut answers[group.start * places..];
            multiply(weights, columns, to, examples * places, false);
            continue;
        }
        room.resize(outputs * together, 0.0);
        multiply(weights, columns, &mut room, together, false);
        for (output, pixels) in room.chunks_exact(together).enumerate() {
            let here =
                (output * examples + group.start) * left..(output * examples + group.end) * left;
            let (greatest, which) = (&mut answers[here.clone()], &mut which[here]);
            Pooling { shape: before, pixels, greatest, which }.run();
        }
    }
    (tensor(answers, after), which)
}

#[derive(Debug)]
struct Convolve;

/// What the slopes of a convolution follow from.
#[derive(Debug, Clone)]
struct Convolved {
    images: Raw,
    weights: Raw,
    window: Window,
    /// See [`convolved`].
    which: Vec<u32>,
}

impl Convolved {
    /// The slopes of the answers of some examples, `[outputs, examples × places]`, from those of all.
    fn slopes<'a>(
        &self,
        all: &'a [f32],
        group: &Range<usize>,
        room: &'a mut Vec<f32>,
    ) -> Matrix<'a> {
        let [_, examples, height, width] = self.images.shape().dims();
        let [outputs, _] = self.weights.shape().dims();
        let shape = [outputs, examples, self.window.places(height), self.window.places(width)];
        let places = shape[2] * shape[3];
        let together = group.len() * places;
        if self.which.is_empty() {
            let first = &all[group.start * places..];
            return Matrix::part(first, outputs, together, examples * places);
        }
        let [_, _, rows, columns] = Pooling::shape(shape);
        let left = rows * columns;
        room.resize(outputs * together, 0.0);
        for (output, pixels) in room.chunks_exact_mut(together).enumerate() {
            let here =
                (output * examples + group.start) * left..(output * examples + group.end) * left;
            let (slopes, which) = (&all[here.clone()], &self.which[here]);
            Unpooling { shape, slopes, which, pixels }.run();
        }
        Matrix::new(room, together)
    }
}

impl Convolved {
    /// The weights with which the slopes of the images are a convolution of the slopes of the answers: turned
    /// about, and with inputs for outputs. `None` where it costs more than to add up what each answer says.
    fn turned(&self, weights: &[f32]) -> Option<Vec<f32>> {
        let ([outputs, size], area) = (self.weights.shape().dims(), self.window.side.pow(2));
        let inputs = size / area;
        if self.window.stride != 1 || self.window.side.is_multiple_of(2) || outputs > inputs {
            return None;
        }
        let at = |to: usize| {
            let (input, output, place) = (to / (outputs * area), to / area % outputs, to % area);
            weights[output * size + input * area + area - 1 - place]
        };
        Some((0..weights.len()).map(at).collect())
    }

    /// The columns of the slopes of some examples; `room` has them if the answers were the greatest of some.
    fn fill_with_slopes(
        &self,
        all: &[f32],
        room: &[f32],
        group: &Range<usize>,
        columns: &mut Vec<f32>,
    ) {
        let [_, examples, height, width] = self.images.shape().dims();
        let [outputs, _] = self.weights.shape().dims();
        match self.which.is_empty() {
            true => {
                let shape = [outputs, examples, height, width];
                fill_columns(all, shape, self.window, group, columns);
            }
            false => {
                let shape = [outputs, group.len(), height, width];
                fill_columns(room, shape, self.window, &(0..group.len()), columns);
            }
        }
    }
}

impl Backward<Flex, 2> for Convolve {
    type State = Convolved;

    fn backward(self, ops: Ops<Self::State, 2>, grads: &mut Gradients, _: &mut Checkpointer) {
        let state = ops.state;
        let (window, all) = (state.window, grads.consume::<Flex>(&ops.node).to_contiguous());
        let (images, weights) = (state.images.to_contiguous(), state.weights.to_contiguous());
        let (shape, [outputs, size]) = (images.shape().dims::<4>(), weights.shape().dims());
        let [of_images, of_weights] = ops.parents;
        let mut pixels = vec![0.0; of_images.as_ref().map_or(0, |_| shape.iter().product())];
        let turned = of_images.as_ref().and_then(|_| state.turned(plain(&weights)));
        let mut sum = vec![0.0; outputs * size];
        let (mut columns, mut products, mut room) = (Vec::new(), Vec::new(), Vec::new());
        for group in window.groups(shape) {
            let slopes = state.slopes(plain(&all), &group, &mut room);
            if of_weights.is_some() {
                fill_columns(plain(&images), shape, window, &group, &mut columns);
                let columns = Matrix::new(&columns, columns.len() / size);
                multiply(slopes, columns.turned(), &mut sum, size, true);
            }
            if let Some(turned) = &turned {
                state.fill_with_slopes(plain(&all), &room, &group, &mut products);
                let [_, examples, height, width] = shape;
                let together = group.len() * height * width;
                let (weights, slopes) = (
                    Matrix::new(turned, products.len() / together),
                    Matrix::new(&products, together),
                );
                let to = &mut pixels[group.start * height * width..];
                multiply(weights, slopes, to, examples * height * width, false);
            } else if of_images.is_some() {
                let together = slopes.columns();
                products.resize(size * together, 0.0);
                let weights = Matrix::new(plain(&weights), size).turned();
                multiply(weights, slopes, &mut products, together, false);
                add_columns(&mut pixels, shape, window, &group, &mut products);
            }
        }
        if let Some(node) = of_images {
            grads.register::<Flex>(node.id, tensor(pixels, shape));
        }
        if let Some(node) = of_weights {
            grads.register::<Flex>(node.id, tensor(sum, [outputs, size]));
        }
    }
}

#[derive(Debug)]
struct Greatest;

impl Backward<Flex, 1> for Greatest {
    type State = ([usize; 4], Vec<u32>);

    fn backward(self, ops: Ops<Self::State, 1>, grads: &mut Gradients, _: &mut Checkpointer) {
        let (shape, which) = ops.state;
        unary::<Flex, _>(ops.parents, ops.node, grads, |slopes| {
            let (mut images, slopes) = (vec![0.0; shape.iter().product()], numbers(slopes));
            Unpooling { shape, slopes: &slopes, which: &which, pixels: &mut images }.run();
            tensor(images, shape)
        });
    }
}

#[derive(Debug)]
struct Normalize;

impl Backward<Flex, 3> for Normalize {
    type State = Normalised;

    fn backward(self, ops: Ops<Self::State, 3>, grads: &mut Gradients, _: &mut Checkpointer) {
        let slopes = ops.state.slopes(grads.consume::<Flex>(&ops.node));
        for (parent, slopes) in ops.parents.into_iter().zip(slopes) {
            if let Some(parent) = parent {
                grads.register::<Flex>(parent.id, slopes);
            }
        }
    }
}

impl<C: CheckpointStrategy> ImageOps for Autodiff<Flex, C> {
    fn convolve(
        images: FloatTensor<Self>,
        weights: FloatTensor<Self>,
        window: Window,
        then: Then,
    ) -> FloatTensor<Self> {
        let prepared = Convolve.prepare::<C>([images.node(), weights.node()]);
        let (images, weights) = (images.primitive().clone(), weights.primitive().clone());
        let (answers, which) = convolved(&images, &weights, window, then);
        match prepared.compute_bound().stateful() {
            OpsKind::Tracked(prepared) => {
                prepared.finish(Convolved { images, weights, window, which }, answers)
            }
            OpsKind::UnTracked(prepared) => prepared.finish(answers),
        }
    }

    fn greatest(images: FloatTensor<Self>) -> FloatTensor<Self> {
        let shape = images.primitive().shape().dims();
        let prepared = Greatest.prepare::<C>([images.node()]).compute_bound().stateful();
        let (greatest, which) = pooled(images.primitive().clone());
        let greatest = tensor(greatest, Pooling::shape(shape));
        match prepared {
            OpsKind::Tracked(prepared) => prepared.finish((shape, which), greatest),
            OpsKind::UnTracked(prepared) => prepared.finish(greatest),
        }
    }

    fn moments(images: FloatTensor<Self>) -> FloatTensor<Self> {
        Self::from_inner(normalising::moments(images.primitive()))
    }

    fn normalize(
        images: FloatTensor<Self>,
        moments: FloatTensor<Self>,
        gamma: FloatTensor<Self>,
        beta: FloatTensor<Self>,
        epsilon: f32,
    ) -> FloatTensor<Self> {
        let prepared = Normalize.prepare::<C>([images.node(), gamma.node(), beta.node()]);
        let [images, moments, gamma, beta] =
            [images, moments, gamma, beta].map(|it| it.primitive().clone());
        let given = Normalised { images, moments, gamma, epsilon };
        let answers = given.answers(beta);
        match prepared.compute_bound().stateful() {
            OpsKind::Tracked(prepared) => prepared.finish(given, answers),
            OpsKind::UnTracked(prepared) => prepared.finish(answers),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::synthetic;
    use burn::nn::conv::Conv2dConfig;
    use burn::nn::{BatchNormConfig, PaddingConfig2d};
    use burn::tensor::module::conv2d;
    use burn::tensor::ops::ConvOptions;

    fn drawn<const D: usize>(seed: u64, shape: [usize; D]) -> Tensor<D> {
        let count = shape.iter().product();
        let numbers = synthetic::classification(seed, count, 1, 2).1.numbers;
        let device = Device::flex().autodiff();
        Tensor::from_data(TensorData::new(numbers, shape), &device).require_grad()
    }

    fn assert_near<const D: usize>(found: Tensor<D>, expected: Tensor<D>) {
        assert_eq!(found.dims(), expected.dims());
        let [found, expected] =
            [found, expected].map(|it| it.into_data().try_into_vec::<f32>().unwrap());
        for (found, expected) in found.into_iter().zip(expected) {
            let near = 1e-3 * (1.0 + expected.abs());
            assert!((found - expected).abs() < near, "{found} against {expected}");
        }
    }

    #[test]
    fn a_convolution_and_its_slopes_are_those_of_burn() {
        let cases = [
            (3, 1, [4, 5, 6]),
            (5, 1, [4, 3, 7]),
            (3, 2, [4, 6, 5]),
            (1, 2, [4, 4, 7]),
            (3, 2, [4, 1, 1]),
            // Too many for one product.
            (3, 1, [700, 5, 6]),
        ];
        for ((side, stride, [examples, height, width]), then) in
            cases.into_iter().flat_map(|case| [(case, Then::Nothing), (case, Then::Greatest)])
        {
            let images = drawn(1, [examples, 2, height, width]);
            let edge = side / 2;
            let mut layer = Conv2dConfig::new([2, 3], [side; 2])
                .with_stride([stride; 2])
                .with_padding(PaddingConfig2d::Explicit(edge, edge, edge, edge))
                .init(&Device::flex().autodiff());
            let weight = drawn(2, [3, 2, side, side]);
            layer.weight = burn::module::Param::from_tensor(weight.clone());
            let bias = layer.bias.as_ref().map(|bias| bias.val());
            let options = ConvOptions::new([stride; 2], [edge; 2], [1, 1], 1);
            let mut expected = conv2d(images.clone(), weight.clone(), bias, options);
            if then == Then::Greatest {
                let [_, _, height, width] = expected.dims();
                let pooling = MaxPoolOptions::new([height.min(2), width.min(2)]);
                expected = max_pool2d(expected, pooling);
            }
            let found = convolve(&layer, images.clone().swap_dims(0, 1), then);
            let found = add_bias(&layer, found).swap_dims(0, 1);
            assert_near(found.clone(), expected.clone());
            // Slopes that differ from place to place.
            let slopes = drawn(3, expected.dims());
            let [found, expected] =
                [found, expected].map(|answers| (answers * slopes.clone()).sum().backward());
            assert_near(images.grad(&found).unwrap(), images.grad(&expected).unwrap());
            let own = layer.weight.val().grad(&found).unwrap();
            assert_near(own, weight.grad(&expected).unwrap());
        }
    }

    #[test]
    fn a_normalisation_its_slopes_and_statistics_are_those_of_burn() {
        let images = drawn(6, [5, 3, 7, 41]);
        let slopes = drawn(9, [5, 3, 7, 41]);
        let [found, expected] = [true, false].map(|is_ours| {
            let mut norm = BatchNormConfig::new(3).init(&Device::flex().autodiff());
            norm.gamma = burn::module::Param::from_tensor(drawn(7, [3]));
            norm.beta = burn::module::Param::from_tensor(drawn(8, [3]));
            let answers = match is_ours {
                true => normalize(&norm, images.clone().swap_dims(0, 1)).swap_dims(0, 1),
                false => norm.forward(images.clone()),
            };
            let all = (answers.clone() * slopes.clone()).sum().backward();
            let [of_gamma, of_beta] = [&norm.gamma, &norm.beta].map(|it| it.val().grad(&all));
            let running = [norm.running_mean, norm.running_var].map(|it| it.value_sync());
            let [mean, variance] = running;
            let statistics = [of_gamma.unwrap(), of_beta.unwrap(), mean.inner(), variance.inner()];
            (answers, images.grad(&all).unwrap(), Tensor::<1>::cat(statistics.into(), 0))
        });
        assert_near(found.0, expected.0);
        assert_near(found.1, expected.1);
        assert_near(found.2, expected.2);
    }

    #[test]
    fn a_pooling_and_its_slopes_are_those_of_burn() {
        for [height, width] in [[4, 6], [5, 3], [1, 4], [1, 1]] {
            let images = drawn(4, [3, 2, height, width]);
            let options = MaxPoolOptions::new([height.min(2), width.min(2)]);
            let expected = max_pool2d(images.clone(), options);
            let found = greatest(images.clone());
            assert_near(found.clone(), expected.clone());
            let slopes = drawn(5, expected.dims());
            let [found, expected] =
                [found, expected].map(|answers| (answers * slopes.clone()).sum().backward());
            assert_near(images.grad(&found).unwrap(), images.grad(&expected).unwrap());
        }
    }
}
