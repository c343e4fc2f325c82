//! The first pass over the rows: collects statistics of each column, and the per-row metadata that
//! the split needs.

use crate::cell::{CellValue, Notation, Parser};
use crate::column_ref::{ColumnRef, join_names};
use crate::error::DataError;
use crate::examples::Examples;
use crate::inference::column_stats::ColumnStats;
use crate::inference::labels::Labels;
use crate::inference::pass::{AllRows, FileGroup, ProgressCallback, Subset};
use crate::inference::suspect_rows::SuspectRows;
use crate::inference::{decimal_marks, spelling};
use crate::rows::{Chunk, StorageType};
use crate::source::Source;
use crate::source::files::Files;
use crate::spec::{ColumnKind, DataSpec, Holdout};
use std::collections::{BTreeSet, HashMap};

/// The result of the first pass.
pub(crate) struct Scan {
    pub(crate) rows: AllRows,
    pub(crate) notation: Notation,
    pub(crate) columns: Vec<ColumnStats>,
    pub(crate) roles: ColumnRoles,
    pub(crate) row_metadata: RowMetadata,
    pub(crate) parsers: Vec<Parser>,
}

/// The indices of the columns with a special role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ColumnRoles {
    pub(crate) target: usize,
    pub(crate) time: Option<usize>,
    pub(crate) group: Option<usize>,
    pub(crate) split: Option<usize>,
    pub(crate) excluded: BTreeSet<usize>,
}

/// What the split needs to know of every row: a few bytes each.
#[derive(Debug, Default)]
pub(crate) struct RowMetadata {
    pub(crate) rows: usize,
    /// The location of the first row.
    pub(crate) first_place: String,
    /// The first row of each holdout file, and its subset.
    pub(crate) holdout_starts: Vec<(usize, Subset)>,
    pub(crate) labels: Labels,
    pub(crate) times: Vec<f64>,
    pub(crate) groups: Vec<u64>,
    pub(crate) subsets: Vec<Option<Subset>>,
    pub(crate) suspects: SuspectRows,
    pub(crate) rows_without_target: Vec<u32>,
    /// The location and text of the first time cell that cannot be parsed.
    pub(crate) first_invalid_time: Option<(String, String)>,
    /// Rows whose `split` column names no subset.
    pub(crate) invalid_subsets: Examples,
    /// The approximate size of a row in a partition.
    pub(crate) row_bytes: usize,
}

/// Runs the first pass. Reads the rows a second time if the guessed spelling was wrong.
pub(crate) fn scan_data(spec: &DataSpec, on_progress: ProgressCallback) -> Result<Scan, DataError> {
    let find = |source: &Source| source.find(spec.target.as_ref());
    let data = find(&spec.source)?;
    let notation = spec.notation(&data);
    let roles = ColumnRoles::resolve(spec, &data)?;
    let mut holdout = Vec::new();
    for (key, part, subset) in
        [("validation", &spec.validation, Subset::Validation), ("test", &spec.test, Subset::Test)]
    {
        if let Holdout::File(source) = part {
            let files = find(source).and_then(|files| files.with_images_of(data.image()));
            let key_error = |error: DataError| DataError::Key { key, problem: error.to_string() };
            let files = files.map_err(key_error)?;
            let heads = data.headers().iter().enumerate();
            let ignored = heads.filter(|(at, head)| !roles.may_be_numeric(spec, *at, &head.name));
            let ignored = ignored.map(|(_, head)| &*head.name).collect();
            let marks =
                decimal_marks::infer_for_holdout(&files, &notation, spec.decimal, &ignored)?;
            holdout.push(FileGroup { files, subset: Some(subset), marks });
        }
    }
    let base = Parser::new(&notation).for_columns(data.headers());
    let infer = |columns: &[ColumnStats]| spelling::infer(spec, &data, &roles, columns);
    // The first rows nearly always show how the file is written, which saves a pass.
    let (_, guess) = infer(&ColumnStats::scan(&data, &base, 1)?);
    let mut rows = AllRows::new(data.clone(), holdout, on_progress);
    let (mut columns, mut row_metadata) = collect_stats(&mut rows, &guess, &roles)?;
    let (mut notation, parsers) = infer(&columns);
    if guess
        .iter()
        .zip(&parsers)
        .any(|(a, b)| (a.decimal(), a.spelling) != (b.decimal(), b.spelling))
    {
        (columns, row_metadata) = collect_stats(&mut rows, &parsers, &roles)?;
        notation.dates = infer(&columns).0.dates;
    }
    if let (Some((place, cell)), Some(time)) = (row_metadata.first_invalid_time.take(), roles.time)
    {
        return Err(invalid_time_error(&place, &cell, &columns[time], "set data.dates ="));
    }
    if let Some(rows) = row_metadata.invalid_subsets.non_empty() {
        let problem = format!(
            "{rows}, expected train, validation or test in each row, or true for validation and false for training"
        );
        return Err(DataError::Key { key: "split", problem });
    }
    row_metadata.invalid_subsets = Examples::default();
    row_metadata.row_bytes = columns
        .iter()
        .map(|stats| match stats.head.storage_type {
            StorageType::Image(size) => size.bytes(),
            _ => size_of::<f32>(),
        })
        .sum();
    Ok(Scan { rows, notation, columns, roles, row_metadata, parsers })
}

