//! `[objective]`: the metrics that rank trials. Their defaults depend on the task, which may be
//! known only after the data is read, so they are resolved later.

use super::constraints;
use super::field::{EnumNames, Field};
use super::metric_names::{built_in_name, unsigned_and_unaveraged, usual_direction};
use super::overrides::table_at;
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Origin, Table};
use wallaby_core::constraint::Constraint;
use wallaby_core::spec::{Direction, OBJECTIVES_MAX, Objective, Ranking};
use wallaby_data::{METRICS, Problem, Task, TaskKind};

pub(super) const DIRECTIONS: &EnumNames<Direction> =
    &[("maximize", Direction::Maximize), ("minimize", Direction::Minimize)];

/// The values of `objective.epoch`.
pub(super) const RANKINGS: &EnumNames<Option<Ranking>> =
    &[("best", None), ("last", Some(Ranking::Last))];

const KEEP_MAX: u32 = 1000;

/// Other names of `loss`, each with the task whose loss it is.
const LOSS_ALIASES: [(&str, &str); 3] =
    [("log_loss", "classification"), ("mse", "regression"), ("mean_squared_error", "regression")];

/// The metric names of all tasks, and their aliases.
fn metric_names() -> Vec<(&'static str, &'static str)> {
    let canonical = METRICS.iter().map(|metric| (metric.name, metric.name));
    let mut names: Vec<_> = canonical.chain([("log_loss", "loss"), ("mse", "loss")]).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// The built-in metric that `item` names, by Wallaby's name or scikit-learn's.
fn built_in_metric(item: &Field<'_>, report: &mut DiagnosticSink) -> Option<&'static str> {
    let names = metric_names();
    let NodeValue::Text(text) = &item.node.content else { return item.enum_value(&names, report) };
    let known = |name: &str| {
        built_in_name(name).or_else(|| Some(names.iter().find(|(it, _)| *it == name)?.1))
    };
    match (known(text), unsigned_and_unaveraged(text)) {
        (Some(name), _) => Some(name),
        (None, Some((name, why))) if known(name).is_some() => {
            item.reject_with_hint(why, Some(format!("{name:?}")), report);
            None
        }
        _ => item.enum_value(&names, report),
    }
}

/// The objectives as far as the file states them.
#[derive(Debug, Clone, PartialEq)]
pub struct ObjectiveSection {
    /// The validation metrics, primary first. Empty for the task's default.
    pub metrics: Vec<String>,
    /// The direction of each metric. Empty for their usual directions.
    pub directions: Vec<Direction>,
    /// Constraints that a usable model's metrics must satisfy.
    pub limits: Vec<Constraint>,
    /// The ranking, if it is stated.
    pub(crate) epoch: Option<Option<Ranking>>,
    pub(super) keep: Option<u32>,
    pub(super) average: Option<u32>,
    /// The entry of [`LOSS_ALIASES`] by which the file names `loss`, if it uses one.
    loss_alias: Option<(&'static str, &'static str)>,
    /// Whether the model may report metrics of its own.
    pub(super) allows_custom_metrics: bool,
    /// The positions of `metric` and `limits`, for errors that are found after the data is read.
    pub(super) origins: [Origin; 2],
}

impl ObjectiveSection {
    /// The objectives for `problem`, at least one: by default accuracy for classification and loss for
    /// regression; each metric in its usual direction.
    pub(super) fn resolve(&self, problem: &Problem, report: &mut DiagnosticSink) -> Vec<Objective> {
        let (default_metric, task_name) = match problem.task {
            Task::Classification { .. } => ("accuracy", "classification"),
            Task::Regression => ("loss", "regression"),
            Task::Own => return self.resolve_custom(report),
        };
        let known = problem.metrics();
        let expected = format!("expected one of {} for {task_name}", known.join(", "));
        if self.allows_custom_metrics && !self.directions.is_empty() {
            return self.objectives();
        }
        let expected = match self.allows_custom_metrics {
            true => format!("{expected}; a metric of your own needs objective.direction"),
            false => expected,
        };
        for metric in self.metrics.iter().filter(|metric| !known.contains(&metric.as_str())) {
            let value = Some(format!("{metric:?}"));
            let expected = expected.clone();
            report.add(self.origins[0], "objective.metric", value, expected, None);
        }
        if let Some((alias, task)) = self.loss_alias
            && task != task_name
        {
            let value = Some(format!("{alias:?}"));
            report.add(self.origins[0], "objective.metric", value, expected.clone(), None);
        }
        let limited = self.limits.iter().flat_map(Constraint::names);
        for metric in limited.filter(|metric| !known.contains(metric)) {
            let problem = format!("there is no {metric:?}, {expected}");
            report.add(self.origins[1], "objective.limits", None, problem, None);
        }
        if self.metrics.is_empty() {
            return Self { metrics: vec![default_metric.to_owned()], ..self.clone() }.objectives();
        }
        self.objectives()
    }

    /// The objectives when user code computes all metrics. Defaults to `loss`.
    fn resolve_custom(&self, report: &mut DiagnosticSink) -> Vec<Objective> {
        let unknown = self.metrics.iter().find(|name| usual_direction(name).is_none());
        if let Some(name) = unknown
            && self.directions.is_empty()
        {
            let problem = format!(
                "missing, expected maximize or minimize: the direction cannot be inferred from {name:?}"
            );
            report.add(self.origins[0], "objective.direction", None, problem, None);
        }
        match self.metrics.is_empty() {
            true => Self { metrics: vec!["loss".to_owned()], ..self.clone() }.objectives(),
            false => self.objectives(),
        }
    }

    /// How many trials keep their checkpoints. An ensemble needs more candidates than members.
    pub(super) fn trials_to_keep(&self) -> Option<u32> {
        self.keep.or(self.average.filter(|members| *members > 1).map(|members| 4 * members))
    }

    pub(super) fn objectives(&self) -> Vec<Objective> {
        let objective = |(index, metric): (usize, &String)| {
            let usual = usual_direction(metric).unwrap_or(Direction::Minimize);
            let direction = self.directions.get(index).copied().unwrap_or(usual);
            Objective { metric: metric.clone(), direction }
        };
        self.metrics.iter().enumerate().map(objective).collect()
    }
}

/// How many objectives the file has, before it is validated.
pub(super) fn count(root: &Table) -> usize {
    let count = |key| match &table_at(root, &["objective"])?.get(key)?.content {
        NodeValue::List(items) => Some(items.len()),
        _ => Some(1),
    };
    count("metric").or(count("direction")).unwrap_or(1)
}

/// Validates `[objective]`. If the file states `task`, its metrics are checked against that.
pub(super) fn check(
    root: &Table,
    task: Option<TaskKind>,
    (is_program, allows_custom_metrics): (bool, bool),
    report: &mut DiagnosticSink,
) -> ObjectiveSection {
    let section = Section::of(root, "objective", report);
    section.reject_unknown_keys(report);
    let metric = section.get("metric");
    let direction = section.get("direction");
    let limits = section.get("limits");
    let origin =
        |field: &Option<Field<'_>>| field.as_ref().map_or(Origin::File, |field| field.node.origin);
    let origins = [origin(&metric), origin(&limits)];
    let metrics = metric.iter().flat_map(|field| field.items());
    let expected = "the name of a metric that the program reports";
    let metrics: Vec<String> = metrics
        .filter_map(|item| match is_program || allows_custom_metrics {
            true => item.text(expected, report).map(str::to_owned),
            false => built_in_metric(&item, report).map(str::to_owned),
        })
        .collect();
    let is_written = |name: &str| {
        let mut items = metric.iter().flat_map(|field| field.items());
        items.any(|item| matches!(&item.node.content, NodeValue::Text(text) if text == name))
    };
    let is_built_in = !is_program && !allows_custom_metrics;
    let loss_alias = LOSS_ALIASES.into_iter().find(|(alias, _)| is_built_in && is_written(alias));
    let directions = direction.iter().flat_map(|field| field.items());
    let directions = directions.filter_map(|item| item.enum_value(DIRECTIONS, report)).collect();
    let known: Vec<&str> = METRICS.iter().map(|metric| metric.name).collect();
    let known = if is_program || allows_custom_metrics { None } else { Some(known.as_slice()) };
    let limits = limits
        .map_or_else(Vec::new, |field| constraints::check(&field, known, "loss < 1.5", report));
    let epoch = section.get("epoch").and_then(|field| field.enum_value(RANKINGS, report));
    let keep = section.get("keep").and_then(|field| field.integer(1..=KEEP_MAX, report));
    let average = section.get("average").and_then(|field| {
        if allows_custom_metrics {
            field.reject("expected it only with built-in models", report);
        }
        field.integer(1..=keep.unwrap_or(KEEP_MAX / 4), report)
    });
    let objective = ObjectiveSection {
        metrics,
        directions,
        limits,
        epoch,
        keep,
        average,
        loss_alias,
        allows_custom_metrics,
        origins,
    };
    check_lengths(&objective, metric.as_ref(), direction.as_ref(), report);
    if is_program {
        section.require("metric", expected, report);
        let is_unknown = |name: &&String| usual_direction(name).is_none();
        if let Some(name) = objective.metrics.iter().find(is_unknown)
            && direction.is_none()
        {
            let expected =
                format!("maximize or minimize: the direction cannot be inferred from {name:?}");
            section.require("direction", &expected, report);
        }
    }
    if let Some(kind) = task {
        let task = match kind {
            TaskKind::Classification => Task::Classification { labels: Vec::new() },
            TaskKind::Regression => Task::Regression,
        };
        objective.resolve(&Problem::new(Vec::new(), task), report);
    }
    objective
}

fn check_lengths(
    objective: &ObjectiveSection,
    metric: Option<&Field<'_>>,
    direction: Option<&Field<'_>>,
    report: &mut DiagnosticSink,
) {
    let metrics = &objective.metrics;
    let duplicate =
        metrics.iter().enumerate().find(|(index, name)| metrics[..*index].contains(name));
    if let (Some(field), Some((_, name))) = (metric, duplicate) {
        field.reject_key(format!("lists {name} twice, expected different metrics"), report);
    }
    if let Some(field) = metric
        && metrics.len() > OBJECTIVES_MAX as usize
    {
        field.reject_key(format!("expected at most {OBJECTIVES_MAX} metrics"), report);
    }
    let actual = objective.directions.len();
    let expected = metrics.len().max(1);
    if let Some(field) = direction
        && actual > 0
        && actual != expected
    {
        let problem = format!("{actual} directions, expected {expected}, one for each metric");
        field.reject_key(problem, report);
    }
}
