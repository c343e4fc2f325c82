//! The gossip thread's side of gossip over TCP: runs the exchanges that
//! [`Fallback`](crate::gossip::fallback::Fallback) asks for, and responds to those of other nodes.

use std::{collections::BTreeSet, sync::Arc, time::Instant};

use super::Worker;
use crate::gossip::{
    LISTED_IDS_MAX,
    exchange::{Request, TcpFallback, exchange},
    fallback::{IncarnationKey, OwnState, SILENT_AFTER},
    view::{ADDRESS_KEY, NO_UDP_FROM_KEY},
};

impl Worker {
    /// Starts the exchanges that are due, and gossips which members are heard only that way.
    pub(super) async fn contact_by_tcp(&mut self) {
        if self.tcp.is_none() {
            return;
        }
        let now = Instant::now();
        let members = self.silent_members(now).await;
        let mut unknown_peers = self.fallback.unknown_members(now, &self.view);
        self.fallback.pace.members = self.view.live_addresses().len() + unknown_peers.len();
        unknown_peers.extend(self.silent_seeds.iter().cloned());
        let due = self.fallback.start_exchanges(now, &members, &unknown_peers);
        self.spawn_exchanges(due).await;

        let ids = self.fallback.heard_only_by_tcp(now).into_iter().take(LISTED_IDS_MAX);
        self.set(NO_UDP_FROM_KEY, ids.collect::<Vec<_>>().join(",")).await;
    }

    /// Sends this node's state at once to the members that UDP may not reach.
    pub(super) async fn announce_by_tcp(&mut self) {
        let members = self.silent_members(Instant::now()).await;
        self.spawn_exchanges(members.into_iter().collect()).await;
    }

    async fn silent_members(&self, now: Instant) -> BTreeSet<String> {
        let chitchat = self.chitchat.chitchat();
        let chitchat = chitchat.lock().await;
        let mut unresponsive = BTreeSet::<IncarnationKey>::new();
        for id in chitchat.node_states().keys() {
            let since = self.unanswered.since(id.gossip_advertise_addr);
            if since.is_some_and(|since| now >= since + self.fallback.pace.slow(SILENT_AFTER)) {
                unresponsive.insert((id.node_id.to_string(), id.generation_id));
            }
        }
        self.fallback.silent_members(now, &self.view, &unresponsive)
    }

    async fn spawn_exchanges(&mut self, addresses: Vec<String>) {
        let Some(tcp) = self.tcp.as_ref().filter(|_| !addresses.is_empty()) else { return };
        let ours = Arc::new(self.own_state().await);
        for address in addresses {
            let peers = tcp.peers.clone();
            let ours = Arc::clone(&ours);
            self.exchanges.spawn(async move {
                let theirs = exchange(&peers, &address, &ours).await;
                (address, theirs)
            });
        }
    }

    pub(super) fn exchange_ended(&mut self, address: &str, theirs: Option<OwnState>) {
        let advertised = theirs.as_ref().and_then(|state| state.values.get(ADDRESS_KEY));
        let found_member = advertised.is_some_and(|advertised| advertised == address);
        self.fallback.exchange_ended(Instant::now(), address, found_member);
        if let Some(theirs) = theirs {
            self.receive(theirs);
        }
    }

    pub(super) async fn respond(&mut self, (theirs, reply): Request) {
        // A request that has timed out in the queue does not show that its sender is alive.
        if reply.send(self.own_state().await).is_ok() {
            self.receive(theirs);
        }
    }

    fn receive(&mut self, theirs: OwnState) {
        // A seed may be another address of this node.
        if !self.view.is_own(&theirs.name, theirs.incarnation_number) {
            self.fallback.receive(Instant::now(), theirs);
        }
    }

    async fn own_state(&self) -> OwnState {
        let id = self.chitchat.chitchat_id();
        let chitchat = self.chitchat.chitchat();
        let mut chitchat = chitchat.lock().await;
        let state = chitchat.self_node_state();
        let values = state.key_values().map(|(key, value)| (key.to_owned(), value.to_owned()));
        OwnState {
            name: id.node_id.to_string(),
            incarnation_number: id.generation_id,
            version: state.max_version(),
            values: values.collect(),
            members: self.view.live_addresses(),
        }
    }
}

pub(super) async fn next_request(tcp: &mut Option<TcpFallback>) -> Option<Request> {
    tcp.as_mut()?.requests.recv().await
}
