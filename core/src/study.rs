//! A study as the journal tells it: a fold over records and nothing else.
//! A record that contradicts the records before it is refused and named, never half applied.

mod ensemble;
mod health;
mod outcomes;
pub mod standings;
mod summary;

pub use health::Health;

use crate::hop;
use crate::ids::{Digest, Epoch, Moment, NodeId, Term, TrialId};
use crate::policy::Population;
use crate::program::History;
use crate::record::{Commit, Conclusion, Creation, Decision, Entry, Pause, Record};
use crate::spec::{Budget, Spec};
use crate::trial::{Best, Definition, Trial};
use crate::unit::{Failure, Step};
use crate::value::Config;
use standings::Standings;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use thiserror::Error;

/// Where a study stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Phase {
    /// Units may start.
    Running,
    /// Nothing starts until it is resumed.
    Paused(Pause),
    /// Over.
    Ended(Conclusion),
}

/// A unit that was lost with what ran it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loss {
    /// When.
    pub at: Moment,
    /// Where.
    pub node: NodeId,
    /// Of which trial.
    pub trial: TrialId,
    /// The unit had failed more than once before: it may have been the cause.
    pub suspect: bool,
}

/// The numerics class of all units of format 1, whose kernels no later build has.
pub const FORMAT_1_CLASS: Digest = Digest([0xf1; 32]);

/// So many losses are remembered.
const LOSSES_MAX: usize = 32;

/// The state of a study.
#[derive(Debug, Clone, PartialEq)]
pub struct Study {
    /// What it is made of.
    pub creation: Creation,
    /// All trials, by number.
    pub trials: Vec<Trial>,
    /// Where it stands.
    pub phase: Phase,
    /// The current term.
    pub term: Term,
    /// The numerics class of each term that differs from the one before.
    pub numerics: Vec<Digest>,
    /// For each of `numerics`, how many units were committed before it.
    pub numerics_since: Vec<u64>,
    /// Further classes whose nodes have computed units, in a study that may use any.
    pub other_numerics: BTreeSet<Digest>,
    /// Which nodes fail where others succeed.
    pub health: Health,
    /// How many units were committed, those rolled back included.
    pub commits: u64,
    /// Running time so far: interruptions and pauses do not count.
    pub active_millis: u64,
    /// How long all units that count have taken together.
    pub compute_millis: u64,
    /// Configurations to be tried before the sampler proposes any.
    pub enqueued: VecDeque<Config>,
    /// The keys of the requests that have changed its budget or enqueued a configuration.
    pub idempotency_keys: BTreeSet<Digest>,
    /// How many trials there are whose configurations somebody wanted.
    pub wanted: u32,
    /// Recorded epochs that were trained again, after a restart or a rollback.
    pub repeated_epochs: u64,
    /// Warnings about users' programs, with the trials that caused each.
    pub warnings: BTreeMap<String, BTreeSet<TrialId>>,
    /// The ended trials whose best checkpoints are kept, best first.
    pub(crate) top: Vec<TrialId>,
    /// See [`Conclusion::Misread`].
    pub(crate) is_misread: bool,
    /// The number of trials when the study last ended.
    ended_with: usize,
    /// See [`Study::fails_always`].
    fails_always: bool,
    /// What trials came to at each epoch, from the first.
    standings: Vec<Standings>,
    /// The last units that were lost, the oldest first.
    losses: VecDeque<Loss>,
    /// The trial with the best objective.
    best: Option<(TrialId, Best)>,
    /// The moment of the last record that counts for `active_millis`.
    clock: Option<Moment>,
    /// With shards: the partitions at which consecutive trials start their cycle.
    starts: Vec<u32>,
    /// What the last proposal before a change of the lag rested on. Later ones do not forget it.
    rested_on: u32,
}

/// A record that cannot follow the records before it.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Contradiction {
    /// The journal does not begin with the study's creation, or has a second one.
    #[error("a journal must start with a StudyCreated record and contain no other")]
    Creation,
    /// Terms must rise.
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
        /// The record, in words.
        what: String,
        /// What is wrong.
        why: String,
    },
    /// The study is over.
    #[error("the study has ended")]
    Ended,
}

impl Study {
    /// A study that has just been created.
    pub fn new(creation: Creation) -> Self {
        let shards = creation.manifest.shards.as_ref();
        Self {
            starts: shards.map_or(Vec::new(), |it| hop::spread_starts(it.partitions.len() as u32)),
            enqueued: creation.spec.search.first.iter().cloned().collect(),
            idempotency_keys: BTreeSet::new(),
            wanted: 0,
            rested_on: 0,
            repeated_epochs: 0,
            warnings: BTreeMap::new(),
            top: Vec::new(),
            is_misread: false,
            creation,
            trials: Vec::new(),
            phase: Phase::Running,
            term: Term(0),
            numerics: Vec::new(),
            numerics_since: Vec::new(),
            other_numerics: BTreeSet::new(),
            health: Health::default(),
            ended_with: 0,
            fails_always: false,
            commits: 0,
            active_millis: 0,
            compute_millis: 0,
            standings: Vec::new(),
            losses: VecDeque::new(),
            best: None,
            clock: None,
        }
    }

