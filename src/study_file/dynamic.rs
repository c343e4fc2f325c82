//! `search.space = "dynamic"`: a function defines the space as it runs, as Optuna's objectives do.

use super::objective_section;
use super::overrides::{set_default, table_at};
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Table};
use wallaby_core::spec::{EPOCHS, PolicyKind, SamplerKind, Search};
use wallaby_core::workload::ProgramKind;

pub(super) const DYNAMIC: &str = "dynamic";

pub(super) fn is_dynamic(root: &Table) -> bool {
    let space = table_at(root, &["search"]).and_then(|search| search.get("space"));
    space.is_some_and(|node| node.content == NodeValue::Text(DYNAMIC.to_owned()))
}

/// Optuna's defaults: minimise what is returned, and prune a given number of trials by the median.
pub(super) fn set_defaults(root: &mut Table) {
    let objectives = objective_section::count(root);
    if table_at(root, &["objective"]).is_none_or(|it| !it.contains_key("metric")) {
        let names: Vec<String> = match objectives {
            0 | 1 => vec!["value".to_owned()],
            _ => (0..objectives).map(|index| format!("value_{index}")).collect(),
        };
        set_default(root, "objective.metric", &format!("{names:?}"));
        set_default(root, "objective.direction", r#""minimize""#);
    }
    let has_trainings = table_at(root, &["budget"]).is_some_and(|it| it.contains_key("trainings"));
    if objectives == 1 && !has_trainings {
        set_default(root, "search.policy", r#""median""#);
    }
}

/// Rejects settings that need the space in advance.
pub(super) fn check(
    section: &Section<'_>,
    search: &Search,
    (program, epochs): (Option<ProgramKind>, u32),
    report: &mut DiagnosticSink,
) {
    let mut reject = |key, problem: &str| {
        section.get(key).inspect(|field| field.reject(problem, report)).is_some()
    };
    if program == Some(ProgramKind::HoppingFunction) {
        reject("space", "expected a table of hyperparameters for a function with [data]");
    } else if program != Some(ProgramKind::Function) {
        reject(
            "space",
            "expected a table of hyperparameters; only model.function can define its own",
        );
    }
    reject("constraints", "needs a declared search.space");
    if matches!(search.sampler, SamplerKind::Grid | SamplerKind::Sobol) {
        reject(
            "sampler",
            "needs a declared search.space, expected auto, tpe, gp, cma-es, nsga2 or random",
        );
    }
    match search.policy {
        PolicyKind::Population { .. } => reject("policy", "needs a declared search.space"),
        PolicyKind::Hyperband { .. } if epochs == *EPOCHS.end() => {
            reject("policy", "needs budget.epochs, the number of reports of a whole trial")
        }
        _ => false,
    };
}
