//! Arranges the rows to predict into series, and accounts for those that get no forecast.

use crate::diagnostic::counted;
use crate::examples::Examples;
use crate::inference::scan::RowMetadata;
use crate::transform::Transform;
use std::collections::HashMap;

pub(super) struct Windows {
    /// The rows of each series in time order, up to its last known target.
    pub(super) series: Vec<Vec<u32>>,
    /// The later rows of all series, ascending. They are future steps.
    pub(super) future: Vec<u32>,
    pub(super) warnings: Vec<String>,
}

impl Windows {
    /// `names` has the text of each group, by its hash.
    pub(super) fn new(
        metadata: &RowMetadata,
        transform: &Transform,
        names: &HashMap<u64, String>,
    ) -> Self {
        let steps = transform.steps as usize;
        let mut series = metadata.series();
        let mut future = Vec::new();
        let mut leading = 0;
        let mut short = Examples::default();
        for rows in &mut series {
            let group = rows.first().and_then(|row| metadata.groups.get(*row as usize));
            let is_known = |row: &u32| metadata.rows_without_target.binary_search(row).is_err();
            future
                .extend(rows.split_off(rows.iter().rposition(is_known).map_or(0, |last| last + 1)));
            leading += rows.len().min(steps - 1) as u64;
            if let Some(group) = group.filter(|_| rows.len() < steps) {
                short.add(|| format!("{:?}", names[group]));
            }
        }
        future.sort_unstable();
        let warnings = [
            (leading > 0).then(|| {
                let rows = counted(leading, "row gets", "rows get");
                format!("{rows} no prediction: a window needs {} earlier rows", steps - 1)
            }),
            short.non_empty().map(|short| {
                let groups = counted(short.count, "series is", "series are");
                format!("{groups} shorter than the window, without any prediction: {short}")
            }),
            (!future.is_empty()).then(|| {
                format!(
                    "ignored: {} without a target at the end of a series. Values that are known in advance are not used; \
                     to use them, shift their columns {} earlier, in training too",
                    counted(future.len() as u64, "row", "rows"),
                    counted(transform.horizon.into(), "row", "rows"),
                )
            }),
        ];
        Self { series, future, warnings: warnings.into_iter().flatten().collect() }
    }

    /// For each row, the row `horizon` steps later, if its series has it.
    pub(super) fn later_rows(&self, rows: usize, horizon: usize) -> Vec<Option<usize>> {
        let mut later = vec![None; rows];
        for rows in &self.series {
            for (row, ahead) in rows.iter().zip(rows.iter().skip(horizon)) {
                later[*row as usize] = Some(*ahead as usize);
            }
        }
        later
    }
}
