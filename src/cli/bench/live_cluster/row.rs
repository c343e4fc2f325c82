//! A benchmark result as a table row. Does no I/O.

/// One measurement.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Row {
    pub(crate) name: String,
    /// `None` if it could not be measured.
    pub(crate) value: Option<f64>,
    pub(crate) unit: &'static str,
    /// The highest acceptable value.
    pub(crate) goal: Option<f64>,
}

impl Row {
    pub(super) fn new(name: &str, value: Option<f64>, unit: &'static str) -> Self {
        Self { name: name.to_owned(), value, unit, goal: None }
    }

    pub(super) fn with_goal(mut self, goal: f64) -> Self {
        self.goal = Some(goal);
        self
    }

    /// Whether the goal is met, if there is one.
    pub(crate) fn met(&self) -> Option<bool> {
        self.goal.map(|goal| self.value.is_some_and(|value| value <= goal))
    }
}

/// Rows for the median and maximum of `millis`. Their names give the sample count if it is not
/// `expected_count`.
pub(super) fn median_and_max(
    name: &str,
    millis: &[f64],
    expected_count: usize,
    goal: f64,
) -> [Row; 2] {
    // The maximum is unknown if any repetition timed out.
    let max =
        if millis.len() >= expected_count { millis.iter().copied().reduce(f64::max) } else { None };
    let taken = match millis.len() {
        taken if taken == expected_count => String::new(),
        taken => format!(" of {taken}"),
    };
    let row = |statistic: &str, value| {
        Row::new(&format!("{name}, {statistic}{taken}"), value, "ms").with_goal(goal)
    };
    [row("median", median(millis)), row("max", max)]
}

/// The median; for an even count, the mean of the two middle values.
pub(super) fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let low = sorted.get(sorted.len().checked_sub(1)? / 2)?;
    let high = sorted.get(sorted.len() / 2)?;
    Some((low + high) / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_and_max_handle_unsorted_and_missing_samples() {
        assert_eq!(median(&[]), None);
        assert_eq!(median(&[3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(&[4.0, 1.0]), Some(2.5));
        let [middle, max] = median_and_max("x", &[5.0, 1.0, 2.0], 3, 2.0);
        assert_eq!((middle.name.as_str(), middle.met()), ("x, median", Some(true)));
        assert_eq!((max.value, max.met()), (Some(5.0), Some(false)));
        let [middle, max] = median_and_max("x", &[1.0, 1.0], 3, 2.0);
        assert_eq!((middle.met(), max.met()), (Some(true), Some(false)), "one never came");
        let [none, _] = median_and_max("x", &[], 3, 2.0);
        assert_eq!((none.name.as_str(), none.met()), ("x, median of 0", Some(false)));
    }
}
