//! The family `python`, the user's own class, such as a network in PyTorch, and the family `worker`, a program
//! in any language. Both are trained partition by partition like any other model.

use super::{FOLDER, PLACE, with_job};
use crate::UnitError;
use crate::family::{Family, Metrics, Trained, Unit};
use crate::optimization::loss;
use crate::settings::Settings;
use crate::units::metrics;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_data::{Partition, PartitionRows, Problem, Task};
use wallaby_programs::worker::{self, Order};

const CLASS: &str = "The file and name of a Python class, such as `train.py:Digits`.";
const COMMAND: &str = "The command that starts a worker process, see docs/worker.md.";
const OTHERS: &str = "Any other hyperparameter, passed to your code.";

/// A family whose models are trained by processes of the user's.
#[derive(Debug)]
pub struct Workers {
    name: &'static str,
    /// Code whose checkpoints were checked, and whether its models may stay loaded.
    whole: Mutex<BTreeMap<(String, String), bool>>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Workers {
    /// The family `python`.
    pub fn python() -> Self {
        Self::named("python")
    }

    /// The family `worker`.
    pub fn worker() -> Self {
        Self::named("worker")
    }

    fn named(name: &'static str) -> Self {
        Self { name, whole: Mutex::default() }
    }

    /// The parameter that names the code.
    fn key(&self) -> &'static str {
        if self.name == "python" { "class" } else { "worker" }
    }

    /// Has a process do a unit; one that fails is not asked again.
    fn work(
        &self,
        what: &str,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<(Metrics, Option<Vec<u8>>), UnitError> {
        let settings = Settings(unit.config);
        let key = (settings.word(self.key())?.to_owned(), settings.word(FOLDER)?.to_owned());
        let (hosting, stays) = (unit.hosting, locked(&self.whole).get(&key).copied());
        let input = hosting.checkpoints.as_ref().and_then(|it| it.input());
        let is_new = unit.state.is_none() && input.is_none();
        let check = what == "train" && stays.is_none() && (is_new || hosting.dataset.is_some());
        let rows = match hosting.rows.is_some() || hosting.shards.is_some() {
            true => Vec::new(),
            false => {
                gathered(partition)?.to_bytes(unit.problem.inputs.image.map(|image| image.size))
            }
        };
        let order = Order {
            kind: self.key(),
            action: what,
            data: described_with(unit.problem, hosting.dataset.as_ref()),
            unit_seed: unit.unit_seed,
            state: unit.state,
            rows: &rows,
            check,
            stays: stays.unwrap_or(false),
            // The heartbeat notices a stop.
            progress: &|done, all| drop(unit.progress.is_at(done, all)),
        };
        let done = with_job(unit, |job| worker::run(job, &order))?;
        if check {
            locked(&self.whole).insert(key, done.stays);
        }
        Ok((done.metrics, done.written))
    }

    /// A score for each class, or a value, of each row.
    fn scores(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<(Metrics, Vec<f32>), UnitError> {
        let rows = partition.rows();
        let (metrics, scores) = self.work("scores", unit, partition)?;
        let Some(scores) = scores else { return Ok((metrics, Vec::new())) };
        if unit.problem.task == Task::Own {
            let reason =
                "returned scores without a single target, expected its own metrics".to_owned();
            return Err(UnitError::BadNetwork { family: self.name, reason });
        }
        let (numbers, _) = scores.as_chunks::<4>();
        let expected = rows * unit.problem.outputs();
        if scores.len() != 4 * expected {
            let (found, outputs) = (scores.len() / 4, unit.problem.outputs());
            let reason =
                format!("returned {found} scores, expected {outputs} for each of {rows} rows");
            return Err(UnitError::BadNetwork { family: self.name, reason });
        }
        Ok((metrics, numbers.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect()))
    }
}

impl Family for Workers {
    fn name(&self) -> &'static str {
        self.name
    }

    fn about(&self) -> &'static str {
        match self.name {
            "python" => "your own Python class, such as a PyTorch model",
            _ => "your own model in any language, through the worker protocol",
        }
    }

    fn parameters(&self) -> Vec<Parameter> {
        let help = if self.name == "python" { CLASS } else { COMMAND };
        vec![
            Parameter::new(self.key(), Accepts::Text, "", help),
            Parameter::new(FOLDER, Accepts::Text, ".", PLACE),
            Parameter::others(OTHERS),
        ]
    }

