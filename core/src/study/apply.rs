//! Applies journal records to a study, and rejects those that contradict the earlier ones.

use super::standings::Standings;
use super::{LOSSES_MAX, Loss, Phase, Study};
use crate::ids::{Digest, Epoch, NodeId, Term, Timestamp, TrialId};
use crate::policy::Population;
use crate::record::{CallerSearch, Commit, Conclusion, Decision, JournalEntry, Origin, Record};
use crate::search::{Adaptation, LagRule};
use crate::spec::{Budget, SamplerKind};
use crate::stored::Upgrade;
use crate::trial::{Definition, Position, Trial};
use crate::unit::{Failure, Unit, UnitStep};
use crate::value::Config;
use std::collections::BTreeSet;
use thiserror::Error;

/// A record that cannot follow the records before it.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Contradiction {
    /// The journal does not start with the study's creation, or has a second one.
    #[error("a journal must start with a StudyCreated record and contain no other")]
    Creation,
    /// Terms must increase.
    #[error("{found} started after {current}")]
    Term {
        /// The term in force.
        current: Term,
        /// The term of the record.
        found: Term,
    },
    /// Trials are numbered without gaps.
    #[error("{found} was proposed, expected {expected}")]
    Numbering {
        /// The next free number.
        expected: TrialId,
        /// The number of the record.
        found: TrialId,
    },
    /// No such trial.
    #[error("{0} does not exist")]
    UnknownTrial(TrialId),
    /// The record does not fit the trial's progress.
    #[error("{what} is invalid: {why}")]
    Progress {
        /// A description of the record.
        what: String,
        /// What is wrong.
        why: String,
    },
    /// The study has ended.
    #[error("the study has ended")]
    Ended,
}

impl Study {
    /// Applies the next record.
    ///
    /// # Errors
    /// A record that contradicts those before it; the study is then unchanged.
    pub fn apply(&mut self, entry: &JournalEntry) -> Result<(), Contradiction> {
        let needs_metrics = entry.record != Record::StudyCleaned;
        assert!(
            !(needs_metrics && self.is_unloaded()),
            "an unloaded study is replayed before it changes"
        );
        let is_allowed_after_end = matches!(
            entry.record,
            Record::TermBegan { .. }
                | Record::BudgetChanged { .. }
                | Record::ConfigEnqueued { .. }
                | Record::TrialRetried { .. }
                | Record::TrialSteered { .. }
                | Record::StudyRevised(_)
                | Record::CallerNoted(_)
                | Record::StudyCleaned
        );
        if matches!(self.phase, Phase::Ended(_)) && !is_allowed_after_end {
            return Err(Contradiction::Ended);
        }
        self.apply_record(&entry.record)?;
        self.advance_clock(entry);
        if let Record::UnitCommitted(commit) = &entry.record
            && self.trains_in_visits()
        {
            self.slot_time.add(commit, entry.at, self.active_millis);
        }
        if let Record::UnitFailed { unit, slot, failure: Failure::TrainerLost, .. } = &entry.record
        {
            self.note_loss(entry.at, slot.node, unit.trial);
        }
        Ok(())
    }

    fn note_loss(&mut self, at: Timestamp, node: NodeId, trial: TrialId) {
        // `failures` already includes this loss.
        let suspect = self.trial(trial).is_some_and(|trial| trial.failures() > 2);
        if self.losses.len() >= LOSSES_MAX {
            self.losses.pop_front();
        }
        self.losses.push_back(Loss { at, node, trial, suspect });
    }

    /// Updates a node's health after a failure of an active trial.
    fn note_failure_on(&mut self, node: NodeId, unit: Unit, failure: &Failure) {
        let trial = &mut self.trials[unit.trial.0 as usize];
        if self.health.is_suspicious(node, unit, failure) {
            trial.fail_on(unit, node);
            self.health.failed(node, unit, failure);
        }
        if !failure.is_nan_or_timeout() {
            return;
        }
        let earlier = trial.failed_on.iter().filter(|(failed, _)| *failed == unit);
        let mut nodes: BTreeSet<NodeId> = earlier.flat_map(|(_, nodes)| nodes).copied().collect();
        if nodes.is_empty() {
            return self.health.believed(node, unit);
        }
        nodes.insert(node);
        if nodes.len() > 1 {
            for node in nodes {
                self.health.reproduced(node, unit);
            }
        }
    }

