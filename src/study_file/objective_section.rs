//! `[objective]`: the metrics that rank trials. Their defaults depend on the task, which may be
//! known only after the data is read, so they are resolved later.

use super::constraints;
use super::field::{Field, Words};
use super::node::{Content, Origin, Table};
use super::report::Report;
use super::section::Section;
use wallaby_core::constraint::Constraint;
use wallaby_core::spec::{Direction, OBJECTIVES_MAX, Objective, Ranking};
use wallaby_data::{METRICS, Problem, Task, TaskKind};

pub(super) const DIRECTIONS: &Words<Direction> =
    &[("maximize", Direction::Maximize), ("minimize", Direction::Minimize)];

/// The values of `objective.epoch`.
pub(super) const RANKINGS: &Words<Option<Ranking>> =
    &[("best", None), ("last", Some(Ranking::Last))];

const KEEP_MAX: u32 = 1000;

/// Other names of `loss`, each with the task whose loss it is.
const LOSS_ALIASES: [(&str, &str); 2] = [("log_loss", "classification"), ("mse", "regression")];

/// The metric names of all tasks, and their aliases.
fn words() -> Vec<(&'static str, &'static str)> {
    let own = METRICS.iter().map(|metric| (metric.name, metric.name));
    let mut words: Vec<_> = own.chain(LOSS_ALIASES.map(|(alias, _)| (alias, "loss"))).collect();
    words.sort_unstable();
    words.dedup();
    words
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
    pub(super) is_open: bool,
    /// The positions of `metric` and `limits`, for errors that are found after the data is read.
    pub(super) origins: [Origin; 2],
}

