//! When a program that must stop gets SIGTERM, and for how long it then runs on.

use super::{POLL, SaveDetector};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GraceStep {
    Wait,
    /// Send SIGTERM.
    Signal,
    /// The grace period is over.
    Kill,
}

#[derive(Debug)]
pub struct Grace {
    period: Duration,
    /// For how long the program has run since the notice, and then since SIGTERM.
    spent: Duration,
    checked: Instant,
    pub is_signalled: bool,
    /// The files that have been open ever since before the notice.
    pub interrupted: BTreeSet<String>,
}

impl Grace {
    pub fn new(now: Instant, period: Duration, saves: &SaveDetector) -> Self {
        let interrupted = saves.unfinished.open.clone();
        Self { period, spent: Duration::ZERO, checked: now, is_signalled: false, interrupted }
    }

    /// A program that `is_blocked` waits in a call to Wallaby.
    pub fn step(&mut self, now: Instant, saves: &SaveDetector, is_blocked: bool) -> GraceStep {
        // A longer gap is time for which the program was held at a report.
        self.spent += (now - std::mem::replace(&mut self.checked, now)).min(5 * POLL);
        self.interrupted.retain(|path| saves.unfinished.open.contains(path));
        // SIGTERM would tear a save, also one that a signal to the whole job has started.
        let pause = if is_blocked || self.spent > POLL { Duration::ZERO } else { POLL };
        let is_safe = saves.is_quiet_for(now, pause) || saves.writes_only_slowly(now);
        if !self.is_signalled && (is_safe || self.spent >= self.period / 2) {
            (self.spent, self.is_signalled) = (Duration::ZERO, true);
            return GraceStep::Signal;
        }
        if self.spent < self.period { GraceStep::Wait } else { GraceStep::Kill }
    }
}
