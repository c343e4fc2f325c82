//! The rows of CSV, xlsx, Parquet and JSON files, with every cell as it was written.

use crate::cell::{as_iso, as_iso_day};
use crate::column_ref::join_names;
use crate::error::DataError;
use crate::examples::Examples;
use crate::readers::column_names;
use crate::readers::delimited::dialect::Dialect;
use crate::readers::delimited::record::CsvRecord;
use crate::readers::delimited::records::RecordReader;
use crate::readers::json::json_objects::{JsonItem, Objects};
use crate::readers::parquet::parquet_rows::{catch_corrupt, open_file};
use crate::rows::StorageType;
use crate::source::data_file::DataFile;
use crate::source::files::{Files, ReaderConfig};
use crate::source::{Hints, Source, path_columns};
use crate::transform::rules::Rules;
use base64::prelude::{BASE64_STANDARD, Engine};
use parquet::file::reader::FileReader;
use parquet::record::Field;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};
use std::fmt;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum RawCell {
    /// From a format without types.
    Untyped(String),
    /// Bytes and non-finite numbers are objects with the one key `wallaby bytes` or `wallaby float`.
    Typed(Value),
}

impl RawCell {
    pub(super) fn text(&self) -> Cow<'_, str> {
        match self {
            RawCell::Untyped(text) | RawCell::Typed(Value::String(text)) => text.into(),
            RawCell::Typed(Value::Null) => "".into(),
            RawCell::Typed(other) => other.to_string().into(),
        }
    }
}

pub(super) const FLOAT: &str = "wallaby float";

pub(super) fn float(number: f64) -> Value {
    if number.is_finite() { json!(number) } else { json!({ FLOAT: number.to_string() }) }
}

/// A row's file and line.
#[derive(Clone, Copy)]
pub(super) struct RowLocation<'a>(&'a str, &'static str, u64);

impl fmt::Display for RowLocation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}", self.0, self.1, self.2)
    }
}

