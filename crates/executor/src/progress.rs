//! The progress of a running unit, and the request to stop it.
//! Shared between the thread that runs the unit and the supervisor.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// The progress of one unit. No result depends on these numbers.
#[derive(Debug, Default)]
pub struct Progress {
    done: AtomicUsize,
    expected: AtomicUsize,
    heartbeats: AtomicUsize,
    stop: AtomicBool,
}

impl Progress {
    /// Counts one more finished batch of `expected`.
    pub fn advance(&self, expected: usize) {
        self.expected.store(expected, Relaxed);
        self.done.fetch_add(1, Relaxed);
    }

    /// Sets the number of finished batches or rows.
    pub fn set(&self, done: usize, expected: usize) {
        self.expected.store(expected, Relaxed);
        self.done.store(done, Relaxed);
    }

    /// Shows that the unit has not stalled, although no batch has finished.
    pub fn heartbeat(&self) {
        self.heartbeats.fetch_add(1, Relaxed);
    }

    /// Requests that the unit ends after its current batch.
    pub fn stop(&self) {
        self.stop.store(true, Relaxed);
    }

    /// Whether [`Progress::stop`] was called.
    pub fn is_stopped(&self) -> bool {
        self.stop.load(Relaxed)
    }

    /// The number of finished batches.
    pub fn done(&self) -> usize {
        self.done.load(Relaxed)
    }

    /// The number of batches in the unit; 0 until the first one has finished.
    pub fn expected(&self) -> usize {
        self.expected.load(Relaxed)
    }

    /// A number that keeps changing unless the unit has stalled.
    pub fn pulse(&self) -> usize {
        self.done().wrapping_add(self.heartbeats.load(Relaxed))
    }
}
