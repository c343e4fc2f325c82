//! Notes the rare situations that a history has reached. Any change of the product changes the history
//! of a seed, so a regression test must check that it still meets its situation.

use super::SimulationStats;
use super::world::World;
use crate::cluster::{ClusterRecord, Incarnation, LeaderMessage};
use crate::ids::Term;
use crate::record::{Record, TrialEnd};
use crate::study::Phase;

/// A situation that has once shown a bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum Situation {
    AllMachinesReplaced,
    CancelledWhilePaused,
    ClassChanged,
    DeletedWithProcess,
    DeposedLeaderReleased,
    DismissedDuringSubmission,
    DonorRolledBack,
    DrainingAlone,
    DrainingWithLastCopy,
    EndedWithTwoProcesses,
    LeaderWithoutQuorum,
    MovedCopyCorrupted,
    SteeredAfterEviction,
    SteeredToReleasedBest,
    SurvivedFourLosses,
    Cleaned,
    Preempted,
    DrainingWithReplicaOfBest,
    FailedOnQuarantinedNode,
}

use Situation::*;

impl SimulationStats {
    #[doc(hidden)]
    pub fn has_met(&self, situation: Situation) -> bool {
        self.situations & (1 << situation as u32) != 0
    }
}

impl World {
    pub(super) fn note(&mut self, situation: Situation) {
        self.stats.situations |= 1 << situation as u32;
    }

    fn note_all<const N: usize>(&mut self, all: [(Situation, bool); N]) {
        all.into_iter().filter(|(_, is_met)| *is_met).for_each(|(it, _)| self.note(it));
    }

    pub(super) fn observe_command(&mut self, term: Term, to: &Incarnation, order: &LeaderMessage) {
        let healthy = || self.machines.iter().filter(|it| it.is_healthy(self.now));
        let draining = healthy().find(|it| it.is_draining() && it.incarnation() == *to);
        let has_last_copy = draining.is_some_and(|machine| {
            let mut data =
                self.creations.iter().flat_map(|it| &it.manifest.partitions).map(|it| it.digest);
            data.any(|blob| {
                machine.disk.contains(&blob)
                    && healthy().filter(|it| it.disk.contains(&blob)).count() == 1
            })
        });
        let has_replica_of_best = draining.is_some_and(|machine| {
            self.catalog.studies().filter_map(|(_, it)| it.study.stored_best()).any(|best| {
                machine.disk.contains(&best)
                    && healthy().filter(|it| it.disk.contains(&best)).count() == 2
            })
        });
        self.note_all([
            (
                DeposedLeaderReleased,
                term < self.term && matches!(order, LeaderMessage::Release(..)),
            ),
            (
                DismissedDuringSubmission,
                matches!(order, LeaderMessage::Leave) && self.users.is_submitting(),
            ),
            (DrainingAlone, draining.is_some() && healthy().count() == 1),
            (DrainingWithLastCopy, has_last_copy),
            (DrainingWithReplicaOfBest, has_replica_of_best),
            (
                LeaderWithoutQuorum,
                2 * healthy().filter(|it| self.voters.contains(&it.id)).count() < self.voters.len(),
            ),
        ]);
    }

    /// Call it before the record is applied.
    pub(super) fn observe_record(&mut self, record: &ClusterRecord) {
        let processes = || self.machines.iter().flat_map(|it| it.processes.values());
        let (id, record) = match record {
            ClusterRecord::Study { study, entry } => (*study, &entry.record),
            ClusterRecord::Removed { study } => {
                return self
                    .note_all([(DeletedWithProcess, processes().any(|(of, _)| of == study))]);
            }
            _ => return,
        };
        let Some(study) = self.catalog.study(id).map(|it| &it.study) else { return };
        let met = match record {
            Record::StudyEnded { .. } if matches!(study.phase, Phase::Paused(_)) => {
                (CancelledWhilePaused, true)
            }
            Record::StudyEnded { .. } => (
                SteeredToReleasedBest,
                study
                    .stored_best()
                    .is_some_and(|best| self.was_released_before_steering(id, &best)),
            ),
            Record::TrialRolledBack { trial, .. } => {
                (DonorRolledBack, study.trial(*trial).is_some_and(|it| !it.pinned.is_empty()))
            }
            Record::StudyCleaned => {
                self.evicted.extend(study.cleanable().into_keys());
                (Cleaned, true)
            }
            Record::TrialSteered { .. } => (SteeredAfterEviction, !self.evicted.is_empty()),
            Record::TrialEnded { trial, end: TrialEnd::Failed(_) }
                if let Some((_, nodes)) =
                    study.trial(*trial).and_then(|it| it.failed_on.as_ref())
                    && nodes.iter().all(|node| study.health.is_quarantined(*node)) =>
            {
                (FailedOnQuarantinedNode, true)
            }
            Record::TrialEnded { trial, .. } => {
                (EndedWithTwoProcesses, processes().filter(|it| **it == (id, *trial)).count() > 1)
            }
            Record::UnitCommitted(commit) => {
                let trouble =
                    study.trial(commit.unit.trial).and_then(|it| it.troubles.get(&commit.unit));
                (SurvivedFourLosses, trouble.is_some_and(|it| it.losses >= 4))
            }
            _ => (ClassChanged, study.numerics.len() > 1),
        };
        self.note_all([met]);
    }
}
