//! Finds held-out rows that the model has in effect been trained on.

use super::{Audit, Observations, hash_of, percent};
use crate::diagnostic::with_thousands_separators;
use crate::partition::split::{NO_EXAMPLE, TEST, VALIDATION};

/// Fewer copies than this share of the scored rows hardly change a score.
const SHARE_MIN: f64 = 0.02;
/// Rows with few possible values are equal by chance. Copies must be this many times as frequent.
const EXCESS_MIN: f64 = 10.0;
/// Copies also share their target, unlike rows that merely have the same features.
const AGREEMENT_MIN: f64 = 0.95;

impl Audit<'_> {
    /// Counts the scored rows that equal a row on which their model is trained.
    pub(super) fn duplicates(&self) -> Option<String> {
        let Observations { row_hashes, targets, .. } = self.observed;
        let parts = &self.split.parts;
        let mut rows: Vec<u32> = (0..row_hashes.len() as u32).collect();
        rows.retain(|row| parts[*row as usize] != NO_EXAMPLE);
        let features = |row: &u32| row_hashes[*row as usize];
        let target = |row: &u32| targets[*row as usize].to_bits();
        let part = |row: &u32| parts[*row as usize];
        // Ties are in random order, since the file may be sorted by the target.
        rows.sort_unstable_by(|a, b| {
            features(a).cmp(&features(b)).then_with(|| hash_of(a).cmp(&hash_of(b)))
        });
        let pairs = || rows.windows(2).filter(|pair| features(&pair[0]) == features(&pair[1]));
        let agreeing = pairs().filter(|pair| target(&pair[0]) == target(&pair[1])).count();
        if agreeing < 2 || (agreeing as f64) < AGREEMENT_MIN * pairs().count() as f64 {
            return None;
        }
        rows.sort_unstable_by_key(|row| (features(row), target(row), part(row)));
        let has_folds = self.spec.folds.is_some();
        let is_scored = |part: u32| has_folds || matches!(part, VALIDATION | TEST);
        let mut scored = 0;
        let mut copies = 0;
        for equal in rows.chunk_by(|a, b| (features(a), target(a)) == (features(b), target(b))) {
            let count = equal.iter().filter(|row| is_scored(part(row))).count() as u64;
            let (first, last) = (part(&equal[0]), part(&equal[equal.len() - 1]));
            scored += count;
            copies += if first < NO_EXAMPLE && first != last { count } else { 0 };
        }
        let share = copies as f64 / scored.max(1) as f64;
        let by_chance = self.chance_of_equal_rows() * self.split.sizes.iter().sum::<usize>() as f64;
        (copies > 1 && share >= SHARE_MIN && share > EXCESS_MIN * by_chance).then(|| {
            format!(
                "{} of {} held-out rows ({}) are duplicates of training rows, which makes their scores too good; \
                 remove the copies, or set data.group to a column that they share",
                with_thousands_separators(copies),
                with_thousands_separators(scored),
                percent(copies, scored),
            )
        })
    }

    /// The probability that two rows are equal, if the columns are independent.
    fn chance_of_equal_rows(&self) -> f64 {
        let chance = |at: &usize| {
            // Images are not sampled, and are never equal by chance.
            let Some(column) = self.observed.columns.get(at) else { return 0.0 };
            let mut values: Vec<u64> = column.values.iter().map(|value| value.to_bits()).collect();
            values.sort_unstable();
            let pairs = |count: usize| (count * count.saturating_sub(1)) as f64;
            let equal: f64 = values.chunk_by(|a, b| a == b).map(|run| pairs(run.len())).sum();
            equal / pairs(values.len()).max(1.0)
        };
        self.observed.compared.iter().map(chance).product()
    }

    /// Counts the held-out rows of a table that have the time of the latest training row.
    pub(super) fn shared_time(&self) -> Option<String> {
        let metadata = &self.scan.row_metadata;
        let column = self.scan.roles.time.filter(|_| metadata.groups.is_empty())?;
        let rows = || metadata.times.iter().zip(&self.split.parts);
        let training = rows().filter(|(_, part)| **part < NO_EXAMPLE);
        let latest = training.map(|(time, _)| *time).reduce(f64::max)?;
        let count = rows().filter(|(time, part)| **part > NO_EXAMPLE && **time == latest).count();
        (count > 0).then(|| {
            format!(
                "training and held-out rows share their {}, in {} held-out rows; the score is not that of a later period",
                self.scan.columns[column].head.name,
                with_thousands_separators(count as u64),
            )
        })
    }
}
