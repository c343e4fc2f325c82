//! Shards in S3 whose last copy is lost: which node downloads them again.
//!
//! The leader does not know which nodes may read an object, so it tries one node at a time. A
//! study waits while a node is left that has not failed. After that it pauses with the nodes'
//! errors. The nodes keep retrying with a backoff, and the study resumes if one succeeds.

use super::host::Host;
use super::managed_study::ManagedStudy;
use super::{ClusterCommand, Coordinator};
use crate::cluster::message::Origin;
use crate::cluster::record::StudyId;
use crate::deadlines::Deadlines;
use crate::ids::{Digest, NodeId, Timestamp};
use crate::record::Creation;
use std::collections::{BTreeMap, BTreeSet};

/// How many downloads one node runs at a time.
const PER_NODE_MAX: usize = 4;

/// A command without a response is repeated after this time, because either may have been lost. A
/// node that is still downloading ignores the repetition.
const REPEAT_MILLIS: u64 = 60_000;

/// The backoff after a node's first failure.
const RETRY_MILLIS: u64 = 1_000;

/// Caps the exponential backoff.
const DOUBLINGS_MAX: u32 = 6;

/// How many different errors are reported for one shard.
const ERRORS_MAX: usize = 3;

/// The origin of each shard of a study that has one. It must be a pure function. The caller
/// supplies it because the addresses are in the study's document, which core does not parse.
pub type FindOrigins = fn(&Creation) -> BTreeMap<Digest, Origin>;

/// A shard that has an origin, and no copy on a live node.
struct LostShard {
    blob: Digest,
    origin: Origin,
    /// 0 for a validation or test shard.
    partition: usize,
    /// The nodes that should have it.
    placed: BTreeSet<NodeId>,
}

#[derive(Default)]
struct Failures {
    count: u32,
    last_error: String,
}

/// The attempts to download one shard.
#[derive(Default)]
struct Download {
    running_on: Option<NodeId>,
    failures: BTreeMap<NodeId, Failures>,
}

/// The downloads of all lost shards.
#[derive(Default)]
pub(super) struct Downloads {
    find_origins: Option<FindOrigins>,
    by_blob: BTreeMap<Digest, Download>,
    /// Until then a node gets no command for a shard: it is downloading it, or backing off.
    next_attempt: Deadlines<(Digest, NodeId)>,
}

impl Downloads {
    /// When a download may be repeated or retried.
    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        self.next_attempt.next()
    }

    /// Removes the deadlines that have passed, and returns whether there were any.
    pub(super) fn expire(&mut self, now: Timestamp) -> bool {
        let mut has_expired = false;
        while self.next_attempt.pop_due(now).is_some() {
            has_expired = true;
        }
        has_expired
    }

    /// This incarnation of the node has ended. The next one may have other roots or credentials.
    pub(super) fn forget_node(&mut self, node: NodeId) {
        for (blob, download) in &mut self.by_blob {
            if download.running_on == Some(node) {
                download.running_on = None;
            }
            download.failures.remove(&node);
            self.next_attempt.remove(&(*blob, node));
        }
    }

    /// Forgets the shards that are no longer lost.
    fn retain(&mut self, lost: &BTreeSet<Digest>) {
        for (blob, _) in self.by_blob.extract_if(.., |blob, _| !lost.contains(blob)) {
            self.next_attempt.remove_between((blob, NodeId(0)), (blob, NodeId(u64::MAX)), |_| true);
        }
    }

    fn running_per_node(&self) -> BTreeMap<NodeId, usize> {
        let mut running = BTreeMap::new();
        for node in self.by_blob.values().filter_map(|download| download.running_on) {
            *running.entry(node).or_default() += 1;
        }
        running
    }

    fn failure_count(&self, blob: &Digest, node: NodeId) -> u32 {
        let failures = self.by_blob.get(blob).and_then(|download| download.failures.get(&node));
        failures.map_or(0, |failures| failures.count)
    }
}

impl Coordinator {
    /// From now on, lost shards that have an origin are downloaded again.
    pub fn find_origins_with(&mut self, find_origins: FindOrigins) {
        self.downloads.find_origins = Some(find_origins);
    }

    /// Starts the downloads of lost shards, and tells each study whether to wait for them.
    pub(super) fn review_downloads(&mut self) {
        let mut lost_by_study = Vec::new();
        let mut lost_blobs = BTreeSet::new();
        for (id, study) in self.studies.live() {
            let shards = self.lost_shards(study);
            lost_blobs.extend(shards.iter().map(|shard| shard.blob));
            let mut status = self.restore_status(study);
            status.is_pending |= self.has_reader(study);
            lost_by_study.push((id, shards, status));
        }
        self.downloads.retain(&lost_blobs);
        let mut running = self.downloads.running_per_node();
        for (id, shards, mut status) in lost_by_study {
            for shard in shards {
                self.request_download(id, &shard, &mut running);
                if self.is_download_pending(&shard.blob) {
                    status.is_pending = true;
                } else {
                    status.failures.push(self.describe_failures(&shard));
                }
            }
            if let Some(engine) = self.studies.engine_mut(id) {
                engine.set_download_status(status, self.now);
            }
        }
    }

