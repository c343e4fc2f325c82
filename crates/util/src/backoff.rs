//! The delays between the attempts of a retry loop, and when to give up.
//!
//! A [`Backoff`] never sleeps, so it serves threads and async tasks alike.

use crate::jitter;
use std::time::{Duration, Instant};

/// A sequence of delays: constant or doubling, with optional jitter and limits.
#[derive(Debug, Clone)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    has_jitter: bool,
    max_retries: Option<u32>,
    timeout: Option<Duration>,
    retries: u32,
    first_failure: Option<Instant>,
}

impl Backoff {
    /// Starts at `first` and doubles up to `max`.
    pub const fn exponential(first: Duration, max: Duration) -> Self {
        Self {
            first,
            max,
            has_jitter: false,
            max_retries: None,
            timeout: None,
            retries: 0,
            first_failure: None,
        }
    }

    /// The same delay each time.
    pub const fn constant(delay: Duration) -> Self {
        Self::exponential(delay, delay)
    }

    /// Lengthens each delay by a random 0 to 100 %, so that peers do not retry in step.
    #[must_use]
    pub const fn with_jitter(mut self) -> Self {
        self.has_jitter = true;
        self
    }

    /// Makes [`try_next_delay`](Self::try_next_delay) give up after this many retries.
    #[must_use]
    pub const fn with_max_retries(mut self, retries: u32) -> Self {
        self.max_retries = Some(retries);
        self
    }

    /// Makes [`try_next_delay`](Self::try_next_delay) give up this long after its first call. This is
    /// real time: Tokio's paused clock does not affect it.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// The number of delays handed out since the start or the last reset.
    pub fn retries(&self) -> u32 {
        self.retries
    }

    /// The delay that comes next, without jitter.
    pub fn peek(&self) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(self.retries)).min(self.max)
    }

    /// Counts a failure and returns the delay before the next attempt. Ignores the limits.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.peek();
        self.retries = self.retries.saturating_add(1);
        if self.has_jitter { delay.saturating_add(jitter::up_to(delay)) } else { delay }
    }

    /// Like [`next_delay`](Self::next_delay), but `None` once a limit is reached.
    pub fn try_next_delay(&mut self) -> Option<Duration> {
        self.try_next_delay_at(Instant::now())
    }

    fn try_next_delay_at(&mut self, now: Instant) -> Option<Duration> {
        let elapsed = now - *self.first_failure.get_or_insert(now);
        let is_timed_out = self.timeout.is_some_and(|timeout| elapsed > timeout);
        let is_exhausted = self.max_retries.is_some_and(|max| self.retries >= max);
        if is_timed_out || is_exhausted { None } else { Some(self.next_delay()) }
    }

    /// Starts over, after a success.
    pub fn reset(&mut self) {
        self.retries = 0;
        self.first_failure = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn delays_double_up_to_the_maximum_and_start_over_after_a_reset() {
        let mut backoff = Backoff::exponential(SECOND, 5 * SECOND);
        assert_eq!([(); 5].map(|()| backoff.next_delay().as_secs()), [1, 2, 4, 5, 5]);
        for _ in 0..100 {
            assert_eq!(backoff.next_delay(), 5 * SECOND);
        }
        backoff.reset();
        assert_eq!(backoff.next_delay(), SECOND);
    }

    #[test]
    fn it_gives_up_after_the_last_retry() {
        let mut backoff = Backoff::constant(SECOND).with_max_retries(2);
        assert_eq!([(); 3].map(|()| backoff.try_next_delay()), [Some(SECOND), Some(SECOND), None]);
    }

    #[test]
    fn the_timeout_counts_from_the_first_failure() {
        let mut backoff = Backoff::constant(SECOND).with_timeout(10 * SECOND);
        let start = Instant::now() + 60 * SECOND;
        assert_eq!(backoff.try_next_delay_at(start), Some(SECOND));
        assert_eq!(backoff.try_next_delay_at(start + 10 * SECOND), Some(SECOND));
        assert_eq!(backoff.try_next_delay_at(start + 11 * SECOND), None);
        backoff.reset();
        assert_eq!(backoff.try_next_delay_at(start + 12 * SECOND), Some(SECOND));
    }

    #[test]
    fn jitter_varies_and_at_most_doubles_a_delay() {
        let mut backoff = Backoff::constant(SECOND).with_jitter();
        let delays = [(); 32].map(|()| backoff.next_delay());
        assert!(delays.iter().all(|delay| (SECOND..2 * SECOND).contains(delay)), "{delays:?}");
        assert!(delays.iter().any(|delay| *delay != delays[0]));
    }
}
