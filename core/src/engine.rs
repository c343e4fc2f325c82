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
mod attempts;
mod backups;
mod best_copy;
mod bounds;
mod checkpoints;
mod command;
mod confirmation;
mod control;
mod costs;
mod curves;
mod decisions;
mod diagnostics;
mod dispatch;
mod dynamic;
mod event;
mod exclusions;
mod fail_fast;
mod full_nodes;
mod legs;
mod loaded;
mod losses;
mod mirrored;
mod nodes;
mod outbox;
mod peers;
mod preemption;
mod priors;
mod records;
mod repeats;
mod residents;
mod results;
mod retention;
mod revisions;
mod running;
mod screening;
mod searcher;
mod stalls;
mod steering;
mod suggestions;
mod suspension;
mod timeouts;
mod visits;
mod wall_clock;

pub use ask_tell::{AskTell, Outcome};
pub use bounds::{Bounds, CheckpointToCopy};
pub use command::{Command, Start};
pub(crate) use control::PAUSE_MILLIS_MAX;
pub use decisions::{DecisionMismatch, check_decisions, first_config};
pub use event::{Event, UnitAttempt};
#[cfg(test)]
pub(crate) use full_nodes::FULL_MILLIS;
pub(crate) use mirrored::Mirrored;
pub use mirrored::MirroredBlobs;
pub use preemption::SlotWait;
pub(crate) use preemption::Tenant;
#[cfg(test)]
pub(crate) use results::{PANICS_MAX, UNUSABLE_MAX};
pub(crate) use running::LEASE_MILLIS_MAX;
pub(crate) use stalls::DownloadStatus;
#[cfg(test)]
pub(crate) use stalls::STALL_MILLIS_MAX;

use crate::hop::Planner;
use crate::ids::{Digest, NodeId, Seq, SlotId, Term, Timestamp, TrialId};
use crate::invariants::{Auditor, Violation};
use crate::membership::ClusterView;
use crate::policy::Population;
use crate::record::{JournalEntry, RULES, Record, Steering};
use crate::study::{Phase, Study};
use active_trials::ActiveTrials;
use attempts::Attempts;
use backups::Backups;
use best_copy::BestCopy;
use checkpoints::Checkpoints;
use confirmation::Confirmations;
use control::Control;
use costs::Costs;
use exclusions::Exclusions;
use full_nodes::FullNodes;
use loaded::Loaded;
use outbox::Outbox;
use preemption::Preemption;
use records::Records;
use residents::Residents;
use running::RunningUnits;
use searcher::Searcher;
use stalls::Stalls;
use std::collections::{BTreeMap, BTreeSet};
use suspension::Suspended;
use wall_clock::WallClock;

/// The engine of one study under one term. Each component keeps its own invariants, and the
/// engine's methods pass events between them.
pub struct Engine {
    now: Timestamp,
    study: Study,
    records: Records,
    outbox: Outbox,

    // Whether the study runs.
    control: Control,
    wall_clock: WallClock,
    stalls: Stalls,
    /// The longest that a failed attempt has run, in milliseconds.
    longest_failure_millis: u64,

    // Its trials.
    searcher: Searcher,
    active_trials: ActiveTrials,
    checkpoints: Checkpoints,
    best_copy: BestCopy,

    // What runs on which slot.
    bounds: Bounds,
    /// The slots that other studies have, or for which a node lacks the resources.
    taken_slots: BTreeSet<SlotId>,
    planner: Planner,
    costs: Costs,
    attempts: Attempts,
    running: RunningUnits,
    residents: Residents,
    suspended: Suspended,
    preemption: Preemption,
    loaded: Loaded,
    backups: Backups,
    confirmations: Confirmations,

    // The nodes.
    view: ClusterView,
    exclusions: Exclusions,
    full_nodes: FullNodes,
    /// The nodes whose numerics class is not that of this term.
    other_classes: BTreeMap<NodeId, Digest>,
    /// Some node runs the previous release.
    has_outdated_nodes: bool,
}

