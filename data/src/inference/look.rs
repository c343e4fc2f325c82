//! The first pass over the rows: collects statistics of each column, and the per-row metadata that
//! the split needs.

use crate::cell::{Cell, Notation, Parser};
use crate::column_ref::{ColumnRef, listed};
use crate::error::DataError;
use crate::examples::Examples;
use crate::inference::labels::Labels;
use crate::inference::pass::{AllRows, Part, Side, Tell};
use crate::inference::seen::Seen;
use crate::inference::suspect_rows::SuspectRows;
use crate::inference::{marks, spelling};
use crate::rows::{Chunk, Form};
use crate::source::Source;
use crate::source::files::Files;
use crate::spec::{DataSpec, HeldBack, KindName};
use std::collections::{BTreeSet, HashMap};

/// The result of the first pass.
pub(crate) struct Look {
    pub(crate) rows: AllRows,
    pub(crate) notation: Notation,
    pub(crate) columns: Vec<Seen>,
    pub(crate) roles: Roles,
    pub(crate) notes: Notes,
    pub(crate) parsers: Vec<Parser>,
}

/// The indices of the columns with a special role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Roles {
    pub(crate) target: usize,
    pub(crate) time: Option<usize>,
    pub(crate) group: Option<usize>,
    pub(crate) split: Option<usize>,
    pub(crate) left_out: BTreeSet<usize>,
}

/// What the split needs to know of every row: a few bytes each.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    pub(crate) rows: usize,
    /// The first row of each holdout file, and its subset.
    pub(crate) files: Vec<(usize, Side)>,
    pub(crate) labels: Labels,
    pub(crate) times: Vec<f64>,
    pub(crate) groups: Vec<u64>,
    pub(crate) sides: Vec<Option<Side>>,
    pub(crate) suspects: SuspectRows,
    pub(crate) lacking: Vec<u32>,
    /// The location and text of the first time cell that cannot be parsed.
    pub(crate) not_a_time: Option<(String, String)>,
    /// Rows whose `split` column names no subset.
    pub(crate) odd_sides: Examples,
    /// The approximate size of a row in a partition.
    pub(crate) row_bytes: usize,
}

