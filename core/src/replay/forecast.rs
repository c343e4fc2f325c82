//! Estimates what determinism costs a study, by running its waiting rules on synthetic learning curves.

use super::Replay;
use crate::random::Random;
use crate::space::{Domain, Scale, Space};
use crate::spec::{Inputs, PolicyKind, SamplerKind, Spec};
use crate::value::{Config, Value};

/// The assumed ratio of the slowest trials' duration to the fastest trials'.
const UNEVENNESS: f64 = 4.0;
const CURVES: usize = 509;

// These keep a forecast below about a second.
const TRIALS_MAX: u64 = 512;
const EPOCHS_MAX: u32 = 50;
const MEDIAN_EPOCHS_MAX: u32 = 10;

/// The expected share of slot time that a study leaves idle.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct IdleForecast {
    pub deterministic: f64,
    pub in_arrival_order: f64,
}

impl IdleForecast {
    /// `None` if the order of results makes no difference to the study's waits, or is `arrival` already.
    pub fn of(spec: &Spec, slots: u32) -> Option<Self> {
        let search = &spec.search;
        let waits = search.sampler.learns()
            || matches!(search.policy, PolicyKind::Auto { .. } | PolicyKind::Median { .. });
        // A budget of trainings has a width that suits it, and its own advice for more slots.
        if !waits || search.inputs == Inputs::Arrived || spec.reinvests() {
            return None;
        }
        let model = reduced(spec)?;
        let mut random = Random::new(0);
        let mut curve = || -> Vec<f64> {
            let (end, start) = (random.uniform(), random.uniform());
            (1..=model.budget.epochs).map(|epoch| end + start / f64::from(epoch)).collect()
        };
        let curves: Vec<Vec<f64>> = (0..CURVES).map(|_| curve()).collect();
        let curve = |config: &Config| {
            let bits = config.get("x").and_then(Value::as_f64).map_or(0, f64::to_bits);
            curves[(bits % CURVES as u64) as usize].as_slice()
        };
        let idle = |inputs| {
            let mut spec = model.clone();
            spec.search.inputs = inputs;
            spec.derive_settings();
            Replay { spec, slots, epochs: u32::MAX.into(), unevenness: UNEVENNESS, curve: &curve }
                .run()
                .idle
        };
        Some(Self { deterministic: idle(search.inputs), in_arrival_order: idle(Inputs::Arrived) })
    }
}

/// A study that waits as `spec` does, and is cheap to replay: its first rung is at epoch 1.
fn reduced(spec: &Spec) -> Option<Spec> {
    let mut policy = spec.search.policy;
    let shorten = |first_rung: &mut u32| {
        (spec.budget.epochs / std::mem::replace(first_rung, 1).max(1)).clamp(1, EPOCHS_MAX)
    };
    let epochs = match &mut policy {
        PolicyKind::None => 1,
        PolicyKind::Median { grace_epochs, .. } => shorten(grace_epochs).min(MEDIAN_EPOCHS_MAX),
        PolicyKind::Auto { min_epochs, .. } | PolicyKind::Halving { min_epochs, .. } => {
            shorten(min_epochs)
        }
        PolicyKind::Hyperband { min_epochs, epochs, .. } => {
            *epochs = shorten(min_epochs);
            *epochs
        }
        PolicyKind::Asha { .. } | PolicyKind::Population { .. } => return None,
    };
    let x = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
    let trials = spec.trials_max().min(TRIALS_MAX) as u32;
    let mut model = Spec::new("forecast", Space::from([("x", x)]), trials, epochs);
    model.search.policy = policy;
    model.search.concurrency = spec.search.concurrency;
    model.search.adaptation = spec.search.adaptation;
    if spec.search.sampler.learns() {
        model.search.sampler = SamplerKind::Tpe;
    }
    Some(model)
}
