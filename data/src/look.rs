//! The first pass over the rows: what each column looks like, and what is needed of single rows to
//! split them. Decides only what later passes need to read cells at all: the decimal mark.

use crate::cell::{Cell, Notation, word_of};
use crate::column_ref::{ColumnRef, listed};
use crate::error::DataError;
use crate::examples::Examples;
use crate::files::Files;
use crate::format::Format;
use crate::labels::Labels;
use crate::marks::{self, Marks, NEARLY_ALL};
use crate::pass::{AllRows, Part, Side, Tell};
use crate::rows::{Cells, Chunk, Form};
use crate::seen::{Seen, meaning};
use crate::spec::{DataSpec, HeldBack};
use crate::suspect_rows::SuspectRows;

/// What the first pass has found.
pub(crate) struct Look {
    pub(crate) rows: AllRows,
    pub(crate) notation: Notation,
    pub(crate) columns: Vec<Seen>,
    pub(crate) roles: Roles,
    pub(crate) notes: Notes,
    /// A column with numbers such as `1.234`, if nothing tells what the mark parts.
    pub(crate) open_marks: Option<String>,
}

/// Columns that do more than feed a model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Roles {
    pub(crate) target: usize,
    pub(crate) time: Option<usize>,
    pub(crate) group: Option<usize>,
    pub(crate) split: Option<usize>,
    pub(crate) left_out: Vec<usize>,
}

/// What is kept of every row, as far as the split needs it: a few bytes each.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    pub(crate) rows: usize,
    /// The first row of each file that is held back, and what it is for.
    pub(crate) files: Vec<(usize, Side)>,
    pub(crate) labels: Labels,
    pub(crate) times: Vec<f64>,
    pub(crate) groups: Vec<u64>,
    pub(crate) sides: Vec<Option<Side>>,
    pub(crate) suspects: SuspectRows,
    /// Rows without a target.
    pub(crate) lacking: Vec<u32>,
    /// The first row without a time.
    pub(crate) not_a_time: Option<DataError>,
    /// Rows of which the column `split` does not say what they are for.
    pub(crate) odd_sides: Examples,
    /// About how many bytes a row takes in a partition.
    pub(crate) row_bytes: usize,
}

/// Goes through all rows.
pub(crate) fn look(spec: &DataSpec, tell: Tell) -> Result<Look, DataError> {
    let data = spec.source.find(spec.target.as_ref())?;
    let roles = Roles::find(spec, &data)?;
    let mut held_back = Vec::new();
    for (key, part, side) in
        [("validation", &spec.validation, Side::Validation), ("test", &spec.test, Side::Test)]
    {
        if let HeldBack::File(source) = part {
            let files = source.find(spec.target.as_ref()).and_then(|it| it.with_images_as(&data));
            let blamed = |error: DataError| DataError::Key { key, problem: error.to_string() };
            let files = files.map_err(blamed)?;
            let decimal = marks::notice(&files)?;
            held_back.push(Part { files, side: Some(side), decimal });
        }
    }
    let mut notation = spec.notation();
    let mut rows = AllRows::new(data, held_back, notation.decimal, tell);
    let (mut columns, mut notes, marks) = go_through(&rows, &notation, &roles)?;
    let delimiter = rows.data().delimiter();
    let decimal = spec.decimal.or_else(|| marks::decimal(&marks, delimiter));
    // Where commas part the cells, nobody expects another one in a number.
    let is_open = |marks: &Marks| decimal.is_none() && delimiter == Some(';') && marks.is_open();
    let open_marks = marks.iter().position(is_open).map(|at| columns[at].head.name.clone());
    let decimal = decimal.unwrap_or(notation.decimal);
    let forms = date_forms(&columns, &notation.dates);
    if decimal != notation.decimal || !forms.is_empty() {
        (notation.decimal, rows.decimal) = (decimal, decimal);
        notation.dates.extend(forms);
        (columns, notes, _) = go_through(&rows, &notation, &roles)?;
    }
    if let Some(problem) = notes.not_a_time.take() {
        return Err(problem);
    }
    if let Some(rows) = notes.odd_sides.any() {
        let problem = format!("{rows}, expected train, validation or test in each row");
        return Err(DataError::Key { key: "split", problem });
    }
    notes.odd_sides = Examples::default();
    notes.row_bytes = columns
        .iter()
        .map(|seen| match seen.head.form {
            Form::Image(size) => size.bytes(),
            _ => size_of::<f32>(),
        })
        .sum();
    Ok(Look { rows, notation, columns, roles, notes, open_marks })
}

