//! Cross-validation of any built-in family: a trial's checkpoint holds one model for each fold.

use crate::checkpoint::CheckpointError;
use crate::family::{Family, Metrics, Trained, Unit};
use crate::scoring::scaled_metrics;
use crate::{DeviceKind, UnitError};
use std::ops::Range;
use wallaby_core::ids::Digest;
use wallaby_core::parameter::Parameter;
use wallaby_core::value::Config;
use wallaby_data::{Folds, PartitionRows, Problem, RowSubset};

/// The start of a checkpoint, with its version. It is followed by a byte that says whether only the
/// last model predicts, and then by each model, prefixed with its length as a little-endian `u64`.
const MAGIC: &[u8] = b"wallaby folds 1\n";

/// A family that is trained and validated once for each fold of the study's only partition.
#[derive(Clone, Copy)]
pub(crate) struct Folded<'a> {
    /// The family that each fold trains.
    pub(crate) family: &'a dyn Family,
    /// The rows of each fold.
    pub(crate) folds: &'a Folds,
}

/// The per-fold models in a checkpoint.
pub(crate) struct FoldModels<'a> {
    all: Vec<&'a [u8]>,
    /// Folds by time: the earlier models have not seen the recent rows.
    only_last_predicts: bool,
}

impl<'a> FoldModels<'a> {
    /// `None` for a checkpoint of a single model.
    pub(crate) fn parse(state: &'a [u8]) -> Option<Result<Self, CheckpointError>> {
        let read = |body: &'a [u8]| {
            let (only_last, mut rest) = body.split_first()?;
            let mut all = Vec::new();
            while !rest.is_empty() {
                let (length, after) = rest.split_first_chunk()?;
                let (model, after) = after.split_at_checked(u64::from_le_bytes(*length) as usize)?;
                all.push(model);
                rest = after;
            }
            (!all.is_empty()).then_some(Self { all, only_last_predicts: *only_last == 1 })
        };
        let cut_off = || CheckpointError::Unreadable("its folds are cut off".to_owned());
        Some(read(state.strip_prefix(MAGIC)?).ok_or_else(cut_off))
    }

    /// The indices of the models whose predictions are averaged.
    fn predicting(&self) -> Range<usize> {
        (if self.only_last_predicts { self.all.len() - 1 } else { 0 })..self.all.len()
    }

    pub(crate) fn exported(&self) -> &[&'a [u8]] {
        &self.all[self.predicting()]
    }
}

impl Folded<'_> {
    fn models<'a>(&self, unit: &Unit<'a>) -> Result<Option<FoldModels<'a>>, CheckpointError> {
        let Some(state) = unit.state else { return Ok(None) };
        let models = FoldModels::parse(state).transpose()?;
        let expected = self.folds.validation().count();
        match models.as_ref().map_or(1, |models| models.all.len()) {
            found if found == expected => Ok(models),
            found => {
                let found = found.to_string();
                let expected = expected.to_string();
                Err(CheckpointError::Mismatch { kind: "folds", found, expected })
            }
        }
    }

    /// Calls `work` with each fold's unit, and its training or validation rows.
    fn map_folds<T>(
        &self,
        unit: &Unit<'_>,
        all: &dyn PartitionRows,
        trains: bool,
        work: impl Fn(&Unit<'_>, &dyn PartitionRows) -> Result<T, UnitError>,
    ) -> Result<Vec<(usize, T)>, UnitError> {
        let models = self.models(unit)?;
        let expected = self.folds.blocks.iter().sum::<usize>();
        if all.rows() != expected {
            let reason = format!("has {} rows, expected the {expected} of its folds", all.rows());
            return Err(UnitError::BadPartition { reason });
        }
        let fold = |(fold, held_out): (usize, Range<usize>)| {
            let rows = if trains { self.folds.training(&held_out) } else { held_out.collect() };
            let key = |digest: Digest| {
                Digest::of(&[&digest.0[..], &fold.to_le_bytes(), &[trains.into()]].concat())
            };
            let unit = Unit {
                partition: unit.partition.map(key),
                ..fold_unit(unit, fold, models.as_ref())
            };
            Ok((rows.len(), work(&unit, &RowSubset::new(all, rows))?))
        };
        self.folds.validation().enumerate().map(fold).collect()
    }
}

fn fold_unit<'a>(unit: &Unit<'a>, fold: usize, models: Option<&FoldModels<'a>>) -> Unit<'a> {
    let name = format!("fold {fold}");
    Unit {
        trial_seed: unit.trial_seed.child(&name),
        unit_seed: unit.unit_seed.child(&name),
        state: models.map(|models| models.all[fold]),
        ..*unit
    }
}

