//! Infers the notation of the training data from the column statistics. A configured setting wins,
//! then the column's own cells, then the dialect and the other columns.

use crate::cell::quantity::is_gap_mark;
use crate::cell::timestamp::TimeUnit;
use crate::cell::{Notation, Parser, Spelling};
use crate::column_ref::ColumnRef;
use crate::inference::column_stats::{ColumnStats, NEARLY_ALL};
use crate::inference::decimal_marks::DecimalMarks;
use crate::inference::kind::toml_key;
use crate::inference::quantities;
use crate::inference::scan::ColumnRoles;
use crate::source::files::Files;
use crate::source::format::Format;
use crate::spec::{ColumnKind, DataSpec, TaskKind};
use std::ops::Range;

/// Spreadsheet serials of 1950 to 2050, and parts of the names that their columns tend to have.
const SERIALS: Range<f64> = 18_264.0..54_789.0;
const DATE_NAMES: [&str; 6] = ["date", "day", "time", "month", "datum", "fecha"];

/// The decimal marks of the columns that are read as numbers.
pub(crate) fn numeric_column_marks(
    spec: &DataSpec,
    roles: &ColumnRoles,
    columns: &[ColumnStats],
) -> DecimalMarks {
    let numeric_columns = columns
        .iter()
        .enumerate()
        .filter(|(at, stats)| roles.may_be_numeric(spec, *at, &stats.head.name));
    DecimalMarks::from_columns(numeric_columns.map(|(_, stats)| stats))
}

/// The notation of the file, and a parser for each column.
pub(crate) fn infer(
    spec: &DataSpec,
    files: &Files,
    roles: &ColumnRoles,
    columns: &[ColumnStats],
) -> (Notation, Vec<Parser>) {
    let mut notation = spec.notation(files);
    let marks = numeric_column_marks(spec, roles, columns);
    notation.decimal = marks.for_file(files, spec.decimal).unwrap_or('.');
    let is_shown = marks != DecimalMarks::default()
        && (marks.is_mixed() || notation.decimal == ',' || files.delimiter() != Some(','));
    notation.delimiter = files.delimiter().filter(|_| is_shown);
    let is_configured = spec.decimal.is_some() && !files.has_typed_numbers();
    let base = Parser::new(&notation);

    let mut orders = Vec::new();
    for order in columns
        .iter()
        .filter(|stats| stats.is_mostly_dates())
        .filter_map(|stats| stats.date_evidence.order())
    {
        if !orders.contains(&order) {
            orders.push(order);
        }
    }
    let reads_gap_marks =
        !notation.missing.is_empty() && !spec.present.iter().any(|value| is_gap_mark(value));
    let parser = |(at, stats): (usize, &ColumnStats)| {
        let kind = spec.kinds.get(&stats.head.name).copied();
        let has_classes =
            spec.task == Some(TaskKind::Classification) || files.format() == Format::Images;
        let is_declared = kind == Some(ColumnKind::Category)
            || roles.group == Some(at)
            || at == roles.target && has_classes;
        // A target with few values, such as `3 stars`, keeps them as its labels.
        let has_labels = at == roles.target && spec.task.is_none() && !stats.quantities.is_varied();
        let quantity = quantities::reading(stats, reads_gap_marks)
            .filter(|_| !is_declared)
            .filter(|reading| !has_labels || reading.unit.is_none() && !reading.time_of_day);
        let is_categorical = is_declared
            || quantity.is_none()
                && kind.is_none()
                && (!stats.is_mostly_numbers() || stats.holds_codes());
        let quantity = quantity.unwrap_or_default();
        let mut shared_orders = stats.date_evidence.candidates();
        shared_orders.retain(|order| orders.contains(order));
        let by_dialect = stats.marks.are_plain_points(files.delimiter()).then_some('.');
        let spelling = Spelling {
            dotted_months: stats.holds_dotted_months()
                && matches!(kind, None | Some(ColumnKind::Date))
                && !is_declared,
            decimal: stats
                .marks
                .certain()
                .or(quantity.decimal)
                .or(by_dialect)
                .filter(|mark| !is_configured && *mark != notation.decimal),
            date_order: stats
                .date_evidence
                .order()
                .or((shared_orders.len() == 1).then(|| shared_orders[0])),
            time_unit: (kind == Some(ColumnKind::Date) && stats.numbers > 0)
                .then(|| TimeUnit::infer_from_range(stats.min, stats.max)),
            verbatim: is_categorical && stats.styles.would_merge(is_declared),
            numeric: !spec.dates.is_empty()
                && stats.numbers > 0
                && (stats.dates as f64) < NEARLY_ALL * stats.non_missing() as f64,
            percent: stats.units.iter().any(|unit| unit == "%"),
            ..quantity
        };
        base.for_column(stats.head.storage_type, spelling)
    };
    let parsers: Vec<Parser> = columns.iter().enumerate().map(parser).collect();
    for (stats, parser) in columns
        .iter()
        .zip(&parsers)
        .filter(|(stats, _)| stats.is_mostly_dates() && stats.date_evidence.unresolved == 0)
    {
        let format = stats.date_evidence.format(parser.spelling.date_order);
        let is_iso = |format: &String| {
            format.replace('T', " ").starts_with("%Y-%m-%d ") || format == "%Y-%m-%d"
        };
        let new = format.filter(|format| !is_iso(format) && !notation.dates.contains(format));
        notation.dates.extend(new);
    }
    (notation, parsers)
}

