//! Watches a study of a cluster from anywhere: its records over HTTP, folded and shown as those
//! of a run are.

use super::surroundings;
use crate::cluster::{Client, ClusterError, RemoteStudy};
use crate::error::Error;
use crate::report::progress::{Progress, Surroundings};
use std::sync::Arc;
use std::time::Duration;
use wallaby_core::record::Entry;
use wallaby_core::study::{Phase, Study};

/// How long one question waits for the next record.
const WAIT: Duration = Duration::from_secs(5);

/// A study that is watched.
pub(crate) struct Watching {
    client: Arc<Client>,
    name: String,
    remote: RemoteStudy,
}

impl Watching {
    /// Reads what there is of the study so far.
    ///
    /// # Errors
    /// No answer, no such study.
    pub(crate) async fn start(client: Arc<Client>, name: &str) -> Result<Self, Error> {
        // So that the study can be followed when the nodes that were asked first are gone.
        client.nodes().await?;
        let remote = RemoteStudy::read(Arc::clone(&client), name).await?;
        Ok(Self { client, name: name.to_owned(), remote })
    }

    /// The study as seen last.
    pub(crate) fn study(&self) -> &Study {
        &self.remote.study
    }

    /// What happened so far.
    pub(crate) fn entries(&self) -> &[Entry] {
        &self.remote.entries
    }

    /// What the live view shows besides the records.
    pub(crate) fn surroundings(&self) -> Surroundings {
        surroundings::of_study(Arc::clone(&self.client), self.name.clone())
    }

    /// Shows what happens, until `rests` says that it is enough. `warn` is told when an outage begins,
    /// and when the study gets no further, with the reason.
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

    /// Tells why the study gets no further, unless that was `told` already; what is known of it now.
    async fn explain(&self, told: Vec<String>, warn: &impl Fn(&str)) -> Vec<String> {
        // Who does not answer now is asked for records next, and told of then.
        let Ok(study) = self.client.study(&self.name).await else { return told };
        // How long something has lasted is no news.
        let kinds: Vec<String> = study.causes.iter().map(|cause| cause.cause.clone()).collect();
        if kinds != told {
            for cause in &study.causes {
                warn(&format!("{} waits: {}; {}", self.name, cause.words, cause.help));
            }
        }
        kinds
    }
}
