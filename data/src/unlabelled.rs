//! Rows to predict: a file in any format, with or without a target, encoded as the training rows
//! were.

mod decimals;
mod layout;
mod schema_check;
mod targets;
mod windows;

use crate::cell::{CellValue, Notation, Parser, Spelling};
use crate::column_ref::ColumnRef;
use crate::diagnostic::Diagnostics;
use crate::error::DataError;
use crate::examples::Examples;
use crate::inference::column_stats::ColumnStats;
use crate::inference::scan::{RowMetadata, group_hash, invalid_time_error};
use crate::inference::time_steps::TimeSteps;
use crate::partition::{Partition, Target};
use crate::problem::{Problem, Task};
use crate::rows::{Cells, Chunk, RowLocations, StorageType};
use crate::source::Source;
use crate::source::files::{Files, at_most_ten};
use crate::transform::encoder::{EncodedRows, Encoder};
use crate::transform::{Column, ColumnEncoding, Transform, VERSION, format_timestamp};
use decimals::DecimalResolver;
use layout::ColumnMapping;
use schema_check::SchemaCheck;
use std::collections::HashMap;
pub use targets::KnownTargets;
use targets::TargetReader;
use windows::Windows;

const NO_QUOTING: &str = "pass --quoting false";

/// Parsing options for a file to predict.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ParseOverrides {
    /// The decimal mark of this file.
    pub decimal: Option<char>,
    /// The decimal mark that the study configured. A file that contradicts it is rejected.
    pub trained_decimal: Option<char>,
    /// The `strftime` formats of this file.
    pub dates: Vec<String>,
}

/// Rows to predict, and the columns to pass through beside the predictions.
#[derive(Debug, Clone, PartialEq)]
pub struct Unlabelled {
    /// The encoded rows. Their targets are placeholders.
    pub rows: Partition,
    /// The names of the columns that are kept, and their cells as in the file.
    pub kept: Vec<(String, Vec<String>)>,
    /// Where the rows differ from the training data, and what was skipped.
    pub warnings: Vec<String>,
    /// The targets, if the file has any.
    pub known: Option<KnownTargets>,
    locations: Vec<RowLocations>,
    /// The row with which each example ends; empty if each row is an example.
    ends: Vec<u32>,
}

impl Unlabelled {
    /// The location of an example in the file; for a series, that of its last step.
    pub fn location(&self, example: usize) -> String {
        let mut row = self.ends.get(example).map_or(example, |end| *end as usize);
        for places in &self.locations {
            match row.checked_sub(places.len()) {
                Some(after) => row = after,
                None => return places.name(row),
            }
        }
        "a row".to_owned()
    }
}

