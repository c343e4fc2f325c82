//! Runs a define-by-run study whose caller evaluates the trials: it asks for one, and tells its result.
//!
//! The samplers and the records are those of [`super::Engine`], so every view of a study works.
//! Nothing is scheduled, and nothing is pruned here: the caller ends each trial itself.

use super::suggestions::{Proposal, Suggestions};
use crate::ids::{Digest, Fence, NodeId, PartitionId, SlotId, Term, Timestamp, TrialId};
use crate::program::{Annotations, Exit, ProgramOutput, Suggestion};
use crate::record::{
    CallerSearch, Commit, Conclusion, Decision, JournalEntry, Record, Steering, TrialEnd,
};
use crate::search::CurveGp;
use crate::seed::Seed;
use crate::space::Domain;
use crate::spec::{Budget, SamplerKind};
use crate::study::{Contradiction, Phase, Study};
use crate::trial::Trial;
use crate::unit::{Failure, Metrics, Unit, UnitOutput, UnitStep};
use crate::value::{Config, Value};
use std::collections::BTreeMap;

/// Further reports of a trial are not part of its learning curve. Recording one takes time linear in
/// their number.
const REPORTS_MAX: usize = 10_000;

/// How a trial ends.
#[derive(Debug, Clone, PartialEq)]
pub enum Outcome {
    /// It has returned these metrics, which include every objective.
    Completed(Metrics),
    /// The caller has pruned it.
    Pruned,
    /// It has failed, with this message.
    Failed(String),
}

/// An ask-and-tell study under one term.
pub struct AskTell {
    study: Study,
    now: Timestamp,
    node: NodeId,
    attempts: u64,
    /// The digest and length of the empty checkpoint that every unit names.
    checkpoint: (Digest, u64),
    /// For each open trial: the slot that timelines show it on, and when its epoch began.
    open: BTreeMap<TrialId, (u32, Timestamp)>,
    entries: Vec<JournalEntry>,
    curve_gp: CurveGp,
}

impl AskTell {
    /// Takes over `study`, which must have a dynamic space and use results as they arrive.
    ///
    /// # Errors
    /// `term` is not later than the study's.
    pub fn new(
        study: Study,
        term: Term,
        node: NodeId,
        checkpoint: (Digest, u64),
        now: Timestamp,
    ) -> Result<Self, Contradiction> {
        let open = study.active().zip(0..).map(|(trial, slot)| (trial.id, (slot, now))).collect();
        let (entries, curve_gp) = Default::default();
        let mut session =
            Self { study, now, node, attempts: 0, checkpoint, open, entries, curve_gp };
        session.record(Record::TermBegan {
            term,
            numerics: Digest::of(b"caller"),
            rules: Some(crate::record::RULES),
        })?;
        Ok(session)
    }

    /// The study, with everything decided so far.
    pub fn study(&self) -> &Study {
        &self.study
    }

    /// Sets the time of the next records. It never runs backwards.
    pub fn set_time(&mut self, now: Timestamp) {
        self.now = self.now.max(now);
    }

    /// The records since the last call, for the journal.
    pub fn take_entries(&mut self) -> Vec<JournalEntry> {
        std::mem::take(&mut self.entries)
    }

    /// Starts a trial of a study that is expected to have `planned` trials in all.
    ///
    /// # Errors
    /// The study cannot continue.
    pub fn ask(&mut self, search: &CallerSearch, planned: u32) -> Result<TrialId, Contradiction> {
        let trial = TrialId(self.study.trials.len() as u32);
        let planned = planned.max(trial.0 + 1);
        if self.study.phase != Phase::Running || self.budget().trials != Some(planned) {
            self.set_budget(planned)?;
        }
        if self.study.awaits_upgrade() {
            self.record(Record::StudyUpgraded)?;
        }
        if self.study.caller.as_ref() != Some(search) {
            self.record(Record::SearchChanged(search.clone()))?;
        }
        // `suggest` draws at random anyway, and a proposal reads all trials.
        let is_random = search.sampler == Some(SamplerKind::Random);
        let proposed = match (!is_random).then(|| self.propose()) {
            Some(Proposal::Begin(config)) => config,
            _ => Config::new(),
        };
        let config = self.study.creation.spec.models.complete(proposed);
        self.record(Record::TrialProposed { trial, config, from: None, origin: None, leg: None })?;
        let slot = (0..).find(|slot| self.open.values().all(|(used, _)| used != slot));
        self.open.insert(trial, (slot.unwrap_or_default(), self.now));
        // It has only the hyperparameters that it asks for.
        self.record(Record::TrialAnnotated { trial, annotations: Annotations::default() })?;
        Ok(trial)
    }

