//! Simulated blob transfers. Sources are tried in turn, each resuming where the previous one
//! stopped.

use super::world::{Happening, World};
use crate::cluster::StudyId;
use crate::cluster::node::{Copied, NodeEvent};
use crate::engine::Try;
use crate::ids::{Digest, NodeId};
use crate::unit::Failure;

/// The maximum number of attempts per source.
const ROUNDS_MAX: u32 = 8;

/// A source that sends nothing for this long is abandoned.
const IDLE_MILLIS_MAX: u64 = 10_000;

/// What a transfer is for.
#[derive(Debug, Clone)]
pub(super) enum Waiting {
    /// A copy command.
    Copy,
    /// A unit that needs the blob as its input.
    Unit(StudyId, Try),
}

/// A transfer in flight.
#[derive(Debug, Clone)]
pub(super) struct Transfer {
    boot: u64,
    sources: Vec<NodeId>,
    /// The number of attempts so far, over all sources.
    visits: u32,
    left: u64,
    /// The current source: machine index and incarnation number.
    from: Option<(usize, u64)>,
    waiting: Vec<Waiting>,
}

/// Why a transfer failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trouble {
    Full,
    Sources,
}

impl World {
    /// Fetches a blob, unless it is already present or in flight.
    pub(super) fn fetch(&mut self, at: usize, blob: Digest, sources: Vec<NodeId>, who: Waiting) {
        if self.machines[at].disk.contains(&blob) {
            return self.fetched(at, who, blob, Ok(false));
        }
        if let Some(transfer) = self.transfers.get_mut(&(at, blob)) {
            return transfer.waiting.push(who);
        }
        let left = self.transfer_millis.get(&blob).copied().unwrap_or(1);
        let left =
            left * (1 + self.scenario.unequal.congestion) + self.scenario.unequal.round_trip_millis;
        let boot = self.machines[at].boot;
        let waiting = vec![who];
        let transfer = Transfer { boot, sources, visits: 0, left, from: None, waiting };
        self.transfers.insert((at, blob), transfer);
        self.visit(at, blob);
    }

    fn visit(&mut self, at: usize, blob: Digest) {
        let Some(mut transfer) = self.transfers.remove(&(at, blob)) else { return };
        let rounds = ROUNDS_MAX * transfer.sources.len() as u32;
        let mut delay = self.random.from(1..=20);
        let mut source = None;
        while source.is_none() && transfer.visits < rounds {
            let id = transfer.sources[transfer.visits as usize % transfer.sources.len()];
            transfer.visits += 1;
            source = self.source(at, blob, id);
            if source.is_none() && transfer.visits as usize >= transfer.sources.len() {
                // Stop retrying if no source can serve it.
                let gives = |id: &NodeId| self.source(at, blob, *id).is_some();
                if !transfer.sources.iter().any(gives) {
                    break;
                }
            }
        }
        match source {
            Some(machine) => {
                let now = self.now;
                let stands = self.machines[machine].frozen_until.millis_since(now);
                delay += transfer.left + stands.min(IDLE_MILLIS_MAX);
                transfer.from = Some((machine, self.machines[machine].boot));
            }
            None => {
                delay += self.random.from(0..=300);
                transfer.from = None;
            }
        }
        self.transfers.insert((at, blob), transfer);
        self.plan(delay, Happening::Pulled { machine: at, blob });
    }

    /// The machine of this node, if it can serve the blob.
    fn source(&self, at: usize, blob: Digest, id: NodeId) -> Option<usize> {
        let machine = self.machines.iter().find(|machine| machine.id == id)?;
        let gives = machine.is_up() && machine.index != at && machine.disk.contains(&blob);
        (gives && self.can_talk(at, machine.index)).then_some(machine.index)
    }

    /// Ends one attempt: completes the transfer, tries the next source, or fails.
    pub(super) fn pulled(&mut self, at: usize, blob: Digest) {
        let now = self.now;
        let Some(transfer) = self.transfers.get(&(at, blob)) else { return };
        if !self.machines[at].lives(transfer.boot) {
            self.transfers.remove(&(at, blob));
            return;
        }
        let giving = transfer.from.map(|(machine, boot)| {
            let source = &self.machines[machine];
            let lives = source.lives(boot) && !source.is_frozen(now);
            lives && self.can_talk(at, machine)
        });
        let outcome = match giving {
            Some(true) if self.machines[at].full_until > now => Err(Trouble::Full),
            Some(true) => Ok(true),
            Some(false) => {
                // Part of the blob arrived before the connection broke.
                let share = self.random.real();
                if let Some(transfer) = self.transfers.get_mut(&(at, blob)) {
                    transfer.left = (transfer.left as f64 * share) as u64;
                }
                return self.visit(at, blob);
            }
            None => Err(Trouble::Sources),
        };
        let Some(transfer) = self.transfers.remove(&(at, blob)) else { return };
        if outcome.is_ok() {
            self.machines[at].disk.insert(blob);
            self.outcome.moved += 1;
        }
        for who in transfer.waiting {
            self.fetched(at, who, blob, outcome);
        }
    }

    fn fetched(&mut self, at: usize, who: Waiting, blob: Digest, got: Result<bool, Trouble>) {
        let why = || "none of the sources gave it".to_owned();
        // Restamp a blob that was already present, because a release command may still be in
        // flight.
        let copied = got.map(|moved| {
            let stamp = self.machines[at].disk.insert(blob);
            Copied { stamp, moved: u64::from(moved) }
        });
        match who {
            Waiting::Copy => {
                self.tell(at, NodeEvent::Copied(blob, copied.map_err(|_| why())));
            }
            Waiting::Unit(study, attempt) => {
                if let Ok(copied) = copied {
                    self.tell(at, NodeEvent::Copied(blob, Ok(copied)));
                }
                let outcome = got.map(drop).map_err(|trouble| match trouble {
                    Trouble::Full => Failure::StorageFull("by chance".to_owned()),
                    Trouble::Sources => Failure::StateUnusable { state: blob, detail: why() },
                });
                self.tell(at, NodeEvent::Prepared(study, attempt, outcome));
            }
        }
    }
}
