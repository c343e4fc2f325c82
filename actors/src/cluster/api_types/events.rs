//! What the diary tells clients.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use wallaby_core::cluster::diary::Entry;

/// Something that happened in a cluster. Lists of these are ordered by `number`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventInfo {
    /// Its number in the diary of the cluster.
    pub number: u64,
    /// When it happened, in milliseconds since the epoch on the leader's clock.
    pub at: u64,
    /// What happened, as a word such as `node-left`.
    pub kind: String,
    /// What happened, in words.
    pub text: String,
    /// The name of the node that it is about.
    pub node: Option<String>,
    /// The name of the study that it is about.
    pub study: Option<String>,
    /// Who asked for it, `user@host`, as the client said.
    pub user: Option<String>,
    /// The address from which that was asked.
    pub address: Option<String>,
    /// How often the same had happened shortly before without an entry of its own.
    pub repeats: u32,
}

impl From<&Entry> for EventInfo {
    fn from(entry: &Entry) -> Self {
        let by = entry.by.clone();
        let (user, address) = by.map(|by| (by.user, by.address)).unzip();
        Self {
            number: entry.number,
            at: entry.at.0,
            kind: entry.what.kind().to_owned(),
            text: entry.what.to_string(),
            node: entry.what.node().map(str::to_owned),
            study: entry.what.study().map(str::to_owned),
            user,
            address,
            repeats: entry.repeats,
        }
    }
}
