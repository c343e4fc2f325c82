//! What the validation predictions of a study's top trials have shown, as its folder stores it.

use crate::error::Error;
use crate::format::json;
use crate::run::folder::RunFolder;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use wallaby_core::study::Study;
use wallaby_core::unit::Metrics;

const FILE: &str = "best/validation.json";

#[derive(Serialize, Deserialize)]
pub(crate) struct Validation {
    /// The checkpoints of the candidates. With others, the rest is out of date.
    candidates: Vec<String>,
    /// The trials whose predictions are averaged.
    pub(crate) members: Vec<u32>,
    /// The metrics of their average, if there are several.
    pub(crate) metrics: Option<Metrics>,
    /// The classes that occur but are never predicted.
    pub(crate) never_predicted: Vec<String>,
    /// By what share the loss grows if a column is shuffled.
    pub(crate) importances: BTreeMap<String, f64>,
}

impl Validation {
    /// With all candidates as members, and nothing measured.
    pub(super) fn new(study: &Study) -> Self {
        let (members, candidates) =
            study.ensemble().iter().map(|(id, best)| (id.0, best.state.to_string())).unzip();
        Self {
            candidates,
            members,
            metrics: None,
            never_predicted: Vec::new(),
            importances: BTreeMap::new(),
        }
    }

    pub(crate) fn saved(folder: &RunFolder, study: &Study) -> Option<Self> {
        let saved: Self = serde_json::from_slice(&std::fs::read(folder.join(FILE)).ok()?).ok()?;
        let current = Self::new(study);
        let are_known = !saved.members.is_empty()
            && saved.members.iter().all(|id| current.members.contains(id));
        (saved.candidates == current.candidates && are_known).then_some(saved)
    }

    pub(super) fn save(&self, folder: &RunFolder) -> Result<(), Error> {
        Ok(folder.write(FILE, json::text(self).as_bytes())?)
    }
}

/// The trials that predict, or the candidates while none have been chosen.
pub(crate) fn members(study: &Study, folder: Option<&RunFolder>) -> Vec<u32> {
    folder
        .and_then(|it| Validation::saved(it, study))
        .unwrap_or_else(|| Validation::new(study))
        .members
}
