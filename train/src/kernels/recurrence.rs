//! A GRU or LSTM layer over a whole sequence as one operation, with backpropagation through time.

use super::exponential::{sigmoid, tanh};
use super::operation::{BackwardPass, apply};
use super::product::{Matrix, append_product, multiply};
use super::vector::{self, add, add_rows, vectorized};
use burn::nn::Linear;
use burn::tensor::Tensor;

/// Added to an LSTM's forget gate, so that it starts open.
pub(super) const FORGET_BIAS: f32 = 1.0;

/// A gradient that has decayed below this is dropped: subnormal numbers are slow on many CPUs.
const VANISHED: f32 = 1e-25;

/// The type of recurrent cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecurrentCell {
    /// Cho et al., Learning Phrase Representations using RNN Encoder-Decoder (EMNLP 2014), section
    /// 2.3, with the reset gate applied after the product. Gates: reset, update, candidate.
    Gru,
    /// Hochreiter and Schmidhuber, Long Short-Term Memory (1997), with the forget gate of Gers et
    /// al., Learning to Forget (2000). Gates: input, output, forget, candidate.
    Lstm,
}

impl RecurrentCell {
    /// How many values it computes for each unit.
    pub(crate) fn gates(self) -> usize {
        match self {
            Self::Gru => 3,
            Self::Lstm => 4,
        }
    }

    /// The hidden state after each step of `sequence`; both are `[steps, examples, features]`. The
    /// layers map a step, and the previous hidden state, to all gates.
    pub(crate) fn run(self, layers: [&Linear; 2], sequence: Tensor<3>) -> Tensor<3> {
        let [input, recurrent] = layers;
        let biases = input.bias.as_ref().zip(recurrent.bias.as_ref());
        let (input_bias, recurrent_bias) = biases.expect("recurrent layers are built with biases");
        #[cfg(feature = "gpu-common")]
        if super::gpu::holds(&sequence) {
            let inputs = super::gpu::dense::dense(input, sequence);
            return super::gpu::recurrence::run(
                self,
                inputs,
                recurrent.weight.val(),
                recurrent_bias.val(),
            );
        }
        let [steps, rows, inputs] = sequence.dims();
        let [units, _] = recurrent.weight.dims();
        let layer = Layer { cell: self, rows, inputs, units };
        let operands = [
            sequence.into(),
            input.weight.val().into(),
            input_bias.val().into(),
            recurrent.weight.val().into(),
            recurrent_bias.val().into(),
        ];
        apply(operands, [steps, rows, units], |inputs| {
            let (hidden, saved) = layer.forward(inputs);
            (hidden, move |pass: BackwardPass<'_, 5>| layer.backward(pass, &saved))
        })
    }
}

#[derive(Clone, Copy)]
struct Layer {
    cell: RecurrentCell,
    rows: usize,
    inputs: usize,
    units: usize,
}

/// What the backward pass needs of one step.
struct SavedStep {
    /// After their activations, `[rows, gates × units]`.
    gates: Vec<f32>,
    /// An LSTM's cell state, or the recurrent term of a GRU's candidate; `[rows, units]`.
    inner: Vec<f32>,
}

impl Layer {
    fn forward(self, operands: [&[f32]; 5]) -> (Vec<f32>, Vec<SavedStep>) {
        let [sequence, input_weight, input_bias, weight, bias] = operands;
        let Self { cell, rows, inputs, units } = self;
        let width = bias.len();
        let size = rows * units;
        let input_weight = Matrix::new(input_weight, width);
        let weight = Matrix::new(weight, width);
        let mut hidden = Vec::with_capacity(sequence.len() / inputs * units);
        let mut state = vec![0.0; size];
        let mut saved = Vec::<SavedStep>::new();
        let mut recurrent = vec![0.0; rows * width];
        // An LSTM only adds the two terms of a gate, so the products can.
        let is_summed = cell == RecurrentCell::Lstm;
        let mut input_bias = input_bias.to_vec();
        if is_summed {
            add(&mut input_bias, bias);
        }
        for input in sequence.chunks_exact(rows * inputs) {
            let mut gates = Vec::new();
            append_product(Matrix::new(input, inputs), input_weight, &input_bias, &mut gates);
            if !saved.is_empty() {
                let to = if is_summed { &mut gates } else { &mut recurrent };
                multiply(Matrix::new(&state, units), weight, to, width, is_summed);
            }
            let mut inner =
                saved.last().map_or_else(|| vec![0.0; size], |previous| previous.inner.clone());
            let gate_rows = gates.chunks_exact_mut(width).zip(recurrent.chunks_exact_mut(width));
            let unit_rows = inner.chunks_exact_mut(units).zip(state.chunks_exact_mut(units));
            vectorized(
                #[inline(always)]
                || {
                    for ((gates, recurrent), (inner, state)) in gate_rows.zip(unit_rows) {
                        if !is_summed {
                            add(recurrent, bias);
                        }
                        match cell {
                            RecurrentCell::Gru => gru(gates, recurrent, inner, state),
                            RecurrentCell::Lstm => lstm(gates, inner, state),
                        }
                    }
                },
            );
            hidden.extend_from_slice(&state);
            saved.push(SavedStep { gates, inner });
        }
        (hidden, saved)
    }

