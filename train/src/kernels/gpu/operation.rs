//! Makes a differentiable burn operation of GPU kernels.

use super::buffer::Buffer;
use burn::backend::autodiff::checkpoint::base::Checkpointer;
use burn::backend::autodiff::checkpoint::strategy::NoCheckpointing;
use burn::backend::autodiff::grads::Gradients;
use burn::backend::autodiff::ops::{Backward, Ops, OpsKind};
use burn::backend::tensor::FloatTensor;
use burn::backend::{Autodiff, AutodiffBackend, Cube, TensorMetadata};
use burn::tensor::{Shape, Tensor};
use std::fmt;
use std::sync::Arc;

/// A GPU tensor of any rank.
pub(super) struct Operand {
    tensor: FloatTensor<Autodiff<Cube>>,
    is_autodiff: bool,
}

impl<const D: usize> From<Tensor<D>> for Operand {
    fn from(tensor: Tensor<D>) -> Self {
        let is_autodiff = tensor.device().is_autodiff();
        let tensor = match is_autodiff {
            true => tensor.try_into_primitive::<Autodiff<Cube>>(),
            false => tensor.try_into_primitive::<Cube>().map(Autodiff::<Cube>::from_inner),
        };
        Self { tensor: tensor.expect("a GPU tensor"), is_autodiff }
    }
}

/// Runs `forward`, which returns an output of this shape and its backward pass. That gets the
/// output's gradient and which inputs need one, and returns theirs. Neither may write to the buffers
/// that it is given.
///
/// For an optional input that is absent, repeat another operand and return `None` for it.
pub(super) fn apply<const D: usize, const N: usize, B>(
    operands: [Operand; N],
    shape: [usize; D],
    forward: impl FnOnce([Buffer; N]) -> (Buffer, B),
) -> Tensor<D>
where
    B: Fn(Buffer, [bool; N]) -> [Option<Buffer>; N] + Send + Sync + 'static,
{
    let inputs = operands.each_ref().map(|operand| Buffer::new(operand.tensor.primitive().clone()));
    let (output, backward) = forward(inputs);
    if operands.iter().all(|operand| !operand.is_autodiff) {
        return output.into_tensor(shape);
    }
    let output = output.shaped(shape.into());
    let shapes = operands.each_ref().map(|operand| operand.tensor.shape());
    let saved = Saved { shapes, backward: Arc::new(backward) };
    let nodes = operands.each_ref().map(|operand| operand.tensor.node());
    let recorded = match Kernel.prepare::<NoCheckpointing>(nodes).compute_bound().stateful() {
        OpsKind::Tracked(prepared) => prepared.finish(saved, output),
        OpsKind::UnTracked(prepared) => prepared.finish(output),
    };
    Tensor::from_primitive::<Autodiff<Cube>>(recorded)
}

type BackwardPass<const N: usize> = dyn Fn(Buffer, [bool; N]) -> [Option<Buffer>; N] + Send + Sync;

#[derive(Clone)]
struct Saved<const N: usize> {
    shapes: [Shape; N],
    backward: Arc<BackwardPass<N>>,
}

impl<const N: usize> fmt::Debug for Saved<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Saved").finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct Kernel;

impl<const N: usize> Backward<Cube, N> for Kernel {
    type State = Saved<N>;

    fn backward(self, ops: Ops<Saved<N>, N>, grads: &mut Gradients, _: &mut Checkpointer) {
        let Saved { shapes, backward } = ops.state;
        let gradient = Buffer::new(grads.consume::<Cube>(&ops.node));
        let gradients = backward(gradient, ops.parents.each_ref().map(Option::is_some));
        for ((parent, gradient), shape) in ops.parents.into_iter().zip(gradients).zip(shapes) {
            if let Some((parent, gradient)) = parent.zip(gradient) {
                grads.register::<Cube>(parent.id, gradient.shaped(shape));
            }
        }
    }
}
