//! Queries for diagnosing a study that makes no progress.

use super::{Engine, UnitAttempt};
use crate::ids::{NodeId, Timestamp, TrialId};
use crate::membership::NodeStatus;
use crate::record::Pause;
use std::collections::{BTreeMap, BTreeSet};

impl Engine {
    /// When the study last made progress: a result, or a start, takeover or resume.
    pub fn progressed(&self) -> Timestamp {
        self.stalls.last_progress
    }

    /// The estimated duration of a unit, in milliseconds.
    pub fn unit_millis(&self) -> u64 {
        self.costs.average_millis() as u64
    }

    /// The nodes that cannot store checkpoints, and the last error that one of them reported.
    pub(crate) fn full_nodes(&self) -> Option<(Vec<NodeId>, &str)> {
        let full = self.view.nodes().filter(|(_, node)| node.standing == NodeStatus::Full);
        let full: Vec<NodeId> = full.map(|(id, _)| id).collect();
        let Some(Pause::StorageFull(message) | Pause::StorageBroken(message)) =
            &self.full_nodes.last_error
        else {
            return None;
        };
        (!full.is_empty()).then_some((full, message))
    }

    /// Why it would leave a free slot idle. Empty if it starts no units anyway.
    pub fn idle_reasons(&self) -> Vec<String> {
        if !self.accepts_units() {
            return Vec::new();
        }
        let undecided = self.active_trials.undecided();
        let reason = |trial: TrialId| {
            if undecided.contains(&trial) {
                "waiting for the policy, which needs other trials' results"
            } else if self.is_suspect(trial) {
                "failed or lost repeatedly, and such trials run one at a time"
            } else if !self.can_load(trial) {
                "waiting for a node with the last checkpoint"
            } else if self.active_trials.is_waiting(trial) || self.next_process_must_wait() {
                "waiting for an earlier decision"
            } else {
                "waiting for a free slot with the data and the resources"
            }
        };
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        let all: BTreeSet<TrialId> =
            self.active_trials.trials().chain(undecided.iter().copied()).collect();
        for trial in all.into_iter().filter(|it| self.running.slot_of(*it).is_none()) {
            *counts.entry(reason(trial)).or_default() += 1;
        }
        let more = match self.study.trials.len() as u64 >= self.study.trials_max()
            || self.has_no_trials_left()
        {
            true => "no new trial is left in the budget",
            false => "new trials wait for the results of earlier ones",
        };
        let counted =
            |(why, count)| format!("{count} trial{} {why}", if count == 1 { "" } else { "s" });
        counts.into_iter().map(counted).chain([more.to_owned()]).collect()
    }

    /// The active trial whose unit was lost most often in a row, and how often.
    pub(crate) fn most_lost(&self) -> Option<(TrialId, u32)> {
        let losses = |trial| {
            let troubles = self.study.trial(trial)?.troubles.values();
            Some((trial, troubles.map(|trouble| trouble.losses).max()?))
        };
        // Ties go to the first trial.
        let most = self.active_trials.trials().filter_map(losses);
        most.reduce(|most, next| if next.1 > most.1 { next } else { most })
    }

    /// The longest-running unit, its start time, and its expected duration in milliseconds. Also
    /// `None` if no unit has finished yet.
    pub fn longest(&self) -> Option<(&UnitAttempt, Timestamp, u64)> {
        if !self.costs.has_observations() {
            return None;
        }
        let unit = self.running.all().min_by_key(|unit| unit.started)?;
        let each = self.costs.partition_millis(unit.attempt.unit.trial)
            * self.costs.slowness_of(unit.attempt.slot.node);
        Some((&unit.attempt, unit.started, (each * f64::from(unit.length)) as u64))
    }
}
