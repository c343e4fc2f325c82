//! A node's clock: wall-clock time that never runs backwards within a process, and pauses while the
//! process is suspended. It is the only source of the time that actors pass to core.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use wallaby_core::ids::Timestamp;

/// The longest gap between two readings that counts as elapsed time. The process reads the clock
/// several times a second, so a longer gap means that it was suspended (Ctrl-Z, a sleeping laptop,
/// a paused container). Its units were suspended too, so no lease or budget may expire meanwhile.
const GAP_MAX: Duration = Duration::from_secs(2);

/// Milliseconds since the Unix epoch at process start, plus the monotonic time since then, minus
/// the time spent suspended. Changes to the system clock do not affect a running study.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    last: Instant,
    now: Duration,
}

impl Clock {
    /// A clock that starts now.
    pub fn start() -> Self {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self { last: Instant::now(), now: since_epoch }
    }

    /// The current time. Must be called at least once a second while a study runs.
    pub fn now(&mut self) -> Timestamp {
        self.advance(Instant::now())
    }

    fn advance(&mut self, at: Instant) -> Timestamp {
        let gap = at.saturating_duration_since(self.last);
        self.last = at;
        self.now += if gap > GAP_MAX { Duration::ZERO } else { gap };
        Timestamp(self.now.as_millis() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspended_time_does_not_count() {
        let mut clock = Clock::start();
        let start = clock.last;
        let initial = clock.advance(clock.last);
        assert_eq!(clock.advance(start + Duration::from_secs(1)).millis_since(initial), 1000);
        assert_eq!(clock.advance(start + Duration::from_secs(3600)).millis_since(initial), 1000);
        assert_eq!(clock.advance(start + Duration::from_secs(3601)).millis_since(initial), 2000);
    }
}
