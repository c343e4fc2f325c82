//! The best model of a study at work: it answers, and is tested. Trains nothing.

use crate::error::Error;
use crate::format::json;
use crate::run::folder::RunFolder;
use serde_json::{Value as Json, json};
use std::path::Path;
use std::sync::Arc;
use wallaby_actors::workbench::{Call, Input, Workbench};
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::record::Creation;
use wallaby_core::study::Study;
use wallaby_core::unit::{Failure, Metrics};
use wallaby_core::value::Config;
use wallaby_core::workload::ProgramKind;
use wallaby_data::Partition;
use wallaby_train::scoring::{of_predictions, standard_error};
use wallaby_train::{Hosting, UnitError, averaged};

/// What the best model scored over the test rows.
const TEST: &str = "best/test.json";

/// The best trial's standard error, with the state that it is of.
const STANDARD_ERROR: &str = "best/standard-error.json";

/// What predicts for a study: its best trial, or the average of its ensemble.
pub(crate) struct BestModel<'a> {
    pub(crate) study: &'a Study,
    pub(crate) bench: &'a Workbench,
    /// Trials with their states at their best epochs, the best one first.
    pub(crate) members: Vec<(TrialId, Digest)>,
}

impl BestModel<'_> {
    /// Its answers, in the units of the partitions. `table` is the file of raw rows.
    pub(crate) fn predict(
        &self,
        rows: &Partition,
        table: Option<&Path>,
    ) -> Result<Vec<f32>, Error> {
        let shards = table.map(|path| vec![("rows.jsonl".to_owned(), path.to_owned())]);
        let hosting = Hosting { shards, ..self.hosting() };
        averaged(self.members.iter().map(|member| {
            self.ask(*member, hosting.clone(), Input::Given(rows), &|family, unit, rows| {
                match family.predict(unit, rows) {
                    Err(error @ UnitError::NoPrediction { .. }) => {
                        Ok(Err(Error::Usage(error.to_string())))
                    }
                    answers => answers.map(Ok),
                }
            })?
        }))
    }

    fn model(&self, (trial, state): (TrialId, Digest)) -> (TrialId, &Config, Digest) {
        (trial, &self.study.trial(trial).expect("a member is one of the study").config, state)
    }

    fn ask<T>(
        &self,
        member: (TrialId, Digest),
        hosting: Hosting,
        input: Input<'_>,
        call: Call<'_, T>,
    ) -> Result<T, Error> {
        self.bench.ask(self.model(member), hosting, input, call).map_err(|it| failed(member.0, &it))
    }

    fn hosting(&self) -> Hosting {
        let mut hosting = self.bench.hosting.clone();
        let kind = self.study.creation.spec.workload().program_kind();
        let project = hosting.project.as_ref().filter(|_| kind == Some(ProgramKind::Class));
        if let Some(originals) = project.and_then(|it| it.originals()) {
            crate::system::stderr::report(
                "the code has changed since the study started: using the run's copy of it",
            );
            hosting.project = Some(Arc::new(originals));
        }
        hosting
    }

    /// Once the search is over: scores the model over the test rows, and the best trial's uncertainty.
    ///
    /// # Errors
    /// The rows are gone, or the folder cannot be written.
    pub(crate) fn keep_scores(&self, folder: &RunFolder) -> Result<(), Error> {
        if let Some(metrics) = self.test()? {
            folder.write(TEST, format!("{:#}\n", json::metrics(&metrics)).as_bytes())?;
        }
        if let Some(error) = self.standard_error()? {
            let kept =
                json!({"state_blake3": self.members[0].1.to_string(), "standard_error": error});
            folder.write(STANDARD_ERROR, json::text(kept).as_bytes())?;
        }
        Ok(())
    }

    fn test(&self) -> Result<Option<Metrics>, Error> {
        let (best, problem) = (self.members[0], &self.bench.problem);
        let is_average = self.members.len() > 1 || problem.folds.is_some();
        let Some(blob) = self.study.creation.manifest.test.filter(|_| is_average) else {
            return self
                .bench
                .test(self.model(best), self.hosting())
                .map_err(|it| failed(best.0, &it));
        };
        let (input, hosting) = (Input::Stored(blob), self.hosting());
        let predict: Call<'_, _> = &|family, unit, rows| family.predict(unit, rows);
        let answers = self.members.iter().map(|it| self.ask(*it, hosting.clone(), input, predict));
        let answers = averaged(answers)?;
        let score: Call<'_, _> = &|_, _, rows| Ok(of_predictions(&answers, problem, rows.target()));
        self.ask(best, hosting, input, score).map(Some)
    }

    /// That of accuracy follows from the number of rows alone.
    fn standard_error(&self) -> Result<Option<f64>, Error> {
        let (Creation { spec, manifest, .. }, problem) =
            (&self.study.creation, &self.bench.problem);
        if spec.workload().is_scheduled_as_program() || spec.objective.metric == "accuracy" {
            return Ok(None);
        }
        let input = Input::Stored(manifest.validation);
        self.ask(self.members[0], self.hosting(), input, &|family, unit, rows| {
            let answers = match family.predict_validation(unit, rows) {
                Err(UnitError::NoPrediction { .. }) => return Ok(None),
                answers => answers?,
            };
            let last: Vec<usize> =
                (rows.rows() - answers.len() / problem.outputs()..rows.rows()).collect();
            Ok(standard_error(
                &spec.objective.metric,
                &answers,
                problem,
                &rows.target().of_rows(&last),
            ))
        })
    }
}

fn failed(trial: TrialId, failure: &Failure) -> Error {
    Error::Unexpected(format!("{trial}: {failure}"))
}

/// The standard error of the objective, if it was measured for this state.
pub(crate) fn kept_standard_error(folder: &RunFolder, state: Digest) -> Option<f64> {
    let kept: Json =
        serde_json::from_slice(&std::fs::read(folder.join(STANDARD_ERROR)).ok()?).ok()?;
    kept["standard_error"].as_f64().filter(|_| kept["state_blake3"] == state.to_string())
}

/// What the best model of a run scored over the test rows.
pub(crate) fn kept_test(folder: &RunFolder) -> Option<Json> {
    serde_json::from_slice(&std::fs::read(folder.join(TEST)).ok()?).ok()
}
