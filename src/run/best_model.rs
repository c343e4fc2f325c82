//! Prediction and test scoring with a study's best model. Never trains.

use crate::error::Error;
use crate::format::json;
use crate::run::folder::RunFolder;
use crate::run::launch::Execution;
use serde_json::{Value as Json, json};
use std::path::Path;
use std::sync::Arc;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::study::Study;
use wallaby_core::unit::{Failure, Metrics};
use wallaby_core::workload::ProgramKind;
use wallaby_data::Partition;
use wallaby_executor::TrainedModel;
use wallaby_train::averaged;
use wallaby_train::executor::{Input, PredictError, Predictor};
use wallaby_train::scoring::{of_predictions, standard_error};

/// The best model's scores on the test set.
const TEST_FILE: &str = "best/test.json";

/// The best trial's standard error, with the checkpoint that it was measured for.
const STANDARD_ERROR_FILE: &str = "best/standard-error.json";

/// A study's predictor: its best trial, or the average of its ensemble.
pub(crate) struct BestModel<'a> {
    pub(crate) study: &'a Study,
    pub(crate) execution: &'a Execution,
    /// Trials with their best-epoch checkpoints, best first.
    pub(crate) members: Vec<(TrialId, Digest)>,
}

impl BestModel<'_> {
    /// Predictions on the partitions' target scale. `table` is the file of raw rows.
    pub(crate) fn predict(
        &self,
        rows: &Partition,
        table: Option<&Path>,
    ) -> Result<Vec<f32>, Error> {
        let Some(predictor) = self.predictor() else {
            return Err(Error::Usage("a program cannot predict rows".to_owned()));
        };
        self.average(&*predictor, Input::Given(rows, table))
    }

    fn average(&self, predictor: &dyn Predictor, input: Input<'_>) -> Result<Vec<f32>, Error> {
        averaged(self.members.iter().map(|member| {
            predictor.predict(self.model(*member), input).map_err(|error| match error {
                PredictError::Unsupported(error) => Error::Usage(error.to_string()),
                PredictError::Failed(failure) => failed(member.0, &failure),
            })
        }))
    }

    fn model(&self, (trial, checkpoint): (TrialId, Digest)) -> TrainedModel<'_> {
        let config = &self.study.trial(trial).expect("a member is one of the study").config;
        TrainedModel { trial, config, state: checkpoint }
    }

    fn predictor(&self) -> Option<Box<dyn Predictor>> {
        let mut hosting = self.execution.hosting.clone();
        // By the setting, which a user's family that wraps the built-in one has too.
        let is_class =
            self.model(self.members[0]).config.contains_key(ProgramKind::Class.setting());
        if is_class
            && let Some(project) = &hosting.project
            && let Some(originals) = project.originals()
        {
            crate::system::stderr::report(
                "the code has changed since the study started: using the run's copy of it",
            );
            hosting.project = Some(Arc::new(originals));
        }
        self.execution.predictor(hosting)
    }

    /// After the search, stores the test scores and the best trial's standard error.
    ///
    /// # Errors
    /// The data is missing, or the folder is not writable.
    pub(crate) fn save_scores(&self, folder: &RunFolder) -> Result<(), Error> {
        let Some(predictor) = self.predictor() else { return Ok(()) };
        if let Some(metrics) = self.test(&*predictor)? {
            folder.write(TEST_FILE, format!("{:#}\n", json::metrics(&metrics)).as_bytes())?;
        }
        if let Some(error) = self.standard_error(&*predictor)? {
            let saved =
                json!({"state_blake3": self.members[0].1.to_string(), "standard_error": error});
            folder.write(STANDARD_ERROR_FILE, json::text(saved).as_bytes())?;
        }
        Ok(())
    }

    fn test(&self, predictor: &dyn Predictor) -> Result<Option<Metrics>, Error> {
        let data = &self.execution.data;
        let (Some(blob), Some(input)) = (data.manifest.test, data.test_input()) else {
            return Ok(None);
        };
        let best = self.model(self.members[0]);
        let failed = |failure| failed(best.trial, &failure);
        if self.members.len() == 1 && data.problem.folds.is_none() {
            return predictor.evaluate(best, input).map(Some).map_err(failed);
        }
        let predictions = self.average(predictor, Input::Stored(blob))?;
        let rows = data.rows(blob).map_err(failed)?;
        Ok(Some(of_predictions(&predictions, &data.problem, rows.target())))
    }

    /// `None` for programs, and for accuracy, whose standard error follows from the row count.
    fn standard_error(&self, predictor: &dyn Predictor) -> Result<Option<f64>, Error> {
        let spec = &self.study.creation.spec;
        if spec.workload().is_scheduled_as_program() || spec.objective.metric == "accuracy" {
            return Ok(None);
        }
        let best = self.model(self.members[0]);
        let failed = |failure| failed(best.trial, &failure);
        let predictions = match predictor.predict_validation(best) {
            Ok(predictions) => predictions,
            Err(PredictError::Unsupported(_)) => return Ok(None),
            Err(PredictError::Failed(failure)) => return Err(failed(failure)),
        };
        let data = &self.execution.data;
        let rows = data.rows(data.manifest.validation).map_err(failed)?;
        let predicted = predictions.len() / data.problem.outputs();
        let last: Vec<usize> = (rows.rows() - predicted..rows.rows()).collect();
        let targets = rows.target().select(&last);
        Ok(standard_error(&spec.objective.metric, &predictions, &data.problem, &targets))
    }
}

fn failed(trial: TrialId, failure: &Failure) -> Error {
    Error::Unexpected(format!("{trial}: {failure}"))
}

/// The objective's stored standard error, if it was measured for this checkpoint.
pub(crate) fn saved_standard_error(folder: &RunFolder, checkpoint: Digest) -> Option<f64> {
    let saved: Json =
        serde_json::from_slice(&std::fs::read(folder.join(STANDARD_ERROR_FILE)).ok()?).ok()?;
    saved["standard_error"].as_f64().filter(|_| saved["state_blake3"] == checkpoint.to_string())
}

/// The best model's stored test scores.
pub(crate) fn saved_test_scores(folder: &RunFolder) -> Option<Json> {
    serde_json::from_slice(&std::fs::read(folder.join(TEST_FILE)).ok()?).ok()
}
