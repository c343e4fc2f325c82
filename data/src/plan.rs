//! The plan for a data set: its inferred schema, split and fitted transform. Two passes over the
//! rows make it, and a third writes the partitions.

use crate::audit::Audit;
use crate::baseline::{Baseline, last_known};
use crate::cell::{Parser, as_iso_day, truncated};
use crate::diagnostic::with_thousands_separators;
use crate::error::DataError;
use crate::inference::kind::{InferredSchema, infer_schema, toml_key};
use crate::inference::labels::{Labels, NO_LABEL};
use crate::inference::pass::ProgressCallback;
use crate::inference::scan::{Scan, scan_data};
use crate::inference::task::InferredTask;
use crate::inference::time_steps::TimeSteps;
use crate::inference::warnings::{
    blank_images, duplicate_holdout_files, from_readers, labels_missing_from_training,
    similar_labels, unused_holdout_files,
};
use crate::partition::folds::{self, Folds};
use crate::partition::split::Split;
use crate::partition::write::{PartitionFiles, Partitioner};
use crate::problem::{Problem, Task};
use crate::rows::StorageType;
use crate::spec::{DataSpec, Holdout, TaskKind};
use crate::transform::fit::{Fitted, fit};
use crate::transform::{Column, ColumnEncoding, Transform};
use crate::unlabelled::text_of;
use std::path::Path;

/// An analysed data set, ready to be partitioned.
pub struct DataPlan {
    scan: Scan,
    split: Split,
    classes: Option<Vec<u32>>,
    /// The inputs and the task.
    pub problem: Problem,
    /// The fitted preprocessing.
    pub transform: Transform,
    /// The reason that this task was chosen.
    pub why: String,
    /// A description of the files and their format.
    pub source: String,
    /// Warnings, one sentence each.
    pub warnings: Vec<String>,
    /// The trivial predictor.
    pub baseline: Baseline,
}

/// A description of a column, for display.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnSummary {
    pub name: String,
    /// A description of its values.
    pub holds: String,
    /// The number of missing cells.
    pub missing: u64,
    /// A description of how it is encoded.
    pub becomes: String,
}

impl DataSpec {
    /// Reads the data twice: to infer the schema, and to fit the transform on the training rows.
    /// `on_progress` receives the progress of each pass, including later ones.
    ///
    /// # Errors
    /// All diagnostics about cells together, or the first error that makes the data unreadable.
    pub fn plan(&self, on_progress: ProgressCallback) -> Result<DataPlan, DataError> {
        self.check_holdout_fractions()?;
        let mut scan = scan_data(self, on_progress)?;
        let InferredSchema { kinds, task: InferredTask { task, reason: why }, mut warnings } =
            infer_schema(self, &scan)?;
        let (task, classes) = match task {
            TaskKind::Classification => {
                let (mut labels, mut classes) = scan.row_metadata.labels.take_classes();
                if let Some(positive) = &self.positive {
                    move_positive_class_last(positive, &mut labels, &mut classes)?;
                }
                (Task::Classification { labels }, Some(classes))
            }
            TaskKind::Regression => {
                scan.row_metadata.labels = Labels::default();
                (Task::Regression, None)
            }
        };
        let split = Split::new(self, &scan.row_metadata, classes.as_deref())?;
        let Fitted { mut transform, target_scaling, leaking_columns, observations } =
            fit(self, &scan, &kinds, &split, classes.as_deref())?;
        warnings.extend(leaking_columns.iter().map(|name| {
            format!(
                "column {name} leaks the target and is excluded; if it is known at prediction time, \
                 data.kinds.{} uses it",
                toml_key(name)
            )
        }));
        if let (Task::Classification { labels }, Some(classes)) = (&task, &classes) {
            warnings.extend(labels_missing_from_training(labels, classes, &split));
            warnings.extend(similar_labels(labels));
        }
        warnings.extend(from_readers(&scan));
        warnings.extend(unused_holdout_files(self, &scan));
        warnings.extend(duplicate_holdout_files(&scan));
        if let (Some(at), true) = (scan.roles.time, self.is_series())
            && let Some(steps) = TimeSteps::from_rows(&scan.row_metadata)
        {
            let stats = &scan.columns[at];
            let has_dates = stats.dates > 0 || scan.parsers[at].spelling.time_unit.is_some();
            warnings.extend(steps.warnings(&stats.head.name, has_dates, None));
            transform.step = steps.median();
        }
        warnings.extend(blank_images(&transform));
        let audit = Audit {
            spec: self,
            scan: &scan,
            split: &split,
            transform: &transform,
            has_classes: classes.is_some(),
            observed: &observations,
        };
        warnings.extend(audit.warnings());
        let inputs = transform.inputs();
        if inputs.width().is_empty() {
            let unused = transform.columns.iter().filter_map(|column| match &column.becomes {
                ColumnEncoding::Unused { why } => Some(format!("{}: {why}", column.name)),
                _ => None,
            });
            let unused = unused.chain(scan.rows.data().left_out().iter().cloned());
            return Err(DataError::NothingToLearnFrom(unused.collect::<Vec<_>>().join("; ")));
        }
        let target = Some(scan.columns[scan.roles.target].head.name.clone());
        let folds =
            self.folds.map(|_| Folds { blocks: split.sizes.clone(), by_time: self.time.is_some() });
        let problem = Problem { inputs, task, target, target_scaling, folds };
        let earlier = match self.horizon as usize {
            0 => Vec::new(),
            horizon => last_known(&scan.row_metadata.series(), &observations.targets, horizon),
        };
        let baseline = Baseline::fit(&problem, &split, &observations.targets, &earlier);
        let files = scan.rows.data();
        let source = format!("{}: {files}", files.name());
        Ok(DataPlan { scan, split, classes, problem, transform, why, source, warnings, baseline })
    }
}

