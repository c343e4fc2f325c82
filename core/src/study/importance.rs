//! Which of a study's results its hyperparameter importances are estimated from.

use super::Study;
use crate::ids::Epoch;
use crate::search::importance::{Share, Undetermined, shares};
use crate::spec::Objective;
use crate::statistics::deviation;
use crate::trial::Trial;
use std::collections::BTreeMap;

/// The most completed trials from which the progress of a pruned one is extrapolated.
const REFERENCES_MAX: usize = 100;

impl Study {
    /// Each searched parameter's importance for the primary objective, summing to 1. `None` if the
    /// results are uninformative.
    pub fn importance(&self) -> Option<BTreeMap<&str, f64>> {
        let shares = self.importance_for(&self.creation.spec.objective).ok()?;
        Some(shares.into_iter().map(|(name, share)| (name, share.value)).collect())
    }

    /// Each searched parameter's share of the variance of `objective`. See [`shares`].
    ///
    /// # Errors
    /// The results do not determine the shares.
    pub fn importance_for(
        &self,
        objective: &Objective,
    ) -> Result<BTreeMap<&str, Share>, Undetermined> {
        let values = self.final_values(&objective.metric);
        let mut space = self.overall_space().clone();
        if self.creation.spec.dynamic().is_some() {
            space.infer_conditions(&values.iter().map(|it| &it.0.config).collect::<Vec<_>>());
        }
        let result = |(trial, value): &(&Trial, f64)| {
            (space.point_of(&trial.config), objective.direction.cost(*value))
        };
        let shares = shares(&space, &values.iter().map(result).collect::<Vec<_>>())?;
        Ok(self.overall_space().domains.keys().map(String::as_str).zip(shares).collect())
    }

    /// The trials' values of a metric, made comparable: a trial that has not completed counts as its
    /// last value plus the median of what completed trials have gained from that epoch on. It is left
    /// out if those gains vary more than the values at that epoch, which then say little about the end.
    fn final_values(&self, metric: &str) -> Vec<(&Trial, f64)> {
        let value = |trial: &Trial| trial.best_result()?.metrics.get(metric).copied();
        let at_epoch = |trial: &Trial, epoch: Epoch| {
            let index = trial.results.binary_search_by_key(&epoch, |result| result.epoch).ok()?;
            trial.results[index].metrics.get(metric).copied()
        };
        let is_final = |trial: &Trial| trial.has_trained_to_its_end(&self.creation.spec);
        let measured = self.trials.iter().filter_map(|trial| Some((trial, value(trial)?)));
        let (mut values, partial): (Vec<_>, Vec<_>) = measured.partition(|it| is_final(it.0));
        if values.is_empty() {
            return partial;
        }
        let references: Vec<_> = values.iter().copied().take(REFERENCES_MAX).collect();
        let mut gains = BTreeMap::new();
        let all: Vec<&Trial> = values.iter().chain(&partial).map(|it| it.0).collect();
        for (trial, _) in partial {
            let epoch = trial.last_epoch();
            let gain = gains.entry(epoch).or_insert_with(|| {
                let gain = |(other, end): &(&Trial, f64)| Some(end - at_epoch(other, epoch)?);
                let mut gains: Vec<f64> = references.iter().filter_map(gain).collect();
                gains.sort_by(f64::total_cmp);
                let levels: Vec<f64> =
                    all.iter().filter_map(|other| at_epoch(other, epoch)).collect();
                gains
                    .get(gains.len() / 2)
                    .copied()
                    .filter(|_| deviation(&gains) <= deviation(&levels))
            });
            values
                .extend(at_epoch(trial, epoch).zip(*gain).map(|(last, gain)| (trial, last + gain)));
        }
        values
    }
}
