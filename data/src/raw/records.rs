//! The rows of CSV, xlsx, Parquet and JSON files, with every cell as it was written.

use crate::cell::{as_iso, as_iso_day};
use crate::column_ref::listed;
use crate::error::DataError;
use crate::examples::Examples;
use crate::readers::delimited::dialect::Dialect;
use crate::readers::delimited::record::Record;
use crate::readers::delimited::records::Records;
use crate::readers::heads;
use crate::readers::json::json_objects::{Found, Objects};
use crate::readers::parquet::parquet_rows::{guarded, open_file};
use crate::rows::Form;
use crate::source::data_file::DataFile;
use crate::source::files::{Files, Reading};
use crate::source::{Hints, Source, path_columns};
use base64::prelude::{BASE64_STANDARD, Engine};
use parquet::file::reader::FileReader;
use parquet::record::Field;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};
use std::fmt;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Cell {
    /// From a format without types.
    Untyped(String),
    /// Bytes and non-finite numbers are objects with the one key `wallaby bytes` or `wallaby float`.
    Typed(Value),
}

impl Cell {
    pub(super) fn text(&self) -> Cow<'_, str> {
        match self {
            Cell::Untyped(text) | Cell::Typed(Value::String(text)) => text.into(),
            Cell::Typed(Value::Null) => "".into(),
            Cell::Typed(other) => other.to_string().into(),
        }
    }
}

pub(super) const FLOAT: &str = "wallaby float";

pub(super) fn float(number: f64) -> Value {
    if number.is_finite() { json!(number) } else { json!({ FLOAT: number.to_string() }) }
}

/// A row's file and line.
#[derive(Clone, Copy)]
pub(super) struct Place<'a>(&'a str, &'static str, u64);

impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}", self.0, self.1, self.2)
    }
}

/// Receives a row's location, column names and cells. Returns whether to continue.
type Each<'a> = dyn FnMut(Place<'_>, &[String], Vec<Cell>) -> Result<bool, DataError> + 'a;

/// The files of one table.
pub(super) struct Table(Files);

impl Table {
    /// `names` help to find the header.
    pub(super) fn open(source: &Source, names: Vec<&str>) -> Result<Self, DataError> {
        let files = Source { raw: true, ..source.clone() }
            .find_with(&Hints { names, ..Hints::default() })?;
        if matches!(files.reading, Reading::Numpy | Reading::Idx | Reading::Images(_)) {
            let problem = format!(
                "{} holds {}, expected CSV, xlsx, Parquet or JSON lines; data.format = \"files\" passes \
                 any files to a class",
                files.name(),
                files.format()
            );
            return Err(DataError::Key { key: "raw", problem });
        }
        Ok(Self(files))
    }

    pub(super) fn files(&self) -> &Files {
        &self.0
    }

    pub(super) fn name(&self) -> &str {
        self.0.name()
    }

    fn is_json(&self) -> bool {
        matches!(self.0.reading, Reading::JsonLines(_))
    }

    /// The names of all columns, in the order in which they first appear.
    pub(super) fn columns(&mut self) -> Result<Vec<String>, DataError> {
        let mut all = Vec::new();
        let mut seen = BTreeSet::new();
        let is_json = self.is_json();
        self.rows(&mut |_, names, _| {
            all.extend(names.iter().filter(|name| seen.insert((*name).clone())).cloned());
            Ok(is_json)
        })?;
        if all.is_empty() {
            return Err(DataError::NoRows {
                path: self.name().to_owned(),
                found: "is empty",
                expected: "rows",
            });
        }
        Ok(all)
    }

    /// Visits the `wanted` cells of each row. A key that only some JSON objects have is null in the
    /// others.
    pub(super) fn read(
        &self,
        wanted: &[String],
        mut each: impl FnMut(Place<'_>, &[Cell]) -> Result<(), DataError>,
    ) -> Result<(), DataError> {
        let (mut last, mut order): (Vec<String>, Vec<Option<usize>>) = Default::default();
        let mut unseen: BTreeSet<&str> = wanted.iter().map(String::as_str).collect();
        let missing = |path: &str, names: Vec<&str>| DataError::MissingColumns {
            path: path.to_owned(),
            names: listed(&names),
            hint: "",
        };
        self.rows(&mut |place, names, cells| {
            if last != names || order.is_empty() {
                let places: HashMap<&String, usize> = names.iter().zip(0..).collect();
                (last, order) =
                    (names.to_vec(), wanted.iter().map(|it| places.get(it).copied()).collect());
                unseen.retain(|name| !names.iter().any(|other| other == name));
                let lacking = wanted.iter().filter(|it| !places.contains_key(it));
                if !self.is_json() && order.contains(&None) {
                    return Err(missing(place.0, lacking.map(String::as_str).collect()));
                }
            }
            let cell =
                |at: &Option<usize>| at.map_or(Cell::Typed(Value::Null), |at| cells[at].clone());
            each(place, &order.iter().map(cell).collect::<Vec<_>>()).map(|()| true)
        })?;
        match unseen.is_empty() || order.is_empty() {
            true => Ok(()),
            false => Err(missing(self.name(), unseen.into_iter().collect())),
        }
    }

    fn rows(&self, each: &mut Each<'_>) -> Result<(), DataError> {
        for (at, file) in self.0.all().iter().enumerate() {
            let of_path = path_columns::of(&file.path, false);
            let mut each = |place: Place<'_>, names: &[String], mut cells: Vec<Cell>| {
                let mut names = Cow::from(names);
                for (name, value) in &of_path {
                    if !names.contains(name) {
                        names.to_mut().push(name.clone());
                        cells.push(Cell::Untyped(value.clone()));
                    }
                }
                each(place, &names, cells)
            };
            match &self.0.reading {
                Reading::Csv(dialects) | Reading::Xlsx(dialects) => {
                    delimited(file, dialects[at], &mut each)?
                }
                Reading::Parquet => parquet(file, &mut each)?,
                _ => objects(file, &mut each)?,
            }
        }
        Ok(())
    }
}

