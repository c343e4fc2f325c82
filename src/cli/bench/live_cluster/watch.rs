//! Tails a study's records through one node.

use crate::cluster::{Client, ClusterError};
use crate::error::Error;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use wallaby_core::record::JournalEntry;

use super::local::LocalCluster;
use super::{POLL_INTERVAL, WAIT_TIMEOUT};

/// A cursor into the records of a study.
pub(super) struct Tail {
    client: Client,
    study: String,
    next: u64,
}

impl Tail {
    /// Starts after the last record that the node at `address` has.
    ///
    /// # Errors
    /// The node does not respond within a minute.
    pub(super) async fn from_now(
        local: &LocalCluster,
        address: &str,
        study: &str,
    ) -> Result<Self, Error> {
        let client = local.client_for(address)?;
        let started = Instant::now();
        loop {
            match client.study(study).await {
                Ok(info) => {
                    return Ok(Self { client, study: study.to_owned(), next: info.records });
                }
                Err(error) if started.elapsed() > WAIT_TIMEOUT => return Err(error.into()),
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Returns the records that arrived since the last call, without waiting.
    ///
    /// # Errors
    /// The request fails.
    pub(super) async fn poll(&mut self) -> Result<Vec<JournalEntry>, ClusterError> {
        let entries = self.client.records(&self.study, self.next, Duration::ZERO).await?;
        self.next += entries.len() as u64;
        Ok(entries)
    }
}

pub(super) fn millis_since(started: Instant) -> f64 {
    started.elapsed().as_secs_f64() * 1000.0
}
