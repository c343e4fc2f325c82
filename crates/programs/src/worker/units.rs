//! Training, scoring and validation by worker processes, and the checks of what they return.

use super::{WorkRequest, WorkResult};
use crate::visit::{Visit, add_rows};
use crate::{Error, FOLDER, Hosting, Job, locked};
use serde_json::Value as Json;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Mutex;
use wallaby_core::seed::Seed;
use wallaby_core::unit::Metrics;
use wallaby_core::workload::ProgramKind;

/// The rows of a unit, as far as this crate needs to know them.
pub struct Rows<'a> {
    /// The description of the data that the worker receives.
    pub description: Json,
    /// Their number; 0 if only the user's code can read them.
    pub count: usize,
    /// Scores per row; `None` if the data has no single target.
    pub outputs: Option<usize>,
    /// The partition's bytes; empty if [`crate::Hosting`] names its files.
    pub encoded: Vec<u8>,
    /// Computes the metrics of scores against the targets.
    pub metrics: Box<MetricsOfScores<'a>>,
}

type MetricsOfScores<'a> = dyn Fn(&[f32]) -> Metrics + 'a;

/// What a worker is given for one unit, besides the [`Job`].
pub struct WorkerUnit<'a> {
    /// The rows to train on or to score.
    pub rows: Rows<'a>,
    /// For shuffling and dropout.
    pub unit_seed: Seed,
    /// `None` for a new model, or if [`crate::Hosting::checkpoints`] has it.
    pub state: Option<&'a [u8]>,
    /// Receives rows done and rows in total.
    pub progress: &'a dyn Fn(usize, usize),
}

/// Runs units on worker processes of one kind.
#[derive(Debug)]
pub struct Workers {
    kind: ProgramKind,
    /// By the code and its folder.
    checked: Mutex<BTreeMap<(String, String), Checked>>,
}

/// What the tests of some code's checkpoints have shown; see [`WorkRequest`].
#[derive(Debug, Clone, Copy, Default)]
struct Checked {
    stays: bool,
    is_lossy: bool,
}

impl Workers {
    /// For classes or for workers.
    pub fn new(kind: ProgramKind) -> Self {
        Self { kind, checked: Mutex::default() }
    }

    /// Its kind of user code.
    pub fn kind(&self) -> ProgramKind {
        self.kind
    }

    /// Trains on the rows. The checkpoint is empty if [`crate::Hosting::checkpoints`] has taken it.
    pub fn train(&self, job: &Job<'_>, unit: &WorkerUnit<'_>) -> Result<(Metrics, Vec<u8>), Error> {
        let WorkResult { mut metrics, written, .. } = self.run("train", false, job, unit, None)?;
        add_rows(&mut metrics, unit.rows.count);
        Ok((metrics, written.unwrap_or_default()))
    }

    /// Trains on as many partitions as `visit` hands out.
    pub(crate) fn train_along(
        &self,
        job: &Job<'_>,
        visit: &RefCell<Visit<'_>>,
        progress: &dyn Fn(usize, usize),
    ) -> Result<WorkResult, Error> {
        let (description, metrics) = (Json::Null, Box::new(|_: &[f32]| Metrics::new()));
        let rows = Rows { description, count: 0, outputs: None, encoded: Vec::new(), metrics };
        let unit = WorkerUnit { rows, unit_seed: job.seed, state: None, progress };
        let mut result = self.run("train", false, job, &unit, Some(visit))?;
        visit.borrow_mut().note_pass(std::mem::take(&mut result.metrics));
        Ok(result)
    }

    /// For rows without targets: the reported metrics, and a score for each class, or a value, of
    /// each row. The scores are empty if the code returns none.
    pub fn scores(
        &self,
        job: &Job<'_>,
        unit: &WorkerUnit<'_>,
    ) -> Result<(Metrics, Vec<f32>), Error> {
        self.infer(true, job, unit)
    }

