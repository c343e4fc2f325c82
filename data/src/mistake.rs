//! Diagnostics about cells that cannot be used. All are reported together, each with examples and
//! advice.

use crate::cell::shortened;
use crate::inference::seen::{EXAMPLES, Example};
use std::fmt;

/// A problem with the cells of one column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mistake {
    /// One sentence, without a full stop.
    pub problem: String,
    /// Some of the cells, with their locations.
    pub examples: Vec<String>,
    /// How to fix it; may be empty.
    pub advice: String,
}

impl Mistake {
    pub(crate) fn new(problem: String, examples: &[Example], advice: String) -> Self {
        let example = |it: &Example| match it.cell.is_empty() {
            true => it.place.clone(),
            false => format!("{} ({:?})", it.place, shortened(&it.cell)),
        };
        Self { problem, examples: examples.iter().take(EXAMPLES).map(example).collect(), advice }
    }
}

/// All diagnostics of a data set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mistakes(pub Vec<Mistake>);

impl std::error::Error for Mistakes {}

impl fmt::Display for Mistakes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, Mistake { problem, examples, advice }) in self.0.iter().enumerate() {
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
    format!("{} {}", grouped(count), if count == 1 { one } else { many })
}

/// Formats a number with commas between thousands.
pub(crate) fn grouped(number: u64) -> String {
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
        assert_eq!(grouped(999), "999");
        assert_eq!(grouped(4_999_997), "4,999,997");
    }
}
