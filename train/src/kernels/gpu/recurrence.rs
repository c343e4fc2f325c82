//! The recurrent part of a GRU or LSTM layer. Each time step takes one product and one kernel for
//! all gates, in each direction. The weights' gradient is one product over all steps.

use super::activation::{sigmoid, tanh};
use super::buffer::Buffer;
use super::operation::apply;
use super::product::{Layout, Product};
use super::sum::{Term, column_sums};
use crate::kernels::recurrence::{FORGET_BIAS, RecurrentCell};
use burn::tensor::Tensor;
use cubecl::prelude::*;

/// The hidden state after each step. `inputs` has the inputs' term of all gates, as
/// `[steps, examples, gates × units]`.
pub(crate) fn run(
    cell: RecurrentCell,
    inputs: Tensor<3>,
    weight: Tensor<2>,
    bias: Tensor<1>,
) -> Tensor<3> {
    let [steps, rows, _] = inputs.dims();
    let [units, _] = weight.dims();
    let layer = Layer { is_gru: cell == RecurrentCell::Gru, steps, rows, units };
    let operands = [inputs.into(), weight.into(), bias.into()];
    apply(operands, [steps, rows, units], |[inputs, weight, bias]| {
        let saved = layer.forward(&inputs, &weight, &bias);
        (saved.hidden.clone(), move |gradient: Buffer, _| {
            layer.backward(&saved, &weight, &gradient)
        })
    })
}

#[derive(Clone, Copy)]
struct Layer {
    is_gru: bool,
    steps: usize,
    rows: usize,
    units: usize,
}

/// The values of all steps.
struct Saved {
    /// After their activations.
    gates: Buffer,
    /// An LSTM's cell state, or the recurrent term of a GRU's candidate.
    inner: Buffer,
    hidden: Buffer,
}

impl Layer {
    fn forward(self, inputs: &Buffer, weight: &Buffer, bias: &Buffer) -> Saved {
        let Self { is_gru, steps, rows, units } = self;
        let size = rows * units;
        let weight = (weight, Layout::row_major(units, bias.len()));
        let gates = inputs.allocate(inputs.len());
        let inner = inputs.allocate(steps * size);
        let hidden = inputs.allocate(steps * size);
        for step in 0..steps {
            let recurrent = step.checked_sub(1).map(|previous| {
                let state = (&hidden, Layout::row_major(rows, units).at(previous * size));
                Product::new(state, weight).compute()
            });
            launch!(
                forward_step,
                inputs.grid(size),
                inputs.arg(),
                recurrent.as_ref().unwrap_or(inputs).arg(),
                bias.arg(),
                gates.arg(),
                inner.arg(),
                hidden.arg(),
                step,
                size,
                units,
                is_gru,
            );
        }
        Saved { gates, inner, hidden }
    }

    fn backward(self, saved: &Saved, weight: &Buffer, gradient: &Buffer) -> [Option<Buffer>; 3] {
        let Self { is_gru, steps, rows, units } = self;
        let size = rows * units;
        let width = weight.len() / units;
        let weight = (weight, Layout::row_major(units, width).transposed());
        let carried = gradient.allocate(size);
        let grad_inputs = gradient.allocate(saved.gates.len());
        // In an LSTM, both terms of a gate have the same gradient.
        let gru_terms = gradient.allocate(if is_gru { saved.gates.len() } else { 1 });
        let grad_terms = if is_gru { &gru_terms } else { &grad_inputs };
        for step in (0..steps).rev() {
            let from_next = (step + 1 < steps).then(|| {
                let next = Layout::row_major(rows, width).at((step + 1) * rows * width);
                Product::new((grad_terms, next), weight).compute()
            });
            launch!(
                backward_step,
                gradient.grid(size),
                size,
                gradient.len(),
                saved.gates.arg(),
                saved.inner.arg(),
                saved.hidden.arg(),
                gradient.arg(),
                from_next.as_ref().unwrap_or(gradient).arg(),
                carried.arg(),
                grad_inputs.arg(),
                gru_terms.arg(),
                step,
                units,
                is_gru,
            );
        }
        let pairs = (steps - 1) * rows;
        let earlier = (&saved.hidden, Layout::row_major(pairs, units).transposed());
        let later = (grad_terms, Layout::row_major(pairs, width).at(rows * width));
        let grad_weight = Product::new(earlier, later).compute();
        let grad_bias = column_sums(grad_terms, width, Term::Value);
        [Some(grad_inputs), Some(grad_weight), Some(grad_bias)]
    }
}

