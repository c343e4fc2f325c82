//! A cluster study replayed from its fetched records, and kept up to date.

use super::{Client, ClusterError};
use crate::error::Error;
use std::sync::Arc;
use std::time::Duration;
use wallaby_actors::cluster::api_types::StudyInfo;
use wallaby_core::record::JournalEntry;
use wallaby_core::study::Study;
use wallaby_util::backoff::Backoff;

/// How long watchers tolerate an unreachable cluster. Longer than a restart of all nodes.
pub(crate) const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// The delay before an unreachable cluster is tried again.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(500);

/// A cluster study, with the client to poll it.
pub(crate) struct RemoteStudy {
    pub(crate) client: Arc<Client>,
    /// The study's last reported status.
    pub(crate) info: StudyInfo,
    /// All records so far.
    pub(crate) entries: Vec<JournalEntry>,
    /// The result of replaying `entries`.
    pub(crate) study: Study,
}

impl RemoteStudy {
    /// Fetches and replays all of the study's current records.
    ///
    /// # Errors
    /// No node responds, there is no such study, or its records are inconsistent.
    pub(crate) async fn read(client: Arc<Client>, name: &str) -> Result<Self, Error> {
        let info = client.study(name).await?;
        let mut entries: Vec<JournalEntry> = Vec::new();
        while (entries.len() as u64) < info.records {
            let more = client.records(name, entries.len() as u64, Duration::ZERO).await?;
            if more.is_empty() {
                break;
            }
            entries.extend(more);
        }
        let study = Study::replay(&entries).map_err(|(at, why)| contradiction(name, at, &why))?;
        Ok(Self { client, info, entries, study })
    }

    /// Long-polls for new records for up to `wait`. Retries through an outage of up to
    /// [`OUTAGE_MAX`], and calls `warn` once.
    ///
    /// # Errors
    /// The outage lasts longer, or the study no longer exists.
    pub(crate) async fn poll(
        &mut self,
        wait: Duration,
        warn: impl Fn(&ClusterError),
    ) -> Result<Vec<JournalEntry>, Error> {
        let from = self.entries.len() as u64;
        Ok(retry_through_outage(
            async || self.client.records(&self.info.name, from, wait).await,
            warn,
        )
        .await?)
    }

    /// Applies the next record.
    ///
    /// # Errors
    /// It contradicts the earlier ones.
    pub(crate) fn apply(&mut self, entry: JournalEntry) -> Result<(), Error> {
        let at = self.entries.len();
        self.study.apply(&entry).map_err(|why| contradiction(&self.info.name, at, &why))?;
        self.entries.push(entry);
        Ok(())
    }
}

/// How requests are retried during an outage.
pub(super) const OUTAGE_BACKOFF: Backoff = Backoff::constant(RETRY_DELAY).with_timeout(OUTAGE_MAX);

/// Retries `request` through an outage of up to [`OUTAGE_MAX`], and calls `warn` once.
///
/// # Errors
/// A longer outage, or any other error.
pub(crate) async fn retry_through_outage<T>(
    request: impl AsyncFn() -> Result<T, ClusterError>,
    warn: impl Fn(&ClusterError),
) -> Result<T, ClusterError> {
    let mut backoff = OUTAGE_BACKOFF;
    loop {
        match request().await {
            Err(error) if error.is_outage() => {
                if backoff.retries() == 0 {
                    warn(&error);
                }
                let Some(delay) = backoff.try_next_delay() else { return Err(error) };
                tokio::time::sleep(delay).await;
            }
            result => return result,
        }
    }
}

fn contradiction(name: &str, at: usize, why: &wallaby_core::study::Contradiction) -> Error {
    Error::Contradiction { path: name.into(), at, why: why.to_string() }
}
