//! The scores of a study's trivial predictor, and whether the best trial beats them.

use crate::api::responses::Baseline as Comparison;
use crate::run::best_model::saved_test_scores;
use crate::run::folder::RunFolder;
use crate::run::recorded::metadata_of;
use crate::run::results::selection;
use serde::{Deserialize, Serialize};
use wallaby_core::study::Study;
use wallaby_core::unit::Metrics;
use wallaby_data::{Baseline, Predicted, Problem};
use wallaby_train::scoring::of_predictions;

/// Scoring holds a probability for each row and class in memory.
const PREDICTIONS_MAX: usize = 1 << 28;
/// Scores closer than this, relatively, differ by rounding alone.
const TOLERANCE: f64 = 1e-6;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct BaselineScores {
    predicts: String,
    /// Of the training rows; empty for a regression.
    pub(crate) class_shares: Vec<f64>,
    validation: Metrics,
    test: Option<Metrics>,
}

impl BaselineScores {
    pub(crate) fn of(baseline: &Baseline, problem: &Problem) -> Option<Self> {
        if baseline.rows().saturating_mul(problem.outputs()) > PREDICTIONS_MAX {
            return None;
        }
        let score = |(predictions, targets): Predicted| {
            let mut metrics = of_predictions(&predictions, problem, &targets);
            metrics.retain(|_, value| value.is_finite());
            metrics
        };
        let (validation, test) = baseline.predictions(problem);
        Some(Self {
            predicts: baseline.name.to_owned(),
            class_shares: baseline.class_shares.clone(),
            validation: score(validation),
            test: test.map(score),
        })
    }
}

/// The baseline in the study's objective. `None` for a loss that user code defines.
pub(crate) fn comparison(study: &Study, folder: Option<&RunFolder>) -> Option<Comparison> {
    let spec = &study.creation.spec;
    let (metric, direction) = (&spec.objective.metric, spec.objective.direction);
    if spec.workload().is_user_code() && metric == "loss" {
        return None;
    }
    let scores = metadata_of(&study.creation).ok()?.baseline?;
    let beats = |value: f64, baseline: f64, noise: f64| {
        direction.cost(baseline) - direction.cost(value) > noise + TOLERANCE * baseline.abs()
    };
    let objective = *scores.validation.get(metric)?;
    let test = scores.test.as_ref().and_then(|test| test.get(metric).copied());
    let best_test = folder.and_then(saved_test_scores).and_then(|test| test.get(metric)?.as_f64());
    let noise = selection(study, folder).and_then(|selection| selection.standard_error);
    Some(Comparison {
        beaten: beats(study.best()?.1.value, objective, noise.unwrap_or(0.0)),
        beaten_on_test: best_test.zip(test).map(|(value, baseline)| beats(value, baseline, 0.0)),
        predicts: scores.predicts,
        objective,
        test,
        metrics: scores.validation,
    })
}
