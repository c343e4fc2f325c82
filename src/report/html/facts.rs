//! The report's summary of a study: its setup, progress and best trial.

use super::numbers::round_significant;
use crate::format::text::{duration, end_name, folds_text, pause_reason, truncated_list};
use crate::report::model_quality;
use crate::report::winner::{estimate_lines, noise_text};
use crate::run::folder::RunFolder;
use crate::run::recorded::StudyMetadata;
use crate::run::results::{best_result, repeats, within_noise};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use wallaby_core::record::Conclusion;
use wallaby_core::spec::Spec;
use wallaby_core::study::{Phase, Study};
use wallaby_core::trial::Trial;
use wallaby_data::Task;

/// A label and a text.
pub(super) type Fact = (&'static str, String);

/// The best trial.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Best {
    trial: u32,
    epoch: u32,
    value: Option<f64>,
    metrics: BTreeMap<String, Option<f64>>,
    /// The full configuration; the page marks the searched parameters.
    config: BTreeMap<String, String>,
}

impl Best {
    /// `trial` at its best epoch, where the objective was `value`.
    pub(super) fn of(trial: &Trial, value: f64) -> Option<Self> {
        let metrics = best_result(trial).map(|result| result.metrics.clone()).unwrap_or_default();
        Some(Self {
            trial: trial.id.0,
            epoch: trial.best?.epoch.0,
            value: round_significant(value),
            metrics: metrics
                .into_iter()
                .map(|(name, value)| (name, round_significant(value)))
                .collect(),
            config: trial.config.iter().map(|(name, v)| (name.clone(), v.to_string())).collect(),
        })
    }
}

/// The best trial at its best epoch; `None` while no epoch is validated.
pub(super) fn best(study: &Study) -> Option<Best> {
    let (id, best) = study.best()?;
    Best::of(study.trial(id)?, best.value)
}

/// The summary lines of a study, most important first.
pub(super) fn facts(
    study: &Study,
    data: &StudyMetadata,
    folder: Option<&RunFolder>,
    slots: usize,
) -> Vec<Fact> {
    let mut facts = progress(study, slots);
    facts.extend(crate::report::hopping::slot_time_text(study).map(|text| ("slot time", text)));
    let baseline = model_quality::baseline(study, folder);
    facts.extend((!baseline.is_empty()).then(|| ("baseline", baseline.join("; "))));
    facts.extend(model_quality::ensemble(study, folder).map(|text| ("ensemble", text)));
    facts.extend(
        model_quality::column_importances(study, folder).map(|text| ("column importances", text)),
    );
    facts.extend(repeats(study).map(|repeats| ("best trial", estimate_lines(&repeats).join(" "))));
    facts.extend(within_noise(study, folder).map(|within| ("best trial", noise_text(&within))));
    facts.extend(crate::run::next_step::pruning(study).map(|text| ("pruning", text)));
    let excluded: Vec<u32> =
        study.trials.iter().filter(|trial| trial.is_excluded).map(|trial| trial.id.0).collect();
    facts.extend((!excluded.is_empty()).then(|| ("excluded trials", truncated_list(&excluded))));
    facts.extend(setup(study, data));
    facts.push(("fingerprint", study.creation.fingerprint.to_string().chars().take(16).collect()));
    facts
}

fn progress(study: &Study, slots: usize) -> Vec<Fact> {
    let seconds = study.active_millis as f64 / 1000.0;
    let running_time = if seconds < 60.0 { format!("{seconds:.1}s") } else { duration(seconds) };
    vec![
        ("state", state(&study.phase)),
        ("trials", trials(&study.trials)),
        ("units", study.commits.to_string()),
        ("running time", running_time),
        ("slots", slots.to_string()),
    ]
}

