//! Resumes a study that has paused for lack of disk space, once a node reports enough of it.

use super::managed_study::ManagedStudy;
use super::{ClusterCommand, Coordinator};
use crate::cluster::record::{DesiredState, StudyId};
use crate::deadlines::Deadlines;
use crate::engine::Event;
use crate::ids::{NodeId, Timestamp};
use crate::record::Pause;
use crate::study::Phase;
use std::collections::BTreeMap;

/// How often the nodes are asked for their free space.
const CHECK_MILLIS: u64 = 5_000;

/// Each resumption without progress doubles the interval, at most this often. A quota can reject
/// writes although the disk has space.
const DOUBLINGS_MAX: u32 = 5;

/// A node needs this much free space, plus two checkpoints.
pub(super) const MARGIN_BYTES: u64 = 1 << 20;

/// A node with less free space than this is asked again, so that it gets data once it has space.
const LOW_BYTES: u64 = 64 << 20;

/// The studies that wait for disk space.
#[derive(Debug, Default)]
pub(super) struct FullDisks {
    checks: Deadlines<StudyId>,
    /// The study's commits at its last resumption, and the resumptions since they last increased.
    resumptions: BTreeMap<StudyId, (u64, u32)>,
}

impl FullDisks {
    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        self.checks.next()
    }

    fn futile_resumptions(&self, id: StudyId, commits: u64) -> u32 {
        let last = self.resumptions.get(&id).filter(|(before, _)| *before == commits);
        last.map_or(0, |(_, count)| *count)
    }
}

fn waits_for_space(study: &ManagedStudy) -> bool {
    study.desired_state == DesiredState::Running
        && matches!(study.study().phase, Phase::Paused(Pause::StorageFull(_)))
}

impl Coordinator {
    pub(super) fn watch_free_space(&mut self, node: NodeId, free_bytes: u64) {
        if free_bytes < LOW_BYTES {
            self.garbage.schedule_report(node, self.now);
        }
    }

    /// Asks for fresh reports on behalf of the waiting studies, and schedules their next check.
    pub(super) fn watch_full_disks(&mut self) {
        let mut needs_reports = false;
        for (id, study) in self.studies.live().filter(|(_, study)| waits_for_space(study)) {
            if !self.full_disks.checks.contains(&id) {
                let futile = self.full_disks.futile_resumptions(id, study.study().commits);
                let millis = CHECK_MILLIS << futile.min(DOUBLINGS_MAX);
                self.full_disks.checks.set(id, Timestamp(self.now.0 + millis));
                needs_reports = true;
            }
        }
        if needs_reports {
            self.commands.extend(self.hosts.nodes().map(|node| ClusterCommand::Ask { node }));
        }
    }

    pub(super) fn resume_if_space(&mut self) {
        while let Some(id) = self.full_disks.checks.pop_due(self.now) {
            let waiting = self.studies.get_live(id).filter(|study| waits_for_space(study));
            let Some(study) = waiting.filter(|study| self.has_space_for(study)) else { continue };
            let commits = study.study().commits;
            let futile = self.full_disks.futile_resumptions(id, commits);
            self.full_disks.resumptions.retain(|id, _| self.studies.get_live(*id).is_some());
            self.full_disks.resumptions.insert(id, (commits, futile + 1));
            self.send_to_engine(id, Event::ResumeRequested);
        }
    }

    fn has_space_for(&self, study: &ManagedStudy) -> bool {
        let checkpoints = study.study().trials.iter().filter_map(|trial| trial.newest());
        let largest = checkpoints.map(|checkpoint| checkpoint.bytes).max().unwrap_or(0);
        let needed = largest.saturating_mul(2).saturating_add(MARGIN_BYTES);
        let spec = &study.study().creation.spec;
        self.hosts.iter().any(|(_, host)| host.can_run(spec) && host.free_bytes >= needed)
    }
}