    fn program(&self) -> Option<&'static str> {
        Some(self.key())
    }

    fn takes(&self, problem: &Problem) -> Result<(), UnitError> {
        if problem.task == Task::Own {
            let reason = "learns from the data of a study, expected [data]".to_owned();
            return Err(UnitError::UnfitInputs { family: self.name, reason });
        }
        Ok(())
    }

    fn train(&self, unit: &Unit<'_>, partition: &dyn PartitionRows) -> Result<Trained, UnitError> {
        let (mut metrics, state) = self.work("train", unit, partition)?;
        let Some(state) = state else {
            let reason = "saves no state, expected a file where `save` is told".to_owned();
            return Err(UnitError::BadNetwork { family: self.name, reason });
        };
        if metrics.contains_key("loss") {
            // Only the code knows how many rows its own files have.
            let reported = || metrics.get("samples").copied().filter(|it| *it > 0.0).unwrap_or(1.0);
            let rows =
                Some(partition.rows() as f64).filter(|it| *it > 0.0).unwrap_or_else(reported);
            metrics.insert("rows".to_owned(), rows);
        }
        Ok(Trained { state, metrics })
    }

    fn validate(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Metrics, UnitError> {
        let (reported, scores) = self.scores(unit, partition)?;
        let found = match scores.is_empty() {
            true => reported,
            false => metrics::of_outputs(&scores, unit.problem, partition.target()),
        };
        let lacking = unit.hosting.metrics.iter().find(|name| !found.contains_key(*name));
        match lacking {
            _ if found.values().any(|value| !value.is_finite()) => {
                Err(UnitError::Diverged { quantity: "validation loss", steps: 0 })
            }
            Some(metric) => {
                let printed = found.keys().cloned().collect::<Vec<_>>().join(", ");
                Err(UnitError::NoReport { metric: metric.clone(), printed })
            }
            None => Ok(found),
        }
    }

    fn predict(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        let (_, mut scores) = self.scores(unit, partition)?;
        if scores.is_empty() {
            return Err(UnitError::NoPrediction { family: self.name });
        }
        loss::to_answers(&mut scores, &unit.problem.task);
        Ok(scores)
    }
}

/// Rows that are in no file.
fn gathered(rows: &dyn PartitionRows) -> Result<Partition, UnitError> {
    let (width, steps, all) = (rows.width(), rows.steps(), (0..rows.rows()).collect::<Vec<_>>());
    let (mut numbers, mut categories, mut pixels) = (Vec::new(), Vec::new(), Vec::new());
    rows.numbers(&all, &mut |some| numbers.extend_from_slice(some))?;
    rows.categories(&all, &mut |some| categories.extend_from_slice(some))?;
    rows.pixels(&all, &mut |some| pixels.extend_from_slice(some))?;
    // Each example has its own steps here, also those that examples share.
    let starts = all.iter().filter(|_| steps > 1).map(|row| (row * steps) as i32).collect();
    let target = rows.target().clone();
    Ok(Partition { width, steps, starts, numbers, categories, pixels, target })
}

/// [`described`], with the fields of [`Hosting::dataset`](super::Hosting::dataset).
pub fn described_with(problem: &Problem, dataset: Option<&Json>) -> Json {
    let mut all = described(problem);
    for (name, value) in dataset.and_then(Json::as_object).into_iter().flatten() {
        all[name] = value.clone();
    }
    all
}

/// What the data asks of a model.
pub fn described(problem: &Problem) -> Json {
    let inputs = &problem.inputs;
    let width = inputs.width();
    let classes: Vec<u32> = inputs.categories.iter().map(|column| column.classes).collect();
    let image = inputs.image.map(|image| {
        let size = [image.size.channels, image.size.height, image.size.width];
        json!({"size": size, "mean": image.mean, "deviation": image.deviation})
    });
    let (task, labels) = match &problem.task {
        Task::Classification { labels } => ("classification", labels.as_slice()),
        Task::Regression | Task::Own => ("regression", &[][..]),
    };
    json!({
        "inputs": width.numbers + classes.iter().sum::<u32>() as usize + width.pixels,
        "outputs": problem.outputs(),
        "task": task,
        "labels": labels,
        "numbers": inputs.numbers,
        "categories": classes,
        "image": image,
        "steps": inputs.steps.max(1),
    })
}