fn state(phase: &Phase) -> String {
    match phase {
        Phase::Running => "running".to_owned(),
        Phase::Paused(cause) => format!("paused ({})", pause_reason(cause)),
        Phase::Ended(Conclusion::TrialsSpent) => "finished".to_owned(),
        Phase::Ended(Conclusion::WallClockSpent) => "ended by the wall-clock budget".to_owned(),
        Phase::Ended(Conclusion::ComputeSpent) => "ended by the compute budget".to_owned(),
        Phase::Ended(Conclusion::TargetReached) => "ended at its target".to_owned(),
        Phase::Ended(Conclusion::Cancelled) => "cancelled".to_owned(),
        Phase::Ended(Conclusion::Misread) => "stopped by ambiguous output".to_owned(),
    }
}

/// "16: 12 completed, 4 stopped".
fn trials(trials: &[Trial]) -> String {
    let mut ends: BTreeMap<&str, usize> = BTreeMap::new();
    for trial in trials {
        *ends.entry(end_name(trial.end.as_ref())).or_default() += 1;
    }
    let ends = ends.iter().map(|(end, count)| format!("{count} {end}"));
    let ends: Vec<String> = ends.collect();
    if ends.is_empty() { "0".to_owned() } else { format!("{}: {}", trials.len(), ends.join(", ")) }
}

fn setup(study: &Study, data: &StudyMetadata) -> Vec<Fact> {
    let Spec { seed, models, search, .. } = &study.creation.spec;
    let (manifest, caller) = (&study.creation.manifest, study.caller.as_ref());
    let rows: u64 = manifest.partitions.iter().map(|blob| blob.rows).sum();
    let mut facts = vec![
        (
            "epochs of a trial",
            study.creation.spec.epochs().map_or("any".to_owned(), |epochs| epochs.to_string()),
        ),
        ("partitions", manifest.partitions.len().to_string()),
        match (
            crate::run::shards::summary(manifest, study.creation.spec.companions()),
            &data.problem.folds,
        ) {
            (Some(shards), _) => ("data", shards),
            (None, Some(folds)) => ("rows", folds_text(folds)),
            (None, None) => {
                ("rows", format!("{rows} training, {} validation", manifest.validation.rows))
            }
        },
        ("task", task(data)),
        ("model", models.families().collect::<Vec<_>>().join(", ")),
        ("searched", format!("{} parameters", search.space.len())),
        (
            "sampler",
            caller.map_or_else(
                || study_file_value(study, "/search/sampler"),
                |it| it.sampler_name.clone(),
            ),
        ),
        ("policy", caller.map_or_else(|| policy(study), |it| it.pruner_name.clone())),
        ("order", study_file_value(study, "/run/order")),
        ("seed", seed.to_string()),
    ];
    if study.creation.spec.workload().keeps_slots() {
        facts.retain(|(label, _)| !["partitions", "rows", "order"].contains(label));
    }
    facts
}

fn task(data: &StudyMetadata) -> String {
    let features = data.features();
    match &data.problem.task {
        Task::Classification { labels } => {
            format!("classification: {features} features, {} classes", labels.len())
        }
        Task::Regression => format!("regression: {features} features"),
        Task::Own => "defined by user code".to_owned(),
    }
}

/// The study file's value at a JSON pointer, as the user wrote it.
fn study_file_value(study: &Study, pointer: &str) -> String {
    document(study).pointer(pointer).map_or_else(|| "-".to_owned(), unquoted)
}

fn policy(study: &Study) -> String {
    let document = document(study);
    let Some(policy) = document.pointer("/search/policy").and_then(Json::as_object) else {
        return study_file_value(study, "/search/policy");
    };
    let settings = policy.iter().filter(|(name, _)| *name != "name");
    let settings = settings.map(|(name, value)| format!("{name} {}", unquoted(value)));
    let settings = settings.collect::<Vec<_>>().join(", ");
    let name = policy.get("name").map(unquoted).unwrap_or_default();
    if settings.is_empty() { name } else { format!("{name} ({settings})") }
}

fn document(study: &Study) -> Json {
    serde_json::from_str(&study.creation.document).unwrap_or(Json::Null)
}

fn unquoted(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