impl Engine {
    /// Takes over `study`, of which `recorded` records are durable, as the leader of `term`.
    pub fn new(study: Study, recorded: Seq, term: Term, numerics: Digest, now: Timestamp) -> Self {
        let spec = &study.creation.spec;
        let partitions = study.partitions();
        let mut engine = Self {
            searcher: Searcher::of(&study),
            planner: match study.shuffle {
                Some(_) => Planner::for_shuffle(partitions),
                None => Planner::new(spec.order, partitions),
            },
            outbox: Outbox::new(Auditor::new(&study, recorded)),
            checkpoints: Checkpoints::of(&study),
            best_copy: BestCopy::default(),
            residents: Residents::new(&study, now),
            suspended: Suspended::default(),
            preemption: Preemption::new(now),
            loaded: Loaded::default(),
            wall_clock: WallClock::new(now),
            study,
            attempts: Attempts::new(term),
            now,
            view: ClusterView::default(),
            records: Records::after(recorded),
            running: RunningUnits::default(),
            backups: Backups::default(),
            confirmations: Confirmations::default(),
            exclusions: Exclusions::default(),
            longest_failure_millis: 0,
            other_classes: BTreeMap::new(),
            has_outdated_nodes: false,
            active_trials: ActiveTrials::default(),
            costs: Costs::default(),
            stalls: Stalls::new(now),
            full_nodes: FullNodes::default(),
            control: Control::default(),
            bounds: Bounds::default(),
            taken_slots: BTreeSet::new(),
        };
        // The first record: nothing starts before this leadership is durable, which also gives
        // trainers time to report their running units.
        engine.record(Record::TermBegan { term, numerics, rules: Some(RULES) });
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
        self.outbox.audit(|auditor| auditor.observe_event(&event));
        self.apply_event(event);
        self.advance();
        self.flush();
    }

    /// The next command, in order.
    pub fn poll(&mut self) -> Option<Command> {
        self.outbox.pop()
    }

