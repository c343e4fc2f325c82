//! A single-precision exponential made of additions and multiplications alone, so that it
//! vectorises and gives the same result on every machine.

use std::f32::consts::LOG2_E;

/// 1.5 × 2²³. Adding it rounds to an integer, since a float of this size has no fraction bits.
const ROUNDING_MAGIC: f32 = 12_582_912.0;

/// ln 2, split into a part with few bits and the remainder (Cody-Waite reduction).
const LN_2: [f32; 2] = [0.693_359_4, -2.121_944_4e-4];

/// The Taylor coefficients of (eˣ − 1 − x) / x², highest order first.
const SERIES: [f32; 6] = [1.0 / 5040.0, 1.0 / 720.0, 1.0 / 120.0, 1.0 / 24.0, 1.0 / 6.0, 1.0 / 2.0];

/// eˣ, with a relative error below 1e-6. It is 0 where that is below 1e-38, and never above 1e38.
#[inline(always)]
pub(crate) fn exp(x: f32) -> f32 {
    let underflow_mask = if x < -87.0 { 0.0 } else { 1.0 };
    let x = x.clamp(-87.0, 87.0);
    // eˣ = 2ⁿ eʳ, with a small r.
    let shifted = x * LOG2_E + ROUNDING_MAGIC;
    let n = shifted - ROUNDING_MAGIC;
    let r = x - n * LN_2[0] - n * LN_2[1];
    let series = SERIES.iter().fold(0.0, |sum, factor| sum * r + factor);
    // The low bits of the shifted value are n, and the exponent's bias is 127.
    let power = f32::from_bits(shifted.to_bits().wrapping_add(127) << 23);
    (series * r * r + r + 1.0) * power * underflow_mask
}

/// [`exp`] with fused multiply-adds, in a third of the operations. It saturates at e⁻⁴⁰ and e⁴⁰.
#[inline(always)]
pub(crate) fn fused_exp(x: f32) -> f32 {
    let x = x.clamp(-40.0, 40.0);
    let shifted = x.mul_add(LOG2_E, ROUNDING_MAGIC + 127.0);
    let r = (shifted - (ROUNDING_MAGIC + 127.0)).mul_add(-std::f32::consts::LN_2, x);
    let [_, a, b, c, d, e] = SERIES;
    let series = a.mul_add(r, b).mul_add(r, c).mul_add(r, d).mul_add(r, e);
    series.mul_add(r, 1.0).mul_add(r, 1.0) * f32::from_bits(shifted.to_bits() << 23)
}

/// The logistic function. It saturates at e⁻⁴⁰, so that products of gates do not become subnormal.
#[inline(always)]
pub(crate) fn sigmoid(x: f32) -> f32 {
    1.0 / (1.0 + fused_exp(-x))
}

/// The hyperbolic tangent, with an absolute error below 3e-7.
#[inline(always)]
pub(crate) fn tanh(x: f32) -> f32 {
    2.0 * sigmoid(2.0 * x) - 1.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gates_are_accurate_and_propagate_nan() {
        for x in (-10_000..=10_000).map(|at| at as f32 * 0.01).chain([f32::MAX, f32::MIN]) {
            assert!((f64::from(tanh(x)) - libm::tanh(x.into())).abs() < 3e-7, "{x}");
            let expected = 1.0 / (1.0 + libm::exp(-f64::from(x)));
            assert!((f64::from(sigmoid(x)) - expected).abs() < 2e-7, "{x}");
        }
        assert!(tanh(f32::NAN).is_nan() && sigmoid(f32::NAN).is_nan());
    }

    #[test]
    fn exp_matches_libm() {
        for at in -86_999..=86_999 {
            let x = at as f32 * 1e-3;
            let expected = libm::exp(f64::from(x));
            let error = f64::from(exp(x)) / expected - 1.0;
            assert!(error.abs() < 1e-6, "{x}: {} against {expected}", exp(x));
        }
        assert_eq!(exp(0.0), 1.0);
        assert!(exp(f32::NAN).is_nan());
        assert!(exp(f32::NEG_INFINITY) == 0.0 && exp(f32::INFINITY) > 1e37);
    }
}
