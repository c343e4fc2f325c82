//! One trial's state: configuration, progress, checkpoints, results. It changes only by applying
//! records; it validates the next step but never chooses it.

mod annotations;
mod ranking;
mod steering;

pub(crate) use annotations::Definition;
pub use ranking::Best;

use crate::ids::{Digest, Epoch, Fence, NodeId, PartitionId, TrialId};
use crate::program::Exit;
use crate::record::{Commit, Decision, Origin, TrialEnd};
use crate::spec::{Objective, Spec};
use crate::study::standings::Standing;
use crate::trouble::{FailureCounts, Others};
use crate::unit::{Failure, Metrics, Unit, UnitStep};
use crate::value::Config;
use std::collections::{BTreeMap, BTreeSet};

/// How many of its newest checkpoints a trial remembers; the leader decides which of them are kept.
const RECENT_CHECKPOINTS: usize = 8;

/// A trial's checkpoint, with the progress at which it was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Checkpoint {
    /// The blob's digest.
    pub state: Digest,
    pub bytes: u64,
    /// The epoch in which it was made.
    pub epoch: Epoch,
    /// How many partitions of that epoch it has seen.
    pub visited: u32,
    /// The node that produced it.
    pub node: NodeId,
}

impl Checkpoint {
    /// Orders a trial's checkpoints from oldest to newest.
    pub(crate) fn progress(&self) -> (Epoch, u32) {
        (self.epoch, self.visited)
    }

    /// The epoch and number of visited partitions at which a trial resumes from it: mid-epoch, or
    /// at the start of the next epoch.
    pub fn resumes_at(&self, partitions: u32) -> (Epoch, u32) {
        if self.visited >= partitions {
            (Epoch(self.epoch.0 + 1), 0)
        } else {
            (self.epoch, self.visited)
        }
    }
}

/// Whether the checkpoint at `index` is followed by one of a later epoch.
fn ends_epoch(checkpoints: &[Checkpoint], index: usize) -> bool {
    checkpoints.get(index + 1).is_some_and(|next| next.epoch > checkpoints[index].epoch)
}

/// The result of one epoch of a trial.
#[derive(Debug, Clone, PartialEq)]
pub struct EpochResult {
    pub epoch: Epoch,
    /// The validation metrics and `train_loss`, the mean loss over the rows trained on.
    pub metrics: Metrics,
    /// The checkpoint that was validated.
    pub state: Digest,
    /// What the trial is compared by, if it has the study's objective.
    pub standing: Option<Standing>,
    /// The printed line that the objective was read from.
    pub source_line: Option<String>,
    /// The revision of the study that it was validated with.
    pub revision: u32,
}

