//! Turns the failure detector's observations into membership changes.
//!
//! A state machine without clock or socket: `MembershipView::update` takes the current observations and
//! returns the changes. It tracks one incarnation per name.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    time::{Duration, Instant},
};

use super::{Liveness, Member, MembershipChange};

/// How long a member is suspected without a heartbeat before it counts as left.
pub(crate) const LEFT_AFTER: Duration = Duration::from_millis(750);

/// How long failure detection is suspended after this process has stalled.
pub(crate) const STALL_GRACE: Duration = Duration::from_secs(2);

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

/// The key of the comma-separated ids of the nodes that a node hears by TCP, but not by UDP.
pub const NO_UDP_FROM_KEY: &str = "no_udp_from";

/// The key of a node's cluster id.
pub const CLUSTER_KEY: &str = "cluster";
/// The key that says whether that cluster is established, with the value [`BOOTSTRAPPED`].
pub const BOOTSTRAPPED_KEY: &str = "founded";
/// The key of all clusters that this one replaces through a chain of recoveries, separated by commas.
pub const ANCESTORS_KEY: &str = "ancestors";
/// The value of [`BOOTSTRAPPED_KEY`] for an established cluster.
pub const BOOTSTRAPPED: &str = "yes";

/// What chitchat currently knows about one incarnation of a node.
#[derive(Clone, Debug)]
pub(crate) struct Observation {
    pub(crate) name: String,
    pub(crate) incarnation_number: u64,
    /// Whether the failure detector considers it alive.
    pub(crate) live: bool,
    /// Its latest known heartbeat.
    pub(crate) heartbeat: u64,
    /// The version of its values.
    pub(crate) version: u64,
    /// All its values; `None` if they are unchanged since [`MembershipView::version`].
    pub(crate) values: Option<BTreeMap<String, String>>,
}

/// The members as this node sees them.
pub(crate) struct MembershipView {
    own: TrackedMember,
    by_name: BTreeMap<String, TrackedMember>,
    suspended_until: Option<Instant>,
    /// Other members with this node's name, by incarnation number: a different node, one running on
    /// a copy of this node's data, or an earlier incarnation that still looks alive. Only
    /// contacting them tells which.
    pub(crate) name_conflicts: BTreeMap<u64, Member>,
}

#[derive(Debug)]
struct TrackedMember {
    member: Member,
    leaving: bool,
    version: u64,
    heartbeat: u64,
    state: MemberState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberState {
    Alive,
    Suspected { since: Instant },
    Left { since: Instant },
}

impl MembershipView {
    /// A view that contains only `own`.
    pub(crate) fn new(own: Member) -> MembershipView {
        let own = TrackedMember {
            member: own,
            leaving: false,
            version: 0,
            heartbeat: 0,
            state: MemberState::Alive,
        };
        MembershipView {
            own,
            by_name: BTreeMap::new(),
            suspended_until: None,
            name_conflicts: BTreeMap::new(),
        }
    }

    /// The version of this incarnation's known values, if it is the tracked one.
    pub(crate) fn version(&self, name: &str, incarnation_number: u64) -> Option<u64> {
        let incarnation = if self.is_own(name, incarnation_number) {
            &self.own
        } else {
            self.by_name.get(name)?
        };
        (incarnation.member.incarnation_number == incarnation_number).then_some(incarnation.version)
    }

    /// Suspends failure detection for [`STALL_GRACE`] after this process has stalled, because the
    /// silence of others then means nothing. Explicit leaves and newer incarnations still count.
    pub(crate) fn suspend_failure_detection(&mut self, now: Instant) {
        self.suspended_until = Some(now + STALL_GRACE);
        for incarnation in self.by_name.values_mut() {
            if let MemberState::Suspected { since } = &mut incarnation.state {
                *since = now + STALL_GRACE;
            }
        }
    }

    /// All members by name, including this node.
    pub(crate) fn members(&self) -> Vec<(Member, Liveness)> {
        let mut members: Vec<_> =
            self.by_name.values().chain([&self.own]).map(TrackedMember::snapshot).collect();
        members.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
        members
    }

    pub(crate) fn is_alive(&self, name: &str, incarnation_number: u64) -> bool {
        self.by_name.get(name).is_some_and(|it| {
            it.member.incarnation_number == incarnation_number && it.state == MemberState::Alive
        })
    }

    /// Whether any other member is alive.
    pub(crate) fn has_live_peers(&self) -> bool {
        self.by_name.values().any(|incarnation| incarnation.state == MemberState::Alive)
    }

    /// The other members, alive or not, that have not announced that they are leaving.
    pub(crate) fn expected_peers(&self) -> impl Iterator<Item = &Member> {
        self.by_name.values().filter(|tracked| !tracked.leaving).map(|tracked| &tracked.member)
    }

