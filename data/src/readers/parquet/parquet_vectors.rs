//! Spark ML vectors and numeric lists of one length, which become the columns `name[0]`, `name[1]`, ….

use crate::error::DataError;
use crate::readers::list_length::ListLength;
use crate::readers::parquet::parquet_rows::{catch_corrupt, open_file};
use crate::rows::Cells;
use crate::source::data_file::DataFile;
use parquet::basic::{ConvertedType, Repetition, Type};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::DataType;
use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader, RowGroupReader};
use parquet::schema::types::{ColumnDescPtr, ColumnDescriptor};
use std::collections::BTreeMap;
use std::ops::Range;

/// Rows read at a time while lengths are compared.
const SCAN_ROWS: usize = 256;

/// Spark's tag of a sparse vector.
const SPARSE: f64 = 0.0;

/// The length of each vector column, by name.
pub(crate) type VectorLengths = BTreeMap<String, ListLength>;

/// Where a vector is in a file's schema.
#[derive(Debug, Clone)]
pub(crate) struct VectorColumn {
    pub(crate) name: String,
    /// One leaf for a list; `type`, `size`, `indices` and `values` for a Spark vector.
    pub(crate) leaves: Range<usize>,
}

/// The vector that starts at leaf `first`, if there is one.
pub(crate) fn vector_at(leaves: &[ColumnDescPtr], first: usize) -> Option<VectorColumn> {
    if let Some([tag, size, indices, values]) = leaves.get(first..first + 4)
        && let Some(name) = tag.path().string().strip_suffix(".type")
        && size.path().string() == format!("{name}.size")
        && [tag, size].iter().all(|leaf| leaf.max_rep_level() == 0 && is_number(leaf))
        && list_path(indices).is_some_and(|path| path.join(".") == format!("{name}.indices"))
        && list_path(values).is_some_and(|path| path.join(".") == format!("{name}.values"))
    {
        return Some(VectorColumn { name: name.to_owned(), leaves: first..first + 4 });
    }
    // A list inside another struct may be part of an encoding, as the values of a sparse matrix are.
    match list_path(&leaves[first])? {
        [name] => Some(VectorColumn { name: name.clone(), leaves: first..first + 1 }),
        _ => None,
    }
}

/// The path of the list whose elements are the numbers of this leaf.
fn list_path(leaf: &ColumnDescriptor) -> Option<&[String]> {
    if leaf.max_rep_level() != 1 || !is_number(leaf) {
        return None;
    }
    let path = leaf.path().parts();
    match path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [_, .., "list", "element" | "item"] | [_, .., "bag", "array" | "array_element"] => {
            Some(&path[..path.len() - 2])
        }
        [_, .., "array"] => Some(&path[..path.len() - 1]),
        [_] => Some(path),
        _ => None,
    }
}

/// Floats, and integers whose stored value is their meaning: no dates or decimals.
fn is_number(leaf: &ColumnDescriptor) -> bool {
    use ConvertedType::{INT_8, INT_16, INT_32, INT_64, NONE, UINT_8, UINT_16};
    match (leaf.physical_type(), leaf.converted_type()) {
        (Type::FLOAT | Type::DOUBLE, _) => true,
        (Type::INT32 | Type::INT64, NONE) => leaf.logical_type_ref().is_none(),
        (Type::INT32 | Type::INT64, INT_8 | INT_16 | INT_32 | INT_64 | UINT_8 | UINT_16) => true,
        _ => false,
    }
}

/// Reads the vectors of all files, to compare their lengths.
pub(crate) fn lengths(files: &[DataFile]) -> Result<VectorLengths, DataError> {
    let mut lengths = VectorLengths::new();
    for file in files {
        let reader = open_file(file)?;
        let leaves = reader.metadata().file_metadata().schema_descr().columns();
        for vector in (0..leaves.len()).filter_map(|first| vector_at(leaves, first)) {
            let length = lengths.entry(vector.name.clone()).or_default();
            for group in 0..reader.num_row_groups() {
                catch_corrupt(&file.name, || {
                    scan(&*reader.get_row_group(group)?, &vector, length)
                })?;
            }
        }
    }
    Ok(lengths)
}

fn scan(
    group: &dyn RowGroupReader,
    vector: &VectorColumn,
    length: &mut ListLength,
) -> Result<(), ParquetError> {
    let mut reader = VectorReader::open(group, vector)?;
    let mut rows_left = usize::try_from(group.metadata().num_rows()).unwrap_or(0);
    while rows_left > 0 && *length != ListLength::Mixed {
        let rows = rows_left.min(SCAN_ROWS);
        reader.visit(rows, |_, vector| {
            length.add(vector.length);
            Ok(())
        })?;
        rows_left -= rows;
    }
    Ok(())
}

struct Vector<'a> {
    length: usize,
    /// The positions of `values`, if it is sparse.
    indices: Option<&'a [f64]>,
    values: &'a [f64],
}

/// A vector column of one row group.
pub(crate) struct VectorReader {
    name: String,
    leaves: Vec<(ColumnDescPtr, ColumnReader)>,
}

