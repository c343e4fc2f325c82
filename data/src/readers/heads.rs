//! Makes column names unique, and matches columns between files by name.

use crate::cell::folded;
use crate::error::DataError;
use crate::rows::{ColumnHead, Form};
use std::collections::{HashMap, HashSet};

/// More columns than any model family can hold in memory.
pub(crate) const COLUMNS_MAX: usize = 1_000_000;

/// The column headers of `path`. An empty name becomes `column_N` and a second `a` becomes `a_2`,
/// because prediction finds columns by name.
///
/// # Errors
/// The names look like data (two are equal and most are numbers), or there are too many columns.
pub(crate) fn of<'a>(
    path: &str,
    columns: impl Iterator<Item = (&'a str, Form)>,
) -> Result<Vec<ColumnHead>, DataError> {
    let named = columns.enumerate().map(|(number, (name, form))| match name.trim() {
        "" => ColumnHead { name: unnamed(number), form },
        name => ColumnHead { name: name.to_owned(), form },
    });
    let mut heads: Vec<ColumnHead> = named.collect();
    if heads.len() > COLUMNS_MAX {
        let path = path.to_owned();
        let columns = heads.len();
        return Err(DataError::TooManyColumns { path, columns, limit: COLUMNS_MAX });
    }
    let numbers = heads.iter().filter(|head| head.name.parse::<f64>().is_ok()).count();
    let is_header = 2 * numbers < heads.len();
    let mut taken: HashSet<String> = heads.iter().map(|head| head.name.clone()).collect();
    // For each name, its first column and how many columns have it.
    let mut known: HashMap<String, (usize, usize)> = HashMap::with_capacity(heads.len());
    for (second, head) in heads.iter_mut().enumerate() {
        let Some((first, count)) = known.get_mut(&head.name) else {
            known.insert(head.name.clone(), (second, 1));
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
pub(crate) fn unnamed(number: usize) -> String {
    format!("column_{number}")
}

/// Finds the columns of one file by the names that they have in another.
pub(crate) struct Index<'a> {
    exact: HashMap<&'a str, usize>,
    /// Case-folded names of the columns that no requested name matches exactly; `None` if several
    /// differ only in case.
    loose: HashMap<String, Option<usize>>,
}

impl<'a> Index<'a> {
    pub(crate) fn new<'w>(heads: &'a [ColumnHead], wanted: impl Iterator<Item = &'w str>) -> Self {
        let wanted = wanted.collect::<HashSet<_>>();
        let mut loose = HashMap::new();
        for (at, head) in heads.iter().enumerate().filter(|(_, head)| !wanted.contains(&*head.name))
        {
            loose.entry(folded(&head.name)).and_modify(|at| *at = None).or_insert(Some(at));
        }
        Self { exact: heads.iter().map(|head| &*head.name).zip(0..).collect(), loose }
    }

    /// Another column whose name differs from the existing column `name` only in case.
    pub(crate) fn twin(&self, name: &str) -> Option<usize> {
        self.exact.get(name).and(*self.loose.get(&folded(name))?)
    }

    pub(crate) fn find(&self, name: &str) -> Option<usize> {
        self.exact.get(name).copied().or_else(|| *self.loose.get(&folded(name))?)
    }
}
