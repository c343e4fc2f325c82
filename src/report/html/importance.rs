//! Hyperparameter importances, as the page shows them.

use super::numbers::round_significant;
use schemars::JsonSchema;
use serde::Serialize;
use wallaby_core::search::importance::{Share, Undetermined};
use wallaby_core::spec::Objective;
use wallaby_core::study::Study;

/// The importances for one objective, in the order of the parameters.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Importance {
    /// Each parameter's share of the objective's variance, if the results determine it.
    importance: Option<Vec<Option<f64>>>,
    /// The standard error of each share.
    importance_errors: Option<Vec<Option<f64>>>,
    /// Why `importance` is null, if anything is searched.
    no_importance: Option<String>,
}

impl Importance {
    pub(super) fn of(study: &Study, objective: &Objective) -> Self {
        let shares = study.importance_for(objective);
        let column = |part: fn(&Share) -> f64| {
            Some(shares.as_ref().ok()?.values().map(part).map(round_significant).collect())
        };
        let why = shares.as_ref().err().filter(|why| **why != Undetermined::NoParameters);
        Self {
            importance: column(|share| share.value),
            importance_errors: column(|share| share.standard_error),
            no_importance: why.map(ToString::to_string),
        }
    }
}
