//! A partition as `hessboost` reads it, and an ensemble's margins on it. Both are cached, so that a unit
//! neither bins the features nor evaluates the trees of earlier units again.

use super::ensemble::{Prefix, Segment};
use super::{categorical, hessboost_error};
use crate::checkpoint::CheckpointError;
use crate::family::Unit;
use crate::units::inference::example_values;
use crate::units::partition_check::check_categories;
use crate::{Cache, UnitError};
use hessboost::data::{DMatrix, FeatureType};
use hessboost::model::BoostedModel;
use std::any::Any;
use std::sync::Arc;
use wallaby_core::ids::Digest;
use wallaby_data::{Inputs, PartitionRows};

/// Bytes per feature value: the number, and its bin.
pub(super) const FEATURE_BYTES: u64 = 8;

/// The rows of a unit.
pub(super) struct BinnedRows<'a> {
    unit: &'a Unit<'a>,
    features: Arc<Features>,
}

/// A feature matrix, and the row-major buffer that it reads.
pub(super) struct Features {
    pub(super) matrix: DMatrix,
    values: Arc<Vec<f32>>,
}

/// The summed outputs of some segments, `[rows, outputs]`.
pub(super) struct Margins {
    prefix: Prefix,
    pub(super) values: Vec<f32>,
}

impl<'a> BinnedRows<'a> {
    pub(super) fn load(
        unit: &'a Unit<'a>,
        partition: &dyn PartitionRows,
    ) -> Result<Self, UnitError> {
        Self::cached(unit, partition, &[])
    }

    /// The rows with a constant in place of the categories at the positions `unused`.
    pub(super) fn without(
        unit: &'a Unit<'a>,
        partition: &dyn PartitionRows,
        unused: &[usize],
        all: &Self,
    ) -> Result<Self, UnitError> {
        match unused {
            [] => Ok(Self { unit, features: Arc::clone(&all.features) }),
            _ => Self::cached(unit, partition, unused),
        }
    }

    fn cached(
        unit: &'a Unit<'a>,
        partition: &dyn PartitionRows,
        unused: &[usize],
    ) -> Result<Self, UnitError> {
        let entry = CacheEntry::new(unit, format!("features without {unused:?}").as_bytes());
        if let Some(features) = entry.and_then(CacheEntry::get) {
            return Ok(Self { unit, features });
        }
        let features = Arc::new(features(partition, &unit.problem.inputs, unused)?);
        if let Some(CacheEntry { cache, key }) = entry {
            let values = features.values.len() as u64;
            cache.put(key, Arc::clone(&features) as _, FEATURE_BYTES * values);
        }
        Ok(Self { unit, features })
    }

    /// The features, with `margins` as the base margin instead of an intercept. Copies share their
    /// bins.
    pub(super) fn with_base_margin(&self, margins: Option<&[f32]>) -> Result<DMatrix, UnitError> {
        let features = self.features.matrix.clone();
        match margins {
            Some(margins) => features.with_base_margin(margins).map_err(hessboost_error),
            None => Ok(features),
        }
    }

    /// The margins of `segments`; `None` without any.
    pub(super) fn margins(
        &self,
        segments: &[Segment<'_>],
    ) -> Result<Option<Arc<Margins>>, UnitError> {
        let cached = self.entry().and_then(CacheEntry::get::<Margins>);
        let covered = |margins: &Margins| {
            segments.iter().position(|segment| segment.prefix == margins.prefix)
        };
        let done = cached.as_deref().and_then(covered).map_or(0, |last| last + 1);
        let mut margins = cached.filter(|_| done > 0);
        for (at, segment) in segments[done..].iter().enumerate() {
            if at > 0 {
                self.unit.progress.heartbeat()?;
            }
            let before = margins.as_ref().map(|previous| previous.values.as_slice());
            margins = Some(self.add(before, &segment.decode()?, 0, segment.prefix)?);
        }
        Ok(margins)
    }

    /// The margins after a segment, from those before its round number `round`.
    pub(super) fn add(
        &self,
        before: Option<&[f32]>,
        model: &BoostedModel,
        round: usize,
        prefix: Prefix,
    ) -> Result<Arc<Margins>, UnitError> {
        let problem = self.unit.problem;
        let outputs = if problem.outputs() < 3 { 1 } else { problem.outputs() };
        for (kind, found, expected) in [
            ("columns", model.n_features(), example_values(&problem.inputs)),
            ("outputs", model.n_outputs(), outputs),
        ] {
            if found != expected {
                let found = found.to_string();
                let expected = expected.to_string();
                return Err(CheckpointError::Mismatch { kind, found, expected }.into());
            }
        }
        let values = match categorical::margins(model, round, &self.features.values, before) {
            Some(values) => values,
            None => model
                .predict_margin(&self.with_base_margin(before)?, round..)
                .map_err(hessboost_error)?
                .into_vec(),
        };
        let margins = Arc::new(Margins { prefix, values });
        if let Some(CacheEntry { cache, key }) = self.entry() {
            cache.put(key, Arc::clone(&margins) as _, size_of_val(&*margins.values) as u64);
        }
        Ok(margins)
    }

    /// Where the trial's latest margins on these rows are cached.
    fn entry(&self) -> Option<CacheEntry<'a>> {
        CacheEntry::new(self.unit, &self.unit.trial_seed.0)
    }
}

