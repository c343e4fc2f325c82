//! Infers the search space and history for a proposal in a dynamic (define-by-run) space. Both
//! depend only on the results within the lag, so they are the same on any number of slots.

use crate::ids::Epoch;
use crate::record::TrialEnd;
use crate::search::{History, TrialOutcome};
use crate::space::{Domain, Space};
use crate::study::Study;
use crate::trial::Trial;
use crate::value::Config;
use std::collections::BTreeMap;

/// The space and history inferred from the trials so far.
pub(super) struct Inferred {
    pub(super) space: Space,
    pub(super) history: History,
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
    for (index, trial) in study.trials.iter().enumerate() {
        let definition = trial.definition.as_deref();
        let suggested = definition
            .zip(results.get(index))
            .map(|(definition, (through, _))| definition.asked(*through));
        let mut config = Config::new();
        for (name, suggestion) in suggested.into_iter().flatten() {
            ranges_differ |=
                space.domains.get(name).is_some_and(|domain| *domain != suggestion.domain);
            space.include(name, suggestion);
            config.insert(name.clone(), suggestion.value.clone());
        }
        if matches!(results.get(index), Some((_, TrialOutcome::Measured(_)))) {
            measured.push(index);
        } else if config.is_empty() {
            config.extend(definition.iter().flat_map(|definition| definition.proposed.clone()));
        }
        configs.push(config);
    }
    space.domains.retain(|name, _| spec.models.0.iter().all(|fixed| !fixed.contains_key(name)));
    space.infer_conditions(&measured.iter().map(|index| &configs[*index]).collect::<Vec<_>>());
    let mut history = History::of(&spec.search);
    for prior in &spec.search.known {
        if let Some(config) = prior_config(&space, &prior.config) {
            history.push(&space, &config, TrialOutcome::Measured(prior.measurement(spec)));
        }
    }
    let mut outcomes = impute_pruned(study, results).into_iter();
    for config in &configs {
        history.push(&space, config, outcomes.next().unwrap_or(TrialOutcome::Pending));
    }
    Inferred { is_static: !ranges_differ && space.conditions.is_empty(), space, history }
}

/// The values of a prior result that are in `space`, whose types a table does not state. `None` if it
/// has none, or one is outside its domain.
fn prior_config(space: &Space, prior: &Config) -> Option<Config> {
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
