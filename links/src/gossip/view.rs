//! Turns the failure detector's observations into membership changes.
//!
//! A state machine without clock or socket: [`View::look`] takes the current observations and
//! returns the changes. It tracks one incarnation per name.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    time::{Duration, Instant},
};

use super::{Change, Liveness, Member};

/// How long a member is suspected without a heartbeat before it counts as left.
pub const LEFT_AFTER: Duration = Duration::from_millis(750);

/// How long failure detection is suspended after this process has stalled.
pub const DISTRUST: Duration = Duration::from_secs(2);

/// How long an incarnation must have been gone before one with an *older* number may take its name.
/// It is longer than the failure detector needs to see that the older one is dead. Incarnation
/// numbers come from a clock, which may have been set back between two starts.
const OLDER_BOOT_AFTER: Duration = Duration::from_secs(2);

/// The key of a node's address.
pub(crate) const ADDRESS_KEY: &str = "address";
/// The key by which a node announces that it is leaving, with the value [`LEFT`].
pub(crate) const STATE_KEY: &str = "state";
/// The value of [`STATE_KEY`] for a node that is leaving.
pub(crate) const LEFT: &str = "left";

/// The key of a node's id. Incarnations with the same name but different ids are different nodes,
/// and the one that is already live keeps the name.
pub const NODE_KEY: &str = "id";

/// The key of a node's cluster id.
pub const CLUSTER_KEY: &str = "cluster";
/// The key that says whether that cluster is established, with the value [`FOUNDED`].
pub const FOUNDED_KEY: &str = "founded";
/// The key of the cluster that this one replaces after a forced recovery.
pub const AFTER_KEY: &str = "after";
/// The value of [`FOUNDED_KEY`] for an established cluster.
pub const FOUNDED: &str = "yes";

/// What chitchat currently knows about one incarnation of a node.
#[derive(Clone, Debug)]
pub(crate) struct Sighting {
    pub(crate) name: String,
    pub(crate) boot: u64,
    /// Whether the failure detector considers it alive.
    pub(crate) live: bool,
    /// Its latest known heartbeat.
    pub(crate) heartbeat: u64,
    /// The version of its values.
    pub(crate) version: u64,
    /// All its values; `None` if they are unchanged since [`View::version`].
    pub(crate) values: Option<BTreeMap<String, String>>,
}

/// The members as this node sees them.
pub(crate) struct View {
    own: Life,
    lives: BTreeMap<String, Life>,
    trusting_from: Option<Instant>,
    /// Other members with this node's name, by incarnation number: a different node, one running on
    /// a copy of this node's data, or an earlier incarnation that still looks alive. Only
    /// contacting them tells which.
    pub(crate) namesakes: BTreeMap<u64, Member>,
}

#[derive(Debug)]
struct Life {
    member: Member,
    leaving: bool,
    version: u64,
    heartbeat: u64,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Alive,
    Suspected { since: Instant },
    Left { since: Instant },
}

impl View {
    /// A view that contains only `own`.
    pub(crate) fn new(own: Member) -> View {
        let own =
            Life { member: own, leaving: false, version: 0, heartbeat: 0, state: State::Alive };
        View { own, lives: BTreeMap::new(), trusting_from: None, namesakes: BTreeMap::new() }
    }

    /// The version of this incarnation's known values, if it is the tracked one.
    pub(crate) fn version(&self, name: &str, boot: u64) -> Option<u64> {
        let life = if self.is_own(name, boot) { &self.own } else { self.lives.get(name)? };
        (life.member.boot == boot).then_some(life.version)
    }

    /// Suspends failure detection for [`DISTRUST`] after this process has stalled, because the
    /// silence of others then means nothing. Explicit leaves and newer incarnations still count.
    pub(crate) fn distrust(&mut self, now: Instant) {
        self.trusting_from = Some(now + DISTRUST);
        for life in self.lives.values_mut() {
            if let State::Suspected { since } = &mut life.state {
                *since = now + DISTRUST;
            }
        }
    }

