//! Gradient-boosted trees, the family `trees`. An epoch adds some boosting rounds. Trees learn best
//! from all rows at once, so a study of them has one partition by default.
//!
//! Each unit fits a model of the crate `hessboost` to the margins of the units before it.

mod categorical;
mod ensemble;
mod recording;
mod rows;
mod screening;
mod sweep;
mod xgboost;

use crate::checkpoint::CheckpointError;
use crate::family::{Family, Metrics, Trained, Unit};
use crate::optimization::loss::{self, Criterion};
use crate::settings::Settings;
use crate::units::partition_check::{check, check_inputs};
use crate::units::{inference, metrics};
use crate::{DeviceKind, UnitError};
use ensemble::Segment;
use hessboost::config::TrainingParams;
use hessboost::error::HessboostError;
use hessboost::model::ModelFormat;
use hessboost::objective::{Multiclass, Objective, RegLoss};
use hessboost::training::Trainer;
use rayon::{ThreadPool, ThreadPoolBuilder};
use recording::RecordingLoss;
use rows::{BinnedRows, FEATURE_BYTES};
use std::cell::OnceCell;
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::space::{Domain, Scale};
use wallaby_core::value::Config;
use wallaby_data::{PartitionRows, Problem, Target, Task};

const ROUNDS: &str =
    "Boosting rounds per epoch; a round adds one tree, or one per class if multiclass.";
const TREE_DEPTH: &str = "Maximum tree depth (XGBoost's `max_depth`).";
const SHRINKAGE: &str = "Learning rate of boosting (XGBoost's `eta`).";
const ROW_SHARE: &str = "Fraction of rows sampled per round (XGBoost's `subsample`).";
const COLUMN_SHARE: &str = "Fraction of features sampled per tree (XGBoost's `colsample_bytree`).";
const LEAF_WEIGHT: &str =
    "Minimum Hessian sum in a leaf, or rows for regression (XGBoost's `min_child_weight`).";
const LEAF_PENALTY: &str = "L2 regularisation of leaf values (XGBoost's `lambda`).";
const SCREEN_LEVELS: &str = "A categorical feature with more levels is used in an epoch only if it \
    explains the residuals significantly; 0 uses all.";

/// The family `trees`.
#[derive(Debug, Clone, Copy, Default)]
pub struct Trees;

impl Family for Trees {
    fn name(&self) -> &'static str {
        "trees"
    }

    fn about(&self) -> &'static str {
        "gradient-boosted trees, for tabular data"
    }

    fn wants_all_rows(&self) -> bool {
        true
    }

    fn parameters(&self) -> Vec<Parameter> {
        let fraction = || Accepts::Float { low: 0.0, high: 1.0, open: true };
        let large = || Accepts::Float { low: 0.0, high: 1e9, open: false };
        let float = |low, high, scale| Domain::Float { low, high, scale, points: Some(3) };
        let depths = Domain::Int { low: 3, high: 10, scale: Scale::Linear, points: Some(3) };
        vec![
            Parameter::new("rounds", Accepts::Int { low: 1, high: 10_000 }, 20, ROUNDS),
            Parameter::new("tree_depth", Accepts::Int { low: 1, high: 30 }, 6, TREE_DEPTH)
                .searched(depths),
            Parameter::new("shrinkage", fraction(), 0.1, SHRINKAGE).searched(float(
                0.02,
                0.3,
                Scale::Log,
            )),
            Parameter::new("row_share", fraction(), 1.0, ROW_SHARE).searched(float(
                0.5,
                1.0,
                Scale::Linear,
            )),
            Parameter::new("column_share", fraction(), 1.0, COLUMN_SHARE).searched(float(
                0.5,
                1.0,
                Scale::Linear,
            )),
            Parameter::new("leaf_weight", large(), 1.0, LEAF_WEIGHT).searched(float(
                0.5,
                20.0,
                Scale::Log,
            )),
            Parameter::new("leaf_penalty", large(), 1.0, LEAF_PENALTY),
            Parameter::new(
                "screen_levels",
                Accepts::Int { low: 0, high: 10_000 },
                0,
                SCREEN_LEVELS,
            ),
        ]
    }

    fn memory(
        &self,
        config: &Config,
        problem: &Problem,
        _: DeviceKind,
        rows: u64,
    ) -> Result<u64, UnitError> {
        Settings(config).check(&self.parameters())?;
        // Each output has four copies of its margin, a gradient and a Hessian.
        let screens =
            Settings(config).count("screen_levels")? > 0 && !problem.inputs.categories.is_empty();
        let features = (1 + u64::from(screens))
            * FEATURE_BYTES
            * inference::example_values(&problem.inputs) as u64;
        Ok(rows.saturating_mul(features + 24 * problem.outputs() as u64))
    }

    fn train(&self, unit: &Unit<'_>, partition: &dyn PartitionRows) -> Result<Trained, UnitError> {
        check(unit.problem, partition)?;
        Settings(unit.config).check(&self.parameters())?;
        on_one_thread(|| boost(unit, partition))
    }

    fn validate(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Metrics, UnitError> {
        check(unit.problem, partition)?;
        let scores = raw_scores(unit, partition)?;
        Ok(metrics::compute_metrics(&scores, unit.problem, partition.target()))
    }

    fn predict(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        check_inputs(&unit.problem.inputs, partition)?;
        let mut predictions = raw_scores(unit, partition)?;
        loss::to_predictions(&mut predictions, &unit.problem.task);
        Ok(predictions)
    }
}

