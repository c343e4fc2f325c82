//! The order of a trial's remaining partitions, and which of them one unit may train on.

use super::Study;
use crate::hop;
use crate::ids::{Epoch, PartitionId, TrialId};
use crate::record::{Commit, Manifest};
use crate::spec::PartitionOrder;
use crate::trial::Trial;
use crate::unit::{UnitOutput, UnitStep};
use crate::visit::Route;
use std::collections::BTreeSet;

/// A route gets no further visit once it is this long, which bounds the size of the leader's command.
const ROUTE_MAX: usize = 4096;
const LATER_MAX: usize = 32;

/// With shards: the partitions at which consecutive trials start a fixed cycle.
pub(super) fn starts(manifest: &Manifest) -> Vec<u32> {
    let Some(shards) = &manifest.shards else { return Vec::new() };
    let shares = shards.shares();
    if shares.is_empty() {
        return hop::spread_starts(shards.partitions.len() as u32);
    }
    let spread = hop::spread_starts(shares.len() as u32);
    spread.into_iter().map(|share| shares[share as usize][0].start).collect()
}

impl Study {
    /// A trial starts a fixed cycle where the one of this number would in [`hop::rotation_order`].
    pub(super) fn start_of(&self, trial: &Trial) -> TrialId {
        let start = self.starts.get(trial.id.0 as usize % self.starts.len().max(1));
        start.map_or(trial.id, |partition| TrialId(*partition))
    }

    /// The partitions that a trial's epoch has left, in the order of its cycle.
    pub(crate) fn rest_of_epoch(&self, trial: &Trial) -> Vec<PartitionId> {
        if let Some(shuffle) = &self.shuffle {
            return shuffle.order(trial.id, trial.epoch).skip(trial.visited.len()).collect();
        }
        let (partitions, visits) = (self.partitions(), self.visits_per_epoch());
        let first = hop::first_of_epoch(self.start_of(trial), trial.epoch, visits, partitions);
        let visited: BTreeSet<&PartitionId> = trial.visited.iter().collect();
        let due = (first.0..first.0 + visits).map(|position| PartitionId(position % partitions));
        due.filter(|partition| !visited.contains(partition)).collect()
    }

    /// See [`Spec::trains_in_visits`](crate::spec::Spec::trains_in_visits).
    pub(crate) fn trains_in_visits(&self) -> bool {
        self.creation.spec.trains_in_visits.is_some()
    }

    /// Where a trial that trains in visits goes on, if it has finished all but the validation of its epoch.
    pub(crate) fn first_of_next_epoch(&self, trial: &Trial) -> Option<PartitionId> {
        let (visits, next) = (self.visits_per_epoch(), Epoch(trial.epoch.0 + 1));
        let is_known =
            self.trains_in_visits() && self.creation.spec.order == PartitionOrder::Rotation;
        if !is_known || !trial.is_at_boundary(visits) || next.0 > self.epochs_of(trial) {
            return None;
        }
        match &self.shuffle {
            Some(shuffle) => shuffle.order(trial.id, next).next(),
            None => {
                Some(hop::first_of_epoch(self.start_of(trial), next, visits, self.partitions()))
            }
        }
    }

    /// The route of a unit that starts with `first`. It goes on while `is_here` accepts the next partition,
    /// which is told whether that begins a visit. It always includes the whole of its last visit.
    pub fn route(
        &self,
        trial: &Trial,
        first: PartitionId,
        mut is_here: impl FnMut(PartitionId, bool) -> bool,
    ) -> Route {
        let mut rest = self.rest_of_epoch(trial);
        let left_in_epoch = rest.len() as u32;
        let position = rest.iter().position(|it| *it == first);
        rest.rotate_left(position.unwrap_or(0));
        let ranges = self.creation.manifest.shares().concat();
        let visit_of = |partition: &PartitionId| match ranges.is_empty() {
            true => partition.0 as usize,
            false => ranges.partition_point(|visit| visit.end <= partition.0),
        };
        let mut route = Route { left_in_epoch, ..Route::default() };
        for visit in rest.chunk_by(|a, b| visit_of(a) == visit_of(b)) {
            if !route.visits.is_empty() && !is_here(visit[0], true) {
                match self.creation.spec.order {
                    PartitionOrder::Rotation => break,
                    PartitionOrder::Free => continue,
                }
            }
            let placed = 1 + visit[1..].iter().take_while(|it| is_here(**it, false)).count();
            route.placed += placed as u32;
            route.visits.push(visit.to_vec());
            if placed < visit.len() || route.placed as usize >= ROUTE_MAX {
                break;
            }
        }
        if self.creation.manifest.is_cached() {
            let routed: BTreeSet<PartitionId> =
                route.partitions().take(route.placed as usize).collect();
            let later = rest.into_iter().filter(|it| !routed.contains(it) && is_here(*it, false));
            route.later = later.take(LATER_MAX).collect();
        }
        route
    }

    /// The route of a unit that runs outside an engine: to the end of the epoch, or exactly as far as the
    /// `recorded` one went. `None` if the unit is a single partition or a validation.
    pub fn local_route(
        &self,
        trial: &Trial,
        step: UnitStep,
        recorded: Option<&Commit>,
    ) -> Option<Route> {
        let UnitStep::Train(first) = step else { return None };
        let trained: Option<BTreeSet<PartitionId>> = recorded.map(|it| it.partitions().collect());
        let is_due = |partition, _| trained.as_ref().is_none_or(|it| it.contains(&partition));
        let route = || Route { is_replay: recorded.is_some(), ..self.route(trial, first, is_due) };
        self.trains_in_visits().then(route)
    }

    /// Why a unit cannot have trained on the further partitions of its output; `None` if it can.
    pub(crate) fn onward_rejection(
        &self,
        trial: &Trial,
        step: UnitStep,
        output: &UnitOutput,
    ) -> Option<String> {
        output.visit()?;
        let UnitStep::Train(first) = step else { return Some("it is a validation".to_owned()) };
        let mut open: BTreeSet<PartitionId> = self.rest_of_epoch(trial).into_iter().collect();
        let mut all = [first].into_iter().chain(output.onward().iter().map(|pass| pass.partition));
        all.find(|partition| !open.remove(partition)).map(|it| format!("{it} is not due"))
    }

    /// Completes the epoch of a trial whose code has left its loop, before the commit is applied.
    pub(super) fn skipped_by(&self, trial: &Trial, commit: &Commit) -> Vec<PartitionId> {
        if !commit.output.visit().is_some_and(|visit| visit.skips_rest) {
            return Vec::new();
        }
        let trained: BTreeSet<PartitionId> = commit.partitions().collect();
        self.rest_of_epoch(trial).into_iter().filter(|it| !trained.contains(it)).collect()
    }
}

impl Commit {
    /// The partitions that it has trained on, in order.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        let first = if let UnitStep::Train(first) = self.unit.step { Some(first) } else { None };
        first.into_iter().chain(self.output.onward().iter().map(|pass| pass.partition))
    }
}
