//! A study of a cluster for commands that read run folders: its records are at hand, its blobs
//! come when they are needed, into a folder for the moment.

use super::records::{OUTAGE_BACKOFF, OUTAGE_MAX};
use super::{Client, ClusterError, RemoteStudy, block_on};
use crate::error::Error;
use crate::system::scratch::Scratch;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wallaby_actors::cluster::api_types::StudyInfo;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::Digest;
use wallaby_core::record::Entry;
use wallaby_core::study::Study;

/// Where the rest of a study is.
pub(crate) struct Distant {
    /// What the cluster said of it last.
    pub(crate) info: StudyInfo,
    client: Arc<Client>,
    scratch: Scratch,
}

impl Distant {
    /// The records of a study, what they fold to, and where the rest is.
    ///
    /// # Errors
    /// No folder for the moment.
    pub(crate) fn new(remote: RemoteStudy) -> Result<(Vec<Entry>, Study, Self), Error> {
        let RemoteStudy { client, info, entries, study } = remote;
        let scratch = Scratch::new(&std::env::temp_dir())?;
        Ok((entries, study, Self { info, client, scratch }))
    }

    /// The folder for the moment.
    pub(crate) fn folder(&self) -> PathBuf {
        self.scratch.join("run")
    }

    /// Brings blobs into the store at `blobs`.
    ///
    /// # Errors
    /// As [`bring`].
    pub(crate) fn bring(
        &self,
        digests: impl Iterator<Item = Digest>,
        blobs: &Path,
    ) -> Result<(), Error> {
        block_on(bring(&self.client, digests, &Arc::new(BlobStore::open(blobs)?), None)).map(drop)
    }
}

/// What was brought from a cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Brought {
    /// How many bytes came.
    pub(crate) bytes: u64,
    /// Why each blob stayed away that did not come.
    pub(crate) missing: Vec<String>,
}

/// Brings blobs from a cluster into a store. One that nobody can give stays away: whoever needs it
/// knows how else to get it, or says that it is missing. With `warn` it is waited for nodes that are
/// out of reach as long as [`OUTAGE_MAX`], and `warn` hears of that; without, they end it at once.
///
/// # Errors
/// No answer, or no room.
pub(crate) async fn bring(
    client: &Client,
    digests: impl Iterator<Item = Digest>,
    store: &Arc<BlobStore>,
    warn: Option<&dyn Fn(&str)>,
) -> Result<Brought, Error> {
    let mut came = Brought::default();
    let mut wanted: Vec<Digest> = digests.filter(|digest| !store.contains(digest)).collect();
    let mut backoff = OUTAGE_BACKOFF;
    let mut has_warned = false;
    loop {
        let mut later: Vec<(Digest, ClusterError)> = Vec::new();
        for digest in wanted {
            if client.bring(digest, store).await.unwrap_or(false) {
                store.make_durable(&digest)?;
                came.bytes += store.len(&digest)?;
                backoff.reset();
                continue;
            }
            // This way goes around corrupt copies, and says what is wrong.
            match client.blob(digest).await {
                Ok(bytes) => {
                    came.bytes += bytes.len() as u64;
                    store.put(bytes, true)?;
                    backoff.reset();
                }
                Err(error @ (ClusterError::NoBlob { .. } | ClusterError::BlobDamaged { .. })) => {
                    came.missing.push(error.to_string());
                }
                Err(error) if error.is_outage() && warn.is_some() => later.push((digest, error)),
                Err(error) => return Err(error.into()),
            }
        }
        let (Some((_, why)), Some(warn)) = (later.first(), warn) else { return Ok(came) };
        let (blobs, most) = (later.len(), OUTAGE_MAX.as_secs());
        if !std::mem::replace(&mut has_warned, true) {
            warn(&format!("waits up to {most} s for {blobs} blobs that are out of reach: {why}"));
        }
        let Some(delay) = backoff.try_next_delay() else {
            // Who has nothing of a cluster at all has no use for the rest.
            if let Some(at) =
                later.iter().position(|(_, it)| !matches!(it, ClusterError::BlobAway { .. }))
            {
                return Err(later.swap_remove(at).1.into());
            }
            came.missing.extend(later.into_iter().map(|(_, why)| why.to_string()));
            return Ok(came);
        };
        wanted = later.into_iter().map(|(digest, _)| digest).collect();
        tokio::time::sleep(delay).await;
    }
}
