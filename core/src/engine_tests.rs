//! Scripted tests of the engine: deliver one event, and compare the whole list of commands.
//! Every event of every test also checks the invariants and replays the journal written so far.

#[path = "engine_tests/admission.rs"]
mod admission;
#[path = "engine_tests/fallbacks.rs"]
mod fallbacks;
#[path = "engine_tests/faulty_devices.rs"]
mod faulty_devices;
#[path = "engine_tests/idle_slots.rs"]
mod idle_slots;
#[path = "engine_tests/leader.rs"]
mod leader;
#[path = "engine_tests/losses.rs"]
mod losses;
#[path = "engine_tests/parallel.rs"]
mod parallel;
#[path = "engine_tests/pauses.rs"]
mod pauses;
#[path = "engine_tests/processes.rs"]
mod processes;
#[path = "engine_tests/programs.rs"]
mod programs;
#[path = "engine_tests/repeats.rs"]
mod repeats;
#[path = "engine_tests/reports.rs"]
mod reports;
#[path = "engine_tests/restarts.rs"]
mod restarts;
#[path = "engine_tests/results.rs"]
mod results;
#[path = "engine_tests/retention.rs"]
mod retention;
#[path = "engine_tests/revisions.rs"]
mod revisions;
#[path = "engine_tests/same_trials.rs"]
mod same_trials;
#[path = "engine_tests/snapshots.rs"]
mod snapshots;
#[path = "engine_tests/steering.rs"]
mod steering;
#[path = "engine_tests/storage.rs"]
mod storage;
#[path = "engine_tests/succession.rs"]
mod succession;
#[path = "engine_tests/suspension.rs"]
mod suspension;
#[path = "engine_tests/time_limits.rs"]
mod time_limits;
#[path = "engine_tests/unequal.rs"]
mod unequal;
#[path = "engine_tests/upgrade.rs"]
mod upgrade;

use super::*;
use crate::ids::{Fence, NodeId};
use crate::membership::Offer;
use crate::record::Pause;
use crate::record::{Commit, Conclusion, Creation, Decision, TrialEnd};
use crate::testing::{
    attempt, creation, decided, ended, fence, joined, left, offer, output, proposed, rolled_back,
    slot, state, term_began, train, validation,
};
use crate::trial::Trial;
use crate::trouble::Others;
use crate::unit::{Failure, Unit, UnitOutput, UnitStep};
use leader::Leader;
use std::collections::VecDeque;

/// An `Append` of records at time `millis`, starting at sequence number `first`.
fn append(first: u64, millis: u64, records: impl IntoIterator<Item = Record>) -> Command {
    let entry = |record| JournalEntry { at: Timestamp(millis), record };
    Command::Append { first: Seq(first), entries: records.into_iter().map(entry).collect() }
}

/// The command to start a unit from an untrained model.
fn start_fresh(slot: SlotId, unit: Unit, fence: Fence) -> Command {
    let attempt = attempt(slot, unit, fence, None);
    start_command(attempt, None)
}

/// The command to start a unit from the checkpoint `input`, which is on node `source`.
fn start_from(slot: SlotId, unit: Unit, fence: Fence, input: Digest, source: u64) -> Command {
    let attempt = attempt(slot, unit, fence, Some(input));
    start_command(attempt, Some(NodeId(source)))
}

fn start_command(attempt: UnitAttempt, source: Option<NodeId>) -> Command {
    let config = Default::default();
    let closes_epoch = false;
    Command::StartUnit(Start {
        attempt,
        source,
        config,
        closes_epoch,
        epochs: None,
        history: None,
        revision: None,
    })
}

/// The same command, for the last partition of an epoch.
fn closing(command: Command) -> Command {
    match command {
        Command::StartUnit(start) => Command::StartUnit(Start { closes_epoch: true, ..start }),
        other => panic!("expected a start, got {other:?}"),
    }
}

/// The record of an accepted result.
fn commit(attempt: UnitAttempt, started: u64, output: UnitOutput) -> Record {
    let UnitAttempt { unit, fence, slot, .. } = attempt;
    Record::UnitCommitted(Commit {
        unit,
        fence,
        slot,
        started: Timestamp(started),
        output,
        numerics: None,
    })
}

/// The record of a failed attempt.
fn failed(attempt: UnitAttempt, failure: Failure) -> Record {
    let UnitAttempt { unit, fence, slot, .. } = attempt;
    Record::UnitFailed { annotations: None, unit, fence, slot, failure, others: Others::default() }
}

/// The attempts that these commands start.
fn started(commands: &[Command]) -> Vec<UnitAttempt> {
    let start = |command: &Command| match command {
        Command::StartUnit(start) => Some(start.attempt),
        _ => None,
    };
    commands.iter().filter_map(start).collect()
}

/// The only attempt that these commands start.
fn only(commands: &[Command]) -> UnitAttempt {
    match started(commands)[..] {
        [attempt] => attempt,
        _ => panic!("expected one start in {commands:#?}"),
    }
}

/// The records that these commands append.
fn appended(commands: &[Command]) -> Vec<Record> {
    let entries = |command: &Command| match command {
        Command::Append { entries, .. } => entries.clone(),
        _ => Vec::new(),
    };
    commands.iter().flat_map(entries).map(|entry| entry.record).collect()
}
