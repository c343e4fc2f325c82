//! The leader's side of the node protocol: tracks reachability, receives nodes' messages and sends
//! commands. All decisions about studies and data belong to the [`Coordinator`].

use super::Catalog;
use super::coordinator::{
    ClusterCommand, ClusterEvent, Coordinator, CopyPurpose, FindOrigins, Ticket,
};
use super::event_log::{EventKind, LeaveReason};
use super::message::{Incarnation, LeaderMessage, Message, NodeMessage, NodeReport, checksum_of};
use super::reachability::{LivenessChange, NodeLiveness, Reachability};
use super::record::{ClusterRecord, StudyId};
use crate::engine::MirroredBlobs;
use crate::ids::{Digest, NodeId, Term, Timestamp};
use std::collections::{BTreeMap, VecDeque};

/// An output of the leader. Commands are executed in order.
#[derive(Debug, Clone, PartialEq)]
pub enum LeaderCommand {
    /// Append records to the journal, then send [`ClusterEvent::Durable`].
    Append {
        ticket: Ticket,
        /// The records, in order. They become durable atomically.
        records: Vec<ClusterRecord>,
    },
    /// Send a message to an incarnation of a node. Delivery is best effort: a lost unit is detected
    /// by its lease, and a lost copy by its timeout.
    Send(Incarnation, Message),
}

/// The bytes transferred for a study under one leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TransferredBytes {
    /// Checkpoints that hopped to their trial's next partition.
    pub hopped: u64,
    /// Checkpoint replicas and data.
    pub copied: u64,
}

/// The Scheduler actor's state machine, for one term.
pub struct Leader {
    term: Term,
    coordinator: Coordinator,
    reachability: Reachability<Incarnation>,
    /// Multi-part reports that are still incomplete.
    partial_reports: BTreeMap<Incarnation, NodeReport>,
    /// The study and purpose of each transfer, for byte accounting.
    purposes: BTreeMap<(NodeId, Digest), (StudyId, CopyPurpose)>,
    transferred: BTreeMap<StudyId, TransferredBytes>,
    commands: VecDeque<LeaderCommand>,
}

impl Leader {
    /// Takes over the cluster described by `catalog`. See [`Coordinator::new`].
    pub fn new(
        catalog: &Catalog,
        term: Term,
        numerics: Digest,
        replicas: u32,
        now: Timestamp,
    ) -> Self {
        let mut leader = Self {
            term,
            coordinator: Coordinator::new(catalog, term, numerics, replicas, now),
            reachability: Reachability::default(),
            partial_reports: BTreeMap::new(),
            purposes: BTreeMap::new(),
            transferred: BTreeMap::new(),
            commands: VecDeque::new(),
        };
        leader.drain_coordinator();
        leader
    }

    /// See [`Coordinator::await_last_units`].
    pub fn await_last_units(&mut self) {
        self.coordinator.await_last_units();
    }

    /// See [`Coordinator::keep_house`].
    pub fn keep_house(&mut self, settings: super::Housekeeping, catalog: &Catalog) {
        self.coordinator.keep_house(settings, catalog);
    }

    /// See [`Coordinator::load_like`].
    pub fn load_like(&mut self, catalog: &Catalog) {
        self.coordinator.load_like(catalog);
    }

    /// See [`Coordinator::archive_on`].
    pub fn archive_on(&mut self, node: NodeId) {
        self.coordinator.archive_on(node);
    }

    /// See [`Coordinator::find_origins_with`].
    pub fn find_origins_with(&mut self, find_origins: FindOrigins) {
        self.coordinator.find_origins_with(find_origins);
    }

    /// See [`Coordinator::observe_mirror`].
    pub fn observe_mirror(
        &mut self,
        now: Timestamp,
        blobs: Option<MirroredBlobs>,
        error: Option<String>,
    ) -> usize {
        let corrupt = self.coordinator.observe_mirror(now, blobs, error);
        self.drain_coordinator();
        corrupt
    }

    /// See [`Coordinator::set_outdated_nodes`].
    pub fn set_outdated_nodes(&mut self, now: Timestamp, has_outdated_nodes: bool) {
        self.coordinator.set_outdated_nodes(now, has_outdated_nodes);
        self.drain_coordinator();
    }

    /// The next command, in order.
    pub fn poll(&mut self) -> Option<LeaderCommand> {
        self.commands.pop_front()
    }

    /// The next deadline; see [`Coordinator::wake_at`].
    pub fn wake_at(&self) -> Option<Timestamp> {
        self.coordinator.wake_at()
    }

