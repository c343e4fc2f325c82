//! The contract between a trainer and a model family. Knows nothing of networks; a family may be
//! anything that learns from partitions.

use crate::{Cache, Device, DeviceKind, Hosting, Progress, UnitError};
use std::collections::BTreeMap;
use wallaby_core::ids::Digest;
use wallaby_core::parameter::{Parameter, complete};
use wallaby_core::seed::Seed;
use wallaby_core::value::Config;
use wallaby_data::{PartitionRows, Problem};

/// Metrics by name. All values are finite.
pub type Metrics = BTreeMap<String, f64>;

/// A kind of model, with its hyperparameters. One value serves all threads.
///
/// Equal units over equal partitions must give equal bytes within a numerics class, whatever else
/// runs concurrently. After each training or validation batch, a family calls
/// `unit.progress.batch_done(batches)?`. Without it a unit counts as hung after a while, and cannot
/// be stopped. [`crate::conformance::check`] tests both.
pub trait Family: Send + Sync {
    /// The name in `[model] family = "…"`.
    fn name(&self) -> &'static str;

    /// A one-line description, shown by `wallaby models`.
    fn about(&self) -> &'static str {
        ""
    }

    /// Its hyperparameters, with their defaults.
    fn parameters(&self) -> Vec<Parameter>;

    /// Whether it trains on all rows at once. If so, a study of it has one partition by default.
    fn wants_all_rows(&self) -> bool {
        false
    }

    /// The parameter that names the user's program, if a program does the training. Only built-in
    /// families have one.
    #[doc(hidden)]
    fn program(&self) -> Option<&'static str> {
        None
    }

    /// Whether that program loads its own data and reports its own metrics.
    #[doc(hidden)]
    fn reads_own_data(&self) -> bool {
        false
    }

    /// Checks that the family supports this problem.
    ///
    /// # Errors
    /// [`UnitError::UnfitInputs`], with what is unsupported or missing.
    fn takes(&self, problem: &Problem) -> Result<(), UnitError> {
        let config = complete(&self.parameters(), &Config::new());
        match self.memory(&config, problem, DeviceKind::Cpu, 1) {
            Err(error @ UnitError::UnfitInputs { .. }) => Err(error),
            _ => Ok(()),
        }
    }

    /// The peak host memory in bytes of a unit with this configuration, besides the `rows` rows of
    /// its partition; 0 if unknown. A node runs only as many units at once as fit, and rejects one
    /// that never will.
    ///
    /// # Errors
    /// The configuration does not define a valid model; see [`UnitError`].
    fn memory(
        &self,
        config: &Config,
        problem: &Problem,
        device: DeviceKind,
        rows: u64,
    ) -> Result<u64, UnitError> {
        let _ = (config, problem, device, rows);
        Ok(0)
    }

    /// Trains for one sequential pass over the partition, and returns the trial's next checkpoint.
    /// Metrics are in the partition's scaled units; the caller converts them to those of the data
    /// file.
    ///
    /// # Errors
    /// See [`UnitError`]. A panic is for the caller to catch.
    fn train(&self, unit: &Unit<'_>, partition: &dyn PartitionRows) -> Result<Trained, UnitError>;

    /// The metrics of the checkpoint over the partition, in its scaled units.
    ///
    /// # Errors
    /// See [`UnitError`].
    fn validate(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Metrics, UnitError>;

    /// The predictions for the rows of `partition`, whose target is ignored: class probabilities
    /// (rows × [`Problem::outputs`]) or one value per row, in the scaled units of the training
    /// partitions.
    ///
    /// # Errors
    /// [`UnitError::NoPrediction`] unless the family implements it; see [`UnitError`].
    fn predict(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        let _ = (unit, partition);
        Err(UnitError::NoPrediction { family: self.name() })
    }

    /// The predictions that [`Family::validate`] scores. With folds by time they lack the first rows.
    ///
    /// # Errors
    /// As [`Family::predict`].
    #[doc(hidden)]
    fn predict_validation(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        self.predict(unit, partition)
    }

    /// With folds, cuts the rows into equal parts, and predicts each by the model of its fold.
    ///
    /// # Errors
    /// As [`Family::predict`].
    #[doc(hidden)]
    fn predict_by_fold(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        self.predict(unit, partition)
    }
}

/// The inputs of a unit, apart from the partition.
#[derive(Debug, Clone, Copy)]
pub struct Unit<'a> {
    /// The trial's configuration, completed with the family's defaults.
    pub config: &'a Config,
    /// The shape of the data.
    pub problem: &'a Problem,
    /// The interval of training that the unit covers, in epochs: 2.25 to 2.5 is the second of four
    /// partitions in the third epoch.
    pub part: [f64; 2],
    /// Seeds the initial weights.
    pub trial_seed: Seed,
    /// Seeds the shuffle and dropout.
    pub unit_seed: Seed,
    /// The checkpoint before the unit; `None` for an untrained model.
    pub state: Option<&'a [u8]>,
    /// The digest of its partition, if that is a stored one.
    pub partition: Option<Digest>,
    /// A cache for derived values that later units may reuse.
    pub cache: Option<&'a dyn Cache>,
    pub device: &'a Device,
    /// Must be notified after every batch.
    pub progress: &'a Progress,
    /// Additional context for users' programs.
    pub hosting: &'a Hosting,
}

impl<'a> Unit<'a> {
    /// The first unit of a trial, which trains for a whole epoch; everything random follows from `seed`.
    pub fn first(
        config: &'a Config,
        problem: &'a Problem,
        seed: Seed,
        device: &'a Device,
        progress: &'a Progress,
    ) -> Self {
        Self {
            config,
            problem,
            part: [0.0, 1.0],
            trial_seed: seed,
            unit_seed: seed,
            state: None,
            partition: None,
            cache: None,
            device,
            progress,
            hosting: Hosting::NONE,
        }
    }
}

/// The result of a training unit.
#[derive(Debug, Clone, PartialEq)]
pub struct Trained {
    /// The checkpoint after the unit.
    pub state: Vec<u8>,
    /// `loss`, the mean over the rows during the pass, and `rows`.
    pub metrics: Metrics,
}
