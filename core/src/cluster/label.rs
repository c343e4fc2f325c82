//! User-supplied metadata of a study. It has no effect on scheduling.

use crate::ids::TrialId;
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How many characters all notes and tags together may have.
pub const LABEL_CHARS_MAX: usize = 10_000;

/// A study's submitter, notes and tags.
#[derive(
    Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema, Encode, Decode,
)]
#[serde(default)]
pub struct Label {
    /// The submitter, as reported by the client; empty if unknown.
    #[n(0)]
    pub by: String,
    /// A free-form note.
    #[n(1)]
    pub note: String,
    /// Tags to search by.
    #[n(2)]
    pub tags: Vec<String>,
    /// Whether the study is hidden from lists of studies.
    #[n(3)]
    pub archived: bool,
    /// Notes on individual trials.
    #[n(4)]
    pub trials: BTreeMap<TrialId, String>,
}

/// A partial update of a [`Label`]. Fields that are `None` stay unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LabelChange {
    pub note: Option<String>,
    pub tags: Option<Vec<String>>,
    pub archived: Option<bool>,
    /// Notes on individual trials. An empty note deletes the existing one.
    #[serde(default)]
    pub trials: BTreeMap<TrialId, String>,
}

/// The user in `user@host`.
pub fn user_of(author: &str) -> &str {
    author.rsplit_once('@').map_or(author, |(user, _)| user)
}

impl Label {
    /// The user who submitted the study, on whichever host; empty if unknown.
    pub fn owner(&self) -> &str {
        user_of(&self.by)
    }

    /// Whether the study belongs to another user than `caller`, which is `user@host`.
    pub fn is_foreign_to(&self, caller: &str) -> bool {
        !self.owner().is_empty() && self.owner() != user_of(caller)
    }

    /// Applies a partial update.
    pub fn change(&mut self, change: LabelChange) {
        let LabelChange { note, tags, archived, trials } = change;
        self.note = note.unwrap_or_else(|| std::mem::take(&mut self.note));
        self.tags = tags.unwrap_or_else(|| std::mem::take(&mut self.tags));
        self.archived = archived.unwrap_or(self.archived);
        self.trials.extend(trials);
        self.trials.retain(|_, note| !note.is_empty());
    }

    /// Whether it is within [`LABEL_CHARS_MAX`].
    pub fn fits(&self) -> bool {
        let texts = self.tags.iter().chain(self.trials.values()).chain([&self.note]);
        texts.map(|text| text.chars().count() + 1).sum::<usize>() <= LABEL_CHARS_MAX
    }
}