/// Makes `positive` the last of two classes.
pub(crate) fn move_positive_class_last(
    positive: &str,
    labels: &mut [String],
    classes: &mut [u32],
) -> Result<(), DataError> {
    match labels {
        [_, last] if last == positive => Ok(()),
        [first, _] if first == positive => {
            labels.reverse();
            for class in classes.iter_mut().filter(|class| **class != NO_LABEL) {
                *class ^= 1;
            }
            Ok(())
        }
        _ => {
            let first_labels: Vec<&str> = labels.iter().take(5).map(String::as_str).collect();
            let problem = format!(
                "is {positive:?}, expected one of two classes; the target has {}: {}{}",
                labels.len(),
                first_labels.join(", "),
                if labels.len() > first_labels.len() { ", …" } else { "" },
            );
            Err(DataError::Key { key: "positive", problem })
        }
    }
}

impl DataSpec {
    /// Checks that the holdout fractions leave some training rows.
    pub(crate) fn check_holdout_fractions(&self) -> Result<(), DataError> {
        match (&self.validation, &self.test) {
            (Holdout::Share(validation), Holdout::Share(test))
                if validation + test >= 1.0 && self.split.is_none() && self.folds.is_none() =>
            {
                let problem = format!(
                    "{test} for test and {validation} for validation leave no training rows, \
                     expected a sum below 1"
                );
                Err(DataError::Key { key: "test", problem })
            }
            _ => Ok(()),
        }
    }
}

impl DataPlan {
    /// The number of training, validation and test rows. Cross-validated rows count as training
    /// rows.
    pub fn rows(&self) -> [usize; 3] {
        [self.split.sizes.iter().sum(), self.split.validation, self.split.test]
    }

    /// Number of training partitions.
    pub fn partitions(&self) -> usize {
        if self.problem.folds.is_some() { 1 } else { self.split.sizes.len() }
    }

    /// Up to `limit` of the first rows, as they are in the file.
    ///
    /// # Errors
    /// The data cannot be read again.
    pub fn first_rows(&self, limit: usize) -> Result<Vec<Vec<String>>, DataError> {
        let mut rows = self.scan.rows.data().open(false)?;
        let forms: Vec<StorageType> = rows.headers().iter().map(|head| head.storage_type).collect();
        let Some(chunk) = rows.next()? else { return Ok(Vec::new()) };
        let row = |row| {
            let cells = forms.iter().enumerate();
            cells.map(|(column, form)| text_of(&chunk, column, row, *form)).collect()
        };
        Ok((0..chunk.locations.len().min(limit)).map(row).collect())
    }

    /// All columns in the order of the file.
    pub fn columns(&self) -> Vec<ColumnSummary> {
        let summary = |(at, stats): (usize, &crate::inference::column_stats::ColumnStats)| {
            let columns = &self.transform.columns;
            let column = columns
                .binary_search_by_key(&at, |column| column.place)
                .ok()
                .map(|index| &columns[index]);
            let becomes = match column {
                _ if at == self.scan.roles.target => self.describe_target(column),
                Some(column) => describe_encoding(&column.becomes),
                None => "unused".to_owned(),
            };
            ColumnSummary {
                name: stats.head.name.clone(),
                holds: describe_values(stats, &self.scan.parsers[at]),
                missing: stats.missing,
                becomes,
            }
        };
        self.scan.columns.iter().enumerate().map(summary).collect()
    }

