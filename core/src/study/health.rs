//! Which nodes fail this study where others succeed. Derived from the journal, so that every leader
//! and reader reaches the same verdict.
//!
//! An error is always confirmed on another node. NaN and timeouts are common in a search, so they
//! are confirmed only on a node that has not yet shown that it can get that far, and as a spot check
//! when a node gives several in a row.

use crate::ids::{Epoch, NodeId, TrialId};
use crate::unit::{Failure, Unit, UnitStep};
use std::collections::{BTreeMap, BTreeSet};

/// A node that has worked before is quarantined after this many confirmed errors: one may be flaky.
const CONFIRMED_MIN: usize = 2;

/// A node that has never worked while others do is quarantined after errors of this many trials,
/// without waiting for their confirmation.
const UNCONFIRMED_MIN: usize = 3;

/// After this many NaNs or timeouts in a row, a node's next one is confirmed.
const UNCHECKED_MAX: u32 = 2;

/// The most errors that are remembered of one node.
const ERRORS_MAX: usize = 32;

#[derive(Debug, Clone, PartialEq)]
struct NodeError {
    unit: Unit,
    message: String,
    /// The same unit has since succeeded on another node.
    confirmed: bool,
    is_nan_or_timeout: bool,
    /// The latest epoch in which the node has since trained, if this error was in a validation, and
    /// the other way round.
    other_step_done: Option<Epoch>,
}

/// Whether both units train, or both validate.
fn is_same_kind(a: Unit, b: Unit) -> bool {
    (a.step == UnitStep::Validate) == (b.step == UnitStep::Validate)
}

/// The NaNs and timeouts that a node was believed about, since it last got that far.
#[derive(Debug, Clone, PartialEq, Default)]
struct Streak {
    units: Vec<Unit>,
    /// How many came after the last one that another node reproduced.
    unchecked: u32,
}

/// The successes and errors of each node in one study.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Health {
    /// The latest epoch that each node has trained, and validated. Code may fail only late.
    trained: BTreeMap<NodeId, Epoch>,
    validated: BTreeMap<NodeId, Epoch>,
    /// The epochs in which nodes have had errors.
    erred: BTreeSet<(NodeId, Epoch)>,
    /// Errors that neither a later success of the node nor the end of the trial has explained.
    errors: BTreeMap<NodeId, Vec<NodeError>>,
    streaks: BTreeMap<NodeId, Streak>,
    /// The epochs in which a second node has reproduced a node's NaN or timeout.
    reproduced: BTreeSet<(NodeId, Epoch)>,
}

impl Health {
    /// The quarantined nodes, each with its latest error.
    pub fn quarantined(&self) -> impl Iterator<Item = (NodeId, &str)> {
        let quarantined = self.errors.iter().filter(|(node, _)| self.is_quarantined(**node));
        quarantined.filter_map(|(node, errors)| Some((*node, errors.last()?.message.as_str())))
    }

    /// Whether the node should get no units for now.
    pub fn is_quarantined(&self, node: NodeId) -> bool {
        let errors = self.errors.get(&node).into_iter().flatten();
        let is_alone =
            |error: &&NodeError| !self.has_done(node, error.unit) && self.any_has_done(error.unit);
        let trials: BTreeSet<TrialId> =
            errors.filter(is_alone).map(|error| error.unit.trial).collect();
        self.is_broken(node) || trials.len() >= UNCONFIRMED_MIN
    }

    /// Whether successes on other nodes have confirmed that its errors are its own fault.
    fn is_broken(&self, node: NodeId) -> bool {
        let errors = self.errors.get(&node).into_iter().flatten();
        let mut confirmed = errors.filter(|error| error.confirmed);
        confirmed.clone().count() >= CONFIRMED_MIN
            || confirmed.any(|error| !self.has_done(node, error.unit))
    }

    /// Whether the node is broken in a way that explains a failure of this unit. A node that fails
    /// only to validate, and has trained since, is not to blame for a failure in training.
    pub(crate) fn is_broken_for(&self, node: NodeId, unit: Unit) -> bool {
        let errors = self.errors.get(&node).into_iter().flatten();
        let mut confirmed = errors.filter(|error| error.confirmed);
        self.is_broken(node)
            && (confirmed.clone().any(|error| is_same_kind(error.unit, unit))
                || confirmed.all(|error| error.other_step_done < Some(unit.epoch)))
    }

    /// Whether the node has an error that is not explained yet.
    pub(crate) fn is_in_doubt(&self, node: NodeId) -> bool {
        self.errors.contains_key(&node)
    }

    /// Whether the node has finished a step of this kind, in this epoch or a later one.
    pub(crate) fn has_done(&self, node: NodeId, unit: Unit) -> bool {
        self.latest_epochs(unit.step).get(&node).is_some_and(|epoch| *epoch >= unit.epoch)
    }

    /// Whether this failure may be the node's fault, so that another node must confirm it.
    pub(crate) fn is_suspicious(&self, node: NodeId, unit: Unit, failure: &Failure) -> bool {
        failure.may_be_node_fault()
            || (failure.is_nan_or_timeout() && !self.is_believed(node, unit))
    }

