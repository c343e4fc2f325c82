//! Predictions and test metrics of a trained model, outside any unit.

use super::study_data::{Input, StudyData};
use crate::UnitError;
use crate::optimization::loss;
use std::sync::Arc;
use thiserror::Error;
use wallaby_core::unit::{Failure, Metrics};
use wallaby_executor::{Progress, TrainedModel};
use wallaby_programs::executor::WorkerExecutor;

/// Applies the trained models of one study to data.
pub trait Predictor {
    /// Class probabilities or one value for each row, in the units of the partitions.
    fn predict(&self, model: TrainedModel<'_>, input: Input<'_>) -> Result<Vec<f32>, PredictError>;

    /// The predictions that validation scores. With folds by time they lack the first rows.
    fn predict_validation(&self, model: TrainedModel<'_>) -> Result<Vec<f32>, PredictError>;

    /// With folds, cuts the rows into equal parts, and predicts each by the model of its fold.
    fn predict_by_fold(
        &self,
        model: TrainedModel<'_>,
        input: Input<'_>,
    ) -> Result<Vec<f32>, PredictError> {
        self.predict(model, input)
    }

    /// The model's metrics, in the units of the data file.
    fn evaluate(&self, model: TrainedModel<'_>, input: Input<'_>) -> Result<Metrics, Failure>;
}

/// Why a model gave no predictions.
#[derive(Debug, Error)]
pub enum PredictError {
    /// It only reports metrics.
    #[error(transparent)]
    Unsupported(UnitError),
    /// It failed as a unit would.
    #[error("{0}")]
    Failed(Failure),
}

impl From<Failure> for PredictError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// Turns the scores that a user's Python class or worker program returns into predictions.
pub struct WorkerPredictor {
    /// Computes the scores.
    pub executor: WorkerExecutor,
    /// The study's data.
    pub data: Arc<StudyData>,
}

impl Predictor for WorkerPredictor {
    fn predict(&self, model: TrainedModel<'_>, input: Input<'_>) -> Result<Vec<f32>, PredictError> {
        let data = self.data.open_input(input, &Progress::default())?;
        let mut scores = self.executor.scores(model, &self.data.store, &data)?;
        if scores.is_empty() {
            let family = self.executor.kind().family();
            return Err(PredictError::Unsupported(UnitError::NoPrediction { family }));
        }
        loss::to_predictions(&mut scores, &self.data.problem.task);
        Ok(scores)
    }

    fn predict_validation(&self, model: TrainedModel<'_>) -> Result<Vec<f32>, PredictError> {
        self.predict(model, Input::Stored(self.data.manifest.validation))
    }

    fn evaluate(&self, model: TrainedModel<'_>, input: Input<'_>) -> Result<Metrics, Failure> {
        let data = self.data.open_input(input, &Progress::default())?;
        self.executor.evaluate(model, &self.data.store, &data)
    }
}
