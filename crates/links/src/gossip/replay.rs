//! Replay protection: a sliding window of counters for each sender.
//!
//! It uses counters instead of time, because a cluster's clocks may jump by hours. A sender has one
//! counter for all its datagrams, about 60 a second, so [`WINDOW`] spans about a minute. Anything
//! older is rejected. An unknown sender is accepted with any counter. So an attacker can replay
//! recorded datagrams of an earlier incarnation to a freshly started node, and make that
//! incarnation look alive while the recording lasts. That is tolerable: gossip is only a hint, and
//! a newer incarnation of the same node takes precedence.

use std::{
    collections::{HashMap, hash_map::Entry},
    time::Instant,
};

use super::seal::{DatagramRejection, OpenedDatagram, Session};

/// How far behind a sender's newest counter a datagram may be.
pub(crate) const WINDOW: u64 = 4096;
const WORD_BITS: u64 = 64;
const WORDS: usize = (WINDOW / WORD_BITS) as usize;

/// How many senders are remembered. The least recently heard is evicted.
const SESSIONS_MAX: usize = 1024;

/// The counters seen from each sender.
#[derive(Default)]
pub(crate) struct ReplayFilter {
    sessions: HashMap<Session, SenderState>,
}

struct SenderState {
    last_heard_at: Instant,
    window: Window,
}

impl ReplayFilter {
    /// Accepts `opened` unless it is a replay or too old.
    pub(crate) fn admit(
        &mut self,
        now: Instant,
        opened: &OpenedDatagram,
    ) -> Result<(), DatagramRejection> {
        if self.sessions.len() >= SESSIONS_MAX && !self.sessions.contains_key(&opened.session) {
            self.forget_oldest();
        }
        let fresh = match self.sessions.entry(opened.session) {
            Entry::Occupied(heard) => {
                let heard = heard.into_mut();
                heard.last_heard_at = now;
                heard.window.admit(opened.counter)
            }
            Entry::Vacant(vacant) => {
                vacant.insert(SenderState {
                    last_heard_at: now,
                    window: Window::starting(opened.counter),
                });
                true
            }
        };
        if fresh { Ok(()) } else { Err(DatagramRejection::Replayed) }
    }

    fn forget_oldest(&mut self) {
        let oldest =
            self.sessions.iter().min_by_key(|(_, heard)| heard.last_heard_at).map(|(id, _)| *id);
        if let Some(oldest) = oldest {
            self.sessions.remove(&oldest);
        }
    }
}

/// A sender's newest counter, and a bitmap of those just below it that were seen, indexed by
/// `counter % WINDOW`.
struct Window {
    newest: u64,
    seen: Box<[u64; WORDS]>,
}

impl Window {
    fn starting(counter: u64) -> Window {
        let mut window = Window { newest: counter, seen: Box::new([0; WORDS]) };
        window.mark(counter);
        window
    }

    fn admit(&mut self, counter: u64) -> bool {
        if counter > self.newest {
            self.slide_to(counter);
        } else if self.newest - counter >= WINDOW || self.is_marked(counter) {
            return false;
        }
        self.mark(counter);
        true
    }

    fn slide_to(&mut self, counter: u64) {
        if counter - self.newest >= WINDOW {
            self.seen.fill(0);
        } else {
            for skipped in self.newest + 1..=counter {
                let (word, bit) = bit_position(skipped);
                self.seen[word] &= !bit;
            }
        }
        self.newest = counter;
    }

    fn is_marked(&self, counter: u64) -> bool {
        let (word, bit) = bit_position(counter);
        self.seen[word] & bit != 0
    }

    fn mark(&mut self, counter: u64) {
        let (word, bit) = bit_position(counter);
        self.seen[word] |= bit;
    }
}

/// The word index and bit mask of `counter`.
fn bit_position(counter: u64) -> (usize, u64) {
    let position = counter % WINDOW;
    ((position / WORD_BITS) as usize, 1 << (position % WORD_BITS))
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, time::Duration};

    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn opened(session: u32, counter: u64) -> OpenedDatagram {
        let mut id = [0; 16];
        id[..4].copy_from_slice(&session.to_le_bytes());
        OpenedDatagram { session: Session(id), counter, message: Vec::new() }
    }

    proptest! {
        #[test]
        fn a_counter_is_let_in_once_and_only_within_the_window(
            start in prop_oneof![Just(0_u64), 0..20_000_u64, Just(u64::MAX - 5_000)],
            steps in vec(prop_oneof![0..40_u64, 4000..4200_u64, 0..9_000_u64], 1..300),
        ) {
            let mut replays = ReplayFilter::default();
            let now = Instant::now();
            let (mut newest, mut seen) = (None::<u64>, BTreeSet::new());
            for step in steps {
                let counter = start.saturating_add(step);
                let late = newest.is_some_and(|newest| newest.saturating_sub(counter) >= WINDOW);
                let expected = !late && seen.insert(counter);
                newest = newest.max(Some(counter));
                prop_assert_eq!(replays.admit(now, &opened(1, counter)).is_ok(), expected);
            }
        }
    }

    #[test]
    fn senders_do_not_share_counters() {
        let mut filter = ReplayFilter::default();
        let now = Instant::now();
        assert!(filter.admit(now, &opened(1, 5)).is_ok());
        assert!(filter.admit(now, &opened(2, 5)).is_ok());
        assert_eq!(filter.admit(now, &opened(1, 5)), Err(DatagramRejection::Replayed));
    }

    #[test]
    fn least_recently_heard_sender_is_evicted() {
        let mut filter = ReplayFilter::default();
        let start = Instant::now();
        for sender in 0..SESSIONS_MAX as u32 + 10 {
            let now = start + Duration::from_millis(u64::from(sender));
            assert!(filter.admit(now, &opened(sender, 1)).is_ok());
        }
        assert_eq!(filter.sessions.len(), SESSIONS_MAX);
        assert!(filter.sessions.contains_key(&opened(10, 1).session));
        assert!(!filter.sessions.contains_key(&opened(9, 1).session));
    }
}
