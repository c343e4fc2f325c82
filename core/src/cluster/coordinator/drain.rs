//! When a draining node may leave, and which of its copies still count until then.

use super::host::{Host, Hosts};
use super::managed_study::ManagedStudy;
use super::{Coordinator, Ticket};
use crate::ids::{Digest, NodeId, Timestamp};
use crate::record::Manifest;
use std::collections::{BTreeMap, BTreeSet};

/// The interval between two reviews during a drain, in which trials may end on the draining node.
const HANDOVER_REVIEW_MILLIS: u64 = 1_000;

/// The progress of the current drains. What was verified is forgotten when the last one ends.
#[derive(Default)]
pub(super) struct Drains {
    /// Nodes that were draining when they were last seen in this term.
    drained: BTreeSet<NodeId>,
    /// For each node with nothing left to hand over, the newest batch when that was first seen.
    handed_over_as_of: BTreeMap<NodeId, Ticket>,
    /// When the copies that a drain needs are next reviewed.
    review_at: Option<Timestamp>,
    /// The copies that have arrived or were verified during the current drains.
    verified: BTreeSet<(NodeId, Digest)>,
    /// The nodes that were draining when the placements were last revised.
    replanned: BTreeSet<NodeId>,
    awaits_last_units: bool,
}

impl Drains {
    pub(super) fn node_joined(&mut self, node: NodeId) {
        self.drained.remove(&node);
    }

    pub(super) fn node_left(&mut self, node: NodeId, was_draining: bool) {
        self.drained.extend(was_draining.then_some(node));
        self.handed_over_as_of.remove(&node);
        self.replanned.remove(&node);
    }

    pub(super) fn placements_revised(&mut self, hosts: &Hosts) {
        let draining = hosts.iter().filter(|(_, host)| host.draining);
        self.replanned = draining.map(|(node, _)| node).collect();
    }

    /// Whether the placements already name the nodes that replace this draining one.
    pub(super) fn is_replanned(&self, node: NodeId) -> bool {
        self.replanned.contains(&node)
    }

    pub(super) fn copy_verified(&mut self, node: NodeId, blob: Digest) {
        if self.review_at.is_some() {
            self.verified.insert((node, blob));
        }
    }

    pub(super) fn is_verified(&self, node: NodeId, blob: Digest) -> bool {
        self.verified.contains(&(node, blob))
    }

    pub(super) fn schedule_review(&mut self, now: Timestamp) {
        self.review_at.get_or_insert(Timestamp(now.0 + HANDOVER_REVIEW_MILLIS));
    }

    /// Returns true once in every interval, for as long as a node drains.
    pub(super) fn is_review_due(&mut self, hosts: &Hosts, now: Timestamp) -> bool {
        if self.review_at.take_if(|at| *at <= now).is_none() {
            return false;
        }
        let is_draining = hosts.iter().any(|(_, host)| host.draining);
        if is_draining {
            self.schedule_review(now)
        } else {
            self.verified.clear()
        }
        is_draining
    }

    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        self.review_at
    }
}

/// The quorum guard of a drain. `stays` says whether a voter is online and not draining.
///
/// # Errors
/// How many voters would be left, if `leaving` votes and they would be no quorum.
pub fn check_quorum_without(
    leaving: NodeId,
    voters: &[NodeId],
    stays: impl Fn(NodeId) -> bool,
) -> Result<(), usize> {
    let staying = voters.iter().filter(|voter| **voter != leaving && stays(**voter)).count();
    if !voters.contains(&leaving) || staying > voters.len() / 2 { Ok(()) } else { Err(staying) }
}

impl Coordinator {
    /// From now on, if all nodes shut down, none leaves before the last unit is recorded. For a
    /// cluster that continues from a mirror, and not from its disks.
    pub fn await_last_units(&mut self) {
        self.drains.awaits_last_units = true;
    }

    /// Whether a node may be told to leave: it is drained, and the decisions that this rests on are
    /// durable. The next leader would undo a delete or a rollback that is not, and need its blobs.
    /// Later decisions are not waited for, since a busy cluster always has some in flight.
    pub(crate) fn may_leave(&mut self, node: NodeId) -> bool {
        if !self.is_drained(node) {
            self.drains.handed_over_as_of.remove(&node);
            return false;
        }
        // The quorum may be gone already.
        if self.is_shutting_down() && !self.drains.awaits_last_units {
            return true;
        }
        let newest = self.newest_ticket();
        let as_of = *self.drains.handed_over_as_of.entry(node).or_insert(newest);
        self.batches.is_durable(as_of)
    }