fn go_through(
    rows: &AllRows,
    notation: &Notation,
    roles: &Roles,
) -> Result<(Vec<Seen>, Notes, Vec<Marks>), DataError> {
    let mut columns: Vec<Seen> = rows.heads()?.into_iter().map(Seen::new).collect();
    let (mut notes, mut marks) = (Notes::default(), Vec::new());
    let count = rows.go_through(false, |first, side, chunk| {
        for (seen, cells) in columns.iter_mut().zip(&chunk.columns) {
            let before = (seen.counts_rows, seen.rises);
            seen.add(cells, &chunk.places, notation);
            if side.is_some() {
                // Another file begins anew.
                (seen.counts_rows, seen.rises) = before;
            }
        }
        if side.is_none() && rows.data().format() == Format::Csv {
            marks::add(&mut marks, &chunk.columns);
            notes.suspects.add(chunk, rows.data().delimiter().unwrap_or(','));
        }
        if let Some(side) = side.filter(|side| notes.files.last().is_none_or(|it| it.1 != *side)) {
            notes.files.push((first, side));
        }
        notes.add(first, chunk, notation, roles, &columns);
        Ok(())
    })?;
    notes.rows = count;
    Ok((columns, notes, marks))
}

/// The forms in which columns hold dates, where only one is possible.
///
/// `01/02/2021` must not be the first of February in one column and the second of January in another:
/// the first column decides.
fn date_forms(columns: &[Seen], said: &[String]) -> Vec<String> {
    let mut forms: Vec<String> = Vec::new();
    let is_known = |forms: &[String], form: &str| {
        let other = form.replace("%d", "\0").replace("%m", "%d").replace('\0', "%m");
        said.iter().chain(forms).any(|known| *known == form || *known == other)
    };
    for seen in columns.iter().filter(|seen| seen.may_be_dates(NEARLY_ALL)) {
        if let [form] = seen.date_forms.left()[..]
            && !is_known(&forms, form)
        {
            forms.push(form.to_owned());
        }
    }
    forms
}

impl Notes {
    /// The rows of each series in the order of time.
    pub(crate) fn series(&self) -> Vec<Vec<u32>> {
        let key = |row: &u32| {
            let at = *row as usize;
            // The steps of different files are different series.
            let file = self.files.partition_point(|(first, _)| *first <= at);
            let group = (file, self.groups.get(at).copied().unwrap_or(0));
            (group, self.times.get(at).copied().unwrap_or(f64::from(*row)))
        };
        let mut rows: Vec<u32> = (0..self.rows as u32).collect();
        rows.sort_by(|a, b| {
            let ((group, time), (other, later)) = (key(a), key(b));
            group.cmp(&other).then(time.total_cmp(&later))
        });
        rows.chunk_by(|a, b| key(a).0 == key(b).0).map(<[u32]>::to_vec).collect()
    }

    fn add(
        &mut self,
        first: usize,
        chunk: &Chunk,
        notation: &Notation,
        roles: &Roles,
        columns: &[Seen],
    ) {
        let read = |column: usize, row: usize| {
            read(&chunk.columns[column], row, notation, columns[column].head.form)
        };
        for row in 0..chunk.places.len() {
            let (cell, text) = read(roles.target, row);
            self.labels.push(cell, text);
            if cell == Cell::Missing {
                self.lacking.push((first + row) as u32);
            }
            if let Some(column) = roles.time {
                let (cell, text) = read(column, row);
                self.times.push(match cell {
                    Cell::Date(time) | Cell::Number(time) => time,
                    _ => {
                        // Perhaps the form of the dates is still to be noticed.
                        let place = chunk.places.name(row);
                        let not_a_time = || not_a_time(&place, &columns[column].head.name, text);
                        self.not_a_time.get_or_insert_with(not_a_time);
                        f64::NAN
                    }
                });
            }
            if let Some(column) = roles.group {
                self.groups.push(group_of(read(column, row)));
            }
            if let Some(column) = roles.split {
                let (_, text) = read(column, row);
                self.sides.push(side_named(text));
                if side_named(text).is_none() {
                    self.odd_sides.add(|| format!("{}: {text:?}", chunk.places.name(row)));
                }
            }
        }
    }
}

