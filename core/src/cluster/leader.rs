//! The leader's side of the node protocol: tracks reachability, receives nodes' messages and sends
//! commands. All decisions about studies and data belong to the [`Coordinator`].

use super::Catalog;
use super::coordinator::{ClusterCommand, ClusterEvent, Coordinator, FindOrigins, Purpose, Ticket};
use super::diary::{Absence, Happening};
use super::letter::{Letter, Life, News, Order, Report};
use super::reachability::{Presence, Reachability, Sight};
use super::record::{ClusterRecord, StudyId};
use crate::ids::{Digest, Moment, NodeId, Term};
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
    Send(Life, Letter),
}

/// The bytes transferred for a study under one leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Moved {
    /// Checkpoints that hopped to their trial's next partition.
    pub hopped: u64,
    /// Checkpoint replicas and data.
    pub copied: u64,
}

/// The Scheduler actor's state machine, for one term.
pub struct Leader {
    term: Term,
    coordinator: Coordinator,
    reachability: Reachability<Life>,
    /// Multi-part reports that are still incomplete.
    unfinished: BTreeMap<Life, Report>,
    /// The study and purpose of each transfer, for byte accounting.
    purposes: BTreeMap<(NodeId, Digest), (StudyId, Purpose)>,
    moved: BTreeMap<StudyId, Moved>,
    commands: VecDeque<LeaderCommand>,
}

impl Leader {
    /// Takes over the cluster described by `catalog`. See [`Coordinator::new`].
    pub fn new(
        catalog: &Catalog,
        term: Term,
        numerics: Digest,
        replicas: u32,
        now: Moment,
    ) -> Self {
        let mut leader = Self {
            term,
            coordinator: Coordinator::new(catalog, term, numerics, replicas, now),
            reachability: Reachability::default(),
            unfinished: BTreeMap::new(),
            purposes: BTreeMap::new(),
            moved: BTreeMap::new(),
            commands: VecDeque::new(),
        };
        leader.obey();
        leader
    }

    /// See [`Coordinator::archive_on`].
    pub fn archive_on(&mut self, node: NodeId) {
        self.coordinator.archive_on(node);
    }

    /// See [`Coordinator::find_origins_with`].
    pub fn find_origins_with(&mut self, find_origins: FindOrigins) {
        self.coordinator.find_origins_with(find_origins);
    }

    /// The next command, in order.
    pub fn poll(&mut self) -> Option<LeaderCommand> {
        self.commands.pop_front()
    }

    /// The next deadline; see [`Coordinator::wake_at`].
    pub fn wake_at(&self) -> Option<Moment> {
        self.coordinator.wake_at()
    }

    /// The coordinator that makes its decisions.
    pub fn coordinator(&self) -> &Coordinator {
        &self.coordinator
    }

    /// The nodes that have reported, and their liveness.
    pub fn reachability(&self) -> &Reachability<Life> {
        &self.reachability
    }

    /// The bytes transferred in this term, by study.
    pub fn moved(&self) -> &BTreeMap<StudyId, Moved> {
        &self.moved
    }

    /// Passes an event to the coordinator.
    pub fn handle(&mut self, now: Moment, event: ClusterEvent) {
        self.coordinator.handle(now, event);
        self.obey();
    }

    /// Sends heartbeats and handles deadlines. Must be called at least once a second.
    pub fn tick(&mut self, now: Moment) {
        if let Some(number) = self.reachability.beat(now) {
            let lives = self.reachability.lives().cloned();
            let beat = |life| LeaderCommand::Send(life, Letter::Beat(self.term, number));
            self.commands.extend(lives.map(beat));
        }
        self.handle(now, ClusterEvent::Ticked);
        for node in self.reachability.draining() {
            if self.coordinator.is_drained(node) {
                self.order(node, Order::Leave);
            }
        }
    }

