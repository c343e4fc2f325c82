//! Recent node failures and the trials that were running, as evidence for whether a lost unit
//! caused its node's crash. Where nodes fail often leaders do too, so a new leader starts from the
//! study's records.

use super::{Engine, UnitAttempt};
use crate::ids::{NodeId, Timestamp, TrialId};
use crate::membership::NodeStatus;
use crate::study::{Loss, Study};
use crate::trouble::Others;
use std::collections::VecDeque;

/// The minimum lookback window, in milliseconds. The window is also at least twice the unit's
/// duration.
const LOOKBACK_MILLIS_MIN: u64 = 30_000;

/// How many node failures are remembered.
const FAILURES_MAX: usize = 64;

/// The end of an incarnation of a node.
#[derive(Debug)]
struct NodeFailure {
    at: Timestamp,
    node: NodeId,
    /// The trials that had a unit running on it.
    trials: Vec<TrialId>,
    /// One of them may have been the cause: its unit had failed before.
    suspect: bool,
}

/// Recent node failures.
#[derive(Debug, Default)]
pub(super) struct NodeFailures {
    /// Oldest first.
    recent: VecDeque<NodeFailure>,
    /// The latest failure in which another study lost a unit too.
    shared_with_other_study: Option<(Timestamp, NodeId)>,
}

impl NodeFailures {
    /// Rebuilds the failures before this term from the study's records.
    pub(super) fn of(study: &Study) -> Self {
        let mut failures = Self::default();
        for Loss { at, node, trial, suspect } in study.losses().copied() {
            match failures
                .recent
                .back_mut()
                .filter(|failure| (failure.at, failure.node) == (at, node))
            {
                Some(failure) => {
                    failure.trials.push(trial);
                    failure.suspect |= suspect;
                }
                None => failures.add(NodeFailure { at, node, trials: vec![trial], suspect }),
            }
        }
        failures
    }

    fn add(&mut self, failure: NodeFailure) {
        if self.recent.len() >= FAILURES_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(failure);
    }

    /// How many nodes have failed since `since` that ran neither `trial` nor any suspect trial.
    fn count_unrelated(&self, trial: TrialId, since: Timestamp) -> u32 {
        let recent = self.recent.iter().filter(|failure| failure.at >= since);
        recent.filter(|failure| !failure.suspect && !failure.trials.contains(&trial)).count() as u32
    }

    /// Whether other trials, of any study, were lost in the same failure as this one.
    fn was_shared(&self, trial: TrialId, node: NodeId, now: Timestamp) -> bool {
        let last = self.recent.back().filter(|failure| (failure.at, failure.node) == (now, node));
        last.is_some_and(|failure| failure.trials.len() > 1 && failure.trials.contains(&trial))
            || self.shared_with_other_study == Some((now, node))
    }
}

impl Engine {
    /// Notes that an incarnation of a node has ended. Call it before its units are reclaimed.
    pub(super) fn note_node_failure(&mut self, node: NodeId) {
        let slots = self.running.slots_of(node).into_iter();
        let ran: Vec<_> = slots.filter_map(|slot| self.running.get(slot)).collect();
        let trials = ran.iter().map(|assignment| assignment.attempt.unit.trial).collect();
        let suspect = ran.iter().any(|assignment| assignment.suspect);
        self.node_failures.add(NodeFailure { at: self.now, node, trials, suspect });
    }

    /// Notes that a node that is about to be reported lost also ran a unit of another study.
    pub(crate) fn note_shared_failure(&mut self, node: NodeId, now: Timestamp) {
        self.now = self.now.max(now);
        self.node_failures.shared_with_other_study = Some((self.now, node));
    }

    /// How other nodes fared while this attempt was lost.
    pub(super) fn others_of(&self, attempt: &UnitAttempt) -> Others {
        let trial = attempt.unit.trial;
        let node = attempt.slot.node;
        let unit_millis = self.costs.millis_on(trial, node) as u64;
        let lookback = (2 * unit_millis).max(LOOKBACK_MILLIS_MIN);
        let lost = self
            .node_failures
            .count_unrelated(trial, Timestamp(self.now.0.saturating_sub(lookback)));
        let survivors = self
            .view
            .nodes()
            .filter(|(id, other)| *id != node && other.standing != NodeStatus::Suspected);
        // This leader did not see the loss, and the nodes that are up now may have restarted since.
        let is_inherited = self.attempts.is_inherited_failure(attempt);
        let stayed = if is_inherited { 0 } else { survivors.count() as u32 };
        // Another unit that was lost on the same node is an equally likely cause.
        let colocated = u32::from(self.node_failures.was_shared(trial, node, self.now));
        Others { stayed: stayed + colocated, lost: lost + colocated }
    }
}
