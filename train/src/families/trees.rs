//! Gradient-boosted trees, the family `trees`. An epoch adds some rounds of trees, each fitted to what
//! those before it leave wrong. They learn best from all rows at once: a study of them has one
//! partition unless it says otherwise.
//!
//! A state is the model of the crate `hessboost`, sealed by a digest. Continuing a model grows the same
//! trees as never having stopped.

mod xgboost;

use crate::checkpoint::CheckpointError;
use crate::family::{Family, Metrics, Trained, Unit};
use crate::optimization::loss::{self, Criterion};
use crate::settings::Settings;
use crate::units::partition_check::{check, check_categories, check_inputs};
use crate::units::{inference, metrics};
use crate::{DeviceKind, UnitError};
use hessboost::config::TrainingParams;
use hessboost::data::{DMatrix, FeatureType};
use hessboost::error::HessboostError;
use hessboost::model::{BoostedModel, Iterations, ModelFormat};
use hessboost::objective::{Multiclass, Objective, RegLoss};
use hessboost::training::Trainer;
use std::ops::ControlFlow;
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::space::{Domain, Scale};
use wallaby_core::value::Config;
use wallaby_data::{Inputs, PartitionRows, Problem, Target, Task};

const ROUNDS: &str =
    "Boosting rounds per epoch; a round adds one tree, or one per class if multiclass.";
const TREE_DEPTH: &str = "Maximum tree depth (XGBoost's `max_depth`).";
const SHRINKAGE: &str = "Learning rate of boosting (XGBoost's `eta`).";
const ROW_SHARE: &str = "Fraction of rows sampled per round (XGBoost's `subsample`).";
const COLUMN_SHARE: &str = "Fraction of features sampled per tree (XGBoost's `colsample_bytree`).";
const LEAF_WEIGHT: &str =
    "Minimum Hessian sum in a leaf, or rows for regression (XGBoost's `min_child_weight`).";
const LEAF_PENALTY: &str = "L2 regularisation of leaf values (XGBoost's `lambda`).";

