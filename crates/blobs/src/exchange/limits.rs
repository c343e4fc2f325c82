//! Concurrency limits for transfers, in total and per peer. Excess transfers wait in FIFO order.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Concurrent transfers per process.
const TRANSFERS_MAX: usize = 8;
/// Concurrent transfers per peer.
const TRANSFERS_PER_PEER_MAX: usize = 3;

/// The transfer semaphores of one process.
#[derive(Debug)]
pub(super) struct Limits {
    all: Arc<Semaphore>,
    by_peer: Mutex<BTreeMap<String, Arc<Semaphore>>>,
}

/// Permission to run one transfer, released on drop.
#[derive(Debug)]
pub(super) struct Permit {
    _global: Option<OwnedSemaphorePermit>,
    _per_peer: Option<OwnedSemaphorePermit>,
}

impl Limits {
    pub(super) fn new() -> Self {
        Self { all: Arc::new(Semaphore::new(TRANSFERS_MAX)), by_peer: Mutex::default() }
    }

    /// Waits for a permit. Takes the peer's permit first, so that waiting for a busy peer blocks no
    /// other peer.
    pub(super) async fn acquire(&self, peer: &str) -> Permit {
        // Neither semaphore is ever closed, so acquiring cannot fail.
        let per_peer = self.peer_semaphore(peer).acquire_owned().await.ok();
        let global = Arc::clone(&self.all).acquire_owned().await.ok();
        Permit { _global: global, _per_peer: per_peer }
    }

    fn peer_semaphore(&self, peer: &str) -> Arc<Semaphore> {
        // A panic while the lock is held leaves a complete map behind.
        let mut by_peer = self.by_peer.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(semaphore) = by_peer.get(peer) {
            return Arc::clone(semaphore);
        }
        // Drop unused semaphores: every permit holder and waiter holds a reference.
        by_peer.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
        let semaphore = Arc::new(Semaphore::new(TRANSFERS_PER_PEER_MAX));
        by_peer.insert(peer.to_owned(), Arc::clone(&semaphore));
        semaphore
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    /// A permit, if one is available without waiting.
    fn try_acquire(limits: &Limits, peer: &str) -> Option<Permit> {
        match pin!(limits.acquire(peer)).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(permit) => Some(permit),
            Poll::Pending => None,
        }
    }

    #[test]
    fn limits_are_three_per_peer_and_eight_in_total() {
        let limits = Limits::new();
        let mut permits = Vec::new();
        for peer in ["a", "b"] {
            permits.extend((0..3).map(|_| try_acquire(&limits, peer).unwrap()));
            assert!(try_acquire(&limits, peer).is_none());
        }
        permits.extend((0..2).map(|_| try_acquire(&limits, "c").unwrap()));
        assert!(try_acquire(&limits, "c").is_none());
        permits.remove(0);
        assert!(try_acquire(&limits, "b").is_none());
        assert!(try_acquire(&limits, "a").is_some());
    }

    #[test]
    fn idle_peers_are_forgotten() {
        let limits = Limits::new();
        for peer in 0..100 {
            drop(try_acquire(&limits, &peer.to_string()).unwrap());
        }
        assert_eq!(limits.by_peer.lock().unwrap().len(), 1);
    }
}