/// The mean of each metric over the folds that have it, weighted by their rows.
fn mean<'a>(folds: impl Iterator<Item = (usize, &'a Metrics)>) -> Metrics {
    let mut sums = std::collections::BTreeMap::<&String, (f64, f64)>::new();
    for (rows, metrics) in folds {
        for (name, value) in metrics {
            let (sum, weight) = sums.entry(name).or_default();
            (*sum, *weight) = (*sum + value * rows as f64, *weight + rows as f64);
        }
    }
    sums.into_iter().map(|(name, (sum, weight))| (name.clone(), sum / weight)).collect()
}

impl Family for Folded<'_> {
    fn name(&self) -> &'static str {
        self.family.name()
    }

    fn parameters(&self) -> Vec<Parameter> {
        self.family.parameters()
    }

    /// One model trains at a time, while the old and new checkpoints of all are held.
    fn memory(
        &self,
        config: &Config,
        problem: &Problem,
        device: DeviceKind,
        rows: u64,
    ) -> Result<u64, UnitError> {
        let others = self.family.memory(config, problem, device, 0)?;
        let others = others.saturating_mul(self.folds.blocks.len() as u64 - 1);
        Ok(self.family.memory(config, problem, device, rows)?.saturating_add(others))
    }

    fn train(&self, unit: &Unit<'_>, all: &dyn PartitionRows) -> Result<Trained, UnitError> {
        let folds = self.map_folds(unit, all, true, |unit, rows| self.family.train(unit, rows))?;
        let metrics = mean(folds.iter().map(|(rows, trained)| (*rows, &trained.metrics)));
        let mut state = [MAGIC, &[self.folds.by_time.into()]].concat();
        for (_, trained) in folds {
            state.extend((trained.state.len() as u64).to_le_bytes());
            state.extend(trained.state);
        }
        Ok(Trained { state, metrics })
    }

    /// Scores the out-of-fold predictions together, since a single fold may lack a class, and with
    /// it AUC or recall.
    fn validate(&self, unit: &Unit<'_>, all: &dyn PartitionRows) -> Result<Metrics, UnitError> {
        match self.predict_validation(unit, all) {
            Ok(predictions) if predictions.iter().all(|prediction| prediction.is_finite()) => {
                let rows: Vec<usize> = self.folds.validation().flatten().collect();
                Ok(scaled_metrics(&predictions, unit.problem, &all.target().select(&rows)))
            }
            // Fall back on the family's own metrics, which also detect divergence.
            Ok(_) | Err(UnitError::NoPrediction { .. }) => {
                let folds = self
                    .map_folds(unit, all, false, |unit, rows| self.family.validate(unit, rows))?;
                Ok(mean(folds.iter().map(|(rows, metrics)| (*rows, metrics))))
            }
            Err(error) => Err(error),
        }
    }

    fn predict_validation(
        &self,
        unit: &Unit<'_>,
        all: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        let folds =
            self.map_folds(unit, all, false, |unit, rows| self.family.predict(unit, rows))?;
        Ok(folds.into_iter().flat_map(|(_, predictions)| predictions).collect())
    }

    fn predict_by_fold(
        &self,
        unit: &Unit<'_>,
        all: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        let models = self.models(unit)?;
        let folds = self.folds.validation().count();
        let size = all.rows() / folds;
        let mut predictions = Vec::new();
        for fold in 0..folds {
            let rows = RowSubset::new(all, (fold * size..(fold + 1) * size).collect());
            predictions
                .extend(self.family.predict(&fold_unit(unit, fold, models.as_ref()), &rows)?);
        }
        Ok(predictions)
    }

    fn predict(&self, unit: &Unit<'_>, rows: &dyn PartitionRows) -> Result<Vec<f32>, UnitError> {
        let models = self.models(unit)?;
        let folds = models.as_ref().map_or(0..1, FoldModels::predicting);
        averaged(
            folds.map(|fold| self.family.predict(&fold_unit(unit, fold, models.as_ref()), rows)),
        )
    }
}

/// The mean of several models' predictions.
///
/// # Errors
/// The first error in `all`.
pub fn averaged<E>(all: impl Iterator<Item = Result<Vec<f32>, E>>) -> Result<Vec<f32>, E> {
    let mut sums = Vec::new();
    let mut count = 0.0;
    for predictions in all {
        let predictions = predictions?;
        sums.resize(predictions.len(), 0.0);
        for (sum, prediction) in sums.iter_mut().zip(predictions) {
            *sum += f64::from(prediction);
        }
        count += 1.0;
    }
    Ok(sums.into_iter().map(|sum| (sum / count) as f32).collect())
}