    fn apply_record(&mut self, record: &Record) -> Result<(), Contradiction> {
        match record {
            Record::StudyCreated(_) => return Err(Contradiction::Creation),
            Record::TermBegan { term, numerics, rules } => {
                self.start_term(*term, *numerics)?;
                self.rules = *rules;
            }
            Record::TrialProposed { trial, config, from, origin, leg } => {
                self.propose(*trial, config, *from, *origin)?;
                self.legs.push(*trial, *leg);
            }
            Record::TrialSteered { trial, steering, key } => {
                self.steer(*trial, steering)?;
                self.idempotency_keys.extend(key);
            }
            Record::ConfigEnqueued { config, key } => {
                self.idempotency_keys.extend(key);
                self.enqueued.push_back(config.clone());
            }
            Record::BudgetChanged { budget, key } => {
                self.idempotency_keys.extend(key);
                self.change_budget(*budget);
            }
            Record::UnitCommitted(commit) => self.commit(commit)?,
            Record::EpochDecided { trial, epoch, decision, leg } => {
                self.decide(*trial, *epoch, *decision)?;
                self.legs.push(*trial, *leg);
            }
            Record::SearchEnded => self.legs.is_closed = true,
            Record::PruningDropped => self.drop_pruning(),
            Record::UnitFailed { unit, fence, slot, failure, annotations, .. } => {
                let trial = self.active_trial_mut(unit.trial, record)?;
                trial.fail(*unit, *fence, failure);
                if let Failure::SaveDiscarded(_, why) = failure {
                    self.warn(why, unit.trial);
                }
                self.note_failure_on(slot.node, *unit, failure);
                self.annotate(*unit, annotations.as_ref());
            }
            Record::TrialRolledBack { trial, epoch, visited, snapshot, .. } => {
                self.roll_back(*trial, (*epoch, *visited, snapshot.unwrap_or(0)), record)?;
            }
            Record::TrialEnded { trial, end } => {
                self.active_trial_mut(*trial, record)?.finish(end.clone());
                self.rank_ended(*trial);
                self.legs.observe_end(&self.trials[trial.0 as usize]);
                self.health.trial_ended(*trial);
                self.fails_always = self.has_only_one_error();
            }
            Record::TrialRetried { trial } => self.retry(*trial)?,
            Record::StudyRevised(revised) => {
                self.revise(revised)?;
                if revised.spec.converted {
                    self.upgrade = Some(Upgrade::Pending);
                }
                self.resumes
                    .take_if(|_| revised.revision.as_ref().is_some_and(|it| it.changes_code));
            }
            Record::StudyCleaned => self.clean(),
            Record::StudyUpgraded => self.upgrade = self.upgraded_from().map(Upgrade::From),
            Record::TrialRevised { trial, fence } => self.revise_trial(*trial, *fence)?,
            Record::TrialRestarted { trial, fence, reason } => {
                self.active_trial_mut(*trial, record)?;
                self.start_over(*trial, *fence);
                self.warn(reason, *trial);
            }
            Record::SearchChanged(search) => self.change_search(search),
            Record::TrialAnnotated { trial, annotations } => {
                let epoch = self.active_trial_mut(*trial, record)?.epoch;
                let unit = Unit { trial: *trial, epoch, step: UnitStep::Validate };
                self.annotate(unit, Some(annotations));
            }
            Record::CallerNoted(_) => {}
            Record::CurveExtended { trial, fence, part } => {
                let trial = self.active_trial_mut(*trial, record)?;
                trial.curve.extend(trial.epoch, *fence, part);
            }
            Record::FilesLeft { trial, state, bytes, node } => {
                self.active_trial_mut(*trial, record)?.leave_files(*state, *bytes, *node);
            }
            Record::StudyPaused { cause } => self.phase = Phase::Paused(cause.clone()),
            Record::StudyResumed => self.phase = Phase::Running,
            Record::StudyEnded { cause } => {
                self.phase = Phase::Ended(*cause);
                self.ended_with = self.trials.len();
                self.unpin(Epoch(u32::MAX));
                if *cause == Conclusion::Misread {
                    self.discard_all_results();
                }
            }
        }
        Ok(())
    }

