//! The auditor's state for one trial: its commits, checkpoints and decisions.

use super::{Violation, require};
use crate::ids::{Digest, Epoch, PartitionId, Seq};
use crate::record::{Commit, Decision};
use crate::trial::{Position, Trial};
use crate::unit::{Unit, UnitStep};
use std::collections::{BTreeMap, BTreeSet};

/// For how many epochs the checkpoints within an epoch are remembered: longer than a trial itself
/// remembers them.
const HISTORY_EPOCHS: u32 = 9;

/// The number of a study's partitions, and how many of them an epoch visits.
#[derive(Debug, Clone, Copy)]
pub(super) struct EpochShape {
    pub(super) partitions: u32,
    pub(super) visits: u32,
}

/// What the auditor knows about an active trial.
#[derive(Debug, Clone)]
pub(super) struct Account {
    epoch: Epoch,
    visited: Vec<PartitionId>,
    /// The partitions visited in the previous epoch.
    earlier: Vec<PartitionId>,
    validated: bool,
    states: BTreeMap<Position, Digest>,
    newest_record: Seq,
}

impl Account {
    /// A trial proposed by record `seq`.
    pub(super) fn new(seq: Seq) -> Self {
        Self {
            epoch: Epoch(1),
            visited: Vec::new(),
            earlier: Vec::new(),
            validated: false,
            states: BTreeMap::new(),
            newest_record: seq,
        }
    }

    /// A trial that is taken over with its existing progress.
    pub(super) fn of(trial: &Trial) -> Self {
        let checkpoints = trial.earlier_checkpoints().chain(&trial.checkpoints);
        let states = checkpoints.map(|c| (c.progress(), c.state)).collect();
        Self {
            epoch: trial.epoch,
            visited: trial.visited.clone(),
            earlier: trial.visited_before().to_vec(),
            validated: trial.undecided,
            states,
            newest_record: Seq(0),
        }
    }

    /// Requires record `seq` to be durable before any unit of the trial starts.
    pub(super) fn wait_for(&mut self, seq: Seq) {
        self.newest_record = seq;
    }

    pub(super) fn newest_record(&self) -> Seq {
        self.newest_record
    }

    /// The newest committed checkpoint.
    pub(super) fn state(&self) -> Option<Digest> {
        self.states.last_key_value().map(|(_, state)| *state)
    }

    /// Checks that `unit` is a valid next unit.
    pub(super) fn check_next(&self, unit: &Unit, shape: EpochShape) -> Result<(), Violation> {
        let EpochShape { partitions, visits } = shape;
        require(1, unit.epoch == self.epoch && !self.validated, || {
            format!("{unit}, but the trial is in {}, validated: {}", self.epoch, self.validated)
        })?;
        match unit.step {
            UnitStep::Train(partition) => {
                let fresh = partition.0 < partitions
                    && !self.visited.contains(&partition)
                    && self.visited.len() < visits as usize;
                require(1, fresh, || format!("{unit} is committed already, or no such partition"))
            }
            UnitStep::Validate => require(6, self.visited.len() == visits as usize, || {
                format!("{unit} after {} of {visits} partitions", self.visited.len())
            }),
        }
    }

    pub(super) fn commit(
        &mut self,
        commit: &Commit,
        shape: EpochShape,
        seq: Seq,
    ) -> Result<(), Violation> {
        self.check_next(&commit.unit, shape)?;
        self.newest_record = seq;
        match commit.unit.step {
            UnitStep::Validate => self.validated = true,
            UnitStep::Train(_) if commit.output.is_snapshot() => {
                let number = self.states.last_key_value().map_or(0, |(last, _)| last.2) + 1;
                self.states.insert((self.epoch, 0, number), commit.output.state);
            }
            UnitStep::Train(_) => {
                self.visited.extend(commit.partitions());
                let count = self.visited.len();
                let is_distinct = || self.visited.iter().collect::<BTreeSet<_>>().len() == count;
                let is_fresh = commit.output.onward().is_empty() || is_distinct();
                require(1, is_fresh && count <= shape.visits as usize, || {
                    format!("{} has trained on a partition twice, or on too many", commit.unit)
                })?;
                if commit.output.visit().is_some_and(|visit| visit.skips_rest) {
                    // No unit follows in this epoch, so it does not matter which they are.
                    self.visited.resize(shape.visits as usize, PartitionId(u32::MAX));
                }
                let progress = (self.epoch, self.visited.len() as u32, 0);
                self.states.insert(progress, commit.output.state);
            }
        }
        Ok(())
    }

    pub(super) fn decide(
        &mut self,
        epoch: Epoch,
        decision: Decision,
        seq: Seq,
    ) -> Result<(), Violation> {
        require(6, self.validated && epoch == self.epoch, || {
            format!("{epoch} is decided in {}, validated: {}", self.epoch, self.validated)
        })?;
        self.newest_record = seq;
        self.validated = false;
        if decision == Decision::Continue {
            self.epoch = Epoch(epoch.0 + 1);
            self.earlier = std::mem::take(&mut self.visited);
            let old = Epoch(epoch.0.saturating_sub(HISTORY_EPOCHS));
            let within = (old, 0, 0)..(old, self.earlier.len() as u32, 0);
            self.states.extract_if(within, |_, _| true).for_each(drop);
        }
        Ok(())
    }

    pub(super) fn roll_back(&mut self, target: Position, seq: Seq) {
        let (epoch, visited, _) = target;
        if epoch < self.epoch {
            self.visited = std::mem::take(&mut self.earlier);
        }
        self.epoch = epoch;
        self.visited.truncate(visited as usize);
        self.validated = false;
        self.states.retain(|progress, _| *progress <= target);
        self.newest_record = seq;
    }
}
