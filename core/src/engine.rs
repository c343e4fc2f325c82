//! The engine: the leader's decision logic for one study. Handles one event at a time and emits
//! commands.
//!
//! It owns the study (a fold over the records it has decided), the cluster view and the running
//! assignments. It never reads a clock and never blocks. A record is applied to the study as soon
//! as it is decided, but nothing that depends on it starts before the journal reports it durable.
//! An engine that loses leadership is dropped; its successor is rebuilt from the journal.

mod active_trials;
mod admission;
mod ask_tell;
mod backups;
mod bounds;
mod checkpoints;
mod command;
mod confirmation;
mod costs;
mod decisions;
mod diagnostics;
mod dispatch;
mod dynamic;
mod event;
mod exclusions;
mod fail_fast;
mod full_nodes;
mod loaded;
mod losses;
mod node_failures;
mod nodes;
mod records;
mod repeats;
mod residents;
mod results;
mod retention;
mod revisions;
mod running;
mod steering;
mod suggestions;
mod timeouts;
mod wall_clock;

pub use ask_tell::{AskTell, Outcome};
pub use bounds::{Bounds, CheckpointToCopy, LARGE_STATE_BYTES};
pub use command::{Command, Start};
pub use decisions::{DecisionMismatch, check_decisions, first_config};
pub use event::{Event, UnitAttempt};
pub use exclusions::QUARANTINE_MILLIS;
pub use full_nodes::FULL_MILLIS;
pub(crate) use losses::DownloadStatus;
pub use losses::STALL_MILLIS_MAX;
pub use results::{KILLS_MAX, PANICS_MAX, UNUSABLE_MAX};
pub use running::LEASE_MILLIS_MAX;

use crate::deadlines::Deadlines;
use crate::hop::Planner;
use crate::ids::{Digest, Fence, NodeId, Seq, SlotId, Term, Timestamp, TrialId};
use crate::invariants::{Auditor, Violation};
use crate::membership::ClusterView;
use crate::policy::{Policy, Population, policy};
use crate::record::{Commit, JournalEntry, Pause, Record, Steering};
use crate::study::{Phase, Study};
use crate::trial::Trial;
use crate::unit::{Unit, UnitStep};
use active_trials::ActiveTrials;
use backups::Backups;
use checkpoints::Checkpoints;
use confirmation::Confirmations;
use costs::Costs;
use exclusions::Exclusions;
use full_nodes::FullNodes;
use loaded::Loaded;
use node_failures::NodeFailures;
use records::Records;
use residents::Residents;
use running::RunningUnits;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use suggestions::Suggestions;
use wall_clock::WallClock;

pub use crate::deprecated::engine::*;

/// How long a pause waits for running units, in milliseconds. Units that take longer are stopped,
/// and rerun when the study resumes.
pub const PAUSE_MILLIS_MAX: u64 = 60_000;

/// The engine of one study under one term.
pub struct Engine {
    study: Study,
    suggestions: Suggestions,
    policy: Box<dyn Policy>,
    term: Term,
    attempts: u64,
    now: Timestamp,
    view: ClusterView,
    records: Records,
    running: RunningUnits,
    residents: Residents,
    loaded: Loaded,
    /// Why a node could not read the shards of a step, for the message if the study pauses.
    unreadable: BTreeMap<UnitStep, String>,
    downloads: DownloadStatus,
    /// Attempts that were lost with their node, and that no later attempt has superseded.
    orphans: BTreeMap<TrialId, UnitAttempt>,
    /// Attempts of earlier leaders whose failure was handled. Nodes repeat their last results, and not
    /// every failure is recorded.
    inherited_failures: BTreeSet<Fence>,
    backups: Backups,
    confirmations: Confirmations,
    exclusions: Exclusions,
    /// The longest that a failed attempt has run, in milliseconds.
    longest_failure_millis: u64,
    /// The nodes whose numerics class is not that of this term.
    other_classes: BTreeMap<NodeId, Digest>,
    /// When running units exceed `budget.trial_timeout`.
    timeouts: Deadlines<SlotId>,
    wall_clock: WallClock,
    active_trials: ActiveTrials,
    planner: Planner,
    costs: Costs,
    node_failures: NodeFailures,
    /// When the study last made progress.
    last_progress: Timestamp,
    checkpoints: Checkpoints,
    full_nodes: FullNodes,
    /// The sampler has no more configurations.
    exhausted: bool,
    /// Results have arrived since the trials that wait for a policy decision were last checked.
    has_new_results: bool,
    /// The next proposal depends on results that have not arrived.
    awaits_results: bool,
    /// A requested pause, which takes effect once the running units have finished.
    pending_pause: Option<Pause>,
    /// When the pending pause stops waiting for running units.
    pause_deadline: Option<Timestamp>,
    /// Why no new process may start: the code has changed in place.
    unaccepted_edit: Option<String>,
    /// Cancellation has been requested.
    cancelled: bool,
    /// The limits that the coordinator sets, because other studies share the cluster.
    bounds: Bounds,
    /// Since when no unit has run although trials are active.
    stalled_since: Option<Timestamp>,
    resting: bool,
    commands: VecDeque<Command>,
    auditor: Auditor,
    violation: Option<Violation>,
}