/// Runs the first pass. Reads the rows a second time if the guessed spelling was wrong.
pub(crate) fn look(spec: &DataSpec, tell: Tell) -> Result<Look, DataError> {
    let stored = spec.stored.as_deref();
    let find = |source: &Source| {
        Source { legacy: stored.is_some(), legacy_files: stored.is_some(), ..source.clone() }
            .find(spec.target.as_ref())
    };
    let mut data = find(&spec.source)?;
    if let Some((_, transform)) = stored {
        data = data.with_images_of(transform.image())?;
    }
    let notation =
        stored.map_or_else(|| spec.notation(&data), |(_, transform)| transform.notation.clone());
    let roles = Roles::find(spec, &data)?;
    let mut held_back = Vec::new();
    for (key, part, side) in
        [("validation", &spec.validation, Side::Validation), ("test", &spec.test, Side::Test)]
    {
        if let HeldBack::File(source) = part {
            let files = find(source).and_then(|it| it.with_images_of(data.image()));
            let blamed = |error: DataError| DataError::Key { key, problem: error.to_string() };
            let files = files.map_err(blamed)?;
            let heads = data.heads().iter().enumerate();
            let ignored = heads.filter(|(at, head)| !roles.may_be_numeric(spec, *at, &head.name));
            let ignored = ignored.map(|(_, head)| &*head.name).collect();
            let stated = spec.decimal.filter(|_| stored.is_none());
            let marks = marks::of_held_out(&files, &notation, stated, &ignored)?;
            held_back.push(Part { files, side: Some(side), marks });
        }
    }
    let base = Parser::new(&notation, stored.is_some()).for_columns(data.heads());
    let infer = |columns: &[Seen]| match stored {
        Some(_) => (notation.clone(), base.clone()),
        None => spelling::infer(spec, &data, &roles, columns),
    };
    // The first rows nearly always show how the file is written, which saves a pass.
    let (_, guess) = infer(&Seen::scan(&data, &base, 1)?);
    let mut rows = AllRows::new(data.clone(), held_back, tell);
    let (mut columns, mut notes) = go_through(&mut rows, &guess, &roles)?;
    let (mut notation, parsers) = infer(&columns);
    if guess
        .iter()
        .zip(&parsers)
        .any(|(a, b)| (a.decimal(), a.spelling) != (b.decimal(), b.spelling))
    {
        (columns, notes) = go_through(&mut rows, &parsers, &roles)?;
        notation.dates = infer(&columns).0.dates;
    }
    if let (Some((place, cell)), Some(time)) = (notes.not_a_time.take(), roles.time) {
        return Err(not_a_time(&place, &cell, &columns[time], "set data.dates ="));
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
    Ok(Look { rows, notation, columns, roles, notes, parsers })
}

fn go_through(
    rows: &mut AllRows,
    parsers: &[Parser],
    roles: &Roles,
) -> Result<(Vec<Seen>, Notes), DataError> {
    rows.marks = parsers.iter().map(Parser::decimal).collect();
    let mut columns: Vec<Seen> = rows.data().heads().iter().cloned().map(Seen::new).collect();
    let mut notes = Notes::default();
    let count = rows.go_through(false, |first, side, chunk| {
        for ((seen, cells), parser) in columns.iter_mut().zip(&chunk.columns).zip(parsers) {
            let before = (seen.counts_rows, seen.rises, seen.marks, seen.styles);
            seen.add(cells, &chunk.places, parser);
            if side.is_some() {
                // A held-out file has its own index and its own spelling.
                (seen.counts_rows, seen.rises, seen.marks, seen.styles) = before;
            }
        }
        notes.suspects.add(chunk, rows.files_of(side));
        if let Some(side) =
            side.filter(|side| notes.files.last().is_none_or(|last| last.1 != *side))
        {
            notes.files.push((first, side));
        }
        notes.add(first, chunk, parsers, roles);
        Ok(())
    })?;
    notes.rows = count;
    Ok((columns, notes))
}

impl Notes {
    /// The rows of each series, sorted by time.
    pub(crate) fn series(&self) -> Vec<Vec<u32>> {
        let key = |row: &u32| {
            let at = *row as usize;
            // Rows of different files belong to different series.
            let file = self.files.partition_point(|(first, _)| *first <= at);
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

    fn add(&mut self, first: usize, chunk: &Chunk, parsers: &[Parser], roles: &Roles) {
        let read = |column: usize, row: usize| parsers[column].cell(&chunk.columns[column], row);
        for row in 0..chunk.places.len() {
            let (cell, text) = read(roles.target, row);
            self.labels.push(cell, text, &parsers[roles.target]);
            if cell == Cell::Missing {
                self.lacking.push((first + row) as u32);
            }
            if let Some(column) = roles.time {
                let (cell, text) = read(column, row);
                let time =
                    parsers[column].value((cell, text)).filter(|_| !matches!(cell, Cell::Flag(_)));
                if time.is_none() {
                    self.not_a_time
                        .get_or_insert_with(|| (chunk.places.name(row), text.to_owned()));
                }
                self.times.push(time.unwrap_or(f64::NAN));
            }
            if let Some(column) = roles.group {
                self.groups.push(group_of(read(column, row), &parsers[column]));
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

/// A hash of the group's value that is the same on every machine.
pub(crate) fn group_of((cell, text): (Cell, &str), parser: &Parser) -> u64 {
    let hash = match cell {
        Cell::Number(_) | Cell::Text => {
            blake3::hash(parser.category((cell, text)).unwrap_or_default().as_bytes())
        }
        Cell::Date(moment) if text.is_empty() => blake3::hash(&moment.to_le_bytes()),
        _ => blake3::hash(text.as_bytes()),
    };
    u64::from_le_bytes(hash.as_bytes()[..8].try_into().expect("a hash has 32 bytes"))
}

pub(crate) fn side_named(text: &str) -> Option<Side> {
    match text.to_ascii_lowercase().as_str() {
        "train" | "training" => Some(Side::Training),
        "validation" | "valid" | "val" | "dev" => Some(Side::Validation),
        "test" => Some(Side::Test),
        _ => None,
    }
}

/// The error for a time cell that cannot be parsed. `setting` is how the user configures a date
/// format.
pub(crate) fn not_a_time(place: &str, found: &str, seen: &Seen, setting: &str) -> DataError {
    let fix = match seen.date_evidence.suggestions() {
        _ if found.is_empty() => "fill it in, or delete the row".to_owned(),
        _ if seen.date_evidence.is_inconsistent() => {
            "the column mixes day-first and month-first dates".to_owned()
        }
        Some(formats) => format!("for the order of day and month, {setting} {formats}"),
        None => format!("for another date format, {setting} \"%d.%m.%Y\" or the like"),
    };
    let problem = format!(
        "{place}: {} = {found:?}, expected a date or a number in each row; {fix}",
        seen.head.name
    );
    DataError::Key { key: "time", problem }
}

impl Roles {
    /// Whether the study lets a column be read as numbers.
    pub(crate) fn may_be_numeric(&self, spec: &DataSpec, at: usize, name: &str) -> bool {
        !self.left_out.contains(&at)
            && self.group != Some(at)
            && spec.kinds.get(name) != Some(&KindName::Category)
    }

    /// Resolves every column that the study names. All missing ones are reported together.
    fn find(spec: &DataSpec, files: &Files) -> Result<Self, DataError> {
        let names: Vec<&str> = files.heads().iter().map(|head| head.name.as_str()).collect();
        let places: HashMap<&str, usize> = names.iter().copied().zip(0..).collect();
        let hints: String = files.warnings().map(|warning| format!("; {warning}")).collect();
        let mut wrong = Vec::new();
        let mut place = |key: &'static str, column: &ColumnRef| {
            if let ColumnRef::Name(name) = column
                && let Some(place) = places.get(&**name)
            {
                return Some(*place);
            }
            let found = column.place(files.name(), &names);
            found.map_err(|error| wrong.push((key, format!("{error}{hints}")))).ok()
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
            if let Some(found) = at.map(|at| names[at]).filter(|found| found != name) {
                wrong.push((key, format!("no column {name:?}, expected {found:?}")));
            } else if at.is_some() && at == target && !spec.is_series() {
                wrong.push((key, format!("{name} is the target; data.task says what it is")));
            }
        }
        match target {
            Some(target) if wrong.is_empty() => Ok(Self { target, time, group, split, left_out }),
            _ => Err(DataError::several(wrong)),
        }
    }
}
