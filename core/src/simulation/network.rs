//! Simulated sessions between machines. Messages arrive in order, but may be late, duplicated or
//! lost. Those in flight are lost with their session.

use super::world::{Happening, World};
use crate::cluster::node::NodeEvent;
use crate::cluster::{Letter, Life, News};
use crate::ids::Moment;

/// A session is dropped after this long without traffic.
pub(super) const SILENCE_MILLIS_MAX: u64 = 15_000;

/// The connection between two machines.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Link {
    /// Increases when a session is lost.
    session: u64,
    /// No session until then.
    down_until: Moment,
    /// Partitioned until then, per direction: towards the higher index, and back.
    cut_until: [Moment; 2],
    /// The arrival time of the last message, per direction.
    last: [Moment; 2],
}

impl World {
    fn link(&mut self, a: usize, b: usize) -> &mut Link {
        self.links.entry((a.min(b), a.max(b))).or_default()
    }

    /// Whether packets get from one machine to another.
    pub(super) fn comes_through(&self, from: usize, to: usize) -> bool {
        let link = self.links.get(&(from.min(to), from.max(to))).copied().unwrap_or_default();
        from == to || link.cut_until[usize::from(from > to)] <= self.now
    }

    /// Whether two machines can talk.
    pub(super) fn can_talk(&self, a: usize, b: usize) -> bool {
        self.comes_through(a, b) && self.comes_through(b, a)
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
        link.last = [now; 2];
        link.down_until = link.down_until.max(Moment(now.0 + millis));
    }

    pub(super) fn lose_sessions_of(&mut self, machine: usize) {
        let others = 0..self.machines.len();
        for other in others {
            self.lose_session(machine, other, 0);
        }
    }

    /// Partitions one direction of a link for a while.
    pub(super) fn cut(&mut self, from: usize, to: usize, millis: u64) {
        let until = Moment(self.now.0 + millis);
        let way = usize::from(from > to);
        let link = self.link(from, to);
        link.cut_until[way] = link.cut_until[way].max(until);
        if millis > SILENCE_MILLIS_MAX {
            let lost = Happening::SessionLost { a: from, b: to, until };
            self.plan(SILENCE_MILLIS_MAX, lost);
        }
    }

    /// Sends a message, which may be lost.
    pub(super) fn send(&mut self, from: &Life, to: &Life, letter: Letter) {
        let (Some(a), Some(b)) = (self.place(from), self.place(to)) else { return };
        let now = self.now;
        let here = a == b;
        let stormy = now.0 <= self.scenario.stormy_millis;
        let lost = !here && stormy && self.random.chance(self.scenario.losses);
        let down = self.link(a, b).down_until > now;
        let known = self.machines[b].lives(to.boot);
        if lost || (down && !here) || !known {
            self.outcome.lost += 1;
            return;
        }
        let slow = !here && self.random.chance(0.03);
        let delay = if slow { self.random.from(10..=1500) } else { self.random.from(0..=5) };
        let delay = delay + if here { 0 } else { self.scenario.unequal.round_trip_millis / 2 };
        let twice = !here && self.random.chance(self.scenario.duplicates);
        let way = usize::from(a > b);
        let link = self.link(a, b);
        let at = Moment(now.0 + delay).max(link.last[way]).max(link.cut_until[way]);
        link.last[way] = at;
        let session = link.session;
        let from = from.clone();
        let to = to.clone();
        let letter = Box::new(letter);
        let delivered = Happening::Delivered { from, to, session, letter };
        let delay = at.millis_since(now);
        if twice {
            self.outcome.duplicates += 1;
            self.plan(delay, delivered.clone());
        }
        self.plan(delay, delivered);
    }

    pub(super) fn delivered(&mut self, from: &Life, to: &Life, session: u64, letter: Letter) {
        let (Some(a), Some(b)) = (self.place(from), self.place(to)) else { return };
        if !self.machines[b].lives(to.boot) {
            return;
        }
        if self.link(a, b).session != session {
            self.outcome.lost += 1;
            return;
        }
        match letter {
            Letter::Order(term, order) => {
                self.tell(b, NodeEvent::Ordered { from: from.clone(), term, order });
            }
            // The transport acknowledges heartbeats, as it does in the product.
            Letter::Beat(term, number) => {
                self.send(to, from, Letter::News(term, News::Beat(number)));
            }
            Letter::News(term, news) => {
                if self.leaders.get(&term).is_some_and(|it| it.at == b && it.boot == to.boot) {
                    self.lead_by(term, |leader, now| leader.hear(now, from, term, news));
                }
            }
        }
    }

    /// The index of the machine with this node name.
    pub(super) fn place(&self, life: &Life) -> Option<usize> {
        self.machines.iter().position(|machine| machine.is_called(life))
    }
}
