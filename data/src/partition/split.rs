//! The train/validation/test split: assigns each row to a holdout set or a training partition. The
//! holdout is stratified by class, or grouped, or takes the latest rows. It is a pure function of
//! the first pass's row metadata and the seed, so it is the same on every machine.

use crate::error::DataError;
use crate::inference::look::Notes;
use crate::inference::pass::Side;
use crate::partition::folds;
use crate::partition::shuffle::permutation;
use crate::spec::{DataSpec, HeldBack};
use std::collections::HashMap;

/// The default partition count. There are more if they would exceed [`BYTES_EACH`].
const PARTITIONS: usize = 8;
const BYTES_EACH: usize = 128 << 20;

/// Small data gets fewer partitions, since each costs a checkpoint: one per this many rows or
/// bytes.
const ROWS_MIN: usize = 2_000;
const BYTES_MIN: usize = 1 << 20;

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
        notes: &Notes,
        classes: Option<&[u32]>,
    ) -> Result<Self, DataError> {
        let mut sides = Sides::given(spec, notes);
        let mut order = order(spec, notes);
        let series = series(spec, notes);
        let strata = match notes.times.is_empty() {
            true => classes,
            false => series.as_deref(),
        };
        for (part, side) in [(&spec.test, Side::Test), (&spec.validation, Side::Validation)] {
            // Skip a subset that a file or the split column already defines.
            if let HeldBack::Share(share) = part
                && *share > 0.0
                && (side == Side::Test || spec.folds.is_none())
                && !notes.sides.contains(&Some(side))
            {
                sides.hold_back(side, *share, &order, notes, strata);
            }
        }
        // The first partition gets the earliest rows.
        order.reverse();
        let mut split = sides.cut(spec.partitions, notes.row_bytes, &order);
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
            let blocks = folds::assign(spec, count, notes, classes, &rows)?;
            split.sizes = vec![0; blocks.iter().max().map_or(0, |last| *last as usize + 1)];
            for (row, block) in rows.into_iter().zip(blocks) {
                split.parts[row] = block;
                split.sizes[block as usize] += 1;
            }
            split.with_last_held_out().check(spec, notes.rows)?;
            return Ok(split);
        }
        split.check(spec, notes.rows)?;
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
            _ if self.test == 0 && spec.test != HeldBack::Share(0.0) => ("test", "no test rows"),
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
fn order(spec: &DataSpec, notes: &Notes) -> Vec<u32> {
    let mut order = permutation(notes.rows, spec.seed);
    if spec.time.is_some() {
        let times = &notes.times;
        order.sort_unstable_by(|a, b| {
            times[*b as usize].total_cmp(&times[*a as usize]).then(b.cmp(a))
        });
    }
    order
}

/// The index of each row's series; `None` unless the data is a grouped time series.
fn series(spec: &DataSpec, notes: &Notes) -> Option<Vec<u32>> {
    if !spec.is_series() || notes.groups.is_empty() {
        return None;
    }
    let mut numbers: HashMap<u64, u32> = HashMap::new();
    let number = |group: &u64| {
        let next = numbers.len() as u32;
        *numbers.entry(*group).or_insert(next)
    };
    Some(notes.groups.iter().map(number).collect())
}

/// The subset of each row, while the split is being made.
struct Sides {
    /// `None` for a row that is not assigned yet.
    sides: Vec<Option<Side>>,
    /// Whether a row is the target of an example.
    is_example: Vec<bool>,
}

impl Sides {
    /// The assignment that holdout files and the `split` column define.
    fn given(spec: &DataSpec, notes: &Notes) -> Self {
        // Rows marked for training stay unassigned, so a holdout set that the data does not define
        // can be drawn from them.
        let named = |side: &Option<Side>| side.filter(|side| *side != Side::Training);
        let mut sides: Vec<Option<Side>> = notes.sides.iter().map(named).collect();
        sides.resize(notes.rows, None);
        for (first, side) in &notes.files {
            sides[*first..].fill(Some(*side));
        }
        let mut is_example = vec![true; notes.rows];
        for row in notes.lacking.iter() {
            is_example[*row as usize] = false;
        }
        if spec.is_series() {
            let before = (spec.window.max(1) - 1 + spec.horizon) as usize;
            for row in notes.series().iter().flat_map(|rows| rows.iter().take(before)) {
                is_example[*row as usize] = false;
            }
        }
        Self { sides, is_example }
    }

    fn is_open(&self, row: usize) -> bool {
        self.is_example[row] && self.sides[row].is_none()
    }

