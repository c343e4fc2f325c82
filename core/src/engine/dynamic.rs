//! The space and the history that a proposal in a dynamic space rests on. Both come from the named
//! results alone, so they are the same on any number of slots.

use crate::ids::Epoch;
use crate::record::End;
use crate::search::{History, Outcome};
use crate::space::Space;
use crate::study::Study;
use crate::value::Config;

/// `known` has, for each of the first trials, up to which epoch it counts and what came of it.
pub(super) fn inferred(study: &Study, known: &[(Epoch, Outcome)]) -> (Space, History) {
    let spec = &study.creation.spec;
    let (mut space, mut configs, mut whole) = (Space::default(), Vec::new(), Vec::new());
    for (at, trial) in study.trials.iter().enumerate() {
        let definition = trial.definition.as_deref();
        let asked = definition.zip(known.get(at)).map(|(it, (through, _))| it.asked(*through));
        let mut config = Config::new();
        for (name, suggestion) in asked.into_iter().flatten() {
            space.include(name, suggestion);
            config.insert(name.clone(), suggestion.value.clone());
        }
        if config.is_empty() {
            config.extend(definition.iter().flat_map(|it| it.proposed.clone()));
        } else if matches!(known[at].1, Outcome::Measured(_)) {
            whole.push(at);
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
    (space, history)
}

/// A function may report one metric and return another, so what a pruned trial reported cannot show
/// that it was better than the median of the completed ones.
fn with_pruned_behind(study: &Study, known: &[(Epoch, Outcome)]) -> Vec<Outcome> {
    let mut outcomes: Vec<Outcome> = known.iter().map(|it| it.1.clone()).collect();
    let (mut completed, mut pruned) = (Vec::new(), Vec::new());
    for ((trial, (through, _)), outcome) in study.trials.iter().zip(known).zip(&mut outcomes) {
        match (trial.end.as_ref().filter(|_| trial.last_epoch() < *through), outcome) {
            (Some(End::Completed), Outcome::Measured(it)) => completed.push(it.values[0]),
            (Some(End::Stopped), Outcome::Measured(it)) => pruned.push(&mut it.values[0]),
            _ => {}
        }
    }
    completed.sort_by(f64::total_cmp);
    if let Some(median) = completed.get(completed.len() / 2) {
        pruned.into_iter().for_each(|value| *value = value.max(*median));
    }
    outcomes
}
