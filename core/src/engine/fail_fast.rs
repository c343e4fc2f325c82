//! A study whose first trials all fail with the same error proposes no more, and ends when its
//! existing trials have ended. A trial that runs longer than the failures shows that the code can
//! work.

use super::Engine;
use crate::ids::Timestamp;

/// Allowance for attempts that start slowly, in milliseconds.
const MARGIN_MILLIS: u64 = 5_000;

impl Engine {
    pub(super) fn withholds_proposals(&self) -> bool {
        self.study.fails_always() && self.proposals_resume_at().is_none_or(|at| at > self.now)
    }

    /// When a running attempt will have outlived every failed one.
    pub(super) fn proposals_resume_at(&self) -> Option<Timestamp> {
        let running = self.study.fails_always().then(|| self.running.all())?;
        let oldest = running.map(|assignment| assignment.started).min()?;
        Some(Timestamp(oldest.0 + 2 * self.longest_failure_millis + MARGIN_MILLIS))
    }
}
