//! A study of a cluster as its records tell it: fetched, folded, kept up to date.

use super::{Client, ClusterError};
use crate::error::Error;
use std::sync::Arc;
use std::time::Duration;
use wallaby_actors::cluster::api_types::StudyInfo;
use wallaby_core::record::Entry;
use wallaby_core::study::Study;
use wallaby_util::backoff::Backoff;

/// How long a cluster may be out of reach before those who watch a study give up: longer than
/// all nodes take to start again.
pub(crate) const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// The wait before a cluster that is out of reach is asked again.
pub(crate) const PAUSE: Duration = Duration::from_millis(500);

/// A study, and how to hear more of it.
pub(crate) struct RemoteStudy {
    pub(crate) client: Arc<Client>,
    /// What the cluster said of it last.
    pub(crate) info: StudyInfo,
    /// All records so far.
    pub(crate) entries: Vec<Entry>,
    /// What they fold to.
    pub(crate) study: Study,
}

impl RemoteStudy {
    /// All that there is of the study at this moment.
    ///
    /// # Errors
    /// No answer, no such study, records that contradict each other.
    pub(crate) async fn read(client: Arc<Client>, name: &str) -> Result<Self, Error> {
        let info = client.study(name).await?;
        let mut entries: Vec<Entry> = Vec::new();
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

    /// What happened since; waits up to `wait` for something. Stays calm through an outage of up
    /// to a minute, of which `warn` is told once.
    ///
    /// # Errors
    /// A longer outage, no such study any more, records that contradict each other.
    pub(crate) async fn more(
        &mut self,
        wait: Duration,
        warn: impl Fn(&ClusterError),
    ) -> Result<Vec<Entry>, Error> {
        let from = self.entries.len() as u64;
        Ok(patiently(async || self.client.records(&self.info.name, from, wait).await, warn).await?)
    }

    /// Takes in the next record.
    ///
    /// # Errors
    /// It cannot follow those before it.
    pub(crate) fn apply(&mut self, entry: Entry) -> Result<(), Error> {
        let at = self.entries.len();
        self.study.apply(&entry).map_err(|why| contradiction(&self.info.name, at, &why))?;
        self.entries.push(entry);
        Ok(())
    }
}

/// How requests are retried during an outage.
pub(super) const OUTAGE_BACKOFF: Backoff = Backoff::constant(PAUSE).with_timeout(OUTAGE_MAX);

/// Asks again and again through an outage of up to a minute, of which `warn` is told once.
///
/// # Errors
/// A longer outage, or any other error.
pub(crate) async fn patiently<T>(
    ask: impl AsyncFn() -> Result<T, ClusterError>,
    warn: impl Fn(&ClusterError),
) -> Result<T, ClusterError> {
    let mut backoff = OUTAGE_BACKOFF;
    loop {
        match ask().await {
            Err(error) if error.is_outage() => {
                if backoff.retries() == 0 {
                    warn(&error);
                }
                let Some(delay) = backoff.try_next_delay() else { return Err(error) };
                tokio::time::sleep(delay).await;
            }
            answered => return answered,
        }
    }
}

fn contradiction(name: &str, at: usize, why: &wallaby_core::study::Contradiction) -> Error {
    Error::Contradiction { path: name.into(), at, why: why.to_string() }
}
