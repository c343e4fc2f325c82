//! The activation functions that a study may name.

use crate::kernels::exponential::exp;
use burn::tensor::{Tensor, activation};
use std::f32::consts::FRAC_1_SQRT_2;
use std::str::FromStr;

/// An element-wise non-linearity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Activation {
    /// max(x, 0).
    Relu,
    /// x, or 0.01 x below zero.
    LeakyRelu,
    /// x, or eˣ − 1 below zero. Clevert et al., Exponential Linear Units (ICLR 2016), section 3.
    Elu,
    /// x Φ(x), exact. Hendrycks and Gimpel, Gaussian Error Linear Units (2016), section 2.
    Gelu,
    /// x σ(x), also called swish.
    Silu,
    /// The hyperbolic tangent.
    Tanh,
    /// 1 / (1 + e⁻ˣ).
    Sigmoid,
}

/// Slope of [`Activation::LeakyRelu`] below zero.
pub(crate) const LEAK: f64 = 0.01;

/// The standard normal density at 0, 1 / √(2π).
pub(crate) const DENSITY: f32 = 0.398_942_3;

impl Activation {
    /// The names, as [`Activation::from_str`] takes them.
    pub const NAMES: &'static [&'static str] =
        &["relu", "leaky_relu", "elu", "gelu", "silu", "tanh", "sigmoid"];

    /// Applies it to every element.
    pub fn forward<const D: usize>(self, tensor: Tensor<D>) -> Tensor<D> {
        #[cfg(feature = "gpu-common")]
        if crate::kernels::gpu::holds(&tensor) {
            return crate::kernels::gpu::activation::activate(self, tensor);
        }
        match self {
            Self::Relu => activation::relu(tensor),
            Self::LeakyRelu => activation::leaky_relu(tensor, LEAK),
            Self::Elu => {
                // burn's takes the exponential of positive inputs too, and its overflow makes the
                // gradient NaN.
                let below = tensor.clone().clamp_max(0).exp().sub_scalar(1);
                tensor.clone().mask_where(tensor.lower_equal_scalar(0), below)
            }
            Self::Gelu => activation::gelu(tensor),
            Self::Silu => activation::silu(tensor),
            Self::Tanh => activation::tanh(tensor),
            Self::Sigmoid => activation::sigmoid(tensor),
        }
    }

    /// Applies the activation in place, and returns its derivative at each input. The results are
    /// the same on every machine.
    pub(crate) fn forward_with_derivative(self, values: &mut [f32]) -> Vec<f32> {
        fn each(values: &mut [f32], both: impl Fn(f32) -> (f32, f32)) -> Vec<f32> {
            let activate = |value: &mut f32| {
                let (output, derivative) = both(*value);
                *value = output;
                derivative
            };
            values.iter_mut().map(activate).collect()
        }
        let sigmoid = |x: f32| 1.0 / (1.0 + exp(-x));
        let below =
            |x: f32, output, derivative| if x <= 0.0 { (output, derivative) } else { (x, 1.0) };
        match self {
            Self::Relu => each(values, |x| below(x, 0.0, 0.0)),
            Self::LeakyRelu => each(values, |x| below(x, LEAK as f32 * x, LEAK as f32)),
            Self::Elu => each(values, |x| {
                let output = libm::expm1f(x.min(0.0));
                below(x, output, output + 1.0)
            }),
            Self::Gelu => each(values, |x| {
                let cdf = 0.5 * (1.0 + libm::erff(x * FRAC_1_SQRT_2));
                (x * cdf, cdf + x * exp(-0.5 * x * x) * DENSITY)
            }),
            Self::Silu => each(values, |x| {
                let gate = sigmoid(x);
                (x * gate, gate * (1.0 + x * (1.0 - gate)))
            }),
            Self::Tanh => each(values, |x| {
                let output = libm::tanhf(x);
                (output, 1.0 - output * output)
            }),
            Self::Sigmoid => each(values, |x| {
                let output = sigmoid(x);
                (output, output * (1.0 - output))
            }),
        }
    }

    /// Whether it saturates on both sides, which calls for different initial weights.
    pub fn saturates(self) -> bool {
        matches!(self, Self::Tanh | Self::Sigmoid)
    }
}

impl FromStr for Activation {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        match name {
            "relu" => Ok(Self::Relu),
            "leaky_relu" => Ok(Self::LeakyRelu),
            "elu" => Ok(Self::Elu),
            "gelu" => Ok(Self::Gelu),
            "silu" => Ok(Self::Silu),
            "tanh" => Ok(Self::Tanh),
            "sigmoid" => Ok(Self::Sigmoid),
            _ => Err(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use burn::tensor::Device;

    fn at(activation: Activation, x: f32) -> f32 {
        let tensor = Tensor::<1>::from_data([x], &Device::flex());
        activation.forward(tensor).into_data().as_slice::<f32>().unwrap()[0]
    }

    #[test]
    fn every_name_is_a_function_with_known_values() {
        let expected = [
            (-0.0, 1.0),
            (-0.01, 1.0),
            (-0.632_120_6, 1.0),
            (-0.158_655_3, 0.841_344_7),
            (-0.268_941_4, 0.731_058_6),
            (-0.761_594_2, 0.761_594_2),
            (0.268_941_4, 0.731_058_6),
        ];
        for (name, (below, above)) in Activation::NAMES.iter().zip(expected) {
            let activation: Activation = name.parse().unwrap();
            assert!((at(activation, -1.0) - below).abs() < 1e-5, "{name}");
            assert!((at(activation, 1.0) - above).abs() < 1e-5, "{name}");
        }
        assert!("softmax".parse::<Activation>().is_err());
    }

    #[test]
    fn outputs_and_derivatives_match_burn() {
        let points = [-100.0, -8.0, -1.5, -0.3, 0.2, 1.0, 6.0, 100.0f32];
        for name in Activation::NAMES {
            let activation: Activation = name.parse().unwrap();
            let at = Tensor::<1>::from_data(points, &Device::flex().autodiff()).require_grad();
            let outputs = activation.forward(at.clone());
            let derivatives = at.grad(&outputs.clone().sum().backward()).unwrap();
            let mut found = points;
            let found_derivatives = activation.forward_with_derivative(&mut found);
            let near = |found: &[f32], expected: Tensor<1>| {
                let expected: Vec<f32> = expected.into_data().try_into_vec().unwrap();
                let near = |(a, b): (&f32, &f32)| (a - b).abs() < 1e-5;
                assert!(found.iter().zip(&expected).all(near), "{name}: {found:?} {expected:?}");
            };
            near(&found, outputs.inner());
            near(&found_derivatives, derivatives);
        }
    }
}
