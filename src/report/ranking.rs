//! The ranking of a study's trials, as a text table and as exportable tables.

use crate::api::responses::Selection;
use crate::format::data_frame::{DataFrame, FrameCell};
use crate::format::table::{aligned, columns_that_fit};
use crate::format::text::{end_name, number, truncated_list};
use crate::report::states::state_name;
use crate::run::results::{attributes, best_result};
use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};
use wallaby_core::ids::TrialId;
use wallaby_core::record::TrialEnd;
use wallaby_core::spec::Spec;
use wallaby_core::study::{Group, Study};
use wallaby_core::trial::{EpochResult, Trial};
use wallaby_core::value::{Config, Value};
use wallaby_programs::{is_about_program, own_name, value_of_json};

/// How many trials the table shows.
const ROWS_MAX: usize = 10;

/// The columns that a table always has: those before the parameters.
const COLUMNS_MIN: usize = 5;

/// The best trials, one per line, with as many searched parameters as fit in `width` characters.
pub(crate) fn table(study: &Study, width: Option<usize>) -> String {
    let objective = &study.creation.spec.objective;
    let mut searched: Vec<&str> = varied(study).into_iter().map(String::as_str).collect();
    let winner = study.best().and_then(|(id, _)| study.trial(id));
    // Columns are cut from the right.
    searched.sort_by_key(|name| winner.is_some_and(|winner| !winner.config.contains_key(*name)));
    let mut header = vec!["rank", "trial", objective.metric.as_str(), "epoch", "state"];
    let is_revised = study.revision() > 1;
    let groups = study.repeated_groups();
    let group_of = groups_by_trial(&groups);
    header.extend(is_revised.then_some("revision"));
    header.extend(["mean", "seeds"].into_iter().filter(|_| !groups.is_empty()));
    header.extend(searched.iter().map(|name| own_name(name)));
    let ranking = study.ranking();
    let over_limits =
        |trial: &&Trial| trial.best.is_none() && !trial.results.is_empty() && !trial.is_excluded;
    let is_any_over = ranking.iter().take(ROWS_MAX).any(over_limits);
    let mut rows = vec![header.into_iter().map(str::to_owned).collect::<Vec<String>>()];
    for (rank, trial) in ranking.iter().take(ROWS_MAX).enumerate() {
        let mut row = row(rank + 1, trial, &study.creation.spec, &searched);
        if !groups.is_empty() {
            let cells = group_of
                .get(&trial.id)
                .map(|group| [number(group.mean()), group.values.len().to_string()]);
            row.splice(COLUMNS_MIN..COLUMNS_MIN, cells.unwrap_or(["-", "-"].map(str::to_owned)));
        }
        if is_revised {
            row.insert(COLUMNS_MIN, revisions_of(trial));
        }
        rows.push(row);
    }
    let columns = rows[0].len();
    let shown = width.map_or(columns, |width| columns_that_fit(&rows, width).max(COLUMNS_MIN));
    for row in rows.iter_mut() {
        row.truncate(shown);
    }
    let mut text = aligned(&rows);
    if is_any_over {
        text += "in brackets: breaks objective.limits\n";
    }
    if shown < columns {
        text += &format!("… and {} more columns in trials.csv\n", columns - shown);
    }
    if ranking.len() > ROWS_MAX {
        text += &format!("… and {} more trials in trials.csv\n", ranking.len() - ROWS_MAX);
    }
    text
}

fn row(rank: usize, trial: &Trial, spec: &Spec, searched: &[&str]) -> Vec<String> {
    let metric = &spec.objective.metric;
    let dash = || "-".to_owned();
    let result = best_result(trial);
    let value = result.and_then(|result| result.metrics.get(metric)).map(|value| number(*value));
    let value = value.map(|text| if trial.best.is_some() { text } else { format!("({text})") });
    let mut row = vec![
        rank.to_string(),
        trial.id.0.to_string(),
        value.unwrap_or_else(dash),
        result.map_or_else(dash, |result| result.epoch.0.to_string()),
        if trial.is_excluded { "excluded" } else { state_name(spec, trial, &[]) }.to_owned(),
    ];
    row.extend(searched.iter().map(|name| trial.config.get(*name).map_or_else(dash, short_value)));
    row
}

