//! Follows a cluster study: fetches its records over HTTP, and reports progress as for a local run.

use super::surroundings;
use crate::cluster::{Client, ClusterError, RemoteStudy};
use crate::error::Error;
use crate::report::progress::{Progress, Surroundings};
use std::sync::Arc;
use std::time::Duration;
use wallaby_core::record::Entry;
use wallaby_core::study::{Phase, Study};

/// The long-poll timeout for the next record.
const WAIT: Duration = Duration::from_secs(5);

/// Follows one cluster study.
pub(crate) struct Watching {
    client: Arc<Client>,
    name: String,
    remote: RemoteStudy,
}

impl Watching {
    /// Reads the study's records so far.
    ///
    /// # Errors
    /// No node responds, or there is no such study.
    pub(crate) async fn start(client: Arc<Client>, name: &str) -> Result<Self, Error> {
        // Learn all nodes' addresses, in case the seeds go down.
        client.nodes().await?;
        let remote = RemoteStudy::read(Arc::clone(&client), name).await?;
        Ok(Self { client, name: name.to_owned(), remote })
    }

    /// The study after the last applied record.
    pub(crate) fn study(&self) -> &Study {
        &self.remote.study
    }

    pub(crate) fn entries(&self) -> &[Entry] {
        &self.remote.entries
    }

    /// The slot activity for the live view.
    pub(crate) fn surroundings(&self) -> Surroundings {
        surroundings::of_study(Arc::clone(&self.client), self.name.clone())
    }

    /// Reports progress until `rests` accepts the study's phase. Calls `warn` when an outage
    /// starts, and when the study stalls, with the reason.
    ///
    /// # Errors
    /// An outage of more than a minute.
    pub(crate) async fn follow(
        &mut self,
        progress: &mut dyn Progress,
        rests: impl Fn(&Phase) -> bool,
        warn: impl Fn(&str),
    ) -> Result<(), Error> {
        let outage = |error: &ClusterError| warn(&format!("{error}\ntrying again"));
        let mut told = Vec::new();
        while !rests(&self.remote.study.phase) {
            let more = self.remote.more(WAIT, outage).await?;
            if more.is_empty() {
                told = self.explain(told, &warn).await;
            }
            for entry in more {
                self.remote.apply(entry)?;
                if let Some(entry) = self.remote.entries.last() {
                    progress.entry(&self.remote.study, entry);
                }
            }
        }
        Ok(())
    }

    /// Warns why the study is stalled, unless the causes equal `told`. Returns the current causes.
    async fn explain(&self, told: Vec<String>, warn: &impl Fn(&str)) -> Vec<String> {
        // An outage is reported by the next poll for records.
        let Ok(study) = self.client.study(&self.name).await else { return told };
        // Compare only the kinds, since the messages contain durations that keep changing.
        let kinds: Vec<String> = study.causes.iter().map(|cause| cause.cause.clone()).collect();
        if kinds != told {
            for cause in &study.causes {
                warn(&format!("{} waits: {}; {}", self.name, cause.words, cause.help));
            }
        }
        kinds
    }
}