    fn backward(self, pass: BackwardPass<'_, 5>, saved: &[SavedStep]) -> [Vec<f32>; 5] {
        let BackwardPass {
            inputs: [sequence, input_weight, _, weight, bias],
            output,
            gradient,
            needed,
        } = pass;
        let Self { cell, rows, inputs, units } = self;
        let width = bias.len();
        let size = rows * units;
        let mut grad_sequence = vec![0.0; if needed[0] { sequence.len() } else { 0 }];
        let [mut grad_input_weight, mut grad_input_bias, mut grad_weight, mut grad_bias] =
            [input_weight, bias, weight, bias].map(|operand| vec![0.0; operand.len()]);
        let [input_weight, weight] =
            [input_weight, weight].map(|matrix| Matrix::new(matrix, width).transposed().to_vec());
        let [zeros, mut grad_hidden, mut grad_cell] = [(); 3].map(|()| vec![0.0; size]);
        let mut grad_gates = vec![0.0; rows * width];
        for (at, step) in saved.iter().enumerate().rev() {
            let hidden =
                at.checked_sub(1).map_or(&*zeros, |previous| &output[previous * size..][..size]);
            let before = match cell {
                RecurrentCell::Gru => hidden,
                RecurrentCell::Lstm => {
                    at.checked_sub(1).map_or(&zeros, |previous| &saved[previous].inner)
                }
            };
            vectorized(
                #[inline(always)]
                || {
                    for (sum, dy) in grad_hidden.iter_mut().zip(&gradient[at * size..]) {
                        *sum = flushed(*sum + dy);
                    }
                    let gate_rows = grad_gates.chunks_exact_mut(width);
                    for (row, (to, gates)) in
                        gate_rows.zip(step.gates.chunks_exact(width)).enumerate()
                    {
                        let here = row * units..(row + 1) * units;
                        let inner = &step.inner[here.clone()];
                        let before = &before[here.clone()];
                        let grad_hidden = &mut grad_hidden[here.clone()];
                        let grad_cell = &mut grad_cell[here];
                        match cell {
                            RecurrentCell::Gru => {
                                gru_gradient(gates, inner, before, grad_hidden, to)
                            }
                            RecurrentCell::Lstm => {
                                lstm_gradient(gates, inner, before, grad_hidden, grad_cell, to)
                            }
                        }
                    }
                },
            );
            let input = Matrix::new(&sequence[at * rows * inputs..][..rows * inputs], inputs);
            let by_gate = Matrix::new(&grad_gates, width);
            multiply(input.transposed(), by_gate, &mut grad_input_weight, width, true);
            add_rows(&mut grad_input_bias, &grad_gates);
            if needed[0] {
                let to = &mut grad_sequence[at * rows * inputs..];
                multiply(by_gate, Matrix::new(&input_weight, inputs), to, inputs, false);
            }
            if cell == RecurrentCell::Gru {
                // The candidate's recurrent term passed through the reset gate.
                for (to, gates) in grad_gates.chunks_exact_mut(width).zip(step.gates.chunks(width))
                {
                    for (to, reset) in to[2 * units..].iter_mut().zip(gates) {
                        *to *= reset;
                    }
                }
                add_rows(&mut grad_bias, &grad_gates);
            }
            if at > 0 {
                let by_gate = Matrix::new(&grad_gates, width);
                multiply(
                    Matrix::new(hidden, units).transposed(),
                    by_gate,
                    &mut grad_weight,
                    width,
                    true,
                );
                let weight = Matrix::new(&weight, units);
                multiply(by_gate, weight, &mut grad_hidden, units, cell == RecurrentCell::Gru);
            }
        }
        if cell == RecurrentCell::Lstm {
            grad_bias.clone_from(&grad_input_bias);
        }
        [grad_sequence, grad_input_weight, grad_input_bias, grad_weight, grad_bias]
    }
}

#[inline(always)]
fn flushed(gradient: f32) -> f32 {
    if gradient.abs() < VANISHED { 0.0 } else { gradient }
}

#[inline(always)]
fn split<const N: usize>(gates: &[f32], units: usize) -> [&[f32]; N] {
    std::array::from_fn(|at| &gates[at * units..][..units])
}

/// One example's step: activates `gates`, which hold the input's term, and updates `hidden`.
#[inline(always)]
fn gru(gates: &mut [f32], recurrent: &[f32], term: &mut [f32], hidden: &mut [f32]) {
    let units = hidden.len();
    let (gates, new) = gates.split_at_mut(2 * units);
    for (gate, term) in gates.iter_mut().zip(recurrent) {
        *gate = sigmoid(*gate + term);
    }
    term.copy_from_slice(&recurrent[2 * units..]);
    let (reset, update) = gates.split_at(units);
    for ((new, reset), term) in new.iter_mut().zip(reset).zip(&*term) {
        *new += reset * term;
    }
    for new in new.iter_mut() {
        *new = tanh(*new);
    }
    for ((hidden, new), update) in hidden.iter_mut().zip(&*new).zip(update) {
        *hidden = new + update * (*hidden - new);
    }
}

/// As [`gru`], but `gates` hold the sum of both terms; also updates `cell`.
#[inline(always)]
fn lstm(gates: &mut [f32], cell: &mut [f32], hidden: &mut [f32]) {
    let units = hidden.len();
    let (gates, new) = gates.split_at_mut(3 * units);
    for forget in gates[2 * units..].iter_mut() {
        *forget += FORGET_BIAS;
    }
    for gate in gates.iter_mut() {
        *gate = sigmoid(*gate);
    }
    for new in new.iter_mut() {
        *new = tanh(*new);
    }
    let [input, output, forget] = split(gates, units);
    for ((cell, forget), (input, new)) in cell.iter_mut().zip(forget).zip(input.iter().zip(&*new)) {
        *cell = forget * *cell + input * new;
    }
    hidden.copy_from_slice(cell);
    for (hidden, output) in hidden.iter_mut().zip(output) {
        *hidden = output * tanh(*hidden);
    }
}

/// Writes the gradients of the gates before their activations. `grad_hidden` becomes the part of the
/// previous hidden state's gradient that bypasses the gates.
#[inline(always)]
fn gru_gradient(
    gates: &[f32],
    term: &[f32],
    before: &[f32],
    grad_hidden: &mut [f32],
    to: &mut [f32],
) {
    let units = grad_hidden.len();
    let [reset, update, new] = split(gates, units);
    let (grad_reset, to) = to.split_at_mut(units);
    let (grad_update, grad_new) = to.split_at_mut(units);
    vector::update(grad_new, [grad_hidden, update, new], |_, [dh, z, n]| {
        dh * (1.0 - z) * (1.0 - n * n)
    });
    vector::update(grad_update, [grad_hidden, before, new, update], |_, [dh, h, n, z]| {
        dh * (h - n) * z * (1.0 - z)
    });
    vector::update(grad_reset, [grad_new, term, reset], |_, [dn, t, r]| dn * t * r * (1.0 - r));
    vector::update(grad_hidden, [update], |dh, [z]| dh * z);
}

/// As [`gru_gradient`]. `grad_cell` becomes the gradient of the previous cell state, `before`.
#[inline(always)]
fn lstm_gradient(
    gates: &[f32],
    cell: &[f32],
    before: &[f32],
    grad_hidden: &[f32],
    grad_cell: &mut [f32],
    to: &mut [f32],
) {
    let units = grad_hidden.len();
    let [input, output, forget, new] = split(gates, units);
    let (grad_input, to) = to.split_at_mut(units);
    let (grad_output, to) = to.split_at_mut(units);
    let (grad_forget, grad_new) = to.split_at_mut(units);
    // It holds the squashed cell state at first.
    for (squashed, cell) in grad_output.iter_mut().zip(cell) {
        *squashed = tanh(*cell);
    }
    vector::update(grad_cell, [grad_hidden, output, grad_output], |dc, [dh, o, s]| {
        dc + dh * o * (1.0 - s * s)
    });
    vector::update(grad_output, [grad_hidden, output], |s, [dh, o]| dh * s * o * (1.0 - o));
    vector::update(grad_input, [grad_cell, new, input], |_, [dc, n, i]| dc * n * i * (1.0 - i));
    vector::update(grad_forget, [grad_cell, before, forget], |_, [dc, c, f]| {
        dc * c * f * (1.0 - f)
    });
    vector::update(grad_new, [grad_cell, input, new], |_, [dc, i, n]| dc * i * (1.0 - n * n));
    vector::update(grad_cell, [forget], |dc, [f]| flushed(dc * f));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernels::comparison::{assert_same, linear, random_tensor};
    use burn::tensor::activation;

    impl RecurrentCell {
        /// [`RecurrentCell::run`] in burn's operations.
        fn unrolled(self, [input, recurrent]: [&Linear; 2], sequence: Tensor<3>) -> Tensor<3> {
            let [units, _] = recurrent.weight.dims();
            let mut hidden = Tensor::zeros([sequence.dims()[1], units], &sequence.device());
            let mut cell = hidden.clone();
            let gate = |gates: &Tensor<2>, at: usize| gates.clone().narrow(1, at * units, units);
            let step = |step| {
                let input = input.forward(step);
                let recurrent = recurrent.forward(hidden.clone());
                let sum = input.clone() + recurrent.clone();
                let [first, second] = [0, 1].map(|at| activation::sigmoid(gate(&sum, at)));
                hidden = match self {
                    Self::Gru => {
                        let new = activation::tanh(gate(&input, 2) + first * gate(&recurrent, 2));
                        new.clone() + second * (hidden.clone() - new)
                    }
                    Self::Lstm => {
                        let forget = activation::sigmoid(gate(&sum, 2) + FORGET_BIAS);
                        cell = forget * cell.clone() + first * activation::tanh(gate(&sum, 3));
                        second * activation::tanh(cell.clone())
                    }
                };
                hidden.clone()
            };
            Tensor::stack(unbind(sequence).into_iter().map(step).collect(), 0)
        }
    }

    /// The steps of a sequence. It is split in halves, since the gradient of a slice is as large as the
    /// tensor that it was cut from.
    fn unbind(sequence: Tensor<3>) -> Vec<Tensor<2>> {
        match sequence.dims() {
            [1, rows, features] => vec![sequence.reshape([rows, features])],
            _ => sequence.chunk(2, 0).into_iter().flat_map(unbind).collect(),
        }
    }

    #[test]
    fn outputs_and_gradients_are_those_of_burn() {
        for cell in [RecurrentCell::Gru, RecurrentCell::Lstm] {
            for [steps, rows, inputs, units] in [[2, 1, 1, 1], [7, 5, 3, 4], [12, 9, 1, 37]] {
                let sequence = random_tensor(1, [steps, rows, inputs]);
                let width = cell.gates() * units;
                let module = [linear(2, inputs, width), linear(3, units, width)];
                let found = || cell.run(module.each_ref(), sequence.clone());
                let expected = || cell.unrolled(module.each_ref(), sequence.clone());
                assert_same(found, expected, &sequence, &module);
            }
        }
    }
}
