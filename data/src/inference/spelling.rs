//! Infers the notation of the training data from the column statistics. A configured setting wins,
//! then the column's own cells, then the dialect and the other columns.

use crate::cell::timestamp::TimeUnit;
use crate::cell::{Notation, Parser, Spelling};
use crate::column_ref::ColumnRef;
use crate::inference::kind::key;
use crate::inference::look::Roles;
use crate::inference::marks::Marks;
use crate::inference::seen::{NEARLY_ALL, Seen};
use crate::source::files::Files;
use crate::source::format::Format;
use crate::spec::{DataSpec, KindName, TaskKind};
use std::ops::Range;

/// Spreadsheet serials of 1950 to 2050, and parts of the names that their columns tend to have.
const SERIALS: Range<f64> = 18_264.0..54_789.0;
const DATE_NAMES: [&str; 6] = ["date", "day", "time", "month", "datum", "fecha"];

/// The decimal marks of the columns that are read as numbers.
pub(crate) fn marks_of(spec: &DataSpec, roles: &Roles, columns: &[Seen]) -> Marks {
    let voters = columns
        .iter()
        .enumerate()
        .filter(|(at, it)| roles.may_be_numeric(spec, *at, &it.head.name));
    Marks::of_file(voters.map(|(_, seen)| seen))
}

/// The notation of the file, and a parser for each column.
pub(crate) fn infer(
    spec: &DataSpec,
    files: &Files,
    roles: &Roles,
    columns: &[Seen],
) -> (Notation, Vec<Parser>) {
    let mut notation = spec.notation(files);
    let marks = marks_of(spec, roles, columns);
    notation.decimal = marks.for_file(files, spec.decimal).unwrap_or('.');
    let is_shown = marks != Marks::default()
        && (marks.is_mixed() || notation.decimal == ',' || files.delimiter() != Some(','));
    notation.delimiter = files.delimiter().filter(|_| is_shown);
    let is_stated = spec.decimal.is_some() && !files.has_typed_numbers();
    let base = Parser::new(&notation, false);

    let mut orders = Vec::new();
    for order in
        columns.iter().filter(|it| it.is_mostly_dates()).filter_map(|it| it.date_evidence.order())
    {
        if !orders.contains(&order) {
            orders.push(order);
        }
    }
    let parser = |(at, seen): (usize, &Seen)| {
        let kind = spec.kinds.get(&seen.head.name).copied();
        let has_classes =
            spec.task == Some(TaskKind::Classification) || files.format() == Format::Images;
        let is_declared = kind == Some(KindName::Category)
            || roles.group == Some(at)
            || at == roles.target && has_classes;
        let is_categorical =
            is_declared || kind.is_none() && (!seen.is_mostly_numbers() || seen.holds_codes());
        let mut of_others = seen.date_evidence.candidates();
        of_others.retain(|it| orders.contains(it));
        let by_dialect = seen.marks.are_plain_points(files.delimiter()).then_some('.');
        let spelling = Spelling {
            dotted_months: seen.holds_dotted_months()
                && matches!(kind, None | Some(KindName::Date))
                && !is_declared,
            decimal: seen
                .marks
                .certain()
                .or(by_dialect)
                .filter(|it| !is_stated && *it != notation.decimal),
            date_order: seen.date_evidence.order().or((of_others.len() == 1).then(|| of_others[0])),
            time_unit: (kind == Some(KindName::Date) && seen.numbers > 0)
                .then(|| TimeUnit::of_range(seen.low, seen.high)),
            verbatim: is_categorical && seen.styles.would_merge(is_declared),
            numeric: !spec.dates.is_empty()
                && seen.numbers > 0
                && (seen.dates as f64) < NEARLY_ALL * seen.filled() as f64,
            percent: seen.units.iter().any(|unit| unit == "%"),
        };
        base.for_column(seen.head.form, spelling)
    };
    let parsers: Vec<Parser> = columns.iter().enumerate().map(parser).collect();
    for (seen, parser) in columns
        .iter()
        .zip(&parsers)
        .filter(|(seen, _)| seen.is_mostly_dates() && seen.date_evidence.unresolved == 0)
    {
        let format = seen.date_evidence.format(parser.spelling.date_order);
        let is_iso =
            |it: &String| it.replace('T', " ").starts_with("%Y-%m-%d ") || it == "%Y-%m-%d";
        let new = format.filter(|it| !is_iso(it) && !notation.dates.contains(it));
        notation.dates.extend(new);
    }
    (notation, parsers)
}

