//! Two steps of each optimizer from weight 1, gradients 0.5 and −0.25, worked out by hand.

use super::*;

/// The weight after each of two steps.
fn two_steps(rule: UpdateRule) -> [f32; 2] {
    let mut weight = [1.0];
    let mut first = [0.0];
    let mut second = [0.0];
    [(1, 0.5), (2, -0.25)].map(|(number, gradient)| {
        rule.at(number, 1.0).apply(&mut weight, &[gradient], &mut first, &mut second);
        weight[0]
    })
}

fn assert_near(found: [f32; 2], expected: [f64; 2]) {
    for (found, expected) in found.into_iter().zip(expected) {
        assert!((f64::from(found) - expected).abs() < 1e-6, "{found} against {expected}");
    }
}

fn adam(weight_decay: f64, decoupled: bool) -> UpdateRule {
    let beta1 = 0.9;
    let beta2 = 0.999;
    let epsilon = 1e-8;
    UpdateRule::Adam { learning_rate: 0.1, weight_decay, decoupled, beta1, beta2, epsilon }
}

#[test]
fn sgd_adds_the_velocity_of_the_step_before() {
    let rule = UpdateRule::Sgd { learning_rate: 0.1, weight_decay: 0.0, momentum: 0.9 };
    // v1 = 0.5, w1 = 1 − 0.05; v2 = 0.45 − 0.25 = 0.2, w2 = 0.95 − 0.02
    assert_near(two_steps(rule), [0.95, 0.93]);
}

#[test]
fn sgd_decays_weights_through_the_gradient() {
    let rule = UpdateRule::Sgd { learning_rate: 0.1, weight_decay: 0.2, momentum: 0.9 };
    // v1 = 0.5 + 0.2, w1 = 0.93; v2 = 0.63 − 0.25 + 0.186 = 0.566, w2 = 0.93 − 0.0566
    assert_near(two_steps(rule), [0.93, 0.8734]);
}

#[test]
fn adam_moves_by_the_learning_rate_at_first_and_by_corrected_moments_then() {
    // m2 = 0.9·0.05 − 0.025 = 0.02, m̂2 = 0.02 / 0.19
    // v2 = 0.999·0.00025 + 0.0000625 = 0.00031225, v̂2 = v2 / 0.001999
    let second = 0.9 - 0.1 * (0.02 / 0.19) / (0.000_312_25f64 / 0.001_999).sqrt();
    assert_near(two_steps(adam(0.0, false)), [0.9, second]);
}

#[test]
fn adam_decays_weights_through_the_gradient() {
    // g1 = 0.7, so w1 = 0.9 again; g2 = −0.25 + 0.2·0.9 = −0.07
    let m2 = 0.9 * 0.07 - 0.007;
    let v2 = 0.999 * 0.000_49 + 0.001 * 0.0049;
    let second = 0.9 - 0.1 * (m2 / 0.19) / (v2 / 0.001_999f64).sqrt();
    assert_near(two_steps(adam(0.2, false)), [0.9, second]);
}

#[test]
fn adamw_decays_weights_beside_the_moments() {
    // every step first keeps 1 − 0.1·0.2 of the weight, then moves as adam without decay
    let move2 = 0.1 * (0.02 / 0.19) / (0.000_312_25f64 / 0.001_999).sqrt();
    assert_near(two_steps(adam(0.2, true)), [0.88, 0.98 * 0.88 - move2]);
}

#[test]
fn rmsprop_divides_by_the_root_of_the_mean_square() {
    let learning_rate = 0.1;
    let weight_decay = 0.0;
    let momentum = 0.5;
    let rule =
        UpdateRule::Rmsprop { learning_rate, weight_decay, momentum, beta2: 0.75, epsilon: 1e-8 };
    // s1 = 0.0625, v1 = 2; s2 = 0.0625, v2 = 1 − 1
    assert_near(two_steps(rule), [0.8, 0.8]);
}

#[test]
fn lion_moves_by_the_learning_rate_whatever_the_gradient() {
    let rule = UpdateRule::Lion { learning_rate: 0.1, weight_decay: 0.5, beta1: 0.9, beta2: 0.5 };
    // m1 = 0.25; then 0.225 − 0.025 is still positive
    assert_near(two_steps(rule), [0.85, 0.95 * 0.85 - 0.1]);
}

#[test]
fn lr_factor_scales_the_step() {
    let mut weight = [1.0];
    let mut first = [0.0];
    let mut second = [0.0];
    adam(0.0, false).at(1, 0.5).apply(&mut weight, &[0.5], &mut first, &mut second);
    assert!((weight[0] - 0.95).abs() < 1e-6);
}

#[test]
fn without_a_gradient_nothing_moves() {
    let learning_rate = 0.1;
    let weight_decay = 0.0;
    let momentum = 0.9;
    let beta2 = 0.9;
    for rule in [
        adam(0.0, false),
        UpdateRule::Sgd { learning_rate, weight_decay, momentum },
        UpdateRule::Rmsprop { learning_rate, weight_decay, momentum, beta2, epsilon: 1e-8 },
        UpdateRule::Lion { learning_rate, weight_decay, beta1: 0.9, beta2 },
    ] {
        let mut weights = [3.0; 5];
        let mut first = [0.0; 5];
        let mut second = [0.0; 5];
        rule.at(1, 1.0).apply(&mut weights, &[0.0; 5], &mut first, &mut second);
        assert_eq!(weights, [3.0; 5]);
    }
}