impl Engine {
    /// Takes over `study`, of which `recorded` records are durable, as the leader of `term`.
    pub fn new(study: Study, recorded: Seq, term: Term, numerics: Digest, now: Timestamp) -> Self {
        let spec = &study.creation.spec;
        let partitions = study.partitions();
        let mut engine = Self {
            suggestions: Suggestions::of(&study),
            policy: policy(&spec.search),
            planner: Planner::new(spec.order, partitions),
            auditor: Auditor::new(&study, recorded),
            checkpoints: Checkpoints::of(&study),
            node_failures: NodeFailures::of(&study),
            residents: Residents::new(&study, now),
            loaded: Loaded::default(),
            unreadable: BTreeMap::new(),
            downloads: DownloadStatus::default(),
            timeouts: Deadlines::default(),
            wall_clock: WallClock::new(now),
            study,
            term,
            attempts: 0,
            now,
            view: ClusterView::default(),
            records: Records::after(recorded),
            running: RunningUnits::default(),
            orphans: BTreeMap::new(),
            inherited_failures: BTreeSet::new(),
            backups: Backups::default(),
            confirmations: Confirmations::default(),
            exclusions: Exclusions::default(),
            longest_failure_millis: 0,
            other_classes: BTreeMap::new(),
            active_trials: ActiveTrials::default(),
            costs: Costs::default(),
            last_progress: now,
            full_nodes: FullNodes::default(),
            exhausted: false,
            has_new_results: true,
            awaits_results: false,
            pending_pause: None,
            pause_deadline: None,
            unaccepted_edit: None,
            cancelled: false,
            bounds: Bounds::default(),
            stalled_since: None,
            resting: false,
            commands: VecDeque::new(),
            violation: None,
        };
        // The first record: nothing starts before this leadership is durable, which also gives
        // trainers time to report their running units.
        engine.record(Record::TermBegan { term, numerics });
        let active: Vec<TrialId> = engine.study.active().map(|trial| trial.id).collect();
        for trial in active {
            engine.make_ready(trial);
        }
        engine.decide_overdue();
        engine.flush();
        engine
    }

    /// Handles an event. The engine's clock never runs backwards, even if `now` does.
    pub fn handle(&mut self, now: Timestamp, event: Event) {
        self.now = self.now.max(now);
        self.audit(|auditor| auditor.observe_event(&event));
        self.apply_event(event);
        self.advance();
        self.flush();
    }

    /// The next command, in order.
    pub fn poll(&mut self) -> Option<Command> {
        let command = self.commands.pop_front()?;
        self.audit(|auditor| auditor.observe_command(&command));
        Some(command)
    }

    /// The next timer deadline. The driver must deliver [`Event::Ticked`] then or soon after; an
    /// earlier tick has no effect. `None` if no timer is pending.
    pub fn wake_at(&self) -> Option<Timestamp> {
        let always = [
            self.running.next_expiry(),
            self.full_nodes.next(),
            self.pause_deadline,
            self.timeouts.next(),
        ];
        let open = (self.accepts_units() && self.unaccepted_edit.is_none()).then(|| {
            let has_nodes = !self.view.is_empty();
            let missing = if has_nodes { self.active_trials.next_missing() } else { None };
            [
                self.residents.awaited_until.or(self.planner.wake_at()),
                missing,
                self.stall_deadline(),
                self.wall_clock_deadline(),
                self.backups.due.next(),
                self.confirmations.held.next(),
                self.exclusions.next(),
                self.proposals_resume_at().filter(|at| *at > self.now),
            ]
        });
        always.into_iter().chain(open.into_iter().flatten()).flatten().min()
    }

