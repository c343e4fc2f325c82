//! Infers the search space and history for a proposal in a dynamic (define-by-run) space. Both
//! depend only on the results within the lag, so they are the same on any number of slots.

use crate::ids::Epoch;
use crate::record::TrialEnd;
use crate::search::{History, TrialOutcome};
use crate::space::{Domain, Space};
use crate::study::Study;
use crate::trial::Trial;
use crate::value::Config;
use std::collections::{BTreeMap, BTreeSet};

/// Numbers of consecutive trials with one domain, for [`edited`].
const NEW_RUN: usize = 3;
const STEADY_RUN: usize = 5;
const CERTAIN_RUN: usize = 30;

/// The space and history inferred from the trials so far.
pub(super) struct Inferred {
    pub(super) space: Space,
    pub(super) history: History,
    /// Each trial's index in the history, if it has one.
    pub(super) positions: Vec<Option<usize>>,
    /// The space is a plain box: no branches, and one range for each name.
    pub(super) is_static: bool,
}

/// `results` gives, for each of the first trials, the last epoch that counts and the outcome.
pub(super) fn infer(study: &Study, results: &[(Epoch, TrialOutcome)]) -> Inferred {
    let spec = &study.creation.spec;
    let mut space = Space::default();
    let mut configs = Vec::new();
    let mut measured = Vec::new();
    let mut ranges_differ = false;
    let edited = if study.caller.is_some() { edited_ranges(study) } else { BTreeMap::new() };
    let mut outside = BTreeSet::new();
    for (index, trial) in study.trials.iter().enumerate() {
        let definition = trial.definition.as_deref();
        let suggested = definition
            .zip(results.get(index))
            .map(|(definition, (through, _))| definition.asked(*through));
        let mut config = Config::new();
        for (name, suggestion) in suggested.into_iter().flatten() {
            let (mut domain, mut value) = (&suggestion.domain, suggestion.value.clone());
            if let Some(current) = edited.get(name).filter(|current| **current != domain) {
                domain = *current;
                match domain.nearest(&value) {
                    Some(nearest) => value = nearest,
                    None => _ = outside.insert(index),
                }
            }
            ranges_differ |= space.domains.get(name).is_some_and(|known| known != domain);
            space.widen(name, domain);
            config.insert(name.clone(), value);
        }
        if matches!(results.get(index), Some((_, TrialOutcome::Measured(_)))) {
            measured.push(index);
        } else if config.is_empty() {
            config.extend(definition.iter().flat_map(|definition| definition.proposed.clone()));
        }
        configs.push(config);
    }
    measured.retain(|index| !outside.contains(index));
    space.domains.retain(|name, _| spec.models.0.iter().all(|fixed| !fixed.contains_key(name)));
    space.infer_conditions(&measured.iter().map(|index| &configs[*index]).collect::<Vec<_>>());
    let mut history = History::of(&spec.search);
    for prior in spec.search.trusted_known() {
        if let Some(config) = prior_config(&space, &prior.config) {
            history.push(&space, &config, TrialOutcome::Measured(prior.measurement(spec)));
        }
    }
    let mut outcomes = impute_pruned(study, results).into_iter();
    let mut positions = Vec::new();
    for (index, config) in configs.iter().enumerate() {
        let outcome = outcomes.next().unwrap_or(TrialOutcome::Pending);
        positions.push((!outside.contains(&index)).then(|| history.push(&space, config, outcome)));
    }
    Inferred { is_static: !ranges_differ && space.conditions.is_empty(), space, history, positions }
}

/// The present domain of each name whose domain the caller has edited.
fn edited_ranges(study: &Study) -> BTreeMap<&String, &Domain> {
    let mut runs: BTreeMap<&String, Vec<(&Domain, usize)>> = BTreeMap::new();
    let definitions = study.trials.iter().filter_map(|trial| trial.definition.as_deref());
    for (name, suggestion) in definitions.flat_map(|it| it.asked(Epoch(u32::MAX))) {
        let runs = runs.entry(name).or_default();
        match runs.last_mut() {
            Some((domain, length)) if **domain == suggestion.domain => *length += 1,
            _ => runs.push((&suggestion.domain, 1)),
        }
    }
    runs.into_iter().filter_map(|(name, runs)| Some((name, edited(&runs)?))).collect()
}

