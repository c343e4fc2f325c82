//! The chunks that transfers are fetching. Successive checkpoints may share most of theirs; fetched
//! side by side, each would move them all, and the first replica would be as late as the last.

use std::collections::BTreeSet;
use tokio::sync::watch;
use wallaby_core::ids::Digest;

#[derive(Default)]
pub(super) struct Claims(watch::Sender<BTreeSet<Digest>>);

/// Ends on drop.
pub(super) struct Claim<'a> {
    claims: &'a Claims,
    chunks: BTreeSet<Digest>,
}

impl Claims {
    /// Waits until no other transfer has claimed one of these chunks.
    pub(super) async fn claim(&self, chunks: BTreeSet<Digest>) -> Claim<'_> {
        let mut changes = self.0.subscribe();
        let take = |claimed: &mut BTreeSet<Digest>| {
            let is_free = claimed.is_disjoint(&chunks);
            if is_free {
                claimed.extend(&chunks);
            }
            is_free
        };
        while !self.0.send_if_modified(take) {
            changes.changed().await.expect("the sender is borrowed");
        }
        Claim { claims: self, chunks }
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.claims.0.send_modify(|claimed| claimed.retain(|it| !self.chunks.contains(it)));
    }
}