/// Begins every state.
const MAGIC: &[u8] = b"wallaby trees 1\n";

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
        let share = || Accepts::Float { low: 0.0, high: 1.0, open: true };
        let large = || Accepts::Float { low: 0.0, high: 1e9, open: false };
        let float = |low, high, scale| Domain::Float { low, high, scale, points: Some(3) };
        let depths = Domain::Int { low: 3, high: 10, scale: Scale::Linear, points: Some(3) };
        vec![
            Parameter::new("rounds", Accepts::Int { low: 1, high: 10_000 }, 20, ROUNDS),
            Parameter::new("tree_depth", Accepts::Int { low: 1, high: 30 }, 6, TREE_DEPTH)
                .searched(depths),
            Parameter::new("shrinkage", share(), 0.1, SHRINKAGE).searched(float(
                0.02,
                0.3,
                Scale::Log,
            )),
            Parameter::new("row_share", share(), 1.0, ROW_SHARE).searched(float(
                0.5,
                1.0,
                Scale::Linear,
            )),
            Parameter::new("column_share", share(), 1.0, COLUMN_SHARE).searched(float(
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
        // The features as numbers and as the bins that they fall into; of each output its sum and
        // both gradients.
        let features = 8 * inference::example_values(&problem.inputs) as u64;
        Ok(rows.saturating_mul(features + 24 * problem.outputs() as u64))
    }

    fn train(&self, unit: &Unit<'_>, partition: &dyn PartitionRows) -> Result<Trained, UnitError> {
        check(unit.problem, partition)?;
        let settings = Settings(unit.config);
        settings.check(&self.parameters())?;
        let before = unit.state.map(|state| open(state, unit.problem)).transpose()?;
        let labels: Vec<f32> = match partition.target() {
            Target::Classes(classes) => classes.iter().map(|class| *class as f32).collect(),
            Target::Values(values) => values.clone(),
        };
        let rows = matrix(partition, &unit.problem.inputs)?.with_labels(&labels).map_err(broken)?;
        let params = params(settings, unit)?;
        let rounds = settings.count("rounds")?;
        let mut told = Ok(());
        let mut trainer = Trainer::new(&params, &rows, rounds).on_round(|_| {
            told = unit.progress.batch_done(rounds);
            if told.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        if let Some(model) = &before {
            trainer = trainer.init_model(model);
        }
        let model = trainer.train().map_err(broken)?.model;
        told?;
        let scores = scores(&model, &rows, unit.problem)?;
        let all: Vec<usize> = (0..partition.rows()).collect();
        let width = unit.problem.outputs();
        let loss = Criterion::default().loss(&scores, width, partition.target(), &all).total;
        let count = partition.rows() as f64;
        let metrics = [("loss", loss / count), ("rows", count)];
        let metrics = metrics.map(|(name, value)| (name.to_owned(), value)).into();
        Ok(Trained { state: seal(&model)?, metrics })
    }

    fn validate(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Metrics, UnitError> {
        check(unit.problem, partition)?;
        let scores = self.answer(unit, partition)?;
        Ok(metrics::of_outputs(&scores, unit.problem, partition.target()))
    }

    fn predict(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        check_inputs(&unit.problem.inputs, partition)?;
        let mut answers = self.answer(unit, partition)?;
        loss::to_answers(&mut answers, &unit.problem.task);
        Ok(answers)
    }
}

impl Trees {
    /// What the model says of each row before it is made a probability; nothing of an untrained one.
    fn answer(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        let scores = match unit.state {
            None => vec![0.0; partition.rows() * unit.problem.outputs()],
            Some(state) => {
                let model = open(state, unit.problem)?;
                scores(&model, &matrix(partition, &unit.problem.inputs)?, unit.problem)?
            }
        };
        unit.progress.batch_done(1)?;
        Ok(scores)
    }
}

fn params(settings: Settings<'_>, unit: &Unit<'_>) -> Result<TrainingParams, UnitError> {
    let objective = match &unit.problem.task {
        Task::Regression | Task::Own => Objective::SquaredError(RegLoss::default()),
        Task::Classification { labels } if labels.len() <= 2 => {
            Objective::BinaryLogistic(RegLoss::default())
        }
        Task::Classification { labels } => {
            Objective::Softprob(Multiclass::new(labels.len()).map_err(broken)?)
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
        // A slot is one thread. Rounds are numbered on, so the seed is that of the whole trial.
        .nthread(1)
        .seed(unit.trial_seed.child("trees").to_u64());
    params.build().map_err(broken)
}

/// All inputs of an example side by side: numbers, then categories, then pixels.
fn matrix(partition: &dyn PartitionRows, inputs: &Inputs) -> Result<DMatrix, UnitError> {
    let (width, steps, rows) = (partition.width(), partition.steps(), partition.rows());
    let [numbers, categories, pixels] =
        [width.numbers, width.categories, width.pixels].map(|each| each * steps);
    let (all, columns): (Vec<usize>, _) = ((0..rows).collect(), numbers + categories + pixels);
    let mut features = vec![0.0; rows * columns];
    if numbers > 0 {
        let mut gathered = Vec::with_capacity(rows * numbers);
        partition.numbers(&all, &mut |some| gathered.extend_from_slice(some))?;
        put(&gathered, numbers, &mut features, columns, 0, |number| number);
    }
    if categories > 0 {
        let mut gathered = Vec::with_capacity(rows * categories);
        partition.categories(&all, &mut |some| gathered.extend_from_slice(some))?;
        check_categories(inputs, &gathered)?;
        put(&gathered, categories, &mut features, columns, numbers, |class| class as f32);
    }
    if pixels > 0 {
        let mut gathered = Vec::with_capacity(rows * pixels);
        partition.pixels(&all, &mut |some| gathered.extend_from_slice(some))?;
        put(&gathered, pixels, &mut features, columns, numbers + categories, f32::from);
    }
    let kind = |at| match (numbers..numbers + categories).contains(&at) {
        true => FeatureType::Categorical,
        false => FeatureType::Numerical,
    };
    let kinds: Vec<FeatureType> = (0..columns).map(kind).collect();
    let matrix = DMatrix::from_dense_vec(features, rows, columns).map_err(broken)?;
    matrix.with_feature_types(&kinds).map_err(broken)
}

/// Puts `width` values of each row into the columns from `start` on.
fn put<T: Copy>(
    values: &[T],
    width: usize,
    features: &mut [f32],
    columns: usize,
    start: usize,
    number: impl Fn(T) -> f32,
) {
    for (row, values) in features.chunks_exact_mut(columns).zip(values.chunks_exact(width)) {
        row[start..].iter_mut().zip(values).for_each(|(feature, value)| *feature = number(*value));
    }
}

/// A score for each class, or a value, of each row.
fn scores(model: &BoostedModel, rows: &DMatrix, problem: &Problem) -> Result<Vec<f32>, UnitError> {
    let margins = model.predict_margin(rows, Iterations::Best).map_err(broken)?.into_vec();
    Ok(match (&problem.task, problem.outputs()) {
        (Task::Regression, _) | (_, 3..) => margins,
        // The model says how much more likely the second class is.
        (_, 2) => margins.into_iter().flat_map(|margin| [0.0, margin]).collect(),
        _ => vec![0.0; margins.len()],
    })
}

fn seal(model: &BoostedModel) -> Result<Vec<u8>, UnitError> {
    let model = model.encode(ModelFormat::Binary).map_err(broken)?;
    Ok([MAGIC, blake3::hash(&model).as_bytes(), &model].concat())
}

fn open(state: &[u8], problem: &Problem) -> Result<BoostedModel, CheckpointError> {
    let model = read(state)?;
    let columns = inference::example_values(&problem.inputs);
    let outputs = if problem.outputs() < 3 { 1 } else { problem.outputs() };
    for (kind, found, expected) in
        [("columns", model.n_features(), columns), ("outputs", model.n_outputs(), outputs)]
    {
        if found != expected {
            let (found, expected) = (found.to_string(), expected.to_string());
            return Err(CheckpointError::Mismatch { kind, found, expected });
        }
    }
    Ok(model)
}

fn read(state: &[u8]) -> Result<BoostedModel, CheckpointError> {
    let sealed = state.strip_prefix(MAGIC).and_then(|rest| rest.split_at_checked(32));
    let (digest, model) = sealed.ok_or(CheckpointError::Damaged)?;
    if blake3::hash(model).as_bytes() != digest {
        return Err(CheckpointError::Damaged);
    }
    let unreadable = |error: HessboostError| CheckpointError::Unreadable(error.to_string());
    BoostedModel::decode(model, ModelFormat::Binary).map_err(unreadable)
}

/// The model of a state of this family as XGBoost writes it; `None` for any other state.
pub(crate) fn for_xgboost(state: &[u8]) -> Option<Result<Vec<u8>, CheckpointError>> {
    let unwritable = |error: HessboostError| CheckpointError::Unwritable(error.to_string());
    let export = |model: BoostedModel| {
        xgboost::in_order(model.encode(ModelFormat::XgboostJson).map_err(unwritable)?)
    };
    state.starts_with(MAGIC).then(|| read(state).and_then(export))
}

fn broken(error: HessboostError) -> UnitError {
    UnitError::BadNetwork { family: "trees", reason: error.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::synthetic;
    use crate::testing::trained;

    #[test]
    fn it_learns_classes_values_and_what_a_category_decides() {
        let (problem, whole) = synthetic::categories(1, 300, 1);
        let metrics = trained(&Trees, &[("shrinkage", 0.3.into())], &problem, &whole, 2);
        assert_eq!(metrics["accuracy"], 1.0, "{metrics:?}");
        let (problem, whole) = synthetic::regression(1, 300, 4);
        let metrics = trained(&Trees, &[], &problem, &whole, 5);
        assert!(metrics["r2"] > 0.95, "{metrics:?}");
        let (problem, whole) = synthetic::classification(1, 300, 4, 2);
        let metrics = trained(&Trees, &[], &problem, &whole, 2);
        assert!(metrics["auc"] > 0.99, "{metrics:?}");
    }

    #[test]
    fn rounds_in_two_units_are_those_of_one() {
        let (problem, whole) = synthetic::regression(1, 200, 4);
        let loss = |rounds: i64, units| {
            let given = [("rounds", rounds.into()), ("row_share", 0.5.into())];
            trained(&Trees, &given, &problem, &whole, units)["loss"]
        };
        assert_eq!(loss(10, 2), loss(20, 1));
    }
}