    /// Whether a node is idle, and every needed blob on it has a copy on a node that is not draining.
    /// The blob must have all its replicas on such nodes, as far as they can take them.
    pub(crate) fn is_drained(&self, node: NodeId) -> bool {
        let Some(host) = self.hosts.get(node) else { return true };
        if self.is_shutting_down() {
            return !self.drains.awaits_last_units || self.slots.is_empty();
        }
        let data = || self.studies.live().flat_map(|(_, study)| study.data());
        // It may have the last copy of a partition whose acknowledgement was lost.
        let has_no_holder = |blob| self.hosts.holders(blob).next().is_none();
        if self.garbage.awaits_report(node) && data().any(has_no_holder) {
            return false;
        }
        let mut uploads = self.garbage.reserved.keys();
        self.is_idle(node)
            && !uploads.any(|blob| host.holds(blob) && self.is_only_on(node, blob))
            && self.studies.all().all(|(_, study)| self.to_hand_over(host, node, study).is_empty())
    }

    /// What a draining node has yet to hand over.
    pub(super) fn drain_obstacles(&self, node: NodeId) -> Vec<String> {
        let Some(host) = self.hosts.get(node) else { return Vec::new() };
        let obstacle = |study: &ManagedStudy| {
            let blobs = self.to_hand_over(host, node, study);
            let is_stuck = |blob: &Digest| {
                let bytes = study.bytes_of_data(blob).unwrap_or(0);
                self.is_only_on(node, blob)
                    && self.hosts.iter().all(|(id, other)| {
                        other.draining
                            || other.free_bytes <= bytes
                            || self.copies.failures(id, *blob) > 0
                    })
            };
            let name = &study.study().creation.spec.name;
            let count = blobs.len();
            let advice = match blobs.iter().any(is_stuck) {
                true => {
                    ", which no other node can take: add a node, free disk space, or delete the study"
                }
                false => "",
            };
            let files = if count == 1 { "file" } else { "files" };
            (count > 0).then(|| {
                format!("stays until it has handed over {count} {files} of {name}{advice}")
            })
        };
        self.studies.all().filter_map(|(_, study)| obstacle(study)).collect()
    }

    /// Warnings for the studies that have no equivalent node left if this one is drained, and for the
    /// shards that it does not hand over.
    pub fn drain_warnings(&self, node: NodeId) -> Vec<String> {
        let Some(host) = self.hosts.get(node) else { return Vec::new() };
        let warning = |study: &ManagedStudy| {
            let spec = &study.study().creation.spec;
            let own = self.node_name(node);
            let is_able = |(id, other): &(NodeId, &Host)| {
                *id != node && other.can_run(spec) && !study.quarantined.contains(id)
            };
            let able = || self.hosts.iter().filter(is_able);
            if !host.can_run(spec)
                || !study.is_compatible(host)
                || able().any(|(_, other)| study.is_compatible(other))
            {
                return None;
            }
            Some(match able().next() {
                None => format!(
                    "only {own} can run {}, which will wait until such a node joins",
                    spec.name
                ),
                Some(_) => format!(
                    "{own} is the last node of the numerics class of {}, which will move to another \
                     class and no longer be bit-reproducible",
                    spec.name
                ),
            })
        };
        let leaves_shards = |study: &ManagedStudy| {
            let is_left = |blob: &Digest| {
                host.holds(blob) && self.is_only_on(node, blob) && study.reads_in_place(blob)
            };
            (study.engine().is_none() && study.data().any(is_left)).then(|| {
                format!(
                    "shards of {} stay on the disk of {}; without it, the study cannot be extended \
                     or verified",
                    study.study().creation.spec.name,
                    self.node_name(node)
                )
            })
        };
        let running = self.studies.live().filter_map(|(_, study)| warning(study));
        let shards = self.studies.all().filter_map(|(_, study)| leaves_shards(study));
        running.chain(shards).collect()
    }

    /// How many blobs of a new study must be uploaded before it is accepted. A copy on a draining
    /// node counts only while it is reserved: otherwise that node may have been told to leave.
    pub fn data_missing(&self, manifest: &Manifest) -> usize {
        let stays = |blob: &Digest| {
            self.hosts
                .holders(blob)
                .any(|(_, host)| !host.draining || self.garbage.reserved.contains(blob))
        };
        manifest.blobs().filter(|blob| !stays(&blob.digest)).count()
    }

    /// Every member is leaving, so the cluster will resume from its disks. A member that is only
    /// unreachable may come back and need what the others have.
    fn is_shutting_down(&self) -> bool {
        let leaves =
            |node: &NodeId| self.hosts.contains(*node) || self.drains.drained.contains(node);
        self.hosts.iter().all(|(_, host)| host.draining)
            && (self.drains.awaits_last_units || self.names.keys().all(leaves))
    }
}