    /// All members by name, including this node.
    pub(crate) fn members(&self) -> Vec<(Member, Liveness)> {
        let mut members: Vec<_> = self.lives.values().chain([&self.own]).map(Life::shown).collect();
        members.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
        members
    }

    /// Whether any other member is alive.
    pub(crate) fn has_company(&self) -> bool {
        self.lives.values().any(|life| life.state == State::Alive)
    }

    /// Applies a complete set of observations, and returns the changes.
    pub(crate) fn look(&mut self, now: Instant, sightings: Vec<Sighting>) -> Vec<Change> {
        let trusting = self.trusting_from.is_none_or(|from| now >= from);
        let mut changes = Vec::new();
        let mut names: BTreeMap<String, Vec<Sighting>> = BTreeMap::new();
        for sighting in sightings {
            if self.is_stranger(&sighting) {
                continue;
            }
            if self.is_own(&sighting.name, sighting.boot) {
                if self.own.learn(sighting) {
                    changes.push(Change::Updated(self.own.member.clone()));
                }
            } else if sighting.name != self.own.member.name {
                names.entry(sighting.name.clone()).or_default().push(sighting);
            } else if !self.namesakes.contains_key(&sighting.boot)
                && let Some(namesake) = Life::beginning(&sighting)
            {
                self.namesakes.insert(sighting.boot, namesake.member.clone());
                changes.push(Change::Namesake(namesake.member));
            }
        }
        self.lives.retain(|name, life| {
            let forgotten = !names.contains_key(name);
            if forgotten && !matches!(life.state, State::Left { .. }) {
                changes.push(life.left());
            }
            !forgotten
        });
        for (name, sightings) in names {
            self.look_at(now, trusting, name, sightings, &mut changes);
        }
        changes
    }

    /// Applies the observations of one name, which may cover several incarnations.
    fn look_at(
        &mut self,
        now: Instant,
        trusting: bool,
        name: String,
        mut sightings: Vec<Sighting>,
        changes: &mut Vec<Change>,
    ) {
        sightings.sort_by_key(|sighting| sighting.boot);
        let mut entry = match self.lives.entry(name) {
            Entry::Vacant(vacant) => {
                let newest = sightings.iter().filter_map(Life::beginning).next_back();
                if let Some(life) = newest {
                    changes.push(Change::Joined(life.member.clone()));
                    vacant.insert(life);
                }
                return;
            }
            Entry::Occupied(entry) => entry,
        };
        let life = entry.get_mut();
        let boot = life.member.boot;
        match sightings.iter().position(|sighting| sighting.boot == boot) {
            Some(place) => life.follow(now, trusting, sightings.remove(place), changes),
            None => life.leave(now, changes),
        }
        let successor = sightings.iter().filter(|other| life.gives_way_to(other, now));
        if let Some(successor) = successor.filter_map(Life::beginning).next_back() {
            life.leave(now, changes);
            changes.push(Change::Joined(successor.member.clone()));
            *life = successor;
        }
    }

    /// Whether it belongs to an unrelated cluster. A shared secret lets its gossip through, but its
    /// names are a separate namespace.
    fn is_stranger(&self, sighting: &Sighting) -> bool {
        let held = self.lives.get(&sighting.name);
        let held = held.filter(|life| life.member.boot == sighting.boot);
        let values = sighting.values.as_ref().or(held.map(|life| &life.member.values));
        let (ours, Some(theirs)) = (&self.own.member.values, values) else { return false };
        let (Some(our_cluster), Some(their_cluster)) = (cluster_of(ours), cluster_of(theirs))
        else {
            return false;
        };
        our_cluster != their_cluster
            && ours.get(AFTER_KEY) != Some(their_cluster)
            && theirs.get(AFTER_KEY) != Some(our_cluster)
    }

    fn is_own(&self, name: &str, boot: u64) -> bool {
        self.own.member.name == name && self.own.member.boot == boot
    }
}

/// The cluster that a node belongs to, if it is established.
fn cluster_of(values: &BTreeMap<String, String>) -> Option<&String> {
    let exists = values.get(FOUNDED_KEY).is_some_and(|founded| founded == FOUNDED);
    if exists { values.get(CLUSTER_KEY) } else { None }
}