fn collect_stats(
    rows: &mut AllRows,
    parsers: &[Parser],
    roles: &ColumnRoles,
) -> Result<(Vec<ColumnStats>, RowMetadata), DataError> {
    rows.marks = parsers.iter().map(Parser::decimal).collect();
    let mut columns: Vec<ColumnStats> =
        rows.data().headers().iter().cloned().map(ColumnStats::new).collect();
    let mut row_metadata = RowMetadata::default();
    let count = rows.for_each_chunk(false, |first, subset, chunk| {
        for ((stats, cells), parser) in columns.iter_mut().zip(&chunk.columns).zip(parsers) {
            let before = (stats.is_consecutive, stats.is_increasing, stats.marks, stats.styles);
            stats.add(cells, &chunk.locations, parser);
            if subset.is_some() {
                // A held-out file has its own index and its own spelling.
                (stats.is_consecutive, stats.is_increasing, stats.marks, stats.styles) = before;
            }
        }
        if first == 0 {
            row_metadata.first_place = chunk.locations.name(0);
        }
        row_metadata.suspects.add(chunk, rows.files_of(subset));
        if let Some(subset) = subset.filter(|subset| {
            row_metadata.holdout_starts.last().is_none_or(|last| last.1 != *subset)
        }) {
            row_metadata.holdout_starts.push((first, subset));
        }
        row_metadata.add(first, chunk, parsers, roles);
        Ok(())
    })?;
    row_metadata.rows = count;
    Ok((columns, row_metadata))
}

impl RowMetadata {
    /// The rows of each series, sorted by time.
    pub(crate) fn series(&self) -> Vec<Vec<u32>> {
        let key = |row: &u32| {
            let at = *row as usize;
            // Rows of different files belong to different series.
            let file = self.holdout_starts.partition_point(|(first, _)| *first <= at);
            let group = (file, self.groups.get(at).copied().unwrap_or(0));
            (group, self.times.get(at).copied().unwrap_or(f64::from(*row)))
        };
        let mut rows: Vec<u32> = (0..self.rows as u32).collect();
        rows.sort_by(|a, b| {
            let (group, time) = key(a);
            let (other, later) = key(b);
            group.cmp(&other).then(time.total_cmp(&later))
        });
        rows.chunk_by(|a, b| key(a).0 == key(b).0).map(<[u32]>::to_vec).collect()
    }

    fn add(&mut self, first: usize, chunk: &Chunk, parsers: &[Parser], roles: &ColumnRoles) {
        let read = |column: usize, row: usize| parsers[column].cell(&chunk.columns[column], row);
        for row in 0..chunk.locations.len() {
            let (cell, text) = read(roles.target, row);
            self.labels.push(cell, text, &parsers[roles.target]);
            if cell == CellValue::Missing {
                self.rows_without_target.push((first + row) as u32);
            }
            if let Some(column) = roles.time {
                let (cell, text) = read(column, row);
                let time = parsers[column]
                    .value((cell, text))
                    .filter(|_| !matches!(cell, CellValue::Flag(_)));
                if time.is_none() {
                    self.first_invalid_time
                        .get_or_insert_with(|| (chunk.locations.name(row), text.to_owned()));
                }
                self.times.push(time.unwrap_or(f64::NAN));
            }
            if let Some(column) = roles.group {
                self.groups.push(group_hash(read(column, row), &parsers[column]));
            }
            if let Some(column) = roles.split {
                let (cell, text) = read(column, row);
                // A typed boolean has no text.
                let subset = match cell {
                    CellValue::Flag(flag) if text.is_empty() => parse_subset(&flag.to_string()),
                    _ => parse_subset(text),
                };
                self.subsets.push(subset);
                if subset.is_none() {
                    let shown = || match cell {
                        CellValue::Number(number) if text.is_empty() => number.to_string(),
                        _ => format!("{text:?}"),
                    };
                    self.invalid_subsets
                        .add(|| format!("{}: {}", chunk.locations.name(row), shown()));
                }
            }
        }
    }
}

