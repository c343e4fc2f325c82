//! The columns, the task and the split of a raw table.

use super::columns::{TypeCandidates, coerce, number};
use super::records::{RawCell, RowLocation, Table};
use super::writer::{self, Writer};
use super::{Column, ColumnType, RawSpec, Schema};
use crate::cell::{Notation, Parser};
use crate::column_ref::ColumnRef;
use crate::diagnostic::counted;
use crate::error::DataError;
use crate::inference::labels::{LABELS_MAX, NO_LABEL};
use crate::inference::pass::{ProgressCallback, Subset};
use crate::inference::scan::{RowMetadata, parse_subset};
use crate::partition::split::{NO_EXAMPLE, Split, TEST, VALIDATION};
use crate::partition::write::PartitionFiles;
use crate::plan::ColumnSummary;
use crate::problem::{Problem, Task};
use crate::spec::{ColumnKind, DataSpec, Holdout, TaskKind};
use serde_json::Value;
use std::collections::HashMap;
use std::path::Path;

/// Unless `data.task` says so, a target with more distinct strings is free text.
const INFERRED_LABELS_MAX: usize = 1_000;
/// Likewise, one with more distinct integers is a quantity.
const INFERRED_INTEGERS_MAX: usize = 100;

/// An analysed raw table, ready to be partitioned.
pub struct RawPlan {
    rows: RawTables,
    split: Split,
    /// The class of each row.
    classes: Option<Vec<u32>>,
    missing: Vec<u64>,
    pub schema: Schema,
    /// Its task; [`Task::Own`] unless it has one target of classes or numbers.
    pub problem: Problem,
    /// Warnings, one sentence each.
    pub warnings: Vec<String>,
}

struct RawTables {
    tables: Vec<(Option<Subset>, Table)>,
    /// The columns of the schema, then those that only the split needs.
    names: Vec<String>,
    on_progress: ProgressCallback,
}

/// The columns that a study names.
struct ColumnSelection {
    /// Inputs, targets and the weight.
    kept: Vec<String>,
    targets: Vec<String>,
    weight: Option<String>,
    split: Option<String>,
    time: Option<String>,
    group: Option<String>,
}

impl RawTables {
    fn open(
        raw: &RawSpec,
        spec: &DataSpec,
        on_progress: ProgressCallback,
    ) -> Result<(Self, ColumnSelection), DataError> {
        let hints = raw.targets.iter().filter_map(|target| match target {
            ColumnRef::Name(name) => Some(name.as_str()),
            ColumnRef::Number(_) => None,
        });
        let mut table = Table::open(&spec.source, hints.clone().collect())?;
        let all = table.columns()?;
        let names: Vec<&str> = all.iter().map(String::as_str).collect();
        let find = |key, column: &ColumnRef| {
            let index = column
                .resolve(table.name(), &names)
                .map_err(|error| key_error(key, error.to_string()));
            index.map(|at| all[at].clone())
        };
        let find_all = |key, all: &[ColumnRef]| {
            all.iter().map(|column| find(key, column)).collect::<Result<Vec<_>, _>>()
        };
        let find_one = |key, column: &Option<ColumnRef>| {
            column.as_ref().map(|column| find(key, column)).transpose()
        };
        let targets = find_all("target", &raw.targets)?;
        let excluded = find_all("leave_out", &spec.leave_out)?;
        let weight = find_one("weight", &raw.weight)?;
        let split = find_one("split", &spec.split)?;
        let time = find_one("time", &spec.time)?;
        let group = find_one("group", &spec.group)?;
        for (name, kind) in &spec.kinds {
            if find("kinds", &ColumnRef::Name(name.clone()))? != *name
                || *kind != ColumnKind::Category
            {
                return Err(key_error(
                    "kinds",
                    format!(
                        "{name}: with data.raw, expected a column's exact name and \"category\", which keeps it as text"
                    ),
                ));
            }
        }
        let is_output = |name: &String| targets.contains(name) || weight.as_ref() == Some(name);
        let is_kept = |name: &&String| {
            is_output(name) || !excluded.contains(name) && split.as_ref() != Some(name)
        };
        let kept: Vec<String> = all.iter().filter(is_kept).cloned().collect();
        let others =
            [&split, &time, &group].into_iter().flatten().filter(|name| !kept.contains(name));
        let names = kept.iter().chain(others).cloned().collect();
        let mut rows = RawTables { tables: vec![(None, table)], names, on_progress };
        for (key, part, subset) in [
            ("validation", &spec.validation, Subset::Validation),
            ("test", &spec.test, Subset::Test),
        ] {
            if let Holdout::File(source) = part {
                let table = Table::open(source, hints.clone().collect());
                rows.tables.push((
                    Some(subset),
                    table.map_err(|error| key_error(key, error.to_string()))?,
                ));
            }
        }
        Ok((rows, ColumnSelection { kept, targets, weight, split, time, group }))
    }