    /// The addresses of the live members, including this node.
    pub(crate) fn live_addresses(&self) -> Vec<String> {
        let all = self.by_name.values().chain([&self.own]);
        let alive = all.filter(|tracked| tracked.state == MemberState::Alive);
        alive.map(|tracked| tracked.member.address.clone()).collect()
    }

    /// Applies a complete set of observations, and returns the changes.
    pub(crate) fn update(
        &mut self,
        now: Instant,
        observations: Vec<Observation>,
    ) -> Vec<MembershipChange> {
        let detects_failures = self.suspended_until.is_none_or(|from| now >= from);
        let mut changes = Vec::new();
        let mut names: BTreeMap<String, Vec<Observation>> = BTreeMap::new();
        for observation in observations {
            if self.is_of_other_cluster(&observation) {
                continue;
            }
            if self.is_own(&observation.name, observation.incarnation_number) {
                if self.own.absorb(observation) {
                    changes.push(MembershipChange::Updated(self.own.member.clone()));
                }
            } else if observation.name != self.own.member.name {
                names.entry(observation.name.clone()).or_default().push(observation);
            } else if !self.name_conflicts.contains_key(&observation.incarnation_number)
                && let Some(conflicting) = TrackedMember::from_observation(&observation)
            {
                self.name_conflicts
                    .insert(observation.incarnation_number, conflicting.member.clone());
                changes.push(MembershipChange::NameConflict(conflicting.member));
            }
        }
        self.by_name.retain(|name, incarnation| {
            let forgotten = !names.contains_key(name);
            if forgotten && !matches!(incarnation.state, MemberState::Left { .. }) {
                changes.push(incarnation.left());
            }
            !forgotten
        });
        for (name, observations) in names {
            self.update_name(now, detects_failures, name, observations, &mut changes);
        }
        changes
    }

    /// Applies the observations of one name, which may cover several incarnations.
    fn update_name(
        &mut self,
        now: Instant,
        detects_failures: bool,
        name: String,
        mut observations: Vec<Observation>,
        changes: &mut Vec<MembershipChange>,
    ) {
        observations.sort_by_key(|observation| observation.incarnation_number);
        let mut entry = match self.by_name.entry(name) {
            Entry::Vacant(vacant) => {
                let newest =
                    observations.iter().filter_map(TrackedMember::from_observation).next_back();
                if let Some(incarnation) = newest {
                    changes.push(MembershipChange::Joined(incarnation.member.clone()));
                    vacant.insert(incarnation);
                }
                return;
            }
            Entry::Occupied(entry) => entry,
        };
        let incarnation = entry.get_mut();
        let incarnation_number = incarnation.member.incarnation_number;
        match observations
            .iter()
            .position(|observation| observation.incarnation_number == incarnation_number)
        {
            Some(index) => {
                incarnation.advance(now, detects_failures, observations.remove(index), changes)
            }
            None => incarnation.leave(now, changes),
        }
        let successor =
            observations.iter().filter(|other| incarnation.is_superseded_by(other, now));
        if let Some(successor) = successor.filter_map(TrackedMember::from_observation).next_back() {
            incarnation.leave(now, changes);
            changes.push(MembershipChange::Joined(successor.member.clone()));
            *incarnation = successor;
        }
    }

    /// Whether it belongs to an unrelated cluster. A shared secret lets its gossip through, but its
    /// names are a separate namespace.
    fn is_of_other_cluster(&self, observation: &Observation) -> bool {
        let held = self.by_name.get(&observation.name);
        let held = held.filter(|incarnation| {
            incarnation.member.incarnation_number == observation.incarnation_number
        });
        let values =
            observation.values.as_ref().or(held.map(|incarnation| &incarnation.member.values));
        let (ours, Some(theirs)) = (&self.own.member.values, values) else { return false };
        let (Some(our_cluster), Some(their_cluster)) = (cluster_of(ours), cluster_of(theirs))
        else {
            return false;
        };
        our_cluster != their_cluster
            && !replaces(ours, their_cluster)
            && !replaces(theirs, our_cluster)
    }

    pub(crate) fn is_own(&self, name: &str, incarnation_number: u64) -> bool {
        self.own.member.name == name && self.own.member.incarnation_number == incarnation_number
    }
}

/// Whether a node's cluster replaces `cluster`.
fn replaces(values: &BTreeMap<String, String>, cluster: &str) -> bool {
    values
        .get(ANCESTORS_KEY)
        .is_some_and(|list| list.split(',').any(|ancestor| ancestor == cluster))
}

/// The cluster that a node belongs to, if it is established.
fn cluster_of(values: &BTreeMap<String, String>) -> Option<&String> {
    let is_established =
        values.get(BOOTSTRAPPED_KEY).is_some_and(|founded| founded == BOOTSTRAPPED);
    if is_established { values.get(CLUSTER_KEY) } else { None }
}

impl TrackedMember {
    /// Starts tracking an incarnation, if it is alive, has an address and has not left.
    fn from_observation(observation: &Observation) -> Option<TrackedMember> {
        let values = observation.values.as_ref()?;
        if !observation.live || !values.contains_key(ADDRESS_KEY) {
            return None;
        }
        let member = Member {
            name: observation.name.clone(),
            incarnation_number: observation.incarnation_number,
            address: String::new(),
            values: BTreeMap::new(),
        };
        let mut incarnation = TrackedMember {
            member,
            leaving: false,
            version: 0,
            heartbeat: 0,
            state: MemberState::Alive,
        };
        incarnation.absorb(observation.clone());
        (!incarnation.leaving).then_some(incarnation)
    }