    /// A node could not get a blob. Does nothing unless it was downloading that blob.
    pub(super) fn download_failed(&mut self, node: NodeId, blob: Digest, error: String) {
        let Some(download) = self.downloads.by_blob.get_mut(&blob) else { return };
        if download.running_on != Some(node) {
            return;
        }
        download.running_on = None;
        let failures = download.failures.entry(node).or_default();
        let backoff_millis = RETRY_MILLIS << failures.count.min(DOUBLINGS_MAX);
        failures.count += 1;
        failures.last_error = error;
        self.downloads.next_attempt.set((blob, node), Timestamp(self.now.0 + backoff_millis));
        self.repairs.request_review(self.now);
    }

    /// Whether this is a lost shard, and a node is left that has not failed to download it.
    pub(super) fn is_download_pending(&self, blob: &Digest) -> bool {
        let Some(download) = self.downloads.by_blob.get(blob) else { return false };
        self.hosts
            .iter()
            .any(|(node, host)| !host.draining && !download.failures.contains_key(&node))
    }

    /// Whether a node is left that can take over a study's cached shards.
    fn has_reader(&self, study: &ManagedStudy) -> bool {
        let readers =
            || self.cache_nodes(&self.capacities_for(study), &study.study().creation.spec);
        study.manifest().is_cached() && readers().iter().any(|it| !study.bars.has(it.node))
    }

    fn lost_shards(&self, study: &ManagedStudy) -> Vec<LostShard> {
        let Some(find_origins) = self.downloads.find_origins else { return Vec::new() };
        let is_lost = |blob: &Digest| self.copies_of(blob) == 0 && !self.is_restore_pending(blob);
        let manifest = study.manifest();
        if manifest.shards.is_none() || !study.data().any(is_lost) {
            return Vec::new();
        }
        let mut origins = find_origins(&study.study().creation);
        let mut lost = Vec::new();
        let mut add_if_lost = |blob: Digest, partition: usize, placed: &[NodeId]| {
            if is_lost(&blob)
                && let Some(origin) = origins.remove(&blob)
            {
                let placed = placed.iter().copied().collect();
                lost.push(LostShard { blob, origin, partition, placed });
            }
        };
        for (partition, placed) in study.placement.iter().enumerate() {
            for blob in manifest.partition(partition) {
                add_if_lost(blob.digest, partition, placed);
            }
        }
        let all_placed = study.placement.concat();
        for blob in manifest.shared() {
            add_if_lost(blob.digest, 0, &all_placed);
        }
        lost
    }

    fn request_download(
        &mut self,
        study: StudyId,
        shard: &LostShard,
        running: &mut BTreeMap<NodeId, usize>,
    ) {
        let blob = shard.blob;
        let node = match self.downloads.by_blob.entry(blob).or_default().running_on {
            Some(node) if self.downloads.next_attempt.contains(&(blob, node)) => return,
            Some(node) => node,
            None => {
                // The holder may be restarting, or may not have reported to this leader yet.
                if shard.placed.iter().any(|node| self.repairs.awaits(*node)) {
                    return;
                }
                let Some(node) = self.choose_downloader(study, shard) else { return };
                let count = running.entry(node).or_default();
                if *count >= PER_NODE_MAX {
                    return;
                }
                *count += 1;
                node
            }
        };
        self.downloads.by_blob.entry(blob).or_default().running_on = Some(node);
        self.downloads.next_attempt.set((blob, node), Timestamp(self.now.0 + REPEAT_MILLIS));
        let origin = shard.origin.clone();
        self.commands.push_back(ClusterCommand::Download { node, blob, origin });
    }

    /// Prefers the nodes that have failed least often, then those that can train on the shard, then
    /// those that should have it. Among equals, the shards of one partition go to the same node.
    fn choose_downloader(&self, study: StudyId, shard: &LostShard) -> Option<NodeId> {
        let study = self.studies.get(study)?;
        let can_train =
            |host: &Host| host.can_run(&study.study().creation.spec) && study.is_compatible(host);
        let mut candidates = Vec::new();
        for (node, host) in self.hosts.iter() {
            if !host.draining && !self.downloads.next_attempt.contains(&(shard.blob, node)) {
                let failures = self.downloads.failure_count(&shard.blob, node);
                let rank = (failures, !can_train(host), !shard.placed.contains(&node));
                candidates.push((rank, node));
            }
        }
        let (best_rank, _) = *candidates.iter().min()?;
        candidates.retain(|(rank, _)| *rank == best_rank);
        Some(candidates[shard.partition % candidates.len()].1)
    }

    fn describe_failures(&self, shard: &LostShard) -> String {
        let mut nodes_by_error: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        if let Some(download) = self.downloads.by_blob.get(&shard.blob) {
            for (node, failures) in &download.failures {
                nodes_by_error.entry(&failures.last_error).or_default().push(self.node_name(*node));
            }
        }
        let mut text = format!("{} cannot be downloaded again", shard.origin.name);
        for (error, nodes) in nodes_by_error.into_iter().take(ERRORS_MAX) {
            text += &format!(" ({}: {error})", nodes.join(", "));
        }
        text
    }
}