    /// The caller may change the sampler at any time, so only the curve model's fit is kept.
    fn propose(&mut self) -> Proposal {
        let mut suggestions = Suggestions::of(&self.study);
        suggestions.curve_gp = std::mem::take(&mut self.curve_gp);
        let proposal = suggestions.next(&self.study);
        self.curve_gp = suggestions.curve_gp;
        proposal
    }

    /// A hyperparameter's value: `fixed`, or else the sampler's proposal, or else a random one.
    ///
    /// # Errors
    /// The trial does not exist, or has ended.
    pub fn suggest(
        &mut self,
        trial: TrialId,
        name: &str,
        domain: Domain,
        fixed: Option<Value>,
    ) -> Result<Value, Contradiction> {
        let proposed = self.trial(trial)?.config.get(name).and_then(|value| domain.nearest(value));
        let seed = Seed::of_trial(self.study.creation.spec.seed, trial).child("suggest");
        let value =
            fixed.or(proposed).unwrap_or_else(|| domain.at(seed.child(name).unit_interval()));
        let suggested = [(name.to_owned(), Suggestion { domain, value: value.clone() })].into();
        let annotations = Annotations { suggested, ..Annotations::default() };
        self.record(Record::TrialAnnotated { trial, annotations })?;
        Ok(value)
    }

    /// Sets an attribute of a trial to a JSON text.
    ///
    /// # Errors
    /// The trial does not exist, or has ended.
    pub fn set_attribute(
        &mut self,
        trial: TrialId,
        name: String,
        json: String,
    ) -> Result<(), Contradiction> {
        let annotations =
            Annotations { attributes: [(name, json)].into(), ..Annotations::default() };
        self.record(Record::TrialAnnotated { trial, annotations })
    }

    /// Records an intermediate result as an epoch, unless it is not finite.
    ///
    /// # Errors
    /// The trial does not exist, or has ended.
    pub fn report(&mut self, trial: TrialId, metrics: Metrics) -> Result<(), Contradiction> {
        let Trial { epoch, ref results, .. } = *self.trial(trial)?;
        if results.len() >= REPORTS_MAX || metrics.values().any(|value| !value.is_finite()) {
            return Ok(());
        }
        self.commit(trial, UnitStep::Train(PartitionId(0)), Metrics::new(), None)?;
        self.commit(trial, UnitStep::Validate, metrics, None)?;
        self.record(Record::EpochDecided { trial, epoch, decision: Decision::Continue, leg: None })
    }

    /// Ends a trial. A result that is not finite counts as a failure.
    ///
    /// # Errors
    /// The trial does not exist, or has ended.
    pub fn tell(&mut self, trial: TrialId, outcome: Outcome) -> Result<(), Contradiction> {
        let early = !self.trial(trial)?.results.is_empty();
        let train = UnitStep::Train(PartitionId(0));
        let end = match outcome {
            Outcome::Completed(metrics) => {
                if let Some((name, value)) = metrics.iter().find(|(_, value)| !value.is_finite()) {
                    TrialEnd::Failed(Failure::Diverged(format!("{name} is {value}")))
                } else {
                    let exit = Exit { early, returned: Some(metrics.clone()), pruned: None };
                    self.commit(trial, train, Metrics::new(), Some(exit))?;
                    if !early {
                        self.commit(trial, UnitStep::Validate, metrics, None)?;
                    }
                    TrialEnd::Completed
                }
            }
            Outcome::Pruned => {
                let exit = Exit { early: true, returned: None, pruned: Some(true) };
                self.commit(trial, train, Metrics::new(), Some(exit))?;
                TrialEnd::Stopped
            }
            Outcome::Failed(reason) => TrialEnd::Failed(Failure::Refused(reason)),
        };
        self.open.remove(&trial);
        self.record(Record::TrialEnded { trial, end })
    }

