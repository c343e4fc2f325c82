//! Infers the type of each column from the statistics of the first pass.

use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::error::DataError;
use crate::inference::column_stats::{ColumnStats, Example, NEARLY_ALL};
use crate::inference::scan::Scan;
use crate::inference::spelling::{ambiguity_warnings, numeric_column_marks};
use crate::inference::task::{InferredTask, ambiguous_task_warning, infer_task};
use crate::inference::type_mismatch::{ExpectedType, type_mismatch, unresolved_dates};
use crate::rows::{ImageSize, StorageType};
use crate::spec::{ColumnKind, DataSpec, TaskKind};

/// A wide table can have the same warning for every column.
const WARNINGS_MAX: usize = 20;

/// The inferred type of a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum InferredKind {
    Number,
    Date,
    Category,
    Image(ImageSize),
    /// Excluded from the features, with the reason.
    Unused(UnusedReason),
}

/// Why no model sees a column.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnusedReason {
    /// Its numbers only say which row it is.
    #[error("a row counter")]
    RowCounter,
    /// It holds dates whose format is ambiguous; the user is warned.
    #[error("{0}")]
    UnresolvedDates(String),
    #[error("{0}")]
    Other(&'static str),
}

/// The inferred column types and task of a data set.
pub(crate) struct InferredSchema {
    pub(crate) kinds: Vec<InferredKind>,
    pub(crate) task: InferredTask,
    /// One sentence each.
    pub(crate) warnings: Vec<String>,
}

/// Infers the kind of each column, and the task.
pub(crate) fn infer_schema(spec: &DataSpec, scan: &Scan) -> Result<InferredSchema, DataError> {
    let mut diagnostics = Vec::new();
    let mut warnings = Vec::new();
    let mut kinds = Vec::new();
    let marks = numeric_column_marks(spec, &scan.roles, &scan.columns);
    let doubts = |at: usize| {
        ambiguity_warnings(spec, scan.rows.data(), marks, &scan.columns[at], &scan.parsers[at])
    };
    for (at, stats) in scan.columns.iter().enumerate() {
        if at == scan.roles.target {
            warnings.extend(doubts(at));
            kinds.push(InferredKind::Unused(UnusedReason::Other("the target")));
            continue;
        }
        let kind = infer_kind(spec, scan, at, &mut diagnostics);
        match &kind {
            InferredKind::Number | InferredKind::Date => warnings.extend(doubts(at)),
            InferredKind::Unused(UnusedReason::UnresolvedDates(reason)) => {
                warnings.push(format!("column {} is not used: {reason}", stats.head.name))
            }
            _ => {}
        }
        kinds.push(kind);
    }
    if warnings.len() > WARNINGS_MAX {
        let more = warnings.split_off(WARNINGS_MAX).len();
        warnings.push(format!("{more} more warnings about columns are not shown"));
    }
    let target = &scan.columns[scan.roles.target];
    let task = infer_task(spec, scan, target, &mut diagnostics, &mut warnings);
    if let Some(header) = second_header_row(scan) {
        diagnostics = vec![header];
    }
    if !diagnostics.is_empty() {
        return Err(DataError::Diagnostics(Diagnostics(diagnostics)));
    }
    let task = task.expect("without a task there is a diagnostic");
    let has_images = kinds.iter().any(|kind| matches!(kind, InferredKind::Image(_)));
    if spec.task.is_none()
        && task.task == TaskKind::Classification
        && !has_images
        && !target.head.is_categorical
    {
        warnings.extend(ambiguous_task_warning(target, scan));
    }
    let images =
        kinds.iter().zip(&scan.columns).filter(|(kind, _)| matches!(kind, InferredKind::Image(_)));
    let images: Vec<&str> = images.map(|(_, stats)| &*stats.head.name).collect();
    if images.len() > 1 {
        let problem = format!(
            "the columns {} hold images, expected all but one of them here",
            images.join(", ")
        );
        return Err(DataError::Key { key: "leave_out", problem });
    }
    let is_used = |kind: &InferredKind| !matches!(kind, InferredKind::Unused(_));
    if !kinds.iter().any(is_used) && spec.horizon == 0 {
        // With no other feature, even a row counter is worth a try.
        for (kind, stats) in kinds.iter_mut().zip(&scan.columns) {
            if *kind == InferredKind::Unused(UnusedReason::RowCounter)
                && stats.head.name != target.head.name
            {
                *kind = InferredKind::Number;
            }
        }
    }
    Ok(InferredSchema { kinds, task, warnings })
}