    /// The next timer deadline. The driver must deliver [`Event::Ticked`] then or soon after; an
    /// earlier tick has no effect. `None` if no timer is pending.
    pub fn wake_at(&self) -> Option<Timestamp> {
        let always =
            [self.running.next_expiry(), self.full_nodes.next(), self.control.next_deadline()];
        let open = (self.accepts_units() && !self.is_held()).then(|| {
            let has_nodes = !self.view.is_empty();
            let missing = if has_nodes { self.active_trials.next_missing() } else { None };
            [
                self.residents.awaited_until.or(self.planner.wake_at()),
                missing,
                self.stalls.next_deadline(),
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
    pub(crate) fn running_len(&self) -> usize {
        self.running.len()
    }

    /// The unit that is running on a slot.
    pub(crate) fn running_on(&self, slot: SlotId) -> Option<&UnitAttempt> {
        self.running.get(slot).map(|assignment| &assignment.attempt)
    }

    /// The running units, ordered by slot, each with the time of its assignment.
    pub(crate) fn running_since(&self) -> impl Iterator<Item = (&UnitAttempt, Timestamp)> {
        self.running.all().map(|assignment| (&assignment.attempt, assignment.started))
    }

    /// The checkpoints that must be kept.
    pub(crate) fn kept_states(&self) -> impl Iterator<Item = Digest> {
        self.checkpoints.needed()
    }

    fn apply_event(&mut self, event: Event) {
        match event {
            Event::NodeJoined { node, incarnation_number, offer } => {
                self.node_joined(node, incarnation_number, offer)
            }
            Event::NodeSuspected(node) => self.change_node(node, |view| view.suspect(node)),
            Event::NodeTrusted(node) => self.change_node(node, |view| view.trust(node)),
            Event::NodeDraining(node) => {
                self.change_node(node, |view| view.drain(node));
                self.shorten_units(Some(node));
                self.end_all_suspended(Some(node));
            }
            Event::NodeLeft { node, incarnation_number } => {
                self.node_left(node, incarnation_number)
            }
            Event::SlotLost(slot) => self.slot_lost(slot),
            Event::StateStored { node, state } => self.state_stored(node, state),
            Event::UnitRunning(attempt) => self.unit_running(attempt),
            Event::UnitReported(attempt, part) => self.unit_reported(attempt, part),
            Event::UnitFinished(attempt, output) => self.unit_finished(attempt, output),
            Event::UnitFailed(attempt, failure) => self.unit_failed(attempt, failure),
            Event::ProcessSuspended(last, state) => self.process_suspended(last, state),
            Event::Appended(through) => self.appended(through),
            Event::PauseRequested => self.control.request_pause(self.now, PAUSE_MILLIS_MAX),
            Event::InterruptRequested => {
                let is_process = self.study.creation.spec.workload().keeps_slots();
                self.control.interrupt(self.now, is_process)
            }
            Event::ResumeRequested => self.resume(),
            Event::CancelRequested => self.control.cancel(),
            Event::ConfigRequested(config) => {
                self.record(Record::ConfigEnqueued { config, key: None })
            }
            Event::BudgetRequested(budget) => self.change_budget(budget, None),
            Event::Once(key, _) if self.study.idempotency_keys.contains(&key) => {}
            Event::Once(key, event) => match *event {
                Event::ConfigRequested(config) => {
                    self.record(Record::ConfigEnqueued { config, key: Some(key) })
                }
                Event::BudgetRequested(budget) => self.change_budget(budget, Some(key)),
                Event::SteeringRequested(trial, steering) => self.steer(trial, steering, Some(key)),
                event => self.apply_event(event),
            },
            Event::RetryRequested(trials) => self.retry(&trials),
            Event::RevisionRequested(revised) => self.revise(revised),
            Event::SteeringRequested(trial, steering) => self.steer(trial, steering, None),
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
            self.outbox.push(Command::ReleaseState(state));
        }
    }

    fn resume(&mut self) {
        self.control.resume();
        self.stalls.end();
        self.stalls.last_progress = self.now;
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
        self.suspended.ready.clear();
        self.active_trials.all_wait_for(self.records.newest());
    }

    /// Decides a record: applies it to the study and queues it for the journal.
    fn record(&mut self, record: Record) {
        self.discount_outage();
        let entry = JournalEntry { at: self.now, record };
        self.outbox.audit(|auditor| auditor.observe_entry(&entry));
        let pinned = self.pinned_trials();
        let outranked = self.may_be_outranked(&entry.record);
        let reopens_trial = self.reopens_trial(&entry.record);
        self.study.apply(&entry).expect("the engine decides only what fits the study");
        let study = &self.study;
        let view = &self.view;
        self.searcher.observe(&entry.record);
        let (trial, rolled_back) = match &entry.record {
            Record::UnitCommitted(commit) => (Some(commit.unit.trial), false),
            Record::TrialEnded { trial, .. }
            | Record::FilesLeft { trial, .. }
            | Record::TrialSteered {
                trial, steering: Steering::Exclude | Steering::Include, ..
            }
            | Record::TrialProposed { trial, from: Some(_), .. } => (Some(*trial), false),
            Record::TrialSteered { trial, .. } if reopens_trial => (Some(*trial), true),
            Record::TrialRolledBack { trial, .. }
            | Record::TrialRetried { trial }
            | Record::TrialRestarted { trial, .. }
            | Record::TrialRevised { trial, .. } => (Some(*trial), true),
            _ => (None, false),
        };
        if let Some(trial) = trial {
            self.attempts.forget_orphan(trial);
        }
        let revives_checkpoints = matches!(
            entry.record,
            Record::BudgetChanged { .. }
                | Record::TrialRetried { .. }
                | Record::TrialRestarted { .. }
                | Record::TrialRevised { .. }
                | Record::TrialSteered { .. }
                | Record::StudyRevised(_)
                | Record::TrialProposed { from: Some(_), .. }
        );
        let seq = self.records.push(entry);
        if revives_checkpoints {
            self.outbox.auditor.activate_trials(study, seq);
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
            Record::TrialEnded { .. } if self.study.keeps_front() => self.study.top.clone(),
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
        let failures = self.strikes(trial);
        self.dequeue_trial(trial);
        self.active_trials.insert(trial, failures, self.records.newest());
    }

    fn flush(&mut self) {
        if let Some(append) = self.records.take() {
            self.outbox.push(append);
        }
    }

    /// The first broken invariant: a bug in the engine, never the fault of an event.
    pub fn violation(&self) -> Option<&Violation> {
        self.outbox.violation()
    }
}

#[cfg(test)]
#[path = "engine_tests.rs"]
mod tests;
