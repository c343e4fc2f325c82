//! Finds columns that predict the target almost perfectly on their own, by the leave-one-out error
//! of a nearest neighbour in that column.

use super::{Audit, hash_of};
use crate::inference::kind::toml_key;
use crate::spec::Holdout;
use crate::transform::{Column, ColumnEncoding};
use std::collections::BTreeMap;

/// The error, as a share of a random neighbour's, up to which a column is suspect. A nearest
/// neighbour errs twice as often as the best rule, so for two even classes this is 99 % accuracy.
const CLASS_ERROR_MAX: f64 = 0.045;
/// The same for the squared error of ranks.
const RANK_ERROR_MAX: f64 = 0.01;
/// The same for a date, up to which the target follows the time: neighbours then correlate by 0.5.
const TIME_ERROR_MAX: f64 = 0.5;
/// Fewer rows, or fewer errors of a random neighbour, can be fitted by chance.
const ROWS_MIN: usize = 40;
const CHANCE_ERRORS_MIN: f64 = 15.0;

impl Audit<'_> {
    /// A date column that the target follows, if the rows are split at random.
    pub(super) fn ignored_time(&self) -> Option<&Column> {
        let (roles, spec) = (&self.scan.roles, self.spec);
        let is_random = roles.time.or(roles.split).or(roles.group).is_none()
            && !spec.is_series()
            && matches!(spec.validation, Holdout::Share(_));
        let values = &self.observed.columns[&roles.target].values;
        (is_random && values.len() >= ROWS_MIN).then_some(())?;
        let targets = Targets::new(values, self.has_classes)?;
        self.transform.columns.iter().find(|column| {
            matches!(column.becomes, ColumnEncoding::Date { .. })
                && self.observed.columns.get(&column.place).is_some_and(|sampled| {
                    targets.error_share(&sampled.values, true, false) <= TIME_ERROR_MAX
                })
        })
    }

    /// Unless the rows `are_independent`, they may share a value and a target as copies or in a group.
    pub(super) fn leaks(&self, are_independent: bool) -> Vec<String> {
        let values = &self.observed.columns[&self.scan.roles.target].values;
        // A forecast sees no value of its target's own row.
        if self.spec.horizon > 0 || values.len() < ROWS_MIN {
            return Vec::new();
        }
        let Some(targets) = Targets::new(values, self.has_classes) else { return Vec::new() };
        let time = self.scan.roles.time.or(self.ignored_time().map(|column| column.place));
        let is_checked = |column: &&Column| {
            column.is_used()
                && !self.spec.kinds.contains_key(&column.name)
                && time != Some(column.place)
        };
        let warning = |column: &Column| {
            let sampled = self.observed.columns.get(&column.place)?;
            targets
                .is_predicted_by(&sampled.values, sampled.is_ordered, are_independent)
                .then_some(())?;
            let filled: Vec<f64> = sampled.values.iter().map(|it| f64::from(it.is_nan())).collect();
            let name = &column.name;
            let what = match targets.is_predicted_by(&filled, false, false) {
                true => format!("whether column {name} is missing"),
                false => format!("column {name} alone"),
            };
            Some(format!(
                "{what} predicts the target almost perfectly; if it is not known at prediction time, set \
                 data.leave_out = [{name:?}] (or data.group, if it names groups of rows), and otherwise state its type in data.kinds.{}",
                toml_key(name)
            ))
        };
        self.transform.columns.iter().filter(is_checked).filter_map(warning).collect()
    }
}

/// The targets of the sample: classes, or the ranks of numbers.
struct Targets {
    values: Vec<f64>,
    /// The number of classes; `None` for ranks.
    classes: Option<usize>,
    /// The mean error of a random neighbour.
    chance: f64,
}

impl Targets {
    /// `None` if nearly all are equal.
    fn new(values: &[f64], has_classes: bool) -> Option<Self> {
        let rows = values.len() as f64;
        let mut counts = BTreeMap::new();
        for value in values {
            *counts.entry(value.to_bits()).or_insert(0.0) += 1.0;
        }
        let different = 1.0 - counts.values().map(|count| (count / rows).powi(2)).sum::<f64>();
        if different * rows < CHANCE_ERRORS_MIN {
            return None;
        }
        if has_classes {
            return Some(Self {
                values: values.to_vec(),
                classes: Some(counts.len()),
                chance: different,
            });
        }
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let rank = |value: &f64| {
            (sorted.partition_point(|it| it < value) + sorted.partition_point(|it| it <= value))
                as f64
                / 2.0
        };
        let values: Vec<f64> = values.iter().map(rank).collect();
        let variance = values.iter().map(|rank| (rank - rows / 2.0).powi(2)).sum::<f64>() / rows;
        Some(Self { values, classes: None, chance: 2.0 * variance })
    }

    fn is_predicted_by(&self, column: &[f64], is_ordered: bool, trusts_ties: bool) -> bool {
        let share_max = self.classes.map_or(RANK_ERROR_MAX, |_| CLASS_ERROR_MAX);
        self.error_share(column, is_ordered, trusts_ties) <= share_max
    }

    /// The error of a column's predictions, as a share of a random neighbour's.
    ///
    /// Predicts each row by the one before it in the column's order. Ties are in random order, since
    /// the file may be sorted by the target. With `trusts_ties`, the first of equal values is predicted
    /// by the next.
    fn error_share(&self, column: &[f64], is_ordered: bool, trusts_ties: bool) -> f64 {
        let mut rows: Vec<(f64, u64, f64)> = (0..column.len())
            .map(|row| (column[row], hash_of((row, 1)), self.values[row]))
            .collect();
        rows.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
        // Even a perfect predictor changes its answer between two values, once for each further class.
        let mut free_changes = self.classes.map_or(1, |classes| classes - 1).min(rows.len() / 10);
        let mut error = 0.0;
        let are_equal = |a: usize, b: usize| rows[a].0.total_cmp(&rows[b].0).is_eq();
        for row in 1..rows.len() {
            let starts_tie =
                !are_equal(row - 1, row) && row + 1 < rows.len() && are_equal(row, row + 1);
            let neighbour = if trusts_ties && starts_tie { row + 1 } else { row - 1 };
            let is_tie = are_equal(neighbour, row);
            let difference = rows[neighbour].2 - rows[row].2;
            if !is_tie && difference != 0.0 && free_changes > 0 {
                free_changes -= 1;
            } else if !is_tie && !is_ordered {
                error += self.chance;
            } else {
                error +=
                    self.classes.map_or(difference * difference, |_| f64::from(difference != 0.0));
            }
        }
        error / (self.chance * rows.len() as f64)
    }
}
