//! Rows to predict for: a file in any format whose target may be there or not, treated as the rows
//! that the model learnt from.

use crate::cell::Cell;
use crate::column_ref::{ColumnRef, listed};
use crate::encoder::{Encoded, Encoder};
use crate::error::DataError;
use crate::examples::Examples;
use crate::files::Files;
use crate::format::Format;
use crate::look::{Notes, group_of, not_a_time, read};
use crate::marks;
use crate::mistake::Mistakes;
use crate::partition::{Partition, Target};
use crate::problem::{Problem, Task};
use crate::rows::{Cells, Chunk, ColumnHead, Form, Places};
use crate::schema_check::SchemaCheck;
use crate::source::Source;
use crate::transform::{Becomes, Column, Transform, moment_as_text};
use std::borrow::Cow;

/// Rows to predict for, and what is to stand beside the answers.
#[derive(Debug, Clone, PartialEq)]
pub struct Unlabelled {
    /// The rows; their targets mean nothing.
    pub rows: Partition,
    /// The names of the columns that are kept, and their cells as in the file.
    pub kept: Vec<(String, Vec<String>)>,
    /// Where the rows differ from the training data, and what was skipped.
    pub warnings: Vec<String>,
    places: Vec<Places>,
    /// The row with which each example ends; empty if each row is an example.
    ends: Vec<u32>,
}

impl Unlabelled {
    /// Where an example stands in the file: of a series, its last step.
    pub fn place(&self, example: usize) -> String {
        let mut row = self.ends.get(example).map_or(example, |end| *end as usize);
        for places in &self.places {
            match row.checked_sub(places.len()) {
                Some(after) => row = after,
                None => return places.name(row),
            }
        }
        "a row".to_owned()
    }
}

impl Source {
    /// Reads rows to predict for. Columns are found by name where both files name them, else by
    /// place. The columns of `keep` are given back as they are.
    ///
    /// # Errors
    /// Columns that are missing; all cells that cannot be used, at once.
    pub fn read_unlabelled(
        &self,
        transform: &Transform,
        problem: &Problem,
        keep: &[ColumnRef],
    ) -> Result<Unlabelled, DataError> {
        self.read_unlabelled_with(None, transform, problem, keep)
    }

