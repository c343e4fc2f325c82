//! Lets commands that read run folders work on a cluster study. Its records are in memory, and its
//! blobs are downloaded on demand into a temporary folder.

use super::records::{OUTAGE_BACKOFF, OUTAGE_MAX};
use super::{Client, ClusterError, RemoteStudy, block_on};
use crate::error::Error;
use crate::system::scratch::ScratchDir;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wallaby_actors::cluster::api_types::StudyInfo;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::Digest;
use wallaby_core::record::JournalEntry;
use wallaby_core::study::Study;

/// Access to a cluster study's blobs and status.
pub(crate) struct RemoteSource {
    /// The study's last reported status.
    pub(crate) info: StudyInfo,
    client: Arc<Client>,
    scratch: ScratchDir,
}

impl RemoteSource {
    /// Splits a fetched study into its records, its state and the access to its blobs.
    ///
    /// # Errors
    /// The temporary folder cannot be created.
    pub(crate) fn new(remote: RemoteStudy) -> Result<(Vec<JournalEntry>, Study, Self), Error> {
        let RemoteStudy { client, info, entries, study } = remote;
        let scratch = ScratchDir::new(&std::env::temp_dir())?;
        Ok((entries, study, Self { info, client, scratch }))
    }

    /// The temporary stand-in for the run folder.
    pub(crate) fn folder(&self) -> PathBuf {
        self.scratch.join("run")
    }

    /// Downloads blobs into the store at `blobs`.
    ///
    /// # Errors
    /// As [`fetch_blobs`].
    pub(crate) fn fetch(
        &self,
        digests: impl Iterator<Item = Digest>,
        blobs: &Path,
    ) -> Result<(), Error> {
        block_on(fetch_blobs(&self.client, digests, &Arc::new(BlobStore::open(blobs)?), None))
            .map(drop)
    }
}

/// The result of downloading blobs.
#[derive(Debug, Clone, Default)]
pub(crate) struct FetchedBlobs {
    /// The bytes downloaded.
    pub(crate) bytes: u64,
    /// The error of each blob that could not be downloaded.
    pub(crate) missing: Vec<String>,
}

/// Downloads blobs into `store`. A blob that no node can supply is only listed as missing, since
/// the caller may be able to rebuild it.
///
/// With `warn`, waits up to [`OUTAGE_MAX`] for unreachable nodes, and warns once. Without it, an
/// outage is an immediate error.
///
/// # Errors
/// No node responds, or the disk is full.
pub(crate) async fn fetch_blobs(
    client: &Client,
    digests: impl Iterator<Item = Digest>,
    store: &Arc<BlobStore>,
    warn: Option<&dyn Fn(&str)>,
) -> Result<FetchedBlobs, Error> {
    let mut fetched = FetchedBlobs::default();
    let mut pending: Vec<Digest> = digests.filter(|digest| !store.contains(digest)).collect();
    let mut backoff = OUTAGE_BACKOFF;
    let mut has_warned = false;
    loop {
        let mut deferred: Vec<(Digest, ClusterError)> = Vec::new();
        for digest in pending {
            if client.download_to_store(digest, store).await.unwrap_or(false) {
                store.make_durable(&digest)?;
                fetched.bytes += store.len(&digest)?;
                backoff.reset();
                continue;
            }
            // This slower path skips corrupt replicas, and gives a precise error.
            match client.blob(digest).await {
                Ok(bytes) => {
                    fetched.bytes += bytes.len() as u64;
                    store.put(bytes, true)?;
                    backoff.reset();
                }
                Err(error @ (ClusterError::NoBlob { .. } | ClusterError::CorruptBlob { .. })) => {
                    fetched.missing.push(error.to_string());
                }
                Err(error) if error.is_outage() && warn.is_some() => deferred.push((digest, error)),
                Err(error) => return Err(error.into()),
            }
        }
        let (Some((_, why)), Some(warn)) = (deferred.first(), warn) else { return Ok(fetched) };
        let blobs = deferred.len();
        let max_seconds = OUTAGE_MAX.as_secs();
        if !std::mem::replace(&mut has_warned, true) {
            warn(&format!(
                "waits up to {max_seconds} s for {blobs} blobs that are out of reach: {why}"
            ));
        }
        let Some(delay) = backoff.try_next_delay() else {
            // Fail if the whole cluster is unreachable, not just some blobs' holders.
            if let Some(index) = deferred
                .iter()
                .position(|(_, error)| !matches!(error, ClusterError::BlobAway { .. }))
            {
                return Err(deferred.swap_remove(index).1.into());
            }
            fetched.missing.extend(deferred.into_iter().map(|(_, why)| why.to_string()));
            return Ok(fetched);
        };
        pending = deferred.into_iter().map(|(digest, _)| digest).collect();
        tokio::time::sleep(delay).await;
    }
}
