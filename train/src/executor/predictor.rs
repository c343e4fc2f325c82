//! Predictions and test metrics of a trained model, outside any unit.

use super::study_data::Input;
use crate::UnitError;
use thiserror::Error;
use wallaby_core::unit::{Failure, Metrics};
use wallaby_executor::TrainedModel;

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
