//! Partitions a time series: an example is a window of consecutive steps, and its target lies
//! `horizon` steps after the last one. Windows never cross groups.
//!
//! The steps must be sorted by time, so the whole series is held in memory.

use crate::error::DataError;
use crate::partition::split::{TEST, VALIDATION};
use crate::partition::write::{
    EncodedTarget, PartitionFile, PartitionFiles, Partitioner, file_name, hash_file, write_error,
};
use crate::partition::{Partition, Target, Width};
use crate::problem::Task;
use crate::transform::encoder::EncodedRows;
use std::fs::File;
use std::io::Write;
use std::path::Path;

/// All encoded steps, in file order.
struct Steps {
    encoded: EncodedRows,
    targets: Vec<EncodedTarget>,
}

impl Partitioner<'_> {
    /// As [`Partitioner::write`], for a series.
    pub(crate) fn write_series(&self, folder: &Path) -> Result<PartitionFiles, DataError> {
        let steps = self.encode_steps()?;
        let groups = self.scan.row_metadata.series();
        let write = |part: u32| self.write_part(part, &steps, &groups, folder);
        let partitions: Vec<PartitionFile> =
            (0..self.split.sizes.len() as u32).map(write).collect::<Result<_, _>>()?;
        let test = (self.split.test > 0).then(|| write(TEST)).transpose()?;
        let parts = PartitionFiles { partitions, validation: write(VALIDATION)?, test };
        Ok(parts)
    }

    fn encode_steps(&self) -> Result<Steps, DataError> {
        let mut steps = Steps { encoded: EncodedRows::default(), targets: Vec::new() };
        let encoder = self.encoder();
        let pixels = self.problem.inputs.width().pixels > 0;
        self.scan.rows.for_each_chunk(pixels, |first, _, chunk| {
            steps.encoded.extend(encoder.encode(chunk));
            let rows = 0..chunk.locations.len();
            steps.targets.extend(rows.map(|row| self.target(first + row, chunk, row)));
            Ok(())
        })?;
        Ok(steps)
    }

    fn write_part(
        &self,
        part: u32,
        steps: &Steps,
        groups: &[Vec<u32>],
        folder: &Path,
    ) -> Result<PartitionFile, DataError> {
        let partition = self.partition(part, steps, groups);
        let path = folder.join(file_name(part));
        let image = self.problem.inputs.image.map(|image| image.size);
        let write = || {
            let options = &mut File::options();
            let options = options.create(true).truncate(true).read(true).write(true);
            let mut file = options.open(&path)?;
            file.write_all(&partition.to_bytes(image))?;
            hash_file(file, &path, partition.rows())
        };
        write().map_err(|error| write_error(&path, error))
    }

    /// The examples whose targets belong to `part`.
    fn partition(&self, part: u32, steps: &Steps, groups: &[Vec<u32>]) -> Partition {
        let window = self.transform.steps as usize;
        let ahead = window - 1 + self.transform.horizon as usize;
        let width = self.problem.inputs.width();
        let target = match self.problem.task {
            Task::Classification { .. } => Target::Classes(Vec::new()),
            Task::Regression | Task::Own => Target::Values(Vec::new()),
        };
        let mut partition = Partition {
            width,
            steps: window,
            starts: Vec::new(),
            numbers: Vec::new(),
            categories: Vec::new(),
            pixels: Vec::new(),
            target,
        };
        let mut length = 0;
        for rows in groups {
            // The partition already has the group's steps up to this index.
            let mut added_until = 0;
            for first in 0..rows.len().saturating_sub(ahead) {
                let target = rows[first + ahead] as usize;
                let is_pushed = self.split.parts[target] == part
                    && partition.push_target(steps.targets[target]);
                if !is_pushed {
                    continue;
                }
                // Windows overlap: only what is new is added, unless there is a gap.
                let new = if added_until > first {
                    added_until..first + window
                } else {
                    first..first + window
                };
                length += new.len();
                for row in &rows[new] {
                    partition.push_step(&steps.encoded, *row as usize, width);
                }
                added_until = first + window;
                partition.starts.push((length - window) as i32);
            }
        }
        partition
    }
}

impl Partition {
    /// Adds all steps, and a window ending at each row that has enough preceding rows in its
    /// series. Windows are in file order. Returns the last row of each.
    pub(crate) fn push_windows(&mut self, steps: &EncodedRows, series: &[Vec<u32>]) -> Vec<u32> {
        let mut windows = Vec::new();
        let mut length = 0;
        for row in series.iter().flat_map(|rows| rows.iter().enumerate()) {
            let (before, row) = row;
            self.push_step(steps, *row as usize, self.width);
            length += 1;
            if before + 1 >= self.steps {
                windows.push((*row, (length - self.steps) as i32));
            }
        }
        windows.sort_unstable();
        self.starts = windows.iter().map(|(_, start)| *start).collect();
        windows.into_iter().map(|(row, _)| row).collect()
    }

    /// Returns false, and adds nothing, if the target is missing.
    fn push_target(&mut self, target: EncodedTarget) -> bool {
        match (&mut self.target, target) {
            (Target::Classes(all), EncodedTarget::Class(class)) => all.push(class),
            (Target::Values(all), EncodedTarget::Value(value)) => all.push(value),
            _ => return false,
        }
        true
    }

    fn push_step(&mut self, encoded: &EncodedRows, row: usize, width: Width) {
        let Width { numbers, categories, pixels } = width;
        self.numbers.extend_from_slice(&encoded.numbers[row * numbers..][..numbers]);
        self.categories.extend_from_slice(&encoded.categories[row * categories..][..categories]);
        self.pixels.extend_from_slice(&encoded.pixels[row * pixels..][..pixels]);
    }
}
