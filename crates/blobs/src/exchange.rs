//! Blob transfer between nodes over HTTP: fetches blobs from their holders, serves them to peers,
//! and verifies them before committing. It knows addresses and digests, and never decides
//! placement.
//!
//! Transfers stream in both directions, so a blob of any size needs memory for only a few parts.
//! File I/O runs on blocking threads.

mod announced;
mod claims;
mod error;
mod file_body;
#[doc(hidden)]
pub mod fuzzing;
mod limits;
mod routes;
mod sink;
mod transfer;

pub use error::{FetchError, SourceFailure};
pub use file_body::file_body;
pub use routes::{STAMP, routes};

use crate::{BlobError, BlobStore};
use limits::Limits;
use sink::blocking;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use transfer::FetchRequest;
use wallaby_core::ids::Digest;
use wallaby_links::peers::Peers;

/// How long the last remaining source may be idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// In the first round, the idle timeout is divided by this for every source but the last.
const FAILOVER_DIVISOR: u32 = 5;
/// How often a caller may join another caller's transfer that then fails.
const JOINS_MAX: u32 = 4;

/// A shared handle to this node's blob store and its connections to the other nodes.
#[derive(Clone)]
pub struct Exchange {
    inner: Arc<Inner>,
}

struct Inner {
    blobs: Arc<BlobStore>,
    /// Connections to the other nodes; `None` without a cluster.
    peers: Option<Peers>,
    limits: Limits,
    claims: claims::Claims,
    in_flight: Mutex<BTreeMap<Digest, watch::Receiver<TransferResult>>>,
    idle_timeout: Duration,
}

/// A transfer's result, the bytes moved or an error; `None` while it is in flight.
type TransferResult = Option<Result<u64, FetchError>>;

/// The result of a successful fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fetched {
    /// The blob's size; if it was transferred, excluding the chunks that were already here.
    pub bytes: u64,
    /// Whether this call transferred it. False if it was already here, or if another call started
    /// the transfer, so that each transfer counts once.
    pub moved: bool,
}

impl Exchange {
    /// Creates an exchange for a store. Without `peers`, only local blobs are found.
    pub fn new(blobs: Arc<BlobStore>, peers: Option<Peers>) -> Self {
        Self::with_idle_timeout(blobs, peers, IDLE_TIMEOUT)
    }

    fn with_idle_timeout(
        blobs: Arc<BlobStore>,
        peers: Option<Peers>,
        idle_timeout: Duration,
    ) -> Self {
        let limits = Limits::new();
        let (claims, in_flight) = Default::default();
        Self { inner: Arc::new(Inner { blobs, peers, limits, claims, in_flight, idle_timeout }) }
    }

    /// Ensures that a blob is stored locally, fetching it from `sources` (`host:port`) in order if
    /// needed.
    ///
    /// If a source disconnects or is idle for 1 s (5 s for the last one), the next source resumes
    /// at the same offset. If all fail, each is tried again with 5 s. A source that sent wrong
    /// bytes is not retried. Concurrent callers share one transfer, which continues even if they
    /// stop waiting. At most 8 transfers run at once, 3 per source; the others wait.
    ///
    /// With `durable` the blob is synced to disk before this returns. A blob that is already here
    /// is not verified; reading it does that.
    ///
    /// # Errors
    /// `Sources` with each source's failure, `Store` if it cannot be stored (see
    /// [`FetchError::is_full`]), `Aborted` if this process is shutting down.
    pub async fn fetch(
        &self,
        digest: Digest,
        sources: &[String],
        durable: bool,
    ) -> Result<Fetched, FetchError> {
        let mut failed = FetchError::Aborted { digest };
        for _ in 0..JOINS_MAX {
            if let Some(bytes) = self.local_length(digest, durable).await? {
                return Ok(Fetched { bytes, moved: false });
            }
            let sources = if self.inner.peers.is_some() { sources } else { &[] };
            let request = FetchRequest { digest, sources: sources.to_vec(), durable };
            let (mut outcome, is_initiator) = self.transfer(request);
            let ended = outcome.wait_for(Option::is_some).await;
            match ended.ok().and_then(|ended| ended.clone()) {
                Some(Ok(bytes)) if is_initiator => return Ok(Fetched { bytes, moved: true }),
                Some(Ok(_)) => {}
                Some(Err(error)) if is_initiator || error.covers(sources) => return Err(error),
                Some(Err(error)) => failed = error,
                None => return Err(FetchError::Aborted { digest }),
            }
        }
        Err(failed)
    }

    /// The length of a blob if it is stored locally. With `durable`, also syncs it.
    async fn local_length(&self, digest: Digest, durable: bool) -> Result<Option<u64>, FetchError> {
        let blobs = Arc::clone(&self.inner.blobs);
        let found = blocking(move || {
            let bytes = blobs.len(&digest)?;
            if durable {
                blobs.make_durable(&digest)?;
            }
            Ok(bytes)
        });
        match found.await {
            Ok(bytes) => Ok(Some(bytes)),
            Err(BlobError::Missing { .. }) => Ok(None),
            Err(error) => Err(FetchError::store(digest, error)),
        }
    }

    /// Joins the blob's in-flight transfer, or starts one. The flag is true if it started one.
    fn transfer(&self, request: FetchRequest) -> (watch::Receiver<TransferResult>, bool) {
        let digest = request.digest;
        let mut in_flight = self.inner.in_flight();
        if let Some(outcome) = in_flight.get(&digest) {
            return (outcome.clone(), false);
        }
        let (sender, outcome) = watch::channel(None);
        in_flight.insert(digest, outcome.clone());
        let entry = InFlightGuard { inner: Arc::clone(&self.inner), digest };
        tokio::spawn(async move {
            let ended = transfer::run(&entry.inner, &request).await;
            // Deregister first: later callers start a new transfer, and current waiters get this
            // result.
            drop(entry);
            sender.send_replace(Some(ended));
        });
        (outcome, true)
    }
}

impl Inner {
    fn in_flight(&self) -> MutexGuard<'_, BTreeMap<Digest, watch::Receiver<TransferResult>>> {
        // A panic while the lock is held leaves a complete map behind.
        self.in_flight.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Keeps a transfer in the in-flight map until it is dropped.
struct InFlightGuard {
    inner: Arc<Inner>,
    digest: Digest,
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.inner.in_flight().remove(&self.digest);
    }
}

#[cfg(test)]
mod exchange_tests;
#[cfg(test)]
mod routes_tests;
#[cfg(test)]
mod test_node;
