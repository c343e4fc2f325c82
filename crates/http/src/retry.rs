//! The retry rule: which failures are transient, and how long to wait before the next attempt.

use std::time::{Duration, SystemTime};
use wallaby_util::backoff::Backoff;

const FIRST_DELAY: Duration = Duration::from_millis(500);

/// A server that responds is busy, and gets 15 s. One that does not is more likely gone.
const RETRIES_AFTER_STATUS: u32 = 5;
const RETRIES_WITHOUT_RESPONSE: u32 = 2;

/// The longest total wait for one request, whatever `Retry-After` asks for.
const WAIT_MAX: Duration = Duration::from_secs(120);

pub(crate) fn is_transient_status(status: u16) -> bool {
    matches!(status, 408 | 429 | 500 | 502..=504)
}

/// Not a bad URL, a bad certificate or a redirect loop.
pub(crate) fn is_transient_error(error: &ureq::Error) -> bool {
    use ureq::Error::{ConnectProxyFailed, ConnectionFailed, HostNotFound, Io, Timeout};
    match error {
        // This is how rustls reports a failed handshake.
        Io(error) => error.kind() != std::io::ErrorKind::InvalidData,
        other => {
            matches!(other, Timeout(_) | HostNotFound | ConnectionFailed | ConnectProxyFailed(_))
        }
    }
}

/// Exponential backoff for one request. `None` means giving up.
pub(crate) struct RetryPolicy {
    backoff: Backoff,
    waited: Duration,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self { backoff: Backoff::exponential(FIRST_DELAY, WAIT_MAX), waited: Duration::ZERO }
    }
}

impl RetryPolicy {
    pub(crate) fn after_status(&mut self, retry_after: Option<&str>) -> Option<Duration> {
        let requested = retry_after.and_then(|text| match text.trim().parse() {
            Ok(seconds) => Some(Duration::from_secs(seconds)),
            Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok(),
        });
        self.next(RETRIES_AFTER_STATUS, requested.unwrap_or_default())
    }

    pub(crate) fn without_response(&mut self) -> Option<Duration> {
        self.next(RETRIES_WITHOUT_RESPONSE, Duration::ZERO)
    }

    fn next(&mut self, retries_max: u32, requested: Duration) -> Option<Duration> {
        let delay = requested.max(self.backoff.next_delay());
        self.waited = self.waited.saturating_add(delay);
        (self.backoff.retries() <= retries_max && self.waited <= WAIT_MAX).then_some(delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delays(mut next: impl FnMut(&mut RetryPolicy) -> Option<Duration>) -> Vec<f64> {
        let mut policy = RetryPolicy::default();
        std::iter::from_fn(|| next(&mut policy)).map(|delay| delay.as_secs_f64()).collect()
    }

    #[test]
    fn delays_double_and_follow_retry_after() {
        assert_eq!(delays(|backoff| backoff.after_status(None)), [0.5, 1.0, 2.0, 4.0, 8.0]);
        assert_eq!(delays(RetryPolicy::without_response), [0.5, 1.0]);
        assert_eq!(delays(|backoff| backoff.after_status(Some("50"))), [50.0, 50.0]);
        assert!(
            delays(|backoff| backoff.after_status(Some("Fri, 01 Jan 2500 00:00:00 GMT")))
                .is_empty()
        );
        assert!(delays(|backoff| backoff.after_status(Some(&u64::MAX.to_string()))).is_empty());
    }
}