    fn is_believed(&self, node: NodeId, unit: Unit) -> bool {
        let is_proven = self.has_done(node, unit)
            || (!self.any_has_done(unit) && self.reproduced.contains(&(node, unit.epoch)));
        let unchecked = self.streaks.get(&node).map_or(0, |streak| streak.unchecked);
        is_proven && !self.is_in_doubt(node) && unchecked < UNCHECKED_MAX
    }

    /// The trials that failed by an unconfirmed NaN or timeout on a node that has since turned out
    /// to cause them.
    pub(crate) fn wrongly_failed(&self) -> Vec<TrialId> {
        let is_faulty = |node: NodeId| {
            let mut errors = self.errors.get(&node).into_iter().flatten();
            errors.any(|error| error.confirmed && error.is_nan_or_timeout) && self.is_broken(node)
        };
        let streaks = self.streaks.iter().filter(|(node, _)| is_faulty(**node));
        streaks.flat_map(|(_, streak)| &streak.units).map(|unit| unit.trial).collect()
    }

    /// A node's NaN or timeout has ended a trial without confirmation.
    pub(super) fn believed(&mut self, node: NodeId, unit: Unit) {
        let streak = self.streaks.entry(node).or_default();
        if streak.units.len() >= ERRORS_MAX {
            streak.units.remove(0);
        }
        streak.units.push(unit);
        streak.unchecked += 1;
    }

    /// Several nodes have had a NaN or timeout in the same unit, and this is one of them.
    pub(super) fn reproduced(&mut self, node: NodeId, unit: Unit) {
        self.reproduced.insert((node, unit.epoch));
        if let Some(streak) = self.streaks.get_mut(&node) {
            streak.unchecked = 0;
        }
    }

    /// A trial runs again, so its failure needs no review.
    pub(super) fn trial_retried(&mut self, trial: TrialId) {
        for streak in self.streaks.values_mut() {
            streak.units.retain(|unit| unit.trial != trial);
        }
    }

    pub(crate) fn any_has_done(&self, unit: Unit) -> bool {
        self.latest_epochs(unit.step).values().any(|epoch| *epoch >= unit.epoch)
    }

    /// Whether all these nodes have had errors in the unit's epoch, and no node has got past it.
    pub fn fails_everywhere(&self, mut nodes: impl Iterator<Item = NodeId>, unit: Unit) -> bool {
        !self.any_has_done(unit) && nodes.all(|node| self.erred.contains(&(node, unit.epoch)))
    }

    /// Whether any trial has finished an epoch.
    pub(crate) fn has_result(&self) -> bool {
        !self.validated.is_empty()
    }

    fn latest_epochs(&self, step: UnitStep) -> &BTreeMap<NodeId, Epoch> {
        if step == UnitStep::Validate { &self.validated } else { &self.trained }
    }

    /// `unit` has failed on `node`, which may be at fault.
    pub fn failed(&mut self, node: NodeId, unit: Unit, failure: &Failure) {
        self.erred.insert((node, unit.epoch));
        let errors = self.errors.entry(node).or_default();
        errors.retain(|error| error.unit != unit);
        if errors.len() >= ERRORS_MAX {
            errors.remove(0);
        }
        let message = failure.to_string();
        let is_nan_or_timeout = failure.is_nan_or_timeout();
        errors.push(NodeError {
            unit,
            message,
            confirmed: false,
            is_nan_or_timeout,
            other_step_done: None,
        });
    }

    /// `node` has finished `unit`. A program that keeps its slot may fail only late, so only an epoch
    /// at least as late as an error clears it.
    pub fn succeeded(&mut self, node: NodeId, unit: Unit, keeps_slots: bool) {
        let validates = unit.step == UnitStep::Validate;
        let latest_epochs = if validates { &mut self.validated } else { &mut self.trained };
        let latest = latest_epochs.entry(node).or_insert(unit.epoch);
        *latest = unit.epoch.max(*latest);
        let reached = if keeps_slots { unit.epoch } else { Epoch(u32::MAX) };
        let is_cleared = |failed: &Unit| is_same_kind(*failed, unit) && failed.epoch <= reached;
        self.retain(|error_node, error| {
            error.confirmed |= error_node != node && error.unit == unit;
            if error_node == node && !is_same_kind(error.unit, unit) {
                error.other_step_done = error.other_step_done.max(Some(unit.epoch));
            }
            !(error_node == node && is_cleared(&error.unit))
        });
        if let Some(streak) = self.streaks.get_mut(&node) {
            streak.units.retain(|failed| !is_cleared(failed));
            if streak.units.is_empty() {
                self.streaks.remove(&node);
            }
        }
    }

    /// A trial has ended, so its open errors will never be confirmed.
    pub fn trial_ended(&mut self, trial: TrialId) {
        self.retain(|_, error| error.confirmed || error.unit.trial != trial);
    }

    fn retain(&mut self, mut keeps: impl FnMut(NodeId, &mut NodeError) -> bool) {
        self.errors.retain(|node, errors| {
            errors.retain_mut(|error| keeps(*node, error));
            !errors.is_empty()
        });
    }
}
