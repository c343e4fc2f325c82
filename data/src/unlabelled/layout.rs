//! Finds the header and the trained columns in a file to predict, by the training schema and the
//! file's first row.

use super::text_of;
use crate::cell::{CellValue, Parser};
use crate::column_ref::join_names;
use crate::error::DataError;
use crate::inference::column_stats::ColumnStats;
use crate::problem::Problem;
use crate::readers::column_names::{NameIndex, default_name};
use crate::readers::list_length::parse_feature_name;
use crate::rows::StorageType;
use crate::source::files::Files;
use crate::source::format::Format;
use crate::source::{Hints, Source};
use crate::transform::{Column, ColumnEncoding, Transform};
use std::collections::{HashMap, HashSet};

pub(super) struct ColumnMapping {
    pub(super) files: Files,
    /// The position in the file, by position in training.
    pub(super) positions: HashMap<usize, usize>,
    pub(super) warnings: Vec<String>,
    /// Whether columns go by position, with one more than the features.
    has_spare_column: bool,
}

impl ColumnMapping {
    pub(super) fn find(
        source: &Source,
        transform: &Transform,
        parser: &Parser,
    ) -> Result<Self, DataError> {
        let mut warnings = Vec::new();
        let files = find_files(source, transform, parser, &mut warnings)?;
        let heads = files.headers();
        let columns = &transform.columns;
        let index = NameIndex::new(heads, columns.iter().map(|column| &*column.name));
        // A row with the other key would be read differently if it stood alone.
        let case_variant =
            |column: &Column| Some((column.name.clone(), index.case_variant(&column.name)?));
        let mut used =
            columns.iter().filter(|column| column.is_used() && files.format() == Format::JsonLines);
        if let Some((name, at)) = used.find_map(case_variant) {
            let problem = format!(
                "{}: has both {name:?} and {:?}, expected one spelling of a key",
                files.name(),
                heads[at].name
            );
            return Err(DataError::Key { key: "path", problem });
        }
        let has_no_names = heads.iter().enumerate().all(|(at, head)| head.name == default_name(at));
        let by_position = has_no_names || columns.iter().all(is_unnamed);
        let has_index = by_position
            && !has_no_names
            && heads.len() > columns.len()
            && ["column_0", "Unnamed: 0", "index"].contains(&&*heads[0].name);
        warnings
            .extend(has_index.then(|| format!("excluded: the index column of {}", files.name())));
        let offset = usize::from(has_index);
        let width = heads.len() - usize::from(has_index);
        // In a forecast, the target's history is among the columns.
        let with_target = columns.len() + usize::from(transform.horizon == 0);
        let is_image = |at: usize| matches!(heads[at].storage_type, StorageType::Image(_));
        if by_position
            && (width > with_target
                || width < columns.len() && columns.iter().any(|column| !column.is_used()))
        {
            let difference =
                format!("has {width} columns, not {} and the target as in", columns.len());
            return Err(DataError::Different {
                path: files.name().to_owned(),
                difference,
                other: "the training data".to_owned(),
            });
        }
        let position = |(rank, column): (usize, &Column)| {
            let at = match by_position {
                false => index.find(&column.name),
                true if width == columns.len() => Some(rank + offset),
                true => Some(column.place + offset).filter(|at| *at < heads.len()),
            };
            let at = match column.becomes {
                ColumnEncoding::Image { .. } => {
                    at.into_iter().chain(0..heads.len()).find(|at| is_image(*at))
                }
                _ => at.filter(|at| !is_image(*at)),
            };
            Some((column.place, at?))
        };
        let positions: HashMap<usize, usize> =
            columns.iter().enumerate().filter_map(position).collect();
        let is_needed = |column: &&Column| {
            column.is_used()
                || [&transform.time, &transform.group]
                    .iter()
                    .any(|name| name.as_ref() == Some(&column.name))
        };
        let missing: Vec<&Column> = columns
            .iter()
            .filter(is_needed)
            .filter(|column| !positions.contains_key(&column.place))
            .collect();
        if let Some(first) = missing.first() {
            let hint = match files.format() {
                _ if matches!(first.becomes, ColumnEncoding::Image { .. }) => {
                    "; paths of images must name PNG or JPEG files, relative to the table"
                }
                _ if files
                    .left_out()
                    .iter()
                    .any(|excluded| excluded.starts_with(&format!("{} (", first.name))) =>
                {
                    "; it holds lists or objects, expected a single value in every row"
                }
                Format::JsonLines => "; null denotes a missing value",
                _ => "",
            };
            let names = join_names(&missing.iter().map(|column| &*column.name).collect::<Vec<_>>());
            return Err(DataError::MissingColumns { path: files.name().to_owned(), names, hint });
        }
        let has_spare_column = by_position && !has_index && width > columns.len();
        Ok(Self { files, positions, warnings, has_spare_column })
    }

    /// The position of the target, if the file has it.
    pub(super) fn target(&self, transform: &Transform, problem: &Problem) -> Option<usize> {
        let name = problem.target.as_ref()?;
        if let Some(history) = transform.columns.iter().find(|column| column.name == *name) {
            return self.positions.get(&history.place).copied();
        }
        let heads = self.files.headers();
        let taken: HashSet<&usize> = self.positions.values().collect();
        match self.has_spare_column {
            true => (0..heads.len()).find(|at| !taken.contains(at)),
            false => NameIndex::new(heads, [&**name].into_iter())
                .find(name)
                .filter(|at| !taken.contains(at)),
        }
    }

