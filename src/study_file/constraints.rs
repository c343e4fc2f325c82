//! Lists of constraints: over parameters in `search.constraints`, over metrics in `objective.limits`.

use super::field::Field;
use super::model_section::ModelSection;
use super::sink::DiagnosticSink;
use crate::format::nearest;
use wallaby_core::constraint::Constraint;
use wallaby_core::search::{Ask, History, sampler};
use wallaby_core::space::Space;
use wallaby_core::spec::SamplerKind;

/// Parses the constraints in `field`. If `names` is given, they may refer only to those. Errors
/// show `example`.
pub(super) fn check(
    field: &Field<'_>,
    names: Option<&[&str]>,
    example: &str,
    report: &mut DiagnosticSink,
) -> Vec<Constraint> {
    field.items().filter_map(|item| constraint(&item, names, example, report)).collect()
}

fn constraint(
    field: &Field<'_>,
    names: Option<&[&str]>,
    example: &str,
    report: &mut DiagnosticSink,
) -> Option<Constraint> {
    let text = field.text(&format!("a comparison such as {example:?}"), report)?;
    let constraint = match Constraint::parse(text) {
        Ok(constraint) => constraint,
        Err(error) => {
            field.reject(error.to_string(), report);
            return None;
        }
    };
    let Some(names) = names else { return Some(constraint) };
    for name in constraint.names().into_iter().filter(|name| !names.contains(name)) {
        let hint = nearest(name, names.iter().copied()).map(|near| format!("`{near}`"));
        let known = match hint {
            Some(_) => String::new(),
            None => format!(", expected {}", names.join(", ")),
        };
        field.reject_with_hint(format!("there is no {name:?}{known}"), hint, report);
    }
    Some(constraint)
}

/// Reports constraints that no sampled configuration satisfies.
pub(super) fn check_feasible(
    space: &Space,
    model: &ModelSection<'_>,
    epochs: u32,
    field: &Field<'_>,
    report: &mut DiagnosticSink,
) {
    let is_valid = space.find_invalid_condition().is_none()
        && space.domains.values().all(|domain| domain.check().is_ok());
    let models = &model.models(space, epochs);
    let ask = Ask { space, models, history: &History::new(), seed: 0, trial: 0, planned: 1 };
    if is_valid && sampler(SamplerKind::Random).propose(&ask).is_none() {
        let tried = "none of 10000 random configurations satisfies them all";
        field.reject_key(format!("{tried}, expected weaker ones or a larger space"), report);
    }
}
