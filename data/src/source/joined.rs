//! Concatenates the rows of several files, with the columns in the order of the first.

use crate::error::DataError;
use crate::readers::images::decode_images::merge_examples;
use crate::rows::{Cells, Chunk, ColumnHeader, RowReader, StorageType};
use crate::source::files::Files;
use std::collections::{HashMap, HashSet};

/// Opens one file at a time.
pub(crate) struct ConcatReader {
    files: Files,
    pixels: bool,
    headers: Vec<ColumnHeader>,
    /// The open file, and the index in it of each column.
    current: Box<dyn RowReader>,
    order: Vec<usize>,
    /// How many files were opened.
    opened: usize,
    has_rows: bool,
}

impl ConcatReader {
    /// Opens the first of `files`.
    pub(crate) fn open(files: Files, pixels: bool) -> Result<Self, DataError> {
        let open = files.open_one(0, pixels)?;
        let heads = open.headers().to_vec();
        let order = (0..heads.len()).collect();
        Ok(Self { files, pixels, headers: heads, current: open, order, opened: 1, has_rows: false })
    }

    fn open_next(&mut self) -> Result<bool, DataError> {
        let first = &self.files.all()[0];
        let next = self.files.all().get(self.opened);
        let Some(next) = next else { return Ok(false) };
        self.current = self.files.open_one(self.opened, self.pixels)?;
        self.order = column_order(&self.headers, self.current.headers(), &first.name, &next.name)?;
        self.opened += 1;
        Ok(true)
    }

    fn in_order(&self, mut chunk: Chunk) -> Chunk {
        let take = |place: &usize| {
            std::mem::replace(&mut chunk.columns[*place], Cells::Numbers(Vec::new()))
        };
        chunk.columns = self.order.iter().map(take).collect();
        chunk
    }
}

impl RowReader for ConcatReader {
    fn headers(&self) -> &[ColumnHeader] {
        &self.headers
    }

    /// Corrupt images are reported together, whichever file they are in.
    fn next(&mut self) -> Result<Option<Chunk>, DataError> {
        match self.next_chunk() {
            Err(DataError::NoImages { path, mut images }) => {
                loop {
                    match self.next_chunk() {
                        Ok(Some(_)) => {}
                        Err(DataError::NoImages { images: more, .. }) => {
                            merge_examples(&mut images, more)
                        }
                        _ => break,
                    }
                }
                Err(DataError::NoImages { path, images })
            }
            result => result,
        }
    }
}

impl ConcatReader {
    fn next_chunk(&mut self) -> Result<Option<Chunk>, DataError> {
        loop {
            if let Some(chunk) = self.current.next()? {
                self.has_rows = true;
                return Ok(Some(self.in_order(chunk)));
            }
            if !self.open_next()? {
                break;
            }
        }
        if !self.has_rows {
            let path = self.files.all()[0].name.to_string();
            let found = "has columns but no rows";
            return Err(DataError::NoRows { path, found, expected: "at least one row" });
        }
        Ok(None)
    }
}

/// The index of each of `heads` among `others`, the columns of the file `path`.
///
/// # Errors
/// [`DataError::Different`], with a column that only one of them has.
pub(crate) fn column_order(
    heads: &[ColumnHeader],
    others: &[ColumnHeader],
    first: &str,
    path: &str,
) -> Result<Vec<usize>, DataError> {
    let different = |difference: String| DataError::Different {
        path: path.to_owned(),
        difference,
        other: first.to_owned(),
    };
    if others.len() == 1 && heads.len() > 1 {
        return Err(different("has one column, or a different delimiter from".to_owned()));
    }
    let indices: HashMap<&str, usize> =
        others.iter().enumerate().map(|(place, head)| (head.name.as_str(), place)).collect();
    let place = |head: &ColumnHeader| {
        let place = indices.get(head.name.as_str()).copied();
        let place =
            place.ok_or_else(|| different(format!("has no column {:?}, unlike", head.name)))?;
        let is_date = |form| matches!(form, StorageType::Date | StorageType::Day);
        match others[place].storage_type == head.storage_type
            || is_date(others[place].storage_type) && is_date(head.storage_type)
        {
            true => Ok(place),
            false => {
                Err(different(format!("has a different type for column {:?} from", head.name)))
            }
        }
    };
    let order = heads.iter().map(place).collect::<Result<Vec<usize>, DataError>>()?;
    let expected: HashSet<&str> = heads.iter().map(|head| &*head.name).collect();
    match others.iter().find(|other| !expected.contains(&*other.name)) {
        Some(other) => Err(different(format!("has a column {:?}, unlike", other.name))),
        _ => Ok(order),
    }
}
