//! The trials as columns: rank, end, and their metrics by epoch.

use super::numbers::{delta_encode, round_significant};
use super::timeline::Timeline;
use super::viewport::Viewport;
use crate::format::text::end_name;
use crate::report::curve::{self, Counter};
use crate::report::ranking::{mixed_revisions, revisions_of};
use crate::run::results::{attributes, best_result};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};
use wallaby_core::record::TrialEnd;
use wallaby_core::spec::Direction;
use wallaby_core::study::Study;
use wallaby_core::trial::Trial;

/// The most characters of an attribute that the page shows.
const ATTRIBUTE_CHARS_MAX: usize = 200;

/// All trials. Lists are indexed by trial number; sparse data is keyed by it.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(super) struct Trials {
    /// Their numbers, best first.
    ranking: Vec<u32>,
    ends: Vec<&'static str>,
    /// For trials that start from another's checkpoint: the donor trial, and the epoch of that
    /// checkpoint.
    from: BTreeMap<u32, (u32, u32)>,
    /// The failure reason of each failed trial.
    failures: BTreeMap<u32, String>,
    /// The trials whose value is not final: it ranks after those that are.
    provisional: Vec<u32>,
    /// The trials that a user has excluded from the ranking.
    excluded: Vec<u32>,
    /// For each attribute, the trials' values. Long ones are cut, and become texts.
    attributes: BTreeMap<String, BTreeMap<u32, Json>>,
    /// In a revised study: the revision of each, such as `2` or `1-2`.
    #[serde(skip_serializing_if = "Option::is_none")]
    revisions: Option<Vec<String>>,
    /// Says which revisions the ranking mixes.
    #[serde(skip_serializing_if = "Option::is_none")]
    mixed_revisions: Option<String>,
    objective: Vec<Option<f64>>,
    best_epoch: Vec<Option<u32>>,
    /// How many epochs of each were validated.
    epochs: Vec<usize>,
    /// The other metrics at the best epoch.
    at_best: BTreeMap<String, Vec<Option<f64>>>,
    /// Values by epoch, for each metric.
    curves: BTreeMap<String, BTreeMap<u32, Vec<Option<f64>>>>,
    /// For programs whose epochs are not declared: all their reports, which are drawn instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    reports: Option<Reports>,
    /// Running time in milliseconds at which each of these epochs was validated, delta-encoded.
    validated: BTreeMap<u32, Vec<i64>>,
    /// Running time in milliseconds, and the best objective value from then on.
    best_so_far: Vec<(u64, Option<f64>)>,
}

impl Trials {
    pub(super) fn of(study: &Study, timeline: &Timeline, view: &Viewport) -> Self {
        let trials = &study.trials;
        let best = |trial: &Trial| trial.best;
        let from =
            |trial: &Trial| trial.from.map(|(donor, epoch)| (trial.id.0, (donor.0, epoch.0)));
        let ranking: Vec<u32> = study.ranking().iter().map(|trial| trial.id.0).collect();
        let curve_ids = view.trials_with_curves(&ranking);
        let with_curves: Vec<&Trial> =
            trials.iter().filter(|trial| curve_ids.contains(&trial.id.0)).collect();
        let results = trials.iter().flat_map(|trial| &trial.results);
        // `extend` inserts one by one, which is cheaper than `collect` for few names with many
        // repeats.
        let mut names: BTreeSet<&String> = BTreeSet::new();
        names.extend(results.flat_map(|result| result.metrics.keys()));
        let at_best = |name: &String| {
            let value = |trial| round_significant(*best_result(trial)?.metrics.get(name)?);
            trials.iter().map(|trial| trial.best.and_then(|_| value(trial))).collect()
        };
        let numbers = |test: fn(&&Trial) -> bool| {
            trials.iter().filter(test).map(|trial| trial.id.0).collect()
        };
        let objective = &study.creation.spec.objective.metric;
        let others = names.iter().filter(|name| **name != objective);
        Self {
            ranking,
            ends: trials.iter().map(|trial| end_name(trial.end.as_ref())).collect(),
            from: trials.iter().filter_map(from).collect(),
            failures: trials.iter().filter_map(failure).collect(),
            provisional: numbers(|trial| trial.best.is_some_and(|best| best.is_provisional)),
            excluded: numbers(|trial| trial.is_excluded),
            attributes: attribute_columns(trials),
            revisions: (study.revision() > 1).then(|| trials.iter().map(revisions_of).collect()),
            mixed_revisions: mixed_revisions(study),
            objective: trials.iter().map(|trial| round_significant(best(trial)?.value)).collect(),
            best_epoch: trials.iter().map(|trial| Some(best(trial)?.epoch.0)).collect(),
            epochs: trials.iter().map(|trial| trial.results.len()).collect(),
            at_best: others.map(|name| ((*name).clone(), at_best(name))).collect(),
            curves: names
                .iter()
                .map(|name| ((*name).clone(), curves(&with_curves, name)))
                .collect(),
            reports: Reports::of(study, &with_curves),
            validated: with_curves
                .iter()
                .map(|trial| (trial.id.0, validated(trial, timeline)))
                .collect(),
            best_so_far: best_so_far(study, timeline),
        }
    }
}

