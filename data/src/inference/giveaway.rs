//! Detects target leakage: a column that is the target in another form, such as `alive` beside
//! `survived`. Such a column is not available at prediction time.

use crate::transform::fit::Answer;
use std::collections::HashMap;

/// A column with more distinct values is not considered a copy of the classes.
const VALUES_MAX: usize = 100;

/// Fewer rows may agree by chance.
const ROWS_MIN: u64 = 50;

/// Above this absolute Pearson correlation, a numeric column is a copy of the target.
const CORRELATION_MIN: f64 = 0.999_99;

/// Accumulates the evidence that one column leaks the target.
#[derive(Debug, Default)]
pub(crate) struct Giveaway {
    rows: u64,
    classes: HashMap<Box<str>, u32>,
    means: [f64; 2],
    squares: [f64; 2],
    products: f64,
}

impl Giveaway {
    /// Adds a row. Returns false once the column is known not to leak the target.
    pub(crate) fn add_word(&mut self, word: &str, answer: Answer) -> bool {
        let Answer::Class(class) = answer else { return false };
        self.rows += 1;
        if let Some(known) = self.classes.get(word) {
            return *known == class;
        }
        self.classes.insert(word.into(), class);
        self.classes.len() <= VALUES_MAX
    }

    /// As [`Giveaway::add_word`].
    pub(crate) fn add_number(&mut self, number: f64, answer: Answer) -> bool {
        match answer {
            Answer::Class(_) => self.add_word(&number.to_string(), answer),
            Answer::Value(value) => {
                self.compare(number, value);
                // Any two rows lie on a line, so test only after enough rows, at powers of two.
                self.rows < ROWS_MIN || !self.rows.is_power_of_two() || self.are_alike()
            }
            Answer::None => true,
        }
    }

    /// Updates the means, squared deviations and co-moment with Welford's online algorithm.
    fn compare(&mut self, number: f64, value: f64) {
        self.rows += 1;
        let off = [number - self.means[0], value - self.means[1]];
        for (mean, off) in self.means.iter_mut().zip(off) {
            *mean += off / self.rows as f64;
        }
        let left = [number - self.means[0], value - self.means[1]];
        self.squares[0] += off[0] * left[0];
        self.squares[1] += off[1] * left[1];
        self.products += off[0] * left[1];
    }

    fn are_alike(&self) -> bool {
        let spread = (self.squares[0] * self.squares[1]).sqrt();
        spread > 0.0 && self.products.abs() / spread > CORRELATION_MIN
    }

    /// The reason to exclude the column, if it leaks the target.
    pub(crate) fn reason(&self) -> Option<String> {
        // If the training rows have a single class, every column predicts it.
        let classes = self.classes.values().collect::<std::collections::BTreeSet<_>>().len();
        match (self.rows >= ROWS_MIN, classes) {
            (false, _) => None,
            (_, 0) => self
                .are_alike()
                .then(|| "target leakage: perfectly correlated with the target".to_owned()),
            (_, 1) => None,
            // With many values, each may have one class by chance or legitimately.
            (_, classes) if self.classes.len() > 2 * classes => None,
            _ => Some("target leakage: each value belongs to one class".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_target_is_found_out() {
        let mut copy = Giveaway::default();
        assert!(
            (0..60).all(|row| {
                copy.add_word(["no", "yes"][row % 2], Answer::Class(row as u32 % 2))
            })
        );
        assert!(copy.reason().is_some());
        assert!(!copy.add_word("yes", Answer::Class(0)));
    }

    #[test]
    fn the_same_amount_in_another_currency_is_found_out() {
        let mut copy = Giveaway::default();
        let mut other = Giveaway::default();
        for row in 0..100 {
            let value = f64::from(row * row % 37);
            assert!(copy.add_number(1.1 * value + 3.0, Answer::Value(value)));
            other.add_number(value + f64::from(row % 3), Answer::Value(value));
        }
        assert!(copy.reason().is_some() && other.reason().is_none());
    }

    #[test]
    fn a_few_rows_prove_nothing() {
        let mut few = Giveaway::default();
        assert!((0..10).all(|row| few.add_word(&row.to_string(), Answer::Class(row % 2))));
        assert_eq!(few.reason(), None);
    }
}
