//! The leader's failure detector: which nodes have reported, and whether messages reach them.
//!
//! Gossip routes around a partition between two nodes, but messages do not, and a session can stay
//! open long after the network is cut. So the leader also sends heartbeats. A node that does not
//! acknowledge them, or has no session, is unreachable whatever gossip says.

use super::letter::Life;
use crate::ids::{Moment, NodeId};
use std::collections::{BTreeMap, VecDeque};

/// A report request is repeated after this time.
const ASK_AGAIN_MILLIS: u64 = 500;

/// The heartbeat interval.
const BEAT_MILLIS: u64 = 1_000;

/// A node is unreachable if the last heartbeat that it acknowledged is this old.
const SILENCE_MILLIS_MAX: u64 = 3_000;

/// A node that has been unreachable for this long is considered gone.
const OUT_OF_REACH_MILLIS_MAX: u64 = 3_000;

/// How many heartbeats are remembered. Acknowledgements of older ones are ignored.
const BEATS_MAX: usize = 64;

/// A node's liveness as seen by an observer, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Presence {
    /// It is responsive.
    Alive,
    /// It has been silent for longer than usual.
    Suspected,
    /// It is considered gone.
    Left,
}

/// A change in the liveness of an incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sight {
    /// It is alive but has not reported. Request a report now.
    Unknown,
    /// It has reported, and has become unresponsive.
    Suspected,
    /// It was suspected, and is responsive again.
    Trusted,
    /// It has reported, and is gone.
    Gone,
}

/// A node that has reported.
#[derive(Debug, Clone)]
struct Known<L> {
    life: L,
    /// When it became unreachable.
    out_of_reach: Option<Moment>,
    /// The send time of the latest heartbeat that it acknowledged; initially the time of its
    /// report.
    answered: Moment,
    suspected: bool,
    draining: bool,
}

/// The leader's view of node liveness. `L` identifies an incarnation, the endpoint of a session.
#[derive(Debug, Clone)]
pub struct Reachability<L> {
    known: BTreeMap<NodeId, Known<L>>,
    /// The node id of each incarnation.
    nodes: BTreeMap<L, NodeId>,
    /// When each incarnation was last asked for a report.
    asked: BTreeMap<L, Moment>,
    /// The recent heartbeats and their send times.
    beats: VecDeque<(u64, Moment)>,
}

impl<L> Default for Reachability<L> {
    fn default() -> Self {
        let known = BTreeMap::new();
        let nodes = BTreeMap::new();
        let asked = BTreeMap::new();
        Self { known, nodes, asked, beats: VecDeque::new() }
    }
}

impl Reachability<Life> {
    /// Another reported incarnation with the same name, and its node id.
    pub fn other_life(&self, life: &Life) -> Option<(Life, NodeId)> {
        let of = |boot| Life { boot, ..life.clone() };
        let mut all = self.nodes.range(of(0)..=of(u64::MAX));
        all.find(|(other, _)| *other != life).map(|(other, node)| (other.clone(), *node))
    }
}

impl<L: Clone + Ord> Reachability<L> {
    /// Records that an incarnation has reported.
    pub fn reported(&mut self, node: NodeId, life: L, draining: bool, now: Moment) {
        self.asked.remove(&life);
        if let Some(earlier) = self.life(node).cloned() {
            self.forget(node, &earlier);
        }
        self.nodes.insert(life.clone(), node);
        let out_of_reach = None;
        let answered = now;
        let suspected = false;
        self.known.insert(node, Known { life, out_of_reach, answered, suspected, draining });
    }

    /// The reported incarnation of a node.
    pub fn life(&self, node: NodeId) -> Option<&L> {
        self.known.get(&node).map(|known| &known.life)
    }

    /// The node id of a reported incarnation.
    pub fn node(&self, life: &L) -> Option<NodeId> {
        self.nodes.get(life).copied()
    }

    /// All reported incarnations.
    pub fn lives(&self) -> impl Iterator<Item = &L> {
        self.known.values().map(|known| &known.life)
    }

