//! A study's state, as a fold over its journal records. A record that contradicts the earlier ones
//! is rejected with a reason, and never half applied.

mod advice;
mod apply;
pub(crate) mod axis;
mod cleaning;
mod clock;
mod deadline;
mod ensemble;
mod health;
mod importance;
pub(crate) mod legs;
mod noise;
mod outcomes;
mod progress;
mod repeats;
mod revisions;
mod slot_time;
pub mod standings;
mod startup;
mod steering;
mod summary;
mod time_left;
mod unloading;
pub(crate) mod view;
mod visits;

pub use advice::Advice;
pub use apply::Contradiction;
pub use health::Health;
pub use noise::{Lead, NoiseSource};
pub use repeats::{Estimate, Group};
pub use slot_time::SlotTime;
pub use time_left::{Baseline, TimeLeft};
pub use view::CURVE_EPOCHS_MIN;

use crate::hop;
use crate::ids::{Digest, Epoch, NodeId, Term, Timestamp, TrialId};
use crate::program::History;
use crate::record::{Blob, CallerSearch, Conclusion, Creation, JournalEntry, Pause, Record};
use crate::spec::{Budget, PartitionOrder, Spec};
use crate::stored::Upgrade;
use crate::trial::{Best, Trial};
use crate::unit::{Unit, UnitStep};
use crate::value::Config;
use legs::Legs;
use revisions::Revisions;
use standings::Standings;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A study's lifecycle phase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Phase {
    /// Units may start.
    Running,
    /// Nothing starts until it is resumed.
    Paused(Pause),
    /// The study has ended.
    Ended(Conclusion),
}

/// A unit that was lost with its node or trainer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loss {
    pub at: Timestamp,
    pub node: NodeId,
    pub trial: TrialId,
    /// The unit had failed more than once before: it may have been the cause.
    pub suspect: bool,
}

/// How many losses are remembered.
const LOSSES_MAX: usize = 32;

/// The state of a study.
#[derive(Debug, Clone, PartialEq)]
pub struct Study {
    /// Its current definition.
    pub creation: Creation,
    /// All trials, by number.
    pub trials: Vec<Trial>,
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
    /// How many units were committed, including those rolled back.
    pub commits: u64,
    /// Running time so far: interruptions and pauses do not count.
    pub active_millis: u64,
    /// The total duration of all committed units.
    pub compute_millis: u64,
    /// Configurations to be tried before the sampler proposes any.
    pub enqueued: VecDeque<Config>,
    /// The keys of the requests that have changed its budget or enqueued a configuration.
    pub idempotency_keys: BTreeSet<Digest>,
    /// How many trials were started from enqueued configurations.
    pub wanted: u32,
    /// How many trials repeat an earlier one.
    pub repeats: u32,
    /// How many of those belong to rounds before the last rise of `budget.repeats` that started one.
    pub(crate) earlier_repeats: u32,
    /// How many trials are clones. They come on top of the budget.
    pub clones: u32,
    /// Recorded epochs that were trained again, after a restart or a rollback.
    pub repeated_epochs: u64,
    /// The [`crate::record::RULES`] of its newest leader.
    pub(crate) rules: Option<u32>,
    /// Warnings about users' programs, with the trials that caused each.
    pub warnings: BTreeMap<String, BTreeSet<TrialId>>,
    /// Set in an ask-and-tell study, once its caller has asked for a trial.
    pub caller: Option<CallerSearch>,
    /// Where the time of its slots went, if it trains in visits.
    pub slot_time: SlotTime,
    /// Its code was seen to take all shards of a visit at once.
    pub(crate) takes_whole_visits: bool,
    /// Whether its program continued from its saves, when it was last restarted with some.
    pub(crate) resumes: Option<bool>,
    /// Its program was seen to save models.
    pub(crate) saves_models: bool,
    pub(crate) legs: Legs,
    /// See [`Spec::is_asynchronous`]. It stays as it was when the study was created.
    pub(crate) is_asynchronous: bool,
    /// `None` unless an earlier release started it under other rules.
    pub(crate) upgrade: Option<Upgrade>,
    /// The ended trials whose best checkpoints are kept, best first.
    pub(crate) top: Vec<TrialId>,
    /// See [`Conclusion::Misread`].
    pub(crate) is_misread: bool,
    /// Set once it is unloaded: its progress, whose estimate needs the metrics.
    unloaded_progress: Option<(f64, f64)>,
    /// The number of trials when the study last ended.
    ended_with: usize,
    /// See [`Study::fails_always`].
    fails_always: bool,
    /// The results of all trials at each epoch, from the first.
    standings: Vec<Standings>,
    /// The most recently lost units, oldest first.
    losses: VecDeque<Loss>,
    /// The trial with the best objective.
    best: Option<(TrialId, Best)>,
    /// The repeat that stands for the winner.
    winner: Option<TrialId>,
    /// A checkpoint that steering has made the best after it was released.
    released_best: Option<Digest>,
    /// The time of the last record that counts for `active_millis`.
    clock: Option<Timestamp>,
    /// The uncounted periods between one leader's last record and the next leader's first.
    gaps: Vec<(Timestamp, Timestamp)>,
    /// With shards: the partitions at which consecutive trials start their cycle.
    starts: Vec<u32>,
    pub(crate) shuffle: Option<hop::Shuffle>,
    /// How many trials the last proposal before a change of the lag could see. Later proposals
    /// never see fewer.
    visible_trials_min: u32,
    revisions: Revisions,
}