/// The hyperparameters that are searched, or that an initial trial sets.
fn varied(study: &Study) -> BTreeSet<&String> {
    let initial = study.creation.spec.search.first.iter().flat_map(Config::keys);
    study.overall_space().domains.keys().chain(initial).collect()
}

/// The best trial's searched hyperparameters, as `a = 1, b = 2`; `None` if there are none.
pub(crate) fn best_parameters(study: &Study) -> Option<String> {
    let config = &study.trial(study.best()?.0)?.config;
    let pair =
        |name: &String| Some(format!("{} = {}", own_name(name), short_value(config.get(name)?)));
    let pairs: Vec<String> = varied(study).into_iter().filter_map(pair).collect();
    (!pairs.is_empty()).then(|| pairs.join(", "))
}

fn groups_by_trial(groups: &[Group]) -> BTreeMap<TrialId, &Group> {
    groups.iter().flat_map(|group| group.trials.iter().map(move |trial| (*trial, group))).collect()
}

/// `2`, or `1-2` for a trial that continued from a checkpoint of earlier code.
pub(crate) fn revisions_of(trial: &Trial) -> String {
    match trial.first_revision {
        first if first == trial.revision => first.to_string(),
        first => format!("{first}-{}", trial.revision),
    }
}

/// A note if the ranked trials ran with different revisions, with what changed between them.
pub(crate) fn mixed_revisions(study: &Study) -> Option<String> {
    let ranked = || study.trials.iter().filter(|trial| trial.best.is_some());
    let oldest = ranked().map(|trial| trial.first_revision).min()?;
    let newest = ranked().map(|trial| trial.revision).max()?;
    let revisions: Vec<_> = (oldest + 1..=newest)
        .filter_map(|number| study.definition(number)?.revision.as_ref())
        .collect();
    if revisions.is_empty() {
        return None;
    }
    let changes: BTreeSet<&String> =
        revisions.iter().flat_map(|revision| &revision.changes).collect();
    let caveat = match revisions.iter().any(|revision| revision.changes_code) {
        true => "; their values may not be comparable",
        false => "",
    };
    Some(format!(
        "the ranking mixes revisions {oldest} to {newest}, which differ in {}{caveat}",
        truncated_list(changes)
    ))
}

/// A value short enough for a table.
pub(crate) fn short_value(value: &Value) -> String {
    match value {
        Value::Float(value) => number(*value),
        other => other.to_string(),
    }
}

/// The content of `trials.csv`. Every trial, best first, with its number, donor trial, end, epochs,
/// best objective and epoch, that epoch's metrics, configuration, attributes, the BLAKE3 of its
/// last checkpoint, and its failure.
pub(crate) fn trials(study: &Study, metrics: &[&str]) -> DataFrame {
    let metrics = with_train_loss(metrics);
    let names: BTreeSet<&String> =
        study.trials.iter().flat_map(|trial| settings(&trial.config)).collect();
    let mut columns: Vec<String> =
        ["rank", "trial", "from", "end", "epochs", "objective", "best_epoch"]
            .map(str::to_owned)
            .into();
    let metrics_at = columns.len();
    columns.extend(names.iter().map(|name| format!("config.{}", own_name(name))));
    let attribute_names: BTreeSet<&String> =
        study.trials.iter().flat_map(|trial| trial.attributes.keys()).collect();
    columns.extend(attribute_names.iter().map(|name| format!("attribute.{name}")));
    columns.extend(["state", "failure"].map(str::to_owned));
    let is_revised = study.revision() > 1;
    if is_revised {
        columns.extend(["revision", "first_revision"].map(str::to_owned));
    }
    let groups = study.repeated_groups();
    let group_of = groups_by_trial(&groups);
    let has_exclusions = study.trials.iter().any(|trial| trial.is_excluded);
    let optional = [
        ("repeat_of", study.repeats > 0),
        ("mean_objective", study.repeats > 0),
        ("seeds", study.repeats > 0),
        ("clone_of", study.clones > 0),
        ("excluded", has_exclusions),
    ];
    let shown = optional.iter().filter(|(_, is_shown)| *is_shown);
    columns.extend(shown.map(|(name, _)| (*name).to_owned()));
    let named = metric_columns(&metrics, &columns);
    columns.splice(metrics_at..metrics_at, named);
    let mut rows = Vec::new();
    for (index, trial) in study.ranking().into_iter().enumerate() {
        let mut row = cells(index + 1, trial, &metrics, [&names, &attribute_names]);
        if is_revised {
            row.extend([int_cell(trial.revision), int_cell(trial.first_revision)]);
        }
        let group = group_of.get(&trial.id);
        let cells = [
            trial.repeat_of().and_then(|original| int_cell(original.0)),
            group.map(|group| Value::Float(group.mean())),
            group.and_then(|group| int_cell(group.values.len())),
            trial.clone_of().and_then(|original| int_cell(original.0)),
            Some(Value::Bool(trial.is_excluded)),
        ];
        let shown = cells.into_iter().zip(optional).filter(|(_, (_, is_shown))| *is_shown);
        row.extend(shown.map(|(cell, _)| cell));
        rows.push(row);
    }
    DataFrame { columns, rows }
}