    /// As [`Source::read_unlabelled`]; a `decimal` mark that is given is not inferred from the rows.
    ///
    /// # Errors
    /// The same.
    pub fn read_unlabelled_with(
        &self,
        decimal: Option<char>,
        transform: &Transform,
        problem: &Problem,
        keep: &[ColumnRef],
    ) -> Result<Unlabelled, DataError> {
        let files = self.find_like(transform, problem)?;
        let mut transform = Cow::Borrowed(transform);
        let mut rows = files.open(true)?;
        let heads = rows.heads().to_vec();
        let (decimal, doubt) = match decimal {
            Some(decimal) => (decimal, None),
            None => marks::for_prediction(&files, transform.notation.decimal)?,
        };
        transform.to_mut().notation.decimal = decimal;
        let skipped = files
            .left_out()
            .iter()
            .filter(|_| matches!(files.format(), Format::Images | Format::Csv));
        let mut warnings: Vec<_> = skipped
            .chain(&*files.others)
            .map(|what| format!("left out: {what}"))
            .chain(doubt)
            .collect();
        let mut encoder = encoder(&transform, &heads, &files)?;
        let mut checks = encoder.schema_checks();
        let names: Vec<&str> = heads.iter().map(|head| head.name.as_str()).collect();
        let mut kept: Vec<(usize, Vec<String>)> = Vec::new();
        for column in keep {
            kept.push((column.place(files.name(), &names)?, Vec::new()));
        }
        let order = |name: &Option<String>| match name {
            Some(name) => ColumnRef::Name(name.clone()).place(files.name(), &names).map(Some),
            None => Ok(None),
        };
        let (time, group) = (order(&transform.time)?, order(&transform.group)?);
        let (mut all, mut places, mut notes) = (Encoded::default(), Vec::new(), Notes::default());
        // The past of the target, if the model is given it.
        let is_past =
            |column: &&Column| is_used(column) && Some(&column.name) == problem.target.as_ref();
        let past = transform.columns.iter().find(is_past);
        let past = past.and_then(|past| names.iter().position(|name| *name == past.name));
        let mut empty_rows = Examples::default();
        while let Some(chunk) = rows.next()? {
            let Encoded { numbers, categories, pixels } = encoder.encode(&chunk);
            checks.iter_mut().for_each(|check| check.add(&chunk, &transform));
            files.delimiter().inspect(|delimiter| notes.suspects.add(&chunk, *delimiter));
            if notes.rows == 0 && files.header() == Some(false) {
                warnings.extend(pandas_header(&chunk));
            }
            all.numbers.extend(numbers);
            all.categories.extend(categories);
            all.pixels.extend(pixels);
            let cell = |column: usize, row: usize| {
                read(&chunk.columns[column], row, &transform.notation, heads[column].form)
            };
            for row in 0..chunk.places.len() {
                let is_empty = |cells: &Cells| matches!(cells, Cells::Texts(texts) if texts.get(row).is_empty());
                if files.format() == Format::Csv && chunk.columns.iter().all(is_empty) {
                    empty_rows.add(|| chunk.places.name(row));
                }
                if past.is_some_and(|past| cell(past, row).0 == Cell::Missing) {
                    notes.lacking.push((notes.rows + row) as u32);
                }
                notes.groups.extend(group.map(|group| group_of(cell(group, row))));
                let Some(time) = time else { continue };
                match cell(time, row) {
                    (Cell::Date(moment) | Cell::Number(moment), _) => notes.times.push(moment),
                    (_, text) => {
                        return Err(not_a_time(&chunk.places.name(row), names[time], text));
                    }
                }
            }
            notes.rows += chunk.places.len();
            for (at, cells) in &mut kept {
                let cell = |row| text_of(&chunk, *at, row, heads[*at].form);
                cells.extend((0..chunk.places.len()).map(cell));
            }
            places.push(chunk.places);
        }
        warnings.extend(
            empty_rows.any().map(|rows| format!("empty rows get a prediction too: {rows}")),
        );
        let mut mistakes = encoder.mistakes();
        mistakes.extend(checks.iter().filter_map(SchemaCheck::mistake));
        warnings.extend(
            checks.iter().filter_map(SchemaCheck::warning).chain(notes.suspects.warnings()),
        );
        if !mistakes.is_empty() {
            return Err(DataError::Mistakes(Mistakes(mistakes)));
        }
        let (rows, ends) = examples(all, &notes, &transform, problem);
        if rows.rows() == 0 {
            let (path, rows, expected) = (files.name().to_owned(), notes.rows, rows.steps);
            return Err(DataError::TooFewRows { path, rows, expected });
        }
        let of_examples = |cells: Vec<String>| match ends.is_empty() {
            true => cells,
            false => ends.iter().map(|end| cells[*end as usize].clone()).collect(),
        };
        let kept = kept.into_iter().map(|(at, cells)| (heads[at].name.clone(), of_examples(cells)));
        Ok(Unlabelled { kept: kept.collect(), rows, warnings, places, ends })
    }

    /// The files of rows that are treated as those that `transform` was learnt from.
    fn find_like(&self, transform: &Transform, problem: &Problem) -> Result<Files, DataError> {
        // A name that the first line has, if that line has names.
        let known =
            transform.columns.iter().find(is_used).map(|it| ColumnRef::Name(it.name.clone()));
        let is_nameless = |(at, column): (usize, &Column)| column.name == format!("column_{at}");
        let header = match transform.columns.iter().map(|it| (it.place, it)).all(is_nameless) {
            true => self.header.or(Some(false)),
            false => self.header,
        };
        let files = Source { header, ..self.clone() }.find(known.as_ref())?;
        match problem.inputs.image {
            Some(image) => files.with_images_of(image.size),
            // Each row of a table gets a prediction. A row without a time has no place in a series.
            None if transform.time.is_none() && transform.steps == 1 => Ok(files.with_empty_rows()),
            None => Ok(files),
        }
    }
}

