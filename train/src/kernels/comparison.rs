//! Compares a kernel with burn's own operations.

use crate::synthetic;
use burn::module::{Module, ModuleVisitor, Param};
use burn::nn::Linear;
use burn::tensor::{Device, Gradients, Tensor, TensorData};

/// A tensor of random values that requires a gradient.
pub(super) fn random_tensor<const D: usize>(seed: u64, shape: [usize; D]) -> Tensor<D> {
    scaled(seed, shape, 1.0)
}

pub(super) fn scaled<const D: usize>(seed: u64, shape: [usize; D], scale: f32) -> Tensor<D> {
    let values = synthetic::regression(seed, shape.iter().product(), 1).1.numbers;
    let values: Vec<f32> = values.into_iter().map(|value| value * scale).collect();
    Tensor::from_data(TensorData::new(values, shape), &Device::flex().autodiff()).require_grad()
}

/// A layer with random weights and a random bias.
pub(super) fn linear(seed: u64, inputs: usize, outputs: usize) -> Linear {
    let weight = scaled(seed, [inputs, outputs], (inputs as f32).sqrt().recip());
    let bias = random_tensor(seed + 100, [outputs]);
    Linear { weight: Param::from_tensor(weight), bias: Some(Param::from_tensor(bias)) }
}

pub(super) fn values<const D: usize>(tensor: Tensor<D>) -> Vec<f32> {
    tensor.into_data().try_into_vec().unwrap()
}

#[track_caller]
pub(super) fn assert_near(found: &[f32], expected: &[f32]) {
    assert_eq!(found.len(), expected.len());
    let largest = expected.iter().fold(1.0, |largest: f32, value| largest.max(value.abs()));
    for (at, (found, expected)) in found.iter().zip(expected).enumerate() {
        assert!((found - expected).abs() < 1e-4 * largest, "at {at}: {found} against {expected}");
    }
}

/// Requires equal outputs, and equal gradients of `input` and of all parameters of `module`.
#[track_caller]
pub(super) fn assert_same<const D: usize, const E: usize>(
    found: impl Fn() -> Tensor<D>,
    expected: impl Fn() -> Tensor<D>,
    input: &Tensor<E>,
    module: &impl Module,
) {
    assert_same_results(results(found(), input, module), results(expected(), input, module));
}

/// An output's shape, and its values followed by all gradients.
pub(super) type Results = (Vec<usize>, Vec<Vec<f32>>);

pub(super) fn results<const D: usize, const E: usize>(
    output: Tensor<D>,
    input: &Tensor<E>,
    module: &impl Module,
) -> Results {
    let factors = Tensor::from_data(random_tensor(99, output.dims()).into_data(), &output.device());
    let gradients = (output.clone() * factors).sum().backward();
    let first = vec![values(output.clone().inner()), values(input.grad(&gradients).unwrap())];
    let mut all = Collected(&gradients, first);
    module.visit(&mut all);
    (output.dims().to_vec(), all.1)
}

#[track_caller]
pub(super) fn assert_same_results((shape, found): Results, (expected_shape, expected): Results) {
    assert_eq!((shape, found.len()), (expected_shape, expected.len()));
    for (found, expected) in found.iter().zip(&expected) {
        assert_near(found, expected);
    }
}

struct Collected<'a>(&'a Gradients, Vec<Vec<f32>>);

impl ModuleVisitor for Collected<'_> {
    fn visit_float<const D: usize>(&mut self, param: &Param<Tensor<D>>) {
        if param.is_require_grad() {
            self.1.push(values(param.grad(self.0).unwrap()));
        }
    }
}
