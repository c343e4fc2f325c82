//! The update rules of the optimizers, over slices: one pass over a parameter, its gradient and its
//! moments. Knows no tensors and keeps no state.

use pulp::{Arch, NullaryFnOnce};

/// An optimizer with its settings.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum UpdateRule {
    /// Gradient descent with momentum, as in Sutskever et al., On the Importance of
    /// Initialization and Momentum in Deep Learning (ICML 2013), section 2, with the learning
    /// rate outside the velocity.
    Sgd {
        /// Step size.
        learning_rate: f64,
        /// Coefficient of the L2 penalty.
        weight_decay: f64,
        /// Decay of the velocity.
        momentum: f64,
    },
    /// Kingma and Ba, Adam: A Method for Stochastic Optimization (ICLR 2015), algorithm 1. When
    /// `decoupled`, Loshchilov and Hutter, Decoupled Weight Decay Regularization (ICLR 2019),
    /// algorithm 2, with the decay multiplied by the learning rate.
    Adam {
        /// Step size.
        learning_rate: f64,
        /// Coefficient of the L2 penalty or of the decay.
        weight_decay: f64,
        /// Whether the decay bypasses the moments.
        decoupled: bool,
        /// Decay of the first moment.
        beta1: f64,
        /// Decay of the second moment.
        beta2: f64,
        /// Added to the denominator.
        epsilon: f64,
    },
    /// Hinton, Neural Networks for Machine Learning, lecture 6e (2012), with momentum: gradients
    /// are divided by their root mean square.
    Rmsprop {
        /// Step size.
        learning_rate: f64,
        /// Coefficient of the L2 penalty.
        weight_decay: f64,
        /// Decay of the velocity.
        momentum: f64,
        /// Decay of the mean square.
        beta2: f64,
        /// Added to the denominator.
        epsilon: f64,
    },
    /// Chen et al., Symbolic Discovery of Optimization Algorithms (2023), algorithm 2: steps of
    /// constant size, by the sign of the momentum.
    Lion {
        /// Step size.
        learning_rate: f64,
        /// Coefficient of the decay.
        weight_decay: f64,
        /// The weight of the momentum against the newest gradient.
        beta1: f64,
        /// Decay of the moment.
        beta2: f64,
    },
}

/// A rule at one step, its constants folded into single precision.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum UpdateStep {
    /// See [`UpdateRule::Sgd`].
    Sgd { rate: f32, penalty: f32, momentum: f32 },
    /// See [`UpdateRule::Adam`].
    Adam {
        /// The learning rate divided by the first moment's bias correction.
        rate: f32,
        /// L2 penalty; zero when decoupled.
        penalty: f32,
        /// The weight's factor for decoupled decay; one when not decoupled.
        decay_factor: f32,
        beta1: f32,
        one_minus_beta1: f32,
        beta2: f32,
        one_minus_beta2: f32,
        /// One over the square root of the second moment's bias correction.
        second_scale: f32,
        epsilon: f32,
    },
    /// See [`UpdateRule::Rmsprop`].
    Rmsprop {
        rate: f32,
        penalty: f32,
        momentum: f32,
        beta2: f32,
        one_minus_beta2: f32,
        epsilon: f32,
    },
    /// See [`UpdateRule::Lion`].
    Lion {
        rate: f32,
        /// The weight's factor for decoupled decay.
        decay_factor: f32,
        beta1: f32,
        one_minus_beta1: f32,
        beta2: f32,
        one_minus_beta2: f32,
    },
}

