//! Nodes without free space for checkpoints. Space may be freed, so they are retried later.

use super::stalls::STALL_MILLIS_MAX;
use crate::deadlines::Deadlines;
use crate::ids::{NodeId, Timestamp};
use crate::record::Pause;

/// How long a node without free space gets no units, in milliseconds. Longer than a study stalls
/// before it pauses.
pub(crate) const FULL_MILLIS: u64 = 2 * STALL_MILLIS_MAX;

/// The full nodes, and the last error that one of them reported.
#[derive(Debug, Default)]
pub(super) struct FullNodes {
    pub(super) last_error: Option<Pause>,
    until: Deadlines<NodeId>,
}

impl FullNodes {
    pub(super) fn insert(&mut self, node: NodeId, error: Pause, now: Timestamp) {
        self.last_error = Some(error);
        self.until.set(node, Timestamp(now.0 + FULL_MILLIS));
    }

    /// Removes and returns a node that is due for a retry.
    pub(super) fn pop_due(&mut self, now: Timestamp) -> Option<NodeId> {
        self.until.pop_due(now)
    }

    /// When the next retry is due.
    pub(super) fn next(&self) -> Option<Timestamp> {
        self.until.next()
    }

    /// Removes and returns all nodes, to retry them now.
    pub(super) fn take(&mut self) -> Vec<NodeId> {
        self.last_error = None;
        let nodes = self.until.keys().copied().collect();
        self.until.clear();
        nodes
    }
}