impl Life {
    /// Starts tracking an incarnation, if it is alive, has an address and has not left.
    fn beginning(sighting: &Sighting) -> Option<Life> {
        let values = sighting.values.as_ref()?;
        if !sighting.live || !values.contains_key(ADDRESS_KEY) {
            return None;
        }
        let member = Member {
            name: sighting.name.clone(),
            boot: sighting.boot,
            address: String::new(),
            values: BTreeMap::new(),
        };
        let mut life =
            Life { member, leaving: false, version: 0, heartbeat: 0, state: State::Alive };
        life.learn(sighting.clone());
        (!life.leaving).then_some(life)
    }

    /// Copies the values and version, and returns whether the values changed.
    fn learn(&mut self, sighting: Sighting) -> bool {
        self.version = sighting.version;
        self.heartbeat = sighting.heartbeat;
        let Some(mut values) = sighting.values else { return false };
        self.leaving = values.get(STATE_KEY).is_some_and(|state| state == LEFT);
        let address = values.remove(ADDRESS_KEY).unwrap_or_else(|| self.member.address.clone());
        let same = values == self.member.values && address == self.member.address;
        self.member.values = values;
        self.member.address = address;
        !same
    }

    /// Advances the liveness state machine with a new observation.
    fn follow(
        &mut self,
        now: Instant,
        trusting: bool,
        sighting: Sighting,
        changes: &mut Vec<Change>,
    ) {
        let live = sighting.live;
        let breathing = sighting.heartbeat > self.heartbeat;
        let news = self.learn(sighting);
        if self.leaving {
            return self.leave(now, changes);
        }
        let name = self.member.name.clone();
        let boot = self.member.boot;
        match (self.state, live) {
            (State::Left { .. }, true) => {
                self.state = State::Alive;
                changes.push(Change::Joined(self.member.clone()));
                return;
            }
            (State::Left { .. }, false) => return,
            (State::Suspected { .. }, true) => {
                self.state = State::Alive;
                changes.push(Change::Trusted { name, boot });
            }
            (State::Alive, false) if trusting => {
                self.state = State::Suspected { since: now };
                changes.push(Change::Suspected { name, boot });
            }
            (State::Suspected { .. }, false) if breathing => {
                self.state = State::Suspected { since: now };
            }
            (State::Suspected { since }, false) if trusting && now >= since + LEFT_AFTER => {
                return self.leave(now, changes);
            }
            (State::Alive | State::Suspected { .. }, _) => {}
        }
        if news {
            changes.push(Change::Updated(self.member.clone()));
        }
    }

    fn leave(&mut self, now: Instant, changes: &mut Vec<Change>) {
        if !matches!(self.state, State::Left { .. }) {
            self.state = State::Left { since: now };
            changes.push(self.left());
        }
    }

    fn left(&self) -> Change {
        Change::Left { name: self.member.name.clone(), boot: self.member.boot }
    }

    /// Whether `sighting` has the same node id.
    fn is_of(&self, sighting: &Sighting) -> bool {
        let other = sighting.values.as_ref().and_then(|values| values.get(NODE_KEY));
        self.member.values.get(NODE_KEY) == other
    }

    /// Whether a live `other` with the same name replaces this incarnation.
    fn gives_way_to(&self, other: &Sighting, now: Instant) -> bool {
        let newer = other.boot > self.member.boot;
        match self.state {
            State::Left { since } => newer || now >= since + OLDER_BOOT_AFTER,
            State::Alive | State::Suspected { .. } => newer && self.is_of(other),
        }
    }

    fn shown(&self) -> (Member, Liveness) {
        let liveness = match self.state {
            State::Alive => Liveness::Alive,
            State::Suspected { .. } => Liveness::Suspected,
            State::Left { .. } => Liveness::Left,
        };
        (self.member.clone(), liveness)
    }
}

#[cfg(test)]
#[path = "view_tests.rs"]
mod view_tests;