    fn propose(
        &mut self,
        id: TrialId,
        config: &Config,
        from: Option<(TrialId, Epoch)>,
        origin: Option<Origin>,
    ) -> Result<(), Contradiction> {
        let expected = TrialId(self.trials.len() as u32);
        if id != expected {
            return Err(Contradiction::Numbering { expected, found: id });
        }
        let own_epochs = match origin {
            None => None,
            Some(Origin::Clone { epochs, .. }) => Some(epochs),
            Some(Origin::Repeat { of, .. }) => {
                self.trial(of).ok_or(Contradiction::UnknownTrial(of))?.own_epochs
            }
        };
        let mut trial = match from {
            None => Trial::new(id, config.clone()),
            Some((donor, epoch)) => {
                let pinned = self.trial(donor).map(|donor| donor.pinned.iter());
                let cloned = origin.and_then(|_| self.checkpoint_to_clone(donor));
                let mut states = pinned.into_iter().flatten().copied().chain(cloned);
                let state = states.find(|checkpoint| checkpoint.epoch == epoch);
                let state = state.ok_or_else(|| Contradiction::Progress {
                    what: format!("{id} after {epoch} of {donor}"),
                    why: "that checkpoint is not pinned for cloning".to_owned(),
                })?;
                Trial::from_donor(id, config.clone(), donor, state)
            }
        };
        (trial.first_revision, trial.revision) = (self.revision(), self.revision());
        (trial.origin, trial.own_epochs) = (origin, own_epochs);
        self.repeats += u32::from(trial.repeat_of().is_some());
        self.clones += u32::from(trial.clone_of().is_some());
        let is_sampled = from.is_none() && origin.is_none();
        let enqueued = if is_sampled { self.enqueued.pop_front() } else { None };
        self.wanted += u32::from(enqueued.is_some());
        if self.creation.spec.dynamic().is_some() {
            let mut proposed = config.clone();
            proposed.retain(|name, _| {
                self.creation.spec.models.0.iter().all(|fixed| !fixed.contains_key(name))
            });
            // A warning says if the function does not use what a user has asked for.
            let requested = match trial.clone_of().and_then(|original| self.trial(original)) {
                Some(original) => changed_values(&original.config, &proposed),
                None => enqueued.unwrap_or_default(),
            };
            trial.definition = Some(Definition::new(proposed, requested).into());
        }
        self.trials.push(trial);
        if let Some(population) = Population::of(&self.creation.spec) {
            self.unpin(population.settled(self.trials.len() as u32));
        }
        Ok(())
    }

    fn change_search(&mut self, caller: &CallerSearch) {
        let spec = &mut self.creation.spec;
        spec.seed = caller.seed;
        spec.search.sampler = caller.sampler.unwrap_or(SamplerKind::Tpe);
        let design = caller.startup_trials.max(1);
        spec.search.adaptation = Some(Adaptation { design, rule: LagRule::Fixed });
        if let Some(dynamic) = spec.program.as_mut().and_then(|program| program.dynamic.as_mut()) {
            dynamic.chooses_sampler = caller.sampler.is_none();
        }
        self.caller = Some(caller.clone());
    }

    fn unpin(&mut self, through: Epoch) {
        let pinned = self.trials.iter_mut().filter(|trial| !trial.pinned.is_empty());
        for trial in pinned {
            trial.unpin(through);
        }
    }

    /// Reopens the trials that the new budget extends, and an ended study if there is work left.
    fn change_budget(&mut self, budget: Budget) {
        let search = &self.creation.spec.search;
        let trials = self.trials.len();
        if trials > 0 && search.trusted_known().len() + trials > search.design() {
            self.visible_trials_min = self.visible_trials(trials as u32 - 1);
        }
        self.start_round_if_raised(budget);
        self.legs.is_closed &= budget.trainings.is_some()
            && budget.search_trials() <= self.creation.spec.budget.search_trials();
        let epochs_before = std::mem::replace(&mut self.creation.spec.budget, budget).epochs;
        let own_epochs = self.trials.iter_mut().filter_map(|trial| trial.own_epochs.as_mut());
        for epochs in own_epochs.filter(|epochs| **epochs >= epochs_before) {
            *epochs = budget.epochs.max(*epochs);
        }
        let population = Population::of(&self.creation.spec);
        for index in 0..self.trials.len() {
            if !self.can_extend(&self.trials[index], budget.epochs) {
                continue;
            }
            let trial = &mut self.trials[index];
            let is_pinned = population.is_some_and(|population| population.pins(trial.epoch));
            if trial.extend(budget.epochs) && trial.undecided && is_pinned {
                trial.pin();
            }
        }
        let has_work_left =
            self.active().next().is_some() || (self.trials.len() as u64) < self.trials_max();
        if matches!(self.phase, Phase::Ended(_)) && has_work_left {
            (self.phase, self.fails_always) = (Phase::Running, false);
            self.legs.reopened_after = self.epochs_trained();
        }
    }