    /// Holds out a fraction of the rows as `side`. The holdout is stratified by class or series if
    /// there are `strata`, and takes whole groups if the data is grouped but not a time series.
    fn hold_back(
        &mut self,
        side: Side,
        share: f64,
        order: &[u32],
        notes: &Notes,
        strata: Option<&[u32]>,
    ) {
        let own = notes.files.first().map_or(notes.rows, |(first, _)| *first);
        let all = self.is_example[..own].iter().filter(|is_example| **is_example).count();
        let open = (0..notes.rows).filter(|row| self.is_open(*row)).count();
        let wanted = rounded(all, share).clamp(1, open.saturating_sub(1).max(1));
        if !notes.groups.is_empty() && (strata.is_none() || notes.times.is_empty()) {
            return self.hold_back_groups(side, wanted, order, &notes.groups);
        }
        let mut quotas = match strata {
            Some(strata) => self.quotas(&strata[..own], share),
            None => vec![wanted],
        };
        for row in order.iter().map(|row| *row as usize) {
            let stratum = strata.map_or(0, |strata| strata[row] as usize);
            if self.is_open(row) && quotas.get(stratum).is_some_and(|quota| *quota > 0) {
                quotas[stratum] -= 1;
                self.sides[row] = Some(side);
            }
        }
    }

    /// How many rows of each stratum to hold out: at least one, but never all.
    fn quotas(&self, strata: &[u32], share: f64) -> Vec<usize> {
        let mut counts: Vec<[usize; 2]> = Vec::new();
        for (row, stratum) in strata.iter().enumerate().filter(|(row, _)| self.is_example[*row]) {
            let stratum = *stratum as usize;
            counts.resize(counts.len().max(stratum + 1), [0, 0]);
            counts[stratum][0] += 1;
            counts[stratum][1] += usize::from(self.is_open(row));
        }
        let quota = |[all, open]: [usize; 2]| match open {
            0 | 1 => 0,
            open => rounded(all, share).clamp(1, open - 1),
        };
        counts.into_iter().map(quota).collect()
    }

    /// Holds out whole groups in order of first appearance, each if it still fits. If none fits,
    /// takes the smallest.
    fn hold_back_groups(&mut self, side: Side, wanted: usize, order: &[u32], groups: &[u64]) {
        let mut sizes: HashMap<u64, usize> = HashMap::new();
        for (row, group) in groups.iter().enumerate() {
            *sizes.entry(*group).or_default() += usize::from(self.is_open(row));
        }
        let mut taken = 0;
        let mut chosen = HashMap::new();
        for group in order.iter().map(|row| groups[*row as usize]) {
            let size = sizes[&group];
            chosen.entry(group).or_insert_with(|| {
                let fits = size > 0 && taken + size <= wanted;
                taken += if fits { size } else { 0 };
                fits
            });
        }
        if taken == 0 {
            let open = sizes.iter().filter(|(_, size)| **size > 0);
            let smallest = open.min_by_key(|(group, size)| (**size, **group));
            chosen.extend(smallest.map(|(group, _)| (*group, true)));
        }
        for (row, group) in groups.iter().enumerate() {
            if self.is_open(row) && chosen[group] {
                self.sides[row] = Some(side);
            }
        }
    }

    /// Divides the training rows into partitions of nearly equal size.
    fn cut(self, partitions: Option<u32>, row_bytes: usize, order: &[u32]) -> Split {
        let is_training = |row: &usize| {
            self.is_example[*row] && matches!(self.sides[*row], None | Some(Side::Training))
        };
        let training = (0..self.sides.len()).filter(is_training).count();
        let large = (training * row_bytes).div_ceil(BYTES_EACH);
        let small = (training / ROWS_MIN).max(training * row_bytes / BYTES_MIN);
        let usual = PARTITIONS.min(small).max(large).min(training).max(1);
        let count = partitions.map_or(usual, |partitions| partitions.max(1) as usize);
        let side = |(side, is_example): (&Option<Side>, &bool)| match side {
            _ if !is_example => NO_EXAMPLE,
            Some(Side::Validation) => VALIDATION,
            Some(Side::Test) => TEST,
            _ => 0,
        };
        let mut parts: Vec<u32> = self.sides.iter().zip(&self.is_example).map(side).collect();
        let mut sizes = vec![0; count];
        let rows = order.iter().map(|row| *row as usize).filter(is_training);
        // Partition p has the rows from p * training / count on.
        for (at, row) in rows.enumerate() {
            let part = ((at + 1) * count).div_ceil(training) - 1;
            parts[row] = part as u32;
            sizes[part] += 1;
        }
        let held_back = |side| parts.iter().filter(|part| **part == side).count();
        let validation = held_back(VALIDATION);
        let test = held_back(TEST);
        Split { parts, sizes, validation, test }
    }
}

fn rounded(rows: usize, share: f64) -> usize {
    (rows as f64 * share).round() as usize
}

#[cfg(test)]
#[path = "split_tests.rs"]
mod tests;
