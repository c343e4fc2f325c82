//! Runs the units of model families in this process: the built-in ones, and users' own in Rust.

use super::memory::{Reservation, ReserveError};
use super::predictor::{PredictError, Predictor};
use super::study_data::{Input, StudyData};
use crate::{DeviceKind, Devices, Family, Folded, Hosting, Progress, Registry, UnitError};
use std::sync::Arc;
use wallaby_core::hop::{Shuffle, first_of_epoch};
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::seed::Seed;
use wallaby_core::unit::{Failure, Metrics, Unit, UnitOutput, UnitStep};
use wallaby_core::value::Config;
use wallaby_data::PartitionRows;
use wallaby_executor::{Executor, Store, TrainedModel, UnitContext, rejected};

/// The executor of a study of model families.
pub struct FamilyExecutor {
    /// The model families that trials can use.
    pub families: Registry,
    pub devices: Devices,
    /// The study's data.
    pub data: Arc<StudyData>,
    /// The study's seed.
    pub seed: u64,
    /// How many partitions an epoch visits; `None` for all.
    pub partitions_per_epoch: Option<u32>,
    /// `None` for a fixed cycle of partitions.
    pub shuffle: Option<Shuffle>,
    /// Says which slot and trial a unit belongs to.
    pub hosting: Hosting,
}

/// A model's configuration, checkpoint and context for one computation.
struct Model<'a> {
    config: &'a Config,
    state: Option<Digest>,
    checkpoints: &'a dyn Store,
    hosting: Hosting,
    part: [f64; 2],
    unit_seed: Seed,
}

