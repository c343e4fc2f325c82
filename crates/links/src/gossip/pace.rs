//! How fast a node gossips. Every message lists all members, so a large cluster sends fewer of them
//! and waits longer for a heartbeat. Its leader still notices a lost node by its own heartbeats.

use std::time::Duration;

/// Up to this many members, chitchat's own rate and failure detector apply.
const SMALL_MAX: usize = 8;
const SLOWNESS_MAX: usize = 8;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pace {
    /// The live members, with this node.
    pub(super) members: usize,
}

impl Pace {
    fn if_large(self, duration: Duration) -> Duration {
        if self.members > SMALL_MAX { duration } else { Duration::ZERO }
    }

    /// Scales a duration of a small cluster.
    pub(super) fn slow(self, duration: Duration) -> Duration {
        duration.max(self.if_large(duration) * (self.members / 4).clamp(3, SLOWNESS_MAX) as u32)
    }

    /// The least time between two exchanges that this node starts by UDP.
    pub(super) fn gap(self) -> Duration {
        self.if_large(self.slow(Duration::from_millis(60)) - Duration::from_millis(60))
    }

    /// How long a heartbeat keeps a live member alive, whatever the failure detector says.
    pub(super) fn heartbeat_lasts(self) -> Duration {
        self.if_large(self.slow(Duration::from_secs(1)))
    }

    /// The interval between two polls of chitchat's state.
    pub(super) fn tick(self) -> Duration {
        Duration::from_millis(100) + self.if_large(Duration::from_millis(200))
    }

    /// How many exchanges by TCP may start in one tick. Silence may be overload, which they would add to.
    pub(super) fn exchanges_max(self) -> usize {
        if self.members > SMALL_MAX { 3 } else { usize::MAX }
    }
}
