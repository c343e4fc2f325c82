//! Gossip over TCP, for nodes between which UDP fails: decides whom to contact, and merges what they
//! say into chitchat's observations. It has no clock or socket; [`super::exchange`] does the I/O.
//!
//! Two nodes exchange their own states instead of tunnelling datagrams. Chitchat's messages can be
//! encoded only through loopback UDP (see [`super::codec`]), which a firewall may drop too.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};
use wallaby_util::backoff::Backoff;

use super::pace::Pace;
use super::view::{MembershipView, NODE_KEY, Observation};

/// A member is contacted after this long without a heartbeat or a response by UDP. That is sooner
/// than the failure detector suspects it.
pub(super) const SILENT_AFTER: Duration = Duration::from_millis(400);
/// How long an exchange keeps a member alive.
const ALIVE_FOR: Duration = Duration::from_secs(2);
/// How long a member must be heard by TCP alone before that is reported.
const REPORT_AFTER: Duration = Duration::from_secs(3);
/// How long the state of a silent member is kept.
const REMEMBERED: Duration = Duration::from_secs(60);
/// The pause between exchanges with one address. It grows while they fail.
const PAUSE: Backoff = Backoff::exponential(Duration::from_millis(250), Duration::from_secs(4));

/// A node's name and incarnation number.
pub(super) type IncarnationKey = (String, u64);

/// What a node says about itself in an exchange.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct OwnState {
    pub(super) name: String,
    #[serde(rename = "boot")]
    pub(super) incarnation_number: u64,
    /// Chitchat's version of `values`.
    pub(super) version: u64,
    pub(super) values: BTreeMap<String, String>,
    /// The addresses of the live members that it knows, so that the receiver finds them too.
    pub(super) members: Vec<String>,
}

struct Received {
    state: OwnState,
    at: Instant,
    /// The first exchange since its last heartbeat by UDP.
    without_udp_since: Option<Instant>,
}

struct Contact {
    /// When the next exchange may start; `None` while one is in flight.
    due_at: Option<Instant>,
    pause: Backoff,
}

/// The state of gossip over TCP.
#[derive(Default)]
pub(super) struct Fallback {
    pub(super) pace: Pace,
    received: BTreeMap<IncarnationKey, Received>,
    /// Each member's latest heartbeat in chitchat, and when it arrived.
    heartbeats: BTreeMap<IncarnationKey, (u64, Instant)>,
    contacts: BTreeMap<String, Contact>,
}

impl Fallback {
    fn alive_for(&self) -> Duration {
        ALIVE_FOR + self.pace.heartbeat_lasts()
    }

    /// Records another node's state, from its request or its response.
    pub(super) fn receive(&mut self, now: Instant, state: OwnState) {
        let key = (state.name.clone(), state.incarnation_number);
        let mut received = Received { state, at: now, without_udp_since: Some(now) };
        if let Some(earlier) = self.received.remove(&key) {
            if now < earlier.at + self.alive_for() {
                received.without_udp_since = earlier.without_udp_since.or(Some(now));
            }
            // A request and a response may overtake each other.
            if earlier.state.version > received.state.version {
                received.state = earlier.state;
            }
        }
        self.received.insert(key, received);
    }

    /// Adds what was received to chitchat's `observations`. A member is alive if either says so, and
    /// the newer values win.
    pub(super) fn merge(
        &mut self,
        now: Instant,
        observations: &mut Vec<Observation>,
        view: &MembershipView,
    ) {
        self.record_heartbeats(now, observations, view);
        self.received.retain(|_, received| now < received.at + REMEMBERED);
        for Received { state, at, .. } in self.received.values() {
            let is_known =
                view.version(&state.name, state.incarnation_number) == Some(state.version);
            let direct = Observation {
                name: state.name.clone(),
                incarnation_number: state.incarnation_number,
                live: now < *at + self.alive_for(),
                heartbeat: 0,
                version: state.version,
                values: (!is_known).then(|| state.values.clone()),
            };
            let is_same = |other: &&mut Observation| {
                other.name == state.name && other.incarnation_number == state.incarnation_number
            };
            let Some(observation) = observations.iter_mut().find(is_same) else {
                observations.push(direct);
                continue;
            };
            observation.live |= direct.live;
            if direct.version > observation.version {
                observation.version = direct.version;
                observation.values = direct.values;
            }
        }
    }