/// A method of [`Family`].
type Action<T> = fn(&dyn Family, &crate::Unit<'_>, &dyn PartitionRows) -> Result<T, UnitError>;

impl FamilyExecutor {
    /// Loads the model and its input, and runs `action`. Also returns the memory reservation, which
    /// the result may still need.
    fn call<T>(
        &self,
        model: Model<'_>,
        input: Input<'_>,
        progress: &Progress,
        action: Action<T>,
    ) -> Result<(Result<T, UnitError>, Reservation), Failure> {
        let Model { config, state, checkpoints, hosting, part, unit_seed } = model;
        let StudyData { problem, memory, .. } = &*self.data;
        let (family, config) = self.families.of(config).map_err(|error| failure(error, None))?;
        let folded = problem.folds.as_ref().map(|folds| Folded { family, folds });
        let family = folded.as_ref().map_or(family, |folded| folded);

        // Reserve before loading anything.
        let needed = family.memory(&config, problem, self.devices.kind(), input.rows());
        let needed = needed.map_err(|error| failure(error, None))?;
        let reservation = memory.reserve(needed, progress).map_err(|error| match error {
            ReserveError::Never(error) => rejected(error),
            ReserveError::Stopped(error) => failure(error, None),
        })?;

        let device = self.devices.of_slot(hosting.slot);
        // A GPU holds what the host would hold without one.
        let on_device = || family.memory(&config, problem, DeviceKind::Cpu, input.rows());
        let uses_device = family.name() != "trees";
        let _share = uses_device
            .then(|| device.share(on_device, progress))
            .transpose()
            .map_err(|error| failure(error, None))?;

        let load = |state| checkpoints.get(state).map_err(|error| error.for_checkpoint(state));
        let bytes = state.map(load).transpose()?;
        let data = self.data.open_input(input, progress.shared())?;
        let unit = crate::Unit {
            config: &config,
            problem,
            part,
            trial_seed: Seed::of_trial(self.seed, TrialId(hosting.trial)),
            unit_seed,
            state: bytes.as_deref(),
            partition: data.partition(),
            cache: Some(&**memory),
            device,
            progress,
            hosting: &hosting,
        };
        let result = action(family, &unit, data.rows());
        Ok((result, reservation))
    }

    fn call_model<T>(
        &self,
        model: TrainedModel<'_>,
        input: Input<'_>,
        action: Action<T>,
    ) -> Result<Result<T, UnitError>, Failure> {
        let model = Model {
            config: model.config,
            state: Some(model.state),
            checkpoints: &*self.data.store,
            hosting: Hosting { trial: model.trial.0, ..self.hosting.clone() },
            part: [0.0, 1.0],
            unit_seed: model.unit_seed(self.seed),
        };
        self.call(model, input, &Progress::default(), action).map(|(result, _)| result)
    }

    fn predict_by(
        &self,
        model: TrainedModel<'_>,
        input: Input<'_>,
        action: Action<Vec<f32>>,
    ) -> Result<Vec<f32>, PredictError> {
        self.call_model(model, input, action)?.map_err(|error| match error {
            UnitError::NoPrediction { .. } => PredictError::Unsupported(error),
            error => failure(error, Some(model.state)).into(),
        })
    }

    /// The unit's interval of the training, in epochs, assuming that the trial visits the
    /// partitions in rotation. It is the same under any other order, so that the unit can be
    /// recomputed on its own.
    fn part(&self, unit: &Unit) -> [f64; 2] {
        let epochs = f64::from(unit.epoch.0.saturating_sub(1));
        let partitions = self.data.manifest.partitions.len().max(1) as u32;
        let visits = self.partitions_per_epoch.unwrap_or(partitions).min(partitions);
        let first = first_of_epoch(unit.trial, unit.epoch, visits, partitions);
        let visited = match (unit.step, &self.shuffle) {
            (UnitStep::Train(id), Some(shuffle)) => {
                shuffle.order(unit.trial, unit.epoch).take_while(|it| *it != id).count() as u32
            }
            (UnitStep::Train(id), None) => (id.0 + partitions - first.0) % partitions,
            (UnitStep::Validate, _) => visits - 1,
        };
        [visited, visited + 1].map(|visited| epochs + f64::from(visited) / f64::from(visits))
    }
}

impl Executor for FamilyExecutor {
    fn run(&self, context: &UnitContext<'_>) -> Result<UnitOutput, Failure> {
        let attempt = &context.start.attempt;
        let model = Model {
            config: &context.start.config,
            state: attempt.input,
            checkpoints: &**context.checkpoints,
            hosting: self.hosting.enter_slot(context),
            part: self.part(&attempt.unit),
            unit_seed: context.unit_seed(self.seed),
        };
        let input = self.data.input_of(attempt.unit.step)?;
        let progress = Progress::sharing(context.progress);
        let mut output = match attempt.unit.step {
            UnitStep::Train(_) => {
                let train: Action<_> = |family, unit, rows| family.train(unit, rows);
                let (result, _reservation) = self.call(model, input, &progress, train)?;
                let trained = result.map_err(|error| failure(error, attempt.input))?;
                let (state, bytes) = context.store_checkpoint(&trained.state)?;
                UnitOutput { state, bytes, metrics: trained.metrics, millis: 0, program: None }
            }
            UnitStep::Validate => {
                let (state, bytes) = context.validated_checkpoint()?;
                let validate: Action<_> = |family, unit, rows| family.validate(unit, rows);
                let (result, _) = self.call(model, input, &progress, validate)?;
                let metrics = result.map_err(|error| failure(error, attempt.input))?;
                UnitOutput { state, bytes, metrics, millis: 0, program: None }
            }
        };
        self.data.problem.restore_metrics(&mut output.metrics);
        Ok(output)
    }
}

impl Predictor for FamilyExecutor {
    fn predict(&self, model: TrainedModel<'_>, input: Input<'_>) -> Result<Vec<f32>, PredictError> {
        self.predict_by(model, input, |family, unit, rows| family.predict(unit, rows))
    }

    fn predict_validation(&self, model: TrainedModel<'_>) -> Result<Vec<f32>, PredictError> {
        let input = Input::Stored(self.data.manifest.validation);
        self.predict_by(model, input, |family, unit, rows| family.predict_validation(unit, rows))
    }

    fn predict_by_fold(
        &self,
        model: TrainedModel<'_>,
        input: Input<'_>,
    ) -> Result<Vec<f32>, PredictError> {
        self.predict_by(model, input, |family, unit, rows| family.predict_by_fold(unit, rows))
    }

    fn evaluate(&self, model: TrainedModel<'_>, input: Input<'_>) -> Result<Metrics, Failure> {
        let result =
            self.call_model(model, input, |family, unit, rows| family.validate(unit, rows))?;
        let mut metrics = result.map_err(|error| failure(error, Some(model.state)))?;
        self.data.problem.restore_metrics(&mut metrics);
        Ok(metrics)
    }
}

/// Maps a model's error to the unit's failure.
fn failure(error: UnitError, input: Option<Digest>) -> Failure {
    let detail = error.to_string();
    match (error, input) {
        (UnitError::Diverged { .. }, _) => Failure::Diverged(detail),
        (UnitError::Stopped, _) => Failure::Stopped,
        (UnitError::BadState(_), Some(state)) => Failure::StateUnusable { state, detail },
        (UnitError::RowsLost(_), _) => Failure::DataUnusable(detail),
        (UnitError::Device { .. }, _) => Failure::Panicked(detail),
        _ => rejected(detail),
    }
}
