//! [`UpdateStep::apply`] with gradient clipping and weight averaging, in one launch per parameter.

use super::buffer::Buffer;
use super::sum::{Term, column_sums};
use crate::optimization::optimizer::StepOptions;
use crate::optimization::rule::UpdateStep;
use cubecl::prelude::*;

/// Threads that share the squares of each gradient.
const NORM_THREADS: usize = 1 << 14;

/// The optimizer's state for one parameter. A step overwrites it.
#[derive(Debug)]
pub(crate) struct Moments {
    pub(crate) first: Buffer,
    pub(crate) second: Option<Buffer>,
    pub(crate) average: Option<Buffer>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Rule {
    Sgd,
    Adam,
    Rmsprop,
    Lion,
}

/// The union of the fields of [`UpdateStep`]; `beta1` is also the momentum.
#[derive(Clone, Copy, Default, CubeType, CubeLaunch)]
struct Coefficients {
    rate: f32,
    penalty: f32,
    decay_factor: f32,
    beta1: f32,
    one_minus_beta1: f32,
    beta2: f32,
    one_minus_beta2: f32,
    second_scale: f32,
    epsilon: f32,
}

impl Coefficients {
    fn of(step: UpdateStep) -> (Rule, Self) {
        let unused = Self::default();
        match step {
            UpdateStep::Sgd { rate, penalty, momentum: beta1 } => {
                (Rule::Sgd, Self { rate, penalty, beta1, ..unused })
            }
            UpdateStep::Adam {
                rate,
                penalty,
                decay_factor,
                beta1,
                one_minus_beta1,
                beta2,
                one_minus_beta2,
                second_scale,
                epsilon,
            } => (
                Rule::Adam,
                Self {
                    rate,
                    penalty,
                    decay_factor,
                    beta1,
                    one_minus_beta1,
                    beta2,
                    one_minus_beta2,
                    second_scale,
                    epsilon,
                },
            ),
            UpdateStep::Rmsprop {
                rate,
                penalty,
                momentum: beta1,
                beta2,
                one_minus_beta2,
                epsilon,
            } => (
                Rule::Rmsprop,
                Self { rate, penalty, beta1, beta2, one_minus_beta2, epsilon, ..unused },
            ),
            UpdateStep::Lion {
                rate,
                decay_factor,
                beta1,
                one_minus_beta1,
                beta2,
                one_minus_beta2,
            } => (
                Rule::Lion,
                Self {
                    rate,
                    decay_factor,
                    beta1,
                    one_minus_beta1,
                    beta2,
                    one_minus_beta2,
                    ..unused
                },
            ),
        }
    }

    fn arg(self) -> CoefficientsLaunch {
        CoefficientsLaunch::new(
            self.rate,
            self.penalty,
            self.decay_factor,
            self.beta1,
            self.one_minus_beta1,
            self.beta2,
            self.one_minus_beta2,
            self.second_scale,
            self.epsilon,
        )
    }
}

/// The squared global norm of the gradients, as one value; `None` if there are none.
pub(crate) fn squared_norm<'a>(gradients: impl Iterator<Item = &'a Buffer>) -> Option<Buffer> {
    let mut squares = None;
    for gradient in gradients {
        let squares: &Buffer = squares.get_or_insert_with(|| gradient.zeros(NORM_THREADS));
        let grid = gradient.grid(NORM_THREADS).looping(gradient.len().div_ceil(NORM_THREADS));
        launch!(add_squares, grid, gradient.len(), NORM_THREADS, gradient.arg(), squares.arg());
    }
    squares.map(|squares| column_sums(&squares, 1, Term::Value))
}

#[cube(launch)]
fn add_squares(count: usize, threads: usize, values: &[f32], squares: &mut [f32]) {
    if ABSOLUTE_POS < threads {
        let mut sum = squares[ABSOLUTE_POS];
        let mut at = ABSOLUTE_POS;
        while at < count {
            sum += values[at] * values[at];
            at += threads;
        }
        squares[ABSOLUTE_POS] = sum;
    }
}

/// The weights after one step. Gradients are clipped if there is a `squared_norm`.
pub(crate) fn updated(
    weights: &Buffer,
    gradient: &Buffer,
    moments: &mut Moments,
    options: &StepOptions,
    squared_norm: Option<&Buffer>,
) -> Buffer {
    let (rule, coefficients) = Coefficients::of(options.step);
    let optional = |buffer: &Option<Buffer>| {
        buffer.as_ref().map_or_else(|| weights.placeholder(), Buffer::arg)
    };
    let next = weights.allocate(weights.len());
    launch!(
        step,
        weights.grid(weights.len()),
        next.len(),
        weights.arg(),
        gradient.arg(),
        squared_norm.unwrap_or(gradient).arg(),
        next.arg(),
        moments.first.arg(),
        optional(&moments.second),
        optional(&moments.average),
        coefficients.arg(),
        options.clip.unwrap_or_default() as f32,
        1.0 - options.average_decay.unwrap_or_default(),
        rule,
        squared_norm.is_some(),
        moments.average.is_some(),
    );
    next
}

#[cube(launch)]
fn step(
    count: usize,
    weights: &[f32],
    gradients: &[f32],
    squared_norm: &[f32],
    next: &mut [f32],
    first: &mut [f32],
    second: &mut [f32],
    averages: &mut [f32],
    c: &Coefficients,
    clip: f32,
    average_rate: f32,
    #[comptime] rule: Rule,
    #[comptime] clips: bool,
    #[comptime] has_average: bool,
) {
    let at = ABSOLUTE_POS;
    if at >= count {
        terminate!();
    }
    let mut weight = weights[at];
    let mut gradient = gradients[at];
    if clips {
        let norm = squared_norm[0].sqrt();
        gradient *= select(norm > clip, clip / norm, 1.0f32);
    }
    gradient += c.penalty * weight;
    match rule {
        Rule::Sgd => {
            let velocity = first[at] * c.beta1 + gradient;
            first[at] = velocity;
            weight -= velocity * c.rate;
        }
        Rule::Adam => {
            let mean = first[at] * c.beta1 + gradient * c.one_minus_beta1;
            let square = second[at] * c.beta2 + gradient * gradient * c.one_minus_beta2;
            first[at] = mean;
            second[at] = square;
            let divisor = square.sqrt() * c.second_scale + c.epsilon;
            weight = weight * c.decay_factor - mean * c.rate / divisor;
        }
        Rule::Rmsprop => {
            let square = second[at] * c.beta2 + gradient * gradient * c.one_minus_beta2;
            let velocity = first[at] * c.beta1 + gradient / (square.sqrt() + c.epsilon);
            first[at] = velocity;
            second[at] = square;
            weight -= velocity * c.rate;
        }
        Rule::Lion => {
            let direction = first[at] * c.beta1 + gradient * c.one_minus_beta1;
            first[at] = first[at] * c.beta2 + gradient * c.one_minus_beta2;
            let change =
                select(direction > 0.0f32, c.rate, select(direction < 0.0f32, -c.rate, 0.0f32));
            weight = weight * c.decay_factor - change;
        }
    }
    next[at] = weight;
    if has_average {
        let average = averages[at];
        averages[at] = average + (weight - average) * average_rate;
    }
}