/// A trial.
#[derive(Debug, Clone, PartialEq)]
pub struct Trial {
    /// Its number.
    pub id: TrialId,
    /// Its complete configuration.
    pub config: Config,
    /// In a population, or for a clone with weights: the donor trial, and the epoch of the checkpoint
    /// that this one started from.
    pub from: Option<(TrialId, Epoch)>,
    /// Set if it repeats or clones an earlier trial.
    pub origin: Option<Origin>,
    /// Its last epoch, if a user has set that. It is then not pruned.
    pub own_epochs: Option<u32>,
    /// A user has excluded it from the ranking, so it has no `best`.
    pub is_excluded: bool,
    /// How it ended; `None` while it is active.
    pub end: Option<TrialEnd>,
    /// The epoch it is in, from 1.
    pub epoch: Epoch,
    /// The partitions visited in this epoch, in order.
    pub visited: Vec<PartitionId>,
    /// The checkpoints that an active trial may resume from, oldest first: the last epoch boundary
    /// and the newest ones. Most are no longer stored, see [`Trial::needed`].
    pub checkpoints: Vec<Checkpoint>,
    /// The end-of-epoch checkpoints that are older than `checkpoints`, oldest first. The leader keeps
    /// one of them stored while no newer one is replicated.
    pub(crate) earlier_epochs: Vec<Checkpoint>,
    /// The same for the mid-epoch checkpoints of this epoch and the previous one.
    pub(crate) earlier_units: Vec<Checkpoint>,
    /// End-of-epoch checkpoints that PBT successors may still start from.
    pub pinned: Vec<Checkpoint>,
    /// Validated epochs, in order.
    pub results: Vec<EpochResult>,
    /// The result that ranks it.
    pub best: Option<Best>,
    /// Whether the current epoch is validated and waits for the policy.
    pub undecided: bool,
    /// The last epoch that the policy has decided; it is not decided again after a rollback.
    pub decided: Epoch,
    /// The failure counts of units that are still to be done, perhaps after older units that a
    /// rollback has reopened.
    pub troubles: BTreeMap<Unit, FailureCounts>,
    /// The fence of the newest failed attempt; attempts up to it are superseded.
    pub failed: Option<Fence>,
    /// The attempt that was last lost with its node. If it is also `failed`, it may still be running.
    pub(crate) lost: Option<Fence>,
    /// The unit that last failed with an error that may be a node's fault, and the nodes on which
    /// it failed.
    pub(crate) failed_on: Option<(Unit, BTreeSet<NodeId>)>,
    /// The newest committed checkpoint: the trial's final one once it has ended.
    pub last_state: Option<Digest>,
    /// How its program finished, once it has.
    pub exit: Option<Exit>,
    /// How long its units have run since it was proposed or retried.
    pub compute_millis: u64,
    /// What its function has stored besides metrics, each value as JSON.
    pub attributes: BTreeMap<String, String>,
    /// The revision of the study that it runs with.
    pub revision: u32,
    /// The revision that it started with: lower than `revision` if it continued from a checkpoint
    /// of earlier code.
    pub first_revision: u32,
    /// The [`EpochResult::source_line`] of the epoch that is to be validated.
    source_line: Option<String>,
    /// Set in a dynamic space.
    pub(crate) definition: Option<Box<Definition>>,
    /// Its best epoch, whatever ranks it.
    pub(crate) peak: Option<Best>,
    /// The checkpoint of `best`, while the trial runs or is among [`Spec::keep`].
    pub(crate) kept_best: Option<Checkpoint>,
    /// Whether it is a program that can continue from a checkpoint.
    pub(crate) resumable: bool,
    /// By checkpoint; see [`crate::program::ProgramOutput::file_order`].
    pub(crate) file_orders: BTreeMap<Digest, Vec<u32>>,
    /// Its `best` while it is excluded.
    excluded_best: Option<Best>,
    /// The study's best checkpoint when this trial, its owner, was excluded. It is kept for an undo,
    /// since another device or release cannot retrain it.
    pub(crate) kept_for_undo: Option<Digest>,
    /// A user has stopped it, and may resume it.
    is_stopped_by_user: bool,
    /// The result of `best` where `results` lacks it: after a rollback, or a return value.
    best_override: Option<EpochResult>,
    /// Mean loss and rows of each visit of this epoch.
    losses: Vec<(f64, f64)>,
    /// Visits and losses of the epoch before, to which the trial may have to roll back.
    previous_epoch: (Vec<PartitionId>, Vec<(f64, f64)>),
}

impl Trial {
    /// A trial that has not run yet.
    pub fn new(id: TrialId, config: Config) -> Self {
        Self {
            id,
            config,
            from: None,
            origin: None,
            own_epochs: None,
            is_excluded: false,
            end: None,
            epoch: Epoch(1),
            visited: Vec::new(),
            checkpoints: Vec::new(),
            earlier_epochs: Vec::new(),
            earlier_units: Vec::new(),
            pinned: Vec::new(),
            results: Vec::new(),
            best: None,
            undecided: false,
            decided: Epoch(0),
            troubles: BTreeMap::new(),
            failed: None,
            lost: None,
            failed_on: None,
            last_state: None,
            exit: None,
            compute_millis: 0,
            attributes: BTreeMap::new(),
            revision: 1,
            first_revision: 1,
            source_line: None,
            definition: None,
            peak: None,
            kept_best: None,
            resumable: false,
            file_orders: BTreeMap::new(),
            excluded_best: None,
            kept_for_undo: None,
            is_stopped_by_user: false,
            best_override: None,
            losses: Vec::new(),
            previous_epoch: Default::default(),
        }
    }