    /// Folds a whole journal.
    ///
    /// # Errors
    /// The place of the first contradicting record, and what is wrong with it.
    pub fn replay(entries: &[Entry]) -> Result<Self, (usize, Contradiction)> {
        let first = entries.first().map(|entry| &entry.record);
        let Some(Record::StudyCreated(creation)) = first else {
            return Err((0, Contradiction::Creation));
        };
        let mut study = Self::new((**creation).clone());
        for (at, entry) in entries.iter().enumerate().skip(1) {
            study.apply(entry).map_err(|contradiction| (at, contradiction))?;
        }
        Ok(study)
    }

    /// The largest number of trials that there can be by now: what somebody wants to be tried comes on
    /// top of a grid.
    pub fn trials_max(&self) -> u64 {
        let wanted = u64::from(self.wanted) + self.enqueued.len() as u64;
        self.creation.spec.trials_max_besides(wanted)
    }

    /// Whether it was migrated from format 1.
    pub fn began_in_format_1(&self) -> bool {
        self.numerics.first() == Some(&FORMAT_1_CLASS)
    }

    /// The number of partitions.
    pub fn partitions(&self) -> u32 {
        self.creation.manifest.partitions.len() as u32
    }

    /// What a trial may do next: see [`hop::open_steps`].
    pub fn open_steps(&self, trial: &Trial) -> Vec<Step> {
        let start = self.starts.get(trial.id.0 as usize % self.starts.len().max(1));
        let start = start.map_or(trial.id, |partition| TrialId(*partition));
        hop::open_steps(self.creation.spec.order, start, &trial.visited, self.partitions())
    }

    /// What a class or function is told before a trial's next unit.
    pub fn history(&self, trial: &Trial) -> Option<History> {
        if !self.creation.spec.workload().is_scheduled_as_program() || !trial.visited.is_empty() {
            return None;
        }
        let donor = trial.from.filter(|_| trial.results.is_empty()).and_then(|it| self.trial(it.0));
        let mut results = donor.unwrap_or(trial).results.iter().rev();
        let previous = results.find(|result| result.epoch.0 + 1 == trial.epoch.0);
        let previous = previous.filter(|_| !self.creation.spec.workload().keeps_slots());
        let history = History {
            metrics: previous.map(|result| result.metrics.clone()),
            donor: donor.map(|donor| donor.config.clone()),
        };
        Some(history).filter(|it| *it != History::default())
    }

    /// The trial of this number.
    pub fn trial(&self, id: TrialId) -> Option<&Trial> {
        self.trials.get(id.0 as usize)
    }

    /// Trials that have not ended.
    pub fn active(&self) -> impl Iterator<Item = &Trial> {
        self.trials.iter().filter(|trial| trial.end.is_none())
    }

    /// What all trials came to that have validated `epoch`, if any has.
    pub fn standings(&self, epoch: Epoch) -> Option<&Standings> {
        self.standings.get(epoch.0.checked_sub(1)? as usize)
    }

    /// The last units that were lost with what ran them, the oldest first.
    pub fn losses(&self) -> impl Iterator<Item = &Loss> {
        self.losses.iter()
    }

    /// Every blob that the study may still need: its data, the best state, and the checkpoints from
    /// which trials may go on.
    pub fn blobs(&self) -> BTreeSet<Digest> {
        let data = self.creation.manifest.blobs().map(|it| it.digest);
        let lasting = self.trials.iter().flat_map(Trial::lasting);
        let states = self.active().flat_map(|trial| &trial.checkpoints).chain(lasting);
        let states = states.map(|it| it.state);
        data.chain(states).chain(self.best().map(|(_, best)| best.state)).collect()
    }

    /// The best trial and its best epoch.
    pub fn best(&self) -> Option<(TrialId, Best)> {
        self.best
    }

    /// All trials, best first; those without a validated epoch last, by number.
    pub fn ranking(&self) -> Vec<&Trial> {
        let direction = self.creation.spec.objective.direction;
        let mut trials: Vec<&Trial> = self.trials.iter().collect();
        trials.sort_by(|a, b| match (a.best, b.best) {
            (Some(x), Some(y)) => x.compare(&y, direction).then(a.id.cmp(&b.id)),
            (x, y) => y.is_some().cmp(&x.is_some()).then(a.id.cmp(&b.id)),
        });
        trials
    }

    /// Running time at `now`.
    pub fn active_millis_at(&self, now: Moment) -> u64 {
        let since = self.clock.map_or(0, |last| now.millis_since(last));
        self.active_millis.saturating_add(since)
    }

