//! What people say of a study. Nothing follows from it.

use crate::ids::TrialId;
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How many characters all notes and tags together may have.
pub const LABEL_CHARS_MAX: usize = 10_000;

/// What people say of a study.
#[derive(
    Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema, Encode, Decode,
)]
#[serde(default)]
pub struct Label {
    /// Who submitted the study, as that client said; empty if nobody knows.
    #[n(0)]
    pub by: String,
    /// A text.
    #[n(1)]
    pub note: String,
    /// Words to find it by.
    #[n(2)]
    pub tags: Vec<String>,
    /// Whether lists leave it out.
    #[n(3)]
    pub archived: bool,
    /// A note on each of some trials.
    #[n(4)]
    pub trials: BTreeMap<TrialId, String>,
}

/// What somebody says anew; the rest stays.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LabelChange {
    /// Another note.
    pub note: Option<String>,
    /// Other tags.
    pub tags: Option<Vec<String>>,
    /// Whether lists leave it out.
    pub archived: Option<bool>,
    /// Other notes on some trials; an empty one takes the last one away.
    #[serde(default)]
    pub trials: BTreeMap<TrialId, String>,
}

impl Label {
    /// Takes in what somebody says anew.
    pub fn change(&mut self, change: LabelChange) {
        let LabelChange { note, tags, archived, trials } = change;
        self.note = note.unwrap_or_else(|| std::mem::take(&mut self.note));
        self.tags = tags.unwrap_or_else(|| std::mem::take(&mut self.tags));
        self.archived = archived.unwrap_or(self.archived);
        self.trials.extend(trials);
        self.trials.retain(|_, note| !note.is_empty());
    }

    /// Whether it is short enough for a journal.
    pub fn fits(&self) -> bool {
        let texts = self.tags.iter().chain(self.trials.values()).chain([&self.note]);
        texts.map(|text| text.chars().count() + 1).sum::<usize>() <= LABEL_CHARS_MAX
    }
}