    /// A trial that starts from a checkpoint of `donor`.
    pub(crate) fn from_donor(
        id: TrialId,
        config: Config,
        donor: TrialId,
        state: Checkpoint,
    ) -> Self {
        let epoch = Epoch(state.epoch.0 + 1);
        let from = Some((donor, state.epoch));
        Self {
            from,
            epoch,
            checkpoints: vec![state],
            last_state: Some(state.state),
            ..Self::new(id, config)
        }
    }

    /// The epoch after which its own results start: 0, or the epoch of its donor's checkpoint.
    pub fn start_epoch(&self) -> Epoch {
        self.from.map_or(Epoch(0), |(_, epoch)| epoch)
    }

    /// The last epoch that it has validated.
    pub fn last_epoch(&self) -> Epoch {
        self.results.last().map_or(self.start_epoch(), |result| result.epoch)
    }

    /// The metrics of the best checkpoint. An epoch that was retrained may have given other ones.
    pub fn best_result(&self) -> Option<&EpochResult> {
        let best = self.best?;
        self.best_override.iter().chain(&self.results).find(|result| result.epoch == best.epoch)
    }

    /// The checkpoint that the next unit starts from; `None` for an untrained model.
    pub fn newest(&self) -> Option<&Checkpoint> {
        self.checkpoints.last()
    }

    /// Whether the trial has visited all `partitions` of its epoch and is to be validated.
    pub fn is_at_boundary(&self, partitions: u32) -> bool {
        self.visited.len() >= partitions as usize
    }

    /// Why `unit` cannot be this trial's next; `None` if it can.
    pub fn rejection_reason(&self, unit: &Unit, partitions: u32) -> Option<String> {
        if self.end.is_some() {
            return Some("the trial has ended".to_owned());
        }
        if unit.epoch != self.epoch {
            return Some(format!("the trial is in {}", self.epoch));
        }
        if self.undecided {
            return Some(format!("{} is waiting for a decision", self.epoch));
        }
        match unit.step {
            UnitStep::Validate if !self.is_at_boundary(partitions) => {
                Some(format!("only {} of {partitions} partitions are visited", self.visited.len()))
            }
            UnitStep::Train(partition) if partition.0 >= partitions => {
                Some(format!("there are only {partitions} partitions"))
            }
            UnitStep::Train(partition) if self.visited.contains(&partition) => {
                Some("it is already committed".to_owned())
            }
            _ => None,
        }
    }

    /// The partitions visited in the previous epoch, while a rollback may need them.
    pub fn visited_before(&self) -> &[PartitionId] {
        &self.previous_epoch.0
    }

    /// Applies a result that [`Trial::rejection_reason`] accepts.
    pub(crate) fn commit(&mut self, commit: &Commit, spec: &Spec, loss_breaks_ties: bool) {
        self.troubles.remove(&commit.unit);
        self.failed_on.take_if(|(unit, _)| *unit == commit.unit);
        self.compute_millis = self.compute_millis.saturating_add(commit.output.millis);
        match commit.unit.step {
            UnitStep::Train(partition) => self.commit_training(partition, commit),
            UnitStep::Validate => self.commit_validation(commit, spec, loss_breaks_ties),
        }
    }

    fn commit_training(&mut self, partition: PartitionId, commit: &Commit) {
        let metric = |name: &str| commit.output.metrics.get(name).copied().unwrap_or(0.0);
        if let Some(program) = &commit.output.program {
            (self.exit, self.resumable) = (program.exit.clone(), program.resumable);
            self.source_line.clone_from(&program.source_line);
            self.file_orders
                .extend(program.file_order.clone().map(|order| (commit.output.state, order)));
        }
        self.visited.push(partition);
        self.losses.push((metric("loss"), metric("rows")));
        self.last_state = Some(commit.output.state);
        self.checkpoints.push(Checkpoint {
            state: commit.output.state,
            bytes: commit.output.bytes,
            epoch: self.epoch,
            visited: self.visited.len() as u32,
            node: commit.slot.node,
        });
        self.trim_checkpoints();
    }

