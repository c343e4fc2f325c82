//! The train/validation/test split: assigns each row to a holdout set or a training partition. The
//! holdout is stratified by class, or grouped, or takes the latest rows. It is a pure function of
//! the first pass's row metadata and the seed, so it is the same on every machine.

use crate::error::DataError;
use crate::inference::pass::Subset;
use crate::inference::scan::RowMetadata;
use crate::partition::folds;
use crate::partition::shuffle::permutation;
use crate::spec::{DataSpec, Holdout};
use std::collections::HashMap;

/// The default partition count. There are more if they would exceed [`PARTITION_BYTES_MAX`].
const DEFAULT_PARTITIONS: usize = 8;
const PARTITION_BYTES_MAX: usize = 128 << 20;

/// Small data gets fewer partitions, since each costs a checkpoint: one per this many rows or
/// bytes.
const PARTITION_ROWS_MIN: usize = 2_000;
const PARTITION_BYTES_MIN: usize = 1 << 20;

/// Reserved values in [`Split::parts`] for holdout rows.
pub(crate) const VALIDATION: u32 = u32::MAX;
pub(crate) const TEST: u32 = u32::MAX - 1;
/// A row without a target, or with too few preceding steps in its series.
pub(crate) const NO_EXAMPLE: u32 = u32::MAX - 2;

/// The part of the data that each row belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Split {
    /// The partition, [`VALIDATION`], [`TEST`] or [`NO_EXAMPLE`].
    pub(crate) parts: Vec<u32>,
    /// The row count of each partition.
    pub(crate) sizes: Vec<usize>,
    pub(crate) validation: usize,
    pub(crate) test: usize,
}

impl Split {
    /// Splits the rows. For a classification, `classes` has the class of each row.
    pub(crate) fn new(
        spec: &DataSpec,
        row_metadata: &RowMetadata,
        classes: Option<&[u32]>,
    ) -> Result<Self, DataError> {
        let mut subsets = SubsetAssignment::predefined(spec, row_metadata);
        let mut order = holdout_order(spec, row_metadata);
        let series = series_indices(spec, row_metadata);
        let strata = match row_metadata.times.is_empty() {
            true => classes,
            false => series.as_deref(),
        };
        for (part, subset) in [(&spec.test, Subset::Test), (&spec.validation, Subset::Validation)] {
            // Skip a subset that a file or the split column already defines.
            if let Holdout::Share(fraction) = part
                && *fraction > 0.0
                && (subset == Subset::Test || spec.folds.is_none())
                && !row_metadata.subsets.contains(&Some(subset))
            {
                subsets.hold_out(subset, *fraction, &order, row_metadata, strata);
            }
        }
        // The first partition gets the earliest rows.
        order.reverse();
        let mut split = subsets.into_split(spec.partitions, row_metadata.row_bytes, &order);
        if let Some(count) = spec.folds {
            if split.validation > 0 {
                let problem =
                    "conflicts with the validation rows that the data names, expected only \
                               one of the two"
                        .to_owned();
                return Err(DataError::Key { key: "folds", problem });
            }
            let rows = order.iter().map(|row| *row as usize);
            let rows: Vec<usize> = rows.filter(|row| split.parts[*row] < NO_EXAMPLE).collect();
            let blocks = folds::assign(spec, count, row_metadata, classes, &rows)?;
            split.sizes = vec![0; blocks.iter().max().map_or(0, |last| *last as usize + 1)];
            for (row, block) in rows.into_iter().zip(blocks) {
                split.parts[row] = block;
                split.sizes[block as usize] += 1;
            }
            split.with_last_held_out().check(spec, row_metadata.rows)?;
            return Ok(split);
        }
        split.check(spec, row_metadata.rows)?;
        Ok(split)
    }

    /// A copy in which the last partition is the validation set.
    pub(crate) fn with_last_held_out(&self) -> Self {
        let mut split = self.clone();
        split.validation = split.sizes.pop().unwrap_or(0);
        let last = split.parts.iter_mut().filter(|part| **part as usize == split.sizes.len());
        for part in last {
            *part = VALIDATION;
        }
        split
    }

    fn check(&self, spec: &DataSpec, rows: usize) -> Result<(), DataError> {
        let training: usize = self.sizes.iter().sum();
        let before = spec.window.max(1) - 1 + spec.horizon;
        if spec.is_series() && (self.validation == 0 || training == 0) {
            let problem = format!(
                "each target needs {before} preceding rows in its series, and too few of the \
                 {rows} rows have that many; expected a shorter window"
            );
            return Err(DataError::Key { key: "window", problem });
        }
        let (key, found) = match (self.validation, training) {
            (0, _) => ("validation", "no validation rows"),
            (_, 0) => ("validation", "no training rows"),
            _ if self.test == 0 && spec.test != Holdout::Share(0.0) => ("test", "no test rows"),
            _ if self.sizes.contains(&0) => {
                let problem = format!(
                    "{}: expected from 1 to {training}, the number of training rows",
                    self.sizes.len()
                );
                return Err(DataError::Key { key: "partitions", problem });
            }
            _ => return Ok(()),
        };
        let problem = format!("splitting {rows} rows leaves {found}, expected at least one");
        Err(DataError::Key { key, problem })
    }
}

