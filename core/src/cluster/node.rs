//! The Supervisor actor's state machine: how a node handles the leader's commands.
//!
//! It follows the leader of the highest term that it has seen. It takes one event at a time and
//! emits commands, never reads a clock, and never blocks. Any message may be lost, so each slot's
//! running unit and last result are resent on every heartbeat, until a newer command shows that
//! they arrived.

mod corrupt_copies;
mod slot;
mod suspended;

use super::message::{
    Incarnation, LeaderMessage, Message, NodeMessage, NodeReport, Origin, checksum_of,
};
use super::record::StudyId;
use crate::curve::CurvePart;
use crate::engine::{Event, Start, UnitAttempt};
use crate::ids::{Digest, NodeId, SlotId, Stamp, Term, Timestamp, TrialId};
use crate::resources::{Capacity, Labels};
use crate::unit::Failure;
use corrupt_copies::CorruptCopies;
use slot::{QueuedUnit, Slot, UnitStatus};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use suspended::SuspendedProcesses;

/// The properties of a node that are fixed for the lifetime of its process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeProperties {
    pub node: NodeId,
    /// Its name and incarnation number.
    pub incarnation: Incarnation,
    /// Number of slots.
    pub slots: u32,
    /// Its numerics class.
    pub numerics: Digest,
    /// The maximum number of blobs listed in one message.
    pub blobs_per_message: usize,
    /// What it offers to users' programs; `None` if it runs none.
    pub capacity: Option<Capacity>,
    /// The kind of its device, as in `run.device`; `None` in a local run, which has no choice.
    pub device: Option<String>,
    /// What studies can select it by.
    pub labels: Labels,
}

/// A completed blob transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Copied {
    /// Distinguishes this arrival of the blob from earlier ones.
    pub stamp: Stamp,
    /// The number of bytes transferred.
    pub moved: u64,
}

/// An input of a node.
#[derive(Debug, Clone, PartialEq)]
pub enum NodeEvent {
    /// A command from the leader of a term.
    Ordered {
        /// The leader.
        from: Incarnation,
        term: Term,
        order: LeaderMessage,
    },
    /// A unit's inputs are ready, or could not be fetched.
    Prepared(StudyId, UnitAttempt, Result<(), Failure>),
    /// A unit ended with [`Event::UnitFinished`] or [`Event::UnitFailed`]. Includes the stamp of
    /// the checkpoint that it wrote.
    Ended(StudyId, Event, Option<Stamp>),
    /// A trainer died. Its replacement is idle.
    TrainerLost(SlotId),
    /// A copy succeeded or failed.
    Copied(Digest, Result<Copied, String>),
    /// The result of [`NodeCommand::List`]: the term, the node's blobs, and its free bytes.
    Listed(Term, Vec<(Digest, Stamp)>, u64),
    /// The store has found its copy of a blob corrupt or missing, and dropped it.
    Corrupt(Digest),
    /// A drain was requested locally.
    DrainRequested,
    /// The heartbeat tick, sent every second, with the batches completed by each slot's unit.
    Heartbeat(BTreeMap<SlotId, u64>),
    /// The newest points of the curve of a slot's running unit.
    Reported(SlotId, CurvePart),
}

/// An output of a node. Commands are executed in order.
#[derive(Debug, Clone, PartialEq)]
pub enum NodeCommand {
    /// Fetch a unit's input checkpoint and whatever else its study needs.
    Prepare {
        study: StudyId,
        attempt: UnitAttempt,
        /// The holders of the input checkpoint.
        sources: Vec<NodeId>,
        /// The revision of the study that the unit runs with.
        revision: u32,
    },
    /// Run a prepared unit on its slot's idle trainer.
    Run(StudyId, Box<Start>),
    /// Stop a slot's running unit between two batches.
    Stop(SlotId),
    /// Terminate the resident process of an idle slot.
    Vacate(SlotId),
    /// Abandon a slot's hung trainer and start a new one.
    Abandon(SlotId),
    /// Fetch a blob.
    Copy {
        blob: Digest,
        /// The nodes that hold the blob.
        sources: Vec<NodeId>,
        /// Whether the copy must survive a power loss.
        durable: bool,
        /// Whether it is data, not a checkpoint.
        data: bool,
    },
    /// Download a shard and verify its hash. The result is [`NodeEvent::Copied`].
    Download(Digest, Origin),
    /// Remove a blob, unless it has a newer stamp than this.
    Remove(Digest, Stamp),
    /// List the blobs of this node.
    List(Term),
    /// Send a message to the leader.
    Send(Incarnation, Message),
    /// The drain is complete: exit.
    Leave,
    /// Let a slot's running unit end at its next save, or after its current partition.
    Shorten(SlotId),
    /// Suspend the resident process of an idle slot. The trial's next unit on this node continues it.
    Suspend(SlotId, StudyId, TrialId),
    /// Terminate a trial's suspended process.
    EndSuspended(StudyId, TrialId),
}

