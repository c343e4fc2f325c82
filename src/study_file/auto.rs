//! `model.family = "auto"`: the families, search space, first trials and validation scheme that suit
//! the data. They are written into the study as defaults, so a stored study has them spelled out.

use super::overrides::{replace, set_default, table_at};
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Table};
use super::{Diagnostics, SECTIONS, StudyFile, check};
use wallaby_core::models::FAMILY;
use wallaby_data::{Problem, Task};
use wallaby_train::Declared;

pub(super) const AUTO: &str = "auto";

/// Tables up to this many rows and total values are cross-validated.
const CROSS_VALIDATION_ROWS_MAX: usize = 20_000;
const CROSS_VALIDATION_VALUES_MAX: usize = 1_000_000;

/// Trees need all rows on one node. Above this many values only the MLP is searched, over
/// partitions.
const BOOSTED_VALUES_MAX: usize = 250_000_000;

/// Trees screen the categorical features that have more levels.
const SCREENED_LEVELS: u32 = 32;
/// Least squares is tried below this many regressors.
const REGRESSORS_MAX: usize = 400;
/// With at least this many images, a ResNet is also tried.
const RESNET_ROWS_MIN: usize = 10_000;

/// A study whose families are still to be chosen.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct PendingAuto {
    root: Table,
    families: Vec<Declared>,
}

impl PendingAuto {
    /// If the family is `auto`, saves the original tree and lists every candidate in `root`, so
    /// that its keys can be validated.
    pub(super) fn take(root: &mut Table, families: &[Declared]) -> Option<Self> {
        let family = table_at(root, &["model"])?.get(FAMILY)?;
        let pending = (family.content == NodeValue::Text(AUTO.to_owned()))
            .then(|| Self { root: root.clone(), families: families.to_vec() })?;
        replace(
            root,
            "model.family",
            r#"["linear", "mlp", "trees", "cnn", "resnet", "recurrent"]"#,
        );
        Some(pending)
    }
}

