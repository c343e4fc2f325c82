//! The processes that are suspended on a node. The leader is reminded of them, since it may be new, or its
//! command to end one may have been lost.

use super::slot::UnitStatus;
use crate::cluster::record::StudyId;
use crate::engine::{Event, UnitAttempt};
use crate::ids::{Digest, TrialId};
use crate::unit::UnitStep;
use std::collections::BTreeMap;

/// There may be many, and they rarely change without the leader.
const HEARTBEATS_PER_REMINDER: u32 = 5;

#[derive(Debug, Clone, Default)]
pub(super) struct SuspendedProcesses {
    /// Each one's last unit, and the checkpoint of that.
    all: BTreeMap<(StudyId, TrialId), (UnitAttempt, Digest)>,
    heartbeats: u32,
}

impl SuspendedProcesses {
    pub(super) fn insert(&mut self, study: StudyId, last: UnitAttempt, state: Digest) {
        self.all.insert((study, last.unit.trial), (last, state));
    }

    /// Forgets the process that was suspended after this unit. Returns whether there was one.
    pub(super) fn remove(&mut self, study: StudyId, last: &UnitAttempt) -> bool {
        let key = (study, last.unit.trial);
        self.all.get(&key).is_some_and(|it| it.0 == *last) && self.all.remove(&key).is_some()
    }

    /// Forgets the process of a trial that trains again. Returns whether that process is outdated, because the
    /// unit starts from another checkpoint.
    pub(super) fn hand_to(&mut self, study: StudyId, next: &UnitAttempt) -> bool {
        let trains = next.unit.step != UnitStep::Validate;
        let removed = trains.then(|| self.all.remove(&(study, next.unit.trial))).flatten();
        removed.is_some_and(|(_, state)| next.input != Some(state))
    }

    pub(super) fn statuses(&self) -> impl Iterator<Item = UnitStatus> {
        self.all.iter().map(|((study, _), (last, state))| UnitStatus {
            study: *study,
            event: Event::ProcessSuspended(*last, *state),
            stamp: None,
        })
    }

    /// The statuses to send with this heartbeat.
    pub(super) fn reminders(&mut self) -> Vec<UnitStatus> {
        self.heartbeats = (self.heartbeats + 1) % HEARTBEATS_PER_REMINDER;
        if self.heartbeats == 0 { self.statuses().collect() } else { Vec::new() }
    }
}
