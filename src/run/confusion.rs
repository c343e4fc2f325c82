//! The confusion matrix of class predictions.

use crate::format::table::aligned;
use std::collections::BTreeMap;
use wallaby_data::{Problem, Target, Task};

/// A larger matrix does not fit a terminal.
const SHOWN_CLASSES_MAX: usize = 20;

pub(crate) struct ConfusionMatrix<'a> {
    labels: &'a [String],
    /// The number of rows, by actual and predicted class.
    counts: BTreeMap<(usize, usize), u64>,
}

impl<'a> ConfusionMatrix<'a> {
    /// `None` for a regression.
    pub(crate) fn new(
        probabilities: &[f32],
        problem: &'a Problem,
        targets: &Target,
    ) -> Option<Self> {
        let (Task::Classification { labels }, Target::Classes(classes)) = (&problem.task, targets)
        else {
            return None;
        };
        let mut counts = BTreeMap::new();
        for (row, class) in probabilities.chunks_exact(labels.len()).zip(classes) {
            *counts.entry((*class as usize, argmax(row))).or_default() += 1;
        }
        Some(Self { labels, counts })
    }

    /// The labels that some row has, and none is given.
    pub(crate) fn never_predicted(&self) -> Vec<String> {
        let mut is_missed = vec![false; self.labels.len()];
        self.counts.keys().for_each(|(actual, _)| is_missed[*actual] = true);
        self.counts.keys().for_each(|(_, predicted)| is_missed[*predicted] = false);
        self.labels
            .iter()
            .zip(is_missed)
            .filter(|(_, is_missed)| *is_missed)
            .map(|it| it.0.clone())
            .collect()
    }

    /// A row for each actual class; `None` if there are too many.
    pub(crate) fn table(&self) -> Option<String> {
        let classes = 0..self.labels.len();
        let header =
            std::iter::once("actual \\ predicted".to_owned()).chain(self.labels.iter().cloned());
        let row = |actual: usize| {
            let count = |predicted| self.counts.get(&(actual, predicted)).unwrap_or(&0).to_string();
            std::iter::once(self.labels[actual].clone()).chain(classes.clone().map(count)).collect()
        };
        let rows = std::iter::once(header.collect()).chain(classes.clone().map(row));
        (classes.len() <= SHOWN_CLASSES_MAX).then(|| aligned(&rows.collect::<Vec<Vec<String>>>()))
    }
}

/// The most probable class. Ties go to the first, as in validation.
pub(crate) fn argmax(row: &[f32]) -> usize {
    (0..row.len()).fold(0, |best, class| if row[class] > row[best] { class } else { best })
}