    fn commit_validation(&mut self, commit: &Commit, spec: &Spec, loss_breaks_ties: bool) {
        let mut metrics = commit.output.metrics.clone();
        if let Some(loss) = self.training_loss() {
            metrics.insert("train_loss".to_owned(), loss);
        }
        let is_feasible = ranking::is_within_limits(&metrics, spec);
        let state = commit.output.state;
        let standing = self.standing(&metrics, is_feasible, &spec.objective);
        let source_line = self.source_line.take();
        self.results.push(EpochResult {
            epoch: self.epoch,
            metrics,
            state,
            standing,
            source_line,
            revision: self.revision,
        });
        self.best_override.take_if(|undone| self.results.last() == Some(undone));
        self.undecided = true;
        self.rank_epoch(spec, loss_breaks_ties);
    }

    /// Keeps the recent checkpoints, and the one that this epoch started from. Visits are only
    /// known for this epoch and the previous one, so of older epochs only the final checkpoints are
    /// useful.
    fn trim_checkpoints(&mut self) {
        let all = std::mem::take(&mut self.checkpoints);
        let boundary = all.iter().rposition(|c| c.epoch < self.epoch);
        let recent = all.len().saturating_sub(RECENT_CHECKPOINTS);
        for (index, checkpoint) in all.iter().enumerate() {
            let ends_epoch = ends_epoch(&all, index);
            let is_useful = ends_epoch || checkpoint.epoch.0 + 1 >= self.epoch.0;
            if Some(index) == boundary || (index >= recent && is_useful) {
                self.checkpoints.push(*checkpoint);
            } else if ends_epoch {
                self.earlier_epochs.push(*checkpoint);
            } else {
                self.earlier_units.push(*checkpoint);
            }
        }
        let expired = self.earlier_units.partition_point(|c| c.epoch.0 + 1 < self.epoch.0);
        self.earlier_units.drain(..expired);
    }

    /// The checkpoints that it can roll back to besides those in `checkpoints`.
    pub(crate) fn earlier_checkpoints(&self) -> impl Iterator<Item = &Checkpoint> {
        self.earlier_epochs.iter().chain(&self.earlier_units)
    }

    /// The checkpoints that are always kept: the newest two, and the one that this epoch started
    /// from.
    pub fn needed(&self) -> impl Iterator<Item = &Checkpoint> {
        let newest = self.checkpoints.len().saturating_sub(2);
        let boundary = self.checkpoints.iter().rposition(|c| c.epoch < self.epoch);
        let numbered = self.checkpoints.iter().enumerate();
        numbered.filter(move |(at, _)| *at >= newest || Some(*at) == boundary).map(|(_, c)| c)
    }

    /// The checkpoints that outlive the trial: those that successors may start from, and its last
    /// one in case it gets more epochs or is retried. A top trial also keeps its best one.
    pub fn lasting(&self) -> impl Iterator<Item = &Checkpoint> {
        let newest = self.newest().filter(|_| self.keeps_newest());
        self.pinned.iter().chain(&self.kept_best).chain(newest)
    }

    /// The digests of [`Trial::lasting`], and the one that undoing its exclusion needs.
    pub(crate) fn retained_states(&self) -> impl Iterator<Item = Digest> {
        self.lasting().map(|checkpoint| checkpoint.state).chain(self.kept_for_undo)
    }

    /// Whether it has ended, and its newest checkpoint is still stored.
    pub fn keeps_newest(&self) -> bool {
        match self.end {
            None => false,
            Some(TrialEnd::Completed | TrialEnd::OutOfBudget) => true,
            Some(_) => {
                self.is_stopped_by_user || self.resumes_on_retry() || self.kept_best.is_some()
            }
        }
    }

    /// Whether it has failed and can run again. A PBT successor cannot, because its starting
    /// checkpoint is gone.
    pub fn can_retry(&self) -> bool {
        matches!(self.end, Some(TrialEnd::Failed(_))) && self.from.is_none() && !self.is_excluded
    }

    pub(crate) fn resumes_on_retry(&self) -> bool {
        let has_failed = matches!(self.end, Some(TrialEnd::Failed(_)));
        has_failed && self.from.is_none() && self.resumable && !self.results.is_empty()
    }

    /// Runs a failed trial again.
    pub(crate) fn retry(&mut self) {
        if self.resumes_on_retry() {
            self.compute_millis = 0;
            self.reopen();
        } else {
            self.restart();
        }
    }