impl VectorReader {
    pub(crate) fn open(
        group: &dyn RowGroupReader,
        vector: &VectorColumn,
    ) -> Result<Self, ParquetError> {
        let open =
            |at| Ok((group.metadata().schema_descr().column(at), group.get_column_reader(at)?));
        let leaves = vector.leaves.clone().map(open).collect::<Result<_, ParquetError>>()?;
        Ok(Self { name: vector.name.clone(), leaves })
    }

    /// The next rows as `length` columns. A null vector is missing in all of them.
    pub(crate) fn read(&mut self, rows: usize, length: usize) -> Result<Vec<Cells>, ParquetError> {
        let mut columns = vec![vec![f64::NAN; rows]; length];
        let invalid = format!("column {} has a vector that does not fit its size", self.name);
        self.visit(rows, |row, vector| {
            let invalid = || ParquetError::General(invalid.clone());
            let count = vector.indices.map_or(length, <[f64]>::len);
            if vector.length != length || vector.values.len() != count {
                return Err(invalid());
            }
            for (at, column) in columns.iter_mut().enumerate() {
                column[row] = if vector.indices.is_some() { 0.0 } else { vector.values[at] };
            }
            for (index, value) in vector.indices.unwrap_or_default().iter().zip(vector.values) {
                let column = columns.get_mut(*index as usize).filter(|_| *index >= 0.0);
                column.ok_or_else(invalid)?[row] = *value;
            }
            Ok(())
        })?;
        Ok(columns.into_iter().map(Cells::Numbers).collect())
    }

    /// Visits the vectors of the next rows that are not null.
    fn visit(
        &mut self,
        rows: usize,
        mut visit: impl FnMut(usize, Vector<'_>) -> Result<(), ParquetError>,
    ) -> Result<(), ParquetError> {
        let leaves = self.leaves.iter_mut().map(|(leaf, reader)| Lists::read(leaf, reader, rows));
        let leaves = leaves.collect::<Result<Vec<Lists>, ParquetError>>()?;
        for row in 0..rows {
            let values = leaves[leaves.len() - 1].row(row);
            let vector = match &leaves[..] {
                [tag, size, indices, _] if tag.row(row) == Some(&[SPARSE]) => Vector {
                    length: size.row(row).map_or(0, |size| size[0] as usize),
                    indices: Some(indices.row(row).unwrap_or_default()),
                    values: values.unwrap_or_default(),
                },
                _ if let Some(values) = values => {
                    Vector { length: values.len(), indices: None, values }
                }
                _ => continue,
            };
            visit(row, vector)?;
        }
        Ok(())
    }
}

/// Rows of one leaf. A scalar is a list of one, and a null element is NaN.
#[derive(Default)]
struct Lists {
    rows: Vec<Option<Range<usize>>>,
    values: Vec<f64>,
}

impl Lists {
    fn row(&self, row: usize) -> Option<&[f64]> {
        self.rows[row].clone().map(|range| &self.values[range])
    }

    fn read(
        leaf: &ColumnDescriptor,
        reader: &mut ColumnReader,
        rows: usize,
    ) -> Result<Self, ParquetError> {
        match reader {
            ColumnReader::Int32ColumnReader(reader) => Self::of(leaf, reader, rows, f64::from),
            ColumnReader::Int64ColumnReader(reader) => Self::of(leaf, reader, rows, |n| n as f64),
            ColumnReader::FloatColumnReader(reader) => Self::of(leaf, reader, rows, f64::from),
            ColumnReader::DoubleColumnReader(reader) => Self::of(leaf, reader, rows, |n| n),
            _ => Err(ParquetError::General("a vector holds no numbers".to_owned())),
        }
    }

    fn of<T: DataType>(
        leaf: &ColumnDescriptor,
        reader: &mut ColumnReaderImpl<T>,
        rows: usize,
        number: impl Fn(T::T) -> f64,
    ) -> Result<Self, ParquetError> {
        let (mut definitions, mut repetitions, mut values) = (Vec::new(), Vec::new(), Vec::new());
        let (_, _, levels) = reader.read_records(
            rows,
            Some(&mut definitions),
            Some(&mut repetitions),
            &mut values,
        )?;
        // Levels that can only be 0 are not stored.
        definitions.resize(levels, 0);
        repetitions.resize(levels, 0);
        let is_list = leaf.max_rep_level() > 0;
        let is_optional = leaf.self_type().get_basic_info().repetition() == Repetition::OPTIONAL;
        // From this level on an element exists, and just below it the list is empty.
        let element = leaf.max_def_level() - i16::from(is_list && is_optional);
        let mut values = values.into_iter().map(number);
        let mut lists = Self::default();
        for (definition, repetition) in definitions.into_iter().zip(repetitions) {
            let end = lists.values.len();
            if repetition == 0 {
                lists.rows.push((definition >= element - i16::from(is_list)).then_some(end..end));
            }
            if let Some(Some(range)) = lists.rows.last_mut().filter(|_| definition >= element) {
                let value = if definition == leaf.max_def_level() { values.next() } else { None };
                lists.values.push(value.unwrap_or(f64::NAN));
                range.end += 1;
            }
        }
        match lists.rows.len() == rows {
            true => Ok(lists),
            false => Err(ParquetError::General("a column is shorter than others".to_owned())),
        }
    }
}
