//! What is wrong with the meaning of cells: all of it at once, each with examples and with what
//! would help.

use crate::cell::shortened;
use crate::inference::seen::{EXAMPLES, Example};
use std::fmt;

/// Cells of one column that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mistake {
    /// What is wrong, in a sentence without its end.
    pub problem: String,
    /// Some of the cells, with their places.
    pub examples: Vec<String>,
    /// What would help.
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

/// All mistakes of a data set.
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

/// A number with a comma between thousands.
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
