//! Hive-style partition columns, which are in a file's path, as `year` and `colour` are in
//! `year=2020/colour=blue/part-0.parquet`.

use crate::error::DataError;
use crate::rows::{Cells, Chunk, ColumnHeader, RowReader, StorageType, Texts};
use crate::transform::rules::{Rule, Rules};
use std::path::Path;

/// What stands for a missing value in a path.
const MISSING: &str = "__HIVE_DEFAULT_PARTITION__";

/// Rows with the columns of their path.
pub(crate) struct PathColumns {
    rows: Box<dyn RowReader>,
    heads: Vec<ColumnHeader>,
    values: Vec<String>,
}

/// The columns that the folders of `path` name, with their values.
pub(crate) fn parse(path: &Path, rules: Rules) -> Vec<(String, String)> {
    let folders = path.parent().into_iter().flat_map(Path::components);
    let pairs = folders.filter_map(|folder| folder.as_os_str().to_str()?.split_once('='));
    let column = |(name, value): (&str, &str)| {
        let value = if !rules.has(Rule::Escapes) {
            value.into()
        } else {
            percent_encoding::percent_decode_str(value).decode_utf8_lossy()
        };
        (name.to_owned(), if value == MISSING { String::new() } else { value.into_owned() })
    };
    pairs.filter(|(name, _)| !name.is_empty()).map(column).collect()
}

/// Adds to `rows` the columns that only the folders of `path` define.
pub(crate) fn add_to(path: &Path, rows: Box<dyn RowReader>, rules: Rules) -> Box<dyn RowReader> {
    let mut heads = rows.headers().to_vec();
    let mut values = Vec::new();
    for (name, value) in parse(path, rules) {
        if heads.iter().all(|head| head.name != name) {
            heads.push(ColumnHeader {
                name,
                storage_type: StorageType::Text,
                is_categorical: false,
            });
            values.push(value);
        }
    }
    match values.is_empty() {
        true => rows,
        false => Box::new(PathColumns { rows, heads, values }),
    }
}

/// Whether a folder is named `column=value`.
pub(crate) fn is_partition_folder(folder: &Path) -> bool {
    folder.is_dir() && folder.file_name().is_some_and(|name| name.to_string_lossy().contains('='))
}

impl RowReader for PathColumns {
    fn headers(&self) -> &[ColumnHeader] {
        &self.heads
    }

    fn next(&mut self) -> Result<Option<Chunk>, DataError> {
        let Some(mut chunk) = self.rows.next()? else { return Ok(None) };
        for value in &self.values {
            let mut texts = Texts::default();
            for _ in 0..chunk.locations.len() {
                texts.push(value);
            }
            chunk.columns.push(Cells::Texts(texts));
        }
        Ok(Some(chunk))
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::Folder;

    #[test]
    fn folders_that_name_a_value_are_columns() {
        let folder = Folder::with(&[
            ("d/year=2020/colour=red/a.csv", b"x\n1\n"),
            ("d/year=2021/colour=blue/a.csv", b"x\n2\n"),
        ]);
        for path in ["d", "d/**/*.csv"] {
            let read = folder.read(path).unwrap();
            assert_eq!(read.names, ["x", "year", "colour"], "{path}");
            assert_eq!(read.rows, [["1", "2020", "red"], ["2", "2021", "blue"]], "{path}");
        }
    }
}
