//! Which trials' predictions are averaged.

use super::Study;
use crate::ids::TrialId;
use crate::models::family_of;
use crate::trial::Best;
use std::collections::BTreeMap;

/// A member's validation loss is at most this multiple of the best trial's.
const LOSS_RATIO_MAX: f64 = 1.15;

impl Study {
    /// The candidates for an ensemble: the best trial, then up to [`crate::spec::Spec::average`] in all.
    /// Families take turns, since models that differ correct each other's errors.
    pub fn ensemble(&self) -> Vec<(TrialId, Best)> {
        let Some((winner, best)) = self.best() else { return Vec::new() };
        let others = self
            .top
            .iter()
            .take(self.creation.spec.keep.unwrap_or(0) as usize)
            .filter(|id| **id != winner);
        let mut turns = BTreeMap::new();
        let mut members: Vec<(u32, TrialId, Best)> = Vec::new();
        for trial in [&winner].into_iter().chain(others).filter_map(|id| self.trial(*id)) {
            if let Some(own) = trial.best.filter(|own_best| {
                own_best.loss <= LOSS_RATIO_MAX * best.loss || trial.id == winner
            }) {
                let turn = turns.entry(family_of(&trial.config)).or_insert(0);
                members.push((*turn, trial.id, own));
                *turn += 1;
            }
        }
        members.sort_by_key(|member| member.0);
        let size_max = self.creation.spec.average.unwrap_or(1) as usize;
        members.into_iter().take(size_max).map(|(_, id, best)| (id, best)).collect()
    }
}