impl ObjectiveSection {
    /// The objectives for `problem`, at least one: by default accuracy for classification and loss for
    /// regression; each metric in its usual direction.
    pub(super) fn settle(&self, problem: &Problem, report: &mut Report) -> Vec<Objective> {
        let (own, what) = match problem.task {
            Task::Classification { .. } => ("accuracy", "classification"),
            Task::Regression => ("loss", "regression"),
            Task::Own => return self.of_own_metrics(report),
        };
        let known = problem.metrics();
        let expected = format!("expected one of {} for {what}", known.join(", "));
        if self.is_open && !self.directions.is_empty() {
            return self.objectives();
        }
        let expected = match self.is_open {
            true => format!("{expected}; a metric of your own needs objective.direction"),
            false => expected,
        };
        for metric in self.metrics.iter().filter(|metric| !known.contains(&metric.as_str())) {
            let value = Some(format!("{metric:?}"));
            let expected = expected.clone();
            report.add(self.origins[0], "objective.metric", value, expected, None);
        }
        if let Some((alias, task)) = self.loss_alias
            && task != what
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
            return Self { metrics: vec![own.to_owned()], ..self.clone() }.objectives();
        }
        self.objectives()
    }

    /// The objectives when user code computes all metrics. Defaults to `loss`.
    fn of_own_metrics(&self, report: &mut Report) -> Vec<Objective> {
        let unknown = self.metrics.iter().find(|name| usual_direction(name).is_none());
        if let Some(name) = unknown.filter(|_| self.directions.is_empty()) {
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
    pub(super) fn kept(&self) -> Option<u32> {
        self.keep.or(self.average.filter(|it| *it > 1).map(|members| 4 * members))
    }

    pub(super) fn objectives(&self) -> Vec<Objective> {
        let objective = |(at, metric): (usize, &String)| {
            let own = usual_direction(metric).unwrap_or(Direction::Minimize);
            let direction = self.directions.get(at).copied().unwrap_or(own);
            Objective { metric: metric.clone(), direction }
        };
        self.metrics.iter().enumerate().map(objective).collect()
    }
}

/// A metric's usual direction, if its name is known. Ignores prefixes such as `val_`.
pub(crate) fn usual_direction(metric: &str) -> Option<Direction> {
    let metric = metric.to_lowercase().replace([' ', '/', '-'], "_");
    let parts = ["val_", "valid_", "validation_", "eval_", "test_", "dev_", "train_", "training_"];
    let name = match parts.iter().find_map(|part| metric.strip_prefix(part)).unwrap_or(&metric) {
        "acc" => "accuracy",
        name if name.ends_with("loss") && !name.contains("neg") => "loss",
        name => name,
    };
    let known = METRICS.iter().find(|known| known.name == name)?;
    Some(if known.more_is_better { Direction::Maximize } else { Direction::Minimize })
}

/// Validates `[objective]`. If the file states `task`, its metrics are checked against that.
pub(super) fn check(
    root: &Table,
    task: Option<TaskKind>,
    (is_program, is_open): (bool, bool),
    report: &mut Report,
) -> ObjectiveSection {
    let section = Section::of(root, "objective", report);
    section.refuse_unknown(report);
    let metric = section.get("metric");
    let direction = section.get("direction");
    let limits = section.get("limits");
    let origin =
        |field: &Option<Field<'_>>| field.as_ref().map_or(Origin::File, |field| field.node.origin);
    let origins = [origin(&metric), origin(&limits)];
    let metrics = metric.iter().flat_map(|field| field.items());
    let expected = "the name of a metric that the program reports";
    let metrics: Vec<String> = metrics
        .filter_map(|item| match is_program || is_open {
            true => item.text(expected, report).map(str::to_owned),
            false => item.word(&words(), report).map(str::to_owned),
        })
        .collect();
    let is_written = |name: &str| {
        let mut items = metric.iter().flat_map(|field| field.items());
        items.any(|item| matches!(&item.node.content, Content::Text(text) if text == name))
    };
    let is_built_in = !is_program && !is_open;
    let loss_alias = LOSS_ALIASES.into_iter().find(|(alias, _)| is_built_in && is_written(alias));
    let directions = direction.iter().flat_map(|field| field.items());
    let directions = directions.filter_map(|item| item.word(DIRECTIONS, report)).collect();
    let known: Vec<&str> = METRICS.iter().map(|metric| metric.name).collect();
    let known = if is_program || is_open { None } else { Some(known.as_slice()) };
    let limits =
        limits.map_or_else(Vec::new, |it| constraints::check(&it, known, "loss < 1.5", report));
    let epoch = section.get("epoch").and_then(|field| field.word(RANKINGS, report));
    let keep = section.get("keep").and_then(|field| field.whole(1..=KEEP_MAX, report));
    let average = section.get("average").and_then(|field| {
        if is_open {
            field.wrong("expected it only with built-in models", report);
        }
        field.whole(1..=keep.unwrap_or(KEEP_MAX / 4), report)
    });
    let objective = ObjectiveSection {
        metrics,
        directions,
        limits,
        epoch,
        keep,
        average,
        loss_alias,
        is_open,
        origins,
    };
    check_lengths(&objective, metric.as_ref(), direction.as_ref(), report);
    if is_program {
        section.require("metric", expected, report);
        let is_unknown = |name: &&String| usual_direction(name).is_none();
        if let Some(name) =
            objective.metrics.iter().find(is_unknown).filter(|_| direction.is_none())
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
        objective.settle(&Problem::new(Vec::new(), task), report);
    }
    objective
}

fn check_lengths(
    objective: &ObjectiveSection,
    metric: Option<&Field<'_>>,
    direction: Option<&Field<'_>>,
    report: &mut Report,
) {
    let metrics = &objective.metrics;
    let twice = metrics.iter().enumerate().find(|(at, name)| metrics[..*at].contains(name));
    if let (Some(field), Some((_, name))) = (metric, twice) {
        field.remark(format!("lists {name} twice, expected different metrics"), report);
    }
    if let Some(field) = metric.filter(|_| metrics.len() > OBJECTIVES_MAX as usize) {
        field.remark(format!("expected at most {OBJECTIVES_MAX} metrics"), report);
    }
    let given = objective.directions.len();
    let wanted = metrics.len().max(1);
    if let Some(field) = direction.filter(|_| given > 0 && given != wanted) {
        let problem = format!("{given} directions, expected {wanted}, one for each metric");
        field.remark(problem, report);
    }
}
