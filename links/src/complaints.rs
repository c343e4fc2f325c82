//! Rate-limits warnings to one per minute and key, in bounded memory, so that a peer cannot fill
//! the disk with log lines. Does no logging itself.

use std::{
    collections::HashMap,
    hash::Hash,
    time::{Duration, Instant},
};

/// The minimum interval between two warnings for one key.
const SILENCE: Duration = Duration::from_secs(60);

/// The maximum number of tracked keys. All others share one warning per minute.
const NAMES_MAX: usize = 64;

/// For each key, such as an address or a name: when it was last warned about, and the occurrences
/// since.
#[derive(Debug)]
pub struct Complaints<K> {
    about: HashMap<K, Said>,
    elsewhere: Option<Said>,
}

#[derive(Debug)]
struct Said {
    at: Instant,
    unsaid: u64,
}

/// A warning that should be logged now.
#[derive(Debug, PartialEq, Eq)]
pub struct Due<K> {
    /// `None` if there are too many keys to track.
    pub about: Option<K>,
    /// The occurrences since the previous warning, including this one.
    pub times: u64,
}

impl<K> Default for Complaints<K> {
    fn default() -> Self {
        Self { about: HashMap::new(), elsewhere: None }
    }
}

impl<K: Eq + Hash + Clone> Complaints<K> {
    /// Records an occurrence for `who`, and returns the warning to log now, if any.
    pub fn note(&mut self, now: Instant, who: K) -> Option<Due<K>> {
        if !self.about.contains_key(&who) && self.about.len() >= NAMES_MAX {
            self.about.retain(|_, said| now < said.at + SILENCE);
        }
        if let Some(said) = self.about.get_mut(&who) {
            return said.again(now).map(|times| Due { about: Some(who), times });
        }
        if self.about.len() < NAMES_MAX {
            self.about.insert(who.clone(), Said { at: now, unsaid: 0 });
            return Some(Due { about: Some(who), times: 1 });
        }
        match &mut self.elsewhere {
            Some(said) => said.again(now).map(|times| Due { about: None, times }),
            none => {
                *none = Some(Said { at: now, unsaid: 0 });
                Some(Due { about: None, times: 1 })
            }
        }
    }
}

impl Said {
    fn again(&mut self, now: Instant) -> Option<u64> {
        self.unsaid += 1;
        if now < self.at + SILENCE {
            return None;
        }
        self.at = now;
        Some(std::mem::take(&mut self.unsaid))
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
    fn an_address_is_named_at_once_and_then_once_a_minute_with_the_count() {
        let mut complaints = Complaints::default();
        let start = Instant::now();
        let about = Some(address(1));
        assert_eq!(complaints.note(start, address(1)), Some(Due { about, times: 1 }));
        for second in 1..60 {
            assert_eq!(complaints.note(start + Duration::from_secs(second), address(1)), None);
        }
        let due = complaints.note(start + SILENCE, address(1));
        assert_eq!(due, Some(Due { about, times: 60 }));
    }

    #[test]
    fn a_flood_from_all_ports_makes_65_lines_and_no_more_memory() {
        let mut complaints = Complaints::default();
        let start = Instant::now();
        let lines = (1..=u16::MAX).filter_map(|port| complaints.note(start, address(port)));
        assert_eq!(lines.count(), NAMES_MAX + 1);
        assert_eq!(complaints.about.len(), NAMES_MAX);
    }

    #[test]
    fn addresses_of_the_minute_before_make_room() {
        let mut complaints = Complaints::default();
        let start = Instant::now();
        for port in 1..=NAMES_MAX as u16 {
            complaints.note(start, address(port));
        }
        let due = complaints.note(start + SILENCE, address(9_999));
        assert_eq!(due, Some(Due { about: Some(address(9_999)), times: 1 }));
    }
}
