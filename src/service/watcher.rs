//! Follows a cluster study: fetches its records over HTTP, and reports progress as for a local run.

use super::slot_activity;
use crate::cluster::{Client, ClusterError, RemoteStudy, StaleReads};
use crate::error::Error;
use crate::report::progress::{ProgressReporter, SlotActivity};
use std::sync::Arc;
use std::time::{Duration, Instant};
use wallaby_core::record::JournalEntry;
use wallaby_core::study::{Phase, Study};

/// The long-poll timeout for the next record.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// Follows one cluster study.
pub(crate) struct StudyWatcher {
    client: Arc<Client>,
    name: String,
    remote: RemoteStudy,
}

impl StudyWatcher {
    /// Reads the study's records so far.
    ///
    /// # Errors
    /// No node responds, there is no such study, or no leader confirms that it has stopped.
    pub(crate) async fn start(client: Arc<Client>, name: &str) -> Result<Self, Error> {
        // Learn all nodes' addresses, in case the seeds go down.
        client.nodes().await?;
        let mut remote = RemoteStudy::read(Arc::clone(&client), name).await?;
        // A node without a leader may not know that the study has been resumed.
        if remote.study.phase != Phase::Running {
            let current = client.with_stale_reads(StaleReads::Reject).study(name).await?;
            if (current.id, current.records) != (remote.info.id, remote.info.records) {
                remote = RemoteStudy::read(Arc::clone(&client), name).await?;
            }
        }
        Ok(Self { client, name: name.to_owned(), remote })
    }

    /// The study after the last applied record.
    pub(crate) fn study(&self) -> &Study {
        &self.remote.study
    }

    pub(crate) fn entries(&self) -> &[JournalEntry] {
        &self.remote.entries
    }

    /// The slot activity for the live view.
    pub(crate) fn slot_activity(&self) -> SlotActivity {
        slot_activity::poll(Arc::clone(&self.client), self.name.clone())
    }

    /// Reports progress until `is_done` accepts the study's phase. Calls `warn` when an outage
    /// starts, and when the study stalls, with the reason.
    ///
    /// # Errors
    /// An outage of more than a minute.
    pub(crate) async fn follow(
        &mut self,
        progress: &mut dyn ProgressReporter,
        is_done: impl Fn(&Phase) -> bool,
        warn: impl Fn(&str),
    ) -> Result<(), Error> {
        let outage = |error: &ClusterError| warn(&format!("{error}\ntrying again"));
        let mut reported = Vec::new();
        let mut listed_at = Instant::now();
        let mut cluster = self.client.cluster_id();
        while !is_done(&self.remote.study.phase) {
            let entries = self.remote.poll(POLL_TIMEOUT, outage).await;
            if std::mem::replace(&mut cluster, self.client.cluster_id())
                .is_some_and(|old| Some(old) != cluster)
            {
                warn("the cluster was restored, and may repeat its last units");
                self.remote = RemoteStudy::read(Arc::clone(&self.client), &self.name).await?;
                continue;
            }
            let entries = entries?;
            // The nodes that it knows may all be replaced before the study ends.
            if listed_at.elapsed() >= 2 * POLL_TIMEOUT && self.client.nodes().await.is_ok() {
                listed_at = Instant::now();
            }
            if entries.is_empty() {
                reported = self.report_stall(reported, &warn).await;
            }
            for entry in entries {
                self.remote.apply(entry)?;
                if let Some(entry) = self.remote.entries.last() {
                    progress.on_entry(&self.remote.study, entry);
                }
            }
        }
        Ok(())
    }

    /// Warns why the study is stalled, unless the causes equal `reported`. Returns the current causes.
    async fn report_stall(&self, reported: Vec<String>, warn: &impl Fn(&str)) -> Vec<String> {
        // An outage is reported by the next poll for records.
        let Ok(study) = self.client.study(&self.name).await else { return reported };
        // Compare only the kinds, since the messages contain durations that keep changing.
        let kinds: Vec<String> = study.causes.iter().map(|cause| cause.cause.clone()).collect();
        if kinds != reported {
            for cause in &study.causes {
                warn(&format!("{} waits: {}; {}", self.name, cause.words, cause.help));
            }
        }
        kinds
    }
}