/// Warns of inferences about a used column that could be wrong.
pub(crate) fn ambiguity_warnings(
    spec: &DataSpec,
    files: &Files,
    file: DecimalMarks,
    stats: &ColumnStats,
    parser: &Parser,
) -> Vec<String> {
    let name = &stats.head.name;
    let decimal = parser.decimal();
    let dates = &stats.date_evidence;
    let mut warnings = Vec::new();
    if let Some(example) = stats.first_ambiguous.as_ref()
        && stats.is_mostly_numbers()
        && !parser.spelling.verbatim
    {
        let is_guess = stats.marks.certain().or(file.for_file(files, spec.decimal)).is_none()
            && (files.delimiter() == Some(';') || example.cell.contains(','));
        let is_contradicted =
            stats.marks.is_mixed() || stats.marks.certain().is_some_and(|mark| mark != decimal);
        // Outside semicolon files, `1,2` in another column may as well be a list.
        let is_borrowed = spec.decimal.is_none()
            && stats.marks.certain().is_none()
            && file.certain() == Some(',')
            && files.delimiter() != Some(';')
            && !files.has_typed_numbers();
        if is_guess || is_contradicted || is_borrowed {
            let value = parser.value((parser.parse(&example.cell).0, "")).unwrap_or(f64::NAN);
            let other = crate::cell::number::other_mark(decimal);
            let why = match (is_guess, is_borrowed) {
                (true, _) => "the decimal mark cannot be inferred",
                (_, true) => "another column has decimal commas",
                _ => "other cells use another decimal mark",
            };
            warnings.push(format!("column {name}: {why}, and {example} is read as {value}; if that is wrong, set data.decimal = \"{other}\""));
        }
    }
    if let ([one, other, ..], true) = (&stats.units[..], stats.is_mostly_numbers()) {
        warnings.push(format!(
            "column {name} mixes the units {one} and {other}, which are dropped, not converted"
        ));
    }
    if stats.has_bare_fraction && stats.units == ["%"] && stats.is_mostly_numbers() {
        warnings.push(format!(
            "column {name} mixes percentages and fractions, and 12% is read as 12, not 0.12; write them one way"
        ));
    }
    if parser.spelling.time_unit == Some(TimeUnit::Seconds) && stats.max.abs() < 1e8 {
        warnings.push(format!(
            "column {name} is read as Unix seconds, around 1970; for digits such as 210131, set data.dates = \"%y%m%d\""
        ));
    }
    if dates.configured_format.as_ref().is_some_and(|format| format.contains("%Z")) {
        warnings.push(format!("column {name}: an unknown or ambiguous zone such as IST is read as UTC; a numeric offset is exact"));
    }
    let may_be_serials = stats.is_mostly_numbers()
        && !spec.kinds.contains_key(name)
        && SERIALS.contains(&stats.min)
        && SERIALS.contains(&stats.max)
        && DATE_NAMES.iter().any(|hint| name.to_lowercase().contains(hint));
    if may_be_serials && spec.target != Some(ColumnRef::Name(name.clone())) {
        warnings.push(format!(
            "column {name} is read as numbers; if they are spreadsheet dates, set data.kinds.{} = \"date\"",
            toml_key(name)
        ));
    }
    let has_short_years = dates.has_short_years
        || dates.configured_format.as_ref().is_some_and(|format| format.contains("%y"));
    if let Some(format) = dates.format(parser.spelling.date_order)
        && stats.is_mostly_dates()
    {
        let others = dates.candidates().into_iter().filter_map(|order| dates.format(Some(order)));
        let others = others
            .filter(|other| *other != format && (has_short_years || !format.starts_with("%d.")));
        let mut hints: Vec<String> =
            others.map(|other| format!("data.dates = {other:?} would fit too")).collect();
        hints.extend(has_short_years.then(|| {
            "two-digit years are taken as 1970 to 2069, so write four digits for others".to_owned()
        }));
        if !hints.is_empty() {
            warnings.push(format!("column {name} is read as {format:?}: {}", hints.join("; ")));
        }
    }
    warnings
}