    /// Copies the values and version, and returns whether the values changed.
    fn absorb(&mut self, observation: Observation) -> bool {
        self.version = observation.version;
        self.heartbeat = observation.heartbeat;
        let Some(mut values) = observation.values else { return false };
        self.leaving = values.get(STATE_KEY).is_some_and(|state| state == LEFT);
        let address = values.remove(ADDRESS_KEY).unwrap_or_else(|| self.member.address.clone());
        // Leaving is a change of its own.
        let is_ordinary = |(key, value): &(&String, &String)| *key != STATE_KEY || *value != LEFT;
        let known = self.member.values.iter().filter(is_ordinary);
        let same = values.iter().filter(is_ordinary).eq(known) && address == self.member.address;
        self.member.values = values;
        self.member.address = address;
        !same
    }

    /// Advances the liveness state machine with a new observation.
    fn advance(
        &mut self,
        now: Instant,
        detects_failures: bool,
        observation: Observation,
        changes: &mut Vec<MembershipChange>,
    ) {
        let live = observation.live;
        let has_new_heartbeat = observation.heartbeat > self.heartbeat;
        let values_changed = self.absorb(observation);
        if self.leaving {
            if values_changed && !matches!(self.state, MemberState::Left { .. }) {
                changes.push(MembershipChange::Updated(self.member.clone()));
            }
            return self.leave(now, changes);
        }
        let name = self.member.name.clone();
        let incarnation_number = self.member.incarnation_number;
        match (self.state, live) {
            (MemberState::Left { .. }, true) => {
                self.state = MemberState::Alive;
                changes.push(MembershipChange::Joined(self.member.clone()));
                return;
            }
            (MemberState::Left { .. }, false) => return,
            (MemberState::Suspected { .. }, true) => {
                self.state = MemberState::Alive;
                changes.push(MembershipChange::Trusted { name, incarnation_number });
            }
            (MemberState::Alive, false) if detects_failures => {
                self.state = MemberState::Suspected { since: now };
                changes.push(MembershipChange::Suspected { name, incarnation_number });
            }
            (MemberState::Suspected { .. }, false) if has_new_heartbeat => {
                self.state = MemberState::Suspected { since: now };
            }
            (MemberState::Suspected { since }, false)
                if detects_failures && now >= since + LEFT_AFTER =>
            {
                return self.leave(now, changes);
            }
            (MemberState::Alive | MemberState::Suspected { .. }, _) => {}
        }
        if values_changed {
            changes.push(MembershipChange::Updated(self.member.clone()));
        }
    }

    fn leave(&mut self, now: Instant, changes: &mut Vec<MembershipChange>) {
        if !matches!(self.state, MemberState::Left { .. }) {
            self.state = MemberState::Left { since: now };
            changes.push(self.left());
        }
    }

    fn left(&self) -> MembershipChange {
        MembershipChange::Left {
            name: self.member.name.clone(),
            incarnation_number: self.member.incarnation_number,
        }
    }

    /// Whether `observation` has the same node id.
    fn is_same_node(&self, observation: &Observation) -> bool {
        let other = observation.values.as_ref().and_then(|values| values.get(NODE_KEY));
        self.member.values.get(NODE_KEY) == other
    }

    /// Whether a live `other` with the same name replaces this incarnation.
    fn is_superseded_by(&self, other: &Observation, now: Instant) -> bool {
        let newer = other.incarnation_number > self.member.incarnation_number;
        match self.state {
            MemberState::Left { since } => newer || now >= since + OLDER_BOOT_AFTER,
            MemberState::Alive | MemberState::Suspected { .. } => newer && self.is_same_node(other),
        }
    }

    fn snapshot(&self) -> (Member, Liveness) {
        let liveness = match self.state {
            MemberState::Alive => Liveness::Alive,
            MemberState::Suspected { .. } => Liveness::Suspected,
            MemberState::Left { .. } => Liveness::Left,
        };
        (self.member.clone(), liveness)
    }
}

#[cfg(test)]
#[path = "view_tests.rs"]
mod view_tests;