/// The state machine of a node.
#[derive(Debug, Clone)]
pub struct Node {
    info: NodeProperties,
    leader: Option<(Incarnation, Term)>,
    slots: Vec<Slot>,
    draining: bool,
    /// Its last checkpoint could not be stored.
    is_disk_full: bool,
    /// Units that were running when the previous process died. Reported to every leader.
    interrupted_units: Vec<(StudyId, UnitAttempt)>,
    /// Deduplicates downloads, because the leader repeats its command during a long one.
    downloading: BTreeSet<Digest>,
    corrupt: CorruptCopies,
    suspended: SuspendedProcesses,
    commands: VecDeque<NodeCommand>,
}

impl Node {
    /// A node that has just started. `interrupted_units` were running when its previous process died.
    pub fn new(info: NodeProperties, interrupted_units: Vec<(StudyId, UnitAttempt)>) -> Self {
        let slots = vec![Slot::default(); info.slots as usize];
        let leader = None;
        let draining = false;
        let full = false;
        Self {
            info,
            leader,
            slots,
            draining,
            is_disk_full: full,
            interrupted_units,
            downloading: BTreeSet::new(),
            corrupt: CorruptCopies::default(),
            suspended: SuspendedProcesses::default(),
            commands: VecDeque::new(),
        }
    }

    /// Handles an event. `now` must never decrease.
    pub fn handle(&mut self, now: Timestamp, event: NodeEvent) {
        match event {
            NodeEvent::Ordered { from, term, order } => {
                if self.leader.as_ref().is_none_or(|(_, known)| *known <= term) {
                    self.leader = Some((from, term));
                    self.apply(now, term, order);
                }
            }
            NodeEvent::Prepared(study, attempt, outcome) => {
                self.prepared(now, study, attempt, outcome);
            }
            NodeEvent::Ended(study, event, stamp) => self.unit_ended(now, study, event, stamp),
            NodeEvent::TrainerLost(id) => {
                if let Some(slot) = self.slot(id) {
                    *slot = Slot::default();
                    self.send(NodeMessage::SlotLost(id));
                }
            }
            NodeEvent::Copied(blob, outcome) => {
                self.downloading.remove(&blob);
                if outcome.is_ok() {
                    self.corrupt.replaced(&blob);
                }
                self.send(match outcome {
                    Ok(Copied { stamp, moved }) => NodeMessage::Arrived { blob, stamp, moved },
                    Err(why) => NodeMessage::Missed { blob, why },
                });
            }
            NodeEvent::Listed(term, blobs, free_bytes) => self.report(now, term, blobs, free_bytes),
            NodeEvent::Corrupt(blob) => {
                for slot in &mut self.slots {
                    slot.blob_removed(&blob, Stamp(u64::MAX));
                }
                self.corrupt.insert(blob);
                self.send(NodeMessage::Corrupt(blob));
            }
            NodeEvent::DrainRequested => {
                self.draining = true;
                self.send(NodeMessage::WantsToDrain);
            }
            NodeEvent::Heartbeat(batches) => self.heartbeat(now, &batches),
            NodeEvent::Reported(id, part) => {
                if let Some((study, attempt, _)) = self.slot(id).and_then(|slot| slot.elapsed(now))
                {
                    self.send(NodeMessage::Event(study, Event::UnitReported(attempt, part), None));
                }
            }
        }
    }

    /// The next command, in order.
    pub fn poll(&mut self) -> Option<NodeCommand> {
        self.commands.pop_front()
    }

    /// The number of busy slots.
    pub fn running(&self) -> usize {
        self.slots.iter().filter(|slot| slot.is_busy()).count()
    }

    /// Whether it is draining.
    pub fn is_draining(&self) -> bool {
        self.draining
    }

    /// Whether its last checkpoint could not be stored.
    pub fn is_full(&self) -> bool {
        self.is_disk_full
    }

    fn slot(&mut self, id: SlotId) -> Option<&mut Slot> {
        if id.node != self.info.node {
            return None;
        }
        self.slots.get_mut(id.index as usize)
    }