impl Study {
    /// A study that has just been created.
    pub fn new(creation: Creation) -> Self {
        Self {
            shuffle: hop::Shuffle::of(&creation),
            starts: visits::starts(&creation.manifest),
            slot_time: SlotTime::default(),
            takes_whole_visits: false,
            resumes: None,
            saves_models: false,
            legs: Legs::default(),
            enqueued: creation.spec.search.first.iter().cloned().collect(),
            is_asynchronous: creation.spec.is_asynchronous(),
            upgrade: creation.spec.converted.then_some(Upgrade::Pending),
            idempotency_keys: BTreeSet::new(),
            wanted: 0,
            repeats: 0,
            earlier_repeats: 0,
            clones: 0,
            visible_trials_min: 0,
            repeated_epochs: 0,
            rules: None,
            warnings: BTreeMap::new(),
            caller: None,
            top: Vec::new(),
            is_misread: false,
            unloaded_progress: None,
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
            winner: None,
            released_best: None,
            clock: None,
            gaps: Vec::new(),
            revisions: Revisions::default(),
        }
    }

    /// Folds a whole journal.
    ///
    /// # Errors
    /// The index of the first contradicting record, and what is wrong with it.
    pub fn replay(entries: &[JournalEntry]) -> Result<Self, (usize, Contradiction)> {
        let first = entries.first().map(|entry| &entry.record);
        let Some(Record::StudyCreated(creation)) = first else {
            return Err((0, Contradiction::Creation));
        };
        let mut study = Self::new((**creation).clone());
        for (index, entry) in entries.iter().enumerate().skip(1) {
            study.apply(entry).map_err(|contradiction| (index, contradiction))?;
        }
        Ok(study)
    }

    /// The current maximum number of trials. Enqueued configurations come on top of a grid.
    pub fn trials_max(&self) -> u64 {
        self.trials_max_of(&self.creation.spec)
    }

    /// [`Study::trials_max`] under another budget.
    pub fn trials_max_under(&self, budget: Budget) -> u64 {
        self.trials_max_of(&Spec { budget, ..self.creation.spec.clone() })
    }

    fn trials_max_of(&self, spec: &Spec) -> u64 {
        let enqueued = u64::from(self.wanted) + self.enqueued.len() as u64;
        let budgeted =
            spec.trials_max_besides(enqueued + self.revisions.off_grid, self.trials_paid_for(spec));
        budgeted.saturating_add(self.clones.into())
    }

    /// The last epoch of a trial that is not pruned.
    pub fn epochs_of(&self, trial: &Trial) -> u32 {
        trial.own_epochs.unwrap_or(self.creation.spec.budget.epochs)
    }

