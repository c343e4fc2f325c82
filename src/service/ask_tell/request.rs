//! What `python/wallaby/optuna/_client.py` sends: one JSON object per line.
//!
//! A request that changes the study becomes an event: its `op`, its `event` fields, the outcome and the
//! time. Events are stored in the journal, and clients rebuild their view of the study from them.

use serde::Deserialize;
use serde_json::{Map, Value as Json};
use wallaby_core::ids::TrialId;
use wallaby_core::record::CallerSearch;
use wallaby_programs::SuggestRequest;

#[derive(Deserialize)]
pub(super) struct Request {
    /// Repeated in the response.
    pub(super) id: u64,
    /// How many events the client has. The response has the later ones.
    pub(super) since: usize,
    /// The response waits until the study is on disk.
    #[serde(default)]
    pub(super) durable: bool,
    /// The client's own description of the change.
    #[serde(default)]
    pub(super) event: Map<String, Json>,
    pub(super) action: Action,
}

/// Floats are texts, since JSON has no NaN and no infinity.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Action {
    /// Only fetches events.
    Sync {},
    /// Only stores the event.
    Note {},
    Ask {
        search: CallerSearch,
        planned: u32,
        /// Names an enqueued configuration or a grid point, which only one trial may get.
        claim: Option<String>,
        /// The trial fails if this client goes before its end.
        owned: bool,
    },
    Suggest {
        trial: TrialId,
        parameter: SuggestRequest,
        /// A list of the one value to use, if the client has chosen it.
        fixed: Vec<Json>,
    },
    Attribute {
        trial: TrialId,
        name: String,
        value: Json,
    },
    Report {
        trial: TrialId,
        step: f64,
        value: String,
    },
    Tell {
        trial: TrialId,
        end: End,
    },
    /// The importances for the objective of this index.
    Importance {
        objective: usize,
    },
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum End {
    Completed {
        values: Vec<String>,
        /// The sum of its positive constraint values, if it has constraints.
        violation: Option<f64>,
    },
    Pruned {},
    Failed(String),
}