/// Curves on the programs' own counter.
#[derive(Debug, Serialize, JsonSchema)]
struct Reports {
    /// `epoch`, `step` or `report`.
    counter: &'static str,
    /// Its value at each report of each trial.
    places: BTreeMap<u32, Vec<f64>>,
    /// Values by report, for each metric.
    curves: BTreeMap<String, BTreeMap<u32, Vec<Option<f64>>>>,
}

impl Reports {
    fn of(study: &Study, trials: &[&Trial]) -> Option<Self> {
        let spec = &study.creation.spec;
        let is_open =
            spec.epochs().is_none() && spec.dynamic().is_none() && spec.progress().is_none();
        if !is_open && !curve::has_one_epoch(study) {
            return None;
        }
        let all: Vec<_> = trials.iter().map(|trial| curve::reports(study, trial)).collect();
        let drawn: Vec<_> = all.iter().filter(|reports| reports.len() > 1).cloned().collect();
        let counter = (!drawn.is_empty()).then(|| Counter::of(&drawn))?;
        let mut own =
            Self { counter: counter.name(), places: BTreeMap::new(), curves: BTreeMap::new() };
        for (trial, reports) in trials.iter().zip(&all) {
            let places = reports.iter().enumerate().map(|(index, it)| counter.place(index, it.0));
            own.places.insert(trial.id.0, places.collect());
            let names: BTreeSet<&String> = reports.iter().flat_map(|it| it.1.keys()).collect();
            for name in names {
                let values =
                    reports.iter().map(|it| it.1.get(name).copied().and_then(round_significant));
                own.curves.entry(name.clone()).or_default().insert(trial.id.0, values.collect());
            }
        }
        Some(own)
    }
}

fn attribute_columns(trials: &[Trial]) -> BTreeMap<String, BTreeMap<u32, Json>> {
    let mut columns: BTreeMap<String, BTreeMap<u32, Json>> = BTreeMap::new();
    for trial in trials {
        for (name, mut value) in attributes(trial) {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            if let Some((end, _)) = text.char_indices().nth(ATTRIBUTE_CHARS_MAX) {
                value = Json::from(format!("{}…", &text[..end]));
            }
            columns.entry(name.clone()).or_default().insert(trial.id.0, value);
        }
    }
    columns
}

fn failure(trial: &Trial) -> Option<(u32, String)> {
    match &trial.end {
        Some(TrialEnd::Failed(failure)) => Some((trial.id.0, failure.to_string())),
        _ => None,
    }
}

fn curves(trials: &[&Trial], name: &str) -> BTreeMap<u32, Vec<Option<f64>>> {
    let curve = |trial: &&Trial| {
        let values = trial.results.iter().map(|result| result.metrics.get(name));
        (trial.id.0, values.map(|value| value.copied().and_then(round_significant)).collect())
    };
    trials.iter().map(curve).collect()
}

fn validated(trial: &Trial, timeline: &Timeline) -> Vec<i64> {
    let when =
        |epoch| timeline.validated.get(&(trial.id, epoch)).map_or(0, |at| timeline.time.at(*at));
    delta_encode(trial.results.iter().map(|result| when(result.epoch)))
}

fn best_so_far(study: &Study, timeline: &Timeline) -> Vec<(u64, Option<f64>)> {
    let objective = &study.creation.spec.objective;
    let results = study
        .trials
        .iter()
        .filter(|trial| !trial.is_excluded)
        .flat_map(|trial| trial.results.iter().map(move |result| (trial, result)));
    let points = results.filter_map(|(trial, result)| {
        let at = timeline.validated.get(&(trial.id, result.epoch))?;
        let value = match study.creation.spec.ranking {
            None => *result.metrics.get(&objective.metric)?,
            Some(_) => {
                trial.best.filter(|best| best.epoch == result.epoch && !best.is_provisional)?.value
            }
        };
        Some((*at, value))
    });
    let mut points: Vec<_> = points.filter(|(_, value)| value.is_finite()).collect();
    points.sort_by_key(|(at, _)| *at);
    let mut best: Option<f64> = None;
    points.retain(|(_, value)| {
        let is_better = best.is_none_or(|best| match objective.direction {
            Direction::Maximize => *value > best,
            Direction::Minimize => *value < best,
        });
        if is_better {
            best = Some(*value);
        }
        is_better
    });
    points.into_iter().map(|(at, value)| (timeline.time.at(at), round_significant(value))).collect()
}
