//! Cross-validation: assigns rows to folds, and joins the folds into one partition.

use crate::error::DataError;
use crate::inference::scan::RowMetadata;
use crate::partition::write::{PartitionFile, PartitionFiles, hash_file, write_error};
use crate::partition::{Partition, Target};
use crate::problem::Problem;
use crate::spec::DataSpec;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::ops::Range;

/// How the rows of a study's only partition are cross-validated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Folds {
    /// The size of each block of consecutive rows.
    pub blocks: Vec<usize>,
    /// Time-series cross-validation: blocks are periods, and a fold trains only on earlier ones.
    /// The first block is never validated on.
    pub by_time: bool,
}

impl Folds {
    /// The validation rows of each fold.
    pub fn validation(&self) -> impl Iterator<Item = Range<usize>> {
        let ranges = self.blocks.iter().scan(0, |end, rows| {
            *end += rows;
            Some(*end - rows..*end)
        });
        ranges.skip(self.by_time.into())
    }

    /// The training rows of the fold that is validated on `held_out`.
    pub fn training(&self, held_out: &Range<usize>) -> Vec<usize> {
        let end = if self.by_time { 0 } else { self.blocks.iter().sum() };
        (0..held_out.start).chain(held_out.end..end).collect()
    }

    /// The total number of validation rows over all folds.
    pub fn rows(&self) -> usize {
        self.validation().map(|rows| rows.len()).sum()
    }
}

/// Assigns each of `rows`, which are in time order or shuffled, to a block. Folds are stratified by
/// class, and keep groups and equal times together.
pub(super) fn assign(
    spec: &DataSpec,
    folds: u32,
    row_metadata: &RowMetadata,
    classes: Option<&[u32]>,
    rows: &[usize],
) -> Result<Vec<u32>, DataError> {
    let by_time = spec.time.is_some();
    let blocks = folds as usize + usize::from(by_time);
    let is_grouped = !row_metadata.groups.is_empty() && !spec.is_series();
    // Each unit lists rows that must stay together, as indices into `rows`.
    let mut units = Vec::<Vec<usize>>::new();
    let mut unit_by_key = HashMap::new();
    for (at, row) in rows.iter().enumerate() {
        let key = if is_grouped {
            row_metadata.groups[*row]
        } else if by_time {
            row_metadata.times[*row].to_bits()
        } else {
            *row as u64
        };
        let unit = *unit_by_key.entry(key).or_insert(units.len());
        units.resize(units.len().max(unit + 1), Vec::new());
        units[unit].push(at);
    }
    if units.len() < blocks {
        let what = if is_grouped {
            "groups"
        } else if by_time {
            "distinct times"
        } else {
            "rows"
        };
        let problem = format!(
            "{folds} folds need {blocks} {what}, and there are {}; expected fewer folds",
            units.len()
        );
        return Err(DataError::Key { key: "folds", problem });
    }
    let class = |unit: &[usize]| classes.map_or(0, |classes| classes[rows[unit[0]]]);
    match by_time {
        true => units.sort_by_key(|unit| unit.last().copied()),
        false => units.sort_by_key(|unit| (Reverse(unit.len()), class(unit))),
    }
    let mut assigned = vec![0; rows.len()];
    let mut sizes = vec![0; blocks];
    let mut block = 0;
    let mut done = 0;
    for (at, unit) in units.iter().enumerate() {
        block = match by_time {
            // No block stays empty.
            true => (done * blocks / rows.len())
                .min(block + 1)
                .max((at + blocks).saturating_sub(units.len())),
            false => (0..blocks).min_by_key(|block| sizes[*block]).unwrap_or(0),
        };
        for at in unit.iter() {
            assigned[*at] = block as u32;
        }
        (sizes[block], done) = (sizes[block] + unit.len(), done + unit.len());
    }
    Ok(assigned)
}

/// Joins the blocks, of which the last was written as the validation rows. The result is both the
/// only partition and the validation set.
pub(crate) fn join(parts: PartitionFiles, problem: &Problem) -> Result<PartitionFiles, DataError> {
    let path = parts.validation.path.clone();
    let joined = || {
        let mut blocks = parts.partitions.iter().chain([&parts.validation]).map(read_and_remove);
        let first = blocks.next().expect("there is a validation file")?;
        let all = blocks.try_fold(first, |all, block| block.map(|block| all.concat(block)))?;
        fs::write(&path, all.to_bytes(problem.inputs.image.map(|image| image.size)))?;
        hash_file(File::open(&path)?, &path, all.rows())
    };
    let all = joined().map_err(|error| write_error(&path, error))?;
    Ok(PartitionFiles { partitions: vec![all.clone()], validation: all, test: parts.test })
}

fn read_and_remove(file: &PartitionFile) -> io::Result<Partition> {
    let partition = Partition::from_bytes(&fs::read(&file.path)?).map_err(io::Error::other)?;
    fs::remove_file(&file.path).map(|()| partition)
}

impl Partition {
    fn concat(mut self, next: Self) -> Self {
        let steps = self.total_steps().unwrap_or(0) as i32;
        self.starts.extend(next.starts.iter().map(|start| start + steps));
        self.numbers.extend(next.numbers);
        self.categories.extend(next.categories);
        self.pixels.extend(next.pixels);
        match (&mut self.target, next.target) {
            (Target::Classes(all), Target::Classes(more)) => all.extend(more),
            (Target::Values(all), Target::Values(more)) => all.extend(more),
            _ => unreachable!("the blocks of a study have one task"),
        }
        self
    }
}
