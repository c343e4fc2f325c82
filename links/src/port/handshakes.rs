//! Limits the number of concurrent TLS handshakes by evicting the oldest. A real peer needs only
//! milliseconds, so silent connections evict only each other, and a peer with the secret never
//! waits behind them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;

/// The handshakes of a port.
#[derive(Debug)]
pub(super) struct Handshakes {
    most: usize,
    under_way: Mutex<UnderWay>,
}

#[derive(Debug, Default)]
struct UnderWay {
    next: u64,
    /// Ordered by number, oldest first. Dropping a sender aborts its handshake.
    kept: BTreeMap<u64, oneshot::Sender<()>>,
}

/// One pending handshake.
#[derive(Debug)]
pub(super) struct Handshake {
    number: u64,
    kept: oneshot::Receiver<()>,
}

impl Handshakes {
    /// Allows at most `most` concurrent handshakes.
    pub(super) fn new(most: usize) -> Self {
        Self { most, under_way: Mutex::default() }
    }

    /// Registers a handshake, evicting the oldest if the limit is reached.
    pub(super) fn begin(&self) -> Handshake {
        let mut under_way = self.lock();
        while under_way.kept.len() >= self.most.max(1) {
            under_way.kept.pop_first();
        }
        let (keep, kept) = oneshot::channel();
        let number = under_way.next;
        under_way.next += 1;
        under_way.kept.insert(number, keep);
        Handshake { number, kept }
    }

    /// Unregisters a finished handshake.
    pub(super) fn end(&self, handshake: &Handshake) {
        self.lock().kept.remove(&handshake.number);
    }

    fn lock(&self) -> MutexGuard<'_, UnderWay> {
        self.under_way.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Handshake {
    /// Resolves when it is evicted.
    pub(super) async fn given_up(&mut self) {
        // Nothing is ever sent.
        let _ = (&mut self.kept).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_oldest_that_is_not_over_gives_way() {
        let handshakes = Handshakes::new(2);
        let first = handshakes.begin();
        let mut second = handshakes.begin();
        handshakes.end(&first);
        let _third = handshakes.begin();
        let mut fourth = handshakes.begin();
        second.given_up().await;
        let still = tokio::time::timeout(std::time::Duration::ZERO, fourth.given_up());
        assert!(still.await.is_err(), "the newest goes on");
        assert_eq!(handshakes.lock().kept.len(), 2);
    }
}
