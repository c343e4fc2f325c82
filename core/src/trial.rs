//! One trial's state: configuration, progress, checkpoints, results. It changes only by applying
//! records; it validates the next step but never chooses it.

mod annotations;
mod checkpoints;
mod files;
mod ranking;
mod steering;

pub(crate) use annotations::Definition;
pub use checkpoints::Checkpoint;
pub(crate) use checkpoints::Position;
pub use ranking::Best;

use crate::curve::Curve;
use crate::ids::{Digest, Epoch, Fence, NodeId, PartitionId, TrialId};
use crate::program::Exit;
use crate::record::{Commit, Decision, Origin, TrialEnd};
use crate::spec::{Objective, Spec};
use crate::study::standings::Standing;
use crate::trouble::FailureCounts;
use crate::unit::{Discard, Failure, Metrics, Unit, UnitStep};
use crate::value::Config;
use std::collections::{BTreeMap, BTreeSet};

/// A program may save and then crash at every start, so snapshots prove progress only so often.
const RECOVERIES_MAX: u32 = 100;

/// Training that has taken less is repeated if its checkpoint is in doubt.
const BRIEF_MILLIS: u64 = 60_000;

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
    /// The same before its last retry, if it has continued from a checkpoint.
    earlier_millis: u64,
    /// The duration of its first epoch, which includes the start of its process.
    pub(crate) first_millis: Option<u64>,
    /// What its function has stored besides metrics, each value as JSON.
    pub attributes: BTreeMap<String, String>,
    /// The revision of the study that it runs with.
    pub revision: u32,
    /// The revision that it started with: lower than `revision` if it continued from a checkpoint
    /// of earlier code.
    pub first_revision: u32,
    /// Its program's counters, and its reports between epochs.
    pub curve: Curve,
    /// See [`crate::program::ProgramOutput::awaits_exit`].
    pub awaits_exit: bool,
    /// Its reports are no learning curve, so its last one ranks it.
    pub ranks_last: bool,
    /// Its program's folder at its last failure, until it completes.
    pub(crate) left_files: Option<Checkpoint>,
    /// Its checkpoints were deleted after the study had ended.
    pub is_cleaned: bool,
    /// The first epoch whose checkpoint has a save.
    first_save: Option<Epoch>,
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
    /// The last checkpoint with [`crate::program::ProgramOutput::may_hide_report`].
    pub(crate) late_state: Option<Digest>,
    /// The last checkpoint with [`crate::program::ProgramOutput::has_exited`].
    pub(crate) exited_state: Option<Digest>,
    /// Which of its epochs have a model.
    pub(crate) models: ranking::Models,
    /// The checkpoints whose files were not saved together with their metrics.
    unscored: BTreeSet<Digest>,
    /// The checkpoint with which its program had exited when a user extended it.
    pub(crate) extended_from: Option<Digest>,
    /// The epoch in which a stored save was discarded, until the trial has progressed in that epoch.
    /// Repeating an earlier one is no progress: a pause may lead to the same failure again.
    pub(crate) fallback_epoch: Option<Epoch>,
    /// The last epoch whose snapshots were all discarded.
    pub(crate) redone_epoch: Option<Epoch>,
    /// How often in this epoch a snapshot has reset its failure counts.
    recoveries: u32,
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
            earlier_millis: 0,
            first_millis: None,
            attributes: BTreeMap::new(),
            revision: 1,
            first_revision: 1,
            curve: Curve::default(),
            awaits_exit: false,
            ranks_last: false,
            left_files: None,
            is_cleaned: false,
            first_save: None,
            source_line: None,
            definition: None,
            peak: None,
            kept_best: None,
            resumable: false,
            file_orders: BTreeMap::new(),
            late_state: None,
            exited_state: None,
            models: Default::default(),
            unscored: BTreeSet::new(),
            extended_from: None,
            fallback_epoch: None,
            redone_epoch: None,
            recoveries: 0,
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
    pub(crate) fn is_at_boundary(&self, partitions: u32) -> bool {
        self.visited.len() >= partitions as usize
    }

    /// Why `unit` cannot be this trial's next; `None` if it can.
    pub(crate) fn rejection_reason(&self, unit: &Unit, partitions: u32) -> Option<String> {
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
    pub(crate) fn visited_before(&self) -> &[PartitionId] {
        &self.previous_epoch.0
    }

    /// Applies a result that [`Trial::rejection_reason`] accepts. The `skipped` partitions count as visited.
    pub(crate) fn commit(
        &mut self,
        commit: &Commit,
        skipped: &[PartitionId],
        spec: &Spec,
        loss_breaks_ties: bool,
    ) {
        if !commit.output.is_snapshot() {
            self.recoveries = 0;
            self.troubles.remove(&commit.unit);
            self.failed_on.take_if(|(unit, _)| *unit == commit.unit);
        } else if self.last_state != Some(commit.output.state)
            && let Some(trouble) = self.troubles.get_mut(&commit.unit)
        {
            trouble.forgive_losses();
            if trouble.failures == 0 || self.recoveries < RECOVERIES_MAX {
                self.recoveries += u32::from(trouble.failures > 0);
                self.troubles.remove(&commit.unit);
            }
        }
        self.fallback_epoch.take_if(|epoch| *epoch <= commit.unit.epoch);
        self.compute_millis = self.compute_millis.saturating_add(commit.output.millis);
        if commit.unit.step == UnitStep::Validate && commit.unit.epoch.0 == 1 {
            self.first_millis.get_or_insert(self.compute_millis);
        }
        match commit.unit.step {
            UnitStep::Train(_) => {
                self.commit_training(commit, skipped);
                self.rank_later_files(commit, spec);
            }
            UnitStep::Validate => self.commit_validation(commit, spec, loss_breaks_ties),
        }
    }

    fn commit_training(&mut self, commit: &Commit, skipped: &[PartitionId]) {
        if let Some(program) = &commit.output.program {
            (self.exit, self.resumable) = (program.exit.clone(), program.resumable);
            self.source_line.clone_from(&program.source_line);
            self.file_orders
                .extend(program.file_order.clone().map(|order| (commit.output.state, order)));
            self.late_state =
                program.may_hide_report.map(|_| commit.output.state).or(self.late_state);
            self.exited_state =
                program.has_exited.map(|_| commit.output.state).or(self.exited_state);
            self.awaits_exit = program.awaits_exit.is_some();
            self.ranks_last |= program.ranks_last.is_some();
            self.curve.end_epoch(self.epoch, program.position);
            self.note_files(commit.output.state, program);
        }
        let mut snapshot = 0;
        if commit.output.is_snapshot() {
            snapshot = self.newest().map_or(0, |newest| newest.snapshot) + 1;
        } else {
            self.visited.extend(commit.partitions().chain(skipped.iter().copied()));
            let onward = commit.output.onward().iter().map(|pass| &pass.metrics);
            for metrics in std::iter::once(&commit.output.metrics).chain(onward) {
                let metric = |name: &str| metrics.get(name).copied().unwrap_or(0.0);
                self.losses.push((metric("loss"), metric("rows")));
            }
            self.losses.resize(self.visited.len(), (0.0, 0.0));
        }
        self.last_state = Some(commit.output.state);
        self.checkpoints.push(Checkpoint {
            state: commit.output.state,
            bytes: commit.output.bytes,
            epoch: self.epoch,
            visited: self.visited.len() as u32,
            snapshot,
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

    /// Whether it has failed and can run again. A PBT successor cannot, because its starting
    /// checkpoint is gone.
    pub fn can_retry(&self) -> bool {
        matches!(self.end, Some(TrialEnd::Failed(_))) && self.from.is_none() && !self.is_excluded
    }

    pub(crate) fn resumes_on_retry(&self) -> bool {
        let has_failed = matches!(self.end, Some(TrialEnd::Failed(_)));
        let has_progress = !self.results.is_empty() || self.is_at_snapshot();
        let resumes = self.resumable && has_progress || self.resumes_from_left_files();
        has_failed && self.from.is_none() && resumes && !self.is_cleaned
    }

    /// See [`crate::program::History::is_brief`].
    pub(crate) fn is_brief(&self) -> bool {
        self.from.is_none()
            && self.earlier_millis.saturating_add(self.compute_millis) < BRIEF_MILLIS
    }

    /// Runs a failed trial again.
    pub(crate) fn retry(&mut self) {
        if self.resumes_on_retry() {
            self.earlier_millis = self.earlier_millis.saturating_add(self.compute_millis);
            self.compute_millis = 0;
            self.resume_from_left_files();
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
            left_files: self.left_files,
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
    pub(crate) fn standing_at(&self, epoch: Epoch) -> Option<Standing> {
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
        self.left_files.take_if(|_| end == TrialEnd::Completed);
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
    pub(crate) fn fail(&mut self, unit: Unit, fence: Fence, failure: &Failure) {
        match failure {
            Failure::SaveDiscarded(discard, _) => {
                if *discard != Discard::Unstored {
                    self.fallback_epoch = self.fallback_epoch.max(Some(unit.epoch));
                }
                if *discard == Discard::Epoch {
                    self.redone_epoch = Some(unit.epoch);
                }
            }
            _ => self.troubles.entry(unit).or_default().add(failure),
        }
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

    /// Mean loss of the visits of this epoch so far, weighted by rows.
    pub(crate) fn training_loss(&self) -> Option<f64> {
        let rows: f64 = self.losses.iter().map(|(_, rows)| rows).sum();
        let sum: f64 = self.losses.iter().map(|(loss, rows)| loss * rows).sum();
        (rows > 0.0).then(|| sum / rows)
    }
}