    /// The study, with everything decided so far.
    pub fn study(&self) -> &Study {
        &self.study
    }

    /// The cluster as this leader sees it.
    pub fn view(&self) -> &ClusterView {
        &self.view
    }

    /// The running units.
    pub fn running(&self) -> impl Iterator<Item = &UnitAttempt> {
        self.running.all().map(|assignment| &assignment.attempt)
    }

    /// The number of running units.
    pub fn running_len(&self) -> usize {
        self.running.len()
    }

    /// The unit that is running on a slot.
    pub fn running_on(&self, slot: SlotId) -> Option<&UnitAttempt> {
        self.running.get(slot).map(|assignment| &assignment.attempt)
    }

    /// The running units, ordered by slot, each with the time of its assignment.
    pub fn running_since(&self) -> impl Iterator<Item = (&UnitAttempt, Timestamp)> {
        self.running.all().map(|assignment| (&assignment.attempt, assignment.started))
    }

    /// The checkpoints that must be kept.
    pub fn kept_states(&self) -> impl Iterator<Item = Digest> {
        self.checkpoints.needed()
    }

    fn apply_event(&mut self, event: Event) {
        match event {
            Event::NodeJoined { node, boot, offer } => self.node_joined(node, boot, offer),
            Event::NodeSuspected(node) => self.change_node(node, |view| view.suspect(node)),
            Event::NodeTrusted(node) => self.change_node(node, |view| view.trust(node)),
            Event::NodeDraining(node) => self.change_node(node, |view| view.drain(node)),
            Event::NodeLeft { node, boot } => self.node_left(node, boot),
            Event::SlotLost(slot) => self.slot_lost(slot),
            Event::StateStored { node, state } => self.state_stored(node, state),
            Event::UnitRunning(attempt) => self.unit_running(attempt),
            Event::UnitFinished(attempt, output) => self.unit_finished(attempt, output),
            Event::UnitFailed(attempt, failure) => self.unit_failed(attempt, failure),
            Event::Appended(through) => self.appended(through),
            Event::PauseRequested => {
                self.pending_pause = Some(Pause::Requested);
                self.pause_deadline.get_or_insert(Timestamp(self.now.0 + PAUSE_MILLIS_MAX));
            }
            Event::ResumeRequested => self.resume(),
            Event::CancelRequested => self.cancelled = true,
            Event::ConfigWanted(config) => self.enqueue(config, None),
            Event::BudgetWanted(budget) => self.change_budget(budget, None),
            Event::Once(key, _) if self.study.idempotency_keys.contains(&key) => {}
            Event::Once(key, event) => match *event {
                Event::ConfigWanted(config) => self.enqueue(config, Some(key)),
                Event::BudgetWanted(budget) => self.change_budget(budget, Some(key)),
                Event::SteeringWanted(trial, steering) => self.steer(trial, steering, Some(key)),
                event => self.apply_event(event),
            },
            Event::RetryWanted(trials) => self.retry(&trials),
            Event::RevisionWanted(revised) => self.revise(revised),
            Event::SteeringWanted(trial, steering) => self.steer(trial, steering, None),
            Event::Ticked => {
                self.stop_overdue_units();
                self.expire_leases();
                self.roll_back_missing();
                self.reopen_full_nodes();
                while self.confirmations.held.pop_due(self.now).is_some() {}
            }
        }
    }

    fn appended(&mut self, through: Seq) {
        self.records.appended(through);
        self.release_checkpoints();
    }

    /// Releases the checkpoints that are no longer needed according to the durable records.
    fn release_checkpoints(&mut self) {
        while let Some(state) = self.checkpoints.pop_released(|seq| self.records.is_durable(seq)) {
            self.commands.push_back(Command::ReleaseState(state));
        }
    }

    fn resume(&mut self) {
        (self.pending_pause, self.pause_deadline) = (None, None);
        self.unaccepted_edit = None;
        self.resting = false;
        self.stalled_since = None;
        self.last_progress = self.now;
        for node in self.full_nodes.take() {
            self.reopen(node);
        }
        self.exclusions.probe_now(None);
        self.planner.restart(self.now);
        if matches!(self.study.phase, Phase::Paused(_)) {
            self.record_resumption();
        }
    }

    /// Records that the study's clock runs again. No unit starts before that is durable.
    fn record_resumption(&mut self) {
        self.record(Record::StudyResumed);
        for trial in self.active_trials.trials() {
            self.planner.remove(trial);
        }
        self.confirmations.ready.clear();
        self.active_trials.all_wait_for(self.records.newest());
    }