    /// Updates a node's liveness from its gossip state and whether it has a session. Requests a
    /// report from a new node, and handles the loss of a known one.
    pub fn look(
        &mut self,
        now: Moment,
        node: NodeId,
        life: &Life,
        gossip: Presence,
        session: bool,
    ) {
        // A name has one incarnation at a time. The previous one may have ended undetected, and
        // this one may have ended before it could report.
        if let Some((over, of)) = self.reachability.other_life(life) {
            self.process_ended(now, of, &over);
        }
        match self.reachability.look(node, life, gossip, session, now) {
            None => {}
            Some(Sight::Gone) => self.left(now, node, life, Absence::Silent),
            Some(Sight::Suspected) => self.handle(now, ClusterEvent::NodeSuspected(node)),
            Some(Sight::Trusted) => self.handle(now, ClusterEvent::NodeTrusted(node)),
            Some(Sight::Unknown) => {
                let letter = Letter::Order(self.term, Order::Report);
                self.commands.push_back(LeaderCommand::Send(life.clone(), letter));
            }
        }
    }

    /// The process of this incarnation is known to have exited.
    pub fn process_ended(&mut self, now: Moment, node: NodeId, life: &Life) {
        if self.reachability.forget(node, life) {
            self.left(now, node, life, Absence::Ended);
        }
    }

    /// Starts draining a node. Returns false if the node is unknown.
    pub fn drain(&mut self, now: Moment, node: NodeId) -> bool {
        let known = self.reachability.life(node).is_some();
        if known && self.reachability.drain(node) {
            self.handle(now, ClusterEvent::NodeDraining(node));
            self.order(node, Order::Drain);
        }
        known
    }

    /// Handles the end of an incarnation that had reported.
    fn left(&mut self, now: Moment, node: NodeId, life: &Life, why: Absence) {
        self.unfinished.remove(life);
        self.purposes.retain(|(holder, _), _| *holder != node);
        let name = life.name.to_string();
        let boot = life.boot;
        let gone = Happening::NodeLeft { node, boot, name, why };
        self.handle(now, ClusterEvent::Happened(gone, None));
        self.handle(now, ClusterEvent::NodeLeft { node, boot });
    }

    /// Handles a node's message to the leader of `term`.
    pub fn hear(&mut self, now: Moment, from: &Life, term: Term, news: News) {
        if term != self.term {
            return;
        }
        match news {
            News::Report { report, more } => self.introduced(now, from, *report, more),
            News::Holds { blobs, more } => {
                let Some(mut report) = self.unfinished.remove(from) else { return };
                report.held.extend(blobs);
                self.introduced(now, from, report, more);
            }
            // Messages from a node that has not reported are stale.
            news => {
                if let Some(node) = self.reachability.node(from) {
                    self.told(now, node, news);
                }
            }
        }
    }

    /// Handles a node's report. If `more` is set, further parts follow.
    fn introduced(&mut self, now: Moment, from: &Life, report: Report, more: bool) {
        if *from.name != *report.name || from.boot != report.boot {
            return;
        }
        if more {
            self.unfinished.insert(from.clone(), report);
            return;
        }
        // The id may have passed to a node with another name, whose incarnation number need not be
        // higher.
        let earlier =
            self.reachability.life(report.node).filter(|life| life.name != from.name).cloned();
        if let Some(earlier) = earlier {
            self.left(now, report.node, &earlier, Absence::Replaced);
        }
        self.reachability.reported(report.node, from.clone(), report.draining, now);
        self.handle(now, ClusterEvent::NodeReported(report));
    }