    /// Collects what the split needs. `roles` are the columns of the weight, split, time and group.
    fn scan(
        &self,
        roles: [&Option<String>; 4],
        row_metadata: &mut RowMetadata,
        labels: &mut TargetValues,
    ) -> Result<usize, DataError> {
        let parser = Parser::new(&Notation::default());
        let [weight, split, time, group] =
            roles.map(|name| name.as_ref().map(|name| self.column_index(name)));
        self.for_each_row(|row, subset, place, cells| {
            let invalid_cell = |key, at: usize, expected: &str| {
                key_error(
                    key,
                    format!(
                        "{place}: {} = {:?}, expected {expected}",
                        self.names[at],
                        cells[at].text()
                    ),
                )
            };
            if let Some(subset) = subset.filter(|subset| {
                row_metadata.holdout_starts.last().is_none_or(|last| last.1 != *subset)
            }) {
                row_metadata.holdout_starts.push((row, subset));
            }
            if !labels.add(cells) {
                row_metadata.rows_without_target.push(row as u32);
            }
            if let Some(at) = weight {
                let value = coerce(&cells[at], ColumnType::Float).and_then(|cell| number(&cell));
                value
                    .filter(|weight| weight.is_finite() && *weight >= 0.0)
                    .ok_or_else(|| invalid_cell("weight", at, "a number of at least 0"))?;
            }
            if let Some(at) = split {
                let subset = parse_subset(cells[at].text().trim());
                row_metadata.subsets.push(Some(subset.ok_or_else(|| {
                    invalid_cell(
                        "split",
                        at,
                        "train, validation or test, or true for validation and false for training",
                    )
                })?));
            }
            if let Some(at) = time {
                let text = cells[at].text();
                let value = parser.value((parser.parse(text.trim()).0, text.trim()));
                row_metadata.times.push(
                    value
                        .ok_or_else(|| invalid_cell("time", at, "a number or an ISO 8601 date"))?,
                );
            }
            if let Some(at) = group {
                let hash = blake3::hash(cells[at].text().as_bytes());
                row_metadata.groups.push(u64::from_le_bytes(
                    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes"),
                ));
            }
            Ok(())
        })
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings: Vec<String> = Vec::new();
        for files in self.tables.iter().map(|(_, table)| table.files()) {
            let skipped = files.skipped().into_iter().chain(files.left_out().iter().cloned());
            warnings.extend(files.warnings().chain(skipped.map(|what| format!("skipped {what}"))));
            warnings.extend(files.sibling_holdouts.iter().filter(|_| self.tables.len() == 1).map(
                |path| format!("{path} is not used; data.validation or data.test can name it"),
            ));
        }
        warnings
    }

    fn for_each_row(
        &self,
        mut visit: impl FnMut(
            usize,
            Option<Subset>,
            RowLocation<'_>,
            &[RawCell],
        ) -> Result<(), DataError>,
    ) -> Result<usize, DataError> {
        let mut row = 0;
        for (subset, table) in &self.tables {
            table.read(&self.names, |place, cells| {
                visit(row, *subset, place, cells)?;
                row += 1;
                if row % 4096 == 0 {
                    (self.on_progress)(row);
                }
                Ok(())
            })?;
        }
        Ok(row)
    }

    fn column_index(&self, name: &str) -> usize {
        self.names.iter().position(|other| other == name).expect("all named columns are read")
    }
}

fn key_error(key: &'static str, problem: String) -> DataError {
    DataError::Key { key, problem }
}

