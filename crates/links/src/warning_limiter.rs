//! Rate-limits warnings to one per minute and key, in bounded memory, so that a peer cannot fill
//! the disk with log lines. Does no logging itself.

use std::{
    collections::HashMap,
    hash::Hash,
    time::{Duration, Instant},
};

/// The minimum interval between two warnings for one key.
const INTERVAL: Duration = Duration::from_secs(60);

/// The maximum number of tracked keys. All others share one warning per minute.
const KEYS_MAX: usize = 64;

/// For each key, such as an address or a name: when it was last warned about, and the occurrences
/// since.
#[derive(Debug)]
pub struct WarningLimiter<K> {
    by_key: HashMap<K, LastWarning>,
    overflow: Option<LastWarning>,
}

#[derive(Debug)]
struct LastWarning {
    at: Instant,
    suppressed: u64,
}

/// A warning that should be logged now.
#[derive(Debug, PartialEq, Eq)]
pub struct DueWarning<K> {
    /// `None` if there are too many keys to track.
    pub key: Option<K>,
    /// The occurrences since the previous warning, including this one.
    pub times: u64,
}

impl<K> Default for WarningLimiter<K> {
    fn default() -> Self {
        Self { by_key: HashMap::new(), overflow: None }
    }
}

impl<K: Eq + Hash + Clone> WarningLimiter<K> {
    /// Records an occurrence for `key`, and returns the warning to log now, if any.
    pub fn record(&mut self, now: Instant, key: K) -> Option<DueWarning<K>> {
        if !self.by_key.contains_key(&key) && self.by_key.len() >= KEYS_MAX {
            self.by_key.retain(|_, last| now < last.at + INTERVAL);
        }
        if let Some(last) = self.by_key.get_mut(&key) {
            return last.record(now).map(|times| DueWarning { key: Some(key), times });
        }
        if self.by_key.len() < KEYS_MAX {
            self.by_key.insert(key.clone(), LastWarning { at: now, suppressed: 0 });
            return Some(DueWarning { key: Some(key), times: 1 });
        }
        match &mut self.overflow {
            Some(last) => last.record(now).map(|times| DueWarning { key: None, times }),
            none => {
                *none = Some(LastWarning { at: now, suppressed: 0 });
                Some(DueWarning { key: None, times: 1 })
            }
        }
    }
}

impl LastWarning {
    fn record(&mut self, now: Instant) -> Option<u64> {
        self.suppressed += 1;
        if now < self.at + INTERVAL {
            return None;
        }
        self.at = now;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    #[test]
    fn address_is_logged_at_once_and_then_once_a_minute_with_a_count() {
        let mut limiter = WarningLimiter::default();
        let start = Instant::now();
        let key = Some(address(1));
        assert_eq!(limiter.record(start, address(1)), Some(DueWarning { key, times: 1 }));
        for second in 1..60 {
            assert_eq!(limiter.record(start + Duration::from_secs(second), address(1)), None);
        }
        let due = limiter.record(start + INTERVAL, address(1));
        assert_eq!(due, Some(DueWarning { key, times: 60 }));
    }

    #[test]
    fn a_flood_from_all_ports_makes_65_lines_and_no_more_memory() {
        let mut limiter = WarningLimiter::default();
        let start = Instant::now();
        let lines = (1..=u16::MAX).filter_map(|port| limiter.record(start, address(port)));
        assert_eq!(lines.count(), KEYS_MAX + 1);
        assert_eq!(limiter.by_key.len(), KEYS_MAX);
    }

    #[test]
    fn expired_addresses_are_evicted() {
        let mut limiter = WarningLimiter::default();
        let start = Instant::now();
        for port in 1..=KEYS_MAX as u16 {
            limiter.record(start, address(port));
        }
        let due = limiter.record(start + INTERVAL, address(9_999));
        assert_eq!(due, Some(DueWarning { key: Some(address(9_999)), times: 1 }));
    }
}
