//! The progress of a running unit, and the request to stop it.
//! Shared between the thread that runs the unit and the supervisor.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use wallaby_core::curve::{CurvePart, Point};

/// A point is sent with this many heartbeats, so that it outlasts a lost message or an election.
const SENDS: u8 = 5;

/// The points of a curve that may not have reached the leader.
#[derive(Debug, Default)]
struct Outbox {
    /// How many precede them.
    first: u32,
    /// Each with the number of times that it was sent.
    points: Vec<(Point, u8)>,
}

/// The progress of one unit. No result depends on these numbers.
#[derive(Debug, Default)]
pub struct Progress {
    done: AtomicUsize,
    expected: AtomicUsize,
    heartbeats: AtomicUsize,
    stop: AtomicBool,
    is_shortened: AtomicBool,
    curve: Mutex<Outbox>,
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

    /// Asks the unit to end at its next save, or after its current partition.
    pub fn shorten(&self) {
        self.is_shortened.store(true, Relaxed);
    }

    pub fn is_shortened(&self) -> bool {
        self.is_shortened.load(Relaxed)
    }

    /// Adds a point to the trial's curve.
    pub fn add_point(&self, point: Point) {
        self.outbox().points.push((point, 0));
    }

    /// The points to send with this heartbeat.
    pub fn take_points(&self) -> Option<CurvePart> {
        let mut outbox = self.outbox();
        let first = outbox.first;
        let points: Vec<Point> = outbox.points.iter().map(|(point, _)| point.clone()).collect();
        outbox.points.retain_mut(|(_, sends)| {
            *sends += 1;
            *sends < SENDS
        });
        outbox.first += (points.len() - outbox.points.len()) as u32;
        (!points.is_empty()).then_some(CurvePart { first, points })
    }

    /// The points to send before the unit's result. A later heartbeat belongs to the next unit.
    pub fn take_last_points(&self) -> Option<CurvePart> {
        let Outbox { first, points } = std::mem::take(&mut *self.outbox());
        let points: Vec<Point> = points.into_iter().map(|(point, _)| point).collect();
        (!points.is_empty()).then_some(CurvePart { first, points })
    }

    fn outbox(&self) -> MutexGuard<'_, Outbox> {
        self.curve.lock().unwrap_or_else(PoisonError::into_inner)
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