    /// The coordinator that makes its decisions.
    pub fn coordinator(&self) -> &Coordinator {
        &self.coordinator
    }

    /// The nodes that have reported, and their liveness.
    pub fn reachability(&self) -> &Reachability<Incarnation> {
        &self.reachability
    }

    /// The bytes transferred in this term, by study.
    pub fn transferred_bytes(&self) -> &BTreeMap<StudyId, TransferredBytes> {
        &self.transferred
    }

    /// Passes an event to the coordinator.
    pub fn handle(&mut self, now: Timestamp, event: ClusterEvent) {
        self.coordinator.handle(now, event);
        self.drain_coordinator();
    }

    /// Sends heartbeats and handles deadlines. Must be called at least once a second.
    pub fn tick(&mut self, now: Timestamp) {
        if let Some(number) = self.reachability.next_heartbeat(now) {
            let incarnations = self.reachability.incarnations().cloned();
            let beat = |incarnation| {
                LeaderCommand::Send(incarnation, Message::Heartbeat(self.term, number))
            };
            self.commands.extend(incarnations.map(beat));
        }
        self.handle(now, ClusterEvent::Ticked);
        for node in self.reachability.draining() {
            if self.coordinator.may_leave(node) {
                self.send(node, LeaderMessage::Leave);
            }
        }
    }

    /// Updates a node's liveness from its gossip state and whether it has a session. Requests a
    /// report from a new node, and handles the loss of a known one.
    pub fn observe_node(
        &mut self,
        now: Timestamp,
        node: NodeId,
        incarnation: &Incarnation,
        gossip: NodeLiveness,
        has_session: bool,
    ) {
        // A name has one incarnation at a time. The previous one may have ended undetected, and
        // this one may have ended before it could report.
        if let Some((previous, previous_node)) = self.reachability.other_incarnation(incarnation) {
            self.process_ended(now, previous_node, &previous);
        }
        match self.reachability.observe(node, incarnation, gossip, has_session, now) {
            None => {}
            Some(LivenessChange::Gone) => {
                self.node_left(now, node, incarnation, LeaveReason::Silent)
            }
            Some(LivenessChange::Suspected) => self.handle(now, ClusterEvent::NodeSuspected(node)),
            Some(LivenessChange::Trusted) => self.handle(now, ClusterEvent::NodeTrusted(node)),
            Some(LivenessChange::Unknown) => {
                let message = Message::FromLeader(self.term, LeaderMessage::Report);
                self.commands.push_back(LeaderCommand::Send(incarnation.clone(), message));
            }
        }
    }

    /// The process of this incarnation is known to have exited.
    pub fn process_ended(&mut self, now: Timestamp, node: NodeId, incarnation: &Incarnation) {
        if self.reachability.forget(node, incarnation) {
            self.node_left(now, node, incarnation, LeaveReason::Ended);
        }
    }

    /// Logs a node that has left as drained, because it has announced a complete handover. Must be
    /// called before its end is reported.
    ///
    /// A leader cannot infer this: the node copies its logs last, and may outlast the leader's term.
    pub fn handed_over(&mut self, now: Timestamp, node: NodeId, incarnation: &Incarnation) {
        if self.coordinator.is_logged_as_present(node) {
            self.log_departure(now, node, incarnation, LeaveReason::Drained);
        }
    }

    /// Starts draining a node. Returns false if the node is unknown.
    pub fn drain(&mut self, now: Timestamp, node: NodeId) -> bool {
        let known = self.reachability.incarnation(node).is_some();
        if known && self.reachability.drain(node) {
            self.handle(now, ClusterEvent::NodeDraining(node));
            self.send(node, LeaderMessage::Drain);
        }
        known
    }

    /// Handles the end of an incarnation that had reported.
    fn node_left(
        &mut self,
        now: Timestamp,
        node: NodeId,
        incarnation: &Incarnation,
        reason: LeaveReason,
    ) {
        self.partial_reports.remove(incarnation);
        self.purposes.retain(|(holder, _), _| *holder != node);
        self.log_departure(now, node, incarnation, reason);
        self.handle(
            now,
            ClusterEvent::NodeLeft { node, incarnation_number: incarnation.incarnation_number },
        );
    }

    fn log_departure(&mut self, now: Timestamp, node: NodeId, of: &Incarnation, why: LeaveReason) {
        let gone = EventKind::NodeLeft {
            node,
            incarnation_number: of.incarnation_number,
            name: of.name.to_string(),
            why,
        };
        self.handle(now, ClusterEvent::Happened(gone, None));
    }