/// Receives a row's location, column names and cells. Returns whether to continue.
type RowVisitor<'a> =
    dyn FnMut(RowLocation<'_>, &[String], Vec<RawCell>) -> Result<bool, DataError> + 'a;

/// The files of one table.
pub(super) struct Table(Files);

impl Table {
    /// `names` help to find the header.
    pub(super) fn open(source: &Source, names: Vec<&str>) -> Result<Self, DataError> {
        let files = Source { raw: true, ..source.clone() }
            .find_with(&Hints { names, ..Hints::default() })?;
        if matches!(
            files.reader_config,
            ReaderConfig::Numpy | ReaderConfig::Idx | ReaderConfig::Images(_)
        ) {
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
        matches!(self.0.reader_config, ReaderConfig::JsonLines(_))
    }

    /// The names of all columns, in the order in which they first appear.
    pub(super) fn columns(&mut self) -> Result<Vec<String>, DataError> {
        let mut all = Vec::new();
        let mut distinct = BTreeSet::new();
        let is_json = self.is_json();
        self.rows(&mut |_, names, _| {
            all.extend(names.iter().filter(|name| distinct.insert((*name).clone())).cloned());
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

    /// Visits the `requested` cells of each row. A key that only some JSON objects have is null in the
    /// others.
    pub(super) fn read(
        &self,
        requested: &[String],
        mut visit: impl FnMut(RowLocation<'_>, &[RawCell]) -> Result<(), DataError>,
    ) -> Result<(), DataError> {
        let (mut last, mut order): (Vec<String>, Vec<Option<usize>>) = Default::default();
        let mut unseen: BTreeSet<&str> = requested.iter().map(String::as_str).collect();
        let missing = |path: &str, names: Vec<&str>| DataError::MissingColumns {
            path: path.to_owned(),
            names: join_names(&names),
            hint: "",
        };
        self.rows(&mut |place, names, cells| {
            if last != names || order.is_empty() {
                let indices: HashMap<&String, usize> = names.iter().zip(0..).collect();
                (last, order) = (
                    names.to_vec(),
                    requested.iter().map(|name| indices.get(name).copied()).collect(),
                );
                unseen.retain(|name| !names.iter().any(|other| other == name));
                let absent = requested.iter().filter(|name| !indices.contains_key(name));
                if !self.is_json() && order.contains(&None) {
                    return Err(missing(place.0, absent.map(String::as_str).collect()));
                }
            }
            let cell =
                |at: &Option<usize>| at.map_or(RawCell::Typed(Value::Null), |at| cells[at].clone());
            visit(place, &order.iter().map(cell).collect::<Vec<_>>()).map(|()| true)
        })?;
        match unseen.is_empty() || order.is_empty() {
            true => Ok(()),
            false => Err(missing(self.name(), unseen.into_iter().collect())),
        }
    }

    fn rows(&self, visit: &mut RowVisitor<'_>) -> Result<(), DataError> {
        for (at, file) in self.0.all().iter().enumerate() {
            let path_values = path_columns::parse(&file.path, Rules::CURRENT);
            let mut visit = |place: RowLocation<'_>, names: &[String], mut cells: Vec<RawCell>| {
                let mut names = Cow::from(names);
                for (name, value) in &path_values {
                    if !names.contains(name) {
                        names.to_mut().push(name.clone());
                        cells.push(RawCell::Untyped(value.clone()));
                    }
                }
                visit(place, &names, cells)
            };
            match &self.0.reader_config {
                ReaderConfig::Csv(dialects) | ReaderConfig::Xlsx(dialects) => {
                    read_delimited(file, dialects[at], &mut visit)?
                }
                ReaderConfig::Parquet => read_parquet(file, &mut visit)?,
                _ => read_json_objects(file, &mut visit)?,
            }
        }
        Ok(())
    }
}

fn single_example(example: String) -> Examples {
    let mut examples = Examples::default();
    examples.add(|| example);
    examples
}

fn read_delimited(
    file: &DataFile,
    dialect: Dialect,
    visit: &mut RowVisitor<'_>,
) -> Result<(), DataError> {
    let mut records = RecordReader::open(file, dialect.syntax)?;
    let mut record = CsvRecord::default();
    for _ in 0..=dialect.title_rows {
        if !records.read(&mut record)? {
            return Ok(());
        }
    }
    if dialect.title_rows > 0 {
        file.record_skipped(format!(
            "{} rows above the table of {}",
            dialect.title_rows, file.name
        ));
    }
    let names = record.iter().map(|cell| if dialect.header { cell } else { "" });
    let names = names.take(record.len().saturating_sub(dialect.header_excess));
    let names = dialect.row_names.then_some("").into_iter().chain(names);
    let names =
        column_names::unique_headers(&file.name, names.map(|name| (name, StorageType::Text)))?;
    let names: Vec<String> = names.into_iter().map(|head| head.name).collect();
    let mut has_row = !dialect.header || records.read(&mut record)?;
    while has_row {
        let line = records.first_line;
        if record.len() < names.len()
            || record.iter().skip(names.len()).any(|cell| !cell.is_empty())
        {
            return Err(DataError::Ragged {
                path: file.name.to_string(),
                expected: names.len(),
                rows: single_example(format!("line {line} has {}", record.len())),
                hint: "; quote values that contain the delimiter, or set data.quoting = false if quotes are \
                       part of the values",
            });
        }
        let cells = record.iter().take(names.len()).map(|cell| RawCell::Untyped(cell.to_owned()));
        has_row = visit(RowLocation(&file.name, ":", line), &names, cells.collect())?
            && records.read(&mut record)?;
    }
    Ok(())
}

/// A JSON object with its keys in order.
struct Members(Vec<String>, Vec<RawCell>);

impl<'de> Visitor<'de> for Members {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry()? {
            self.0.push(name);
            self.1.push(RawCell::Typed(value));
        }
        Ok(self)
    }
}

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self(Vec::new(), Vec::new()))
    }
}

fn read_json_objects(file: &DataFile, visit: &mut RowVisitor<'_>) -> Result<(), DataError> {
    let mut objects = Objects::open(file)?;
    let broken =
        |what| DataError::NotJson { path: file.name.to_string(), rows: single_example(what) };
    loop {
        let line = match objects.advance()? {
            JsonItem::End => return Ok(()),
            JsonItem::Other(line) => return Err(broken(format!("line {line}"))),
            JsonItem::Object(line) => line,
        };
        let Members(names, cells) = serde_json::from_slice(objects.object())
            .map_err(|error| broken(format!("line {line} ({error})")))?;
        if !visit(RowLocation(&file.name, ":", line), &names, cells)? {
            return Ok(());
        }
    }
}

fn read_parquet(file: &DataFile, visit: &mut RowVisitor<'_>) -> Result<(), DataError> {
    let reader = open_file(file)?;
    let fields = reader.metadata().file_metadata().schema().get_fields();
    let names: Vec<String> = fields.iter().map(|field| field.name().to_owned()).collect();
    let mut rows = catch_corrupt(&file.name, || reader.get_row_iter(None))?;
    for number in 1.. {
        let Some(row) = catch_corrupt(&file.name, || rows.next().transpose())? else { break };
        let cells =
            row.get_column_iter().map(|(_, field)| RawCell::Typed(field_to_json(field))).collect();
        if !visit(RowLocation(&file.name, ", row ", number), &names, cells)? {
            break;
        }
    }
    Ok(())
}

fn field_to_json(field: &Field) -> Value {
    match field {
        Field::Null => Value::Null,
        Field::Bool(flag) => json!(flag),
        Field::Byte(number) => json!(number),
        Field::Short(number) => json!(number),
        Field::Int(number) | Field::TimeMillis(number) => json!(number),
        Field::Long(number) | Field::TimeMicros(number) => json!(number),
        Field::UByte(number) => json!(number),
        Field::UShort(number) => json!(number),
        Field::UInt(number) => json!(number),
        Field::ULong(number) => json!(number),
        Field::Float16(number) => float(number.to_f64()),
        Field::Float(number) => float(f64::from(*number)),
        Field::Double(number) => float(*number),
        Field::Decimal(_) => float(field.to_string().parse().unwrap_or(f64::NAN)),
        Field::Str(text) => json!(text),
        Field::Bytes(bytes) => json!({ "wallaby bytes": BASE64_STANDARD.encode(bytes.data()) }),
        Field::Date(days) => json!(as_iso_day(f64::from(*days) * 86_400.0)),
        Field::TimestampMillis(millis) => json!(as_iso(*millis as f64 / 1e3)),
        Field::TimestampMicros(micros) => json!(as_iso(*micros as f64 / 1e6)),
        Field::Group(row) => row
            .get_column_iter()
            .map(|(name, child)| (name.clone(), field_to_json(child)))
            .collect(),
        Field::ListInternal(list) => list.elements().iter().map(field_to_json).collect(),
        Field::MapInternal(map) => map
            .entries()
            .iter()
            .map(|(key, child)| json!([field_to_json(key), field_to_json(child)]))
            .collect(),
    }
}