    fn record_heartbeats(
        &mut self,
        now: Instant,
        observations: &mut [Observation],
        view: &MembershipView,
    ) {
        let earlier = std::mem::take(&mut self.heartbeats);
        for observation in observations {
            let key = (observation.name.clone(), observation.incarnation_number);
            let unchanged = earlier.get(&key).filter(|(last, _)| *last == observation.heartbeat);
            if unchanged.is_none()
                && let Some(received) = self.received.get_mut(&key)
            {
                received.without_udp_since = None;
            }
            let (heartbeat, at) = unchanged.copied().unwrap_or((observation.heartbeat, now));
            observation.live = observation.live
                || now < at + self.pace.heartbeat_lasts() && view.is_alive(&key.0, key.1);
            self.heartbeats.insert(key, (heartbeat, at));
        }
    }

    /// The addresses of the members that UDP does not keep up to date: those without a recent
    /// heartbeat, and the `unresponsive` ones.
    pub(super) fn silent_members(
        &self,
        now: Instant,
        view: &MembershipView,
        unresponsive: &BTreeSet<IncarnationKey>,
    ) -> BTreeSet<String> {
        let mut addresses = BTreeSet::new();
        for member in view.expected_peers() {
            let key = (member.name.clone(), member.incarnation_number);
            let is_heard = self
                .heartbeats
                .get(&key)
                .is_some_and(|(_, at)| now < *at + self.pace.slow(SILENT_AFTER));
            if !is_heard || unresponsive.contains(&key) {
                addresses.insert(member.address.clone());
            }
        }
        addresses
    }

    /// The addresses that other nodes have recently listed as live, and this one does not.
    pub(super) fn unknown_members(&self, now: Instant, view: &MembershipView) -> BTreeSet<String> {
        let known = view.live_addresses();
        let recent = self.received.values().filter(|received| now < received.at + self.alive_for());
        let listed = recent.flat_map(|received| &received.state.members);
        listed.filter(|address| !known.contains(address)).cloned().collect()
    }

    /// Returns the addresses to start an exchange with now, and marks them as in flight. `unknown_peers`
    /// are addresses without a known member. UDP gets a head start with those.
    pub(super) fn start_exchanges(
        &mut self,
        now: Instant,
        members: &BTreeSet<String>,
        unknown_peers: &BTreeSet<String>,
    ) -> Vec<String> {
        self.contacts.retain(|address, contact| {
            contact.due_at.is_none() || members.contains(address) || unknown_peers.contains(address)
        });
        for address in members.union(unknown_peers) {
            let first_at =
                if members.contains(address) { now } else { now + self.pace.slow(SILENT_AFTER) };
            let new = Contact { due_at: Some(first_at), pause: PAUSE };
            self.contacts.entry(address.clone()).or_insert(new);
        }
        let mut due: Vec<_> = self
            .contacts
            .iter_mut()
            .filter(|(_, it)| it.due_at.is_some_and(|at| now >= at))
            .collect();
        if due.len() > self.pace.exchanges_max() {
            due.sort_by_key(|(_, contact)| (contact.pause.retries() > 1, contact.due_at));
            due.truncate(self.pace.exchanges_max());
        }
        due.into_iter()
            .filter_map(|(address, contact)| contact.due_at.take().map(|_| address.clone()))
            .collect()
    }

    /// Schedules the next exchange with `address`: soon if the member that advertises it responded,
    /// and otherwise with backoff.
    pub(super) fn exchange_ended(&mut self, now: Instant, address: &str, found_member: bool) {
        let Some(contact) = self.contacts.get_mut(address) else { return };
        if found_member {
            contact.pause.reset();
        }
        contact.due_at = Some(now + self.pace.slow(contact.pause.next_delay()));
    }

    /// The ids of the members that are heard by TCP, but not by UDP.
    pub(super) fn heard_only_by_tcp(&self, now: Instant) -> BTreeSet<&str> {
        let mut ids = BTreeSet::new();
        for Received { state, at, without_udp_since } in self.received.values() {
            let lasts =
                without_udp_since.is_some_and(|since| *at >= since + self.pace.slow(REPORT_AFTER));
            if lasts && now < *at + self.alive_for() {
                ids.extend(state.values.get(NODE_KEY).map(String::as_str));
            }
        }
        ids
    }
}

#[cfg(test)]
mod tests {
    use super::super::view::ADDRESS_KEY;
    use super::super::{Liveness, Member};
    use super::*;

    /// The node `a`, which learns about `b`.
    struct Node {
        fallback: Fallback,
        view: MembershipView,
        start: Instant,
    }

    fn values(version: u64) -> BTreeMap<String, String> {
        let version = version.to_string();
        let pairs = [(ADDRESS_KEY, "b:1"), (NODE_KEY, "2"), ("version", &version)];
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
    }