impl RawPlan {
    pub(super) fn new(
        raw: &RawSpec,
        spec: &DataSpec,
        on_progress: ProgressCallback,
    ) -> Result<Self, DataError> {
        spec.check_holdout_fractions()?;
        let (rows, selection) = RawTables::open(raw, spec, on_progress)?;
        let ColumnSelection { kept, targets, weight, split, time, group } = selection;
        let is_output = |name: &String| targets.contains(name) || weight.as_ref() == Some(name);

        let mut candidates = vec![TypeCandidates::default(); kept.len()];
        let mut bytes = 0;
        let count = rows.for_each_row(|_, _, _, cells| {
            for (candidates, cell) in candidates.iter_mut().zip(cells) {
                candidates.add(cell);
            }
            bytes += cells.iter().map(|cell| cell.text().len() + 1).sum::<usize>();
            Ok(())
        })?;
        let column = |(name, candidates): (&String, &TypeCandidates)| Column {
            kind: if spec.kinds.contains_key(name) { ColumnType::Text } else { candidates.kind() },
            is_input: !is_output(name),
            name: name.clone(),
        };
        let columns = kept.iter().zip(&candidates).map(column).collect();
        let schema = Schema { columns, targets, weight };

        let mut row_metadata =
            RowMetadata { rows: count, row_bytes: bytes / count.max(1), ..RowMetadata::default() };
        let mut labels = TargetValues::new(&schema);
        rows.scan([&schema.weight, &split, &time, &group], &mut row_metadata, &mut labels)?;
        let (mut task, mut classes) = labels.task(spec.task)?;
        if let Some(positive) = &spec.positive {
            let (Task::Classification { labels }, Some(classes)) = (&mut task, &mut classes) else {
                return Err(key_error(
                    "positive",
                    "expected it only for binary classification".to_owned(),
                ));
            };
            crate::plan::move_positive_class_last(positive, labels, classes)?;
        }
        let mut warnings = rows.warnings();
        if task == Task::Own {
            row_metadata.rows_without_target.clear();
            let incomplete_targets = kept
                .iter()
                .zip(&candidates)
                .filter(|(name, column)| column.missing > 0 && schema.targets.contains(name));
            warnings.extend(incomplete_targets.map(|(name, column)| {
                let rows = counted(column.missing, "row", "rows");
                format!("the target {name} is missing in {rows}; among numbers that is NaN, which the loss must mask")
            }));
        } else if !row_metadata.rows_without_target.is_empty() {
            warnings.push(format!(
                "{} no target and are dropped",
                counted(row_metadata.rows_without_target.len() as u64, "row has", "rows have")
            ));
        }
        let split = Split::new(spec, &row_metadata, classes.as_deref())?;
        let target = (!schema.targets.is_empty()).then(|| schema.targets.join(", "));
        let problem = Problem { target, ..Problem::new(Vec::new(), task) };
        let missing = candidates.iter().map(|candidates| candidates.missing).collect();
        Ok(Self { rows, split, classes, missing, schema, problem, warnings })
    }

    /// A description of the files and their format.
    pub fn source(&self) -> String {
        let files = self.rows.tables[0].1.files();
        format!("{}: {files}", files.name())
    }

    /// The number of training, validation and test rows.
    pub fn rows(&self) -> [usize; 3] {
        [self.split.sizes.iter().sum(), self.split.validation, self.split.test]
    }

    /// The number of training partitions.
    pub fn partitions(&self) -> usize {
        self.split.sizes.len()
    }

    /// The columns that a model class receives.
    pub fn columns(&self) -> Vec<ColumnSummary> {
        let summary = |(column, missing): (&Column, &u64)| {
            let holds = match column.kind {
                ColumnType::Integer => "integers",
                ColumnType::Float => "numbers",
                ColumnType::Boolean => "booleans",
                ColumnType::Text => "strings",
                ColumnType::Integers => "lists of integers, of one length",
                ColumnType::Floats => "lists of numbers, of one length",
                ColumnType::Object => "lists, objects or mixed values",
            };
            let becomes = match column.is_input {
                true => "unchanged",
                false if self.schema.targets.contains(&column.name) => "a target",
                false => "the sample weight",
            };
            let name = column.name.clone();
            let missing = *missing;
            ColumnSummary { name, holds: holds.to_owned(), missing, becomes: becomes.to_owned() }
        };
        self.schema.columns.iter().zip(&self.missing).map(summary).collect()
    }

    /// Writes the partitions, the validation rows and the test rows into a folder.
    ///
    /// # Errors
    /// The data has changed, or the folder cannot be written.
    pub fn write_partitions(&self, folder: &Path) -> Result<PartitionFiles, DataError> {
        let count = self.partitions();
        let names = (0..count).map(|at| format!("partition-{at}")).chain(["validation".to_owned()]);
        let names = names.chain((self.split.test > 0).then(|| "test".to_owned()));
        let mut writer = Writer::new(names.map(|name| folder.join(name + ".jsonl")), &self.schema);
        let changed = || DataError::Changed { path: self.rows.tables[0].1.name().to_owned() };
        let value = (self.problem.task == Task::Regression)
            .then(|| self.rows.column_index(&self.schema.targets[0]));
        let mut line = Vec::new();
        let rows = self.rows.for_each_row(|row, _, place, cells| {
            let part = match *self.split.parts.get(row).ok_or_else(changed)? {
                NO_EXAMPLE => return Ok(()),
                VALIDATION => count,
                TEST => count + 1,
                part => part as usize,
            };
            let value = value.and_then(|at| number(&*coerce(&cells[at], ColumnType::Object)?));
            let target =
                self.classes.as_ref().map_or(Value::from(value), |classes| classes[row].into());
            line.clear();
            writer::row(&mut line, &target, cells, &self.schema, place)?;
            writer.add(part, &line)
        })?;
        if rows != self.split.parts.len() {
            return Err(changed());
        }
        let mut partitions = writer.finish()?;
        let mut held_out = partitions.split_off(count).into_iter();
        Ok(PartitionFiles {
            partitions,
            validation: held_out.next().expect("it was written"),
            test: held_out.next(),
        })
    }
}

