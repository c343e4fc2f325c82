//! An auditor that checks the seven invariants of hop scheduling from outside the engine.
//!
//! It observes events, records and commands, keeps its own minimal state, and shares no code with
//! the engine's decisions. Simulations check it after every step; in production the scheduler
//! asserts it in debug builds.
//!
//! 1. Each (trial, epoch, partition) is committed exactly once, after any snapshots of it.
//! 2. A trial is in at most one unit at a time, with at most one backup attempt on another node.
//! 3. A slot runs at most one unit at a time.
//! 4. A unit runs only where its partition is.
//! 5. No unit starts before its input checkpoint is available.
//! 6. Metrics reach a policy only at an epoch boundary.
//! 7. Decisions are journaled before they are acted on.

mod account;
mod accounts;
mod running;

use crate::engine::{Command, Event, Start, UnitAttempt};
use crate::ids::{Digest, NodeId, Seq};
use crate::membership::Offer;
use crate::record::{JournalEntry, Record};
use crate::study::{Phase, Study};
use crate::unit::UnitStep;
use account::{Account, EpochShape};
use accounts::Accounts;
use running::RunningAttempts;
use std::collections::BTreeMap;
use thiserror::Error;

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("invariant {number}: {detail}")]
pub struct Violation {
    /// The number of the invariant, from 1 to 7.
    pub number: u8,
    /// What happened.
    pub detail: String,
}

/// A violation of invariant `number` unless `holds`.
fn require(number: u8, holds: bool, detail: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { number, detail: detail() }) }
}

/// Watches one engine.
#[derive(Debug, Clone)]
pub(crate) struct Auditor {
    shape: EpochShape,
    /// The incarnation number and offer of each node.
    nodes: BTreeMap<NodeId, (u64, Offer)>,
    running: RunningAttempts,
    accounts: Accounts,
    is_paused_or_ended: bool,
    next: Seq,
    durable: Option<Seq>,
}

impl Auditor {
    /// An auditor of an engine that takes over `study` with `recorded` durable records.
    pub(crate) fn new(study: &Study, recorded: Seq) -> Self {
        Self {
            shape: EpochShape { partitions: study.partitions(), visits: study.visits_per_epoch() },
            nodes: BTreeMap::new(),
            running: RunningAttempts::default(),
            accounts: Accounts::of(study),
            is_paused_or_ended: study.phase != Phase::Running,
            next: recorded,
            durable: recorded.0.checked_sub(1).map(Seq),
        }
    }