/// The order in which rows are held out: latest first if there is a time column, otherwise
/// shuffled.
fn holdout_order(spec: &DataSpec, row_metadata: &RowMetadata) -> Vec<u32> {
    let mut order = permutation(row_metadata.rows, spec.seed);
    if spec.time.is_some() {
        let times = &row_metadata.times;
        order.sort_unstable_by(|a, b| {
            times[*b as usize].total_cmp(&times[*a as usize]).then(b.cmp(a))
        });
    }
    order
}

/// The index of each row's series; `None` unless the data is a grouped time series.
fn series_indices(spec: &DataSpec, row_metadata: &RowMetadata) -> Option<Vec<u32>> {
    if !spec.is_series() || row_metadata.groups.is_empty() {
        return None;
    }
    let mut numbers: HashMap<u64, u32> = HashMap::new();
    let number = |group: &u64| {
        let next = numbers.len() as u32;
        *numbers.entry(*group).or_insert(next)
    };
    Some(row_metadata.groups.iter().map(number).collect())
}

/// The subset of each row, while the split is being made.
struct SubsetAssignment {
    /// `None` for a row that is not assigned yet.
    subsets: Vec<Option<Subset>>,
    /// Whether a row is the target of an example.
    is_example: Vec<bool>,
}

impl SubsetAssignment {
    /// The assignment that holdout files and the `split` column define.
    fn predefined(spec: &DataSpec, row_metadata: &RowMetadata) -> Self {
        // Rows marked for training stay unassigned, so a holdout set that the data does not define
        // can be drawn from them.
        let named = |subset: &Option<Subset>| subset.filter(|subset| *subset != Subset::Training);
        let mut subsets: Vec<Option<Subset>> = row_metadata.subsets.iter().map(named).collect();
        subsets.resize(row_metadata.rows, None);
        for (first, subset) in &row_metadata.holdout_starts {
            subsets[*first..].fill(Some(*subset));
        }
        let mut is_example = vec![true; row_metadata.rows];
        for row in row_metadata.rows_without_target.iter() {
            is_example[*row as usize] = false;
        }
        if spec.is_series() {
            let before = (spec.window.max(1) - 1 + spec.horizon) as usize;
            for row in row_metadata.series().iter().flat_map(|rows| rows.iter().take(before)) {
                is_example[*row as usize] = false;
            }
        }
        Self { subsets, is_example }
    }

    fn is_unassigned(&self, row: usize) -> bool {
        self.is_example[row] && self.subsets[row].is_none()
    }

    /// Holds out a fraction of the rows as `subset`. The holdout is stratified by class or series if
    /// there are `strata`, and takes whole groups if the data is grouped but not a time series.
    fn hold_out(
        &mut self,
        subset: Subset,
        fraction: f64,
        order: &[u32],
        row_metadata: &RowMetadata,
        strata: Option<&[u32]>,
    ) {
        let main_rows =
            row_metadata.holdout_starts.first().map_or(row_metadata.rows, |(first, _)| *first);
        let examples =
            self.is_example[..main_rows].iter().filter(|is_example| **is_example).count();
        let unassigned = (0..row_metadata.rows).filter(|row| self.is_unassigned(*row)).count();
        let holdout_rows =
            rounded_fraction(examples, fraction).clamp(1, unassigned.saturating_sub(1).max(1));
        if !row_metadata.groups.is_empty() && (strata.is_none() || row_metadata.times.is_empty()) {
            return self.hold_out_groups(subset, holdout_rows, order, &row_metadata.groups);
        }
        let mut quotas = match strata {
            Some(strata) => self.stratified_quotas(&strata[..main_rows], fraction),
            None if !row_metadata.times.is_empty() => {
                vec![self.nearest_change_of_time(holdout_rows, order, &row_metadata.times)]
            }
            None => vec![holdout_rows],
        };
        for row in order.iter().map(|row| *row as usize) {
            let stratum = strata.map_or(0, |strata| strata[row] as usize);
            if self.is_unassigned(row) && quotas.get(stratum).is_some_and(|quota| *quota > 0) {
                quotas[stratum] -= 1;
                self.subsets[row] = Some(subset);
            }
        }
    }

