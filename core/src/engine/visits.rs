//! Offers units their routes, and learns from how far they came.

use super::costs::UnitKind;
use super::{Command, Engine, UnitAttempt};
use crate::ids::{NodeId, SlotId};
use crate::unit::{UnitOutput, UnitStep};
use crate::visit::Route;

impl Engine {
    /// The route of a training unit; `None` if each unit of this study is one partition.
    pub(super) fn route_of(&self, attempt: &UnitAttempt) -> Option<Route> {
        let UnitStep::Train(first) = attempt.unit.step else { return None };
        let trial = self.study.trial(attempt.unit.trial);
        let trial = trial.filter(|_| self.study.trains_in_visits())?;
        let (node, cost) = (attempt.slot.node, self.costs.trial_millis(trial.id));
        Some(self.study.route(trial, first, |partition, begins_visit| {
            let step = UnitStep::Train(partition);
            match begins_visit {
                true => self.planner.stays(&self.view, node, step, cost),
                false => self.view.serves(node, step),
            }
        }))
    }

    /// Notes how many partitions a running unit may train on.
    pub(super) fn note_route(&mut self, slot: SlotId, route: Option<&Route>) {
        if let Some(route) = route {
            self.running.set_length(slot, route.partitions().count() as u32);
        }
    }

    /// Asks the units on one node, or on all, to save after their current partition.
    pub(super) fn shorten_units(&mut self, node: Option<NodeId>) {
        if self.study.trains_in_visits() {
            for attempt in self.running.shorten(node) {
                self.outbox.push(Command::ShortenUnit(attempt));
            }
        }
    }

    /// Units of different lengths are compared by their training time for one partition.
    pub(super) fn observe_cost(
        &mut self,
        attempt: &UnitAttempt,
        kind: UnitKind,
        output: &UnitOutput,
    ) {
        let length = 1 + output.onward().len() as u64;
        if output.visit().is_some() {
            self.costs.observe_length(length);
        }
        self.costs.observe(attempt.unit.trial, attempt.slot, kind, working_millis(output) / length);
    }
}

/// A unit's duration, without what does not grow with its number of partitions.
pub(super) fn working_millis(output: &UnitOutput) -> u64 {
    output.visit().map_or(output.millis, |visit| visit.time.training)
}