    fn apply(&mut self, now: Timestamp, term: Term, command: LeaderMessage) {
        match command {
            LeaderMessage::Report => {
                self.corrupt.listing_started();
                self.commands.push_back(NodeCommand::List(term));
            }
            LeaderMessage::Start { study, start, sources, patience_millis: timeout_millis } => {
                let attempt = start.attempt;
                let revision = start.revision.unwrap_or(1);
                let unit = QueuedUnit { study, start, timeout_millis, ready: false };
                if self.slot(attempt.slot).is_some_and(|slot| slot.enqueue(unit)) {
                    self.commands.push_back(NodeCommand::Prepare {
                        study,
                        attempt,
                        sources,
                        revision,
                    });
                }
            }
            LeaderMessage::Stop(study, attempt) => self.stop(now, study, attempt),
            LeaderMessage::Suspend(study, attempt) => self.suspend(study, attempt),
            LeaderMessage::EndSuspended(study, attempt) => {
                if self.suspended.remove(study, &attempt) {
                    self.commands.push_back(NodeCommand::EndSuspended(study, attempt.unit.trial));
                }
            }
            LeaderMessage::Shorten(study, attempt) => {
                let Some(slot) = self.slot(attempt.slot) else { return };
                if slot.is_running(study, &attempt) {
                    self.commands.push_back(NodeCommand::Shorten(attempt.slot));
                } else if slot.is_queued(study, &attempt) && !slot.preempt_queued() {
                    self.stop(now, study, attempt);
                }
            }
            LeaderMessage::Copy { blob, origin: Some(origin), .. } => {
                if self.downloading.insert(blob) {
                    self.commands.push_back(NodeCommand::Download(blob, origin));
                }
            }
            LeaderMessage::Copy { blob, sources, durable, data, origin: None } => {
                self.commands.push_back(NodeCommand::Copy { blob, sources, durable, data });
            }
            LeaderMessage::Release(blob, stamp) => {
                for slot in &mut self.slots {
                    slot.blob_removed(&blob, stamp);
                }
                self.commands.push_back(NodeCommand::Remove(blob, stamp));
            }
            LeaderMessage::Drain => self.draining = true,
            LeaderMessage::Leave => self.commands.push_back(NodeCommand::Leave),
        }
    }

    /// Stops a unit: at once if it is only queued, otherwise between two batches.
    fn stop(&mut self, now: Timestamp, study: StudyId, attempt: UnitAttempt) {
        let Some(slot) = self.slot(attempt.slot) else { return };
        if slot.is_queued(study, &attempt) {
            self.unit_ended(now, study, Event::UnitFailed(attempt, Failure::Stopped), None);
        } else if slot.is_running(study, &attempt) {
            self.commands.push_back(NodeCommand::Stop(attempt.slot));
        } else if slot.release(study, &attempt).is_some() {
            self.vacate(attempt.slot);
        }
    }

    fn suspend(&mut self, study: StudyId, last: UnitAttempt) {
        let Some(slot) = self.slot(last.slot) else { return };
        if let Some(state) = slot.release(study, &last)
            && slot.take_resident()
        {
            self.suspended.insert(study, last, state);
            self.commands.push_back(NodeCommand::Suspend(last.slot, study, last.unit.trial));
        }
    }

    fn vacate(&mut self, id: SlotId) {
        if self.slot(id).is_some_and(Slot::take_resident) {
            self.commands.push_back(NodeCommand::Vacate(id));
        }
    }

    /// A unit's inputs are ready. It runs as soon as its slot is idle, unless a newer unit has
    /// superseded it.
    fn prepared(
        &mut self,
        now: Timestamp,
        study: StudyId,
        attempt: UnitAttempt,
        outcome: Result<(), Failure>,
    ) {
        let Some(slot) = self.slot(attempt.slot) else { return };
        if !slot.is_queued(study, &attempt) {
            return;
        }
        match outcome {
            Ok(()) => {
                slot.set_ready();
                self.run_next(now, attempt.slot);
            }
            Err(failure) => self.unit_ended(now, study, Event::UnitFailed(attempt, failure), None),
        }
    }

    fn run_next(&mut self, now: Timestamp, id: SlotId) {
        if let Some((study, start)) = self.slot(id).and_then(|slot| slot.run_next(now)) {
            if self.suspended.hand_to(study, &start.attempt) {
                let trial = start.attempt.unit.trial;
                self.commands.push_back(NodeCommand::EndSuspended(study, trial));
            }
            self.commands.push_back(NodeCommand::Run(study, start));
        }
    }