    /// Discards all its progress and results.
    pub(crate) fn restart(&mut self) {
        let config = std::mem::take(&mut self.config);
        *self = Self {
            failed: self.failed,
            origin: self.origin,
            own_epochs: self.own_epochs,
            definition: self.definition.take(),
            revision: self.revision,
            first_revision: self.revision,
            ..Self::new(self.id, config)
        };
        self.update_config();
    }

    /// The values that policies compare after one more epoch. An infeasible result is worse than
    /// any other.
    fn standing(
        &self,
        new: &Metrics,
        is_feasible: bool,
        objective: &Objective,
    ) -> Option<Standing> {
        if !is_feasible {
            let worst = objective.direction.worst();
            return Some(Standing { objective: worst, mean: worst });
        }
        let all = self.results.iter().map(|result| &result.metrics).chain([new]);
        let values = all.map(|metrics| metrics.get(&objective.metric).copied());
        let sum = values.sum::<Option<f64>>()?;
        let mean = sum / (self.results.len() + 1) as f64;
        Some(Standing { objective: *new.get(&objective.metric)?, mean })
    }

    /// The trial's result at an epoch, if it has validated it.
    pub fn standing_at(&self, epoch: Epoch) -> Option<Standing> {
        let index = epoch.0.checked_sub(self.start_epoch().0)?.checked_sub(1)?;
        self.results.get(index as usize)?.standing
    }

    /// Pins its newest checkpoint, so that successors may start from it.
    pub(crate) fn pin(&mut self) {
        // After a rollback the epoch is retrained, and in free order gives a different checkpoint.
        self.pinned.retain(|checkpoint| checkpoint.epoch != self.epoch);
        self.pinned.extend(self.newest().copied());
    }

    /// Whether another trial may start from its checkpoint after `epoch`: not while a rollback has
    /// undone that epoch.
    pub(crate) fn can_donate(&self, epoch: Epoch) -> bool {
        epoch <= self.last_epoch() && self.pinned.iter().any(|checkpoint| checkpoint.epoch == epoch)
    }

    /// Unpins its checkpoints up to and including this epoch.
    pub(crate) fn unpin(&mut self, through: Epoch) {
        self.pinned.retain(|checkpoint| checkpoint.epoch > through);
    }

    /// Ends the trial and drops its rollback data.
    pub(crate) fn finish(&mut self, end: TrialEnd) {
        let cut_short = end == TrialEnd::OutOfBudget || self.is_stopped_by_user;
        self.end = Some(end);
        self.undecided = false;
        self.checkpoints = self.newest().copied().into_iter().collect();
        self.earlier_epochs = Vec::new();
        self.earlier_units = Vec::new();
        if !cut_short {
            self.losses = Vec::new();
        }
        self.previous_epoch = Default::default();
        self.troubles = BTreeMap::new();
        self.failed_on = None;
        self.update_config();
    }

    /// Whether the trial has ended and would resume with a budget of `epochs`.
    pub fn can_extend(&self, epochs: u32) -> bool {
        let epochs = self.own_epochs.unwrap_or(epochs);
        match self.end {
            _ if self.is_excluded => false,
            Some(TrialEnd::OutOfBudget) => true,
            Some(TrialEnd::Completed) => self.last_epoch().0 < epochs && self.exit.is_none(),
            _ => false,
        }
    }

    /// Reopens the trial if it had completed fewer than `epochs`, or was cut short by the study's
    /// end. Returns whether it was reopened.
    pub(crate) fn extend(&mut self, epochs: u32) -> bool {
        if !self.can_extend(epochs) {
            return false;
        }
        self.reopen();
        true
    }

    fn reopen(&mut self) {
        self.end = None;
        self.is_stopped_by_user = false;
        self.update_config();
        self.undecided = self.results.last().is_some_and(|result| result.epoch == self.epoch);
    }

    /// Records a failed attempt.
    pub(crate) fn fail(&mut self, unit: Unit, fence: Fence, failure: &Failure, others: Others) {
        self.troubles.entry(unit).or_default().add(failure, others);
        self.failed = self.failed.max(Some(fence));
        self.lost = (*failure == Failure::TrainerLost).then_some(fence);
    }

