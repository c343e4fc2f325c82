//! Blobs that only the mirror has: which node downloads each, and when.
//!
//! What training waits for goes first, to the node that will use it. The rest follows while nothing waits,
//! spread over the nodes. So a restored cluster trains before it has all that it stores.

use super::host::Host;
use super::managed_study::ManagedStudy;
use super::{ClusterCommand, ClusterEvent, Coordinator};
use crate::cluster::message::Origin;
use crate::cluster::record::StudyId;
use crate::engine::{DownloadStatus, Mirrored, MirroredBlobs};
use crate::ids::{Digest, NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// A node starts no further download beyond these. The first ones then end soon, and their trials start.
const BYTES_PER_NODE_MAX: u64 = 64 << 20;
const DOWNLOADS_PER_NODE_MAX: usize = 16;

/// How long a new leader lets the nodes report what they have.
const REPORTS_MILLIS: u64 = 1_000;

/// A command without a response is repeated after this time. A node that is still downloading ignores that.
const REPEAT_MILLIS: u64 = 60_000;

/// The backoff after a node's first failure, and how often it doubles.
const RETRY_MILLIS: u64 = 1_000;
const DOUBLINGS_MAX: u32 = 5;

struct Download {
    node: NodeId,
    bytes: u64,
    is_urgent: bool,
    ordered_at: Timestamp,
}

/// The downloads from the mirror.
#[derive(Default)]
pub(super) struct Restores {
    mirrored: Mirrored,
    /// Blobs that the index lists in vain.
    corrupt: BTreeSet<Digest>,
    /// Why the index cannot be read or written, and why the last download failed.
    index_error: Option<String>,
    download_error: Option<String>,
    running: BTreeMap<Digest, Download>,
    /// Each node's consecutive failures, and the end of its backoff.
    failures: BTreeMap<NodeId, (u32, Timestamp)>,
    /// What no training waits for. `None` if it must be listed again.
    backlog: Option<VecDeque<(StudyId, Digest)>>,
}

impl Restores {
    pub(super) fn mirrored(&self) -> &Mirrored {
        &self.mirrored
    }

    /// A blob may have lost its last copy on a node.
    pub(super) fn list_again(&mut self) {
        self.backlog = None;
    }

    /// The node's incarnation has ended, with its downloads.
    pub(super) fn forget_node(&mut self, node: NodeId) {
        self.running.retain(|_, download| download.node != node);
        self.failures.remove(&node);
        self.list_again();
    }

    /// Returns whether it was downloaded from the mirror.
    pub(super) fn arrived(&mut self, node: NodeId, blob: &Digest) -> bool {
        self.corrupt.remove(blob);
        let was_ordered = self.running.remove(blob).is_some_and(|it| it.node == node);
        if was_ordered {
            self.failures.remove(&node);
            self.download_error = None;
        }
        was_ordered
    }

    fn error(&self) -> Option<&String> {
        self.download_error.as_ref().or(self.index_error.as_ref())
    }

    /// The count and bytes of a node's downloads. The backlog does not hold up what is urgent.
    fn load(&self, node: NodeId, is_urgent: bool) -> (usize, u64) {
        let own =
            self.running.values().filter(|it| it.node == node && (it.is_urgent || !is_urgent));
        own.fold((0, 0), |(count, bytes), it| (count + 1, bytes + it.bytes))
    }
}

impl Coordinator {
    /// Says what the mirror has, or with `None` that its index has not been read yet, and why it fails. Call it
    /// before the nodes report, and then every second. Returns how many listed blobs were found corrupt.
    pub fn observe_mirror(
        &mut self,
        now: Timestamp,
        mut blobs: Option<MirroredBlobs>,
        error: Option<String>,
    ) -> usize {
        let restores = &mut self.restores;
        if let Some(blobs) = &mut blobs {
            restores.corrupt.retain(|blob| blobs.contains_key(blob));
            for blob in &restores.corrupt {
                Arc::make_mut(blobs).remove(blob);
            }
        }
        if restores.mirrored.blobs.as_ref().is_none_or(|it| it.is_empty()) {
            restores.list_again();
        }
        (restores.mirrored.blobs, restores.index_error) = (blobs, error);
        self.now = self.now.max(now);
        self.review_restores();
        self.review_downloads();
        self.handle(now, ClusterEvent::Ticked);
        self.restores.corrupt.len()
    }

    /// A node could not get a blob. Does nothing unless it was downloading that from the mirror.
    pub(super) fn restore_failed(&mut self, node: NodeId, blob: Digest, why: &str) {
        if self.restores.running.get(&blob).is_none_or(|it| it.node != node) {
            return;
        }
        let error = format!("{}: {why}", self.node_name(node));
        let restores = &mut self.restores;
        restores.running.remove(&blob);
        if why == Origin::CORRUPT_IN_MIRROR {
            restores.corrupt.insert(blob);
            restores.mirrored.blobs.iter_mut().for_each(|all| _ = Arc::make_mut(all).remove(&blob));
        } else {
            let (count, until) = restores.failures.entry(node).or_default();
            *until = Timestamp(self.now.0 + (RETRY_MILLIS << (*count).min(DOUBLINGS_MAX)));
            *count += 1;
            restores.download_error = Some(error);
            restores.list_again();
        }
        self.repairs.request_review(self.now);
    }

    /// Starts the downloads that are due, and tells the engines what they may wait for.
    pub(super) fn review_restores(&mut self) {
        let Restores { running, mirrored, .. } = &mut self.restores;
        running.retain(|blob, it| !self.hosts.node_holds(it.node, blob));
        for (blob, download) in running {
            if self.now.millis_since(download.ordered_at) >= REPEAT_MILLIS {
                download.ordered_at = self.now;
                let (node, blob) = (download.node, *blob);
                self.commands.push_back(ClusterCommand::Download {
                    node,
                    blob,
                    origin: Origin::MIRROR,
                });
            }
        }
        let has_blobs = mirrored.blobs.as_ref().is_some_and(|it| !it.is_empty());
        if has_blobs && self.now.millis_since(self.term_started_at) >= REPORTS_MILLIS {
            let urgent = self.urgent_restores();
            for (study, blob) in &urgent {
                self.restore(*study, *blob, true);
            }
            // An absent node may still bring its copies back.
            if urgent.is_empty() && self.repairs.is_settled() {
                self.restore_backlog();
            }
        }
        let restores = &mut self.restores;
        // An error that no retry has repeated says nothing about the next download.
        restores.failures.retain(|_, (_, until)| self.now.millis_since(*until) < REPEAT_MILLIS);
        restores
            .download_error
            .take_if(|_| restores.failures.is_empty() && restores.running.is_empty());
        let since = restores.error().map(|_| restores.mirrored.failing_since.unwrap_or(self.now));
        restores.mirrored.failing_since = since;
        for id in self.studies.live_ids() {
            if let Some(engine) = self.studies.engine_mut(id) {
                engine.set_mirrored(self.restores.mirrored.clone());
            }
        }
    }

    /// Whether no node has the blob, and the mirror may.
    fn is_only_mirrored(&self, blob: &Digest) -> bool {
        self.restores.mirrored.may_have(blob) && self.copies_of(blob) == 0
    }

    /// Whether a blob that no node has may still come from the mirror.
    pub(super) fn is_restore_pending(&self, blob: &Digest) -> bool {
        self.restores.error().is_none() && self.is_only_mirrored(blob)
    }

    /// Whether a study's data is on its way from the mirror, or why it is not.
    pub(super) fn restore_status(&self, study: &ManagedStudy) -> DownloadStatus {
        let has_mirror = self.restores.mirrored.blobs.as_ref().is_none_or(|it| !it.is_empty());
        let is_needed = has_mirror && study.data().any(|blob| self.is_only_mirrored(blob));
        let error = self.restores.error().filter(|_| is_needed);
        let failures =
            error.iter().map(|why| format!("the mirror cannot be read ({why})")).collect();
        DownloadStatus { is_pending: is_needed && error.is_none(), failures }
    }

    /// The data of live studies, and then the checkpoints that their trials wait for.
    fn urgent_restores(&self) -> Vec<(StudyId, Digest)> {
        let mut all = Vec::new();
        for (id, study) in self.studies.live() {
            all.extend(study.data().filter(|it| self.is_only_mirrored(it)).map(|blob| (id, *blob)));
        }
        for (id, study) in self.studies.live() {
            let awaited = study.engine().map(|it| it.awaited_from_mirror()).unwrap_or_default();
            all.extend(awaited.into_iter().map(|blob| (id, blob)));
        }
        all
    }

    fn restore_backlog(&mut self) {
        let mut backlog = self.restores.backlog.take().unwrap_or_else(|| {
            let mut studies: Vec<_> = self.studies.all().collect();
            studies.sort_by_key(|(id, study)| (study.engine().is_none(), std::cmp::Reverse(*id)));
            let blobs = studies.into_iter().flat_map(|(id, study)| {
                study.replicated_blobs().chain(study.blobs()).map(move |blob| (id, blob))
            });
            blobs.filter(|(_, blob)| self.is_only_mirrored(blob)).collect()
        });
        while let Some((study, blob)) = backlog.front().copied() {
            let is_wanted = self.is_only_mirrored(&blob) && self.is_needed(&blob);
            if is_wanted && !self.restore(study, blob, false) {
                break;
            }
            backlog.pop_front();
        }
        self.restores.backlog = Some(backlog);
    }

    /// Orders a download, unless it runs or no node could hold the blob. Returns false if it must wait its turn.
    fn restore(&mut self, id: StudyId, blob: Digest, is_urgent: bool) -> bool {
        let restores = &self.restores;
        let (Some(study), Some(bytes)) = (self.studies.get(id), restores.mirrored.bytes_of(&blob))
        else {
            return true;
        };
        if restores.running.contains_key(&blob) {
            return true;
        }
        let spec = &study.study().creation.spec;
        // The backlog must leave space for training. An urgent download that fails says why.
        let has_space =
            |node: NodeId, host: &Host| restores.load(node, false).1 + bytes < host.free_bytes / 2;
        let suits = |(node, host): &(NodeId, &Host)| {
            !host.draining && (is_urgent || has_space(*node, host))
        };
        let rank = |(node, host): (NodeId, &Host)| {
            let (failures, until) = restores.failures.get(&node).copied().unwrap_or_default();
            let can_train = host.can_run(spec) && study.is_compatible(host);
            let is_placed = study.holders_of(&blob).any(|holders| holders.contains(&node));
            let (count, bytes) = restores.load(node, is_urgent);
            let is_busy =
                count >= DOWNLOADS_PER_NODE_MAX || bytes >= BYTES_PER_NODE_MAX || until > self.now;
            let has_idle_slot = is_urgent && self.is_idle(node);
            let merits = (
                failures,
                !can_train,
                !is_placed,
                !has_space(node, host),
                is_busy,
                count,
                !has_idle_slot,
            );
            (merits, std::cmp::Reverse(host.free_bytes), node, is_busy)
        };
        let Some((.., node, is_busy)) = self.hosts.iter().filter(suits).map(rank).min() else {
            return true;
        };
        if is_busy {
            return false;
        }
        // An estimate until the node's next report. Data is counted when it arrives.
        if let Some(host) = self.hosts.get_mut(node).filter(|_| !study.has_data(&blob)) {
            host.free_bytes = host.free_bytes.saturating_sub(bytes);
        }
        self.restores
            .running
            .insert(blob, Download { node, bytes, is_urgent, ordered_at: self.now });
        self.garbage.schedule_report(node, self.now);
        self.commands.push_back(ClusterCommand::Download { node, blob, origin: Origin::MIRROR });
        true
    }
}
