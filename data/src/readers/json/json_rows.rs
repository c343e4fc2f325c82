//! The rows of a JSON file of objects. A first scan collects the keys of all objects, so a key may
//! first appear on the last line.

use crate::error::DataError;
use crate::examples::Examples;
use crate::readers::chunk_rows::chunk_rows;
use crate::readers::column_names::{self, COLUMNS_MAX};
use crate::readers::json::json_objects::{JsonItem, Objects};
use crate::readers::json::json_row::{JsonKeys, Row};
use crate::readers::list_length::feature_name;
use crate::rows::{
    Cells, Chunk, ColumnHeader, LocationUnit, RowLocations, RowReader, StorageType, Texts,
};
use crate::source::data_file::DataFile;

/// The keys of all objects in `files`.
///
/// # Errors
/// Some lines are not objects (all are reported together), or there is no scalar value.
pub(crate) fn keys(files: &[DataFile], reads_lists: bool) -> Result<JsonKeys, DataError> {
    let mut keys = JsonKeys::default();
    let mut row = Row::new();
    for file in files {
        let mut objects = Objects::open(file)?;
        let mut errors = Examples::default();
        loop {
            match objects.advance()? {
                JsonItem::End => break,
                JsonItem::Other(line) => errors.add(|| format!("line {line} (not an object)")),
                JsonItem::Object(line) => {
                    if let Err(error) = keys.read(objects.object(), &mut row) {
                        errors.add(|| explain(line, &error));
                    }
                }
            }
            if keys.all.len() > COLUMNS_MAX {
                let path = file.name.to_string();
                let columns = keys.all.len();
                return Err(DataError::TooManyColumns { path, columns, limit: COLUMNS_MAX });
            }
        }
        if let Some(rows) = errors.non_empty() {
            return Err(DataError::NotJson { path: file.name.to_string(), rows });
        }
    }
    if !reads_lists {
        keys.list_lengths.fill(None);
    }
    let path = || files[0].name.to_string();
    match (0..keys.all.len()).any(|index| list_features(&keys, index).is_ok()) {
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

/// The number of features in the lists of a key, `None` for scalars, or why the key is excluded.
fn list_features(keys: &JsonKeys, index: usize) -> Result<Option<usize>, &'static str> {
    match (keys.all[index].1, keys.list_lengths[index]) {
        (None, _) => Ok(None),
        (Some(_), Some(length)) => length.features().map(Some),
        (Some(description), None) => Err(description),
    }
}

/// The keys that are not read, each with the reason: `tags (a list)`.
pub(crate) fn excluded_keys(keys: &JsonKeys) -> Vec<String> {
    let reason = |index: usize| {
        Some(format!("{} ({})", keys.all[index].0, list_features(keys, index).err()?))
    };
    (0..keys.all.len()).filter_map(reason).collect()
}

/// The parser's message, with the line in the file.
fn explain(line: u64, error: &serde_json::Error) -> String {
    let line = line + error.line().saturating_sub(1) as u64;
    let message = error.to_string();
    let message = message.split(" at line ").next().unwrap_or_default();
    format!("line {line} ({message}, column {})", error.column())
}

/// An open file.
pub(crate) struct JsonRows {
    objects: Objects,
    keys: JsonKeys,
    heads: Vec<ColumnHeader>,
    /// The index of each key that is read, and the length of its lists.
    fields: Vec<(usize, Option<usize>)>,
}

impl JsonRows {
    /// Opens `file`, whose objects have no other keys than `keys`.
    pub(crate) fn open(file: &DataFile, keys: &JsonKeys) -> Result<Self, DataError> {
        let (mut fields, mut names) = (Vec::new(), Vec::new());
        for (index, (key, _)) in keys.all.iter().enumerate() {
            let Ok(length) = list_features(keys, index) else { continue };
            fields.push((index, length));
            match length {
                None => names.push(key.clone()),
                Some(length) => names.extend((0..length).map(|at| feature_name(key, at))),
            }
        }
        let heads = column_names::unique_headers(
            &file.name,
            names.iter().map(|name| (name.as_str(), StorageType::Text)),
        )?;
        Ok(Self { objects: Objects::open(file)?, keys: keys.clone(), heads, fields })
    }

    fn not_json_error(&self, row: String) -> DataError {
        let mut rows = Examples::default();
        rows.add(|| row);
        DataError::NotJson { path: self.objects.path().to_string(), rows }
    }
}

impl RowReader for JsonRows {
    fn headers(&self) -> &[ColumnHeader] {
        &self.heads
    }

    fn next(&mut self) -> Result<Option<Chunk>, DataError> {
        let mut columns = vec![Texts::default(); self.heads.len()];
        let mut numbers = Vec::new();
        let mut row = vec![String::new(); self.keys.all.len()];
        for _ in 0..chunk_rows(&self.heads) {
            let line = match self.objects.advance()? {
                JsonItem::End => break,
                JsonItem::Other(line) => return Err(self.not_json_error(format!("line {line}"))),
                JsonItem::Object(line) => line,
            };
            let read = self.keys.read(self.objects.object(), &mut row);
            read.map_err(|error| self.not_json_error(explain(line, &error)))?;
            numbers.push(line);
            let mut columns = columns.iter_mut();
            for (index, length) in &self.fields {
                let mut cells = row[*index].splitn(length.map_or(1, |length| length + 1), ',');
                for column in columns.by_ref().take(length.unwrap_or(1)) {
                    column.push(cells.next().unwrap_or_default());
                }
            }
        }
        if numbers.is_empty() {
            return Ok(None);
        }
        let places =
            RowLocations { path: self.objects.path().clone(), unit: LocationUnit::Line, numbers };
        Ok(Some(Chunk {
            locations: places,
            columns: columns.into_iter().map(Cells::Texts).collect(),
        }))
    }
}