/// A cache key for a value derived from a unit's partition.
#[derive(Clone, Copy)]
struct CacheEntry<'a> {
    cache: &'a dyn Cache,
    key: Digest,
}

impl<'a> CacheEntry<'a> {
    fn new(unit: &Unit<'a>, name: &[u8]) -> Option<Self> {
        let key = Digest::of(&[b"trees", &unit.partition?.0[..], name].concat());
        Some(Self { cache: unit.cache?, key })
    }

    fn get<T: Any + Send + Sync>(self) -> Option<Arc<T>> {
        self.cache.get(self.key)?.downcast().ok()
    }
}

/// The feature matrix: each row has an example's numbers, then categories, then pixels.
pub(super) fn features(
    partition: &dyn PartitionRows,
    inputs: &Inputs,
    unused: &[usize],
) -> Result<Features, UnitError> {
    let width = partition.width();
    let steps = partition.steps();
    let rows = partition.rows();
    let [numbers, categories, pixels] =
        [width.numbers, width.categories, width.pixels].map(|each| each * steps);
    let all: Vec<usize> = (0..rows).collect();
    let columns = numbers + categories + pixels;
    let mut features = vec![0.0; rows * columns];
    if numbers > 0 {
        let mut gathered = Vec::with_capacity(rows * numbers);
        partition.numbers(&all, &mut |some| gathered.extend_from_slice(some))?;
        copy_columns(&gathered, numbers, &mut features, columns, 0, |number| number);
    }
    if categories > 0 {
        let mut gathered = Vec::with_capacity(rows * categories);
        partition.categories(&all, &mut |some| gathered.extend_from_slice(some))?;
        check_categories(inputs, &gathered)?;
        for at in unused {
            gathered.iter_mut().skip(*at).step_by(categories).for_each(|class| *class = 0);
        }
        copy_columns(&gathered, categories, &mut features, columns, numbers, |class| class as f32);
    }
    if pixels > 0 {
        let mut gathered = Vec::with_capacity(rows * pixels);
        partition.pixels(&all, &mut |some| gathered.extend_from_slice(some))?;
        copy_columns(&gathered, pixels, &mut features, columns, numbers + categories, f32::from);
    }
    let kind = |at| match (numbers..numbers + categories).contains(&at) {
        true => FeatureType::Categorical,
        false => FeatureType::Numerical,
    };
    let kinds: Vec<FeatureType> = (0..columns).map(kind).collect();
    let values = Arc::new(features);
    let matrix = DMatrix::from_dense_shared(Arc::clone(&values) as _, rows, columns, f32::NAN)
        .and_then(|matrix| matrix.with_feature_types(&kinds));
    Ok(Features { matrix: matrix.map_err(hessboost_error)?, values })
}

/// Copies `width` values of each row into the columns from `start` on.
fn copy_columns<T: Copy>(
    values: &[T],
    width: usize,
    features: &mut [f32],
    columns: usize,
    start: usize,
    number: impl Fn(T) -> f32,
) {
    for (row, values) in features.chunks_exact_mut(columns).zip(values.chunks_exact(width)) {
        for (feature, value) in row[start..].iter_mut().zip(values) {
            *feature = number(*value);
        }
    }
}
