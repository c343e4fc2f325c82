//! Handles partial network partitions. A node that cannot fetch a checkpoint that others hold is
//! excluded for a while. The checkpoint is not lost, and its trial has not failed.

use super::managed_study::ManagedStudy;
use super::{ClusterCommand, Coordinator, REPLACE_MILLIS};
use crate::cluster::record::StudyId;
use crate::deadlines::Deadlines;
use crate::engine::{Event, UnitAttempt};
use crate::ids::{Digest, NodeId, Timestamp};
use crate::unit::{Failure, UnitStep};
use std::collections::BTreeMap;

/// How often a node may fail to fetch a checkpoint before the unit counts as failed. A checkpoint
/// that can never be fetched is corrupt.
const ATTEMPTS_MAX: u32 = 3;

/// How long a node is excluded after repeated failures.
const BACKOFF_MILLIS: u64 = REPLACE_MILLIS / 2;

/// The shorter exclusion after the first failure. The source may just have died, and the next
/// command lists the other holders.
const FIRST_BACKOFF_MILLIS: u64 = 250;

/// Fetch failures per checkpoint and node, and when each exclusion from a study ends.
#[derive(Debug, Default)]
pub(super) struct FetchBackoff {
    failures: BTreeMap<(Digest, NodeId), u32>,
    until: Deadlines<(StudyId, NodeId)>,
}

impl FetchBackoff {
    /// Forgets the failures of a checkpoint that is no longer needed.
    pub(super) fn forget(&mut self, state: &Digest) {
        let all = (*state, NodeId(0))..=(*state, NodeId(u64::MAX));
        while let Some((key, _)) = self.failures.range(all.clone()).next() {
            let key = *key;
            self.failures.remove(&key);
        }
    }

    /// When the next exclusion ends.
    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        self.until.next()
    }
}

impl Coordinator {
    /// Rewrites a failure caused by an unusable checkpoint. If other nodes hold the checkpoint, the
    /// study only learns that this node cannot run the unit for now.
    pub(super) fn classify_failure(&mut self, study: StudyId, event: Event) -> Event {
        let Event::UnitFailed(attempt, Failure::StateUnusable { state, detail }) = &event else {
            return event;
        };
        let node = attempt.slot.node;
        let state = *state;
        if !self.is_running(study, attempt) || attempt.input != Some(state) {
            return event;
        }
        // The node's copy is missing or corrupt.
        let elsewhere = self.hosts.holders(&state).any(|(id, _)| id != node);
        if elsewhere {
            // Force a refetch. Otherwise the node would report the bad copy again, and it would
            // count as a replica.
            self.remove_from(node, state);
        } else {
            self.hosts.remove_blob(node, &state);
        }
        self.report_lost_copy(node, &state);
        let failures = self.fetch_backoff.failures.entry((state, node)).or_default();
        *failures += 1;
        if !elsewhere || *failures > ATTEMPTS_MAX {
            self.fetch_backoff.failures.remove(&(state, node));
            return event;
        }
        let millis = if *failures > 1 { BACKOFF_MILLIS } else { FIRST_BACKOFF_MILLIS };
        let until = Timestamp(self.now.0 + millis);
        let before = self.fetch_backoff.until.get(&(study, node)).unwrap_or_default();
        self.fetch_backoff.until.set((study, node), until.max(before));
        Event::UnitFailed(*attempt, Failure::DataUnusable(detail.clone()))
    }

    /// Drops data that a node could not read, and fetches it again from other holders.
    pub(super) fn replace_unusable_data(&mut self, study: StudyId, event: &Event) {
        let Event::UnitFailed(attempt, Failure::DataUnusable(_)) = event else { return };
        let Some(managed) = self.studies.get(study).filter(|_| self.is_running(study, attempt))
        else {
            return;
        };
        let node = attempt.slot.node;
        let has_shards = managed.manifest().shards.is_some();
        let (step, groups) = (attempt.unit.step, managed.groups());
        // The unit may have read its whole group.
        let group = if let UnitStep::Train(id) = step { groups.containing(id.0) } else { None };
        let blobs: Vec<Digest> = match group {
            Some(group) => groups.blobs(group).map(|blob| blob.digest).collect(),
            None => managed.manifest().blobs_of(step).map(|blob| blob.digest).collect(),
        };
        let is_cached =
            managed.manifest().shards.as_ref().is_some_and(|it| it.prefix_of(step).is_some());
        if is_cached && let Some(managed) = self.studies.get_mut(study) {
            managed.bars.add(node, self.now);
            return self.repairs.request_review(self.now);
        }
        for blob in &blobs {
            if !has_shards && self.hosts.holders(blob).any(|(id, _)| id != node) {
                self.remove_from(node, *blob);
            } else {
                self.hosts.remove_blob(node, blob);
            }
        }
        if has_shards {
            // The node has dropped the bad shards, and its report brings back the others.
            self.commands.push_back(ClusterCommand::Ask { node });
            // If a bad shard was the last copy, it may have to be downloaded again.
            self.repairs.request_review(self.now);
        }
        self.queue_data_copies(study);
        // Others may work on the same data.
        let shares = |managed: &ManagedStudy| blobs.iter().any(|blob| managed.has_data(blob));
        let others = self.studies.live().filter(|(id, managed)| *id != study && shares(managed));
        let others: Vec<StudyId> = others.map(|(id, _)| id).collect();
        for id in others {
            self.refresh_offer(id, node);
        }
    }

    fn is_running(&self, study: StudyId, attempt: &UnitAttempt) -> bool {
        let engine = self.studies.engine(study);
        engine.and_then(|engine| engine.running_on(attempt.slot)) == Some(attempt)
    }

    /// Offers nodes to their studies again once their exclusion has ended.
    pub(super) fn readmit_nodes(&mut self) {
        while let Some((study, node)) = self.fetch_backoff.until.pop_due(self.now) {
            self.refresh_offer(study, node);
        }
    }
}
