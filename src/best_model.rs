//! The best model of a study at work: it answers, and is tested. Trains nothing.

use crate::error::Error;
use crate::json;
use crate::run_folder::RunFolder;
use serde_json::Value as Json;
use std::sync::Arc;
use wallaby_actors::workbench::Workbench;
use wallaby_core::ids::TrialId;
use wallaby_core::seed::Seed;
use wallaby_core::study::Study;
use wallaby_core::unit::Metrics;
use wallaby_data::Partition;
use wallaby_train::{Family, Hosting, Progress, Unit, UnitError};

/// What the best model scored over the test rows.
const TEST: &str = "best/test.json";

/// A trained model of a study.
pub(crate) struct BestModel<'a> {
    pub(crate) study: &'a Study,
    pub(crate) bench: &'a Workbench,
    pub(crate) trial: TrialId,
    /// Its state at its best epoch.
    pub(crate) state: &'a [u8],
}

impl BestModel<'_> {
    /// Its answers, in the units of the partitions.
    pub(crate) fn predict(&self, rows: &Partition) -> Result<Vec<f32>, Error> {
        self.ask(rows.rows() as u64, |family, unit| family.predict(unit, rows))
    }

    /// Its metrics over the test rows, `None` if the study has none.
    fn test(&self) -> Result<Option<Metrics>, Error> {
        let Some(blob) = self.study.creation.manifest.test else { return Ok(None) };
        let rows = self.bench.rows(blob);
        let rows = rows.map_err(|error| Error::Unexpected(format!("the test rows: {error}")))?;
        let mut metrics = self.ask(blob.rows, |family, unit| family.validate(unit, &*rows))?;
        self.bench.problem.restore_metrics(&mut metrics);
        Ok(Some(metrics))
    }

    /// Asks it about so many rows.
    fn ask<T>(
        &self,
        rows: u64,
        ask: impl Fn(&dyn Family, &Unit<'_>) -> Result<T, UnitError>,
    ) -> Result<T, Error> {
        let found = self.study.trial(self.trial);
        let config = found.map(|trial| &trial.config).expect("the best trial is one of the study");
        let family = self.bench.families.of(config);
        let (family, config) =
            &family.map_err(|error| Error::Unexpected(format!("{}: {error}", self.trial)))?;
        let progress = Progress::default();
        let refused = |error| Error::Unexpected(format!("{}: {error}", self.trial));
        let _room = self.bench.room_for(config, rows, &progress).map_err(refused)?;
        let seed = Seed::of_trial(self.bench.seed, self.trial);
        let device = self.bench.devices.first();
        let first = Unit::first(config, &self.bench.problem, seed, device, &progress);
        let mut hosting = Hosting { trial: self.trial.0, log: None, ..self.bench.hosting.clone() };
        if let Some(originals) = hosting
            .project
            .as_ref()
            .filter(|_| config.contains_key("class"))
            .and_then(|it| it.originals())
        {
            crate::cli::report(
                "the code has changed since the study started: using the run's copy of it",
            );
            hosting.project = Some(Arc::new(originals));
        }
        let unit = Unit {
            unit_seed: seed.child("prediction"),
            state: Some(self.state),
            hosting: &hosting,
            ..first
        };
        ask(*family, &unit).map_err(|error| match error {
            UnitError::NoPrediction { .. } => Error::Usage(error.to_string()),
            _ => Error::Unexpected(format!("{}: {error}", self.trial)),
        })
    }

    /// Scores the model over the test rows, once the search is over, and keeps the result beside it.
    ///
    /// # Errors
    /// The test rows are gone, or the folder cannot be written.
    pub(crate) fn keep_test(&self, folder: &RunFolder) -> Result<(), Error> {
        let Some(metrics) = self.test()? else { return Ok(()) };
        let text = format!("{:#}\n", json::metrics(&metrics));
        Ok(folder.write(TEST, text.as_bytes())?)
    }
}

/// What the best model of a run scored over the test rows.
pub(crate) fn kept_test(folder: &RunFolder) -> Option<Json> {
    serde_json::from_slice(&std::fs::read(folder.join(TEST)).ok()?).ok()
}
