//! Hands a study's data to user code, and takes back its scores, files and errors.

use super::workers::worker_rows;
use crate::executor::study_data::{Content, OpenInput};
use crate::executor::{Input, PredictError, Predictor, StudyData};
use crate::optimization::loss;
use crate::{CheckpointError, UnitError};
use std::collections::BTreeMap;
use std::sync::Arc;
use wallaby_core::unit::{Failure, Metrics, UnitStep};
use wallaby_executor::{Progress, TrainedModel};
use wallaby_programs::checkpoint::{Archive, Moment};
use wallaby_programs::executor::{Dataset, UnitData, WorkerExecutor};
use wallaby_programs::{Error, Hosting, worker};

impl UnitData for OpenInput<'_> {
    fn locate(&self, hosting: &mut Hosting) {
        match &self.content {
            Content::Stored { digest, .. } => hosting.rows = Some(self.data.store.path(*digest)),
            Content::Shards { files, .. } => hosting.shards = Some(files.clone()),
            Content::Cached { shards, files, .. } => {
                let files = shards.iter().zip(files);
                hosting.shards = Some(
                    files.map(|(it, file)| (it.name.clone(), file.path().to_owned())).collect(),
                );
            }
            Content::Given { raw, .. } => {
                hosting.shards = raw.map(|path| vec![("rows.jsonl".to_owned(), path.to_owned())]);
            }
        }
    }

    fn worker_rows(&self, hosting: &Hosting) -> Result<worker::Rows<'_>, Failure> {
        worker_rows(&self.data.problem, self.rows(), hosting)
            .map_err(|error| Failure::DataUnusable(error.to_string()))
    }

    fn check_unchanged(&self) -> Result<(), Failure> {
        let checked = match &self.content {
            Content::Shards { shards, .. } => shards.iter().try_for_each(|it| self.data.check(it)),
            Content::Cached { shards, files, .. } => {
                let changed = shards.iter().zip(files).find(|(_, file)| !file.is_unchanged());
                changed.map_or(Ok(()), |(shard, _)| {
                    Err(format!(
                        "the downloaded shard {} was changed or removed while it was read",
                        shard.name
                    ))
                })
            }
            _ => Ok(()),
        };
        checked.map_err(Failure::DataUnusable)
    }

    fn restore_metrics(&self, metrics: &mut Metrics) {
        self.data.problem.restore_metrics(metrics);
    }
}

impl Dataset for StudyData {
    fn open(&self, step: UnitStep, progress: &Progress) -> Result<Box<dyn UnitData + '_>, Failure> {
        Ok(Box::new(self.open_input(self.input_of(step)?, progress)?))
    }

    fn is_cached(&self) -> bool {
        self.cached.is_some()
    }

    fn expect(&self, slot: u32, steps: &mut dyn Iterator<Item = UnitStep>) {
        if let Some(cached) = &self.cached {
            cached.reader.expect(slot, steps.flat_map(|step| cached.objects(step)).cloned());
        }
    }

    fn reserve_space(&self, checkpoint_bytes: u64) {
        self.cached.as_ref().inspect(|cached| cached.reader.expect_save(checkpoint_bytes));
    }

    fn give_way(&self) -> bool {
        self.cached.as_ref().is_some_and(|cached| cached.reader.give_way())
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

/// The files that a user's program saved in a checkpoint, by path; empty for other models.
pub fn kept_files(state: &[u8]) -> BTreeMap<String, Vec<u8>> {
    let archive = Archive::open(state, Moment::Report).ok();
    archive.and_then(|archive| archive.merged().load().ok()).unwrap_or_default()
}

impl From<Error> for UnitError {
    fn from(error: Error) -> Self {
        match error {
            Error::BadCheckpoint(reason) => CheckpointError::Unreadable(reason).into(),
            Error::Stopped => Self::Stopped,
            Error::NonFiniteValidation => Self::Diverged { quantity: "validation loss", steps: 0 },
            error => Self::Hosted(error),
        }
    }
}