/// `runs` has each domain with the number of consecutive trials that asked for it. A domain that
/// depends on other hyperparameters changes every few trials and comes back; an edited one stays.
fn edited<'a>(runs: &[(&'a Domain, usize)]) -> Option<&'a Domain> {
    let (&(current, length), earlier) = runs.split_last().filter(|_| runs.len() > 1)?;
    let was_steady = 2 * earlier.iter().filter(|run| run.1 >= STEADY_RUN).count() > earlier.len();
    let is_new = earlier.iter().all(|run| run.0 != current);
    (was_steady || length >= if is_new { NEW_RUN } else { CERTAIN_RUN }).then_some(current)
}

/// The values of a prior result that are in `space`, whose types a table does not state. `None` if it
/// has none, or one is outside its domain.
pub(super) fn prior_config(space: &Space, prior: &Config) -> Option<Config> {
    let typed = |(name, domain): (&String, &Domain)| {
        let value = prior.get(name)?;
        let by_text = || match domain {
            Domain::Choice(choices) | Domain::Ordered(choices) => {
                let text = value.to_string();
                choices.iter().find(|choice| choice.to_string() == text).cloned()
            }
            _ => None,
        };
        Some(domain.nearest(value).or_else(by_text).map(|value| (name.clone(), value)))
    };
    let config: Config = space.domains.iter().filter_map(typed).collect::<Option<_>>()?;
    (!config.is_empty()).then_some(config)
}

/// A function may report one metric and return another. So a pruned trial counts as its last report plus
/// what completed trials have gained from there to their return value, and never as better than their
/// median.
fn impute_pruned(study: &Study, results: &[(Epoch, TrialOutcome)]) -> Vec<TrialOutcome> {
    let direction = study.creation.spec.objective.direction;
    let reported = |trial: &Trial, epoch| Some(direction.cost(trial.standing_at(epoch)?.objective));
    let mut outcomes: Vec<TrialOutcome> = results.iter().map(|result| result.1.clone()).collect();
    let mut completed = Vec::new();
    let mut pruned = Vec::new();
    for ((trial, (through, _)), outcome) in study.trials.iter().zip(results).zip(&mut outcomes) {
        match (trial.end.as_ref().filter(|_| trial.last_epoch() < *through), outcome) {
            (Some(TrialEnd::Completed), TrialOutcome::Measured(measured)) => {
                completed.push((trial, measured.values[0]))
            }
            (Some(TrialEnd::Stopped), TrialOutcome::Measured(measured)) => {
                pruned.push((trial, &mut measured.values[0]))
            }
            _ => {}
        }
    }
    let Some(median_cost) = median(completed.iter().map(|entry| entry.1)) else { return outcomes };
    let mut gains = BTreeMap::new();
    for (trial, value) in pruned {
        let epoch = trial.last_epoch();
        let gain = *gains.entry(epoch).or_insert_with(|| {
            median(completed.iter().filter_map(|(other, end)| Some(end - reported(other, epoch)?)))
        });
        *value = reported(trial, epoch)
            .zip(gain)
            .map_or(*value, |(last, gain)| last + gain)
            .max(median_cost);
    }
    outcomes
}

fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.filter(|value| value.is_finite()).collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edited_domain_is_told_from_one_that_depends_on_a_branch() {
        let [a, b] = [1, 2].map(|it: i64| Domain::Choice(vec![it.into()]));
        for (runs, expected) in [
            (vec![(&a, 40)], None),
            (vec![(&a, 30), (&b, 1)], Some(&b)),
            (vec![(&a, 2), (&b, 3)], Some(&b)),
            (vec![(&a, 20), (&b, 20), (&a, 1)], Some(&a)),
            (vec![(&a, 9), (&b, 1), (&a, 12)], None),
            (vec![(&a, 2), (&b, 1), (&a, 3), (&b, 8)], None),
            (vec![(&a, 2), (&b, 1), (&a, 3), (&b, 30)], Some(&b)),
        ] {
            assert_eq!(edited(&runs), expected, "{runs:?}");
        }
    }
}
