//! Handles node events: joins, departures and stored checkpoints.

use super::stalls::STALL_MILLIS_MAX;
use super::{Engine, Event};
use crate::ids::{Digest, NodeId, SlotId, Timestamp, TrialId};
use crate::membership::Offer;
use crate::record::Pause;
use crate::study::Phase;

impl Engine {
    pub(super) fn node_joined(&mut self, node: NodeId, incarnation: u64, offer: Offer) {
        if self.view.node(node).is_some_and(|member| member.is_alive_with(incarnation, &offer)) {
            return;
        }
        if let Some(earlier) = self
            .view
            .node(node)
            .map(|member| member.incarnation_number)
            .filter(|b| *b < incarnation)
        {
            self.node_left(node, earlier);
        }
        let is_first_node = self.view.is_empty();
        let is_new = self.view.node(node).is_none();
        let slot_count = offer.slots;
        if !self.view.join(node, incarnation, offer) {
            return;
        }
        // A new node's slots count as long idle, so that they do not wait for a better trial.
        let idle_since = if is_new { Timestamp(0) } else { self.now };
        self.with_planner(|planner, situation| planner.node_changed(node, idle_since, situation));
        // Slots beyond the new offer are lost, with their units.
        let gone = |slot: &SlotId| slot.index >= slot_count;
        for slot in self.running.slots_of(node).into_iter().filter(gone) {
            self.slot_lost(slot);
        }
        if is_first_node {
            self.active_trials.extend_missing_deadlines(Timestamp(self.now.0 + STALL_MILLIS_MAX));
        }
        if is_new && self.view.len() == 2 {
            let first = self.view.nodes().map(|(id, _)| id).find(|id| *id != node);
            if let Some(first) = first {
                self.watch_units_on(first);
            }
        }
        for trial in self.active_trials.missing_of(node) {
            self.active_trials.mark_found(trial);
            self.queue_trial(trial);
        }
        let waits_for_data = matches!(self.study.phase, Phase::Paused(Pause::DataLost(_)));
        let has_data = || self.stalls.lost_data(&self.study, &self.view).is_none();
        if waits_for_data && !self.control.is_pausing() && has_data() {
            self.apply_event(Event::ResumeRequested);
        }
    }

    pub(super) fn node_left(&mut self, node: NodeId, incarnation: u64) {
        if self.view.leave(node, incarnation).is_none() {
            return;
        }
        self.costs.forget_node(node);
        // Restarting a node is the usual end of its repair.
        self.exclusions.probe_now(Some(node));
        for slot in self.running.slots_of(node) {
            self.slot_lost(slot);
        }
        self.evict_all(Some(node));
        self.checkpoints.lose_node(node);
        let now = self.now;
        self.with_planner(|planner, situation| planner.node_changed(node, now, situation));
        let idle =
            self.active_trials.trials().filter(|trial| self.running.slot_of(*trial).is_none());
        let idle: Vec<TrialId> = idle.collect();
        for trial in idle {
            self.roll_back_if_lost(trial);
        }
        // The remaining trials that were placed there have copies elsewhere.
        for trial in self.planner.placed_on(node) {
            self.queue_trial(trial);
        }
    }

    /// Sets a node's numerics class, which is recorded with its units if it differs from this
    /// term's.
    pub(crate) fn set_class(&mut self, node: NodeId, class: Digest) {
        self.other_classes.remove(&node);
        let is_other = self.study.numerics.last() != Some(&class);
        if is_other {
            self.other_classes.insert(node, class);
        }
    }

    /// Lets a full node take units again.
    pub(super) fn reopen(&mut self, node: NodeId) {
        self.change_node(node, |view| view.reopen(node));
    }

    pub(super) fn state_stored(&mut self, node: NodeId, state: Digest) {
        if self.view.node(node).is_none() || !self.checkpoints.add_copy_if_needed(node, state) {
            return;
        }
        self.checkpoints.mark_copies_changed(&state);
        for id in self.checkpoints.owners(&state) {
            let newest = self.study.trial(id).and_then(|trial| trial.newest());
            if newest.is_none_or(|newest| newest.state != state) {
                continue;
            }
            // Its older checkpoints would take the space of shards until its next commit.
            if self.study.creation.manifest.is_cached() {
                self.checkpoints.update(&self.study, id, self.records.newest(), &self.view);
                self.release_checkpoints();
            }
            if let Some(slot) = self.running.slot_of(id).filter(|slot| slot.node == node) {
                self.watch_unit(slot);
            }
            if self.active_trials.mark_found(id) {
                self.queue_trial(id);
            } else {
                self.planner.copied(id, node);
            }
        }
    }
}
