//! Simulated blob transfers. Sources are tried in turn, each resuming where the previous one
//! stopped.

use super::world::{SimulationEvent, World};
use crate::cluster::StudyId;
use crate::cluster::node::{Copied, NodeEvent};
use crate::engine::UnitAttempt;
use crate::ids::{Digest, NodeId};
use crate::unit::Failure;

/// The maximum number of attempts per source.
const ROUNDS_MAX: u32 = 8;

/// A source that sends nothing for this long is abandoned.
const IDLE_MILLIS_MAX: u64 = 10_000;

/// What a transfer is for.
#[derive(Debug, Clone)]
pub(super) enum Waiter {
    /// A copy command.
    Copy,
    /// A unit that needs the blob as its input.
    Unit(StudyId, UnitAttempt),
}

/// A transfer in flight.
#[derive(Debug, Clone)]
pub(super) struct Transfer {
    incarnation_number: u64,
    sources: Vec<NodeId>,
    /// The number of attempts so far, over all sources.
    attempts: u32,
    remaining_millis: u64,
    /// The current source: machine index and incarnation number.
    from: Option<(usize, u64)>,
    waiters: Vec<Waiter>,
}

/// Why a transfer failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TransferError {
    DiskFull,
    NoSource,
}

impl World {
    /// Fetches a blob, unless it is already present or in flight.
    pub(super) fn fetch(
        &mut self,
        machine_index: usize,
        blob: Digest,
        sources: Vec<NodeId>,
        waiter: Waiter,
    ) {
        if self.machines[machine_index].disk.contains(&blob) {
            return self.fetched(machine_index, waiter, blob, Ok(false));
        }
        if let Some(transfer) = self.transfers.get_mut(&(machine_index, blob)) {
            return transfer.waiters.push(waiter);
        }
        let left = self.transfer_millis.get(&blob).copied().unwrap_or(1);
        let left =
            left * (1 + self.scenario.unequal.congestion) + self.scenario.unequal.round_trip_millis;
        let incarnation_number = self.machines[machine_index].incarnation_number;
        let waiting = vec![waiter];
        let transfer = Transfer {
            incarnation_number,
            sources,
            attempts: 0,
            remaining_millis: left,
            from: None,
            waiters: waiting,
        };
        self.transfers.insert((machine_index, blob), transfer);
        self.try_next_source(machine_index, blob);
    }

    fn try_next_source(&mut self, machine_index: usize, blob: Digest) {
        let Some(mut transfer) = self.transfers.remove(&(machine_index, blob)) else { return };
        let rounds = ROUNDS_MAX * transfer.sources.len() as u32;
        let mut delay = self.rng.from(1..=20);
        let mut source = None;
        while source.is_none() && transfer.attempts < rounds {
            let id = transfer.sources[transfer.attempts as usize % transfer.sources.len()];
            transfer.attempts += 1;
            source = self.source(machine_index, blob, id);
            if source.is_none() && transfer.attempts as usize >= transfer.sources.len() {
                // Stop retrying if no source can serve it.
                let serves = |id: &NodeId| self.source(machine_index, blob, *id).is_some();
                if !transfer.sources.iter().any(serves) {
                    break;
                }
            }
        }
        match source {
            Some(machine) => {
                let now = self.now;
                let frozen_millis = self.machines[machine].frozen_until.millis_since(now);
                delay += transfer.remaining_millis + frozen_millis.min(IDLE_MILLIS_MAX);
                transfer.from = Some((machine, self.machines[machine].incarnation_number));
            }
            None => {
                delay += self.rng.from(0..=300);
                transfer.from = None;
            }
        }
        self.transfers.insert((machine_index, blob), transfer);
        self.schedule(
            delay,
            SimulationEvent::TransferAttemptEnded { machine: machine_index, blob },
        );
    }

    /// The machine of this node, if it can serve the blob.
    fn source(&self, machine_index: usize, blob: Digest, id: NodeId) -> Option<usize> {
        let machine = self.machines.iter().find(|machine| machine.id == id)?;
        let serves =
            machine.is_up() && machine.index != machine_index && machine.disk.contains(&blob);
        (serves && self.can_talk(machine_index, machine.index)).then_some(machine.index)
    }

    /// Ends one attempt: completes the transfer, tries the next source, or fails.
    pub(super) fn finish_attempt(&mut self, machine_index: usize, blob: Digest) {
        let now = self.now;
        let Some(transfer) = self.transfers.get(&(machine_index, blob)) else { return };
        if !self.machines[machine_index].runs_incarnation(transfer.incarnation_number) {
            self.transfers.remove(&(machine_index, blob));
            return;
        }
        let source_is_healthy = transfer.from.map(|(machine, incarnation_number)| {
            let source = &self.machines[machine];
            let incarnations =
                source.runs_incarnation(incarnation_number) && !source.is_frozen(now);
            incarnations && self.can_talk(machine_index, machine)
        });
        let outcome = match source_is_healthy {
            Some(true) if self.machines[machine_index].full_until > now => {
                Err(TransferError::DiskFull)
            }
            Some(true) => Ok(true),
            Some(false) => {
                // Part of the blob arrived before the connection broke.
                let share = self.rng.uniform();
                if let Some(transfer) = self.transfers.get_mut(&(machine_index, blob)) {
                    transfer.remaining_millis = (transfer.remaining_millis as f64 * share) as u64;
                }
                return self.try_next_source(machine_index, blob);
            }
            None => Err(TransferError::NoSource),
        };
        let Some(transfer) = self.transfers.remove(&(machine_index, blob)) else { return };
        if outcome.is_ok() {
            self.machines[machine_index].disk.insert(blob);
            self.stats.moved += 1;
        }
        for waiter in transfer.waiters {
            self.fetched(machine_index, waiter, blob, outcome);
        }
    }

    fn fetched(
        &mut self,
        machine_index: usize,
        waiter: Waiter,
        blob: Digest,
        result: Result<bool, TransferError>,
    ) {
        let why = || "none of the sources gave it".to_owned();
        // Restamp a blob that was already present, because a release command may still be in
        // flight.
        let copied = result.map(|moved| {
            let stamp = self.machines[machine_index].disk.insert(blob);
            Copied { stamp, moved: u64::from(moved) }
        });
        match waiter {
            Waiter::Copy => {
                self.send_to_node(
                    machine_index,
                    NodeEvent::Copied(blob, copied.map_err(|_| why())),
                );
            }
            Waiter::Unit(study, attempt) => {
                if let Ok(copied) = copied {
                    self.send_to_node(machine_index, NodeEvent::Copied(blob, Ok(copied)));
                }
                let outcome = result.map(drop).map_err(|error| match error {
                    TransferError::DiskFull => Failure::StorageFull("by chance".to_owned()),
                    TransferError::NoSource => {
                        Failure::StateUnusable { state: blob, detail: why() }
                    }
                });
                self.send_to_node(machine_index, NodeEvent::Prepared(study, attempt, outcome));
            }
        }
    }
}
