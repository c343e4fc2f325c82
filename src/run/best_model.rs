//! The best model of a study at work: it answers, and is tested. Trains nothing.

use crate::error::Error;
use crate::format::json;
use crate::run::folder::RunFolder;
use serde_json::Value as Json;
use std::path::Path;
use std::sync::Arc;
use wallaby_actors::workbench::{Input, Workbench};
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::study::Study;
use wallaby_core::unit::Failure;
use wallaby_core::value::Config;
use wallaby_data::Partition;
use wallaby_train::{Hosting, UnitError};

/// What the best model scored over the test rows.
const TEST: &str = "best/test.json";

/// A trained model of a study.
pub(crate) struct BestModel<'a> {
    pub(crate) study: &'a Study,
    pub(crate) bench: &'a Workbench,
    pub(crate) trial: TrialId,
    /// Its state at its best epoch.
    pub(crate) state: Digest,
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
        let answers =
            self.bench.ask(self.model(), hosting, Input::Given(rows), &|family, unit, rows| {
                match family.predict(unit, rows) {
                    Err(error @ UnitError::NoPrediction { .. }) => {
                        Ok(Err(Error::Usage(error.to_string())))
                    }
                    answers => answers.map(Ok),
                }
            });
        answers.map_err(|failure| self.failed(&failure))?
    }

    fn model(&self) -> (TrialId, &Config, Digest) {
        let trial = self.study.trial(self.trial).expect("the best trial is one of the study");
        (self.trial, &trial.config, self.state)
    }

    fn failed(&self, failure: &Failure) -> Error {
        Error::Unexpected(format!("{}: {failure}", self.trial))
    }

    fn hosting(&self) -> Hosting {
        let mut hosting = self.bench.hosting.clone();
        let project = hosting.project.as_ref().filter(|_| self.model().1.contains_key("class"));
        if let Some(originals) = project.and_then(|it| it.originals()) {
            crate::system::stderr::report(
                "the code has changed since the study started: using the run's copy of it",
            );
            hosting.project = Some(Arc::new(originals));
        }
        hosting
    }

    /// Scores the model over the test rows, once the search is over, and keeps the result beside it.
    ///
    /// # Errors
    /// The test rows are gone, or the folder cannot be written.
    pub(crate) fn keep_test(&self, folder: &RunFolder) -> Result<(), Error> {
        if self.study.creation.manifest.test.is_none() {
            return Ok(());
        }
        let tested =
            self.bench.test(self.model(), self.hosting()).map_err(|it| self.failed(&it))?;
        let metrics = tested.unwrap_or_default();
        let text = format!("{:#}\n", json::metrics(&metrics));
        Ok(folder.write(TEST, text.as_bytes())?)
    }
}

/// What the best model of a run scored over the test rows.
pub(crate) fn kept_test(folder: &RunFolder) -> Option<Json> {
    serde_json::from_slice(&std::fs::read(folder.join(TEST)).ok()?).ok()
}
