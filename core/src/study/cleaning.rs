//! How much a study stores, and what it can do without once it has ended.

use super::{Phase, Study};
use crate::ids::{Digest, TrialId};
use crate::trial::Trial;
use std::collections::BTreeMap;

impl Study {
    /// Whether cleaning takes this trial's checkpoints. A clone's could not be trained again.
    fn is_cleanable(&self, trial: &Trial) -> bool {
        let is_best = [self.best(), self.best].iter().flatten().any(|(id, _)| *id == trial.id);
        let is_kept = is_best || self.top.contains(&trial.id) || trial.is_excluded;
        matches!(self.phase, Phase::Ended(_)) && !is_kept && trial.from.is_none()
    }

    pub(super) fn clean(&mut self) {
        let cleanable = self.trials.iter().filter(|trial| self.is_cleanable(trial));
        for id in cleanable.map(|trial| trial.id).collect::<Vec<TrialId>>() {
            let trial = &mut self.trials[id.0 as usize];
            (trial.is_cleaned, trial.left_files, trial.kept_best) = (true, None, None);
        }
    }

    /// The sizes of the stored checkpoints of these trials.
    fn checkpoints_of(&self, is_wanted: impl Fn(&Trial) -> bool) -> BTreeMap<Digest, u64> {
        let mut sizes = BTreeMap::new();
        for trial in self.trials.iter().filter(|trial| is_wanted(trial)) {
            let live = trial.needed().filter(|_| trial.end.is_none());
            sizes.extend(trial.lasting().chain(live).map(|it| (it.state, it.bytes)));
            if let Some((_, best)) = self.best().filter(|(id, _)| *id == trial.id) {
                sizes.entry(best.state).or_insert(trial.newest().map_or(0, |it| it.bytes));
            }
        }
        sizes
    }

    /// The checkpoints that [`Record::StudyCleaned`](crate::record::Record::StudyCleaned) would release now,
    /// with their sizes.
    pub fn cleanable(&self) -> BTreeMap<Digest, u64> {
        let kept = self.checkpoints_of(|trial| !self.is_cleanable(trial));
        let mut cleanable = self.checkpoints_of(|trial| self.is_cleanable(trial));
        cleanable.retain(|state, _| !kept.contains_key(state));
        cleanable
    }

    /// The size of one copy of its data, code and checkpoints. Shards that are read in place do not count.
    pub fn stored_bytes(&self) -> u64 {
        let manifest = &self.creation.manifest;
        let data = manifest.data().filter(|_| !manifest.is_in_place()).chain(self.snapshots());
        let mut sizes = self.checkpoints_of(|_| true);
        sizes.extend(data.map(|blob| (blob.digest, blob.bytes)));
        sizes.into_values().fold(0, u64::saturating_add)
    }
}
