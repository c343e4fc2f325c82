//! Collects errors of one kind in one file: counts all of them and keeps the first few.

use std::fmt;

/// How many occurrences are shown.
const SHOWN: usize = 3;

/// How often an error occurred, and its first occurrences.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Examples {
    pub count: u64,
    /// Descriptions of the first occurrences.
    pub first: Vec<String>,
}

impl Examples {
    /// Counts an occurrence. `example` is only called if it will be shown.
    pub(crate) fn add(&mut self, example: impl FnOnce() -> String) {
        if self.first.len() < SHOWN {
            self.first.push(example());
        }
        self.count += 1;
    }

    /// `None` if nothing was wrong.
    pub(crate) fn non_empty(self) -> Option<Self> {
        (self.count > 0).then_some(self)
    }
}

impl fmt::Display for Examples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.first.join(", "))?;
        match self.count.saturating_sub(self.first.len() as u64) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}