/// Warns of inferences about a used column that could be wrong.
pub(crate) fn doubts(
    spec: &DataSpec,
    files: &Files,
    file: Marks,
    seen: &Seen,
    parser: &Parser,
) -> Vec<String> {
    let name = &seen.head.name;
    let decimal = parser.decimal();
    let dates = &seen.date_evidence;
    let mut doubts = Vec::new();
    if let Some(example) = seen
        .first_ambiguous
        .as_ref()
        .filter(|_| seen.is_mostly_numbers() && !parser.spelling.verbatim)
    {
        let is_guess = seen.marks.certain().or(file.for_file(files, spec.decimal)).is_none()
            && (files.delimiter() == Some(';') || example.cell.contains(','));
        let is_contradicted =
            seen.marks.is_mixed() || seen.marks.certain().is_some_and(|it| it != decimal);
        // Outside semicolon files, `1,2` in another column may as well be a list.
        let is_borrowed = spec.decimal.is_none()
            && seen.marks.certain().is_none()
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
            doubts.push(format!("column {name}: {why}, and {example} is read as {value}; if that is wrong, set data.decimal = \"{other}\""));
        }
    }
    if let ([one, other, ..], true) = (&seen.units[..], seen.is_mostly_numbers()) {
        doubts.push(format!(
            "column {name} mixes the units {one} and {other}, which are dropped, not converted"
        ));
    }
    if parser.spelling.time_unit == Some(TimeUnit::Seconds) && seen.high.abs() < 1e8 {
        doubts.push(format!(
            "column {name} is read as Unix seconds, around 1970; for digits such as 210131, set data.dates = \"%y%m%d\""
        ));
    }
    if dates.stated.as_ref().is_some_and(|it| it.contains("%Z")) {
        doubts.push(format!("column {name}: an unknown or ambiguous zone such as IST is read as UTC; a numeric offset is exact"));
    }
    let may_be_serials = seen.is_mostly_numbers()
        && !spec.kinds.contains_key(name)
        && SERIALS.contains(&seen.low)
        && SERIALS.contains(&seen.high)
        && DATE_NAMES.iter().any(|it| name.to_lowercase().contains(it));
    if may_be_serials && spec.target != Some(ColumnRef::Name(name.clone())) {
        doubts.push(format!(
            "column {name} is read as numbers; if they are spreadsheet dates, set data.kinds.{} = \"date\"",
            key(name)
        ));
    }
    let has_short_years =
        dates.has_short_years || dates.stated.as_ref().is_some_and(|it| it.contains("%y"));
    if let Some(format) =
        dates.format(parser.spelling.date_order).filter(|_| seen.is_mostly_dates())
    {
        let others = dates.candidates().into_iter().filter_map(|it| dates.format(Some(it)));
        let others =
            others.filter(|it| *it != format && (has_short_years || !format.starts_with("%d.")));
        let mut notes: Vec<String> =
            others.map(|it| format!("data.dates = {it:?} would fit too")).collect();
        notes.extend(has_short_years.then(|| {
            "two-digit years are taken as 1970 to 2069, so write four digits for others".to_owned()
        }));
        if !notes.is_empty() {
            doubts.push(format!("column {name} is read as {format:?}: {}", notes.join("; ")));
        }
    }
    doubts
}
