//! Compares the outputs and gradients of each GPU kernel with those of the CPU's.

use crate::kernels::attention::self_attention;
use crate::kernels::comparison::{assert_near, assert_same_results, results, scaled, values};
use crate::kernels::dense::dense;
use crate::kernels::gpu::buffer::Buffer;
use crate::kernels::images::{Pooling, batch_norm, convolve, pool};
use crate::kernels::layer_norm::layer_norm;
use crate::kernels::recurrence::RecurrentCell;
use crate::kernels::sequence::{add_positions, mean_pool};
use crate::networks::weights;
use crate::{Activation, Batch, InputLayer, Mode, testing};
use burn::module::Module;
use burn::nn::attention::MultiHeadAttentionConfig;
use burn::nn::conv::Conv2dConfig;
use burn::nn::{BatchNormConfig, EmbeddingConfig, LayerNormConfig, Linear, LinearConfig};
use burn::tensor::{Device, Tensor, TensorData};
use wallaby_core::seed::Seed;
use wallaby_data::{Category, Inputs};

/// Runs `forward` on both devices, with the same random input and weights. Also compares the
/// running statistics.
#[track_caller]
fn compare<const D: usize, const E: usize, M: Module>(
    shape: [usize; E],
    build: impl Fn(&Device) -> M,
    forward: impl Fn(&M, Tensor<E>) -> Tensor<D>,
) {
    let on = |device: Device| {
        let module = build(&device);
        let mut parameters = weights::Tensors::new();
        for (seed, (path, info)) in (2..).zip(weights::param_infos(&module)) {
            let random = values(scaled(seed, [info.shape.iter().product::<usize>()], 0.2));
            parameters.insert(path, TensorData::new(random, info.shape));
        }
        let module = weights::load(module, parameters);
        let input = Tensor::from_data(scaled(1, shape, 1.0).into_data(), &device).require_grad();
        let mut results = results(forward(&module, input.clone()), &input, &module);
        let stored = weights::read(&module).unwrap().into_values();
        results.1.extend(stored.map(|data| data.try_into_vec().unwrap()));
        results
    };
    assert_same_results(on(testing::gpu().training()), on(Device::flex().autodiff()));
}

fn no_weights(_: &Device) -> Option<Linear> {
    None
}

#[test]
fn linear_layers() {
    // Both tile shapes, partial tiles, and products that are split in either direction.
    for [rows, inputs, outputs] in [[1, 1, 1], [5, 7, 3], [130, 33, 70], [3, 700, 40], [1500, 3, 2]]
    {
        let build = |device: &Device| LinearConfig::new(inputs, outputs).init(device);
        compare([2, rows, inputs], build, |layer, input| dense(layer, input, None));
    }
}

#[test]
fn activations() {
    for name in Activation::NAMES {
        let activation: Activation = name.parse().unwrap();
        for scale in [1.0, 60.0] {
            compare([300], no_weights, |_, input| activation.forward(input * scale));
        }
    }
}

#[test]
fn convolutions() {
    for (side, stride, outputs, shape, has_bias) in [
        (3, 1, 3, [4, 5, 6, 2], true),
        (5, 1, 40, [2, 3, 7, 35], false),
        (2, 1, 3, [3, 4, 5, 13], true),
        (4, 1, 2, [3, 6, 5, 3], true),
        (3, 2, 3, [4, 6, 5, 2], false),
        (1, 2, 3, [4, 4, 7, 2], false),
        (3, 2, 3, [4, 1, 1, 9], true),
        (3, 1, 4, [2, 37, 33, 1], true),
    ] {
        let config = Conv2dConfig::new([shape[3], outputs], [side; 2]);
        let config = config.with_stride([stride; 2]).with_bias(has_bias);
        compare(shape, |device| config.init(device), |layer, x| convolve(layer, x, false, None));
    }
}

#[test]
fn pooling() {
    for [height, width] in [[4, 6], [5, 3], [1, 4], [5, 1], [1, 1]] {
        for pooling in [Pooling::Max, Pooling::Mean] {
            // Clamping makes ties, which burn's gradient of a clamp would hide.
            let tied = |x: Tensor<4>| x.clone() - x.clone().detach() + x.detach().clamp_max(0.0);
            compare([3, height, width, 5], no_weights, |_, x| pool(tied(x), pooling));
        }
    }
}