impl UpdateRule {
    /// The name in a configuration.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Sgd { .. } => "sgd",
            Self::Adam { decoupled: false, .. } => "adam",
            Self::Adam { decoupled: true, .. } => "adamw",
            Self::Rmsprop { .. } => "rmsprop",
            Self::Lion { .. } => "lion",
        }
    }

    /// Whether it keeps a second moment beside the first.
    pub(crate) fn has_second_moment(&self) -> bool {
        matches!(self, Self::Adam { .. } | Self::Rmsprop { .. })
    }

    /// The rule at step `number`, counted from 1, with its learning rate multiplied by `lr_factor`.
    pub(crate) fn at(&self, number: u64, lr_factor: f64) -> UpdateStep {
        match *self {
            Self::Sgd { learning_rate, weight_decay, momentum } => UpdateStep::Sgd {
                rate: (lr_factor * learning_rate) as f32,
                penalty: weight_decay as f32,
                momentum: momentum as f32,
            },
            Self::Adam { learning_rate, weight_decay, decoupled, beta1, beta2, epsilon } => {
                let (penalty, decay) =
                    if decoupled { (0.0, weight_decay) } else { (weight_decay, 0.0) };
                // `libm` rather than the system's mathematics: the same bits on every machine.
                let correction = |beta: f64| 1.0 - libm::pow(beta, number as f64);
                let learning_rate = lr_factor * learning_rate;
                UpdateStep::Adam {
                    rate: (learning_rate / correction(beta1)) as f32,
                    penalty: penalty as f32,
                    decay_factor: (1.0 - learning_rate * decay) as f32,
                    beta1: beta1 as f32,
                    one_minus_beta1: (1.0 - beta1) as f32,
                    beta2: beta2 as f32,
                    one_minus_beta2: (1.0 - beta2) as f32,
                    second_scale: (1.0 / correction(beta2).sqrt()) as f32,
                    epsilon: epsilon as f32,
                }
            }
            Self::Rmsprop { learning_rate, weight_decay, momentum, beta2, epsilon } => {
                UpdateStep::Rmsprop {
                    rate: (lr_factor * learning_rate) as f32,
                    penalty: weight_decay as f32,
                    momentum: momentum as f32,
                    beta2: beta2 as f32,
                    one_minus_beta2: (1.0 - beta2) as f32,
                    epsilon: epsilon as f32,
                }
            }
            Self::Lion { learning_rate, weight_decay, beta1, beta2 } => UpdateStep::Lion {
                rate: (lr_factor * learning_rate) as f32,
                decay_factor: (1.0 - lr_factor * learning_rate * weight_decay) as f32,
                beta1: beta1 as f32,
                one_minus_beta1: (1.0 - beta1) as f32,
                beta2: beta2 as f32,
                one_minus_beta2: (1.0 - beta2) as f32,
            },
        }
    }
}

impl UpdateStep {
    /// Updates `weights` and moments in place, with the CPU's widest SIMD. All slices have one
    /// length, except that `second` is empty for a rule without a second moment.
    pub(crate) fn apply(
        self,
        weights: &mut [f32],
        gradients: &[f32],
        first: &mut [f32],
        second: &mut [f32],
    ) {
        Arch::new().dispatch(Update { step: self, weights, gradients, first, second });
    }

    #[inline(always)]
    fn update(self, weights: &mut [f32], gradients: &[f32], first: &mut [f32], second: &mut [f32]) {
        assert!(weights.len() == gradients.len() && weights.len() == first.len());
        assert!(
            second.len() == weights.len() || matches!(self, Self::Sgd { .. } | Self::Lion { .. })
        );
        match self {
            Self::Sgd { rate, penalty, momentum } => {
                for ((weight, gradient), velocity) in weights.iter_mut().zip(gradients).zip(first) {
                    *velocity = momentum * *velocity + (gradient + penalty * *weight);
                    *weight -= rate * *velocity;
                }
            }
            Self::Adam {
                rate,
                penalty,
                decay_factor,
                beta1,
                one_minus_beta1,
                beta2,
                one_minus_beta2,
                second_scale,
                epsilon,
            } => {
                let moments = first.iter_mut().zip(second);
                for ((weight, gradient), (first, second)) in
                    weights.iter_mut().zip(gradients).zip(moments)
                {
                    let gradient = gradient + penalty * *weight;
                    *first = beta1 * *first + one_minus_beta1 * gradient;
                    *second = beta2 * *second + one_minus_beta2 * gradient * gradient;
                    let denominator = second.sqrt() * second_scale + epsilon;
                    *weight = decay_factor * *weight - rate * *first / denominator;
                }
            }
            Self::Rmsprop { rate, penalty, momentum, beta2, one_minus_beta2, epsilon } => {
                let moments = first.iter_mut().zip(second);
                for ((weight, gradient), (velocity, square)) in
                    weights.iter_mut().zip(gradients).zip(moments)
                {
                    let gradient = gradient + penalty * *weight;
                    *square = beta2 * *square + one_minus_beta2 * gradient * gradient;
                    *velocity = momentum * *velocity + gradient / (square.sqrt() + epsilon);
                    *weight -= rate * *velocity;
                }
            }
            Self::Lion { rate, decay_factor, beta1, one_minus_beta1, beta2, one_minus_beta2 } => {
                for ((weight, gradient), moment) in weights.iter_mut().zip(gradients).zip(first) {
                    let direction = beta1 * *moment + one_minus_beta1 * gradient;
                    // `signum` would turn 0 into 1.
                    let sign = if direction == 0.0 { 0.0 } else { direction.signum() };
                    *weight = decay_factor * *weight - rate * sign;
                    *moment = beta2 * *moment + one_minus_beta2 * gradient;
                }
            }
        }
    }
}

/// The arguments of a step, for SIMD dispatch.
struct Update<'a> {
    step: UpdateStep,
    weights: &'a mut [f32],
    gradients: &'a [f32],
    first: &'a mut [f32],
    second: &'a mut [f32],
}

impl NullaryFnOnce for Update<'_> {
    type Output = ();

    #[inline(always)]
    fn call(self) {
        self.step.update(self.weights, self.gradients, self.first, self.second);
    }
}

#[cfg(test)]
#[path = "rule_tests.rs"]
mod tests;