/// What a cell stands for, and its text where it has one.
pub(crate) fn read<'a>(
    cells: &'a Cells,
    row: usize,
    notation: &Notation,
    form: Form,
) -> (Cell, &'a str) {
    match cells {
        Cells::Texts(texts) => (notation.read(texts.get(row)), texts.get(row)),
        Cells::Numbers(numbers) => match meaning(form, numbers[row]) {
            Cell::Flag(true) => (Cell::Flag(true), "true"),
            Cell::Flag(false) => (Cell::Flag(false), "false"),
            cell => (cell, ""),
        },
        Cells::Pixels(_) => (Cell::Missing, ""),
    }
}

/// A number that stands for a group: the same on every machine.
pub(crate) fn group_of((cell, text): (Cell, &str)) -> u64 {
    let hash = match cell {
        Cell::Number(number) => blake3::hash(word_of(number, text).as_bytes()),
        Cell::Date(moment) if text.is_empty() => blake3::hash(&moment.to_le_bytes()),
        _ => blake3::hash(text.as_bytes()),
    };
    u64::from_le_bytes(hash.as_bytes()[..8].try_into().expect("a hash has 32 bytes"))
}

fn side_named(text: &str) -> Option<Side> {
    match text.to_ascii_lowercase().as_str() {
        "train" | "training" => Some(Side::Training),
        "validation" | "valid" | "val" | "dev" => Some(Side::Validation),
        "test" => Some(Side::Test),
        _ => None,
    }
}

pub(crate) fn not_a_time(place: &str, column: &str, found: &str) -> DataError {
    let problem = format!(
        "{place}: {column} = {found:?}, expected a date or a number in each row; \
         data.dates says how dates are written"
    );
    DataError::Key { key: "time", problem }
}

impl Roles {
    /// Finds all columns that the study names; those that are not there are told at once.
    fn find(spec: &DataSpec, files: &Files) -> Result<Self, DataError> {
        let heads = files.open(false)?.heads().to_vec();
        let names: Vec<&str> = heads.iter().map(|head| head.name.as_str()).collect();
        let mut wrong = Vec::new();
        let mut place = |key: &'static str, column: &ColumnRef| {
            let found = column.place(files.name(), &names);
            found.map_err(|error| wrong.push((key, error.to_string()))).ok()
        };
        let natural = || files.natural_target().map(|name| ColumnRef::Name(name.to_owned()));
        let target = spec.target.clone().or_else(natural).ok_or_else(|| DataError::Key {
            key: "target",
            problem: format!("missing, expected one of {}", listed(&names)),
        })?;
        let target = place("target", &target);
        let [time, group, split] =
            [("time", &spec.time), ("group", &spec.group), ("split", &spec.split)]
                .map(|(key, column)| column.as_ref().and_then(|column| place(key, column)));
        let left_out = spec.leave_out.iter().filter_map(|column| place("leave_out", column));
        let left_out = left_out.collect();
        let kinds = spec.kinds.keys().map(|name| ("kinds", name));
        let scalings = spec.scalings.keys().map(|name| ("scaling", name));
        let named: Vec<_> = kinds.chain(scalings).collect();
        let places: Vec<_> =
            named.iter().map(|(key, name)| place(key, &ColumnRef::Name((*name).clone()))).collect();
        for ((key, name), at) in named.into_iter().zip(places) {
            if at.is_some() && at == target && !spec.is_series() {
                wrong.push((key, format!("{name} is the target; data.task says what it is")));
            }
        }
        match target {
            Some(target) if wrong.is_empty() => Ok(Self { target, time, group, split, left_out }),
            _ => Err(DataError::several(wrong)),
        }
    }
}
