//! Checks of the outcome of reading and splitting a table: what its encoding lost, and what would
//! make a score mislead. They only warn.

mod duplicates;
mod leaks;
mod lost;

use crate::inference::kind::InferredKind;
use crate::inference::labels::NO_LABEL;
use crate::inference::scan::Scan;
use crate::partition::split::{NO_EXAMPLE, Split};
use crate::rows::{Cells, Chunk};
use crate::source::files::at_most_ten;
use crate::spec::DataSpec;
use crate::transform::{Column, Transform};
use foldhash::quality::FixedState;
use std::collections::{BTreeMap, HashSet};
use std::hash::BuildHasher;

const SAMPLE_ROWS_MAX: usize = 5_000;
const SAMPLE_CELLS_MAX: usize = 1 << 19;

/// What the second pass records for the checks.
pub(crate) struct Observations {
    /// The value or class of each row's target; NaN if it has none.
    pub(crate) targets: Vec<f64>,
    /// By the position of each categorical column.
    pub(crate) filled: BTreeMap<usize, LevelUsage>,
    /// The minimum count of a level.
    pub(crate) rare: u32,
    /// A random sample of the training rows.
    sampled_rows: Vec<usize>,
    sampling_rate: f64,
    /// The features and the target in those rows, by position in the file.
    columns: BTreeMap<usize, SampledColumn>,
    /// The features that decide whether two rows are equal, and each row's hash of them.
    compared: Vec<usize>,
    row_hashes: Vec<u64>,
}

/// Counts of a categorical column's training cells.
#[derive(Clone, Copy)]
pub(crate) struct LevelUsage {
    pub(crate) filled: u64,
    /// Those that have a level, and those that have the commonest one.
    pub(crate) kept: u64,
    pub(crate) commonest: u64,
}

struct SampledColumn {
    /// Numbers, or hashes of categories; NaN for a missing cell.
    values: Vec<f64>,
    is_ordered: bool,
}

fn hash_of(value: impl std::hash::Hash) -> u64 {
    FixedState::with_seed(0).hash_one(value)
}

impl Observations {
    pub(crate) fn new(spec: &DataSpec, scan: &Scan, kinds: &[InferredKind], split: &Split) -> Self {
        let mut columns = BTreeMap::new();
        let mut compared = Vec::new();
        for (at, kind) in kinds.iter().enumerate() {
            let is_target = at == scan.roles.target;
            if matches!(kind, InferredKind::Unused(_)) && !is_target {
                continue;
            }
            let is_ordered = *kind != InferredKind::Category;
            if !spec.is_series() && !is_target {
                compared.push(at);
            }
            if !matches!(kind, InferredKind::Image(_)) {
                columns.insert(at, SampledColumn { values: Vec::new(), is_ordered });
            }
        }
        let wanted = SAMPLE_ROWS_MAX.min(SAMPLE_CELLS_MAX / columns.len().max(1));
        Self {
            targets: Vec::with_capacity(split.parts.len()),
            filled: BTreeMap::new(),
            rare: 0,
            sampled_rows: Vec::new(),
            sampling_rate: wanted as f64 / split.sizes.iter().sum::<usize>() as f64,
            columns,
            compared,
            row_hashes: Vec::new(),
        }
    }

    /// Adds a chunk whose first row has the index `first`.
    pub(crate) fn add(
        &mut self,
        scan: &Scan,
        split: &Split,
        classes: Option<&[u32]>,
        first: usize,
        chunk: &Chunk,
    ) {
        let rows = 0..chunk.locations.len();
        let cell = |at: usize, row: usize| scan.parsers[at].cell(&chunk.columns[at], row);
        let value = |at: usize, row: usize| scan.parsers[at].value(cell(at, row));
        self.targets.extend(rows.clone().map(|row| match classes {
            Some(classes) if classes[first + row] == NO_LABEL => f64::NAN,
            Some(classes) => f64::from(classes[first + row]),
            None => value(scan.roles.target, row).unwrap_or(f64::NAN),
        }));
        for row in rows {
            let is_drawn = hash_of(first + row) as f64 <= self.sampling_rate * u64::MAX as f64;
            if split.parts[first + row] >= NO_EXAMPLE || !is_drawn {
                continue;
            }
            self.sampled_rows.push(first + row);
            for (at, column) in &mut self.columns {
                let category = || scan.parsers[*at].category(cell(*at, row));
                let sampled = match column.is_ordered {
                    _ if *at == scan.roles.target => Some(self.targets[first + row]),
                    true => value(*at, row),
                    false => category().map(|text| (hash_of(&*text) >> 11) as f64),
                };
                column.values.push(sampled.unwrap_or(f64::NAN));
            }
        }
        self.hash_rows(scan, first, chunk);
    }

    fn hash_rows(&mut self, scan: &Scan, first: usize, chunk: &Chunk) {
        let rows = chunk.locations.len();
        let with_cell = |hash: u64, at: usize, row: usize| match &chunk.columns[at] {
            Cells::Texts(texts) => hash_of((hash, texts.get(row))),
            Cells::Numbers(numbers) => hash_of((hash, numbers[row].to_bits())),
            Cells::Pixels(pixels) => {
                let size = pixels.len() / rows;
                hash_of((hash, &pixels[row * size..][..size]))
            }
        };
        if first == 0 {
            // Copies of a row often differ in an identifier: text, a date or an integer that never recurs.
            self.compared.retain(|at| {
                let stats = &scan.columns[*at];
                let may_identify = self.columns.contains_key(at)
                    && (stats.all_integers || !stats.is_mostly_numbers());
                let distinct =
                    || (0..rows).map(|row| with_cell(0, *at, row)).collect::<HashSet<_>>();
                !may_identify || distinct().len() < rows
            });
        }
        if self.compared.is_empty() {
            return;
        }
        let mut hashes = vec![0_u64; rows];
        for at in &self.compared {
            for (row, hash) in hashes.iter_mut().enumerate() {
                *hash = with_cell(*hash, *at, row);
            }
        }
        self.row_hashes.extend(hashes);
    }
}

/// A data set after the second pass.
pub(crate) struct Audit<'a> {
    pub(crate) spec: &'a DataSpec,
    pub(crate) scan: &'a Scan,
    pub(crate) split: &'a Split,
    pub(crate) transform: &'a Transform,
    pub(crate) has_classes: bool,
    pub(crate) observed: &'a Observations,
}

impl Audit<'_> {
    pub(crate) fn warnings(&self) -> Vec<String> {
        let columns = || self.transform.columns.iter();
        let mut warnings = at_most_ten(columns().filter_map(|column| self.lost_categories(column)));
        warnings
            .extend(at_most_ten(self.observed.columns.keys().filter_map(|at| self.far_value(*at))));
        warnings
            .extend(at_most_ten(columns().filter_map(|column| self.category_as_missing(column))));
        warnings.extend(self.header_as_row());
        let duplicates = self.duplicates();
        let are_independent = duplicates.is_none() && self.scan.roles.group.is_none();
        warnings.extend(at_most_ten(self.leaks(are_independent).into_iter()));
        warnings.extend(duplicates);
        warnings.extend(self.shared_time());
        warnings.extend(self.ignored_time().map(|Column { name, .. }| {
            format!(
                "the rows are split at random, but the target follows the date in column {name}, so scores will be \
                 better than on later rows; data.time = {name:?} holds out the latest rows"
            )
        }));
        warnings
    }
}

/// A share as a percentage that is 100 only for all.
fn percent(part: u64, whole: u64) -> String {
    format!("{} %", 100 * part / whole.max(1))
}