/// The JSON schema of [`trials`]. Written by hand, since the columns depend on the study.
pub(crate) fn trials_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "array", "items": {
        "title": "Trial",
        "description": "Also has each metric of its best epoch, `config.NAME` for each parameter, and `attribute.NAME` for each attribute",
        "type": "object",
        "properties": {
            "rank": {"type": "integer"},
            "trial": {"type": "integer"},
            "from": {"type": ["integer", "null"], "description": "The trial whose checkpoint it continued from"},
            "end": {"type": "string", "description": "How it ended"},
            "epochs": {"type": "integer"},
            "objective": {"type": ["number", "null"]},
            "best_epoch": {"type": ["integer", "null"]},
            "state": {"type": ["string", "null"], "description": "The hash of its last checkpoint"},
            "failure": {"type": ["string", "null"]},
            "revision": {"type": "integer", "description": "In a revised study: the revision that it ran with"},
            "first_revision": {"type": "integer", "description": "Lower if it continued from a checkpoint of earlier code"},
            "repeat_of": {"type": ["integer", "null"], "description": "With repeats: the trial whose configuration it repeats"},
            "mean_objective": {"type": ["number", "null"], "description": "With repeats: the mean of a repeated configuration"},
            "seeds": {"type": ["integer", "null"], "description": "The number of values in that mean"},
            "clone_of": {"type": ["integer", "null"], "description": "With clones: the trial that it is a clone of"},
            "excluded": {"type": "boolean", "description": "If any trial is excluded from the ranking: whether this one is"},
        },
        "required": ["rank", "trial", "from", "end", "epochs", "objective", "best_epoch", "state", "failure"],
    }})
}

/// The names of a trial's hyperparameters, without the keys that describe its program.
fn settings(config: &Config) -> impl Iterator<Item = &String> {
    config.keys().filter(|name| !is_about_program(config, name))
}

/// Like [`trials`], restricted to the Pareto front.
pub(crate) fn pareto_front(study: &Study, metrics: &[&str]) -> DataFrame {
    let front: BTreeSet<TrialId> = study.front().iter().map(|trial| trial.id).collect();
    let mut frame = trials(study, metrics);
    let mut is_in_front = study.ranking().into_iter().map(|trial| front.contains(&trial.id));
    frame.rows.retain(|_| is_in_front.next() == Some(true));
    frame
}

