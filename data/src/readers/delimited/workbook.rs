//! Converts one sheet of an xlsx workbook to a temporary CSV file with a line for each sheet row,
//! so that title rows, totals and row numbers work as they do in text tables.

use crate::cell::case_folded;
use crate::error::DataError;
use crate::readers::delimited::dialect::SAMPLE_RECORDS;
use crate::readers::delimited::extent::Extent;
use crate::readers::delimited::formula;
use crate::source::data_file::DataFile;
use crate::source::format::Format;
use crate::source::input;
use calamine::{DataRef, Reader, SheetType, SheetVisible, Xlsx, XlsxError};
use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::{BufReader, BufWriter, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use tempfile::NamedTempFile;

/// The size of a sheet in Excel.
const ROWS_MAX: u32 = 1 << 20;
const COLUMNS_MAX: u32 = 1 << 14;

type Workbook = Xlsx<BufReader<File>>;

/// Converts the sheet named by `file#sheet` or by `configured`. By default, the first visible sheet
/// that has one of the columns `names`, or else any cell.
pub(crate) fn to_csv(
    mut file: DataFile,
    configured: Option<&str>,
    names: &HashSet<String>,
) -> Result<DataFile, DataError> {
    let path = file.name.clone();
    let bytes = BufReader::new(input::open(&file)?);
    let mut book = catch_corrupt(&path, || Xlsx::new(bytes))?;
    let sheets = book.sheets_metadata().to_vec();
    let sheets = sheets.iter().filter(|sheet| sheet.typ == SheetType::WorkSheet);
    let all: Vec<&str> = sheets.clone().map(|sheet| &*sheet.name).collect();
    let part = file.part.take();
    let sheet = match part.as_deref().or(configured) {
        Some(name) => *all
            .iter()
            .find(|candidate| case_folded(candidate) == case_folded(name))
            .ok_or_else(|| DataError::Key {
                key: "sheet",
                problem: format!("{path}: no sheet {name:?}, expected one of {all:?}"),
            })?,
        None => {
            let mut scored = Vec::new();
            for sheet in sheets.filter(|sheet| sheet.visible == SheetVisible::Visible) {
                scored.push((
                    catch_corrupt(&path, || relevance(&mut book, &sheet.name, names))?,
                    &*sheet.name,
                ));
            }
            scored.retain(|(relevance, _)| *relevance > 0);
            scored.sort_by_key(|(relevance, _)| std::cmp::Reverse(*relevance));
            let [(_, best), others @ ..] = &scored[..] else {
                return Err(DataError::NoRows {
                    path: path.to_string(),
                    found: "has no visible sheet with cells",
                    expected: "rows",
                });
            };
            let others: Vec<&str> = others.iter().map(|(_, name)| *name).collect();
            if !others.is_empty() {
                file.warnings.push(format!(
                    "{path}: sheet {best:?} is read, and {others:?} skipped; data.sheet \
                     (predict: --sheet) chooses another"
                ));
            }
            *best
        }
    };
    let total = catch_corrupt(&path, || totals_row(&mut book, sheet))?;
    file.warnings.extend(
        total.map(|row| format!("excluded: {path}:{}, the totals row of a table", row + 1)),
    );
    let warnings = catch_corrupt(&path, || uncomputed(&mut book, sheet))?;
    file.warnings.extend(warnings.iter().map(|warning| format!("{path}: {warning}")));
    let [all, visible] = catch_corrupt(&path, || extents(&mut book, sheet))?;
    let extent = if all.is_sparse() { visible } else { all };
    if extent.is_sparse() {
        return Err(DataError::Key { key: "path", problem: extent.sparseness(&path) });
    }
    Ok(file.with_content(catch_corrupt(&path, || convert(&mut book, sheet, total, &extent))?))
}

/// The extent of all cells, and that of the cells with more than white space. A sheet's own
/// `dimension` is optional, and counts formatted empty cells.
fn extents(book: &mut Workbook, sheet: &str) -> Result<[Extent; 2], XlsxError> {
    let [mut all, mut visible] = [Extent::EMPTY; 2];
    for_each_cell(book, sheet, |row, column, value| {
        all.add(row, column);
        if matches!(value, DataRef::Float(_)) || !text_of(value).trim().is_empty() {
            visible.add(row, column);
        }
        Ok(())
    })?;
    Ok([all, visible])
}

fn catch_corrupt<T>(
    path: &str,
    read: impl FnOnce() -> Result<T, XlsxError>,
) -> Result<T, DataError> {
    let result = catch_unwind(AssertUnwindSafe(read))
        .unwrap_or(Err(XlsxError::Unexpected("it is inconsistent")));
    result.map_err(|error| {
        input::corrupt_error(
            path,
            Format::Xlsx,
            match error {
                XlsxError::Io(error) => error,
                other => std::io::Error::other(other.to_string()),
            },
        )
    })
}

/// 0 for an empty sheet, 3 if its first row has one of `names`, 2 if an early row does, else 1.
fn relevance(book: &mut Workbook, sheet: &str, names: &HashSet<String>) -> Result<u8, XlsxError> {
    let mut cells = book.worksheet_cells_reader(sheet)?;
    let mut first = None;
    while let Some(cell) = cells.next_cell()? {
        let row = cell.get_position().0;
        let text = text_of(cell.get_value());
        if text.is_empty() {
            continue;
        }
        match row.abs_diff(*first.get_or_insert(row)) as usize {
            SAMPLE_RECORDS.. => break,
            below if names.contains(&case_folded(&text)) => return Ok(2 + u8::from(below == 0)),
            _ => {}
        }
    }
    Ok(u8::from(first.is_some()))
}

/// The one row with `SUBTOTAL` formulas, which Excel writes below a table. It may have no label.
fn totals_row(book: &mut Workbook, sheet: &str) -> Result<Option<u32>, XlsxError> {
    let mut cells = book.worksheet_cells_reader(sheet)?;
    let mut total = None;
    let mut last = 0;
    while let Some(cell) = cells.next_formula()? {
        last = cell.get_position().0;
        if cell.get_value().starts_with("SUBTOTAL(") && *total.get_or_insert(last) != last {
            return Ok(None);
        }
    }
    Ok(total.filter(|row| *row == last))
}

/// Warns of formulas that a script wrote: openpyxl stores no result, and XlsxWriter stores 0.
fn uncomputed(book: &mut Workbook, sheet: &str) -> Result<Vec<String>, XlsxError> {
    let mut cells = book.worksheet_cells_reader(sheet)?;
    // Each is a count, and the first one's position.
    let (mut empty, mut zeros) = (None, HashMap::new());
    let mut computed_columns = HashSet::new();
    while let Some(cell) = cells.next_cell_with_formula_metadata()? {
        let (row, column) = cell.pos;
        if cell.formula.is_some() && row < ROWS_MAX && column < COLUMNS_MAX {
            match cell.value {
                DataRef::Empty => empty.get_or_insert((0_u64, cell.pos)).0 += 1,
                value if text_of(&value) == "0" => {
                    zeros.entry(column).or_insert((0, cell.pos)).0 += 1;
                }
                _ => _ = computed_columns.insert(column),
            }
        }
    }
    zeros.retain(|column, _| !computed_columns.contains(column));
    let zeros = zeros.into_values().reduce(|a, b| (a.0 + b.0, a.1.min(b.1)));
    let findings = [
        (empty, "formulas without a stored result count as missing values"),
        (zeros, "a column's formulas all have the stored result 0, which may be a placeholder"),
    ];
    let warnings = findings.into_iter().filter_map(|(found, what)| {
        let (count, (row, column)) = found?;
        Some(format!(
            "{what} ({count}, the first in row {}, column {}); recalculate all cells in a \
             spreadsheet program and save the workbook",
            row + 1,
            column + 1
        ))
    });
    Ok(warnings.collect())
}

/// A vertically merged cell is repeated in each of its rows.
fn convert(
    book: &mut Workbook,
    sheet: &str,
    skipped: Option<u32>,
    extent: &Extent,
) -> Result<NamedTempFile, XlsxError> {
    let Extent { left, right, bottom, .. } = *extent;
    let merged = book.merge_cells_by_sheet_name(sheet)?;
    let last_rows: HashMap<_, _> = merged.iter().map(|range| (range.start, range.end.0)).collect();
    let mut out = BufWriter::new(NamedTempFile::new()?);
    // The text of each column, and the last row that it applies to.
    let mut cells = vec![(String::new(), 0); (right + 1).saturating_sub(left) as usize];
    let mut write = |cells: &[(String, u32)], row: u32| {
        let texts = cells.iter().map(|(text, last)| if row <= *last { &**text } else { "" });
        writeln!(out, "{}", texts.collect::<Vec<_>>().join(","))
    };
    let mut line = 0;
    for_each_cell(book, sheet, |row, column, value| {
        if Some(row) == skipped || row > bottom || !(left..=right).contains(&column) {
            return Ok(());
        }
        for finished_row in std::mem::replace(&mut line, row)..row {
            write(&cells, finished_row)?;
        }
        let text = formula::escape(&text_of(value)).replace(['\r', '\n'], " ").replace('"', "\"\"");
        let last = last_rows.get(&(row, column)).copied().unwrap_or(row).max(row);
        cells[(column - left) as usize] = (format!("\"{text}\""), last);
        Ok(())
    })?;
    write(&cells, line)?;
    Ok(out.into_inner().map_err(|error| error.into_error())?)
}

/// Visits the filled cells in reading order.
fn for_each_cell(
    book: &mut Workbook,
    sheet: &str,
    mut visit: impl FnMut(u32, u32, &DataRef<'_>) -> std::io::Result<()>,
) -> Result<(), XlsxError> {
    let mut cells = book.worksheet_cells_reader(sheet)?;
    let mut last = None;
    while let Some(cell) = cells.next_cell()? {
        let (row, column) = cell.get_position();
        if row >= ROWS_MAX
            || column >= COLUMNS_MAX
            || last.replace((row, column)) >= Some((row, column))
        {
            return Err(XlsxError::Unexpected("a cell is out of order or outside the sheet"));
        }
        if *cell.get_value() != DataRef::Empty {
            visit(row, column, cell.get_value())?;
        }
    }
    Ok(())
}

/// Dates in ISO 8601; durations and times of day in seconds.
fn text_of(value: &DataRef<'_>) -> String {
    match value {
        DataRef::Empty => String::new(),
        DataRef::Int(number) => number.to_string(),
        DataRef::Float(number) => number.to_string(),
        DataRef::Bool(flag) => flag.to_string(),
        DataRef::SharedString(text) => (*text).to_owned(),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => {
            text.clone()
        }
        DataRef::Error(error) => error.to_string(),
        DataRef::DateTime(time) if time.is_duration() || (0.0..1.0).contains(&time.as_f64()) => {
            ((time.as_f64() * 86_400e3).round() / 1e3).to_string()
        }
        // Some writers give dates before 1900 a negative serial.
        DataRef::DateTime(time) if time.as_f64() < 0.0 => crate::cell::timestamp::TimeUnit::Serial
            .to_unix_seconds(time.as_f64())
            .map(crate::cell::as_iso)
            .unwrap_or_default(),
        DataRef::DateTime(time) => {
            let (year, month, day, hour, minute, second, milli) = time.to_ymd_hms_milli();
            let text = format!(
                "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{milli:03}"
            );
            text.trim_end_matches(".000").trim_end_matches("T00:00:00").to_owned()
        }
    }
}
