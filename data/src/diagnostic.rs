//! Diagnostics about cells that cannot be used. All are reported together, each with examples and
//! advice.

use crate::cell::truncated;
use crate::inference::column_stats::{EXAMPLES, Example};
use std::fmt;

/// A problem with the cells of one column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostic {
    /// One sentence, without a full stop.
    pub problem: String,
    /// Some of the cells, with their locations.
    pub examples: Vec<String>,
    /// How to fix it; may be empty.
    pub advice: String,
}

impl Diagnostic {
    pub(crate) fn new(problem: String, examples: &[Example], advice: String) -> Self {
        let example = |example: &Example| match example.cell.is_empty() {
            true => example.place.clone(),
            false => format!("{} ({:?})", example.place, truncated(&example.cell)),
        };
        Self { problem, examples: examples.iter().take(EXAMPLES).map(example).collect(), advice }
    }
}

/// All diagnostics of a data set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostics(pub Vec<Diagnostic>);

impl std::error::Error for Diagnostics {}

impl fmt::Display for Diagnostics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, Diagnostic { problem, examples, advice }) in self.0.iter().enumerate() {
            let line = if at == 0 { "" } else { "\n" };
            write!(f, "{line}{problem}")?;
            if !examples.is_empty() {
                write!(f, "\n  for example {}", examples.join(", "))?;
            }
            if !advice.is_empty() {
                write!(f, "\n  {advice}")?;
            }
        }
        Ok(())
    }
}

/// `1 cell`, `3 cells`, `4,999,997 cells`.
pub fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{} {}", with_thousands_separators(count), if count == 1 { one } else { many })
}

/// Formats a number with commas between thousands.
pub(crate) fn with_thousands_separators(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_numbers_are_grouped() {
        assert_eq!(counted(1, "cell", "cells"), "1 cell");
        assert_eq!(with_thousands_separators(999), "999");
        assert_eq!(with_thousands_separators(4_999_997), "4,999,997");
    }
}