fn cells(
    rank: usize,
    trial: &Trial,
    metrics: &[String],
    [names, attribute_names]: [&BTreeSet<&String>; 2],
) -> Vec<FrameCell> {
    let best = best_result(trial);
    let mut cells = vec![
        int_cell(rank),
        int_cell(trial.id.0),
        trial.from.and_then(|(donor, _)| int_cell(donor.0)),
        Some(Value::Text(end_name(trial.end.as_ref()).to_owned())),
        int_cell(trial.last_epoch().0),
        trial.best.map(|best| Value::Float(best.value)),
        trial.best.and_then(|best| int_cell(best.epoch.0)),
    ];
    let cell = |name: &String| metric(best?, name).or_else(|| echoed(trial, name));
    cells.extend(metrics.iter().map(cell));
    cells.extend(names.iter().map(|name| trial.config.get(*name).cloned()));
    let trial_attributes: BTreeMap<&String, Json> = attributes(trial).collect();
    cells.extend(attribute_names.iter().map(|name| trial_attributes.get(name).map(value_of_json)));
    cells.push(trial.last_state.map(|state| Value::Text(state.to_string())));
    cells.push(match &trial.end {
        Some(TrialEnd::Failed(failure)) => Some(Value::Text(failure.to_string())),
        _ => None,
    });
    cells
}

/// The content of `metrics.csv`: the metrics of every validated epoch, by trial.
pub(crate) fn epochs(study: &Study, metrics: &[&str]) -> DataFrame {
    let metrics = with_train_loss(metrics);
    let mut columns: Vec<String> = ["trial", "epoch"].map(str::to_owned).into();
    columns.extend(metrics.iter().cloned());
    let results =
        study.trials.iter().flat_map(|trial| trial.results.iter().map(move |r| (trial, r)));
    let row = |(trial, result): (&Trial, &EpochResult)| {
        let mut cells = vec![int_cell(trial.id.0), int_cell(result.epoch.0)];
        cells.extend(metrics.iter().map(|name| metric(result, name)));
        cells
    };
    DataFrame { columns, rows: results.map(row).collect() }
}

/// Explains why a study has no best trial.
pub(crate) fn no_best_reason(study: &Study) -> String {
    let spec = &study.creation.spec;
    if study.trials.iter().all(|trial| trial.results.is_empty()) {
        return "no trial has a result yet".to_owned();
    }
    if study.trials.iter().all(|trial| trial.is_excluded || trial.results.is_empty()) {
        return "every trial with a result is excluded".to_owned();
    }
    let limits: Vec<String> = spec.limits.iter().map(ToString::to_string).collect();
    format!("no trial satisfies objective.limits ({})", limits.join(", "))
}

/// How a best score was selected, and how uncertain it is.
pub(crate) fn selection_text(selection: &Selection) -> String {
    let Selection { candidates, rows, folds, standard_error } = selection;
    let rows = match folds {
        Some(folds) => format!("{rows} rows in {folds} folds"),
        None => format!("{rows} validation rows"),
    };
    let format_error = |error: f64| {
        if (1e-3..1.0).contains(&error) { format!("{error:.4}") } else { number(error) }
    };
    let error = standard_error.map(|error| format!(", standard error {}", format_error(error)));
    format!("the best of {candidates} on {rows}{}", error.unwrap_or_default())
}

/// Whether progress lines show this metric: the losses and the objectives.
pub(crate) fn is_key_metric(spec: &Spec, metric: &str) -> bool {
    ["loss", "train_loss"].contains(&metric)
        || spec.objectives().any(|objective| objective.metric == metric)
}

fn with_train_loss(metrics: &[&str]) -> Vec<String> {
    metrics.iter().chain(&["train_loss"]).map(|name| (*name).to_owned()).collect()
}

/// A metric that has the name of one of the table's `own` columns gets a prefix.
pub(crate) fn metric_columns(metrics: &[String], own: &[String]) -> Vec<String> {
    let column = |name: &String| match own.contains(name) {
        true => format!("metric.{name}"),
        false => name.clone(),
    };
    metrics.iter().map(column).collect()
}

/// A hyperparameter that the program has only printed at each start, perhaps rounded, holds for all
/// its epochs.
fn echoed(trial: &Trial, name: &str) -> FrameCell {
    trial.config.get(name)?;
    let mut reported = trial.results.iter().filter_map(|result| result.metrics.get(name));
    let value = *reported.next()?;
    reported.all(|it| *it == value).then_some(Value::Float(value))
}

fn metric(result: &EpochResult, name: &str) -> FrameCell {
    result.metrics.get(name).copied().map(Value::Float)
}

fn int_cell(number: impl TryInto<i64>) -> FrameCell {
    number.try_into().ok().map(Value::Int)
}
