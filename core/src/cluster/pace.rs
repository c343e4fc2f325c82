//! Timeouts between Raft members, derived from the measured round trip and disk latency.
//!
//! On a fast network they are short, so that a failover is quick. They grow with the delay, so that
//! a slow link or disk is not taken for a dead leader.

use crate::ids::{NodeId, Timestamp};
use std::collections::{BTreeMap, VecDeque};

/// The shortest lease, which applies when the network and the disks add no delay.
pub const LEASE_MILLIS_MIN: u64 = 600;
const LEASE_MILLIS_MAX: u64 = 10_000;

/// A lost TCP segment stalls its connection for several round trips.
const LEASE_ROUND_TRIPS: u64 = 8;

/// Enough samples that the few which a frozen peer answers late do not count.
const SAMPLES_MAX: usize = 64;
const SAMPLE_AGE_MILLIS_MAX: u64 = 10_000;

/// No single delay counts for more than this in an election, in milliseconds.
const DELAY_MILLIS_MAX: u64 = 1_000;

/// The slowest link that an append is expected to cross: 400 kbit/s.
const BYTES_PER_MILLI_MIN: u64 = 50;

/// Recent delays, as one member has measured them.
#[derive(Debug, Default)]
pub struct AdaptiveTimeouts {
    round_trips: BTreeMap<NodeId, VecDeque<(Timestamp, u64)>>,
    /// The longest recent wait for the member's own disk, and when it ended.
    stall: (Timestamp, u64),
}

impl AdaptiveTimeouts {
    /// A call to `peer` was answered after `millis`.
    pub fn observe_round_trip(&mut self, peer: NodeId, millis: u64, now: Timestamp) {
        let samples = self.round_trips.entry(peer).or_default();
        samples.push_back((now, millis));
        if samples.len() > SAMPLES_MAX {
            samples.pop_front();
        }
    }

    /// The member itself was unresponsive for `millis`, as it is during an fsync.
    pub fn observe_stall(&mut self, millis: u64, now: Timestamp) {
        if millis >= self.stall(now) {
            self.stall = (now, millis.min(DELAY_MILLIS_MAX));
        }
    }

    fn stall(&self, now: Timestamp) -> u64 {
        let (at, millis) = self.stall;
        if now.millis_since(at) <= SAMPLE_AGE_MILLIS_MAX { millis } else { 0 }
    }

    /// The upper quartile of the recent round trips to `peer`; 0 without any.
    pub fn round_trip(&self, peer: NodeId, now: Timestamp) -> u64 {
        let samples = self.round_trips.get(&peer).into_iter().flatten();
        let recent = samples.filter(|(at, _)| now.millis_since(*at) <= SAMPLE_AGE_MILLIS_MAX);
        let mut recent: Vec<u64> = recent.map(|(_, millis)| *millis).collect();
        recent.sort_unstable();
        recent.get(recent.len() * 3 / 4).copied().unwrap_or(0)
    }

    /// How long `peer` may be silent before it counts as gone.
    pub fn lease(&self, peer: NodeId, now: Timestamp) -> u64 {
        let delay = self.round_trip(peer, now).saturating_mul(LEASE_ROUND_TRIPS);
        LEASE_MILLIS_MIN.saturating_add(delay).min(LEASE_MILLIS_MAX)
    }

    /// How long a call of `bytes` to `peer` may take, its fsync included.
    pub fn call_timeout(&self, peer: NodeId, bytes: usize, now: Timestamp) -> u64 {
        2 * self.lease(peer, now) + 4 * self.stall(now) + bytes as u64 / BYTES_PER_MILLI_MIN
    }

    /// The extra milliseconds that a Raft election needs here, compared with a fast network: it
    /// opens new connections, and both sides fsync.
    pub fn election_delay(&self, now: Timestamp) -> u64 {
        let slowest = self.round_trips.keys().map(|peer| self.round_trip(*peer, now)).max();
        4 * (slowest.unwrap_or(0).min(DELAY_MILLIS_MAX) + self.stall(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    fn measured(samples: impl IntoIterator<Item = u64>) -> AdaptiveTimeouts {
        let mut pace = AdaptiveTimeouts::default();
        for millis in samples {
            pace.observe_round_trip(PEER, millis, Timestamp(0));
        }
        pace
    }

    #[test]
    fn the_lease_grows_with_the_round_trip_to_that_peer_only() {
        let pace = measured([200; 20]);
        assert_eq!(pace.lease(PEER, Timestamp(0)), 2_200);
        assert_eq!(pace.lease(NodeId(3), Timestamp(0)), 600);
        assert_eq!(pace.lease(PEER, Timestamp(10_001)), 600);
        assert_eq!(measured([u64::MAX]).lease(PEER, Timestamp(0)), 10_000);
    }

    #[test]
    fn late_answers_after_a_freeze_do_not_slow_the_next_failover() {
        let pace = measured([0; 52].into_iter().chain([2_500; 12]));
        assert_eq!((pace.lease(PEER, Timestamp(0)), pace.election_delay(Timestamp(0))), (600, 0));
    }

    #[test]
    fn large_appends_and_slow_disks_get_more_time() {
        let mut pace = AdaptiveTimeouts::default();
        assert_eq!(pace.call_timeout(PEER, 850_000, Timestamp(0)), 1_200 + 17_000);
        pace.observe_stall(300, Timestamp(0));
        pace.observe_stall(1, Timestamp(50));
        assert_eq!(pace.election_delay(Timestamp(100)), 1_200);
        assert_eq!(pace.election_delay(Timestamp(10_001)), 0);
    }
}