    fn addresses(addresses: &[&str]) -> BTreeSet<String> {
        addresses.iter().map(|address| (*address).to_owned()).collect()
    }

    impl Node {
        fn new() -> Self {
            let (name, address) = ("a".to_owned(), "a:1".to_owned());
            let own = Member { name, incarnation_number: 1, address, values: BTreeMap::new() };
            let view = MembershipView::new(own);
            Self { fallback: Fallback::default(), view, start: Instant::now() }
        }

        fn at(&self, millis: u64) -> Instant {
            self.start + Duration::from_millis(millis)
        }

        fn hear_by_tcp(&mut self, millis: u64, version: u64) {
            let members = addresses(&["a:1", "b:1", "c:1"]).into_iter().collect();
            let values = values(version);
            let state =
                OwnState { name: "b".to_owned(), incarnation_number: 1, version, values, members };
            self.fallback.receive(self.at(millis), state);
        }

        /// Updates the view, and returns the liveness of `b` and the version of its values.
        fn poll(&mut self, millis: u64, live: bool, heartbeat: u64) -> (Liveness, String) {
            let (name, values) = ("b".to_owned(), Some(values(1)));
            let mut all = vec![Observation {
                name,
                incarnation_number: 1,
                live,
                heartbeat,
                version: 1,
                values,
            }];
            self.fallback.merge(self.at(millis), &mut all, &self.view);
            self.view.update(self.at(millis), all);
            let (member, liveness) = self.view.members().remove(1);
            (liveness, member.values["version"].clone())
        }
    }

    #[test]
    fn exchange_keeps_a_member_alive_for_a_while_and_its_newest_values_stay() {
        let mut node = Node::new();
        assert_eq!(node.poll(0, true, 1), (Liveness::Alive, "1".to_owned()));
        node.hear_by_tcp(500, 3);
        node.hear_by_tcp(500, 2);
        assert_eq!(node.poll(2499, false, 1), (Liveness::Alive, "3".to_owned()));
        assert_eq!(node.poll(2500, false, 1), (Liveness::Suspected, "3".to_owned()));
    }

    #[test]
    fn member_is_contacted_if_it_is_silent_or_does_not_respond() {
        let mut node = Node::new();
        node.poll(0, true, 1);
        let silent = |millis, unresponsive: &BTreeSet<IncarnationKey>| {
            node.fallback.silent_members(node.at(millis), &node.view, unresponsive)
        };
        assert_eq!(silent(399, &BTreeSet::new()), addresses(&[]));
        assert_eq!(silent(400, &BTreeSet::new()), addresses(&["b:1"]));
        assert_eq!(silent(0, &[("b".to_owned(), 1)].into()), addresses(&["b:1"]));
    }

    #[test]
    fn members_that_only_others_know_are_discovered() {
        let mut node = Node::new();
        node.hear_by_tcp(0, 1);
        node.poll(0, false, 0);
        assert_eq!(node.fallback.unknown_members(node.at(0), &node.view), addresses(&["c:1"]));
    }

    #[test]
    fn address_has_one_exchange_at_a_time_and_failures_back_off() {
        let Node { mut fallback, start, .. } = Node::new();
        let at = |millis| start + Duration::from_millis(millis);
        let due = |fallback: &mut Fallback, millis| {
            fallback.start_exchanges(at(millis), &addresses(&["b:1"]), &addresses(&["seed:1"]))
        };
        assert_eq!(due(&mut fallback, 0), ["b:1"]);
        assert_eq!(due(&mut fallback, 400), ["seed:1"]);
        for (ended, found_member, next) in
            [(400, false, 650), (650, false, 1150), (1150, true, 1400)]
        {
            fallback.exchange_ended(at(ended), "b:1", found_member);
            assert_eq!(due(&mut fallback, next - 1), [""; 0]);
            assert_eq!(due(&mut fallback, next), ["b:1"]);
        }
    }

    #[test]
    fn lasting_udp_fault_is_reported_until_a_heartbeat_arrives() {
        let mut node = Node::new();
        node.poll(0, true, 1);
        for second in 1..=4 {
            assert!(node.fallback.heard_only_by_tcp(node.at(second * 1000)).is_empty());
            node.hear_by_tcp(second * 1000, 1);
            node.poll(second * 1000, false, 1);
        }
        assert_eq!(node.fallback.heard_only_by_tcp(node.at(4000)), ["2"].into());
        node.poll(4100, true, 2);
        assert!(node.fallback.heard_only_by_tcp(node.at(4100)).is_empty());
    }
}
