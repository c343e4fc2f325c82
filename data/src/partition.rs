//! A partition: a fixed shard of the rows, as dense tensors in memory. Its file format is described
//! in `file_format`.

pub(crate) mod file_format;
pub(crate) mod file_reader;
pub(crate) mod folds;
pub(crate) mod partition_rows;
pub(crate) mod row_subset;
pub(crate) mod series;
pub(crate) mod shuffle;
pub(crate) mod split;
pub(crate) mod stored_partition;
pub(crate) mod write;

/// The number of input values of each type in one step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Width {
    /// Numeric features.
    pub numbers: usize,
    /// Categorical features.
    pub categories: usize,
    /// Image bytes.
    pub pixels: usize,
}

/// Examples ready for training: one row-major tensor for each input type, and a target for each
/// example.
///
/// In a table every row is a step and an example. In a series an example is a window of several
/// steps; windows may share steps.
#[derive(Debug, Clone, PartialEq)]
pub struct Partition {
    pub width: Width,
    /// Steps of an example; 1 for a table.
    pub steps: usize,
    /// The first step of each example; empty for a table, where example `i` is step `i`.
    pub starts: Vec<i32>,
    /// The numeric features, `[steps, width.numbers]`.
    pub numbers: Vec<f32>,
    /// The category indices, `[steps, width.categories]`.
    pub categories: Vec<i32>,
    /// The image bytes, `[steps, width.pixels]`.
    pub pixels: Vec<u8>,
    /// The target of each example.
    pub target: Target,
}

/// The target of each example.
#[derive(Debug, Clone, PartialEq)]
pub enum Target {
    /// Class indices, from 0.
    Classes(Vec<i32>),
    /// Real values (regression).
    Values(Vec<f32>),
}

impl Target {
    /// Number of examples.
    pub fn len(&self) -> usize {
        match self {
            Target::Classes(classes) => classes.len(),
            Target::Values(values) => values.len(),
        }
    }

    /// The targets of these examples.
    #[must_use]
    pub fn select(&self, rows: &[usize]) -> Self {
        match self {
            Target::Classes(all) => Target::Classes(rows.iter().map(|row| all[*row]).collect()),
            Target::Values(all) => Target::Values(rows.iter().map(|row| all[*row]).collect()),
        }
    }

    /// Whether there is no example.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Partition {
    /// A table partition with only numeric features, `width` in each row.
    pub fn from_numbers(width: usize, numbers: Vec<f32>, target: Target) -> Self {
        Self {
            width: Width { numbers: width, ..Width::default() },
            steps: 1,
            starts: Vec::new(),
            numbers,
            categories: Vec::new(),
            pixels: Vec::new(),
            target,
        }
    }

    /// Number of examples.
    pub fn rows(&self) -> usize {
        self.target.len()
    }

    /// The first step of an example.
    pub fn start(&self, row: usize) -> usize {
        self.starts.get(row).map_or(row, |start| *start as usize)
    }

    /// The lengths of the numeric, categorical and image tensors.
    fn tensor_lengths(&self) -> [usize; 3] {
        [self.numbers.len(), self.categories.len(), self.pixels.len()]
    }

    /// The total number of steps; `None` if the tensors disagree.
    pub(crate) fn total_steps(&self) -> Option<usize> {
        total_steps(self.width, self.tensor_lengths())
    }

    /// Whether the tensor shapes agree and every window is in bounds.
    pub fn is_whole(&self) -> bool {
        is_consistent(self, self.tensor_lengths())
    }

    /// Its size in memory, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let target = 4 * self.target.len();
        size_of::<Self>()
            + 4 * (self.numbers.len() + self.categories.len() + self.starts.len())
            + self.pixels.len()
            + target
    }
}

/// The total number of steps; `None` if the tensors disagree.
fn total_steps(width: Width, counts: [usize; 3]) -> Option<usize> {
    let all = counts.into_iter().zip([width.numbers, width.categories, width.pixels]);
    let length = all.clone().map(|(count, width)| count / width.max(1)).max()?;
    all.into_iter().all(|(count, width)| count == length * width).then_some(length)
}

/// As [`Partition::is_whole`], with the tensor lengths given by `counts`, since the tensors may be
/// on disk.
pub(crate) fn is_consistent(partition: &Partition, counts: [usize; 3]) -> bool {
    let Some(length) = total_steps(partition.width, counts) else { return false };
    let steps = partition.steps;
    let starts = &partition.starts;
    let fits = |start: &i32| usize::try_from(*start).is_ok_and(|start| start + steps <= length);
    match starts.len() {
        0 => steps == 1 && partition.rows() == length,
        count => steps > 0 && count == partition.rows() && starts.iter().all(fits),
    }
}

impl Width {
    /// Whether there are no inputs at all.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
