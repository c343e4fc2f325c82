//! Infers the search space and history for a proposal in a dynamic (define-by-run) space. Both
//! depend only on the results within the lag, so they are the same on any number of slots.

use crate::ids::Epoch;
use crate::record::End;
use crate::search::{History, Outcome};
use crate::space::Space;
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

/// `known` gives, for each of the first trials, the last epoch that counts and the outcome.
pub(super) fn inferred(study: &Study, known: &[(Epoch, Outcome)]) -> Inferred {
    let spec = &study.creation.spec;
    let mut space = Space::default();
    let mut configs = Vec::new();
    let mut whole = Vec::new();
    let mut ranges_differ = false;
    for (at, trial) in study.trials.iter().enumerate() {
        let definition = trial.definition.as_deref();
        let asked = definition.zip(known.get(at)).map(|(it, (through, _))| it.asked(*through));
        let mut config = Config::new();
        for (name, suggestion) in asked.into_iter().flatten() {
            ranges_differ |= space.domains.get(name).is_some_and(|it| *it != suggestion.domain);
            space.include(name, suggestion);
            config.insert(name.clone(), suggestion.value.clone());
        }
        if matches!(known.get(at), Some((_, Outcome::Measured(_)))) {
            whole.push(at);
        } else if config.is_empty() {
            config.extend(definition.iter().flat_map(|it| it.proposed.clone()));
        }
        configs.push(config);
    }
    space.domains.retain(|name, _| spec.models.0.iter().all(|fixed| !fixed.contains_key(name)));
    space.infer_conditions(&whole.iter().map(|at| &configs[*at]).collect::<Vec<_>>());
    let mut history = History::of(&spec.search);
    let mut outcomes = with_pruned_behind(study, known).into_iter();
    for config in &configs {
        history.push(&space, config, outcomes.next().unwrap_or(Outcome::Pending));
    }
    Inferred { is_static: !ranges_differ && space.conditions.is_empty(), space, history }
}

/// A function may report one metric and return another. So a pruned trial counts as its last report plus
/// what completed trials have gained from there to their return value, and never as better than their
/// median.
fn with_pruned_behind(study: &Study, known: &[(Epoch, Outcome)]) -> Vec<Outcome> {
    let direction = study.creation.spec.objective.direction;
    let reported = |trial: &Trial, epoch| Some(direction.cost(trial.standing_at(epoch)?.objective));
    let mut outcomes: Vec<Outcome> = known.iter().map(|it| it.1.clone()).collect();
    let mut completed = Vec::new();
    let mut pruned = Vec::new();
    for ((trial, (through, _)), outcome) in study.trials.iter().zip(known).zip(&mut outcomes) {
        match (trial.end.as_ref().filter(|_| trial.last_epoch() < *through), outcome) {
            (Some(End::Completed), Outcome::Measured(it)) => completed.push((trial, it.values[0])),
            (Some(End::Stopped), Outcome::Measured(it)) => pruned.push((trial, &mut it.values[0])),
            _ => {}
        }
    }
    let Some(usual) = median(completed.iter().map(|it| it.1)) else { return outcomes };
    let mut gains = BTreeMap::new();
    for (trial, value) in pruned {
        let epoch = trial.last_epoch();
        let gain = *gains.entry(epoch).or_insert_with(|| {
            median(completed.iter().filter_map(|(other, end)| Some(end - reported(other, epoch)?)))
        });
        *value =
            reported(trial, epoch).zip(gain).map_or(*value, |(last, gain)| last + gain).max(usual);
    }
    outcomes
}

fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.filter(|it| it.is_finite()).collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}
