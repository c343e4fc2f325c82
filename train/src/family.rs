//! The contract of a model family: what a trainer asks, and what it gets.
//! Knows nothing of networks; a family may be anything that learns from partitions.

use crate::{Cache, Device, DeviceKind, Hosting, Progress, UnitError};
use std::collections::BTreeMap;
use wallaby_core::ids::Digest;
use wallaby_core::parameter::{Parameter, complete};
use wallaby_core::program::ProgramOutput;
use wallaby_core::seed::Seed;
use wallaby_core::value::Config;
use wallaby_data::{PartitionRows, Problem};

/// Metrics by name. All values are finite.
pub type Metrics = BTreeMap<String, f64>;

/// A kind of model, with its parameters. One value serves all threads.
///
/// Equal units over equal partitions must give equal bytes on one kind of machine, whatever else
/// runs beside them. After each batch, of training and of validation, a family calls
/// `unit.progress.batch_done(batches)?`: without it a unit counts as hung after a while, and cannot
/// be stopped. [`crate::conformance::check`] tests both.
pub trait Family: Send + Sync {
    /// The name in `[model] family = "…"`.
    fn name(&self) -> &'static str;

    /// What it is and what it is for, in a few words: `wallaby models` shows them.
    fn about(&self) -> &'static str {
        ""
    }

    /// The parameters it understands, with defaults.
    fn parameters(&self) -> Vec<Parameter>;

    /// Whether it learns from all rows at once: a study of it then has one partition, unless it says
    /// otherwise.
    fn wants_all_rows(&self) -> bool {
        false
    }

    /// The parameter that names a program of the user's, if that is what learns. Such a family is alone in
    /// its study.
    fn program(&self) -> Option<&'static str> {
        None
    }

    /// Whether that program reads data of its own, and reports metrics of its own.
    fn reads_own_data(&self) -> bool {
        false
    }

    /// Whether it can learn from such data.
    ///
    /// # Errors
    /// [`UnitError::UnfitInputs`] says what it does not take, or would need.
    fn takes(&self, problem: &Problem) -> Result<(), UnitError> {
        let config = complete(&self.parameters(), &Config::new());
        match self.memory(&config, problem, DeviceKind::Cpu, 1) {
            Err(refusal @ UnitError::UnfitInputs { .. }) => Err(refusal),
            _ => Ok(()),
        }
    }

    /// Bytes of the processor's memory that a unit of this configuration takes at most, beside the
    /// `rows` rows of its partition; 0 if nobody knows. A node runs no more units at once than fit,
    /// and refuses one that never will.
    ///
    /// # Errors
    /// The configuration makes no model, see [`UnitError`].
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

    /// One sequential pass over the partition: the next state of the trial. Metrics are in the
    /// units of the partition; whoever asks brings them to those of the data file.
    ///
    /// # Errors
    /// See [`UnitError`]. A panic is for the caller to catch.
    fn train(&self, unit: &Unit<'_>, partition: &dyn PartitionRows) -> Result<Trained, UnitError>;

    /// [`Family::train`], with what the scheduler must know about a user's process.
    ///
    /// # Errors
    /// See [`UnitError`].
    #[doc(hidden)]
    fn train_with_output(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<(Trained, Option<ProgramOutput>), UnitError> {
        Ok((self.train(unit, partition)?, None))
    }

    /// The metrics of the state over the partition, in its units; the state does not change.
    ///
    /// # Errors
    /// See [`UnitError`].
    fn validate(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Metrics, UnitError>;

    /// The answers for the rows of `partition`, whose target is not looked at: class probabilities
    /// (rows × [`Problem::outputs`]) or one value a row, in the units of the partitions it learnt
    /// from.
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
}

/// What a unit is given, apart from the partition.
#[derive(Debug, Clone, Copy)]
pub struct Unit<'a> {
    /// The trial's configuration, completed with the family's defaults.
    pub config: &'a Config,
    /// The shape of the data.
    pub problem: &'a Problem,
    /// Which part of the training it is, in epochs: from 2.25 to 2.5 is the second of four partitions
    /// of the third epoch.
    pub part: [f64; 2],
    /// Where the initial weights come from.
    pub trial_seed: Seed,
    /// Where the shuffle and the dropout come from.
    pub unit_seed: Seed,
    /// The state before the unit; `None` for an untrained model.
    pub state: Option<&'a [u8]>,
    /// The digest of its partition, if that is a stored one.
    pub partition: Option<Digest>,
    /// Where derived values may be kept for later units.
    pub cache: Option<&'a dyn Cache>,
    /// Where to compute.
    pub device: &'a Device,
    /// Is told of every batch.
    pub progress: &'a Progress,
    /// What programs of the user are told besides.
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

/// What a training unit gives.
#[derive(Debug, Clone, PartialEq)]
pub struct Trained {
    /// The state after the unit.
    pub state: Vec<u8>,
    /// `loss`, the mean over the rows during the pass, and `rows`.
    pub metrics: Metrics,
}