    /// Checks an event that the engine receives.
    pub(crate) fn observe_event(&mut self, event: &Event) -> Result<(), Violation> {
        match event {
            Event::NodeJoined { node, incarnation_number: incarnation, offer } => {
                self.join(*node, *incarnation, offer)
            }
            Event::NodeLeft { node, incarnation_number: incarnation } => {
                self.leave(*node, *incarnation)
            }
            Event::SlotLost(slot) => self.running.end(*slot),
            Event::UnitFinished(attempt, _) | Event::UnitFailed(attempt, _)
                if self.running.on(attempt.slot) == Some(attempt) =>
            {
                self.running.end(attempt.slot);
            }
            Event::Appended(through) => {
                self.durable = self.durable.max(Some(*through));
                let unknown = || format!("{through} is durable, {} are decided", self.next.0);
                require(7, *through < self.next, unknown)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn join(&mut self, node: NodeId, incarnation: u64, offer: &Offer) {
        let current = self.nodes.get(&node).map(|(current, _)| *current);
        if current.is_some_and(|current| current > incarnation) {
            return;
        }
        let same_incarnation = current == Some(incarnation);
        self.running.end_on(node, if same_incarnation { offer.slots } else { 0 });
        self.nodes.insert(node, (incarnation, offer.clone()));
    }

    fn leave(&mut self, node: NodeId, incarnation: u64) {
        if self.nodes.get(&node).is_some_and(|(current, _)| *current == incarnation) {
            self.nodes.remove(&node);
            self.running.end_on(node, 0);
        }
    }

    /// Checks the adoption of a unit that an earlier leader started.
    pub(crate) fn adopt(&mut self, attempt: &UnitAttempt) -> Result<(), Violation> {
        self.check_placement(attempt)?;
        self.running.start(*attempt);
        Ok(())
    }

    /// Notes that a node's copy of some data is unusable.
    pub(crate) fn lose_data(&mut self, node: NodeId, step: UnitStep) {
        if let Some((_, offer)) = self.nodes.get_mut(&node) {
            match step {
                UnitStep::Train(partition) => drop(offer.partitions.remove(&partition)),
                UnitStep::Validate => offer.validation = false,
            }
        }
    }

    /// Checks a record that the engine has decided.
    pub(crate) fn observe_entry(&mut self, entry: &JournalEntry) -> Result<(), Violation> {
        let seq = self.next;
        self.next = Seq(seq.0 + 1);
        match &entry.record {
            Record::TermBegan { .. } => self.accounts.all_wait_for(seq),
            Record::TrialProposed { trial, from: None, .. } => {
                self.accounts.open(*trial, seq);
            }
            Record::UnitCommitted(commit) => {
                let shape = self.shape;
                let unit = commit.unit;
                let commit = |account: &mut Account| account.commit(commit, shape, seq);
                self.running.supersede(unit.trial);
                self.accounts.change(unit.trial, 1, commit)?;
            }
            Record::EpochDecided { trial, epoch, decision, .. } => {
                let decide = |account: &mut Account| account.decide(*epoch, *decision, seq);
                self.accounts.change(*trial, 6, decide)?;
            }
            Record::TrialRolledBack { trial, epoch, visited, snapshot, .. } => {
                self.accounts.change(*trial, 5, |account| {
                    account.roll_back((*epoch, *visited, snapshot.unwrap_or(0)), seq);
                    Ok(())
                })?;
            }
            // The account of a revised or restarted trial is opened again from the study.
            Record::TrialEnded { trial, .. }
            | Record::TrialRestarted { trial, .. }
            | Record::TrialRevised { trial, .. } => {
                self.accounts.close(*trial);
            }
            Record::StudyPaused { .. } | Record::StudyEnded { .. } => {
                self.is_paused_or_ended = true;
                let busy = || "the study stands still while units run".to_owned();
                require(7, self.running.is_empty(), busy)?;
            }
            Record::StudyResumed => {
                self.is_paused_or_ended = false;
                self.accounts.all_wait_for(seq);
            }
            _ => {}
        }
        Ok(())
    }

    /// Notes that record `seq` has started or reopened trials that already have checkpoints.
    pub(crate) fn activate_trials(&mut self, study: &Study, seq: Seq) {
        self.is_paused_or_ended = study.phase != Phase::Running;
        self.accounts.open_others(study, seq);
    }

    /// Checks a command that the engine emits.
    pub(crate) fn observe_command(&mut self, command: &Command) -> Result<(), Violation> {
        match command {
            Command::StartUnit(start) => self.check_start(start),
            Command::ReleaseState(state) => self.check_release(state),
            Command::Append { .. }
            | Command::StopUnit(_)
            | Command::ShortenUnit(_)
            | Command::Suspend(_)
            | Command::EndSuspended(_)
            | Command::Rest => Ok(()),
        }
    }

    fn check_start(&mut self, start: &Start) -> Result<(), Violation> {
        let attempt = &start.attempt;
        let unit = attempt.unit;
        self.check_placement(attempt)?;
        require(7, !self.is_paused_or_ended, || {
            format!("{unit} starts while the study stands still")
        })?;
        let durable = self.durable;
        let nodes = &self.nodes;
        let account = self.accounts.get(unit.trial).ok_or_else(|| Violation {
            number: 7,
            detail: format!("{unit} starts, but the trial is not running"),
        })?;
        require(7, Some(account.newest_record()) <= durable, || {
            format!("{unit} starts before {} is durable", account.newest_record())
        })?;
        account.check_next(&unit, self.shape)?;
        require(5, attempt.input == account.state(), || {
            format!("{unit} starts from {:?}, expected {:?}", attempt.input, account.state())
        })?;
        let is_available = match (attempt.input, start.source) {
            (None, None) => true,
            (Some(_), Some(node)) => nodes.contains_key(&node),
            _ => false,
        };
        require(5, is_available, || format!("{unit} starts, its state is on {:?}", start.source))?;
        self.running.start(*attempt);
        Ok(())
    }

    /// Invariants 2, 3 and 4.
    fn check_placement(&self, attempt: &UnitAttempt) -> Result<(), Violation> {
        let slot = attempt.slot;
        let unit = attempt.unit;
        let others = self.running.of(unit.trial);
        let fits = match others[..] {
            [] => true,
            [other] => {
                (other.unit, other.input) == (unit, attempt.input) && other.slot.node != slot.node
            }
            _ => false,
        };
        require(2, fits, || format!("{unit} starts beside {others:?}"))?;
        require(3, self.running.on(slot).is_none(), || format!("{unit} starts on busy {slot}"))?;
        let offer = self.nodes.get(&slot.node).map(|(_, offer)| offer);
        require(3, offer.is_some_and(|offer| slot.index < offer.slots), || {
            format!("{unit} starts on {slot}, which does not exist")
        })?;
        let holds = offer.is_some_and(|offer| match unit.step {
            UnitStep::Train(partition) => offer.partitions.contains_key(&partition),
            UnitStep::Validate => offer.validation,
        });
        require(4, holds, || format!("{unit} starts on {slot}, which does not hold its data"))
    }

    fn check_release(&self, state: &Digest) -> Result<(), Violation> {
        let needed = self.accounts.trial_at(state);
        require(5, needed.is_none(), || format!("{state} is released, {needed:?} needs it"))
    }
}

#[cfg(test)]
#[path = "invariants_tests.rs"]
mod tests;
