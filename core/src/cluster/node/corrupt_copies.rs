//! The copies that a node has dropped as corrupt, and when to tell the leader again.
//!
//! The leader does not acknowledge a notice, and reports only add to what it knows of a node. So a
//! notice is repeated until the copy is replaced: on every heartbeat at first, then in rotation, which
//! bounds the traffic however many copies were lost.

use crate::ids::Digest;
use std::collections::BTreeMap;

/// On how many consecutive heartbeats a new notice is repeated.
const EAGER_REPEATS: u32 = 5;

#[derive(Debug, Clone, Default)]
pub(super) struct CorruptCopies {
    notices: BTreeMap<Digest, Notice>,
    /// Where the rotation stands.
    last_rotated: Option<Digest>,
}

#[derive(Debug, Clone)]
struct Notice {
    eager_repeats_left: u32,
    /// The copy was dropped before the last listing began, so a listed copy is a new one.
    precedes_listing: bool,
}

impl CorruptCopies {
    pub(super) fn insert(&mut self, blob: Digest) {
        let notice = Notice { eager_repeats_left: EAGER_REPEATS, precedes_listing: false };
        self.notices.insert(blob, notice);
    }

    /// The node has a good copy again.
    pub(super) fn replaced(&mut self, blob: &Digest) {
        self.notices.remove(blob);
    }

    pub(super) fn listing_started(&mut self) {
        for notice in self.notices.values_mut() {
            notice.precedes_listing = true;
        }
    }

    /// Forgets the copies that a listing shows to have been replaced.
    pub(super) fn listed(&mut self, is_listed: impl Fn(&Digest) -> bool) {
        self.notices.retain(|blob, notice| !(notice.precedes_listing && is_listed(blob)));
    }

    /// The notices to send on this heartbeat: all new ones, and the next of the others.
    pub(super) fn due_notices(&mut self) -> Vec<Digest> {
        let mut old = self.notices.iter().filter(|(_, notice)| notice.eager_repeats_left == 0);
        let next = old.clone().find(|(blob, _)| Some(**blob) > self.last_rotated);
        self.last_rotated = next.or_else(|| old.next()).map(|(blob, _)| *blob);
        let mut due: Vec<Digest> = self.last_rotated.into_iter().collect();
        for (blob, notice) in &mut self.notices {
            if notice.eager_repeats_left > 0 {
                notice.eager_repeats_left -= 1;
                due.push(*blob);
            }
        }
        due
    }
}