impl StudyFile {
    /// The study with `auto` resolved for `rows` non-test rows. `None` if it does not use `auto`.
    ///
    /// # Errors
    /// It sets a hyperparameter that none of the chosen families has.
    pub(crate) fn resolve_auto(
        &self,
        problem: &Problem,
        rows: usize,
        class_shares: &[f64],
    ) -> Result<Option<Self>, Diagnostics> {
        let Some(PendingAuto { mut root, families }) = self.auto.clone() else { return Ok(None) };
        choose(&mut root, problem, rows);
        if is_imbalanced(class_shares) {
            set_default(&mut root, "objective.metric", r#""balanced_accuracy""#);
        }
        let mut report = DiagnosticSink::new(&self.file, SECTIONS);
        let chosen = check(&root, &self.file, &families, &mut report);
        let StudyFile { mut data, models, mut search, objective, budget, .. } =
            report.finish(chosen)?;
        if !self.stated.contains("search.first") {
            search.first.retain(|config| search.space.permits(&models.complete(config.clone())));
        }
        data.confine(self.data.spec.source.confined_to.clone());
        Ok(Some(Self { data, models, search, objective, budget, auto: None, ..self.clone() }))
    }
}

/// Whether accuracy would hide that a class is never predicted: all other classes together have
/// at most a fifth of the rows, or one of a few has at most a tenth of the rows of the commonest.
pub(crate) fn is_imbalanced(class_shares: &[f64]) -> bool {
    let largest = class_shares.iter().copied().fold(0.0, f64::max);
    largest >= 0.8
        || class_shares.len() <= 5 && class_shares.iter().any(|share| 10.0 * share <= largest)
}

fn choose(root: &mut Table, problem: &Problem, rows: usize) {
    let inputs = &problem.inputs;
    let width = problem.inputs.width();
    let values = rows * (width.numbers + width.categories) * inputs.steps.max(1) as usize;
    let is_table = inputs.image.is_none() && inputs.steps <= 1;
    let families = match () {
        () if inputs.image.is_some() && rows >= RESNET_ROWS_MIN => vec!["cnn", "resnet"],
        () if inputs.image.is_some() => vec!["cnn"],
        () if values > BOOSTED_VALUES_MAX => vec![if is_table { "mlp" } else { "recurrent" }],
        () if is_table => vec!["linear", "mlp", "trees"],
        () => vec!["linear", "recurrent", "trees"],
    };
    replace(root, "model.family", &format!("{families:?}"));
    if families.contains(&"trees")
        && inputs.categories.iter().any(|column| column.classes > SCREENED_LEVELS + 1)
        && table_at(root, &["search", "space"]).is_none_or(|it| !it.contains_key("screen_levels"))
    {
        set_default(root, "model.screen_levels", &SCREENED_LEVELS.to_string());
    }
    if families.contains(&"recurrent") && families.contains(&"linear") {
        start_with_least_squares(root, problem);
    }
    if !is_table || families.len() == 1 {
        return;
    }
    let is_set = |section, keys: &[&str]| {
        table_at(root, &[section])
            .is_some_and(|table| keys.iter().any(|key| table.contains_key(*key)))
    };
    let validates = is_set("data", &["validation", "split", "folds", "partitions"]);
    let has_space = is_set("search", &["space"]);
    let has_policy = is_set("search", &["policy"]);
    let is_sized = is_set("search", &["space", "sampler", "policy", "first"])
        || is_set("budget", &["repeats", "wall_clock", "compute", "target"]);
    // A handful of groups or times may not fill the folds.
    let is_plain = !is_set("data", &["time", "group"]);
    if !validates
        && (10..=CROSS_VALIDATION_ROWS_MAX).contains(&rows)
        && values <= CROSS_VALIDATION_VALUES_MAX
        && is_plain
    {
        set_default(root, "data.folds", "5");
    } else if !validates && rows > CROSS_VALIDATION_ROWS_MAX {
        set_default(root, "data.validation", "0.1");
    }
    set_default(root, "budget.epochs", "30");
    if !is_sized {
        // The initial trials and their ensemble give nearly all that further ones would.
        set_default(
            root,
            "budget.trials",
            if rows > CROSS_VALIDATION_ROWS_MAX { "7" } else { "10" },
        );
    }
    let keep = table_at(root, &["objective"])
        .and_then(|table| table.get("keep"))
        .map(|node| &node.content);
    let members = if let Some(NodeValue::Int(keep)) = keep { (*keep).clamp(1, 5) } else { 5 };
    set_default(root, "objective.average", &members.to_string());
    if !has_policy {
        set_default(root, "search.patience", "5");
    }
    if !has_space {
        // A share of a few columns is one or two, which cannot show their interactions.
        if width.numbers + width.categories < 8 {
            set_default(root, "model.column_share", "1.0");
        }
        set_tabular_defaults(root, rows);
    }
}

/// The first trials of a series are exact linear fits. Unlike trees and networks, they follow a trend.
fn start_with_least_squares(root: &mut Table, problem: &Problem) {
    let inputs = &problem.inputs;
    let steps = inputs.steps as usize;
    let levels: usize = inputs.categories.iter().map(|column| column.classes as usize).sum();
    let has_history = problem.target.as_ref().is_some_and(|target| inputs.numbers.contains(target));
    let solvers = [
        ("autoregression", has_history && steps < REGRESSORS_MAX),
        ("least_squares", steps * inputs.numbers.len() + levels < REGRESSORS_MAX),
    ];
    let solvers = solvers.into_iter().filter(|(_, fits)| *fits && problem.task == Task::Regression);
    let first: Vec<String> = solvers
        .map(|(solver, _)| format!("{{ family = \"linear\", solver = {solver:?} }}"))
        .collect();
    // By default a date stops at the end of the training rows, and so would a trend that is fitted to it.
    let time =
        table_at(root, &["data"]).and_then(|data| data.get("time")).map(|it| it.content.clone());
    if let Some(NodeValue::Text(time)) = time
        && inputs.numbers.contains(&time)
        && !first.is_empty()
    {
        set_default(
            root,
            "data.scaling",
            &format!("{{ {} = \"deviation\" }}", serde_json::Value::from(time)),
        );
    }
    if !first.is_empty() {
        set_default(root, "search.first", &format!("[{}]", first.join(", ")));
    }
}

/// The searched hyperparameters of tables, unless the file fixes them.
const SPACE: [(&str, &str); 10] = [
    ("learning_rate", r#"{ low = 5e-4, high = 5e-2, scale = "log" }"#),
    ("weight_decay", r#"{ low = 1e-3, high = 1.0, scale = "log" }"#),
    ("hidden", "[[64], [128, 128], [256, 128]]"),
    ("dropout", "{ low = 0.0, high = 0.4 }"),
    ("tree_depth", "{ low = 2, high = 10 }"),
    ("shrinkage", r#"{ low = 0.02, high = 0.2, scale = "log" }"#),
    ("row_share", "{ low = 0.5, high = 1.0 }"),
    ("column_share", "{ low = 0.2, high = 1.0 }"),
    ("leaf_weight", r#"{ low = 0.1, high = 20.0, scale = "log" }"#),
    ("leaf_penalty", r#"{ low = 0.1, high = 30.0, scale = "log" }"#),
];

/// The initial trials: a family, and its values in the order of [`SPACE`].
const INITIAL_TRIALS: [(&str, [&str; 10]); 7] = [
    ("trees", ["", "", "", "", "6", "0.05", "0.8", "0.6", "1.0", "1.0"]),
    ("mlp", ["3e-3", "0.05", "[128, 128]", "0.1", "", "", "", "", "", ""]),
    ("linear", ["2e-2", "0.02", "", "", "", "", "", "", "", ""]),
    ("trees", ["", "", "", "", "3", "0.08", "0.7", "0.4", "0.5", "3.0"]),
    ("mlp", ["8e-3", "0.2", "[64]", "0.2", "", "", "", "", "", ""]),
    ("trees", ["", "", "", "", "9", "0.04", "0.7", "0.8", "3.0", "1.0"]),
    ("mlp", ["3e-3", "0.01", "[256, 128]", "0.0", "", "", "", "", "", ""]),
];

fn set_tabular_defaults(root: &mut Table, rows: usize) {
    let fixed = table_at(root, &["model"]).cloned().unwrap_or_default();
    let is_free = |name: &str| !fixed.contains_key(name);
    for (name, domain) in SPACE.into_iter().filter(|(name, _)| is_free(name)) {
        set_default(root, &format!("search.space.{name}"), domain);
    }
    let first = INITIAL_TRIALS.map(|(family, values)| {
        let values = SPACE
            .iter()
            .zip(values)
            .filter(|((name, _), value)| is_free(name) && !value.is_empty());
        let values: String =
            values.map(|((name, _), value)| format!(", {name} = {value}")).collect();
        format!("{{ family = {family:?}{values} }}")
    });
    set_default(root, "search.first", &format!("[{}]", first.join(", ")));
    // At least about 30 steps per epoch, with weights averaged over about one epoch.
    let batch = (rows / 64).next_power_of_two().clamp(8, 256);
    let decay = (1.0 - batch as f64 / rows.max(1) as f64).clamp(0.9, 0.999);
    set_default(root, "model.batch_size", &batch.to_string());
    set_default(root, "model.average", &format!("{decay:.3}"));
    set_default(root, "model.optimizer", r#""adamw""#);
}
