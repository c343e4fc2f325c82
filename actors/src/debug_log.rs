//! The debug log of the Scheduler and the Supervisor: one line for each event that they pass to
//! `core`, and for each command that comes back. Heartbeats and ticks are at trace level.
//!
//! The lines carry fields instead of spans: ractor sends the current span along with each message, so
//! spans would nest without bound as the two actors answer each other.

mod summary;

use std::collections::BTreeMap;
use summary::Summary;
use tracing::Level;
use wallaby_core::cluster::node::{NodeCommand, NodeEvent};
use wallaby_core::cluster::{ClusterEvent, Incarnation, LeaderCommand, NodeLiveness, NodeMessage};
use wallaby_core::ids::{Digest, NodeId, Term};

/// The log of one actor. While debug level is off, each method returns after checking that.
pub(crate) struct DebugLog {
    actor: &'static str,
    node: String,
    /// The Scheduler's own term, or the newest in which the Supervisor has received an order.
    term: Option<Term>,
    /// The last logged state of each peer: its incarnation, its presence, and whether it is connected.
    peers: BTreeMap<NodeId, (u64, NodeLiveness, bool)>,
}

fn is_enabled() -> bool {
    tracing::enabled!(Level::DEBUG)
}

/// Enough of a digest to search for it.
fn abbreviated(digest: Digest) -> String {
    digest.to_string()[..12].to_owned()
}

impl DebugLog {
    pub(crate) fn scheduler(node: &str, term: Term) -> Self {
        Self::new("scheduler", node, Some(term))
    }

    pub(crate) fn supervisor(node: &str) -> Self {
        Self::new("supervisor", node, None)
    }

    fn new(actor: &'static str, node: &str, term: Option<Term>) -> Self {
        Self { actor, node: summary::truncated(node), term, peers: BTreeMap::new() }
    }

    pub(crate) fn node_event(&mut self, event: &NodeEvent) {
        if is_enabled() {
            let summary = Summary::of_node_event(event);
            self.term = self.term.max(summary.term);
            self.write("event", &summary);
        }
    }

    pub(crate) fn node_command(&self, command: &NodeCommand) {
        if is_enabled() {
            self.write("command", &Summary::of_node_command(command));
        }
    }

    pub(crate) fn cluster_event(&self, event: &ClusterEvent) {
        if is_enabled() {
            self.write("event", &Summary::of_cluster_event(event));
        }
    }

    pub(crate) fn node_message(&self, from: &Incarnation, term: Term, body: &NodeMessage) {
        if is_enabled() {
            self.write("event", &Summary::of_node_message(body).peer(from).term(term));
        }
    }

    pub(crate) fn process_ended(&self, peer: &Incarnation) {
        if is_enabled() {
            self.write("event", &Summary::named("ProcessEnded").peer(peer));
        }
    }

    /// Logs only changes, because the Scheduler polls every peer each second.
    pub(crate) fn peer_state(
        &mut self,
        id: NodeId,
        peer: &Incarnation,
        presence: NodeLiveness,
        session: bool,
    ) {
        let state = (peer.incarnation_number, presence, session);
        if is_enabled() && self.peers.insert(id, state) != Some(state) {
            let detail = format_args!(
                "id {}, incarnation {}, gossip {presence:?}, connected {session}",
                id.0, peer.incarnation_number
            );
            self.write("event", &Summary::named("PeerChanged").peer(peer).detail(detail));
        }
    }

    /// An append gets one line for each of its records.
    pub(crate) fn leader_command(&self, command: &LeaderCommand) {
        if !is_enabled() {
            return;
        }
        match command {
            LeaderCommand::Append { ticket, records } => {
                for record in records {
                    let summary = Summary::of_record(record).within("Append").ticket(*ticket);
                    self.write("command", &summary);
                }
            }
            LeaderCommand::Send(to, message) => {
                self.write("command", &Summary::of_message(message).within("Send").peer(to));
            }
        }
    }

    fn write(&self, direction: &str, summary: &Summary) {
        // The level of a tracing event must be a constant.
        macro_rules! write_at {
            ($level:expr) => {
                tracing::event!(
                    $level,
                    node = self.node,
                    term = self.term.map(|term| term.0),
                    message_term =
                        summary.term.filter(|term| Some(*term) != self.term).map(|term| term.0),
                    peer = summary.peer,
                    study = summary.study.map(|study| study.0),
                    trial = summary.trial.map(|trial| trial.0),
                    epoch = summary.epoch.map(|epoch| epoch.0),
                    partition = summary.partition.map(|partition| partition.0),
                    slot = summary.slot.map(|slot| slot.index),
                    fence = summary.fence.as_deref().map(tracing::field::display),
                    blob = summary.blob.map(|blob| tracing::field::display(abbreviated(blob))),
                    ticket = summary.ticket.map(|ticket| ticket.0),
                    detail = summary.detail,
                    "{} {direction} {}",
                    self.actor,
                    summary.kind,
                )
            };
        }
        if summary.is_periodic {
            write_at!(Level::TRACE);
        } else {
            write_at!(Level::DEBUG);
        }
    }
}
