//! Assembles `report.html`, a self-contained page for a whole study. Its data comes from the
//! journal alone, through `report/html/`, and its styles and scripts from `report/page/`. Never
//! touches a file.

mod facts;
mod importance;
mod numbers;
mod objectives;
mod parameters;
mod rungs;
mod running_time;
mod timeline;
mod trials;
mod units;
mod viewport;

use crate::report::ranking::selection_text;
use crate::report::summary::Summary;
use crate::run::folder::RunFolder;
use crate::run::program_files::command_of;
use crate::run::recorded::StudyMetadata;
use crate::run::results::selection;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use wallaby_core::cluster::label::Label;
use wallaby_core::ids::TrialId;
use wallaby_core::spec::{Direction, Objective};
use wallaby_core::study::Study;
use wallaby_core::trial::Trial;
use wallaby_programs::{is_about_program, own_name};

pub(crate) use timeline::Timeline;
pub(crate) use viewport::Viewport;

use facts::{Best, Fact};
use importance::Importance;
use objectives::ObjectiveResults;
use parameters::Axis;
use trials::Trials;
use units::Units;

/// The page's name in a run folder.
pub(crate) const FILE: &str = "report.html";

/// The file of a larger study has no commands and exact hyperparameters.
const DETAILED_MAX: usize = 1000;

pub(crate) const STYLE: &str = include_str!("page/page.css");
const TEMPLATE: &str = include_str!("page/page.html");
pub(crate) const LIBRARY: &str = include_str!("vendor/echarts-5.5.1.min.js");
const CHOSEN: &str = include_str!("page/chosen.js");
const TABS: &str = include_str!("page/tabs.js");
/// They render the page from scratch each time.
const SCRIPTS: [&str; 17] = [
    include_str!("page/data.js"),
    include_str!("page/look.js"),
    include_str!("page/tables.js"),
    include_str!("page/compared.js"),
    include_str!("page/trials.js"),
    include_str!("page/parameters.js"),
    include_str!("page/importance.js"),
    include_str!("page/contour.js"),
    include_str!("page/distribution.js"),
    include_str!("page/front.js"),
    include_str!("page/rungs.js"),
    include_str!("page/lineage.js"),
    include_str!("page/timeline.js"),
    include_str!("page/overview.js"),
    include_str!("page/configuration.js"),
    include_str!("page/trial.js"),
    include_str!("page/main.js"),
];

/// Everything that the page shows.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Figures")]
pub(crate) struct Content {
    name: String,
    wallaby: &'static str,
    metric: String,
    maximize: bool,
    /// The other objectives.
    others: Vec<Goal>,
    /// The results by each of the other objectives, in the same order.
    other_results: Vec<ObjectiveResults>,
    /// The trial budget.
    trials_max: u64,
    /// `None` if the number of epochs is unlimited.
    epochs: Option<u32>,
    /// The name and the interval of `budget.progress`.
    #[serde(skip_serializing_if = "Option::is_none")]
    axis: Option<(String, f64)>,
    facts: Vec<Fact>,
    best: Option<Best>,
    /// How the best score of a built-in model was selected.
    selection: Option<String>,
    /// The best model's objective on the test rows.
    test: Option<f64>,
    /// The other lines of the summary, each with its label, and its main caveat.
    details: Vec<Fact>,
    caveat: Option<String>,
    /// What people call a trial that has ended as `stopped`.
    stopped_name: &'static str,
    /// The trials that wait for the policy's decision.
    paused: Vec<u32>,
    /// The filled-in command and the exact hyperparameters of the trials that were asked for.
    commands: BTreeMap<u32, String>,
    configs: BTreeMap<u32, BTreeMap<String, String>>,
    /// For how many milliseconds each trial has trained.
    durations: Vec<u64>,
    parameters: Vec<Axis>,
    #[serde(flatten)]
    importance: Importance,
    trials: Trials,
    /// Users' notes on trials.
    notes: BTreeMap<TrialId, String>,
    /// The trials on the Pareto front, if there are several objectives.
    front: Vec<u32>,
    rungs: BTreeMap<u32, Vec<u32>>,
    units: Units,
    /// Running time at the end of the last unit, in milliseconds.
    last: u64,
    /// Running time at which the study was interrupted, in milliseconds.
    interruptions: Vec<u64>,
}

/// An objective.
#[derive(Serialize, JsonSchema)]
struct Goal {
    metric: String,
    maximize: bool,
}