    /// Records and reports a unit's outcome, then starts the queued unit.
    fn unit_ended(&mut self, now: Timestamp, study: StudyId, event: Event, stamp: Option<Stamp>) {
        let (Event::UnitFinished(attempt, _) | Event::UnitFailed(attempt, _)) = &event else {
            return;
        };
        let id = attempt.slot;
        let result = UnitStatus { study, event: event.clone(), stamp };
        if !self.slot(id).is_some_and(|slot| slot.end(attempt, result)) {
            return;
        }
        if let Some(checkpoint) = event.output_checkpoint() {
            self.corrupt.replaced(&checkpoint);
        }
        self.is_disk_full = matches!(&event, Event::UnitFailed(_, Failure::StorageFull(_)));
        if matches!(event, Event::UnitFailed(..)) {
            self.vacate(id);
        }
        self.send(NodeMessage::Event(study, event, stamp));
        self.run_next(now, id);
    }

    fn heartbeat(&mut self, now: Timestamp, batches: &BTreeMap<SlotId, u64>) {
        for index in 0..self.info.slots {
            let id = SlotId { node: self.info.node, index };
            let done = batches.get(&id).copied().unwrap_or_default();
            if let Some((study, attempt, why)) =
                self.slot(id).and_then(|slot| slot.check_hung(now, done))
            {
                self.commands.push_back(NodeCommand::Abandon(id));
                self.unit_ended(now, study, Event::UnitFailed(attempt, Failure::Hung(why)), None);
            }
        }
        let statuses = self.slot_statuses().into_iter().chain(self.suspended.reminders());
        for UnitStatus { study, event, stamp } in statuses {
            self.send(NodeMessage::Event(study, event, stamp));
        }
        for blob in self.corrupt.due_notices() {
            self.send(NodeMessage::Corrupt(blob));
        }
        if self.draining {
            self.send(NodeMessage::WantsToDrain);
        }
    }

    /// The running and queued units, and the results that may not have reached the leader.
    fn slot_statuses(&self) -> Vec<UnitStatus> {
        self.slots.iter().flat_map(Slot::statuses).collect()
    }

    /// Sends a full report to the leader of this term.
    fn report(&mut self, now: Timestamp, term: Term, blobs: Vec<(Digest, Stamp)>, free_bytes: u64) {
        if self.leader.as_ref().is_none_or(|(_, known)| *known != term) {
            return;
        }
        let mut held: BTreeMap<Digest, Stamp> = blobs.into_iter().collect();
        self.corrupt.listed(|blob| held.contains_key(blob));
        let mut statuses = self.slot_statuses();
        statuses.extend(self.suspended.statuses());
        // Include checkpoints that were written after the listing started.
        held.extend(
            statuses
                .iter()
                .filter_map(|status| Some((status.event.output_checkpoint()?, status.stamp?))),
        );
        let lost = |(study, attempt): &(StudyId, UnitAttempt)| {
            (*study, Event::UnitFailed(*attempt, Failure::TrainerLost))
        };
        let lost_units = self.interrupted_units.iter().map(lost);
        let events = lost_units
            .chain(statuses.into_iter().map(|status| (status.study, status.event)))
            .collect();
        let held: Vec<(Digest, Stamp)> = held.into_iter().collect();
        let mut parts = held.chunks(self.info.blobs_per_message.max(1));
        let elapsed: Vec<_> = self.slots.iter().filter_map(|slot| slot.elapsed(now)).collect();
        let report = NodeReport {
            node: self.info.node,
            incarnation_number: self.info.incarnation.incarnation_number,
            name: self.info.incarnation.name.to_string(),
            slots: self.info.slots,
            numerics: self.info.numerics,
            free_bytes,
            held: parts.next().unwrap_or_default().to_vec(),
            draining: self.draining,
            told: events,
            capacity: self.info.capacity,
            device: self.info.device.clone(),
            labels: Some(self.info.labels.clone()).filter(|labels| !labels.is_empty()),
            elapsed: Some(elapsed).filter(|elapsed| !elapsed.is_empty()),
        };
        let more = parts.len() > 0;
        self.send(NodeMessage::Report { report: Box::new(report), more });
        while let Some(part) = parts.next() {
            let more = parts.len() > 0;
            let checksum = (!more).then(|| checksum_of(&held));
            self.send(NodeMessage::Holds { blobs: part.to_vec(), more, checksum });
        }
    }

    /// Sends a message to the leader. If it is lost, it is resent, or the next leader requests a
    /// report.
    fn send(&mut self, body: NodeMessage) {
        if let Some((leader, term)) = &self.leader {
            let message = Message::FromNode(*term, body);
            self.commands.push_back(NodeCommand::Send(leader.clone(), message));
        }
    }
}

#[cfg(test)]
#[path = "node_tests.rs"]
mod tests;