impl Source {
    /// Reads rows to predict. Columns are matched by name if both files have names, otherwise by
    /// position. The `keep` columns are returned unchanged. `overrides` has settings for this file.
    ///
    /// # Errors
    /// Columns are missing, or cells cannot be used (all are reported together).
    pub fn read_unlabelled(
        &self,
        overrides: &ParseOverrides,
        transform: &Transform,
        problem: &Problem,
        keep: &[ColumnRef],
    ) -> Result<Unlabelled, DataError> {
        if transform.version > VERSION {
            let path = "the model's transform".to_owned();
            let kind = "from a newer release";
            return Err(DataError::Foreign { path, kind, expected: "that release or a later one" });
        }
        let base = Parser::with_rules(
            &with_formats(&transform.notation, &overrides.dates),
            transform.rules(),
        );
        let layout = ColumnMapping::find(self, transform, &base)?;
        let files = &layout.files;
        let heads = layout.files.headers();
        let names: Vec<&str> = heads.iter().map(|head| &*head.name).collect();
        let mut kept = keep
            .iter()
            .map(|column| Ok((column.resolve(files.name(), &names)?, Vec::new())))
            .collect::<Result<Vec<_>, DataError>>()?;

        let columns = || layout.columns(transform);
        let mut parsers = layout.parsers(transform, &base);
        let stats = ColumnStats::scan(files, &parsers, usize::MAX)?;
        layout.reject_unnamed_index(transform, &stats[0])?;
        let numeric =
            columns().filter(|(column, _)| matches!(column.becomes, ColumnEncoding::Number { .. }));
        let decimals =
            DecimalResolver::new(overrides, transform, files, &stats, numeric.map(|(_, at)| at));
        for (column, at) in columns() {
            parsers[at].spelling.decimal = Some(decimals.column_mark(column, at))
        }
        let encoder = Encoder::new(transform, |column| {
            let at = layout.positions[&column.place];
            (at, parsers[at].clone())
        });
        let mut checks: Vec<_> = encoder
            .columns
            .iter()
            .map(|bound| SchemaCheck::new(bound, &stats[bound.index]))
            .collect();
        let [time, group, history] =
            [&transform.time, &transform.group, &problem.target].map(|name| {
                columns().find(|(column, _)| name.as_ref() == Some(&column.name)).map(|(_, at)| at)
            });
        let mut order = RowOrder { time, group, history, ..RowOrder::default() };

        let mut targets = layout.target(transform, problem).map(|at| {
            let decimal = overrides
                .decimal
                .or(stats[at].marks.certain())
                .or(transform.target_spelling.decimal);
            let spelling = Spelling { decimal, ..transform.target_spelling };
            TargetReader::new(problem, at, base.for_column(heads[at].storage_type, spelling))
        });
        let mut all = EncodedRows::default();
        let mut places = Vec::new();
        let mut rows = files.open(true)?;
        while let Some(chunk) = rows.next()? {
            decimals.check(&chunk, &encoder.columns)?;
            for check in checks.iter_mut() {
                check.add(&chunk);
            }
            order.add(&chunk, files, &parsers, &stats)?;
            if let Some(targets) = &mut targets {
                targets.add(&chunk);
            }
            all.extend(encoder.encode(&chunk));
            for (at, cells) in &mut kept {
                cells.extend(
                    (0..chunk.locations.len())
                        .map(|row| text_of(&chunk, *at, row, heads[*at].storage_type)),
                );
            }
            places.push(chunk.locations);
        }
        let RowOrder { row_metadata, empty_rows, group_names, .. } = order;
        let is_series = transform.steps > 1 || transform.horizon > 0;
        let windows = is_series.then(|| Windows::new(&row_metadata, transform, &group_names));
        let future = windows.as_ref().map_or(&[][..], |windows| &windows.future);
        let mut warnings = self.file_warnings(&layout, &row_metadata)?;
        warnings.extend(
            empty_rows.non_empty().map(|rows| format!("empty rows get a prediction too: {rows}")),
        );
        warnings.extend(at_most_ten(
            encoder
                .columns
                .iter()
                .filter_map(|bound| decimals.warning(bound))
                .chain(checks.iter().flat_map(|check| check.warnings(future))),
        ));
        if let Some((at, steps)) = time.zip(TimeSteps::from_rows(&row_metadata)) {
            let has_dates = stats[at].dates > 0 || parsers[at].spelling.time_unit.is_some();
            warnings.extend(steps.warnings(&heads[at].name, has_dates, transform.step));
        }
        let diagnostics: Vec<_> = checks.iter().filter_map(SchemaCheck::diagnostic).collect();
        if !diagnostics.is_empty() {
            return Err(DataError::Diagnostics(Diagnostics(diagnostics)));
        }
        let (rows, ends) = examples(all, &row_metadata, windows.as_ref(), transform, problem);
        if rows.rows() == 0 {
            let (path, rows, expected) = (files.name().to_owned(), row_metadata.rows, rows.steps);
            return Err(DataError::TooFewRows { path, rows, expected });
        }
        warnings.extend(windows.iter().flat_map(|windows| windows.warnings.clone()));
        warnings.extend(targets.as_ref().and_then(TargetReader::warning));
        let known = targets.and_then(|targets| match &windows {
            None => targets.finish((0..row_metadata.rows).map(Some)),
            Some(windows) => {
                let later = windows.later_rows(row_metadata.rows, transform.horizon as usize);
                targets.finish(ends.iter().map(|end| later[*end as usize]))
            }
        });
        let per_example = |cells: Vec<String>| match ends.is_empty() {
            true => cells,
            false => ends.iter().map(|end| cells[*end as usize].clone()).collect(),
        };
        let kept = kept.into_iter().map(|(at, cells)| (heads[at].name.clone(), per_example(cells)));
        Ok(Unlabelled { kept: kept.collect(), rows, warnings, known, locations: places, ends })
    }

    /// What was skipped, or may be misread. Fails if a stray quote has swallowed rows.
    fn file_warnings(
        &self,
        layout: &ColumnMapping,
        row_metadata: &RowMetadata,
    ) -> Result<Vec<String>, DataError> {
        let files = &layout.files;
        if let Some(problem) = row_metadata.suspects.swallowed(NO_QUOTING)
            && self.quoting.is_none()
        {
            return Err(DataError::Key {
                key: "quoting",
                problem: format!("{problem}, and otherwise --quoting true"),
            });
        }
        let skipped =
            files.left_out().iter().chain(&*files.sibling_holdouts).cloned().chain(files.skipped());
        let mut warnings: Vec<String> =
            skipped.map(|what| format!("excluded: {what}")).chain(files.warnings()).collect();
        warnings.extend(
            layout.warnings.iter().cloned().chain(row_metadata.suspects.warnings(NO_QUOTING)),
        );
        Ok(warnings)
    }
}