    /// The sequence number of the heartbeat to send to all nodes, if one is due.
    pub fn beat(&mut self, now: Moment) -> Option<u64> {
        let last = self.beats.back().copied();
        if last.is_some_and(|(_, at)| now.millis_since(at) < BEAT_MILLIS) {
            return None;
        }
        let number = last.map_or(1, |(number, _)| number + 1);
        self.beats.push_back((number, now));
        if self.beats.len() > BEATS_MAX {
            self.beats.pop_front();
        }
        Some(number)
    }

    /// Records that a node acknowledged this heartbeat.
    pub fn answered(&mut self, node: NodeId, number: u64) {
        let sent = self.beats.iter().find(|(known, _)| *known == number).map(|(_, at)| *at);
        if let (Some(sent), Some(known)) = (sent, self.known.get_mut(&node)) {
            known.answered = known.answered.max(sent);
        }
    }

    /// Combines an incarnation's gossip state, session and heartbeats, and returns any change.
    pub fn look(
        &mut self,
        node: NodeId,
        life: &L,
        gossip: Presence,
        session: bool,
        now: Moment,
    ) -> Option<Sight> {
        match gossip.max(self.by_letters(node, life, session, now)) {
            Presence::Left => self.forget(node, life).then_some(Sight::Gone),
            Presence::Suspected => self.suspect(node, life, true).then_some(Sight::Suspected),
            Presence::Alive if self.should_ask(node, life, now) => Some(Sight::Unknown),
            Presence::Alive => self.suspect(node, life, false).then_some(Sight::Trusted),
        }
    }

    /// The liveness of an incarnation according to its session and heartbeats.
    fn by_letters(&mut self, node: NodeId, life: &L, session: bool, now: Moment) -> Presence {
        let Some(known) = self.reporter(node, life) else { return Presence::Alive };
        if session && now.millis_since(known.answered) < SILENCE_MILLIS_MAX {
            known.out_of_reach = None;
            return Presence::Alive;
        }
        let since = *known.out_of_reach.get_or_insert(now);
        if now.millis_since(since) < OUT_OF_REACH_MILLIS_MAX {
            Presence::Suspected
        } else {
            Presence::Left
        }
    }

    fn should_ask(&mut self, node: NodeId, life: &L, now: Moment) -> bool {
        let asked = self.asked.get(life);
        let lately = asked.is_some_and(|asked| now.millis_since(*asked) < ASK_AGAIN_MILLIS);
        if self.life(node) == Some(life) || lately {
            return false;
        }
        self.asked.insert(life.clone(), now);
        true
    }

    fn suspect(&mut self, node: NodeId, life: &L, suspected: bool) -> bool {
        let known = self.reporter(node, life);
        known.is_some_and(|known| std::mem::replace(&mut known.suspected, suspected) != suspected)
    }

    /// Forgets an incarnation, and returns whether it had reported. If it was only frozen and
    /// returns, it is asked for a report at once.
    pub fn forget(&mut self, node: NodeId, life: &L) -> bool {
        self.asked.remove(life);
        let reported = self.reporter(node, life).is_some();
        if reported {
            self.nodes.retain(|known, of| known != life || *of != node);
            self.known.remove(&node);
        }
        reported
    }

    /// Marks a node as draining. Returns whether it was not draining before.
    pub fn drain(&mut self, node: NodeId) -> bool {
        let known = self.known.get_mut(&node);
        known.is_some_and(|known| !std::mem::replace(&mut known.draining, true))
    }

    /// The draining nodes.
    pub fn draining(&self) -> Vec<NodeId> {
        let draining = self.known.iter().filter(|(_, known)| known.draining);
        draining.map(|(node, _)| *node).collect()
    }