    /// Handles a node's message to the leader of `term`.
    pub fn receive(
        &mut self,
        now: Timestamp,
        from: &Incarnation,
        term: Term,
        message: NodeMessage,
    ) {
        if term != self.term {
            return;
        }
        match message {
            NodeMessage::Report { report, more } => self.handle_report(now, from, *report, more),
            NodeMessage::Holds { blobs, more, checksum } => {
                let Some(mut report) = self.partial_reports.remove(from) else { return };
                report.held.extend(blobs);
                if let Some(checksum) = checksum {
                    report.held.sort();
                    report.held.dedup();
                    // The request for a report is repeated until one arrives whole.
                    if checksum_of(&report.held) != checksum {
                        return;
                    }
                }
                self.handle_report(now, from, report, more);
            }
            // Messages from a node that has not reported are stale.
            message => {
                if let Some(node) = self.reachability.node(from) {
                    self.handle_node_message(now, node, message);
                }
            }
        }
    }

    /// Handles a node's report. If `more` is set, further parts follow.
    fn handle_report(
        &mut self,
        now: Timestamp,
        from: &Incarnation,
        report: NodeReport,
        more: bool,
    ) {
        if *from.name != *report.name || from.incarnation_number != report.incarnation_number {
            return;
        }
        if more {
            self.partial_reports.insert(from.clone(), report);
            return;
        }
        // The id may have passed to a node with another name, whose incarnation number need not be
        // higher.
        let earlier = self
            .reachability
            .incarnation(report.node)
            .filter(|incarnation| incarnation.name != from.name)
            .cloned();
        if let Some(earlier) = earlier {
            self.node_left(now, report.node, &earlier, LeaveReason::Replaced);
        }
        self.reachability.reported(report.node, from.clone(), report.draining, now);
        self.handle(now, ClusterEvent::NodeReported(report));
    }

    fn handle_node_message(&mut self, now: Timestamp, node: NodeId, message: NodeMessage) {
        match message {
            NodeMessage::Report { .. } | NodeMessage::Holds { .. } => {}
            NodeMessage::Heartbeat(number) => self.reachability.acknowledge(node, number),
            NodeMessage::Event(study, event, stamp) => {
                if !event.may_be_sent_by(node) {
                    return;
                }
                if let (Some(blob), Some(stamp)) = (event.output_checkpoint(), stamp) {
                    self.handle(now, ClusterEvent::Arrived { node, blob, stamp });
                }
                self.handle(now, ClusterEvent::Study { study, event });
            }
            NodeMessage::Arrived { blob, stamp, moved } => {
                self.count_transfer(node, blob, moved);
                self.handle(now, ClusterEvent::Arrived { node, blob, stamp });
            }
            NodeMessage::Missed { blob, why } => {
                self.handle(now, ClusterEvent::Missed { node, blob, why })
            }
            NodeMessage::Corrupt(blob) => self.handle(now, ClusterEvent::Corrupt { node, blob }),
            NodeMessage::SlotLost(slot) => {
                if slot.node == node {
                    self.handle(now, ClusterEvent::SlotLost(slot));
                }
            }
            NodeMessage::WantsToDrain => {
                if self.reachability.drain(node) {
                    self.handle(now, ClusterEvent::NodeDraining(node));
                }
            }
        }
    }

    fn count_transfer(&mut self, node: NodeId, blob: Digest, bytes: u64) {
        let Some((study, purpose)) = self.purposes.get(&(node, blob)) else { return };
        let moved = self.transferred.entry(*study).or_default();
        match purpose {
            CopyPurpose::Hop => moved.hopped += bytes,
            CopyPurpose::Safety | CopyPurpose::Data => moved.copied += bytes,
        }
    }

