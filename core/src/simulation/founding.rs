//! Simulates cluster bootstrap: machines start at random times with random seed nodes, gossip is
//! slow, processes die and disks are lost.
//!
//! The nodes run the real bootstrap logic. Gossip and Raft membership are simulated: a voter change
//! succeeds if the leader can reach a majority of both the old and the new voters.

use super::{Failed, Random, Trace};
use crate::cluster::{
    Belonging, ClusterId, Founding, FoundingStep, Members, Polls, Seen, VoterChange, is_given_up,
};
use crate::ids::{Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// How long a step takes.
const STEP_MILLIS: u64 = 50;

/// A node that has been silent this long counts as absent.
const SILENCE_MILLIS: u64 = 2_000;

/// A voter that is offline this long during bootstrap is replaced.
const PATIENCE_MILLIS: u64 = 5_000;

/// No faults are injected after this time.
const STORMY_MILLIS: u64 = 40_000;

/// By then there must be a cluster.
const END_MILLIS: u64 = 180_000;

/// A machine's latest gossip about another one.
#[derive(Debug, Clone, Copy)]
struct Heard {
    node: NodeId,
    belonging: Belonging,
    at: Moment,
}

/// A machine with a node.
struct Place {
    node: NodeId,
    /// When its process starts; `None` while it runs.
    starts: Option<Moment>,
    founding: Founding,
    /// The journal on its disk.
    journal: Option<ClusterId>,
    /// The cluster that it remembers.
    member: Option<ClusterId>,
    /// Its seed nodes.
    seeds: BTreeSet<usize>,
    /// Its gossip state, by machine.
    heard: BTreeMap<usize, Heard>,
    cut_until: Moment,
}

impl Place {
    fn belonging(&self) -> Belonging {
        match (self.member, self.journal) {
            (Some(cluster), _) => Belonging::Member(cluster),
            (None, Some(cluster)) => Belonging::Founding(cluster),
            (None, None) => Belonging::None { backs: self.founding.backs() },
        }
    }
}

/// The members of a journal.
#[derive(Default)]
struct Journal {
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    exists: bool,
}

struct Beginning {
    random: Random,
    now: Moment,
    voters: u32,
    places: Vec<Place>,
    journals: BTreeMap<ClusterId, Journal>,
    numbers: u64,
    lines: Vec<String>,
}

/// Simulates a bootstrap, and returns the number of clusters that were established.
pub(super) fn found(seed: u64, trace: Option<&mut Trace>) -> Result<u64, Failed> {
    let mut world = Beginning::draw(seed);
    let outcome = world.run();
    if let Some(trace) = trace {
        for line in world.lines.drain(..) {
            trace.push(line);
        }
    }
    outcome.map_err(|what| Failed {
        seed,
        step: 0,
        millis: world.now.0,
        what: format!("while it is founded: {what}"),
    })
}

impl Beginning {
    fn draw(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0xf0_0d1e);
        let voters = random.pick(&[1, 3, 3, 3, 5]);
        let count = (voters as u64 + random.from(0..=u64::from(voters))) as usize;
        let mut world = Self {
            random,
            now: Moment(0),
            voters,
            places: Vec::new(),
            journals: BTreeMap::new(),
            numbers: 0,
            lines: Vec::new(),
        };
        for at in 0..count {
            let node = world.new_number();
            let late = world.random.chance(0.5);
            let starts = if late { world.random.from(1..=15_000) } else { 0 };
            // One seed is an earlier machine (for the first machine, the second). The others are
            // random.
            let earlier = world.random.from(0..=at.saturating_sub(1) as u64);
            let another = if at == 0 { 1.min(count as u64 - 1) } else { earlier };
            let mut seeds = BTreeSet::from([another]);
            for _ in 0..world.random.from(0..=count as u64) {
                seeds.insert(world.random.from(0..=count as u64 - 1));
            }
            world.places.push(Place {
                node,
                starts: Some(Moment(starts)),
                founding: Founding::new(node, voters),
                journal: None,
                member: None,
                seeds: seeds.into_iter().map(|seed| seed as usize).collect(),
                heard: BTreeMap::new(),
                cut_until: Moment(0),
            });
        }
        world
    }

    /// Ids are random, so that they do not reflect the start order.
    fn new_number(&mut self) -> NodeId {
        self.numbers += 1;
        NodeId(self.random.from(1..=1_000) * 1_000 + self.numbers)
    }

    fn note(&mut self, line: String) {
        self.lines.push(format!("{:>8} ms  {line}", self.now.0));
    }

    fn run(&mut self) -> Result<u64, String> {
        loop {
            for at in 0..self.places.len() {
                self.live(at);
            }
            let existing = self.journals.values().filter(|journal| journal.exists).count();
            // A voter that lost its disk is a new node, which can help to bootstrap another
            // cluster.
            let voters = self.journals.values().filter(|it| it.exists).flat_map(|it| &it.voters);
            let wiped = voters.filter(|node| self.place_of(**node).is_none()).count();
            let possible = (self.places.len() + wiped) / self.voters as usize;
            if existing > possible {
                return Err(format!("{existing} clusters exist, expected at most {possible}"));
            }
            let done = |place: &Place| place.starts.is_none() && place.member.is_some();
            if self.now.0 > STORMY_MILLIS && self.places.iter().all(done) {
                return Ok(existing as u64);
            }
            if self.now.0 > END_MILLIS {
                let places =
                    self.places.iter().map(|it| format!("{} {:?}", it.node, it.belonging()));
                return Err(format!(
                    "not all belong to one: {}",
                    places.collect::<Vec<_>>().join(", ")
                ));
            }
            self.now.0 += STEP_MILLIS;
        }
    }

    /// Runs one machine for one step.
    fn live(&mut self, at: usize) {
        if let Some(starts) = self.places[at].starts {
            if starts > self.now {
                return;
            }
            self.places[at].starts = None;
        }
        if self.now.0 < STORMY_MILLIS && self.random.chance(0.002) {
            return self.strike(at);
        }
        let node = self.places[at].node;
        let now = self.now;
        let belonging = self.places[at].belonging();
        self.places[at].heard.insert(at, Heard { node, belonging, at: now });
        if self.random.chance(0.4) {
            self.gossip(at);
        }
        match belonging {
            Belonging::None { .. } => self.look(at),
            Belonging::Founding(cluster) => self.keep(at, cluster),
            Belonging::Member(_) => {}
        }
    }

    fn strike(&mut self, at: usize) {
        let now = self.now;
        if self.random.chance(0.3) {
            let millis = self.random.from(100..=8_000);
            self.places[at].cut_until = Moment(now.0 + millis);
            return self.note(format!("machine {at} is cut off"));
        }
        let back = self.random.from(100..=8_000);
        let wiped = self.random.chance(0.4) && self.can_lose_disk(at);
        self.note(format!("machine {at} dies{}", if wiped { " and loses its disk" } else { "" }));
        if wiped {
            self.forget_everything(at);
        }
        let place = &mut self.places[at];
        place.starts = Some(Moment(now.0 + back));
        place.founding = Founding::new(place.node, self.voters);
        place.heard.clear();
    }

    /// Whether a majority of the voters keep their disks. Otherwise the cluster would be lost.
    fn can_lose_disk(&self, at: usize) -> bool {
        let stays = |node: &&NodeId| {
            self.places.iter().enumerate().any(|(other, it)| other != at && it.node == **node)
        };
        let journal = self.places[at].journal.and_then(|cluster| self.journals.get(&cluster));
        journal.is_none_or(|it| it.voters.iter().filter(stays).count() * 2 > it.voters.len())
    }

    fn forget_everything(&mut self, at: usize) {
        let node = self.new_number();
        let place = &mut self.places[at];
        (place.node, place.journal, place.member) = (node, None, None);
        place.founding = Founding::new(node, self.voters);
    }

    /// Exchanges gossip state with a random known machine.
    fn gossip(&mut self, at: usize) {
        let known: BTreeSet<usize> =
            self.places[at].seeds.iter().chain(self.places[at].heard.keys()).copied().collect();
        let known: Vec<usize> = known.into_iter().collect();
        let other = self.random.pick(&known);
        if other == at || !self.can_talk(at, other) {
            return;
        }
        let mut both = self.places[at].heard.clone();
        for (machine, heard) in &self.places[other].heard {
            let known = both.entry(*machine).or_insert(*heard);
            if known.at < heard.at {
                *known = *heard;
            }
        }
        self.places[at].heard.clone_from(&both);
        self.places[other].heard = both;
    }

    fn can_talk(&self, a: usize, b: usize) -> bool {
        let well = |at: usize| {
            self.places[at].starts.is_none() && (a == b || self.places[at].cut_until <= self.now)
        };
        well(a) && well(b)
    }

    /// The peers that a machine has recently heard from, by id.
    fn others(&self, at: usize) -> BTreeMap<NodeId, Belonging> {
        let place = &self.places[at];
        let there = place.heard.iter().filter(|(machine, heard)| {
            **machine != at && self.now.millis_since(heard.at) < SILENCE_MILLIS
        });
        there.map(|(_, heard)| (heard.node, heard.belonging)).collect()
    }

    fn look(&mut self, at: usize) {
        let others = self.others(at);
        let now = self.now;
        let place = &mut self.places[at];
        let heard = place.seeds.iter().all(|seed| place.heard.contains_key(seed));
        match place.founding.look(now, &others, heard) {
            FoundingStep::Wait => {}
            FoundingStep::Join(cluster) => {
                place.member = Some(cluster);
                self.note(format!("machine {at} joins {cluster}"));
            }
            FoundingStep::Found => {
                let cluster = ClusterId(self.random.from(1..=u64::MAX - 1));
                self.places[at].journal = Some(cluster);
                let voters = BTreeSet::from([self.places[at].node]);
                self.journals.insert(cluster, Journal { voters, ..Journal::default() });
                self.note(format!("machine {at} founds {cluster}"));
            }
        }
    }

    /// One step of a node that stores the journal of a cluster that it believes is still
    /// bootstrapping.
    fn keep(&mut self, at: usize, cluster: ClusterId) {
        let node = self.places[at].node;
        let Some(journal) = self.journals.get(&cluster) else { return };
        let others = self.others(at);
        let counted_on = journal.voters.contains(&node) && journal.voters.len() > 1;
        let led = journal.voters.contains(&node)
            || journal.voters.iter().any(|voter| others.contains_key(voter));
        if !counted_on && (!led || is_given_up(cluster, &others)) {
            self.forget_everything(at);
            return self.note(format!("machine {at} gives {cluster} up"));
        }
        let Some(leader) = self.leader_of(cluster) else { return };
        if journal.exists && self.can_talk(at, leader) {
            self.places[at].member = Some(cluster);
        } else if leader == at {
            self.lead(at, cluster);
        }
    }

    fn place_of(&self, node: NodeId) -> Option<usize> {
        self.places.iter().position(|place| place.node == node)
    }

    fn is_majority_with(&self, at: usize, cluster: ClusterId, voters: &BTreeSet<NodeId>) -> bool {
        let with = |node: &&NodeId| {
            let place = self.place_of(**node);
            place
                .is_some_and(|it| self.places[it].journal == Some(cluster) && self.can_talk(at, it))
        };
        voters.iter().filter(with).count() * 2 > voters.len()
    }

    fn leader_of(&self, cluster: ClusterId) -> Option<usize> {
        let voters = &self.journals.get(&cluster)?.voters;
        let mut able = voters.iter().filter_map(|node| self.place_of(*node));
        able.find(|at| {
            self.places[*at].journal == Some(cluster) && self.is_majority_with(*at, cluster, voters)
        })
    }

    fn lead(&mut self, at: usize, cluster: ClusterId) {
        let Some(journal) = self.journals.get(&cluster) else { return };
        let keeps = |node: &NodeId| {
            let place = self.place_of(*node);
            place.filter(|it| self.places[*it].journal == Some(cluster) && self.can_talk(at, *it))
        };
        if journal.voters.len() == self.voters as usize
            && journal.voters.iter().all(|node| keeps(node).is_some())
        {
            self.journals.entry(cluster).or_default().exists = true;
            return self.note(format!("{cluster} exists"));
        }
        let seen = self.seen_from(at, cluster, journal);
        let members = Members::default();
        let polls = Polls {
            me: self.places[at].node,
            voters: &journal.voters,
            learners: &journal.learners,
            seen: &seen,
            members: &members,
            wanted: self.voters,
            patience_millis: PATIENCE_MILLIS,
        };
        let Some(change) = polls.next_change() else { return };
        self.change(at, cluster, change);
    }

    /// The nodes that a leader may count on: the members of its journal, and the nodes that back
    /// one of them.
    fn seen_from(&self, at: usize, cluster: ClusterId, journal: &Journal) -> Vec<Seen> {
        let others = self.others(at);
        let me = (self.places[at].node, Belonging::Founding(cluster));
        let known: BTreeMap<NodeId, Belonging> = others.into_iter().chain([me]).collect();
        let is_member =
            |node: &NodeId| journal.voters.contains(node) || journal.learners.contains(node);
        let counts = |(node, belonging): &(&NodeId, &Belonging)| match belonging {
            Belonging::None { backs } => backs.is_some_and(|it| is_member(&it)) || is_member(node),
            Belonging::Founding(other) => *other == cluster,
            Belonging::Member(_) => false,
        };
        let there = known.iter().filter(counts).map(|(node, _)| (*node, None));
        let gone = journal.voters.iter().filter(|node| !known.contains_key(node));
        let gone = gone.map(|node| {
            let heard = self.places[at].heard.values().find(|heard| heard.node == *node);
            (*node, Some(heard.map_or(u64::MAX, |heard| self.now.millis_since(heard.at))))
        });
        let seen = there.chain(gone).map(|(node, gone_millis)| Seen {
            node,
            gone_millis,
            replaced: self.place_of(node).is_none(),
            draining: false,
            caught_up: is_member(&node),
        });
        seen.collect()
    }

    fn change(&mut self, at: usize, cluster: ClusterId, change: VoterChange) {
        match change {
            VoterChange::Follow(node) => {
                let Some(place) = self.place_of(node).filter(|it| self.can_talk(at, *it)) else {
                    return;
                };
                let place = &mut self.places[place];
                if place.member.is_none() && place.journal.is_none_or(|other| other == cluster) {
                    place.journal = Some(cluster);
                    self.journals.entry(cluster).or_default().learners.insert(node);
                }
            }
            VoterChange::Forget(node) => {
                self.journals.entry(cluster).or_default().learners.remove(&node);
            }
            VoterChange::Vote(voters) => {
                if self.is_majority_with(at, cluster, &voters) {
                    self.note(format!("{cluster}: {voters:?} vote"));
                    let journal = self.journals.entry(cluster).or_default();
                    journal.learners.retain(|node| !voters.contains(node));
                    journal.voters = voters;
                }
            }
            VoterChange::HandOver => {}
        }
    }
}
