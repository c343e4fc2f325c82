//! The JSON form of event log entries.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use wallaby_core::cluster::event_log::EventLogEntry;

/// Something that happened in a cluster. Lists of these are ordered by `number`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventInfo {
    /// Its number in the cluster's event log.
    pub number: u64,
    /// When it happened, in milliseconds since the epoch on the leader's clock.
    pub at: u64,
    /// The kind of event, such as `node-left`.
    pub kind: String,
    /// A description of the event.
    pub text: String,
    /// The name of the affected node.
    pub node: Option<String>,
    /// The name of the affected study.
    pub study: Option<String>,
    /// The user who requested it, `user@host`, as reported by the client.
    pub user: Option<String>,
    /// The address that the request came from.
    pub address: Option<String>,
    /// The number of preceding events of this kind that were suppressed.
    pub repeats: u32,
}

impl From<&EventLogEntry> for EventInfo {
    fn from(entry: &EventLogEntry) -> Self {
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
