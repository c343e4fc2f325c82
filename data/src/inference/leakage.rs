//! Detects target leakage: a column that is the target in another form, such as `alive` beside
//! `survived`. Such a column is not available at prediction time.

use crate::transform::fit::TargetValue;
use std::collections::HashMap;

/// A column with more distinct values is not considered a copy of the classes.
const VALUES_MAX: usize = 100;

/// Fewer rows may agree by chance.
const ROWS_MIN: u64 = 50;

/// Above this absolute Pearson correlation, a numeric column is a copy of the target.
const CORRELATION_MIN: f64 = 0.999_99;

/// Accumulates the evidence that one column leaks the target.
#[derive(Debug, Default)]
pub(crate) struct LeakageDetector {
    rows: u64,
    class_by_value: HashMap<Box<str>, u32>,
    means: [f64; 2],
    squared_deviations: [f64; 2],
    co_moment: f64,
}

impl LeakageDetector {
    /// Adds a row. Returns false once the column is known not to leak the target.
    pub(crate) fn add_category(&mut self, category: &str, target: TargetValue) -> bool {
        let TargetValue::Class(class) = target else { return false };
        self.rows += 1;
        if let Some(previous) = self.class_by_value.get(category) {
            return *previous == class;
        }
        self.class_by_value.insert(category.into(), class);
        self.class_by_value.len() <= VALUES_MAX
    }

    /// As [`LeakageDetector::add_category`].
    pub(crate) fn add_number(&mut self, number: f64, target: TargetValue) -> bool {
        match target {
            TargetValue::Class(_) => self.add_category(&number.to_string(), target),
            TargetValue::Value(value) => {
                self.update_moments(number, value);
                // Any two rows lie on a line, so test only after enough rows, at powers of two.
                self.rows < ROWS_MIN
                    || !self.rows.is_power_of_two()
                    || self.is_perfectly_correlated()
            }
            TargetValue::None => true,
        }
    }

    /// Updates the means, squared deviations and co-moment with Welford's online algorithm.
    fn update_moments(&mut self, number: f64, value: f64) {
        self.rows += 1;
        let delta_before = [number - self.means[0], value - self.means[1]];
        for (mean, delta) in self.means.iter_mut().zip(delta_before) {
            *mean += delta / self.rows as f64;
        }
        let delta_after = [number - self.means[0], value - self.means[1]];
        self.squared_deviations[0] += delta_before[0] * delta_after[0];
        self.squared_deviations[1] += delta_before[1] * delta_after[1];
        self.co_moment += delta_before[0] * delta_after[1];
    }

    fn is_perfectly_correlated(&self) -> bool {
        let spread = (self.squared_deviations[0] * self.squared_deviations[1]).sqrt();
        spread > 0.0 && self.co_moment.abs() / spread > CORRELATION_MIN
    }

    /// The reason to exclude the column, if it leaks the target.
    pub(crate) fn reason(&self) -> Option<String> {
        // If the training rows have a single class, every column predicts it.
        let classes = self.class_by_value.values().collect::<std::collections::BTreeSet<_>>().len();
        match (self.rows >= ROWS_MIN, classes) {
            (false, _) => None,
            (_, 0) => self
                .is_perfectly_correlated()
                .then(|| "target leakage: perfectly correlated with the target".to_owned()),
            (_, 1) => None,
            // With many values, each may have one class by chance or legitimately.
            (_, classes) if self.class_by_value.len() > 2 * classes => None,
            _ => Some("target leakage: each value belongs to one class".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_of_the_target_is_detected() {
        let mut copy = LeakageDetector::default();
        assert!((0..60).all(|row| {
            copy.add_category(["no", "yes"][row % 2], TargetValue::Class(row as u32 % 2))
        }));
        assert!(copy.reason().is_some());
        assert!(!copy.add_category("yes", TargetValue::Class(0)));
    }

    #[test]
    fn linear_function_of_the_target_is_detected() {
        let mut copy = LeakageDetector::default();
        let mut other = LeakageDetector::default();
        for row in 0..100 {
            let value = f64::from(row * row % 37);
            assert!(copy.add_number(1.1 * value + 3.0, TargetValue::Value(value)));
            other.add_number(value + f64::from(row % 3), TargetValue::Value(value));
        }
        assert!(copy.reason().is_some() && other.reason().is_none());
    }

    #[test]
    fn few_rows_are_not_evidence_of_leakage() {
        let mut few = LeakageDetector::default();
        assert!((0..10).all(|row| few.add_category(&row.to_string(), TargetValue::Class(row % 2))));
        assert_eq!(few.reason(), None);
    }
}
