//! `search.space = "dynamic"`: a function defines the space as it runs, as Optuna's objectives do.

use super::node::{Content, Table};
use super::overrides::{inner, set_default};
use super::report::Report;
use super::section::Section;
use wallaby_core::spec::{EPOCHS, PolicyKind, SamplerKind, Search};

pub(super) const DYNAMIC: &str = "dynamic";

pub(super) fn is_dynamic(root: &Table) -> bool {
    let space = inner(root, &["search"]).and_then(|search| search.get("space"));
    space.is_some_and(|it| it.content == Content::Text(DYNAMIC.to_owned()))
}

/// Optuna's defaults: minimise what is returned, allow any number of reports, prune by the median.
pub(super) fn set_defaults(root: &mut Table) {
    let count = |key| match &inner(root, &["objective"])?.get(key)?.content {
        Content::List(items) => Some(items.len()),
        _ => Some(1),
    };
    let metrics = count("metric");
    let directions = count("direction");
    let objectives = metrics.or(directions).unwrap_or(1);
    if metrics.is_none() {
        let names: Vec<String> = match objectives {
            0 | 1 => vec!["value".to_owned()],
            _ => (0..objectives).map(|at| format!("value_{at}")).collect(),
        };
        set_default(root, "objective.metric", &format!("{names:?}"));
        set_default(root, "objective.direction", r#""minimize""#);
    }
    set_default(root, "budget.epochs", &EPOCHS.end().to_string());
    if objectives == 1 {
        set_default(root, "search.policy", r#""median""#);
    }
}

/// Rejects settings that need the space in advance.
pub(super) fn check(
    section: &Section<'_>,
    search: &Search,
    (program, epochs): (Option<&str>, u32),
    report: &mut Report,
) {
    let mut refuse =
        |key, problem: &str| section.get(key).inspect(|it| it.wrong(problem, report)).is_some();
    if program != Some("function") {
        refuse(
            "space",
            "expected a table of hyperparameters; only model.function can define its own",
        );
    }
    for key in ["constraints", "known"] {
        refuse(key, "needs a declared search.space");
    }
    if matches!(search.sampler, SamplerKind::Grid | SamplerKind::Sobol) {
        refuse(
            "sampler",
            "needs a declared search.space, expected auto, tpe, gp, cma-es, nsga2 or random",
        );
    }
    match search.policy {
        PolicyKind::Population { .. } => refuse("policy", "needs a declared search.space"),
        PolicyKind::Hyperband { .. } if epochs == *EPOCHS.end() => {
            refuse("policy", "needs budget.epochs, the number of reports of a whole trial")
        }
        _ => false,
    };
}
