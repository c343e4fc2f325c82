//! Prediction and test scoring with a study's best model. Never trains.

mod ensemble;
mod importance;
mod validation;

pub(crate) use validation::{Validation, members};

use crate::error::Error;
use crate::format::json;
use crate::run::confusion::ConfusionMatrix;
use crate::run::folder::RunFolder;
use crate::run::launch::Execution;
use crate::run::recorded::metadata_of;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::study::Study;
use wallaby_core::unit::{Failure, Metrics};
use wallaby_core::workload::ProgramKind;
use wallaby_data::{Partition, Target};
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
        self.average(|model| predictor.predict(model, Input::Given(rows, table)))
    }

    /// Narrows the members to those that were chosen when the study was scored, or chooses them now.
    /// `fetch_data` is called before the validation rows are read.
    pub(crate) fn chosen(
        mut self,
        folder: &RunFolder,
        fetch_data: impl FnOnce() -> Result<(), Error>,
    ) -> Result<Self, Error> {
        if let Some(saved) = Validation::saved(folder, self.study) {
            self.members.retain(|(trial, _)| saved.members.contains(&trial.0));
        } else if self.has_choice()?
            && let Some(predictor) = self.predictor()
        {
            fetch_data()?;
            if let Some(predictions) = self.validation_predictions(&*predictor)? {
                let targets = self.validation_targets(&predictions[0])?;
                self.select_members(predictions, &targets)?;
            }
        }
        Ok(self)
    }

    fn average(
        &self,
        predict: impl Fn(TrainedModel<'_>) -> Result<Vec<f32>, PredictError>,
    ) -> Result<Vec<f32>, Error> {
        averaged(self.members.iter().map(|member| {
            predict(self.model(*member)).map_err(|error| match error {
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

    /// After the search, chooses the members, and stores their scores, the column importances and the
    /// best trial's standard error.
    ///
    /// # Errors
    /// The data is missing, or the folder is not writable.
    pub(crate) fn save_scores(mut self, folder: &RunFolder) -> Result<(), Error> {
        let Some(predictor) = self.predictor() else { return Ok(()) };
        if let Some(predictions) = self.validation_predictions(&*predictor)? {
            let targets = self.validation_targets(&predictions[0])?;
            let metric = &self.study.creation.spec.objective.metric;
            // The standard error of accuracy follows from the row count.
            if metric != "accuracy"
                && let Some(error) =
                    standard_error(metric, &predictions[0], &self.execution.data.problem, &targets)
            {
                let saved =
                    json!({"state_blake3": self.members[0].1.to_string(), "standard_error": error});
                folder.write(STANDARD_ERROR_FILE, json::text(saved).as_bytes())?;
            }
            let mut validation = self.select_members(predictions, &targets)?;
            validation.importances = self.importances(&*predictor)?;
            validation.save(folder)?;
        }
        if let Some(metrics) = self.test(&*predictor)? {
            folder.write(TEST_FILE, format!("{:#}\n", json::metrics(&metrics)).as_bytes())?;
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
        let predictions = self.average(|model| predictor.predict(model, Input::Stored(blob)))?;
        let rows = data.rows(blob).map_err(failed)?;
        Ok(Some(of_predictions(&predictions, &data.problem, rows.target())))
    }

    /// The targets of the last validation rows, which these predictions are for.
    fn validation_targets(&self, predictions: &[f32]) -> Result<Target, Error> {
        let data = &self.execution.data;
        let rows =
            data.rows(data.manifest.validation).map_err(|it| failed(self.members[0].0, &it))?;
        let predicted = predictions.len() / data.problem.outputs();
        let last: Vec<usize> = (rows.rows() - predicted..rows.rows()).collect();
        Ok(rows.target().select(&last))
    }

    /// Each member's validation predictions; `None` for programs, and models that only report metrics.
    fn validation_predictions(
        &self,
        predictor: &dyn Predictor,
    ) -> Result<Option<Vec<Vec<f32>>>, Error> {
        if self.study.creation.spec.workload().is_scheduled_as_program() {
            return Ok(None);
        }
        let predict =
            |member: &(TrialId, Digest)| match predictor.predict_validation(self.model(*member)) {
                Ok(predictions) => Ok(Some(predictions)),
                Err(PredictError::Unsupported(_)) => Ok(None),
                Err(PredictError::Failed(failure)) => Err(failed(member.0, &failure)),
            };
        self.members.iter().map(predict).collect()
    }

    /// Keeps the members that improve the average of their validation `predictions`.
    fn select_members(
        &mut self,
        predictions: Vec<Vec<f32>>,
        targets: &Target,
    ) -> Result<Validation, Error> {
        let problem = &self.execution.data.problem;
        let objective = &self.study.creation.spec.objective;
        let all = || (0..predictions.len()).collect::<Vec<_>>();
        let chosen = if self.has_choice()? {
            ensemble::choose(&predictions, problem, targets, objective)
        } else {
            all()
        };
        self.members = chosen.iter().map(|member| self.members[*member]).collect();
        let mean =
            averaged(chosen.iter().map(|member| Ok::<_, Error>(predictions[*member].clone())))?;
        let mut validation = Validation::new(self.study);
        validation.members = self.members.iter().map(|(trial, _)| trial.0).collect();
        validation.metrics = (chosen.len() > 1).then(|| of_predictions(&mean, problem, targets));
        if let Some(matrix) = ConfusionMatrix::new(&mean, problem, targets) {
            validation.never_predicted = matrix.never_predicted();
        }
        Ok(validation)
    }

    /// Whether there are members to choose. Studies from before transform version 3 average them all.
    fn has_choice(&self) -> Result<bool, Error> {
        Ok(self.members.len() > 1 && metadata_of(&self.study.creation)?.transform.version >= 3)
    }

    fn importances(&self, predictor: &dyn Predictor) -> Result<BTreeMap<String, f64>, Error> {
        let data = &self.execution.data;
        let rows =
            data.rows(data.manifest.validation).map_err(|it| failed(self.members[0].0, &it))?;
        let transform = metadata_of(&self.study.creation)?.transform;
        importance::of_columns(&data.problem, &transform, &*rows, |shuffled| {
            self.average(|model| predictor.predict_by_fold(model, Input::Given(shuffled, None)))
        })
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