    /// Excludes an ended trial from the ranking, or includes it again.
    ///
    /// # Errors
    /// The trial does not exist, or has not ended.
    pub fn set_excluded(&mut self, trial: TrialId, is_excluded: bool) -> Result<(), Contradiction> {
        let steering = if is_excluded { Steering::Exclude } else { Steering::Include };
        self.record(Record::TrialSteered { trial, steering, key: None })
    }

    /// Stores an event of the caller's own.
    pub fn note(&mut self, event: String) {
        self.record(Record::CallerNoted(event)).expect("a note fits every study");
    }

    /// Ends the study if no trial is open, until the next is asked for.
    ///
    /// # Errors
    /// The study cannot continue.
    pub fn rest(&mut self) -> Result<(), Contradiction> {
        if self.study.phase != Phase::Running || !self.open.is_empty() {
            return Ok(());
        }
        self.set_budget(self.study.trials.len() as u32)?;
        self.record(Record::StudyEnded { cause: Conclusion::TrialsSpent })
    }

    /// Like [`AskTell::rest`], when the caller has gone: no further trials are expected even if some are
    /// open.
    ///
    /// # Errors
    /// The study cannot continue.
    pub fn close(&mut self) -> Result<(), Contradiction> {
        let trials = self.study.trials.len() as u32;
        if self.open.is_empty() || self.budget().trials == Some(trials) {
            return self.rest();
        }
        self.set_budget(trials)
    }

    fn budget(&self) -> Budget {
        self.study.creation.spec.budget
    }

    fn set_budget(&mut self, trials: u32) -> Result<(), Contradiction> {
        let budget = Budget { trials: Some(trials), ..self.budget() };
        self.record(Record::BudgetChanged { budget, key: None })
    }

    fn trial(&self, id: TrialId) -> Result<&Trial, Contradiction> {
        let trial = self.study.trial(id).ok_or(Contradiction::UnknownTrial(id))?;
        match trial.end {
            None => Ok(trial),
            Some(_) => Err(Contradiction::Progress {
                what: format!("a change of {id}"),
                why: "the trial has ended".to_owned(),
            }),
        }
    }

    fn commit(
        &mut self,
        trial: TrialId,
        step: UnitStep,
        metrics: Metrics,
        exit: Option<Exit>,
    ) -> Result<(), Contradiction> {
        let unit = Unit { trial, epoch: self.trial(trial)?.epoch, step };
        let (index, began) = self.open.entry(trial).or_insert((0, self.now));
        let (slot, started) =
            (SlotId { node: self.node, index: *index }, std::mem::replace(began, self.now));
        self.attempts += 1;
        let fence = Fence { term: self.study.term, attempt: self.attempts };
        let (state, bytes) = self.checkpoint;
        let program = exit.map(|exit| ProgramOutput { exit: Some(exit), ..Default::default() });
        let millis = self.now.millis_since(started);
        let output = UnitOutput { state, bytes, metrics, millis, program: program.map(Box::new) };
        let commit = Commit { unit, fence, slot, started, output, numerics: None };
        self.record(Record::UnitCommitted(commit))
    }

    fn record(&mut self, record: Record) -> Result<(), Contradiction> {
        let entry = JournalEntry { at: self.now, record };
        self.study.apply(&entry)?;
        self.entries.push(entry);
        Ok(())
    }
}

#[cfg(test)]
#[path = "ask_tell_tests.rs"]
mod tests;