    fn told(&mut self, now: Moment, node: NodeId, news: News) {
        match news {
            News::Report { .. } | News::Holds { .. } => {}
            News::Beat(number) => self.reachability.answered(node, number),
            News::Told(study, event, stamp) => {
                if !event.is_told_by(node) {
                    return;
                }
                if let (Some(blob), Some(stamp)) = (event.made(), stamp) {
                    self.handle(now, ClusterEvent::Arrived { node, blob, stamp });
                }
                self.handle(now, ClusterEvent::Study { study, event });
            }
            News::Arrived { blob, stamp, moved } => {
                self.count(node, blob, moved);
                self.handle(now, ClusterEvent::Arrived { node, blob, stamp });
            }
            News::Missed { blob, why } => {
                self.handle(now, ClusterEvent::Missed { node, blob, why })
            }
            News::SlotLost(slot) => {
                if slot.node == node {
                    self.handle(now, ClusterEvent::SlotLost(slot));
                }
            }
            News::WantsToDrain => {
                if self.reachability.drain(node) {
                    self.handle(now, ClusterEvent::NodeDraining(node));
                }
            }
        }
    }

    fn count(&mut self, node: NodeId, blob: Digest, bytes: u64) {
        let Some((study, purpose)) = self.purposes.get(&(node, blob)) else { return };
        let moved = self.moved.entry(*study).or_default();
        match purpose {
            Purpose::Hop => moved.hopped += bytes,
            Purpose::Safety | Purpose::Data => moved.copied += bytes,
        }
    }

    /// Translates the coordinator's commands into messages to nodes.
    fn obey(&mut self) {
        while let Some(command) = self.coordinator.poll() {
            match command {
                ClusterCommand::Append { ticket, records } => {
                    self.commands.push_back(LeaderCommand::Append { ticket, records });
                }
                ClusterCommand::Start { study, start, sources, patience_millis } => {
                    let node = start.attempt.slot.node;
                    if let Some(state) = start.attempt.input {
                        self.purposes.insert((node, state), (study, Purpose::Hop));
                    }
                    let start = Box::new(start);
                    self.order(node, Order::Start { study, start, sources, patience_millis });
                }
                ClusterCommand::Stop { study, attempt } => {
                    self.order(attempt.slot.node, Order::Stop(study, attempt));
                }
                ClusterCommand::Copy { node, blob, sources, durable, purpose, study } => {
                    self.purposes.insert((node, blob), (study, purpose));
                    let data = purpose == Purpose::Data;
                    self.order(node, Order::Copy { blob, sources, durable, data, origin: None });
                }
                ClusterCommand::Download { node, blob, origin } => {
                    let order = Order::Copy {
                        blob,
                        sources: Vec::new(),
                        durable: true,
                        data: true,
                        origin: Some(origin),
                    };
                    self.order(node, order);
                }
                ClusterCommand::Ask { node } => self.order(node, Order::Report),
                ClusterCommand::Release { node, blob, stamp } => {
                    self.purposes.remove(&(node, blob));
                    self.order(node, Order::Release(blob, stamp));
                }
            }
        }
    }

    fn order(&mut self, node: NodeId, order: Order) {
        let Some(life) = self.reachability.life(node) else { return };
        let letter = Letter::Order(self.term, order);
        self.commands.push_back(LeaderCommand::Send(life.clone(), letter));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_gone_when_its_name_has_another_life_even_if_that_ended_at_once() {
        let now = Moment(0);
        let mut leader = Leader::new(&Catalog::default(), Term(1), Digest([0; 32]), 2, now);
        let first = Life::new("a", 1);
        let second = Life::new("a", 2);
        let report = Report {
            node: NodeId(1),
            boot: 1,
            name: "a".to_owned(),
            slots: 1,
            numerics: Digest([0; 32]),
            room: 0,
            held: Vec::new(),
            draining: false,
            told: Vec::new(),
            capacity: None,
            device: None,
        };
        let news = News::Report { report: Box::new(report), more: false };
        leader.hear(now, &first, Term(1), news);
        leader.look(now, NodeId(1), &first, Presence::Alive, true);
        assert_eq!(leader.reachability().node(&first), Some(NodeId(1)));
        leader.look(now, NodeId(2), &second, Presence::Left, false);
        assert_eq!(leader.reachability().node(&first), None);
    }
}