    pub(crate) fn fail_on(&mut self, unit: Unit, node: NodeId) {
        self.failed_on.take_if(|(before, _)| *before != unit);
        self.failed_on.get_or_insert((unit, BTreeSet::new())).1.insert(node);
    }

    /// The highest number of consecutive failures of any unit that is still to be done.
    pub fn failures(&self) -> u32 {
        self.troubles.values().map(|trouble| trouble.failures).max().unwrap_or_default()
    }

    /// Applies the policy's decision about the current epoch.
    pub(crate) fn decide(&mut self, decision: Decision) {
        self.undecided = false;
        self.decided = self.decided.max(self.epoch);
        if decision == Decision::Continue {
            self.epoch = Epoch(self.epoch.0 + 1);
            self.previous_epoch =
                (std::mem::take(&mut self.visited), std::mem::take(&mut self.losses));
        }
    }

    /// Discards everything after (`epoch`, `visited`), except the best epoch, whose checkpoint is
    /// kept separately. Of the checkpoints before that point, only the one that the epoch started
    /// from remains.
    pub(crate) fn roll_back(&mut self, epoch: Epoch, visited: u32) {
        self.lost = None;
        let kept = |c: &Checkpoint| c.progress() <= (epoch, visited);
        self.checkpoints.retain(kept);
        self.earlier_epochs.retain(kept);
        self.earlier_units.retain(kept);
        self.checkpoints.extend(self.earlier_units.pop_if(|c| c.progress() == (epoch, visited)));
        if self.checkpoints.is_empty() {
            self.checkpoints.extend(self.earlier_epochs.pop());
        }
        // It is not known here whether earlier checkpoints are still stored, except this epoch's
        // input.
        let last = self.checkpoints.len().saturating_sub(1);
        let boundary = self.checkpoints.iter().rposition(|c| c.epoch < epoch);
        let boundary = boundary.filter(|_| epoch == self.epoch);
        let all = std::mem::take(&mut self.checkpoints);
        for (index, checkpoint) in all.iter().enumerate() {
            if index == last || Some(index) == boundary {
                self.checkpoints.push(*checkpoint);
            } else if ends_epoch(&all, index) {
                self.earlier_epochs.push(*checkpoint);
            } else {
                self.earlier_units.push(*checkpoint);
            }
        }
        self.last_state = self.newest().map(|checkpoint| checkpoint.state);
        if epoch < self.epoch {
            self.earlier_units.retain(|c| c.epoch == epoch);
            // Further back than one epoch, only its beginning is left to roll back to.
            (self.visited, self.losses) = std::mem::take(&mut self.previous_epoch);
        }
        self.epoch = epoch;
        self.visited.truncate(visited as usize);
        self.losses.truncate(visited as usize);
        self.undecided = false;
        if let Some(undone) = self.best_result().filter(|result| result.epoch >= epoch) {
            self.best_override = Some(undone.clone());
        }
        self.results.retain(|result| result.epoch < epoch);
    }

    /// Whether the trial can resume in `epoch` after `visited` partitions: there is a checkpoint
    /// with exactly that progress (or it is the very start), and the visited partitions are known.
    pub(crate) fn can_roll_back(&self, epoch: Epoch, visited: u32, partitions: u32) -> bool {
        let known_visits = match self.epoch.0.checked_sub(epoch.0) {
            Some(0) => self.visited.len(),
            Some(1) => self.previous_epoch.0.len(),
            Some(_) => 0,
            None => return false,
        };
        let matches_target = |c: &Checkpoint| {
            c.progress() == (epoch, visited) || c.resumes_at(partitions) == (epoch, visited)
        };
        let is_start = (epoch, visited) == (Epoch(1), 0) && self.from.is_none();
        let mut all = self.checkpoints.iter().chain(self.earlier_checkpoints());
        visited as usize <= known_visits && (is_start || all.any(matches_target))
    }

    /// Mean loss of the visits of this epoch so far, weighted by rows.
    pub fn training_loss(&self) -> Option<f64> {
        let rows: f64 = self.losses.iter().map(|(_, rows)| rows).sum();
        let sum: f64 = self.losses.iter().map(|(loss, rows)| loss * rows).sum();
        (rows > 0.0).then(|| sum / rows)
    }
}
