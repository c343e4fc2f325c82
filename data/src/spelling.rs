//! Infers how the training data is written from the counts of a pass. A stated setting wins, then
//! the column's own cells, then the other columns, then the delimiter.

use crate::cell::timestamp::TimeUnit;
use crate::cell::{Notation, Parser, Spelling};
use crate::files::Files;
use crate::format::Format;
use crate::look::Roles;
use crate::marks::Marks;
use crate::seen::{NEARLY_ALL, Seen};
use crate::spec::{DataSpec, KindName, TaskKind};

/// The notation of the file, and a parser for each column.
pub(crate) fn infer(
    spec: &DataSpec,
    files: &Files,
    roles: &Roles,
    columns: &[Seen],
) -> (Notation, Vec<Parser>) {
    let (mut notation, marks) = (spec.notation(files), Marks::of_file(columns));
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
        let spelling = Spelling {
            decimal: seen.marks.certain().filter(|it| !is_stated && *it != notation.decimal),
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

/// Inferences about a used column that could be wrong.
pub(crate) fn doubts(
    spec: &DataSpec,
    files: &Files,
    file: Marks,
    seen: &Seen,
    parser: &Parser,
) -> Vec<String> {
    let (name, decimal, dates) = (&seen.head.name, parser.decimal(), &seen.date_evidence);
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
        if is_guess || is_contradicted {
            let value = parser.value((parser.parse(&example.cell).0, "")).unwrap_or(f64::NAN);
            let other = crate::cell::number::other_mark(decimal);
            let why = if is_guess {
                "nothing shows the decimal mark"
            } else {
                "other cells use another decimal mark"
            };
            doubts.push(format!("column {name}: {why}, and {example} is read as {value}; if that is wrong, set data.decimal = \"{other}\""));
        }
    }
    if let ([one, other, ..], true) = (&seen.units[..], seen.is_mostly_numbers()) {
        doubts.push(format!(
            "column {name} mixes the units {one} and {other}, which are dropped, not converted"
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