impl ColumnMapping {
    /// The model's columns that the file has, each with its position there.
    fn columns<'a>(&self, transform: &'a Transform) -> impl Iterator<Item = (&'a Column, usize)> {
        transform
            .columns
            .iter()
            .filter_map(|column| Some((column, *self.positions.get(&column.place)?)))
    }

    /// A parser for each column of the file, with its spelling in training.
    fn parsers(&self, transform: &Transform, base: &Parser) -> Vec<Parser> {
        let mut parsers = base.for_columns(self.files.headers());
        for (column, at) in self.columns(transform) {
            parsers[at].spelling = column.spelling;
            parsers[at].spelling.numeric |= matches!(column.becomes, ColumnEncoding::Number { .. });
            // A gap mark that training never had cannot be a value either.
            parsers[at].spelling.gap_marks |=
                column.range.is_some() && !transform.notation.missing.is_empty();
        }
        parsers
    }
}

/// Formats given for this file replace those of training.
fn with_formats(trained: &Notation, formats: &[String]) -> Notation {
    match formats {
        [] => trained.clone(),
        _ => Notation { stated_dates: formats.to_vec(), dates: Vec::new(), ..trained.clone() },
    }
}

/// Collects what is needed to arrange rows into the windows of a time series.
#[derive(Default)]
struct RowOrder {
    time: Option<usize>,
    group: Option<usize>,
    /// The target's column, if its history is an input.
    history: Option<usize>,
    row_metadata: RowMetadata,
    empty_rows: Examples,
    group_names: HashMap<u64, String>,
}

impl RowOrder {
    fn add(
        &mut self,
        chunk: &Chunk,
        files: &Files,
        parsers: &[Parser],
        stats: &[ColumnStats],
    ) -> Result<(), DataError> {
        let row_metadata = &mut self.row_metadata;
        row_metadata.suspects.add(chunk, files);
        for row in 0..chunk.locations.len() {
            let cell = |column: usize| parsers[column].cell(&chunk.columns[column], row);
            let is_empty =
                |cells: &Cells| matches!(cells, Cells::Texts(texts) if texts.get(row).is_empty());
            if files.header().is_some() && chunk.columns.iter().all(is_empty) {
                self.empty_rows.add(|| chunk.locations.name(row));
            }
            if self.history.is_some_and(|column| cell(column).0 == CellValue::Missing) {
                row_metadata.rows_without_target.push((row_metadata.rows + row) as u32);
            }
            if let Some(at) = self.group {
                let hash = group_hash(cell(at), &parsers[at]);
                self.group_names
                    .entry(hash)
                    .or_insert_with(|| text_of(chunk, at, row, parsers[at].form));
                row_metadata.groups.push(hash);
            }
            if let Some(at) = self.time {
                let failed = || {
                    invalid_time_error(
                        &chunk.locations.name(row),
                        cell(at).1,
                        &stats[at],
                        "pass --dates",
                    )
                };
                row_metadata.times.push(parsers[at].value(cell(at)).ok_or_else(failed)?);
            }
        }
        row_metadata.rows += chunk.locations.len();
        Ok(())
    }
}

/// The examples to predict and, for a series, the last row of each.
fn examples(
    all: EncodedRows,
    row_metadata: &RowMetadata,
    windows: Option<&Windows>,
    transform: &Transform,
    problem: &Problem,
) -> (Partition, Vec<u32>) {
    let width = problem.inputs.width();
    let steps = transform.steps as usize;
    let target = |examples| match problem.task {
        Task::Classification { .. } => Target::Classes(vec![0; examples]),
        Task::Regression | Task::Own => Target::Values(vec![0.0; examples]),
    };
    let EncodedRows { numbers, categories, pixels } = all;
    let Some(Windows { series, .. }) = windows else {
        let starts = Vec::new();
        let target = target(row_metadata.rows);
        let rows = Partition { width, steps, starts, numbers, categories, pixels, target };
        return (rows, Vec::new());
    };
    let mut rows = Partition {
        width,
        steps,
        starts: Vec::new(),
        numbers: Vec::new(),
        categories: Vec::new(),
        pixels: Vec::new(),
        target: target(0),
    };
    let ends = rows.push_windows(&EncodedRows { numbers, categories, pixels }, series);
    rows.target = target(ends.len());
    (rows, ends)
}

/// A cell as in the file.
pub(crate) fn text_of(chunk: &Chunk, column: usize, row: usize, form: StorageType) -> String {
    match &chunk.columns[column] {
        Cells::Texts(texts) => texts.get(row).to_owned(),
        Cells::Numbers(numbers) if numbers[row].is_nan() => String::new(),
        Cells::Numbers(numbers) if form == StorageType::Flag => (numbers[row] != 0.0).to_string(),
        Cells::Numbers(numbers) if matches!(form, StorageType::Date | StorageType::Day) => {
            format_timestamp(form, numbers[row])
        }
        Cells::Numbers(numbers) => numbers[row].to_string(),
        Cells::Pixels(_) => chunk.locations.name(row),
    }
}