/// Runs `work` in a pool of one thread: `hessboost` would otherwise use all cores, and a slot is one.
fn on_one_thread<T: Send>(
    work: impl FnOnce() -> Result<T, UnitError> + Send,
) -> Result<T, UnitError> {
    thread_local! {
        static POOL: OnceCell<ThreadPool> = const { OnceCell::new() };
    }
    POOL.with(|pool| match pool.get() {
        Some(pool) => pool.install(work),
        None => {
            let new = ThreadPoolBuilder::new().num_threads(1).build().map_err(UnitError::device)?;
            pool.get_or_init(|| new).install(work)
        }
    })
}

fn segments<'a>(unit: &Unit<'a>) -> Result<Vec<Segment<'a>>, CheckpointError> {
    unit.state.map_or(Ok(Vec::new()), ensemble::read)
}

fn boost(unit: &Unit<'_>, partition: &dyn PartitionRows) -> Result<Trained, UnitError> {
    let mut segments = segments(unit)?;
    let rows = BinnedRows::load(unit, partition)?;
    let before = rows.margins(&segments)?;
    let labels: Vec<f32> = match partition.target() {
        Target::Classes(classes) => classes.iter().map(|class| *class as f32).collect(),
        Target::Values(values) => values.clone(),
    };
    let before = before.as_ref().map(|margins| margins.values.as_slice());
    let scores_before = || match before {
        Some(margins) => scores(margins, unit.problem),
        None => vec![0.0; partition.rows() * unit.problem.outputs()],
    };
    let levels_max = Settings(unit.config).count("screen_levels")?;
    let unused = screening::uninformative(unit.problem, partition, scores_before, levels_max)?;
    let labelled = BinnedRows::without(unit, partition, &unused, &rows)?
        .with_base_margin(before)?
        .with_labels(&labels)
        .map_err(hessboost_error)?;
    let rounds = Settings(unit.config).count("rounds")?;
    let mut params = params(unit, segments.len())?;
    let loss = params.loss(1).map_err(hessboost_error)?;
    let recording = Arc::new(RecordingLoss { loss, round: rounds - 1, margins: OnceLock::new() });
    // The first segment has the objective and the intercept of the whole ensemble.
    if before.is_some() {
        params.objective = Objective::Custom(Arc::clone(&recording) as _);
    }
    let mut progress_result = Ok(());
    let trainer = Trainer::new(&params, &labelled, rounds).on_round(|_| {
        progress_result = unit.progress.batch_done(rounds);
        if progress_result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    let model = trainer.train().map_err(hessboost_error)?.model;
    progress_result?;
    drop(labelled);
    let encoded = model.encode(ModelFormat::Binary).map_err(hessboost_error)?;
    let segment = Segment::after(&segments, &encoded);
    segments.push(segment);
    let margins = match recording.margins.get() {
        Some(before) => rows.add(Some(before), &model, recording.round, segment.prefix)?,
        None => rows.add(before, &model, 0, segment.prefix)?,
    };
    let scores = scores(&margins.values, unit.problem);
    let all: Vec<usize> = (0..partition.rows()).collect();
    let width = unit.problem.outputs();
    let loss = Criterion::default().loss(&scores, width, partition.target(), &all).total;
    let count = partition.rows() as f64;
    let metrics = [("loss", loss / count), ("rows", count)];
    let metrics = metrics.map(|(name, value)| (name.to_owned(), value)).into();
    Ok(Trained { state: ensemble::write(&segments)?, metrics })
}

/// The logits or values of each row; zeros for an untrained model.
fn raw_scores(unit: &Unit<'_>, partition: &dyn PartitionRows) -> Result<Vec<f32>, UnitError> {
    let segments = segments(unit)?;
    let margins = on_one_thread(|| BinnedRows::load(unit, partition)?.margins(&segments))?;
    unit.progress.batch_done(1)?;
    Ok(match margins {
        Some(margins) => scores(&margins.values, unit.problem),
        None => vec![0.0; partition.rows() * unit.problem.outputs()],
    })
}

/// The settings of the segment with this index.
fn params(unit: &Unit<'_>, segment: usize) -> Result<TrainingParams, UnitError> {
    let settings = Settings(unit.config);
    let objective = match &unit.problem.task {
        Task::Regression | Task::Own => Objective::SquaredError(RegLoss::default()),
        Task::Classification { labels } if labels.len() <= 2 => {
            Objective::BinaryLogistic(RegLoss::default())
        }
        Task::Classification { labels } => {
            Objective::Softprob(Multiclass::new(labels.len()).map_err(hessboost_error)?)
        }
    };
    let params = TrainingParams::builder()
        .objective(objective)
        .max_depth(settings.count("tree_depth")?)
        .eta(settings.number("shrinkage")?)
        .subsample(settings.number("row_share")?)
        .colsample_bytree(settings.number("column_share")?)
        .min_child_weight(settings.number("leaf_weight")?)
        .lambda(settings.number("leaf_penalty")?)
        .seed(unit.trial_seed.child("trees").child(&segment.to_string()).to_u64());
    params.build().map_err(hessboost_error)
}

/// A score for each class, or a value, of each row.
fn scores(margins: &[f32], problem: &Problem) -> Vec<f32> {
    match (&problem.task, problem.outputs()) {
        (Task::Regression, _) | (_, 3..) => margins.to_vec(),
        // The margin is the log-odds of the second class.
        (_, 2) => margins.iter().flat_map(|margin| [0.0, *margin]).collect(),
        _ => vec![0.0; margins.len()],
    }
}

/// Exports a checkpoint of this family as XGBoost JSON; `None` for any other checkpoint.
pub(crate) fn for_xgboost(state: &[u8]) -> Option<Result<Vec<u8>, CheckpointError>> {
    ensemble::is_ensemble(state).then(|| xgboost::export(&ensemble::read(state)?))
}

fn hessboost_error(error: HessboostError) -> UnitError {
    UnitError::BadNetwork { family: "trees", reason: error.to_string() }
}

#[cfg(test)]
mod tests;