    fn reporter(&mut self, node: NodeId, life: &L) -> Option<&mut Known<L>> {
        self.known.get_mut(&node).filter(|known| known.life == *life)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(1);

    /// One incarnation has reported at time 0.
    fn reported() -> Reachability<u8> {
        let mut reachability = Reachability::default();
        reachability.reported(NODE, 7, false, Moment(0));
        reachability
    }

    fn at(seconds: u64) -> Moment {
        Moment(seconds * 1000)
    }

    /// Sends a heartbeat, which the node acknowledges at once.
    fn answer(reachability: &mut Reachability<u8>, seconds: u64) {
        if let Some(number) = reachability.beat(at(seconds)) {
            reachability.answered(NODE, number);
        }
    }

    #[test]
    fn a_life_without_a_session_is_suspected_then_gone_and_trusted_if_it_is_back_in_between() {
        let mut reachability = reported();
        let mut look = |session, seconds| {
            answer(&mut reachability, seconds);
            reachability.look(NODE, &7, Presence::Alive, session, at(seconds))
        };
        assert_eq!(look(true, 1), None);
        assert_eq!(look(false, 100), Some(Sight::Suspected));
        assert_eq!(look(false, 102), None, "it is already suspected");
        assert_eq!(look(true, 102), Some(Sight::Trusted));
        assert_eq!(look(false, 105), Some(Sight::Suspected));
        assert_eq!(look(false, 107), None);
        assert_eq!(look(false, 108), Some(Sight::Gone));
        assert_eq!(
            look(false, 108),
            Some(Sight::Unknown),
            "it is asked to report if gossip still sees it"
        );
    }

    #[test]
    fn a_life_that_answers_no_beat_is_out_of_reach_although_its_session_stands() {
        let mut reachability = reported();
        for second in 1..=6 {
            let number = reachability.beat(at(second)).unwrap();
            assert_eq!(reachability.beat(at(second)), None);
            if second <= 3 {
                reachability.answered(NODE, number);
            }
        }
        let look = |reachability: &mut Reachability<u8>, seconds| {
            reachability.look(NODE, &7, Presence::Alive, true, at(seconds))
        };
        assert_eq!(look(&mut reachability, 5), None);
        assert_eq!(look(&mut reachability, 6), Some(Sight::Suspected));
        reachability.answered(NODE, 2);
        reachability.answered(NODE, 999);
        assert_eq!(
            look(&mut reachability, 8),
            None,
            "it acknowledges an old heartbeat, and one that was never sent"
        );
        reachability.answered(NODE, 6);
        assert_eq!(look(&mut reachability, 8), Some(Sight::Trusted));
        assert_eq!(look(&mut reachability, 9), Some(Sight::Suspected));
        assert_eq!(look(&mut reachability, 12), Some(Sight::Gone));
    }

    #[test]
    fn gossip_and_letters_are_both_believed_when_they_are_bad() {
        let mut reachability = reported();
        let mut look = |gossip| reachability.look(NODE, &7, gossip, true, at(1));
        assert_eq!(look(Presence::Suspected), Some(Sight::Suspected));
        assert_eq!(look(Presence::Alive), Some(Sight::Trusted));
        assert_eq!(look(Presence::Left), Some(Sight::Gone));
        assert_eq!(look(Presence::Left), None);
    }

    #[test]
    fn a_life_that_has_not_reported_is_asked_from_time_to_time_and_not_missed() {
        let mut reachability = reported();
        let mut look =
            |life, millis, gossip| reachability.look(NODE, &life, gossip, false, Moment(millis));
        assert_eq!(look(8, 0, Presence::Alive), Some(Sight::Unknown));
        assert_eq!(look(8, 499, Presence::Alive), None);
        assert_eq!(look(8, 500, Presence::Alive), Some(Sight::Unknown));
        assert_eq!(look(8, 501, Presence::Suspected), None);
        assert_eq!(look(8, 502, Presence::Left), None);
        assert_eq!(reachability.life(NODE), Some(&7));
    }

    #[test]
    fn who_wants_to_leave_is_listed_once() {
        let mut reachability = reported();
        assert!(reachability.drain(NODE));
        assert!(!reachability.drain(NODE));
        assert!(!reachability.drain(NodeId(2)));
        assert_eq!(reachability.draining(), [NODE]);
    }
}