/// A hash of the group's value that is the same on every machine.
pub(crate) fn group_hash((cell, text): (CellValue, &str), parser: &Parser) -> u64 {
    let hash = match cell {
        CellValue::Number(_) | CellValue::Text => {
            blake3::hash(parser.category((cell, text)).unwrap_or_default().as_bytes())
        }
        CellValue::Date(timestamp) if text.is_empty() => blake3::hash(&timestamp.to_le_bytes()),
        _ => blake3::hash(text.as_bytes()),
    };
    u64::from_le_bytes(hash.as_bytes()[..8].try_into().expect("a hash has 32 bytes"))
}

pub(crate) fn parse_subset(text: &str) -> Option<Subset> {
    match text.to_ascii_lowercase().as_str() {
        "train" | "training" | "false" => Some(Subset::Training),
        "validation" | "valid" | "val" | "dev" | "true" => Some(Subset::Validation),
        "test" => Some(Subset::Test),
        _ => None,
    }
}

/// The error for a time cell that cannot be parsed. `setting` is how the user configures a date
/// format.
pub(crate) fn invalid_time_error(
    place: &str,
    found: &str,
    stats: &ColumnStats,
    setting: &str,
) -> DataError {
    let fix = match stats.date_evidence.suggestions() {
        _ if found.is_empty() => "fill it in, or delete the row".to_owned(),
        _ if stats.date_evidence.is_inconsistent() => {
            "the column mixes day-first and month-first dates".to_owned()
        }
        Some(formats) => format!("for the order of day and month, {setting} {formats}"),
        None => format!("for another date format, {setting} \"%d.%m.%Y\" or the like"),
    };
    let problem = format!(
        "{place}: {} = {found:?}, expected a date or a number in each row; {fix}",
        stats.head.name
    );
    DataError::Key { key: "time", problem }
}

impl ColumnRoles {
    /// Whether the study lets a column be read as numbers.
    pub(crate) fn may_be_numeric(&self, spec: &DataSpec, at: usize, name: &str) -> bool {
        !self.excluded.contains(&at)
            && self.group != Some(at)
            && spec.kinds.get(name) != Some(&ColumnKind::Category)
    }

    /// Resolves every column that the study names. All missing ones are reported together.
    fn resolve(spec: &DataSpec, files: &Files) -> Result<Self, DataError> {
        let names: Vec<&str> = files.headers().iter().map(|head| head.name.as_str()).collect();
        let indices: HashMap<&str, usize> = names.iter().copied().zip(0..).collect();
        let hints: String = files.warnings().map(|warning| format!("; {warning}")).collect();
        let mut problems = Vec::new();
        let mut resolve_column = |key: &'static str, column: &ColumnRef| {
            if let ColumnRef::Name(name) = column
                && let Some(index) = indices.get(&**name)
            {
                return Some(*index);
            }
            let resolved = column.resolve(files.name(), &names);
            resolved.map_err(|error| problems.push((key, format!("{error}{hints}")))).ok()
        };
        let default_target = || files.natural_target().map(|name| ColumnRef::Name(name.to_owned()));
        let target = spec.target.clone().or_else(default_target).ok_or_else(|| DataError::Key {
            key: "target",
            problem: format!("missing, expected one of {}", join_names(&names)),
        })?;
        let target = resolve_column("target", &target);
        let [time, group, split] =
            [("time", &spec.time), ("group", &spec.group), ("split", &spec.split)].map(
                |(key, column)| column.as_ref().and_then(|column| resolve_column(key, column)),
            );
        let excluded =
            spec.leave_out.iter().filter_map(|column| resolve_column("leave_out", column));
        let excluded = excluded.collect();
        let kinds = spec.kinds.keys().map(|name| ("kinds", name));
        let scalings = spec.scalings.keys().map(|name| ("scaling", name));
        let named: Vec<_> = kinds.chain(scalings).collect();
        let indices: Vec<_> = named
            .iter()
            .map(|(key, name)| resolve_column(key, &ColumnRef::Name((*name).clone())))
            .collect();
        for ((key, name), at) in named.into_iter().zip(indices) {
            if let Some(found) = at.map(|at| names[at]).filter(|found| found != name) {
                problems.push((key, format!("no column {name:?}, expected {found:?}")));
            } else if at.is_some() && at == target && !spec.is_series() {
                problems.push((key, format!("{name} is the target; data.task says what it is")));
            }
        }
        match target {
            Some(target) if problems.is_empty() => {
                Ok(Self { target, time, group, split, excluded })
            }
            _ => Err(DataError::from_key_problems(problems)),
        }
    }
}