    /// Has a class save its checkpoint again, with the frozen weights that it had left out.
    pub(crate) fn complete(&self, job: &Job<'_>, unit: &WorkerUnit<'_>) -> Result<(), Error> {
        self.run("complete", false, job, unit, None).map(drop)
    }

    fn infer(
        &self,
        predicts: bool,
        job: &Job<'_>,
        unit: &WorkerUnit<'_>,
    ) -> Result<(Metrics, Vec<f32>), Error> {
        let WorkResult { metrics, written, .. } = self.run("scores", predicts, job, unit, None)?;
        let Some(scores) = written else { return Ok((metrics, Vec::new())) };
        let Some(outputs) = unit.rows.outputs else {
            let reason = "returned scores without a single target, expected its own metrics";
            return Err(self.bad_result(reason));
        };
        let rows = unit.rows.count;
        if scores.len() != 4 * rows * outputs {
            let found = scores.len() / 4;
            return Err(self.bad_result(format!(
                "returned {found} scores, expected {outputs} for each of {rows} rows"
            )));
        }
        let (numbers, _) = scores.as_chunks::<4>();
        Ok((metrics, numbers.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect()))
    }

    /// The metrics of the scores, and those that the code reports under other names.
    pub fn validate(&self, job: &Job<'_>, unit: &WorkerUnit<'_>) -> Result<Metrics, Error> {
        let (reported, scores) = self.infer(false, job, unit)?;
        let metrics = if scores.is_empty() {
            reported
        } else {
            let further = reported.into_iter().filter(|(_, value)| value.is_finite());
            let mut metrics: Metrics = further.collect();
            metrics.extend((unit.rows.metrics)(&scores));
            metrics
        };
        usable(metrics, job.hosting)
    }

    fn run(
        &self,
        action: &str,
        predicts: bool,
        job: &Job<'_>,
        unit: &WorkerUnit<'_>,
        visit: Option<&RefCell<Visit<'_>>>,
    ) -> Result<WorkResult, Error> {
        let hosting = job.hosting;
        let kind = self.kind;
        let code = (job.code(kind).to_owned(), job.text(FOLDER).to_owned());
        let checked = locked(&self.checked).get(&code).copied();
        let input = hosting.checkpoints.as_ref().and_then(|store| store.input());
        let is_new = unit.state.is_none() && input.is_none();
        // The test ends a unit after its first partition.
        let is_replay = visit.is_some_and(|visit| visit.borrow().is_replay());
        let check = action == "train"
            && !is_replay
            && checked.is_none()
            && (is_new || hosting.dataset.is_some());
        let order = WorkRequest {
            kind,
            action,
            predicts,
            data: unit.rows.description.clone(),
            unit_seed: unit.unit_seed,
            state: unit.state,
            rows: &unit.rows.encoded,
            check,
            stays: checked.is_some_and(|it| it.stays),
            is_lossy: checked.is_some_and(|it| it.is_lossy),
            progress: unit.progress,
            visit,
        };
        let done = super::run(job, &order)?;
        if action == "train" && done.written.is_none() {
            return Err(self.bad_result("saves no state, expected a file where `save` is told"));
        }
        if check || done.is_lossy {
            locked(&self.checked)
                .insert(code, Checked { stays: done.stays, is_lossy: done.is_lossy });
        }
        Ok(done)
    }

    fn bad_result(&self, reason: impl Into<String>) -> Error {
        Error::BadResult { family: self.kind.family(), reason: reason.into() }
    }
}

/// The metrics of a validation, if they are finite and include those that the study needs.
pub(crate) fn usable(metrics: Metrics, hosting: &Hosting) -> Result<Metrics, Error> {
    if metrics.values().any(|value| !value.is_finite()) {
        return Err(Error::NonFiniteValidation);
    }
    if let Some(metric) = hosting.metrics.iter().find(|name| !metrics.contains_key(*name)) {
        let reported = metrics.into_keys().collect::<Vec<_>>().join(", ");
        return Err(Error::MissingMetric { metric: metric.clone(), reported });
    }
    Ok(metrics)
}
