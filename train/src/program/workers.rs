//! Describes a study's data to a worker, and trains a worker in memory for the conformance check.

use crate::family::{Family, Metrics, Trained, Unit};
use crate::settings::Settings;
use crate::units::metrics;
use crate::{Hosting, UnitError};
use serde_json::{Value as Json, json};
use wallaby_core::parameter::Parameter;
use wallaby_core::workload::ProgramKind;
use wallaby_data::{Partition, PartitionRows, Problem, RowsLost, Task};
use wallaby_programs::worker::{self, WorkerUnit};
use wallaby_programs::{Error, FOLDER, Job};

const KIND: ProgramKind = ProgramKind::Worker;

/// A worker program as a [`Family`].
#[derive(Debug)]
pub(crate) struct Workers(worker::Workers);

impl Workers {
    pub(crate) fn worker() -> Self {
        Self(worker::Workers::new(KIND))
    }

    fn call<T>(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
        action: impl FnOnce(&worker::Workers, &Job<'_>, &WorkerUnit<'_>) -> Result<T, Error>,
    ) -> Result<T, UnitError> {
        for setting in [KIND.setting(), FOLDER] {
            Settings(unit.config).string(setting)?;
        }
        let worker_unit = WorkerUnit {
            rows: worker_rows(unit.problem, partition, unit.hosting)?,
            unit_seed: unit.unit_seed,
            state: unit.state,
            progress: &|done, expected| unit.progress.shared().set(done, expected),
        };
        let progress = unit.progress;
        let heartbeat = &|is_active| {
            if is_active { progress.heartbeat() } else { progress.check_stop() }.is_ok()
        };
        let job =
            Job { config: unit.config, seed: unit.trial_seed, hosting: unit.hosting, heartbeat };
        Ok(action(&self.0, &job, &worker_unit)?)
    }
}

impl Family for Workers {
    fn name(&self) -> &'static str {
        KIND.family()
    }

    fn parameters(&self) -> Vec<Parameter> {
        KIND.parameters()
    }

    fn program(&self) -> Option<&'static str> {
        Some(KIND.setting())
    }

    fn train(&self, unit: &Unit<'_>, partition: &dyn PartitionRows) -> Result<Trained, UnitError> {
        let (metrics, state) = self.call(unit, partition, worker::Workers::train)?;
        Ok(Trained { state, metrics })
    }

    fn validate(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Metrics, UnitError> {
        self.call(unit, partition, worker::Workers::validate)
    }
}

/// Describes a partition for a worker, and encodes it unless `hosting` names its files.
pub(crate) fn worker_rows<'a>(
    problem: &'a Problem,
    partition: &'a dyn PartitionRows,
    hosting: &Hosting,
) -> Result<worker::Rows<'a>, RowsLost> {
    let encoded = if hosting.rows.is_some() || hosting.shards.is_some() {
        Vec::new()
    } else {
        to_partition(partition)?.to_bytes(problem.inputs.image.map(|image| image.size))
    };
    Ok(worker::Rows {
        description: described_with(problem, hosting.dataset.as_ref()),
        count: partition.rows(),
        outputs: (problem.task != Task::Own).then(|| problem.outputs()),
        encoded,
        metrics: Box::new(|scores| metrics::compute_metrics(scores, problem, partition.target())),
    })
}

/// Copies all rows into an in-memory partition.
fn to_partition(rows: &dyn PartitionRows) -> Result<Partition, RowsLost> {
    let width = rows.width();
    let steps = rows.steps();
    let all = (0..rows.rows()).collect::<Vec<_>>();
    let mut numbers = Vec::new();
    let mut categories = Vec::new();
    let mut pixels = Vec::new();
    rows.numbers(&all, &mut |values| numbers.extend_from_slice(values))?;
    rows.categories(&all, &mut |values| categories.extend_from_slice(values))?;
    rows.pixels(&all, &mut |values| pixels.extend_from_slice(values))?;
    // Each example gets its own copy of its steps, even where windows overlap.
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

/// Describes a problem as JSON, for a worker.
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
        "target_scaling": problem.target_scaling,
        "numbers": inputs.numbers,
        "categories": classes,
        "image": image,
        "steps": inputs.steps.max(1),
    })
}
