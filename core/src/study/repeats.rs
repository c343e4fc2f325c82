//! Repeats: the top configurations train again on new seeds, and are ranked by their mean. Further,
//! held-out repeats of the winner estimate its value without the bias of having been selected.

use super::Study;
use crate::ids::TrialId;
use crate::record::TrialEnd;
use crate::spec::{Budget, PolicyKind};
use crate::statistics::{deviation, mean, t_interval};
use crate::trial::Trial;
use std::collections::BTreeMap;

/// The fewest further repeats that choose the winner again. Fewer go on with the last round.
const NEW_ROUND_MIN: u32 = 8;

/// The trials of one configuration.
#[derive(Debug, Clone, PartialEq)]
pub struct Group {
    /// The first of them.
    pub original: TrialId,
    /// All of them, in order.
    pub trials: Vec<TrialId>,
    /// The values that its mean is taken over; at least one.
    pub values: Vec<f64>,
    /// How many of them are repeats with a value.
    pub repeats: u32,
    /// How many repeats failed or broke the study's limits.
    pub failures: u32,
    /// The only value is that of a pruned trial.
    is_pruned: bool,
}

impl Group {
    /// The mean of its values.
    pub fn mean(&self) -> f64 {
        mean(&self.values)
    }
}

/// The winner's value over seeds that had no part in choosing it.
#[derive(Debug, Clone, PartialEq)]
pub struct Estimate {
    /// The trial that first had the winning configuration.
    pub original: TrialId,
    /// The held-out repeats that have a value.
    pub trials: Vec<TrialId>,
    /// Their values.
    pub values: Vec<f64>,
    /// How many further ones failed or broke the study's limits.
    pub failures: u32,
    pub mean: f64,
    /// The 95 % confidence interval of the mean; `None` for one value, or if no seed has changed it.
    pub interval: Option<(f64, f64)>,
}

/// The value of a trial that has trained until its end, or until it was pruned.
fn final_value(trial: &Trial) -> Option<f64> {
    let has_finished = matches!(trial.end, Some(TrialEnd::Completed | TrialEnd::Stopped));
    trial.best.filter(|_| has_finished).map(|best| best.value)
}

fn has_failed(trial: &Trial) -> bool {
    match trial.end {
        _ if trial.is_excluded => false,
        Some(TrialEnd::Failed(_)) => true,
        Some(TrialEnd::Completed | TrialEnd::Stopped) => trial.best.is_none(),
        _ => false,
    }
}

impl Study {
    /// How many repeats the budget has left.
    pub fn repeats_left(&self) -> u32 {
        let planned = self.creation.spec.budget.repeats.unwrap_or(0).saturating_sub(self.repeats);
        if planned == 0 {
            return 0;
        }
        let left = self.trials_max().saturating_sub(self.trials.len() as u64);
        left.min(planned.into()) as u32
    }

    /// Starts a new round of repeats if the last is over, and `budget` has enough for another.
    pub(super) fn start_round_if_raised(&mut self, budget: Budget) {
        if self.repeats_left() == 0 && budget.repeats >= Some(self.repeats + NEW_ROUND_MIN) {
            self.earlier_repeats = self.repeats;
        }
    }

    /// The number of trials at which the search ends, and the remaining repeats start.
    pub fn search_end(&self) -> u64 {
        self.trials_max() - u64::from(self.repeats_left())
    }

    /// The configurations of the first `count` trials that can be repeated, best mean first. One with
    /// a failed repeat comes after the others.
    pub(crate) fn groups(&self, count: usize) -> Vec<Group> {
        let spec = &self.creation.spec;
        let mut groups: Vec<Group> = Vec::new();
        let mut by_trial = BTreeMap::new();
        let mut by_config = BTreeMap::new();
        for trial in self.trials.iter().take(count).filter(|trial| trial.from.is_none()) {
            if let Some(original) = trial.repeat_of() {
                if let Some(index) = by_trial.get(&original) {
                    add_repeat(&mut groups[*index], trial);
                }
                continue;
            }
            let Some(value) = final_value(trial) else { continue };
            let is_pruned =
                trial.end == Some(TrialEnd::Stopped) && spec.search.policy != PolicyKind::None;
            let key = || format!("{:?}", (&trial.config, trial.own_epochs, trial.revision));
            let index = if is_pruned {
                groups.len()
            } else {
                *by_config.entry(key()).or_insert(groups.len())
            };
            if index == groups.len() {
                let (trials, values) = (Vec::new(), Vec::new());
                let original = trial.id;
                groups.push(Group { original, trials, values, repeats: 0, failures: 0, is_pruned });
            }
            groups[index].trials.push(trial.id);
            groups[index].values.push(value);
            by_trial.insert(trial.id, index);
        }
        // Under a ranking by final values, a pruned trial has none.
        let tier = |group: &Group| (group.failures > 0, group.is_pruned && spec.ranking.is_some());
        groups.sort_by(|a, b| {
            tier(a).cmp(&tier(b)).then(spec.objective.direction.compare(a.mean(), b.mean()))
        });
        groups
    }