/// The distinct values of a single scalar target, from which the task follows.
struct TargetValues {
    column: Option<(usize, ColumnType)>,
    codes: HashMap<String, u32>,
    rows: Vec<u32>,
}

impl TargetValues {
    fn new(schema: &Schema) -> Self {
        let is_target = |(_, column): &(usize, &Column)| schema.targets == [column.name.clone()];
        let column =
            schema.columns.iter().enumerate().find(is_target).map(|(at, column)| (at, column.kind));
        let is_scalar = |(_, kind): &(usize, ColumnType)| {
            matches!(
                kind,
                ColumnType::Integer | ColumnType::Float | ColumnType::Boolean | ColumnType::Text
            )
        };
        Self { column: column.filter(is_scalar), codes: HashMap::new(), rows: Vec::new() }
    }

    /// Adds a row, and returns whether it has a target.
    fn add(&mut self, cells: &[RawCell]) -> bool {
        let Some((at, kind)) = self.column else { return true };
        let label = match coerce(&cells[at], kind).as_deref() {
            Some(Value::String(text)) => Some(text.clone()).filter(|text| !text.is_empty()),
            Some(value) if kind == ColumnType::Float => {
                number(value).filter(|number| number.is_finite()).map(|number| number.to_string())
            }
            value => value.filter(|value| !value.is_null()).map(Value::to_string),
        };
        let has_target = label.is_some();
        let next = self.codes.len();
        let label = label.filter(|_| next <= LABELS_MAX);
        self.rows
            .push(label.map_or(NO_LABEL, |label| *self.codes.entry(label).or_insert(next as u32)));
        has_target
    }

    /// The task, and for classification the class of each row.
    fn task(self, configured: Option<TaskKind>) -> Result<(Task, Option<Vec<u32>>), DataError> {
        let Some((_, kind)) = self.column else {
            let problem = "expected it only with one target column of labels or numbers".to_owned();
            return if configured.is_some() {
                Err(key_error("task", problem))
            } else {
                Ok((Task::Own, None))
            };
        };
        let is_numeric = matches!(kind, ColumnType::Integer | ColumnType::Float);
        let mut labels: Vec<(f64, String, u32)> = self
            .codes
            .into_iter()
            .map(|(label, code)| (label.parse().unwrap_or(f64::INFINITY), label, code))
            .collect();
        labels.sort_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
        let count = labels.len();
        let has_classes = match (configured, labels.first()) {
            (_, None) => return Err(key_error("target", "every value is missing".to_owned())),
            (Some(task), _) => task == TaskKind::Classification,
            (None, Some((low, ..))) if is_numeric => {
                let is_range =
                    labels.iter().zip(0..).all(|(label, at)| label.0 == low + f64::from(at));
                let all_integers = labels.iter().all(|label| label.0.fract() == 0.0);
                all_integers
                    && (count == 2
                        || is_range && count <= INFERRED_INTEGERS_MAX && (0.0..=1.0).contains(low))
            }
            (None, _) => count <= INFERRED_LABELS_MAX && 2 * count <= self.rows.len().max(4),
        };
        match has_classes {
            true if !(2..=LABELS_MAX).contains(&count) => Err(key_error(
                "target",
                format!(
                    "has {} distinct values, expected 2 to {LABELS_MAX} classes",
                    if count > LABELS_MAX { "too many".to_owned() } else { count.to_string() }
                ),
            )),
            true => {
                let mut classes = vec![0; count];
                for (class, label) in (0..).zip(&labels) {
                    classes[label.2 as usize] = class;
                }
                let rows = self
                    .rows
                    .iter()
                    .map(|code| classes.get(*code as usize).copied().unwrap_or(NO_LABEL));
                Ok((
                    Task::Classification {
                        labels: labels.into_iter().map(|label| label.1).collect(),
                    },
                    Some(rows.collect()),
                ))
            }
            false if is_numeric => Ok((Task::Regression, None)),
            false if configured.is_some() => Err(key_error(
                "task",
                "regression: expected a target whose values are all numbers".to_owned(),
            )),
            false => Ok((Task::Own, None)),
        }
    }
}
