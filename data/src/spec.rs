//! A study's data settings. Whatever is not set is inferred from the data.

use crate::cell::Notation;
use crate::column_ref::ColumnRef;
use crate::source::Source;
use crate::source::files::Files;
use crate::source::format::Format;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The data of a study: where it is, what to predict, and how it is split.
#[derive(Debug, Clone, PartialEq)]
pub struct DataSpec {
    pub source: Source,
    /// The target column. `None` if the format has labels.
    pub target: Option<ColumnRef>,
    /// `None` infers it from the target.
    pub task: Option<TaskKind>,
    /// The positive class for binary metrics; `None` for the last in order.
    pub positive: Option<String>,
    /// The validation holdout.
    pub validation: Holdout,
    /// The number of cross-validation folds, instead of `validation` and `partitions`.
    pub folds: Option<u32>,
    /// The test holdout, on which the best model is scored once.
    pub test: Holdout,
    /// A column that assigns each row to `train`, `validation` or `test`.
    pub split: Option<ColumnRef>,
    /// A date or number that orders the rows; the latest are held out.
    pub time: Option<ColumnRef>,
    /// Rows with the same value in this column stay in the same subset.
    pub group: Option<ColumnRef>,
    /// Columns to exclude.
    pub leave_out: Vec<ColumnRef>,
    /// Column types that override inference.
    pub kinds: BTreeMap<String, ColumnKind>,
    /// Missing-value markers besides the empty cell and the defaults, such as `NA`. An empty list
    /// disables the defaults.
    pub missing: Option<Vec<String>>,
    /// Strings that are ordinary values, although they are missing-value markers by default.
    pub present: Vec<String>,
    /// The decimal mark; `None` infers it.
    pub decimal: Option<char>,
    /// `strftime` formats of dates that cannot be inferred.
    pub dates: Vec<String>,
    /// The default scaling of numeric columns.
    pub scaling: ScalingKind,
    /// Per-column overrides of `scaling`.
    pub scalings: BTreeMap<String, ScalingKind>,
    /// A category that occurs less often in the training rows counts as unknown. `None` derives the
    /// threshold from the row count.
    pub rare: Option<u32>,
    /// The number of training partitions; `None` derives it from the size of the data.
    pub partitions: Option<u32>,
    /// The number of steps in each example of a time series.
    pub window: u32,
    /// The forecast horizon: how many steps after an example's last step its target lies.
    pub horizon: u32,
    /// Seeds the split.
    pub seed: [u8; 32],
    /// Columns that a stored study has not read as categorical, whatever their file declares.
    pub not_categorical: Vec<String>,
}

impl DataSpec {
    pub(crate) fn is_declared_categorical(&self, head: &crate::rows::ColumnHeader) -> bool {
        head.is_categorical
            && !self.scalings.contains_key(&head.name)
            && !self.not_categorical.contains(&head.name)
    }

    /// The default settings for `source`.
    pub fn of(source: Source) -> Self {
        Self {
            source,
            target: None,
            task: None,
            positive: None,
            validation: Holdout::Share(0.2),
            folds: None,
            test: Holdout::Share(0.0),
            split: None,
            time: None,
            group: None,
            leave_out: Vec::new(),
            kinds: BTreeMap::new(),
            missing: None,
            present: Vec::new(),
            decimal: None,
            dates: Vec::new(),
            scaling: ScalingKind::Deviation,
            scalings: BTreeMap::new(),
            rare: None,
            partitions: None,
            window: 1,
            horizon: 0,
            seed: [0; 32],
            not_categorical: Vec::new(),
        }
    }

    /// The notation as configured, before inference.
    pub(crate) fn notation(&self, files: &Files) -> Notation {
        let default = Notation::default();
        let mut missing = match &self.missing {
            Some(more) if more.is_empty() => Vec::new(),
            // A folder named `None` is a class.
            more if files.format() == Format::Images => more.clone().unwrap_or_default(),
            more => more.iter().flatten().cloned().chain(default.missing).collect(),
        };
        missing.retain(|marker| !self.present.contains(marker));
        Notation {
            missing,
            decimal: self.decimal.unwrap_or(default.decimal),
            dates: self.dates.clone(),
            stated_dates: self.dates.clone(),
            delimiter: None,
            plain: false,
        }
    }

    /// Whether rows are steps of series rather than examples.
    pub(crate) fn is_series(&self) -> bool {
        self.window > 1 || self.horizon > 0
    }
}

/// A holdout set: rows that are not trained on.
#[derive(Debug, Clone, PartialEq)]
pub enum Holdout {
    /// A fraction of the rows, from 0 to below 1.
    Share(f64),
    /// The rows of another file.
    File(Source),
}

/// A task, as a study names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TaskKind {
    /// One class of several.
    Classification,
    /// A real number.
    Regression,
}

/// A column type, as a study declares it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ColumnKind {
    /// Numeric.
    Number,
    /// Categorical, whether strings or numbers.
    Category,
    /// A date or timestamp.
    Date,
}

/// How numbers are scaled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ScalingKind {
    /// Standardisation to mean 0 and standard deviation 1.
    Deviation,
    /// Min-max scaling to the range from 0 to 1.
    Range,
    /// The signed logarithm, then as [`ScalingKind::Deviation`]. Suits amounts.
    Logarithm,
    /// A quantile transform to a uniform distribution.
    Quantiles,
    /// No scaling.
    None,
}