    /// The repeated configurations: the winner, then the others by their mean.
    pub fn repeated_groups(&self) -> Vec<Group> {
        if self.repeats == 0 {
            return Vec::new();
        }
        let mut groups = self.groups(self.trials.len());
        groups.retain(|group| group.repeats + group.failures > 0);
        groups.sort_by_key(|group| self.winner.is_none_or(|id| !group.trials.contains(&id)));
        groups
    }

    /// The newest series of held-out repeats that has values, and at least as many as failures.
    fn held_out(&self) -> Vec<&Trial> {
        let repeats: Vec<&Trial> =
            self.trials.iter().filter(|trial| trial.repeat_of().is_some()).collect();
        let mut series = repeats.chunk_by(|a, b| a.origin == b.origin).rev();
        let newest = series.find(|series| {
            let values = series.iter().filter_map(|trial| final_value(trial)).count();
            let failures = series.iter().filter(|trial| has_failed(trial)).count();
            series[0].is_held_out() && values >= failures.max(1)
        });
        newest.unwrap_or_default().to_vec()
    }

    /// The first held-out repeat stands for the winner. The best of them would be a selection again. If
    /// they have failed or are excluded, it is the last repeat of the configuration that ranks first.
    pub(super) fn update_winner(&mut self) {
        if !self.trials.iter().rev().any(|trial| trial.is_held_out() && trial.end.is_some()) {
            return;
        }
        let last_repeat = |group: &Group| {
            let mut trials = group.trials.iter().rev().map(|id| &self.trials[id.0 as usize]);
            trials.find(|trial| trial.repeat_of().is_some() && final_value(trial).is_some())
        };
        let first = self.held_out().into_iter().find(|trial| final_value(trial).is_some());
        let winner = first.or_else(|| self.groups(self.trials.len()).iter().find_map(last_repeat));
        self.winner = winner.map(|trial| trial.id);
    }

    /// The winner's value on its held-out seeds; `None` until one of those has ended.
    pub fn estimate(&self) -> Option<Estimate> {
        let winner = self.winner?;
        let held_out = self.held_out();
        let original = held_out.first()?.repeat_of()?;
        let finished = held_out.iter().filter_map(|trial| Some((trial.id, final_value(trial)?)));
        let (trials, values): (Vec<TrialId>, Vec<f64>) = finished.unzip();
        // A few values often understate the spread, and all of the configuration's show it too.
        let group = self.repeated_groups().into_iter().find(|group| group.trials.contains(&winner));
        let deviation_min = group.map_or(0.0, |group| deviation(&group.values));
        Some(Estimate {
            original,
            trials,
            failures: held_out.iter().filter(|trial| has_failed(trial)).count() as u32,
            mean: mean(&values),
            interval: t_interval(&values, deviation_min),
            values,
        })
    }

    /// Reorders trials that are sorted by their own values: see [`Study::ranking`].
    pub(super) fn rank_by_repeats(&self, trials: &mut [&Trial]) {
        let Some(winner) = self.winner.filter(|winner| self.ranked(*winner).is_some()) else {
            return;
        };
        let groups = self.repeated_groups();
        let unrepeated = groups.len() + 1;
        let mut places = BTreeMap::new();
        for (index, group) in groups.iter().enumerate() {
            places.extend(group.trials.iter().map(|trial| (*trial, unrepeated + 1 + index)));
            if !group.trials.contains(&winner) {
                places.insert(group.original, 1 + index);
            }
        }
        places.insert(winner, 0);
        let place = |trial: &Trial| places.get(&trial.id).copied().unwrap_or(unrepeated);
        trials.sort_by_key(|trial| (trial.best.is_none(), trial.best.map(|_| place(trial))));
    }
}

fn add_repeat(group: &mut Group, repeat: &Trial) {
    group.trials.push(repeat.id);
    group.failures += u32::from(has_failed(repeat));
    if let Some(value) = final_value(repeat) {
        if std::mem::take(&mut group.is_pruned) {
            group.values.clear();
        }
        group.values.push(value);
        group.repeats += 1;
    }
}