    /// The number of latest rows, nearest to `wanted`, after which the time changes.
    fn nearest_change_of_time(&self, wanted: usize, order: &[u32], times: &[f64]) -> usize {
        let rows = || order.iter().map(|row| *row as usize).filter(|row| self.is_unassigned(*row));
        let pairs = (1_usize..).zip(rows().zip(rows().skip(1)));
        let changes = pairs.filter(|(_, (row, next))| times[*row] != times[*next]);
        changes.map(|(count, _)| count).min_by_key(|count| count.abs_diff(wanted)).unwrap_or(wanted)
    }

    /// How many rows of each stratum to hold out: at least one, but never all.
    fn stratified_quotas(&self, strata: &[u32], fraction: f64) -> Vec<usize> {
        let mut counts: Vec<[usize; 2]> = Vec::new();
        for (row, stratum) in strata.iter().enumerate().filter(|(row, _)| self.is_example[*row]) {
            let stratum = *stratum as usize;
            counts.resize(counts.len().max(stratum + 1), [0, 0]);
            counts[stratum][0] += 1;
            counts[stratum][1] += usize::from(self.is_unassigned(row));
        }
        let quota = |[examples, unassigned]: [usize; 2]| match unassigned {
            0 | 1 => 0,
            unassigned => rounded_fraction(examples, fraction).clamp(1, unassigned - 1),
        };
        counts.into_iter().map(quota).collect()
    }

    /// Holds out whole groups in order of first appearance, each if it still fits. If none fits,
    /// takes the smallest.
    fn hold_out_groups(
        &mut self,
        subset: Subset,
        holdout_rows: usize,
        order: &[u32],
        groups: &[u64],
    ) {
        let mut sizes: HashMap<u64, usize> = HashMap::new();
        for (row, group) in groups.iter().enumerate() {
            *sizes.entry(*group).or_default() += usize::from(self.is_unassigned(row));
        }
        let mut taken = 0;
        let mut chosen = HashMap::new();
        for group in order.iter().map(|row| groups[*row as usize]) {
            let size = sizes[&group];
            chosen.entry(group).or_insert_with(|| {
                let fits = size > 0 && taken + size <= holdout_rows;
                taken += if fits { size } else { 0 };
                fits
            });
        }
        if taken == 0 {
            let candidates = sizes.iter().filter(|(_, size)| **size > 0);
            let smallest = candidates.min_by_key(|(group, size)| (**size, **group));
            chosen.extend(smallest.map(|(group, _)| (*group, true)));
        }
        for (row, group) in groups.iter().enumerate() {
            if self.is_unassigned(row) && chosen[group] {
                self.subsets[row] = Some(subset);
            }
        }
    }

    /// Divides the training rows into partitions of nearly equal size.
    fn into_split(self, partitions: Option<u32>, row_bytes: usize, order: &[u32]) -> Split {
        let is_training = |row: &usize| {
            self.is_example[*row] && matches!(self.subsets[*row], None | Some(Subset::Training))
        };
        let training = (0..self.subsets.len()).filter(is_training).count();
        let count_min = (training * row_bytes).div_ceil(PARTITION_BYTES_MAX);
        let count_for_small_data =
            (training / PARTITION_ROWS_MIN).max(training * row_bytes / PARTITION_BYTES_MIN);
        let default_count =
            DEFAULT_PARTITIONS.min(count_for_small_data).max(count_min).min(training).max(1);
        let count = partitions.map_or(default_count, |partitions| partitions.max(1) as usize);
        let part_of = |(part_of, is_example): (&Option<Subset>, &bool)| match part_of {
            _ if !is_example => NO_EXAMPLE,
            Some(Subset::Validation) => VALIDATION,
            Some(Subset::Test) => TEST,
            _ => 0,
        };
        let mut parts: Vec<u32> = self.subsets.iter().zip(&self.is_example).map(part_of).collect();
        let mut sizes = vec![0; count];
        let rows = order.iter().map(|row| *row as usize).filter(is_training);
        // Partition p has the rows from p * training / count on.
        for (at, row) in rows.enumerate() {
            let part = ((at + 1) * count).div_ceil(training) - 1;
            parts[row] = part as u32;
            sizes[part] += 1;
        }
        let count_rows = |reserved| parts.iter().filter(|part| **part == reserved).count();
        let validation = count_rows(VALIDATION);
        let test = count_rows(TEST);
        Split { parts, sizes, validation, test }
    }
}

fn rounded_fraction(rows: usize, fraction: f64) -> usize {
    (rows as f64 * fraction).round() as usize
}

#[cfg(test)]
#[path = "split_tests.rs"]
mod tests;
