//! The sender's side of flow control: the bytes in flight to each peer.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use ractor::ActorId;

use super::{PEERS_MAX, WINDOW_BYTES};

/// The window of each peer.
#[derive(Debug, Default)]
pub(super) struct Windows(Mutex<BTreeMap<String, Window>>);

#[derive(Debug)]
struct Window {
    /// The peer's endpoint on the current session. A new session starts a new window.
    member: ActorId,
    in_flight: u64,
}

impl Windows {
    /// Reserves `cost` bytes of the window, if they are available.
    pub(super) fn try_reserve(&self, to: &str, member: ActorId, cost: u64) -> bool {
        let mut windows = self.lock();
        if windows.len() >= PEERS_MAX && !windows.contains_key(to) {
            windows.retain(|to, _| super::endpoint(to).is_some());
        }
        let window =
            windows.entry(to.to_owned()).or_insert_with(|| Window { member, in_flight: 0 });
        if window.member != member {
            *window = Window { member, in_flight: 0 };
        }
        let fits = window.in_flight + cost <= WINDOW_BYTES;
        if fits {
            window.in_flight += cost;
        }
        fits
    }

    pub(super) fn credit(&self, peer: &str, credited: u64) {
        if let Some(window) = self.lock().get_mut(peer) {
            window.in_flight = window.in_flight.saturating_sub(credited);
        }
    }

    pub(super) fn forget(&self, peer: &str) {
        self.lock().remove(peer);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Window>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
