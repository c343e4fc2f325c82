//! What a trial's function has added to it: attributes, and the hyperparameters of a dynamic space.

use super::Trial;
use crate::ids::Epoch;
use crate::program::{Annotations, Suggestion};
use crate::value::{Config, Value};
use std::collections::BTreeMap;

/// The hyperparameters of a trial in a dynamic space.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Definition {
    /// What the sampler proposed. The function may ask for some of it, and for others.
    pub(crate) proposed: Config,
    /// What the function has asked for, and in which epoch it first did.
    asked: BTreeMap<String, (Epoch, Suggestion)>,
    /// Whether the function has reported what it asked for, even if that was nothing.
    is_known: bool,
    /// The part of the proposal that a user enqueued.
    enqueued: Config,
}

impl Definition {
    pub(crate) fn new(proposed: Config, enqueued: Config) -> Self {
        Self { proposed, enqueued, ..Self::default() }
    }

    /// The enqueued values that the function has not used.
    pub(crate) fn ignored(&self) -> impl Iterator<Item = (&String, &Value)> {
        let is_used = |name: &String, requested: &Value| {
            let given = self.asked.get(name).map(|entry| &entry.1.value);
            given.is_some_and(|value| {
                value == requested
                    || value.as_f64().is_some_and(|number| Some(number) == requested.as_f64())
            })
        };
        self.enqueued
            .iter()
            .filter(move |(name, requested)| self.is_known && !is_used(name, requested))
    }

    /// What the function had asked for by the end of an epoch.
    pub(crate) fn asked(&self, through: Epoch) -> impl Iterator<Item = (&String, &Suggestion)> {
        self.asked
            .iter()
            .filter(move |(_, entry)| entry.0 <= through)
            .map(|(name, entry)| (name, &entry.1))
    }
}

impl Trial {
    pub(crate) fn annotate(&mut self, annotations: &Annotations, epoch: Epoch) {
        self.attributes.extend(annotations.attributes.clone());
        let Some(definition) = &mut self.definition else { return };
        definition.is_known = true;
        for (name, suggestion) in &annotations.suggested {
            let since = definition.asked.get(name).map_or(epoch, |entry| entry.0);
            definition.asked.insert(name.clone(), (since, suggestion.clone()));
            self.config.insert(name.clone(), suggestion.value.clone());
        }
    }

    /// An ended trial has only the hyperparameters that it used. One that runs again needs the others.
    pub(super) fn update_config(&mut self) {
        let Some(definition) = self.definition.as_deref() else { return };
        let unused =
            definition.proposed.iter().filter(|entry| !definition.asked.contains_key(entry.0));
        for (name, value) in unused {
            // If it was killed before its first report, the proposal is all that is known of it.
            match self.end.is_some() && definition.is_known {
                true => self.config.remove(name),
                false => self.config.insert(name.clone(), value.clone()),
            };
        }
    }
}
