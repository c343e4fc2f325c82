//! Frees the memory of an ended study. What remains is enough to list it and to keep its blobs; before
//! anything else, it must be replayed from its records.

use super::{Phase, Study};
use crate::trial::EpochResult;

impl Study {
    /// Whether it lacks its trials' configurations and metrics.
    pub fn is_unloaded(&self) -> bool {
        self.unloaded_progress.is_some()
    }

    /// Does nothing unless it has ended.
    pub(crate) fn unload(&mut self) {
        if self.is_unloaded() || !matches!(self.phase, Phase::Ended(_)) {
            return;
        }
        (self.unloaded_progress, self.standings) = (Some(self.progress_units()), Vec::new());
        for trial in &mut self.trials {
            let bare =
                |last| EpochResult { metrics: Default::default(), source_line: None, ..last };
            trial.results = trial.results.pop().map(bare).as_slice().to_vec();
            (trial.config, trial.attributes, trial.file_orders) = Default::default();
            (trial.earlier_epochs, trial.earlier_units, trial.curve) = Default::default();
        }
        // Fresh allocations, so that the allocator can return whole pages.
        self.trials = self.trials.clone();
    }
}