/// Reports a first row with text in most columns of numbers, such as their units.
fn second_header_row(scan: &Scan) -> Option<Diagnostic> {
    let place = &scan.row_metadata.first_place;
    let numeric = scan.columns.iter().filter(|stats| stats.numbers > stats.texts);
    let names = numeric.clone().filter(|stats| (1..=3).contains(&(stats.texts - stats.codes)));
    let names = names.filter_map(|stats| stats.first_texts.cells.first());
    let names: Vec<Example> = names.filter(|text| text.place == *place).cloned().collect();
    (names.len() >= 2 && 2 * names.len() >= numeric.count()).then(|| {
        let problem = format!(
            "{place} has text in {} columns of numbers, like a second header row",
            names.len()
        );
        Diagnostic::new(
            problem,
            &names,
            "expected one header row: delete the others, or join them with the first".to_owned(),
        )
    })
}

/// Whether a column is the index of a table: pandas writes it without a name.
fn is_index(columns: &[ColumnStats], at: usize) -> bool {
    let stats = &columns[at];
    let numbers = stats.numbers > 2 && stats.numbers == stats.non_missing() && stats.missing == 0;
    let next_is_named = columns.get(1).is_some_and(|next| next.head.name != "column_1");
    let is_nameless = match &*stats.head.name {
        "column_0" => at == 0 && next_is_named,
        "Unnamed: 0" => true,
        "index" | "level_0" => stats.is_increasing,
        _ => false,
    };
    numbers && stats.all_integers && is_nameless
}

fn infer_kind(
    spec: &DataSpec,
    scan: &Scan,
    at: usize,
    diagnostics: &mut Vec<Diagnostic>,
) -> InferredKind {
    let stats = &scan.columns[at];
    let roles = &scan.roles;
    let unused = |why| InferredKind::Unused(UnusedReason::Other(why));
    if roles.excluded.contains(&at) {
        return unused("in data.leave_out");
    }
    match spec.kinds.get(&stats.head.name) {
        Some(ColumnKind::Category) => return InferredKind::Category,
        Some(ColumnKind::Number) => {
            diagnostics.extend(type_mismatch(
                stats,
                ExpectedType::NumbersOrFlags,
                &categorical_setting(stats),
            ));
            return InferredKind::Number;
        }
        Some(ColumnKind::Date) => {
            diagnostics.extend(type_mismatch(
                stats,
                ExpectedType::DatesOrNumbers,
                &categorical_setting(stats),
            ));
            return InferredKind::Date;
        }
        None => {}
    }
    let share = |cells: u64| cells as f64 / stats.non_missing() as f64;
    match stats.head.storage_type {
        StorageType::Image(size) => InferredKind::Image(size),
        _ if roles.group == Some(at) => unused("the group column"),
        _ if roles.split == Some(at) => unused("the split column"),
        _ if stats.non_missing() == 0 => unused("empty"),
        _ if stats.is_constant() && stats.missing == 0 => unused("constant"),
        _ if stats.is_consecutive && stats.numbers > row_counter_threshold(stats.first) => {
            InferredKind::Unused(UnusedReason::RowCounter)
        }
        _ if is_index(&scan.columns, at) => unused("the row index"),
        _ if spec.is_declared_categorical(&stats.head)
            && roles.time != Some(at)
            && share(stats.dates) < NEARLY_ALL
            && unresolved_dates(stats).is_none() =>
        {
            InferredKind::Category
        }
        _ if stats.holds_codes() => InferredKind::Category,
        _ if stats.is_mostly_numbers() => {
            diagnostics.extend(type_mismatch(
                stats,
                ExpectedType::Numbers,
                &categorical_setting(stats),
            ));
            InferredKind::Number
        }
        _ if stats.flags == stats.non_missing() => InferredKind::Number,
        _ if share(stats.dates) >= NEARLY_ALL => {
            diagnostics.extend(type_mismatch(
                stats,
                ExpectedType::Dates,
                &categorical_setting(stats),
            ));
            InferredKind::Date
        }
        _ => unresolved_dates(stats)
            .map(UnusedReason::UnresolvedDates)
            .map_or(InferredKind::Category, InferredKind::Unused),
    }
}

/// Consecutive integers are a row counter above this many rows. The limit is high unless they start
/// at 0 or 1, because a short run may be years.
fn row_counter_threshold(first: f64) -> u64 {
    if first == 0.0 || first == 1.0 { 2 } else { 1_000 }
}

/// The setting that declares the column categorical.
fn categorical_setting(stats: &ColumnStats) -> String {
    format!("data.kinds = {{ {} = \"category\" }}", toml_key(&stats.head.name))
}

/// Formats a name as a TOML key, quoted if necessary.
pub(crate) fn toml_key(name: &str) -> String {
    let is_bare = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    match !name.is_empty() && name.chars().all(is_bare) {
        true => name.to_owned(),
        false => format!("{name:?}"),
    }
}