    fn describe_target(&self, history: Option<&Column>) -> String {
        let task = match &self.problem.task {
            Task::Classification { labels } => format!("the target: {} classes", labels.len()),
            Task::Regression | Task::Own => "the target: numeric".to_owned(),
        };
        match history {
            Some(_) => format!("{task}; its history is an input"),
            None => task,
        }
    }

    /// Writes the partitions, the validation rows and the test rows into a folder.
    ///
    /// # Errors
    /// The data cannot be read again, or the folder cannot be written.
    pub fn write_partitions(&self, folder: &Path) -> Result<PartitionFiles, DataError> {
        let blocks = self.problem.folds.as_ref().map(|_| self.split.with_last_held_out());
        let partitioner = Partitioner {
            scan: &self.scan,
            split: blocks.as_ref().unwrap_or(&self.split),
            transform: &self.transform,
            problem: &self.problem,
            classes: self.classes.as_deref(),
        };
        let parts = match self.transform.steps > 1 || self.transform.horizon > 0 {
            true => partitioner.write_series(folder),
            false => partitioner.write(folder),
        }?;
        if blocks.is_some() { folds::join(parts, &self.problem) } else { Ok(parts) }
    }
}

/// Formats a number, in scientific notation if it is very large or small.
pub(crate) fn format_number(number: f64) -> String {
    let is_short = number == 0.0 || (1e-7..1e21).contains(&number.abs());
    if is_short { number.to_string() } else { format!("{number:e}") }
}

/// Describes the values of a column.
fn describe_values(stats: &crate::inference::column_stats::ColumnStats, parser: &Parser) -> String {
    use crate::rows::StorageType;
    let range = || match stats.all_integers {
        true => {
            format!("integers from {} to {}", format_number(stats.min), format_number(stats.max))
        }
        false => {
            format!("numbers from {} to {}", format_number(stats.min), format_number(stats.max))
        }
    };
    match stats.head.storage_type {
        StorageType::Image(size) => format!("images of {size}"),
        _ if stats.non_missing() == 0 => "no values".to_owned(),
        _ if stats.holds_codes() => {
            format!("codes, such as {:?}", truncated(&stats.first_texts.cells[0].cell))
        }
        _ if 2 * stats.dates > stats.non_missing() || parser.spelling.time_unit.is_some() => {
            describe_dates(stats, parser)
        }
        _ if parser.spelling.time_of_day => "times of day".to_owned(),
        _ if 2 * stats.numbers > stats.non_missing() => match parser.spelling.unit {
            Some(unit) => format!("{} {}", range(), String::from(unit)),
            None => range(),
        },
        _ if 2 * stats.flags > stats.non_missing() => "booleans".to_owned(),
        _ => match stats.first_texts.cells.first() {
            Some(first) => format!("strings, such as {:?}", truncated(&first.cell)),
            None => "numbers, dates and others".to_owned(),
        },
    }
}

/// Describes the range of a date column, and its format.
fn describe_dates(stats: &crate::inference::column_stats::ColumnStats, parser: &Parser) -> String {
    let unit = parser.spelling.time_unit;
    let [low, high] = [stats.min, stats.max]
        .map(|bound| unit.and_then(|unit| unit.to_unix_seconds(bound)).unwrap_or(f64::NAN));
    let [from, to] = [stats.time_range[0].min(low), stats.time_range[1].max(high)].map(as_iso_day);
    let format = stats
        .date_evidence
        .format(parser.spelling.date_order)
        .or(unit.map(|unit| unit.name().to_owned()));
    format!(
        "dates from {from} to {to}{}",
        format.map(|format| format!(" ({format})")).unwrap_or_default()
    )
}

/// Describes how a column is encoded.
fn describe_encoding(encoding: &ColumnEncoding) -> String {
    let with_indicator = |text: String, has_missing: bool| match has_missing {
        true => format!("{text}, with a missing indicator"),
        false => text,
    };
    match encoding {
        ColumnEncoding::Number { gaps, .. } => with_indicator("numeric".to_owned(), *gaps),
        ColumnEncoding::Date { gaps, cycles, .. } => {
            let cycles = cycles.iter().map(|cycle| format!(" + {cycle:?}").to_lowercase());
            let cycles = Some(cycles.collect::<String>()).filter(|text| !text.is_empty());
            with_indicator(
                format!("timestamp{}", cycles.map(|text| text + " cycle").unwrap_or_default()),
                *gaps,
            )
        }
        ColumnEncoding::Category { words } => {
            format!("categorical, {} levels", with_thousands_separators(words.len() as u64))
        }
        ColumnEncoding::Image { .. } => "pixels".to_owned(),
        ColumnEncoding::Unused { why } => format!("unused: {why}"),
    }
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "plan_trap_tests.rs"]
mod trap_tests;

#[cfg(test)]
#[path = "audit_tests.rs"]
mod audit_tests;
