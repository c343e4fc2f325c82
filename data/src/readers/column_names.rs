//! Makes column names unique, and matches columns between files by name.

use crate::cell::case_folded;
use crate::error::DataError;
use crate::rows::{ColumnHeader, StorageType};
use std::collections::{HashMap, HashSet};

/// More columns than any model family can hold in memory.
pub(crate) const COLUMNS_MAX: usize = 1_000_000;

/// The column headers of `path`. An empty name becomes `column_N` and a second `a` becomes `a_2`,
/// because prediction finds columns by name.
///
/// # Errors
/// The names look like data (two are equal and most are numbers), or there are too many columns.
pub(crate) fn unique_headers<'a>(
    path: &str,
    columns: impl Iterator<Item = (&'a str, StorageType)>,
) -> Result<Vec<ColumnHeader>, DataError> {
    let named = columns.enumerate().map(|(number, (name, form))| match name.trim() {
        "" => {
            ColumnHeader { name: default_name(number), storage_type: form, is_categorical: false }
        }
        name => ColumnHeader { name: name.to_owned(), storage_type: form, is_categorical: false },
    });
    let mut heads: Vec<ColumnHeader> = named.collect();
    if heads.len() > COLUMNS_MAX {
        let path = path.to_owned();
        let columns = heads.len();
        return Err(DataError::TooManyColumns { path, columns, limit: COLUMNS_MAX });
    }
    let numbers = heads.iter().filter(|head| head.name.parse::<f64>().is_ok()).count();
    let is_header = 2 * numbers < heads.len();
    let mut taken: HashSet<String> = heads.iter().map(|head| head.name.clone()).collect();
    // For each name, its first column and how many columns have it.
    let mut occurrences: HashMap<String, (usize, usize)> = HashMap::with_capacity(heads.len());
    for (second, head) in heads.iter_mut().enumerate() {
        let Some((first, count)) = occurrences.get_mut(&head.name) else {
            occurrences.insert(head.name.clone(), (second, 1));
            continue;
        };
        if !is_header {
            let path = path.to_owned();
            let name = head.name.clone();
            let first = *first;
            return Err(DataError::TwoColumns { path, name, first, second });
        }
        let mut other = String::new();
        while other.is_empty() || !taken.insert(other.clone()) {
            *count += 1;
            other = format!("{}_{count}", head.name);
        }
        head.name = other;
    }
    Ok(heads)
}

/// The name of column `number` in a file that does not name it.
pub(crate) fn default_name(number: usize) -> String {
    format!("column_{number}")
}

/// Finds the columns of one file by the names that they have in another.
pub(crate) struct NameIndex<'a> {
    exact: HashMap<&'a str, usize>,
    /// Case-folded names of the columns that no requested name matches exactly; `None` if several
    /// differ only in case.
    case_insensitive: HashMap<String, Option<usize>>,
}

impl<'a> NameIndex<'a> {
    pub(crate) fn new<'w>(
        heads: &'a [ColumnHeader],
        requested: impl Iterator<Item = &'w str>,
    ) -> Self {
        let requested = requested.collect::<HashSet<_>>();
        let mut case_insensitive = HashMap::new();
        for (at, head) in
            heads.iter().enumerate().filter(|(_, head)| !requested.contains(&*head.name))
        {
            case_insensitive
                .entry(case_folded(&head.name))
                .and_modify(|at| *at = None)
                .or_insert(Some(at));
        }
        Self { exact: heads.iter().map(|head| &*head.name).zip(0..).collect(), case_insensitive }
    }

    /// Another column whose name differs from the existing column `name` only in case.
    pub(crate) fn case_variant(&self, name: &str) -> Option<usize> {
        self.exact.get(name).and(*self.case_insensitive.get(&case_folded(name))?)
    }

    pub(crate) fn find(&self, name: &str) -> Option<usize> {
        self.exact.get(name).copied().or_else(|| *self.case_insensitive.get(&case_folded(name))?)
    }
}