    /// The code snapshots of all revisions.
    pub fn snapshots(&self) -> impl Iterator<Item = &Blob> {
        self.definitions().filter_map(|creation| creation.manifest.code.as_ref())
    }

    /// The number of partitions.
    pub fn partitions(&self) -> u32 {
        self.creation.manifest.partitions.len() as u32
    }

    /// How many partitions a trial visits in an epoch.
    pub fn visits_per_epoch(&self) -> u32 {
        self.creation.spec.partitions_per_epoch.unwrap_or(u32::MAX).min(self.partitions())
    }

    /// Whether a trial's next training unit is the last one of its epoch.
    pub fn closes_epoch(&self, trial: &Trial) -> bool {
        trial.visited.len() + 1 == self.visits_per_epoch() as usize
    }

    /// Why `unit` cannot be a trial's next; `None` if it can.
    pub(crate) fn rejection_reason(&self, trial: &Trial, unit: &Unit) -> Option<String> {
        if unit.step == UnitStep::Validate {
            return trial.rejection_reason(unit, self.visits_per_epoch());
        }
        let is_due = || {
            self.visits_per_epoch() == self.partitions()
                || self.open_steps(trial).contains(&unit.step)
        };
        let reason = trial.rejection_reason(unit, self.partitions());
        reason.or_else(|| (!is_due()).then(|| format!("it is not due in {}", trial.epoch)))
    }

    /// What a trial may do next: see [`hop::open_steps`]. A shorter epoch takes the next partitions of
    /// the trial's cycle.
    pub fn open_steps(&self, trial: &Trial) -> Vec<UnitStep> {
        if let Some(shuffle) = &self.shuffle {
            let next = shuffle.order(trial.id, trial.epoch).nth(trial.visited.len());
            return vec![next.map_or(UnitStep::Validate, UnitStep::Train)];
        }
        let order = self.creation.spec.order;
        let (partitions, visits) = (self.partitions(), self.visits_per_epoch());
        if visits == partitions {
            return hop::open_steps(order, self.start_of(trial), &trial.visited, partitions);
        }
        if trial.is_at_boundary(visits) {
            return vec![UnitStep::Validate];
        }
        let open = self.rest_of_epoch(trial).into_iter().map(UnitStep::Train);
        open.take(if order == PartitionOrder::Rotation { 1 } else { usize::MAX }).collect()
    }

    /// The context that a class or function receives before a trial's next unit.
    pub fn history(&self, trial: &Trial) -> Option<History> {
        if !self.creation.spec.workload().is_scheduled_as_program() {
            return None;
        }
        if !trial.visited.is_empty() {
            let order = trial.file_orders.get(&trial.newest()?.state)?;
            return Some(History { file_order: Some(order.clone()), ..History::default() });
        }
        let donor = trial
            .from
            .filter(|_| trial.results.is_empty() && !trial.is_at_snapshot())
            .and_then(|origin| self.trial(origin.0));
        let mut results = donor.unwrap_or(trial).results.iter().rev();
        let previous = results.find(|result| result.epoch.0 + 1 == trial.epoch.0);
        let keeps_slots = self.creation.spec.workload().keeps_slots();
        let previous = previous.filter(|_| !keeps_slots);
        let is_restartable = keeps_slots && trial.newest().is_some();
        let has_exited = trial.exited_state == trial.newest().map(|it| it.state);
        let history = History {
            metrics: previous.map(|result| result.metrics.clone()),
            donor: donor.map(|donor| donor.config.clone()),
            file_order: trial
                .newest()
                .and_then(|newest| donor.unwrap_or(trial).file_orders.get(&newest.state).cloned()),
            is_leaving: None,
            is_preempted: None,
            peers: None,
            route: None,
            needs_its_process: None,
            is_extended: trial
                .extended_from
                .filter(|state| trial.last_state == Some(*state))
                .map(|_| true),
            is_fallback: trial.fallback_epoch.map(|_| true),
            is_redone: (trial.redone_epoch == Some(trial.epoch)).then_some(true),
            may_hide_report: trial
                .newest()
                .filter(|it| trial.late_state == Some(it.state))
                .map(|_| true),
            may_go_on: (is_restartable && !has_exited).then_some(true),
            is_brief: (is_restartable && trial.is_brief()).then_some(true),
            may_end: (keeps_slots && self.ends_with(trial.epoch)).then_some(true),
        };
        Some(history).filter(|history| *history != History::default())
    }

