//! Limits the number of concurrent TLS handshakes by evicting the oldest. A real peer needs only
//! milliseconds, so silent connections evict only each other, and a peer with the secret never
//! waits behind them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;

/// The handshakes of a port.
#[derive(Debug)]
pub(super) struct Handshakes {
    limit: usize,
    pending: Mutex<PendingHandshakes>,
}

#[derive(Debug, Default)]
struct PendingHandshakes {
    next: u64,
    /// Ordered by number, oldest first. Dropping a sender aborts its handshake.
    abort_handles: BTreeMap<u64, oneshot::Sender<()>>,
}

/// One pending handshake.
#[derive(Debug)]
pub(super) struct Handshake {
    number: u64,
    aborted: oneshot::Receiver<()>,
}

impl Handshakes {
    /// Allows at most `limit` concurrent handshakes.
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, pending: Mutex::default() }
    }

    /// Registers a handshake, evicting the oldest if the limit is reached.
    pub(super) fn start(&self) -> Handshake {
        let mut pending = self.lock();
        while pending.abort_handles.len() >= self.limit.max(1) {
            pending.abort_handles.pop_first();
        }
        let (keep, kept) = oneshot::channel();
        let number = pending.next;
        pending.next += 1;
        pending.abort_handles.insert(number, keep);
        Handshake { number, aborted: kept }
    }

    /// Unregisters a finished handshake.
    pub(super) fn end(&self, handshake: &Handshake) {
        self.lock().abort_handles.remove(&handshake.number);
    }

    fn lock(&self) -> MutexGuard<'_, PendingHandshakes> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Handshake {
    /// Resolves when it is evicted.
    pub(super) async fn evicted(&mut self) {
        // Nothing is ever sent.
        let _ = (&mut self.aborted).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn oldest_pending_handshake_is_evicted() {
        let handshakes = Handshakes::new(2);
        let first = handshakes.start();
        let mut second = handshakes.start();
        handshakes.end(&first);
        let _third = handshakes.start();
        let mut fourth = handshakes.start();
        second.evicted().await;
        let still = tokio::time::timeout(std::time::Duration::ZERO, fourth.evicted());
        assert!(still.await.is_err(), "the newest goes on");
        assert_eq!(handshakes.lock().abort_handles.len(), 2);
    }
}