    /// Applies the next record.
    ///
    /// # Errors
    /// A record that contradicts those before it; the study is then unchanged.
    pub fn apply(&mut self, entry: &Entry) -> Result<(), Contradiction> {
        let outlives = matches!(
            entry.record,
            Record::TermBegan { .. }
                | Record::BudgetChanged { .. }
                | Record::ConfigEnqueued { .. }
                | Record::TrialRetried { .. }
        );
        if matches!(self.phase, Phase::Ended(_)) && !outlives {
            return Err(Contradiction::Ended);
        }
        self.apply_record(&entry.record)?;
        self.advance_clock(entry);
        if let Record::UnitFailed { unit, slot, failure: Failure::TrainerLost, .. } = &entry.record
        {
            self.note_loss(entry.at, slot.node, unit.trial);
        }
        Ok(())
    }

    fn note_loss(&mut self, at: Moment, node: NodeId, trial: TrialId) {
        // This loss is counted already.
        let suspect = self.trial(trial).is_some_and(|trial| trial.failures() > 2);
        if self.losses.len() >= LOSSES_MAX {
            self.losses.pop_front();
        }
        self.losses.push_back(Loss { at, node, trial, suspect });
    }

    fn apply_record(&mut self, record: &Record) -> Result<(), Contradiction> {
        match record {
            Record::StudyCreated(_) => return Err(Contradiction::Creation),
            Record::TermBegan { term, numerics } => self.begin_term(*term, *numerics)?,
            Record::TrialProposed { trial, config, from } => {
                self.propose(*trial, config, *from)?;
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
            Record::EpochDecided { trial, epoch, decision } => {
                self.decide(*trial, *epoch, *decision)?
            }
            Record::UnitFailed { unit, fence, slot, failure, others, annotations } => {
                let trial = self.live(unit.trial, record)?;
                trial.fail(*unit, *fence, failure, *others);
                if failure.may_be_the_nodes() {
                    trial.fail_on(*unit, slot.node);
                    self.health.failed(slot.node, *unit, failure);
                }
                self.annotate(*unit, annotations.as_ref());
            }
            Record::TrialRolledBack { trial, epoch, visited } => {
                self.roll_back(*trial, *epoch, *visited, record)?;
            }
            Record::TrialEnded { trial, end } => {
                self.live(*trial, record)?.finish(end.clone());
                self.rank_ended(*trial);
                self.health.trial_ended(*trial);
                self.fails_always = self.has_only_one_error();
            }
            Record::TrialRetried { trial } => self.retry(*trial)?,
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
    ) -> Result<(), Contradiction> {
        let expected = TrialId(self.trials.len() as u32);
        if id != expected {
            return Err(Contradiction::Numbering { expected, found: id });
        }
        let mut trial = match from {
            None => Trial::new(id, config.clone()),
            Some((donor, epoch)) => {
                let pinned = self.trial(donor).map(|donor| donor.pinned.iter());
                let state = pinned.into_iter().flatten().find(|it| it.epoch == epoch).copied();
                let state = state.ok_or_else(|| Contradiction::Progress {
                    what: format!("{id} after {epoch} of {donor}"),
                    why: "that checkpoint is not pinned for cloning".to_owned(),
                })?;
                Trial::after(id, config.clone(), donor, state)
            }
        };
        if self.creation.spec.dynamic().is_some() {
            let mut proposed = config.clone();
            proposed.retain(|name, _| {
                self.creation.spec.models.0.iter().all(|it| !it.contains_key(name))
            });
            trial.definition = Some(
                Definition::new(proposed, self.enqueued.front().cloned().unwrap_or_default())
                    .into(),
            );
        }
        self.trials.push(trial);
        if from.is_none() {
            self.wanted += u32::from(self.enqueued.pop_front().is_some());
        }
        if let Some(population) = Population::of(&self.creation.spec) {
            self.unpin(population.settled(self.trials.len() as u32));
        }
        Ok(())
    }

    fn unpin(&mut self, through: Epoch) {
        let pinned = self.trials.iter_mut().filter(|trial| !trial.pinned.is_empty());
        pinned.for_each(|trial| trial.unpin(through));
    }

    /// How many trials, from the first on, the proposal of `trial` rests on if it is past the design.
    pub(crate) fn rests_on(&self, trial: u32) -> u32 {
        let Spec { search, budget, .. } = &self.creation.spec;
        let changed = budget.lag.map(|lag| trial.saturating_sub(lag));
        changed.unwrap_or_else(|| search.rests_on(trial)).max(self.rested_on)
    }

    /// How many trials the lag lets run at once at present; `None` without a limit.
    pub fn lag_limit(&self) -> Option<u32> {
        let Spec { search, budget, .. } = &self.creation.spec;
        let lag = search.lag_at(self.trials.len() as u32)?;
        Some(budget.lag.unwrap_or(lag).saturating_add(1))
    }

    /// A study that has ended goes on if the budget leaves it something to do, and so do its trials
    /// that have come to the end of theirs.
    fn change_budget(&mut self, budget: Budget) {
        let (search, trials) = (&self.creation.spec.search, self.trials.len());
        if trials > 0 && search.known.len() + trials > search.design() {
            self.rested_on = self.rests_on(trials as u32 - 1);
        }
        self.creation.spec.budget = budget;
        let population = Population::of(&self.creation.spec);
        for trial in &mut self.trials {
            let is_pinned = population.is_some_and(|population| population.pins(trial.epoch));
            if trial.go_on(budget.epochs) && trial.undecided && is_pinned {
                trial.pin();
            }
        }
        let left = self.active().next().is_some() || (self.trials.len() as u64) < self.trials_max();
        if matches!(self.phase, Phase::Ended(_)) && left {
            (self.phase, self.fails_always) = (Phase::Running, false);
        }
    }

    fn begin_term(&mut self, term: Term, numerics: Digest) -> Result<(), Contradiction> {
        if term <= self.term {
            return Err(Contradiction::Term { current: self.term, found: term });
        }
        self.term = term;
        if self.numerics.last() != Some(&numerics) {
            self.numerics.push(numerics);
            self.numerics_since.push(self.commits);
        }
        Ok(())
    }

    fn commit(&mut self, commit: &Commit) -> Result<(), Contradiction> {
        let partitions = self.partitions();
        // Format 1 gave ties to the earlier epoch and trial, and kept only that checkpoint.
        let loss_breaks_ties = !self.began_in_format_1();
        let id = commit.unit.trial;
        let trial = self.trials.get_mut(id.0 as usize).ok_or(Contradiction::UnknownTrial(id))?;
        if let Some(why) = trial.objection(&commit.unit, partitions) {
            return Err(Contradiction::Progress {
                what: format!("commit of {}", commit.unit),
                why,
            });
        }
        let spec = &self.creation.spec;
        let objective = &spec.objective;
        trial.commit(commit, spec, loss_breaks_ties);
        let pins = || Population::of(spec).is_some_and(|it| it.pins(commit.unit.epoch));
        if commit.unit.step == Step::Validate && pins() {
            trial.pin();
        }
        let epoch = commit.unit.epoch;
        if commit.unit.step == Step::Validate
            && let Some(standing) = trial.standing_at(epoch)
        {
            let epochs = self.standings.len().max(epoch.0 as usize);
            self.standings.resize_with(epochs, Standings::default);
            self.standings[epoch.0 as usize - 1].add(standing, objective.direction);
        }
        self.health.succeeded(commit.slot.node, commit.unit, spec.workload().keeps_slots());
        self.other_numerics.extend(commit.numerics);
        self.fails_always &= !self.health.has_result();
        self.commits += 1;
        self.compute_millis = self.compute_millis.saturating_add(commit.output.millis);
        self.note_program_output(commit);
        self.consider(id);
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
        epoch: Epoch,
        visited: u32,
        record: &Record,
    ) -> Result<(), Contradiction> {
        let partitions = self.partitions();
        let trial = self.live(id, record)?;
        if !trial.can_roll_back(epoch, visited, partitions) {
            return Err(Contradiction::Progress {
                what: format!("roll-back of {id} to {epoch} after {visited} partitions"),
                why: "no checkpoint is kept for that point".to_owned(),
            });
        }
        let undone = trial.results.iter().filter(|result| result.epoch >= epoch).count();
        self.repeated_epochs += undone as u64;
        self.remove_standings(id, epoch);
        self.trials[id.0 as usize].roll_back(epoch, visited);
        Ok(())
    }

    fn live(&mut self, id: TrialId, record: &Record) -> Result<&mut Trial, Contradiction> {
        let trial = self.trials.get_mut(id.0 as usize).ok_or(Contradiction::UnknownTrial(id))?;
        if trial.end.is_some() {
            let what = format!("{record:?}");
            return Err(Contradiction::Progress { what, why: "the trial has ended".to_owned() });
        }
        Ok(trial)
    }

    /// Adds the time since the last record, unless an interruption or a pause lies between.
    fn advance_clock(&mut self, entry: &Entry) {
        let fresh = matches!(entry.record, Record::TermBegan { .. } | Record::StudyResumed);
        if let Some(last) = self.clock.filter(|_| !fresh) {
            let elapsed = entry.at.millis_since(last);
            self.active_millis = self.active_millis.saturating_add(elapsed);
        }
        self.clock = (self.phase == Phase::Running).then_some(entry.at);
    }
}

#[cfg(test)]
#[path = "study_tests.rs"]
mod tests;