    /// See [`History::may_end`].
    fn ends_with(&self, epoch: Epoch) -> bool {
        let is_reached = |epoch| self.standings(epoch).is_some_and(|it| !it.objectives.is_empty());
        let ends_here = |it: &Trial| it.exit.is_some() && it.last_epoch() == epoch;
        !is_reached(Epoch(epoch.0.saturating_add(1))) && self.trials.iter().any(ends_here)
    }

    /// The trial of this number.
    pub fn trial(&self, id: TrialId) -> Option<&Trial> {
        self.trials.get(id.0 as usize)
    }

    /// Trials that have not ended.
    pub fn active(&self) -> impl Iterator<Item = &Trial> {
        self.trials.iter().filter(|trial| trial.end.is_none())
    }

    /// The results of all trials that have validated `epoch`, if any has.
    pub(crate) fn standings(&self, epoch: Epoch) -> Option<&Standings> {
        self.standings.get(epoch.0.checked_sub(1)? as usize)
    }

    /// The most recently lost units, oldest first.
    pub fn losses(&self) -> impl Iterator<Item = &Loss> {
        self.losses.iter()
    }

    /// Every blob that the study may still need: its data, the best checkpoint, and those from
    /// which trials may resume.
    pub fn blobs(&self) -> BTreeSet<Digest> {
        let data = self.creation.manifest.data().chain(self.snapshots()).map(|blob| blob.digest);
        let retained = self.trials.iter().flat_map(Trial::retained_states);
        let live = self.active().flat_map(|trial| &trial.checkpoints);
        let states = live.map(|checkpoint| checkpoint.state).chain(retained);
        data.chain(states).chain(self.best().map(|(_, best)| best.state)).collect()
    }

    /// The best trial and its best epoch. With repeats, it is the winning configuration's first
    /// held-out repeat, once that has ended.
    pub fn best(&self) -> Option<(TrialId, Best)> {
        self.winner.and_then(|winner| self.ranked(winner)).or(self.best)
    }

    /// The trial with the best value on its one seed.
    pub fn best_single(&self) -> Option<(TrialId, Best)> {
        self.best
    }

    /// All trials, best first; those without a validated epoch last, by number. Once repeats have
    /// chosen a winner, one trial of each repeated configuration leads, and the others of these come
    /// after the unrepeated ones.
    pub fn ranking(&self) -> Vec<&Trial> {
        let direction = self.creation.spec.objective.direction;
        let mut trials: Vec<&Trial> = self.trials.iter().collect();
        trials.sort_by(|a, b| match (a.best, b.best) {
            (Some(x), Some(y)) => x.compare(&y, direction).then(a.id.cmp(&b.id)),
            (x, y) => y.is_some().cmp(&x.is_some()).then(a.id.cmp(&b.id)),
        });
        self.rank_by_repeats(&mut trials);
        trials
    }

    /// How many of the first trials the proposal of `trial` depends on, once past the initial
    /// design.
    pub(crate) fn visible_trials(&self, trial: u32) -> u32 {
        let Spec { search, budget, .. } = &self.creation.spec;
        let changed = budget.lag.map(|lag| trial.saturating_sub(lag));
        changed.unwrap_or_else(|| search.visible_trials(trial)).max(self.visible_trials_min)
    }

    /// How many trials the lag lets run at once at present; `None` without a limit.
    pub fn lag_limit(&self) -> Option<u32> {
        let Spec { search, budget, .. } = &self.creation.spec;
        if self.has_legs() {
            return self.width();
        }
        let lag = search.lag_at(self.trials.len() as u32)?;
        Some(budget.lag.unwrap_or(lag).saturating_add(1))
    }
}

#[cfg(test)]
#[path = "study_tests.rs"]
mod tests;
