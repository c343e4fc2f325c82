//! The rows of a JSON file of objects. A first scan collects the keys of all objects, so a key may
//! first appear on the last line.

use crate::error::DataError;
use crate::examples::Examples;
use crate::readers::chunk_rows::chunk_rows;
use crate::readers::heads::{self, COLUMNS_MAX};
use crate::readers::json::json_objects::{Found, Objects};
use crate::readers::json::json_row::{Keys, Row};
use crate::rows::{Cells, Chunk, ColumnHead, Form, PlaceUnit, Places, Rows, Texts};
use crate::source::data_file::DataFile;

/// The keys of all objects in `files`.
///
/// # Errors
/// Some lines are not objects (all are reported together), or there is no scalar value.
pub(crate) fn keys(files: &[DataFile]) -> Result<Keys, DataError> {
    let mut keys = Keys::default();
    let mut row = Row::new();
    for file in files {
        let mut objects = Objects::open(file)?;
        let mut mistakes = Examples::default();
        loop {
            match objects.advance()? {
                Found::End => break,
                Found::Other(line) => mistakes.add(|| format!("line {line} (not an object)")),
                Found::Object(line) => {
                    if let Err(error) = keys.read(objects.object(), &mut row) {
                        mistakes.add(|| explain(line, &error));
                    }
                }
            }
            if keys.all.len() > COLUMNS_MAX {
                let path = file.name.to_string();
                let columns = keys.all.len();
                return Err(DataError::TooManyColumns { path, columns, limit: COLUMNS_MAX });
            }
        }
        if let Some(rows) = mistakes.any() {
            return Err(DataError::NotJson { path: file.name.to_string(), rows });
        }
    }
    let path = || files[0].name.to_string();
    match keys.all.iter().any(|(_, nested)| nested.is_none()) {
        true => Ok(keys),
        false if keys.all.is_empty() => {
            Err(DataError::NoRows { path: path(), found: "is empty", expected: "rows" })
        }
        false => {
            let found = "has objects without scalar values";
            let expected = "an object for each row, such as {\"age\": 31}; \
                            pandas: to_json(orient=\"records\", lines=True)";
            Err(DataError::NoRows { path: path(), found, expected })
        }
    }
}

/// The keys whose values are lists or objects: `tags (a list)`.
pub(crate) fn left_out(keys: &Keys) -> Vec<String> {
    let reason = |(key, nested): &(String, Option<&str>)| Some(format!("{key} ({})", (*nested)?));
    keys.all.iter().filter_map(reason).collect()
}

/// The parser's message, with the line in the file.
fn explain(line: u64, error: &serde_json::Error) -> String {
    let line = line + error.line().saturating_sub(1) as u64;
    let told = error.to_string();
    let told = told.split(" at line ").next().unwrap_or_default();
    format!("line {line} ({told}, column {})", error.column())
}

/// An open file.
pub(crate) struct JsonRows {
    objects: Objects,
    keys: Keys,
    heads: Vec<ColumnHead>,
    /// The key index of each column.
    places: Vec<usize>,
}

impl JsonRows {
    /// Opens `file`, whose objects have no other keys than `keys`.
    pub(crate) fn open(file: &DataFile, keys: &Keys) -> Result<Self, DataError> {
        let all = keys.all.iter().enumerate();
        let flat = all.filter(|(_, (_, nested))| nested.is_none());
        let (places, names): (Vec<usize>, Vec<&str>) =
            flat.map(|(place, (key, _))| (place, key.as_str())).unzip();
        let heads = heads::of(&file.name, names.iter().map(|name| (*name, Form::Text)))?;
        Ok(Self { objects: Objects::open(file)?, keys: keys.clone(), heads, places })
    }

    fn broken(&self, row: String) -> DataError {
        let mut rows = Examples::default();
        rows.add(|| row);
        DataError::NotJson { path: self.objects.path().to_string(), rows }
    }
}

impl Rows for JsonRows {
    fn heads(&self) -> &[ColumnHead] {
        &self.heads
    }

    fn next(&mut self) -> Result<Option<Chunk>, DataError> {
        let mut columns = vec![Texts::default(); self.heads.len()];
        let mut numbers = Vec::new();
        let mut row = vec![String::new(); self.keys.all.len()];
        for _ in 0..chunk_rows(&self.heads) {
            let line = match self.objects.advance()? {
                Found::End => break,
                Found::Other(line) => return Err(self.broken(format!("line {line}"))),
                Found::Object(line) => line,
            };
            let read = self.keys.read(self.objects.object(), &mut row);
            read.map_err(|error| self.broken(explain(line, &error)))?;
            numbers.push(line);
            for (it, place) in columns.iter_mut().zip(&self.places) {
                it.push(&row[*place]);
            }
        }
        if numbers.is_empty() {
            return Ok(None);
        }
        let places = Places { path: self.objects.path().clone(), unit: PlaceUnit::Line, numbers };
        Ok(Some(Chunk { places, columns: columns.into_iter().map(Cells::Texts).collect() }))
    }
}
