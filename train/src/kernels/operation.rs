//! Makes a differentiable burn operation of a kernel over slices.

use burn::backend::autodiff::checkpoint::base::Checkpointer;
use burn::backend::autodiff::checkpoint::strategy::NoCheckpointing;
use burn::backend::autodiff::grads::Gradients;
use burn::backend::autodiff::ops::{Backward, Ops, OpsKind};
use burn::backend::tensor::FloatTensor;
use burn::backend::{Autodiff, AutodiffBackend, Flex, TensorMetadata};
use burn::tensor::{Device, Tensor, TensorData};
use std::fmt;
use std::sync::Arc;

type Raw = FloatTensor<Flex>;

/// Whether kernels can read this tensor.
pub(crate) fn is_on_cpu<const D: usize>(tensor: &Tensor<D>) -> bool {
    tensor.device() == Device::flex()
}

/// A CPU tensor of any rank.
pub(crate) struct Operand {
    tensor: FloatTensor<Autodiff<Flex>>,
    is_autodiff: bool,
}

impl<const D: usize> From<Tensor<D>> for Operand {
    fn from(tensor: Tensor<D>) -> Self {
        let is_autodiff = tensor.device().is_autodiff();
        let tensor = match is_autodiff {
            true => tensor.try_into_primitive::<Autodiff<Flex>>(),
            false => tensor.try_into_primitive::<Flex>().map(Autodiff::<Flex>::from_inner),
        };
        Self { tensor: tensor.expect("kernels are given CPU tensors"), is_autodiff }
    }
}

/// The inputs of a backward pass. All slices are row-major.
pub(crate) struct BackwardPass<'a, const N: usize> {
    pub(crate) inputs: [&'a [f32]; N],
    pub(crate) output: &'a [f32],
    /// The gradient of the output, free to be overwritten.
    pub(crate) gradient: Vec<f32>,
    /// Which inputs need a gradient; the others may get an empty one.
    pub(crate) needed: [bool; N],
}

/// Runs `forward`, which returns an output of this shape and the function that computes the inputs'
/// gradients.
pub(crate) fn apply<const D: usize, const N: usize, B>(
    operands: [Operand; N],
    shape: [usize; D],
    forward: impl FnOnce([&[f32]; N]) -> (Vec<f32>, B),
) -> Tensor<D>
where
    B: Fn(BackwardPass<'_, N>) -> [Vec<f32>; N] + Send + Sync + 'static,
{
    let inputs = operands.each_ref().map(|operand| operand.tensor.primitive().to_contiguous());
    let (output, backward) = forward(inputs.each_ref().map(values));
    let output = Raw::from_data(TensorData::new(output, shape));
    if operands.iter().all(|operand| !operand.is_autodiff) {
        return Tensor::from_primitive::<Flex>(output);
    }
    let saved = Saved { inputs, output, backward: Arc::new(backward) };
    Tensor::from_primitive::<Autodiff<Flex>>(record(&operands, saved))
}

fn record<const N: usize>(operands: &[Operand; N], saved: Saved<N>) -> FloatTensor<Autodiff<Flex>> {
    let nodes = operands.each_ref().map(|operand| operand.tensor.node());
    let output = saved.output.clone();
    match Kernel.prepare::<NoCheckpointing>(nodes).compute_bound().stateful() {
        OpsKind::Tracked(prepared) => prepared.finish(saved, output),
        OpsKind::UnTracked(prepared) => prepared.finish(output),
    }
}

fn values(tensor: &Raw) -> &[f32] {
    tensor.as_slice().expect("a contiguous tensor of f32")
}

type Backpropagate<const N: usize> = dyn Fn(BackwardPass<'_, N>) -> [Vec<f32>; N] + Send + Sync;

#[derive(Clone)]
struct Saved<const N: usize> {
    inputs: [Raw; N],
    output: Raw,
    backward: Arc<Backpropagate<N>>,
}

impl<const N: usize> fmt::Debug for Saved<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Saved").finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct Kernel;

impl<const N: usize> Backward<Flex, N> for Kernel {
    type State = Saved<N>;

    fn backward(self, ops: Ops<Saved<N>, N>, grads: &mut Gradients, _: &mut Checkpointer) {
        let Saved { inputs, output, backward } = ops.state;
        let gradient = grads.consume::<Flex>(&ops.node).into_data().try_into_vec();
        let gradients = backward(BackwardPass {
            inputs: inputs.each_ref().map(values),
            output: values(&output),
            gradient: gradient.expect("a gradient of f32"),
            needed: ops.parents.each_ref().map(Option::is_some),
        });
        for ((parent, gradient), input) in ops.parents.into_iter().zip(gradients).zip(inputs) {
            if let Some(parent) = parent {
                let gradient = Raw::from_data(TensorData::new(gradient, input.shape()));
                grads.register::<Flex>(parent.id, gradient);
            }
        }
    }
}
