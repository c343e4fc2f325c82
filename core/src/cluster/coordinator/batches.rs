//! The records on their way to the journal, and the blobs that must outlive them.

use super::events::{ClusterCommand, Ticket};
use crate::cluster::record::{ClusterRecord, StudyId};
use crate::ids::{Digest, Seq, Timestamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// When a blob that is no longer needed is removed.
#[derive(Debug, Clone, Copy)]
pub(super) enum Disposal {
    AtOnce,
    /// It may be about to be recomputed.
    AfterGracePeriod,
}

struct Batch {
    ticket: Ticket,
    /// The last record of each study in it.
    last_records: BTreeMap<StudyId, Seq>,
    flushed_at: Timestamp,
}

/// Batches get consecutive tickets, and become durable in that order.
#[derive(Default)]
pub(super) struct Batches {
    unflushed: Vec<ClusterRecord>,
    last_ticket: u64,
    pending: VecDeque<Batch>,
    /// Blobs that are needed until a removal or a rollback is durable, oldest first.
    releases: VecDeque<(Ticket, BTreeSet<Digest>, Disposal)>,
}

impl Batches {
    pub(super) fn push(&mut self, record: ClusterRecord) {
        self.unflushed.push(record);
    }

    /// Keeps blobs until the records that are about to be flushed are durable. Studies can share a
    /// blob, so another one could otherwise release it before then.
    pub(super) fn release_when_durable(&mut self, blobs: BTreeSet<Digest>, disposal: Disposal) {
        if !blobs.is_empty() {
            self.releases.push_back((Ticket(self.last_ticket + 1), blobs, disposal));
        }
    }

    /// The command to append the records since the last call. `next_seq` numbers a study's records.
    pub(super) fn flush(
        &mut self,
        now: Timestamp,
        mut next_seq: impl FnMut(StudyId) -> Seq,
    ) -> Option<ClusterCommand> {
        if !self.has_unflushed() {
            return None;
        }
        let last_records = self.unflushed_studies().map(|id| (id, next_seq(id))).collect();
        self.last_ticket += 1;
        let ticket = self.newest();
        self.pending.push_back(Batch { ticket, last_records, flushed_at: now });
        Some(ClusterCommand::Append { ticket, records: std::mem::take(&mut self.unflushed) })
    }

    /// Removes a batch up to `durable`, and returns the last record of each study in it.
    pub(super) fn pop_durable(&mut self, durable: Ticket) -> Option<BTreeMap<StudyId, Seq>> {
        Some(self.pending.pop_front_if(|batch| batch.ticket <= durable)?.last_records)
    }

    pub(super) fn pop_released(&mut self, durable: Ticket) -> Option<(BTreeSet<Digest>, Disposal)> {
        let (_, blobs, disposal) = self.releases.pop_front_if(|(ticket, ..)| *ticket <= durable)?;
        Some((blobs, disposal))
    }

    pub(super) fn newest(&self) -> Ticket {
        Ticket(self.last_ticket)
    }

    pub(super) fn has_unflushed(&self) -> bool {
        !self.unflushed.is_empty()
    }

    pub(super) fn is_durable(&self, ticket: Ticket) -> bool {
        self.pending.front().is_none_or(|oldest| oldest.ticket > ticket)
    }

    pub(super) fn is_study_durable(&self, id: StudyId) -> bool {
        self.unflushed_studies().all(|study| study != id)
            && self.pending.iter().all(|batch| !batch.last_records.contains_key(&id))
    }

    /// For how long the oldest batch has waited for the journal.
    pub(super) fn lag_millis(&self, now: Timestamp) -> u64 {
        self.pending.front().map_or(0, |oldest| now.millis_since(oldest.flushed_at))
    }

    pub(super) fn need(&self, blob: &Digest) -> bool {
        self.releases.iter().any(|(_, blobs, _)| blobs.contains(blob))
    }

    fn unflushed_studies(&self) -> impl Iterator<Item = StudyId> {
        self.unflushed.iter().filter_map(|record| match record {
            ClusterRecord::Study { study, .. } => Some(*study),
            _ => None,
        })
    }
}