    /// Translates the coordinator's commands into messages to nodes.
    fn drain_coordinator(&mut self) {
        while let Some(command) = self.coordinator.poll() {
            match command {
                ClusterCommand::Append { ticket, records } => {
                    self.commands.push_back(LeaderCommand::Append { ticket, records });
                }
                ClusterCommand::Start {
                    study,
                    start,
                    sources,
                    patience_millis: timeout_millis,
                } => {
                    let node = start.attempt.slot.node;
                    if let Some(state) = start.attempt.input {
                        self.purposes.insert((node, state), (study, CopyPurpose::Hop));
                    }
                    let start = Box::new(start);
                    self.send(
                        node,
                        LeaderMessage::Start {
                            study,
                            start,
                            sources,
                            patience_millis: timeout_millis,
                        },
                    );
                }
                ClusterCommand::Shorten { study, attempt } => {
                    self.send(attempt.slot.node, LeaderMessage::Shorten(study, attempt));
                }
                ClusterCommand::Suspend { study, attempt } => {
                    self.send(attempt.slot.node, LeaderMessage::Suspend(study, attempt));
                }
                ClusterCommand::EndSuspended { study, attempt } => {
                    self.send(attempt.slot.node, LeaderMessage::EndSuspended(study, attempt));
                }
                ClusterCommand::Stop { study, attempt } => {
                    self.send(attempt.slot.node, LeaderMessage::Stop(study, attempt));
                }
                ClusterCommand::Copy { node, blob, sources, durable, purpose, study } => {
                    self.purposes.insert((node, blob), (study, purpose));
                    let data = purpose == CopyPurpose::Data;
                    self.send(
                        node,
                        LeaderMessage::Copy { blob, sources, durable, data, origin: None },
                    );
                }
                ClusterCommand::Download { node, blob, origin } => {
                    let command = LeaderMessage::Copy {
                        blob,
                        sources: Vec::new(),
                        durable: true,
                        data: true,
                        origin: Some(origin),
                    };
                    self.send(node, command);
                }
                ClusterCommand::Ask { node } => self.send(node, LeaderMessage::Report),
                ClusterCommand::Release { node, blob, stamp } => {
                    self.purposes.remove(&(node, blob));
                    self.send(node, LeaderMessage::Release(blob, stamp));
                }
            }
        }
    }

    fn send(&mut self, node: NodeId, command: LeaderMessage) {
        let Some(incarnation) = self.reachability.incarnation(node) else { return };
        let message = Message::FromLeader(self.term, command);
        self.commands.push_back(LeaderCommand::Send(incarnation.clone(), message));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_incarnation_ends_the_previous_one_even_if_it_has_already_left() {
        let now = Timestamp(0);
        let mut leader = Leader::new(&Catalog::default(), Term(1), Digest([0; 32]), 2, now);
        let first = Incarnation::new("a", 1);
        let second = Incarnation::new("a", 2);
        let report = NodeReport {
            node: NodeId(1),
            incarnation_number: 1,
            name: "a".to_owned(),
            slots: 1,
            numerics: Digest([0; 32]),
            free_bytes: 0,
            held: Vec::new(),
            draining: false,
            told: Vec::new(),
            capacity: None,
            device: None,
            elapsed: None,
            labels: None,
        };
        let message = NodeMessage::Report { report: Box::new(report), more: false };
        leader.receive(now, &first, Term(1), message);
        leader.observe_node(now, NodeId(1), &first, NodeLiveness::Alive, true);
        assert_eq!(leader.reachability().node(&first), Some(NodeId(1)));
        leader.observe_node(now, NodeId(2), &second, NodeLiveness::Left, false);
        assert_eq!(leader.reachability().node(&first), None);
    }

    #[test]
    fn a_report_that_lacks_a_chunk_is_not_accepted() {
        let (now, from) = (Timestamp(0), Incarnation::new("node1", 1));
        let held = [1, 2, 3].map(|byte| (Digest([byte; 32]), crate::ids::Stamp(1)));
        for (chunks, is_whole) in [(&[2][..], false), (&[1, 2], true), (&[1, 1, 2], true)] {
            let mut leader = Leader::new(&Catalog::default(), Term(1), Digest([0; 32]), 2, now);
            let report = Box::new(NodeReport {
                node: NodeId(1),
                incarnation_number: 1,
                name: "node1".to_owned(),
                slots: 1,
                numerics: Digest([0; 32]),
                free_bytes: 1 << 30,
                held: vec![held[0]],
                draining: false,
                told: Vec::new(),
                capacity: None,
                device: None,
                elapsed: None,
                labels: None,
            });
            leader.receive(now, &from, Term(1), NodeMessage::Report { report, more: true });
            for &index in chunks {
                let (blobs, more) = (vec![held[index]], index < 2);
                let checksum = (!more).then(|| checksum_of(&held));
                leader.receive(now, &from, Term(1), NodeMessage::Holds { blobs, more, checksum });
            }
            assert_eq!(leader.reachability().node(&from).is_some(), is_whole, "{chunks:?}");
        }
    }
}
