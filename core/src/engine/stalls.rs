//! For how long a study has made no progress, and which missing data explains that.

use crate::ids::{PartitionId, Timestamp};
use crate::membership::ClusterView;
use crate::record::Pause;
use crate::study::Study;
use crate::unit::UnitStep;
use std::collections::BTreeMap;

/// How long the engine waits for absent nodes while nothing runs; if data is missing, the study
/// then pauses. Also how long a trial waits for a node that has its checkpoint.
pub(crate) const STALL_MILLIS_MAX: u64 = 5_000;

/// How many partitions the cause of a pause names.
const NAMED_MAX: usize = 16;

/// The state of the downloads that replace a study's lost shards.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DownloadStatus {
    /// A download may still succeed, so the study waits instead of pausing.
    pub(crate) is_pending: bool,
    /// A message for each shard that no node could download.
    pub(crate) failures: Vec<String>,
}

#[derive(Debug)]
pub(super) struct Stalls {
    pub(super) last_progress: Timestamp,
    /// Since when no unit has run although trials are active.
    since: Option<Timestamp>,
    /// Why a node could not read the shards of a step, for the message if the study pauses.
    pub(super) unreadable: BTreeMap<UnitStep, String>,
    downloads: DownloadStatus,
}

impl Stalls {
    pub(super) fn new(now: Timestamp) -> Self {
        let downloads = DownloadStatus::default();
        Self { last_progress: now, since: None, unreadable: BTreeMap::new(), downloads }
    }

    pub(super) fn end(&mut self) {
        self.since = None;
    }

    /// Starts or continues a stall. Returns true once in every [`STALL_MILLIS_MAX`].
    pub(super) fn has_timed_out(&mut self, now: Timestamp) -> bool {
        let expired = self.since.take_if(|since| now.millis_since(*since) >= STALL_MILLIS_MAX);
        self.since.get_or_insert(now);
        expired.is_some()
    }

    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        self.since.map(|since| Timestamp(since.0 + STALL_MILLIS_MAX))
    }

    pub(super) fn set_downloads(&mut self, status: DownloadStatus, now: Timestamp) {
        // The last shard has just arrived, and its partition may still have to be placed.
        if self.downloads.is_pending && !status.is_pending && self.since.is_some() {
            self.since = Some(now);
        }
        self.downloads = status;
    }

    pub(super) fn awaits_download(&self) -> bool {
        self.downloads.is_pending
    }

    /// The cause for a pause if some data has no live holder.
    pub(super) fn lost_data(&self, study: &Study, view: &ClusterView) -> Option<Pause> {
        let steps = (0..study.partitions()).map(|p| UnitStep::Train(PartitionId(p)));
        let lost: Vec<UnitStep> =
            steps.chain([UnitStep::Validate]).filter(|step| view.holders_len(*step) == 0).collect();
        let manifest = &study.creation.manifest;
        let describe = |step: &UnitStep| manifest.describe(*step, |_| true);
        let mut names: Vec<String> = lost.iter().take(NAMED_MAX).map(describe).collect();
        names.extend(
            (lost.len() > NAMED_MAX).then(|| format!("and {} more", lost.len() - NAMED_MAX)),
        );
        let reasons = lost.iter().filter_map(|step| self.unreadable.get(step)).take(3);
        let reasons = reasons.chain(self.downloads.failures.iter().take(3));
        let reasons: String = reasons.map(|reason| format!("; {reason}")).collect();
        if manifest.is_cached() && !lost.is_empty() && !reasons.is_empty() {
            let advice = "the nodes keep trying, and the study resumes once one can";
            return Some(Pause::DataLost(format!("no node can read a shard{reasons}; {advice}")));
        }
        let advice = "; start its node, or restore the file and submit the study again";
        let reasons = reasons + if manifest.is_in_place() { advice } else { "" };
        let no_holder = || format!("no live node holds {}{reasons}", names.join(", "));
        (!lost.is_empty()).then(no_holder).map(Pause::DataLost)
    }
}