fn one(example: String) -> Examples {
    let mut examples = Examples::default();
    examples.add(|| example);
    examples
}

fn delimited(file: &DataFile, dialect: Dialect, each: &mut Each<'_>) -> Result<(), DataError> {
    let mut records = Records::open(file, dialect.syntax)?;
    let mut record = Record::default();
    for _ in 0..=dialect.title_rows {
        if !records.read(&mut record)? {
            return Ok(());
        }
    }
    if dialect.title_rows > 0 {
        file.skip(format!("{} rows above the table of {}", dialect.title_rows, file.name));
    }
    let names = record.iter().map(|cell| if dialect.header { cell } else { "" });
    let names = names.take(record.len().saturating_sub(dialect.header_excess));
    let names = dialect.row_names.then_some("").into_iter().chain(names);
    let names = heads::of(&file.name, names.map(|name| (name, Form::Text)))?;
    let names: Vec<String> = names.into_iter().map(|head| head.name).collect();
    let mut has_row = !dialect.header || records.read(&mut record)?;
    while has_row {
        let line = records.first_line;
        if record.len() < names.len() || record.iter().skip(names.len()).any(|it| !it.is_empty()) {
            return Err(DataError::Ragged {
                path: file.name.to_string(),
                expected: names.len(),
                rows: one(format!("line {line} has {}", record.len())),
                hint: "; quote values that contain the delimiter, or set data.quoting = false if quotes are \
                       part of the values",
            });
        }
        let cells = record.iter().take(names.len()).map(|it| Cell::Untyped(it.to_owned()));
        has_row = each(Place(&file.name, ":", line), &names, cells.collect())?
            && records.read(&mut record)?;
    }
    Ok(())
}

/// A JSON object with its keys in order.
struct Members(Vec<String>, Vec<Cell>);

impl<'de> Visitor<'de> for Members {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry()? {
            self.0.push(name);
            self.1.push(Cell::Typed(value));
        }
        Ok(self)
    }
}

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self(Vec::new(), Vec::new()))
    }
}

fn objects(file: &DataFile, each: &mut Each<'_>) -> Result<(), DataError> {
    let mut objects = Objects::open(file)?;
    let broken = |what| DataError::NotJson { path: file.name.to_string(), rows: one(what) };
    loop {
        let line = match objects.advance()? {
            Found::End => return Ok(()),
            Found::Other(line) => return Err(broken(format!("line {line}"))),
            Found::Object(line) => line,
        };
        let Members(names, cells) = serde_json::from_slice(objects.object())
            .map_err(|error| broken(format!("line {line} ({error})")))?;
        if !each(Place(&file.name, ":", line), &names, cells)? {
            return Ok(());
        }
    }
}

fn parquet(file: &DataFile, each: &mut Each<'_>) -> Result<(), DataError> {
    let reader = open_file(file)?;
    let fields = reader.metadata().file_metadata().schema().get_fields();
    let names: Vec<String> = fields.iter().map(|field| field.name().to_owned()).collect();
    let mut rows = guarded(&file.name, || reader.get_row_iter(None))?;
    for number in 1.. {
        let Some(row) = guarded(&file.name, || rows.next().transpose())? else { break };
        let cells = row.get_column_iter().map(|(_, field)| Cell::Typed(value(field))).collect();
        if !each(Place(&file.name, ", row ", number), &names, cells)? {
            break;
        }
    }
    Ok(())
}

fn value(field: &Field) -> Value {
    match field {
        Field::Null => Value::Null,
        Field::Bool(it) => json!(it),
        Field::Byte(it) => json!(it),
        Field::Short(it) => json!(it),
        Field::Int(it) | Field::TimeMillis(it) => json!(it),
        Field::Long(it) | Field::TimeMicros(it) => json!(it),
        Field::UByte(it) => json!(it),
        Field::UShort(it) => json!(it),
        Field::UInt(it) => json!(it),
        Field::ULong(it) => json!(it),
        Field::Float16(it) => float(it.to_f64()),
        Field::Float(it) => float(f64::from(*it)),
        Field::Double(it) => float(*it),
        Field::Decimal(_) => float(field.to_string().parse().unwrap_or(f64::NAN)),
        Field::Str(it) => json!(it),
        Field::Bytes(it) => json!({ "wallaby bytes": BASE64_STANDARD.encode(it.data()) }),
        Field::Date(days) => json!(as_iso_day(f64::from(*days) * 86_400.0)),
        Field::TimestampMillis(it) => json!(as_iso(*it as f64 / 1e3)),
        Field::TimestampMicros(it) => json!(as_iso(*it as f64 / 1e6)),
        Field::Group(row) => {
            row.get_column_iter().map(|(name, it)| (name.clone(), value(it))).collect()
        }
        Field::ListInternal(list) => list.elements().iter().map(value).collect(),
        Field::MapInternal(map) => {
            map.entries().iter().map(|(key, it)| json!([value(key), value(it)])).collect()
        }
    }
}