    /// Without names, an index before the features looks like a target after them.
    pub(super) fn reject_unnamed_index(
        &self,
        transform: &Transform,
        first: &ColumnStats,
    ) -> Result<(), DataError> {
        let is_feature =
            transform.columns.first().is_some_and(|column| column.place == 0 && column.is_used());
        let counts = first.is_consecutive
            && first.numbers > 1
            && (first.first == 0.0 || first.first == 1.0 && first.numbers > 2);
        if !(self.has_spare_column && is_feature && counts) || transform.time.is_some() {
            return Ok(());
        }
        Err(DataError::Foreign {
            path: self.files.name().to_owned(),
            kind: "a table whose first column numbers the rows, and may be an index that the \
                 training data lacked",
            expected: "the features alone, without index and target; pandas: to_csv(index=False)",
        })
    }
}

fn is_unnamed(column: &Column) -> bool {
    column.name == default_name(column.place)
}

/// Unknown columns are ignored, which would cut a longer list short.
fn reject_longer_lists(files: &Files, trained: &[&str]) -> Result<(), DataError> {
    let trained: HashSet<_> = trained.iter().filter_map(|name| parse_feature_name(name)).collect();
    for (column, at) in files.headers().iter().filter_map(|head| parse_feature_name(&head.name)) {
        if at > 0 && trained.contains(&(column, at - 1)) && !trained.contains(&(column, at)) {
            return Err(DataError::Different {
                path: files.name().to_owned(),
                difference: format!("has longer lists in {column:?} than the {at} numbers in"),
                other: "the training data".to_owned(),
            });
        }
    }
    Ok(())
}

fn find_files(
    source: &Source,
    transform: &Transform,
    parser: &Parser,
    warnings: &mut Vec<String>,
) -> Result<Files, DataError> {
    let categories: Vec<&str> =
        transform.columns.iter().flat_map(Column::categories).map(String::as_str).collect();
    let names: Vec<&str> = transform.columns.iter().map(|column| &*column.name).collect();
    let known_categories: HashSet<&str> = categories.iter().copied().collect();
    let is_data =
        |text: &str| parser.parse(text).0 != CellValue::Text || known_categories.contains(text);
    let hints =
        Hints { names: names.iter().copied().filter(|name| !is_data(name)).collect(), categories };
    let find = |header| {
        let files = Source {
            header,
            skips_lists: !transform.has_list_features(),
            ..source.with_rules(transform.rules())
        }
        .find_with(&hints)?;
        // A row without a time or an image cannot be predicted.
        let is_table =
            transform.time.is_none() && transform.steps == 1 && transform.image().is_none();
        if is_table { Ok(files.with_all_rows()) } else { files.with_images_of(transform.image()) }
    };
    let _input = source.retain_input()?;
    let files = match find(source.header) {
        Err(DataError::TwoColumns { .. }) if source.header.is_none() => find(Some(false)),
        other => other,
    }?;
    reject_longer_lists(&files, &names)?;
    let index = NameIndex::new(files.headers(), names.iter().copied());
    let has_name = |column: &Column| {
        !is_unnamed(column) && !is_data(&column.name) && index.find(&column.name).is_some()
    };
    if source.header.is_some() || files.header().is_none() || transform.columns.iter().any(has_name)
    {
        return Ok(files);
    }
    let Ok(headless) = find(Some(false)) else { return Ok(files) };
    let Some(chunk) = headless.open(false)?.next()? else { return Ok(files) };
    let row: Vec<String> =
        (0..chunk.columns.len()).map(|at| text_of(&chunk, at, 0, StorageType::Text)).collect();
    let cells = row.strip_prefix(&[String::new()]).unwrap_or(&row);
    let place = chunk.locations.name(0);
    let in_row: HashSet<&String> = cells.iter().collect();
    if transform
        .columns
        .iter()
        .filter(|column| column.is_used())
        .all(|column| in_row.contains(&column.name))
    {
        return find(Some(true));
    }
    let counts_up =
        !cells.is_empty() && cells.iter().zip(0..).all(|(cell, at)| *cell == at.to_string());
    let are_positions =
        cells.iter().cloned().eq(transform.columns.iter().map(|column| column.place.to_string()));
    let are_names = !cells.is_empty()
        && !cells.iter().any(|cell| {
            is_data(cell)
                || crate::readers::delimited::header::is_value(cell)
                || crate::readers::images::codec::has_image_extension(cell)
        });
    if are_names || (counts_up || are_positions) && row.len() > 2 && (counts_up || row.len() > 3) {
        warnings.push(format!(
            "{place} is read as a header, which the training data lacked; --header false reads \
             it as a row"
        ));
        return find(Some(true));
    }
    warnings.extend((counts_up || are_positions).then(|| {
        format!("{place} may be a pandas header, but is read as a row; --header true skips it")
    }));
    Ok(headless)
}
