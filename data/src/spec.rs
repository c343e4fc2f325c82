//! What a study says of its data. Whatever it does not say is noticed in the data.

use crate::cell::Notation;
use crate::column_ref::ColumnRef;
use crate::problem::Problem;
use crate::source::Source;
use crate::source::files::Files;
use crate::source::format::Format;
use crate::transform::Transform;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The data of a study: where it is, what is to be predicted, and how it is cut.
#[derive(Debug, Clone, PartialEq)]
pub struct DataSpec {
    /// Where the rows are.
    pub source: Source,
    /// What is to be predicted. `None` where the format has labels.
    pub target: Option<ColumnRef>,
    /// What is learnt; `None` to see it from the target.
    pub task: Option<TaskKind>,
    /// The class that the metrics of two classes are about; `None` for the last in order.
    pub positive: Option<String>,
    /// On which rows models are validated.
    pub validation: HeldBack,
    /// Cross-validation over so many folds, instead of `validation` and `partitions`.
    pub folds: Option<u32>,
    /// On which rows the best model is tested once.
    pub test: HeldBack,
    /// A column that says of each row what it is for: `train`, `validation` or `test`.
    pub split: Option<ColumnRef>,
    /// A date or number by which rows are ordered: the latest are held back.
    pub time: Option<ColumnRef>,
    /// Rows that have the same value here stay together.
    pub group: Option<ColumnRef>,
    /// Columns that are not used.
    pub leave_out: Vec<ColumnRef>,
    /// What columns are, where that is not what they look like.
    pub kinds: BTreeMap<String, KindName>,
    /// What stands for a missing cell, beside an empty one and the usual strings, such as `NA`; if it is
    /// empty, these words are words.
    pub missing: Option<Vec<String>>,
    /// Words that stand for themselves, though they are among those for a missing cell.
    pub present: Vec<String>,
    /// What separates the decimals of a number; `None` to see it in the data.
    pub decimal: Option<char>,
    /// How dates are written, in the letters of `strftime`, where it cannot be noticed.
    pub dates: Vec<String>,
    /// How numbers are scaled.
    pub scaling: ScalingKind,
    /// How the numbers of single columns are scaled.
    pub scalings: BTreeMap<String, ScalingKind>,
    /// A word that comes up less often in the training rows counts as unknown; `None` for a number
    /// that follows from how many rows there are.
    pub rare: Option<u32>,
    /// Number of training partitions; `None` for some, as many as the data needs.
    pub partitions: Option<u32>,
    /// Steps of an example, in a sequence.
    pub window: u32,
    /// How many steps after its last step the target of an example lies.
    pub horizon: u32,
    /// Decides which rows go where.
    pub seed: [u8; 32],
    /// What a stored study with transform version 1 fitted. It is applied instead of inferring again,
    /// which rebuilds that study's partitions.
    pub stored: Option<Box<(Problem, Transform)>>,
}

impl DataSpec {
    /// What a study says that names its data and no more.
    pub fn of(source: Source) -> Self {
        Self {
            source,
            target: None,
            task: None,
            positive: None,
            validation: HeldBack::Share(0.2),
            folds: None,
            test: HeldBack::Share(0.0),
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
            stored: None,
        }
    }

    /// How cells are written, as far as it is said.
    pub(crate) fn notation(&self, files: &Files) -> Notation {
        let usual = Notation::default();
        let mut missing = match &self.missing {
            Some(more) if more.is_empty() => Vec::new(),
            // A folder named `None` is a class.
            more if files.format() == Format::Images => more.clone().unwrap_or_default(),
            more => more.iter().flatten().cloned().chain(usual.missing).collect(),
        };
        missing.retain(|word| !self.present.contains(word));
        Notation {
            missing,
            decimal: self.decimal.unwrap_or(usual.decimal),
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

/// Rows that are not trained on.
#[derive(Debug, Clone, PartialEq)]
pub enum HeldBack {
    /// A share of the rows, from 0 up to 1.
    Share(f64),
    /// The rows of another file.
    File(Source),
}

/// What is learnt, in one word.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TaskKind {
    /// One class of several.
    Classification,
    /// A real number.
    Regression,
}

/// What a column is, in one word.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KindName {
    /// Numbers that mean more and less.
    Number,
    /// One word, or one number, of several.
    Category,
    /// A day, or a moment.
    Date,
}

/// How numbers are scaled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ScalingKind {
    /// To mean 0 and standard deviation 1.
    Deviation,
    /// To the range from 0 to 1.
    Range,
    /// By the logarithm of the size, then as [`ScalingKind::Deviation`]: for amounts.
    Logarithm,
    /// By rank: equally many values in equal ranges.
    Quantiles,
    /// Not at all.
    None,
}