/// A first row of `0,1,2` or `,0,1,2`. It could be data, so it is only reported.
fn pandas_header(chunk: &Chunk) -> Option<String> {
    let cells: Vec<_> =
        (0..chunk.columns.len()).map(|at| text_of(chunk, at, 0, Form::Text)).collect();
    let names = cells.strip_prefix(&[String::new()]).unwrap_or(&cells);
    (names.len() > 1 && names.iter().enumerate().all(|(at, name)| *name == at.to_string())).then(|| format!(
        "{} looks like a pandas header, but is read as data because training had no header; write the \
         file with to_csv(header=False, index=False)", chunk.places.name(0)
    ))
}

fn is_used(column: &&Column) -> bool {
    !matches!(column.becomes, Becomes::Unused { .. })
}

/// What the model is asked, and of a series the row with which each example ends.
fn examples(
    all: Encoded,
    notes: &Notes,
    transform: &Transform,
    problem: &Problem,
) -> (Partition, Vec<u32>) {
    let (width, steps) = (problem.inputs.width(), transform.steps as usize);
    let target = |examples| match problem.task {
        Task::Classification { .. } => Target::Classes(vec![0; examples]),
        Task::Regression | Task::Own => Target::Values(vec![0.0; examples]),
    };
    let Encoded { numbers, categories, pixels } = all;
    if steps == 1 && transform.horizon == 0 {
        let (starts, target) = (Vec::new(), target(notes.rows));
        let rows = Partition { width, steps, starts, numbers, categories, pixels, target };
        return (rows, Vec::new());
    }
    let mut series = notes.series();
    for rows in &mut series {
        // What is still to come has no past: the last example ends before it.
        let is_known = |row: &u32| notes.lacking.binary_search(row).is_err();
        rows.truncate(rows.iter().rposition(is_known).map_or(0, |last| last + 1));
    }
    let mut rows = Partition {
        width,
        steps,
        starts: Vec::new(),
        numbers: Vec::new(),
        categories: Vec::new(),
        pixels: Vec::new(),
        target: target(0),
    };
    let ends = rows.push_windows(&Encoded { numbers, categories, pixels }, &series);
    rows.target = target(ends.len());
    (rows, ends)
}

/// Finds the columns of the transform by name, or by place in a file whose columns have no names.
fn encoder<'a>(
    transform: &'a Transform,
    heads: &[ColumnHead],
    files: &Files,
) -> Result<Encoder<'a>, DataError> {
    let by_name = |name: &str| heads.iter().position(|head| head.name == name);
    let is_nameless = |column: &Column| column.name == format!("column_{}", column.place);
    let by_place = names_no_columns(heads) || transform.columns.iter().all(is_nameless);
    // Without the target every column after it has moved by one.
    let places: Vec<usize> = transform.columns.iter().map(|column| column.place).collect();
    let moved = heads.len() == places.len();
    if by_place && heads.len() > places.len() + 1 {
        let (path, expected) = (files.name().to_owned(), places.len());
        let difference = format!("has {} columns, not {expected} and the target as", heads.len());
        let other = "the data that was learnt from".to_owned();
        return Err(DataError::Different { path, difference, other });
    }
    let place = |name: &str, place: usize| match by_place {
        false => by_name(name),
        true if moved => places.iter().position(|other| *other == place),
        true => Some(place).filter(|place| *place < heads.len()),
    };
    Encoder::new(transform, heads, place).map_err(|missing| {
        let (path, names) = (files.name().to_owned(), listed(&missing));
        let hint = match files.format() {
            Format::JsonLines => "; null stands for a missing value",
            _ => "",
        };
        DataError::MissingColumns { path, names, hint }
    })
}

/// Whether the names only say where columns are.
fn names_no_columns(heads: &[ColumnHead]) -> bool {
    heads.iter().enumerate().all(|(at, head)| head.name == format!("column_{at}"))
}

/// A cell as in the file.
pub(crate) fn text_of(chunk: &Chunk, column: usize, row: usize, form: Form) -> String {
    match &chunk.columns[column] {
        Cells::Texts(texts) => texts.get(row).to_owned(),
        Cells::Numbers(numbers) if numbers[row].is_nan() => String::new(),
        Cells::Numbers(numbers) if form == Form::Flag => (numbers[row] != 0.0).to_string(),
        Cells::Numbers(numbers) if matches!(form, Form::Date | Form::Day) => {
            moment_as_text(form, numbers[row])
        }
        Cells::Numbers(numbers) => numbers[row].to_string(),
        Cells::Pixels(_) => chunk.places.name(row),
    }
}