/// One thread per unit of each example. Gates are ordered as in [`RecurrentCell`].
#[cube(launch)]
fn forward_step(
    inputs: &[f32],
    recurrent: &[f32],
    bias: &[f32],
    gates: &mut [f32],
    inner: &mut [f32],
    hidden: &mut [f32],
    step: usize,
    size: usize,
    units: usize,
    #[comptime] is_gru: bool,
) {
    if ABSOLUTE_POS >= size {
        terminate!();
    }
    let count = comptime!(if is_gru { 3usize } else { 4usize });
    let unit = ABSOLUTE_POS % units;
    let in_step = (ABSOLUTE_POS - unit) * count + unit;
    let first = step * size * count + in_step;
    let at = step * size + ABSOLUTE_POS;
    let mut terms = Array::<f32>::new(count);
    #[unroll]
    for gate in 0..count {
        terms[gate] = bias[gate * units + unit];
        if step > 0 {
            terms[gate] += recurrent[in_step + gate * units];
        }
    }
    let mut before = 0.0f32;
    if step > 0 {
        before = if is_gru { hidden[at - size] } else { inner[at - size] };
    }
    let first_gate = sigmoid(inputs[first] + terms[0]);
    let second_gate = sigmoid(inputs[first + units] + terms[1]);
    gates[first] = first_gate;
    gates[first + units] = second_gate;
    if is_gru {
        let candidate = tanh(inputs[first + 2 * units] + first_gate * terms[2]);
        gates[first + 2 * units] = candidate;
        inner[at] = terms[2];
        hidden[at] = candidate + second_gate * (before - candidate);
    } else {
        let forget = sigmoid(inputs[first + 2 * units] + terms[2] + FORGET_BIAS);
        let candidate = tanh(inputs[first + 3 * units] + terms[3]);
        gates[first + 2 * units] = forget;
        gates[first + 3 * units] = candidate;
        let cell = forget * before + first_gate * candidate;
        inner[at] = cell;
        hidden[at] = second_gate * tanh(cell);
    }
}

/// `carried` passes to the previous step what bypasses the gates: the gradient of a GRU's hidden
/// state, or of an LSTM's cell state.
#[cube(launch)]
fn backward_step(
    size: usize,
    total: usize,
    gates: &[f32],
    inner: &[f32],
    hidden: &[f32],
    gradient: &[f32],
    from_next: &[f32],
    carried: &mut [f32],
    grad_inputs: &mut [f32],
    gru_terms: &mut [f32],
    step: usize,
    units: usize,
    #[comptime] is_gru: bool,
) {
    if ABSOLUTE_POS >= size {
        terminate!();
    }
    let count = comptime!(if is_gru { 3usize } else { 4usize });
    let at = step * size + ABSOLUTE_POS;
    let first = (at - at % units) * count + at % units;
    let mut dh = gradient[at];
    let mut bypass = 0.0f32;
    if at + size < total {
        dh += from_next[ABSOLUTE_POS];
        bypass = carried[ABSOLUTE_POS];
    }
    let mut before = 0.0f32;
    if step > 0 {
        before = if is_gru { hidden[at - size] } else { inner[at - size] };
    }
    if is_gru {
        dh += bypass;
        let reset = gates[first];
        let update = gates[first + units];
        let candidate = gates[first + 2 * units];
        let grad_candidate = dh * (1.0f32 - update) * (1.0f32 - candidate * candidate);
        let grad_reset = grad_candidate * inner[at] * reset * (1.0f32 - reset);
        let grad_update = dh * (before - candidate) * update * (1.0f32 - update);
        grad_inputs[first] = grad_reset;
        grad_inputs[first + units] = grad_update;
        grad_inputs[first + 2 * units] = grad_candidate;
        gru_terms[first] = grad_reset;
        gru_terms[first + units] = grad_update;
        gru_terms[first + 2 * units] = grad_candidate * reset;
        carried[ABSOLUTE_POS] = dh * update;
    } else {
        let input = gates[first];
        let output = gates[first + units];
        let forget = gates[first + 2 * units];
        let candidate = gates[first + 3 * units];
        let squashed = tanh(inner[at]);
        let dc = bypass + dh * output * (1.0f32 - squashed * squashed);
        grad_inputs[first] = dc * candidate * input * (1.0f32 - input);
        grad_inputs[first + units] = dh * squashed * output * (1.0f32 - output);
        grad_inputs[first + 2 * units] = dc * before * forget * (1.0f32 - forget);
        grad_inputs[first + 3 * units] = dc * input * (1.0f32 - candidate * candidate);
        carried[ABSOLUTE_POS] = dc * forget;
    }
}
