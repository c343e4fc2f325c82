//! Blobs between nodes, over HTTP: fetched from whoever has them, given to whoever asks, verified
//! before they get their name. Knows addresses and digests; never decides who holds what.
//!
//! Bytes stream both ways, so a blob of any size takes a few parts' worth of memory, and files are
//! read and written where blocking is allowed.

mod announced;
mod error;
mod file_body;
#[doc(hidden)]
pub mod fuzzing;
mod limits;
mod routes;
mod sink;
mod transfer;

pub use error::{FetchError, Said};
pub use file_body::file_body;
pub use routes::{STAMP, routes};

use crate::{BlobError, BlobStore};
use limits::Limits;
use sink::blocking;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use transfer::Order;
use wallaby_core::ids::Digest;
use wallaby_links::peers::Peers;

/// How long the last source that is left may send nothing.
const PATIENCE: Duration = Duration::from_secs(5);
/// A source before others may send nothing for this part of the patience, when it is asked first.
const HURRY: u32 = 5;
/// How often somebody who wants a blob joins others' transfers that fail.
const JOINS_MAX: u32 = 4;

/// The blobs of this node and the ways to those of the others. Clones are the same exchange.
#[derive(Clone)]
pub struct Exchange {
    inner: Arc<Inner>,
}

struct Inner {
    blobs: Arc<BlobStore>,
    /// The other nodes, unless this one is alone.
    peers: Option<Peers>,
    limits: Limits,
    under_way: Mutex<BTreeMap<Digest, watch::Receiver<Outcome>>>,
    patience: Duration,
}

/// How a transfer ended, once it has: with the bytes of the blob, or why not.
type Outcome = Option<Result<u64, FetchError>>;

/// A blob that is here now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fetched {
    /// Bytes of the blob; if it was moved, without the chunks that were here already.
    pub bytes: u64,
    /// Whether it was moved for this call: not if it was here already, nor if it came by a
    /// transfer that another call had begun. So each transfer counts once.
    pub moved: bool,
}

impl Exchange {
    /// An exchange for a store, with nothing under way; without `peers` only what is here is found.
    pub fn new(blobs: Arc<BlobStore>, peers: Option<Peers>) -> Self {
        Self::with_patience(blobs, peers, PATIENCE)
    }

    fn with_patience(blobs: Arc<BlobStore>, peers: Option<Peers>, patience: Duration) -> Self {
        let (limits, under_way) = (Limits::new(), Mutex::default());
        Self { inner: Arc::new(Inner { blobs, peers, limits, under_way, patience }) }
    }

    /// Sees to it that a blob is here: at once if it is, else by asking `sources` (`host:port`)
    /// one after the other. A source that stops for 1 s or breaks off is left for the next one,
    /// which goes on where it stopped, the last one if it stops for 5 s; if that was in vain, all
    /// are asked again and given 5 s each. One whose bytes are wrong is not asked again. All who want
    /// a blob share one transfer, and it goes on if they stop waiting. At most 8 blobs are moved
    /// at once, 3 from one source; the others wait.
    ///
    /// With `durable` the blob survives a loss of power once this returns. What is here already
    /// is not verified again; reading it does that.
    ///
    /// # Errors
    /// `Sources` with what each source said, `Store` if it cannot be kept here (see
    /// [`FetchError::is_full`]), `BrokenOff` if this process is stopping.
    pub async fn fetch(
        &self,
        digest: Digest,
        sources: &[String],
        durable: bool,
    ) -> Result<Fetched, FetchError> {
        let mut failed = FetchError::BrokenOff { digest };
        for _ in 0..JOINS_MAX {
            if let Some(bytes) = self.at_hand(digest, durable).await? {
                return Ok(Fetched { bytes, moved: false });
            }
            let sources = if self.inner.peers.is_some() { sources } else { &[] };
            let order = Order { digest, sources: sources.to_vec(), durable };
            let (mut outcome, ours) = self.transfer(order);
            let ended = outcome.wait_for(Option::is_some).await;
            match ended.ok().and_then(|ended| ended.clone()) {
                Some(Ok(bytes)) if ours => return Ok(Fetched { bytes, moved: true }),
                Some(Ok(_)) => {}
                Some(Err(error)) if ours || error.speaks_for(sources) => return Err(error),
                Some(Err(error)) => failed = error,
                None => return Err(FetchError::BrokenOff { digest }),
            }
        }
        Err(failed)
    }

    /// The length of a blob if it is here, and durable if it must be.
    async fn at_hand(&self, digest: Digest, durable: bool) -> Result<Option<u64>, FetchError> {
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

    /// The transfer of a blob that is under way, or one that begins now; whether it begins now.
    fn transfer(&self, order: Order) -> (watch::Receiver<Outcome>, bool) {
        let digest = order.digest;
        let mut under_way = self.inner.under_way();
        if let Some(outcome) = under_way.get(&digest) {
            return (outcome.clone(), false);
        }
        let (tell, outcome) = watch::channel(None);
        under_way.insert(digest, outcome.clone());
        let entry = Entry { inner: Arc::clone(&self.inner), digest };
        tokio::spawn(async move {
            let ended = transfer::run(&entry.inner, &order).await;
            // Whoever comes from now on begins anew; whoever is here learns how it ended.
            drop(entry);
            tell.send_replace(Some(ended));
        });
        (outcome, true)
    }
}

impl Inner {
    fn under_way(&self) -> MutexGuard<'_, BTreeMap<Digest, watch::Receiver<Outcome>>> {
        // A panic while the lock is held leaves a complete map behind.
        self.under_way.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A transfer in the list of those under way, until it is dropped.
struct Entry {
    inner: Arc<Inner>,
    digest: Digest,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.inner.under_way().remove(&self.digest);
    }
}

#[cfg(test)]
mod exchange_tests;
#[cfg(test)]
mod routes_tests;
#[cfg(test)]
mod test_node;
