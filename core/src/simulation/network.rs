//! Simulated sessions between machines. Messages arrive in order, but may be late, duplicated or
//! lost. Those in flight are lost with their session.

use super::world::{SimulationEvent, World};
use crate::cluster::node::NodeEvent;
use crate::cluster::{Incarnation, Message, NodeMessage};
use crate::ids::Timestamp;

/// A session is dropped after this long without traffic.
pub(super) const SESSION_TIMEOUT_MILLIS: u64 = 15_000;

/// The connection between two machines.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Link {
    /// Increases when a session is lost.
    session: u64,
    /// No session until then.
    down_until: Timestamp,
    /// Partitioned until then, per direction: towards the higher index, and back.
    cut_until: [Timestamp; 2],
    /// The arrival time of the last message, per direction.
    last_arrival: [Timestamp; 2],
}

impl World {
    fn link(&mut self, a: usize, b: usize) -> &mut Link {
        self.links.entry((a.min(b), a.max(b))).or_default()
    }

    /// Whether packets get from one machine to another.
    pub(super) fn can_reach(&self, from: usize, to: usize) -> bool {
        let link = self.links.get(&(from.min(to), from.max(to))).copied().unwrap_or_default();
        from == to || link.cut_until[usize::from(from > to)] <= self.now
    }

    /// Whether two machines can talk.
    pub(super) fn can_talk(&self, a: usize, b: usize) -> bool {
        self.can_reach(a, b) && self.can_reach(b, a)
    }

    /// Whether there is a session between two machines, as far as they know.
    pub(super) fn has_session(&self, a: usize, b: usize) -> bool {
        let link = self.links.get(&(a.min(b), a.max(b))).copied().unwrap_or_default();
        a == b || link.down_until <= self.now
    }

    pub(super) fn lose_session(&mut self, a: usize, b: usize, millis: u64) {
        let now = self.now;
        let link = self.link(a, b);
        link.session += 1;
        link.last_arrival = [now; 2];
        link.down_until = link.down_until.max(Timestamp(now.0 + millis));
    }

    pub(super) fn lose_sessions_of(&mut self, machine: usize) {
        let others = 0..self.machines.len();
        for other in others {
            self.lose_session(machine, other, 0);
        }
    }

    /// Partitions one direction of a link for a while.
    pub(super) fn cut(&mut self, from: usize, to: usize, millis: u64) {
        let until = Timestamp(self.now.0 + millis);
        let direction = usize::from(from > to);
        let link = self.link(from, to);
        link.cut_until[direction] = link.cut_until[direction].max(until);
        if millis > SESSION_TIMEOUT_MILLIS {
            let lost = SimulationEvent::SessionLost { a: from, b: to, until };
            self.schedule(SESSION_TIMEOUT_MILLIS, lost);
        }
    }

    /// Sends a message, which may be lost.
    pub(super) fn send(&mut self, from: &Incarnation, to: &Incarnation, message: Message) {
        let (Some(a), Some(b)) = (self.machine_index_of(from), self.machine_index_of(to)) else {
            return;
        };
        let now = self.now;
        let here = a == b;
        let injects_faults = now.0 <= self.scenario.stormy_millis;
        let lost = !here && injects_faults && self.rng.bernoulli(self.scenario.losses);
        let down = self.link(a, b).down_until > now;
        let known = self.machines[b].runs_incarnation(to.incarnation_number);
        if lost || (down && !here) || !known {
            self.stats.lost += 1;
            return;
        }
        let slow = !here && self.rng.bernoulli(0.03);
        let delay = if slow { self.rng.from(10..=1500) } else { self.rng.from(0..=5) };
        let delay = delay + if here { 0 } else { self.scenario.unequal.round_trip_millis / 2 };
        let twice = !here && self.rng.bernoulli(self.scenario.duplicates);
        let direction = usize::from(a > b);
        let link = self.link(a, b);
        let arrives_at = Timestamp(now.0 + delay)
            .max(link.last_arrival[direction])
            .max(link.cut_until[direction]);
        link.last_arrival[direction] = arrives_at;
        let session = link.session;
        let from = from.clone();
        let to = to.clone();
        let message = Box::new(message);
        let delivered = SimulationEvent::Delivered { from, to, session, message };
        let delay = arrives_at.millis_since(now);
        if twice {
            self.stats.duplicates += 1;
            self.schedule(delay, delivered.clone());
        }
        self.schedule(delay, delivered);
    }

    pub(super) fn delivered(
        &mut self,
        from: &Incarnation,
        to: &Incarnation,
        session: u64,
        message: Message,
    ) {
        let (Some(a), Some(b)) = (self.machine_index_of(from), self.machine_index_of(to)) else {
            return;
        };
        if !self.machines[b].runs_incarnation(to.incarnation_number) {
            return;
        }
        if self.link(a, b).session != session {
            self.stats.lost += 1;
            return;
        }
        match message {
            Message::FromLeader(term, order) => {
                self.send_to_node(b, NodeEvent::Ordered { from: from.clone(), term, order });
            }
            // The transport acknowledges heartbeats, as it does in the product.
            Message::Heartbeat(term, number) => {
                self.send(to, from, Message::FromNode(term, NodeMessage::Heartbeat(number)));
            }
            Message::FromNode(term, body) => {
                if self.leaders.get(&term).is_some_and(|process| {
                    process.machine == b && process.incarnation == to.incarnation_number
                }) {
                    self.with_leader(term, |leader, now| leader.receive(now, from, term, body));
                }
            }
        }
    }

    /// The index of the machine with this node name.
    pub(super) fn machine_index_of(&self, incarnation: &Incarnation) -> Option<usize> {
        self.machines.iter().position(|machine| machine.has_name_of(incarnation))
    }
}