    /// Decides a record: applies it to the study and queues it for the journal.
    fn record(&mut self, record: Record) {
        self.discount_outage();
        let entry = JournalEntry { at: self.now, record };
        self.audit(|auditor| auditor.observe_entry(&entry));
        let pinned = self.pinned_trials();
        let outranked = self.may_be_outranked(&entry.record);
        let reopens_trial = self.reopens_trial(&entry.record);
        self.study.apply(&entry).expect("the engine decides only what fits the study");
        let study = &self.study;
        let view = &self.view;
        let changes_results = matches!(
            entry.record,
            Record::UnitCommitted(Commit { unit: Unit { step: UnitStep::Validate, .. }, .. })
                | Record::TrialEnded { .. }
                | Record::TrialRolledBack { .. }
                | Record::TrialRetried { .. }
                | Record::TrialRevised { .. }
                | Record::TrialSteered { .. }
                | Record::StudyRevised(_)
                | Record::BudgetChanged { .. }
        );
        if changes_results {
            (self.has_new_results, self.awaits_results) = (true, false);
        }
        let (trial, rolled_back) = match &entry.record {
            Record::UnitCommitted(commit) => (Some(commit.unit.trial), false),
            Record::TrialEnded { trial, .. }
            | Record::TrialSteered {
                trial, steering: Steering::Exclude | Steering::Include, ..
            }
            | Record::TrialProposed { trial, from: Some(_), .. } => (Some(*trial), false),
            Record::TrialSteered { trial, .. } if reopens_trial => (Some(*trial), true),
            Record::TrialRolledBack { trial, .. }
            | Record::TrialRetried { trial }
            | Record::TrialRevised { trial, .. } => (Some(*trial), true),
            _ => (None, false),
        };
        if let Some(trial) = trial {
            self.orphans.remove(&trial);
        }
        let revives_checkpoints = matches!(
            entry.record,
            Record::BudgetChanged { .. }
                | Record::TrialRetried { .. }
                | Record::TrialRevised { .. }
                | Record::TrialSteered { .. }
                | Record::StudyRevised(_)
                | Record::TrialProposed { from: Some(_), .. }
        );
        let seq = self.records.push(entry);
        if revives_checkpoints {
            self.auditor.activate_trials(study, seq);
        }
        for trial in pinned {
            if study.trial(trial).is_some_and(|trial| trial.pinned.is_empty()) {
                self.checkpoints.update(study, trial, seq, view);
            }
        }
        for trial in outranked {
            self.checkpoints.update(study, trial, seq, view);
        }
        match trial {
            Some(trial) if rolled_back => self.checkpoints.roll_back(study, trial, view),
            Some(trial) => self.checkpoints.update(study, trial, seq, view),
            None => {}
        }
    }

    /// The top trials whose best checkpoints this record may release.
    fn may_be_outranked(&self, record: &Record) -> Vec<TrialId> {
        match record {
            Record::TrialEnded { .. } => self.study.top.last().copied().into_iter().collect(),
            Record::StudyEnded { .. } | Record::TrialSteered { .. } => self.study.top.clone(),
            _ => Vec::new(),
        }
    }

    /// The trials with pinned checkpoints, from which PBT successors may start.
    fn pinned_trials(&self) -> Vec<TrialId> {
        if Population::of(&self.study.creation.spec).is_none() {
            return Vec::new();
        }
        let pinned = self.study.trials.iter().filter(|trial| !trial.pinned.is_empty());
        pinned.map(|trial| trial.id).collect()
    }

    /// The trial may run again as soon as everything decided so far is durable.
    fn make_ready(&mut self, trial: TrialId) {
        let failures = self.study.trial(trial).map_or(0, Trial::failures);
        self.dequeue_trial(trial);
        self.active_trials.insert(trial, failures, self.records.newest());
    }

    fn flush(&mut self) {
        self.commands.extend(self.records.take());
    }

    /// Checks the seven invariants at every step. Keeps the first violation.
    fn audit(&mut self, check: impl FnOnce(&mut Auditor) -> Result<(), Violation>) {
        let outcome = check(&mut self.auditor);
        if let (None, Err(violation)) = (&self.violation, outcome) {
            self.violation = Some(violation);
        }
    }

    /// The first broken invariant: a bug in the engine, never the fault of an event.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }
}

#[cfg(test)]
#[path = "engine_tests.rs"]
mod tests;