    fn start_term(&mut self, term: Term, numerics: Digest) -> Result<(), Contradiction> {
        if term <= self.term {
            return Err(Contradiction::Term { current: self.term, found: term });
        }
        self.term = term;
        if self.numerics.last() != Some(&numerics) {
            self.numerics.push(numerics);
            self.numerics_since.push(self.commits);
            self.upgrade = self.upgrade_in(numerics);
        }
        Ok(())
    }

    fn commit(&mut self, commit: &Commit) -> Result<(), Contradiction> {
        let loss_breaks_ties = self.breaks_ties_by_loss();
        let id = commit.unit.trial;
        let trial = self.trial(id).ok_or(Contradiction::UnknownTrial(id))?;
        let onward = || self.onward_rejection(trial, commit.unit.step, &commit.output);
        if let Some(why) = self.rejection_reason(trial, &commit.unit).or_else(onward) {
            return Err(Contradiction::Progress {
                what: format!("commit of {}", commit.unit),
                why,
            });
        }
        let skipped = self.skipped_by(trial, commit);
        self.takes_whole_visits |= commit.output.visit().is_some_and(|visit| visit.is_whole);
        self.note_models(commit);
        let trial = &mut self.trials[id.0 as usize];
        let has_resumed = commit.output.program.as_ref().and_then(|it| it.has_resumed);
        self.resumes = has_resumed.filter(|_| trial.has_saved()).or(self.resumes);
        trial.is_cleaned = false;
        let spec = &self.creation.spec;
        let objective = &spec.objective;
        trial.commit(commit, &skipped, spec, loss_breaks_ties);
        self.legs.observe(commit);
        let pins =
            || Population::of(spec).is_some_and(|population| population.pins(commit.unit.epoch));
        if commit.unit.step == UnitStep::Validate && pins() {
            trial.pin();
        }
        let epoch = commit.unit.epoch;
        if commit.unit.step == UnitStep::Validate
            && let Some(standing) = trial.standing_at(epoch)
        {
            let epochs = self.standings.len().max(epoch.0 as usize);
            self.standings.resize_with(epochs, Standings::default);
            self.standings[epoch.0 as usize - 1].add(standing, objective.direction);
        }
        if !commit.output.is_snapshot() {
            self.health.succeeded(commit.slot.node, commit.unit, spec.workload().keeps_slots());
        }
        self.other_numerics.extend(commit.numerics);
        self.fails_always &= !self.health.has_result();
        self.commits += 1;
        self.compute_millis = self.compute_millis.saturating_add(commit.output.millis);
        self.note_program_output(commit);
        self.update_best(id);
        self.released_best.take_if(|state| *state == commit.output.state);
        Ok(())
    }

    fn decide(
        &mut self,
        id: TrialId,
        epoch: Epoch,
        decision: Decision,
    ) -> Result<(), Contradiction> {
        let trial = self.trials.get_mut(id.0 as usize).ok_or(Contradiction::UnknownTrial(id))?;
        if !trial.undecided || trial.epoch != epoch {
            return Err(Contradiction::Progress {
                what: format!("decision on {id} {epoch}"),
                why: format!("the trial is in {} and is not waiting for a decision", trial.epoch),
            });
        }
        trial.decide(decision);
        Ok(())
    }

    fn roll_back(
        &mut self,
        id: TrialId,
        target: Position,
        record: &Record,
    ) -> Result<(), Contradiction> {
        let (epoch, visited, _) = target;
        let visits = self.visits_per_epoch();
        let trial = self.active_trial_mut(id, record)?;
        if !trial.can_roll_back(target, visits) {
            return Err(Contradiction::Progress {
                what: format!("roll-back of {id} to {epoch} after {visited} partitions"),
                why: "no checkpoint is kept for that point".to_owned(),
            });
        }
        let undone = trial.results.iter().filter(|result| result.epoch >= epoch).count();
        self.repeated_epochs += undone as u64;
        self.remove_standings(id, epoch);
        self.trials[id.0 as usize].roll_back(target);
        self.trials[id.0 as usize].is_cleaned = false;
        Ok(())
    }

    fn active_trial_mut(
        &mut self,
        id: TrialId,
        record: &Record,
    ) -> Result<&mut Trial, Contradiction> {
        let trial = self.trials.get_mut(id.0 as usize).ok_or(Contradiction::UnknownTrial(id))?;
        if trial.end.is_some() {
            let what = format!("{record:?}");
            return Err(Contradiction::Progress { what, why: "the trial has ended".to_owned() });
        }
        Ok(trial)
    }
}

/// The entries of `config` that `original` does not have.
fn changed_values(original: &Config, config: &Config) -> Config {
    let mut changed = config.clone();
    changed.retain(|name, value| original.get(name) != Some(value));
    changed
}