#[test]
fn batch_normalisation() {
    for shape in [[50, 7, 41, 3], [2, 1, 2, 300], [3, 2, 2, 1]] {
        for (adds, rectifies) in [(false, false), (false, true), (true, true)] {
            let build = |device: &Device| BatchNormConfig::new(shape[3]).init(device);
            compare(shape, build, |norm, images| {
                let residual = adds.then(|| images.clone() * images.clone());
                batch_norm(norm, images, residual, rectifies)
            });
        }
    }
}

#[test]
fn layer_normalisation() {
    for width in [1, 5, 37] {
        compare([3, 100, width], |device| LayerNormConfig::new(width).init(device), layer_norm);
    }
}

#[test]
fn attention() {
    for [examples, steps, units, heads] in
        [[1, 2, 1, 1], [3, 5, 12, 4], [2, 70, 80, 2], [1, 300, 4, 2]]
    {
        let config = MultiHeadAttentionConfig::new(units, heads).with_dropout(0.0);
        compare([examples, steps, units], |device| config.init(device), self_attention);
    }
}

#[test]
fn recurrent_layers() {
    for cell in [RecurrentCell::Gru, RecurrentCell::Lstm] {
        for [steps, rows, inputs, units] in [[2, 1, 1, 1], [7, 5, 3, 4], [5, 70, 1, 90]] {
            let build = |device: &Device| {
                [inputs, units]
                    .map(|from| LinearConfig::new(from, cell.gates() * units).init(device))
            };
            compare([steps, rows, inputs], build, |layers, x| cell.run(layers.each_ref(), x));
        }
    }
}

#[test]
fn positions_and_mean_pooling() {
    for shape @ [_, steps, units] in [[3, 5, 7], [2, 1100, 3], [2, 17_000, 1], [70, 3, 300]] {
        let build = |device: &Device| EmbeddingConfig::new(steps, units).init(device);
        compare(shape, build, |table, x| mean_pool(add_positions(x, table.weight.val())));
    }
}

#[test]
fn embeddings() {
    let categories = [3, 1, 50].map(|classes| Category { name: String::new(), classes }).to_vec();
    for (rows, steps) in [(1, 1), (20, 1), (200, 3)] {
        let inputs = Inputs { categories: categories.clone(), steps, ..Inputs::default() };
        let width = 3 * steps as usize;
        let ids: Vec<i32> =
            (0..rows * width).map(|at| (at * at / 7 % [3, 1, 50][at % 3]) as i32).collect();
        compare(
            [rows, 2],
            |device| InputLayer::new(&inputs, 4, device),
            |layer, numbers| {
                let ids = Tensor::from_data(
                    TensorData::new(ids.clone(), [rows, width]),
                    &numbers.device(),
                );
                let batch = Batch { numbers: Some(numbers), categories: Some(ids), image: None };
                layer.forward(batch, &mut Mode::evaluation())
            },
        );
    }
}

#[test]
fn dropout_draws_the_masks_of_the_cpu() {
    // The second mask starts within a block of the stream, and a draw on the host lies between.
    compare([7, 613], no_weights, |_, input| {
        let mut mode = Mode::training(Seed::of_study(1));
        let dropped = mode.dropout(input, 0.3);
        let offset = mode.below(100).unwrap() as f32;
        mode.dropout(dropped + offset, 0.5)
    });
}

#[test]
fn more_workgroups_than_one_dimension_of_a_grid_holds() {
    let length = 256 * 65_536 + 3;
    let input = Tensor::<1>::ones([length], &testing::gpu().inference());
    let output = Activation::Relu.forward(input * 2.0).reshape([1, length, 1]);
    assert_near(&values(mean_pool(output)), &[2.0]);
}

/// CUDA allocates 32 values for a vector of 20.
#[test]
fn a_buffer_excludes_the_padding_of_its_allocation() {
    let allocation = Buffer::of(Tensor::<1>::zeros([32], &testing::gpu().training()));
    let buffer = Buffer::new(allocation.shaped([20].into()));
    assert_eq!(buffer.handle().size_in_used(), 20 * 4);
}