/// Renders the report of a study.
pub(crate) fn html(
    study: &Study,
    timeline: &Timeline,
    facts: &StudyMetadata,
    folder: Option<&RunFolder>,
    label: Label,
) -> String {
    // User text could close the script element only with `<`, so that is escaped in the JSON. The
    // scripts insert everything as text, never as HTML.
    let content = content(study, timeline, facts, folder, label, &Viewport::default());
    let json = serde_json::to_string(&content)
        .expect("strings and numbers are JSON")
        .replace('<', "\\u003c");
    let drawing =
        scripts() + "show(JSON.parse(document.getElementById(\"content\").textContent));\n";
    page(&format!("<script>{LIBRARY}</script>"), &json, &drawing)
}

/// `show(content)` renders the page, replacing any earlier content.
pub(crate) fn scripts() -> String {
    format!("{CHOSEN}\n{TABS}\nfunction show(content) {{\n{}}}\n", SCRIPTS.concat())
}

/// The data that the page renders.
pub(crate) fn content(
    study: &Study,
    timeline: &Timeline,
    facts: &StudyMetadata,
    folder: Option<&RunFolder>,
    label: Label,
    view: &Viewport,
) -> Content {
    let spec = &study.creation.spec;
    let units = Units::of(timeline, view);
    let front = if spec.others.is_empty() { Vec::new() } else { study.front() };
    let title = folder.map_or(spec.name.clone(), |it| it.path().display().to_string());
    let summary = Summary::of(study, folder, &title);
    let is_detailed = |trial: &&Trial| {
        view.marked_trials.contains(&trial.id.0)
            || !view.downsample && study.trials.len() <= DETAILED_MAX
    };
    let detailed = || study.trials.iter().filter(is_detailed);
    let command =
        |trial: &Trial| Some((trial.id.0, command_of(study, trial, folder, None)?.command));
    let config = |trial: &Trial| {
        let own = trial.config.iter().filter(|(name, _)| !is_about_program(&trial.config, name));
        (
            trial.id.0,
            own.map(|(name, value)| (own_name(name).to_owned(), value.to_string())).collect(),
        )
    };
    Content {
        test: summary.test,
        caveat: summary.caveats.into_iter().next(),
        details: summary.details,
        stopped_name: crate::report::states::stopped_name(spec),
        paused: study.active().filter(|trial| trial.undecided).map(|trial| trial.id.0).collect(),
        commands: detailed().filter_map(command).collect(),
        configs: detailed().map(config).collect(),
        durations: study.trials.iter().map(|trial| trial.compute_millis).collect(),
        name: spec.name.clone(),
        wallaby: env!("CARGO_PKG_VERSION"),
        metric: spec.objective.metric.clone(),
        maximize: spec.objective.direction == Direction::Maximize,
        others: spec.others.iter().map(goal).collect(),
        other_results: spec
            .others
            .iter()
            .map(|objective| ObjectiveResults::of(study, objective))
            .collect(),
        trials_max: study.trials_max(),
        epochs: spec.epochs(),
        axis: spec.progress().map(|axis| (axis.name.clone(), axis.every)),
        facts: facts::facts(study, facts, folder, units.slots().len()),
        best: facts::best(study),
        selection: selection(study, folder).as_ref().map(selection_text),
        parameters: parameters::axes(study),
        importance: Importance::of(study, &spec.objective),
        trials: Trials::of(study, timeline, view),
        notes: label.trials,
        front: front.iter().map(|trial| trial.id.0).collect(),
        rungs: rungs::rungs(study),
        units,
        last: timeline.end_millis,
        interruptions: timeline.time.interruptions(),
    }
}

fn goal(objective: &Objective) -> Goal {
    let maximize = objective.direction == Direction::Maximize;
    Goal { metric: objective.metric.clone(), maximize }
}

/// Fills the placeholders of the page template.
pub(crate) fn page(library: &str, json: &str, scripts: &str) -> String {
    let parts = [
        ("/*style*/", STYLE),
        ("<!--library-->", library),
        ("/*content*/", json),
        ("/*scripts*/", scripts),
    ];
    let mut page = String::with_capacity(library.len() + json.len() + (1 << 17));
    let mut rest = TEMPLATE;
    for (placeholder, text) in parts {
        let (before, after) =
            rest.split_once(placeholder).expect("the template has all placeholders");
        page += before;
        page += text;
        rest = after;
    }
    page + rest
}

#[cfg(test)]
#[path = "html_tests.rs"]
mod tests;
