//! The scheduler: the actor on the leader that drives core's [`Leader`]. It turns messages, gossip
//! and requests into events and executes the resulting commands; it decides nothing itself.

mod appender;
mod requests;

pub(crate) use requests::{HeldBlob, LeaderRequest, ReplicaDeficit, Submitted};

use crate::clock::Clock;
use crate::debug_log::DebugLog;
use crate::directory::{Directory, NodeLiveness};
use crate::history::History;
use crate::origins;
use crate::transport::MessageTransport;
use appender::{Appender, AppenderHandle, Batch};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use wallaby_core::cluster::Housekeeping;
use wallaby_core::cluster::event_log::{Author, EventKind};
use wallaby_core::cluster::{
    ClusterEvent, Incarnation, Leader, LeaderCommand, Message, NodeMessage, Ticket,
};
use wallaby_core::ids::{Digest, Term, Timestamp};
use wallaby_journal::{Journal, JournalError, Leadership};
use wallaby_links::protocol::Protocols;

/// The longest time between two polls of the nodes. The leader requests earlier wake-ups itself.
const POLL_INTERVAL_MILLIS: u64 = 1_000;

/// The scheduler's mailbox messages.
pub(crate) enum SchedulerMsg {
    /// A message from a node.
    Message { from: Incarnation, term: Term, message: NodeMessage },
    /// Gossip or sessions have new information about the nodes.
    NodesChanged,
    /// A node refuses connections, so its process has exited.
    ProcessGone(Incarnation),
    /// The journal is durable up to this batch.
    Durable(Ticket),
    /// The journal accepts no more of this leader's records.
    Failed(JournalError),
    /// A client request.
    Request(LeaderRequest),
    /// The timer that was set for this time has fired.
    Wake(Timestamp),
}

impl ractor::Message for SchedulerMsg {}

/// The arguments for starting a scheduler.
pub(crate) struct SchedulerArgs {
    pub(crate) term: Term,
    pub(crate) numerics: Digest,
    pub(crate) replicas: u32,
    pub(crate) is_archive: bool,
    pub(crate) housekeeping: Housekeeping,
    pub(crate) journal: Journal,
    pub(crate) history: History,
    pub(crate) transport: Arc<dyn MessageTransport>,
    pub(crate) directory: Directory,
}

/// A scheduler's state.
pub(crate) struct SchedulerState {
    journal: Journal,
    history: History,
    leader: Leader,
    log: DebugLog,
    clock: Clock,
    /// When this node became the leader.
    started: Instant,
    appender: AppenderHandle,
    transport: Arc<dyn MessageTransport>,
    directory: Directory,
    leadership: watch::Receiver<Leadership>,
    /// Messages that could not be sent yet.
    unsent: Vec<(Incarnation, Message)>,
    /// Requests deferred until all nodes have reported.
    deferred: Vec<LeaderRequest>,
    /// The author of the request that is being handled.
    author: Option<Author>,
    /// Replies that wait until a batch is durable.
    pending_replies: Vec<(Ticket, Box<dyn FnOnce() + Send>)>,
    /// The time of the next scheduled wake-up.
    next_wake: Option<Timestamp>,
}

/// The actor that leads the cluster.
pub(crate) struct Scheduler;

impl Actor for Scheduler {
    type Msg = SchedulerMsg;
    type State = SchedulerState;
    type Arguments = SchedulerArgs;

    async fn pre_start(
        &self,
        myself: ActorRef<SchedulerMsg>,
        args: SchedulerArgs,
    ) -> Result<SchedulerState, ActorProcessingErr> {
        let SchedulerArgs {
            term,
            numerics,
            replicas,
            is_archive,
            housekeeping,
            journal,
            history,
            transport,
            directory,
        } = args;
        let mut clock = Clock::start();
        let now = clock.now();
        let node = journal.node();
        let mut leadership = journal.leadership();
        leadership.mark_changed();
        let (mut leader, name) = history.read(|catalog| {
            let mut leader = Leader::new(catalog, term, numerics, replicas, now);
            leader.keep_house(housekeeping, catalog);
            (leader, catalog.node_name(node).unwrap_or_default().to_owned())
        });
        leader.find_origins_with(origins::find);
        if directory
            .by_id(node)
            .is_some_and(|own| own.value(crate::directory::keys::MIRROR).is_some())
        {
            leader.await_last_units();
            leader.observe_mirror(now, None, None);
        }
        if is_archive {
            leader.archive_on(node);
        }
        let log = DebugLog::scheduler(&name, term);
        let appender = Appender::start(journal.clone(), term, myself.clone());
        let mut state = SchedulerState {
            journal,
            history,
            leader,
            log,
            clock,
            started: Instant::now(),
            appender,
            transport,
            directory,
            leadership,
            unsent: Vec::new(),
            deferred: Vec::new(),
            author: None,
            pending_replies: Vec::new(),
            next_wake: None,
        };
        let elected = EventKind::LeaderElected { node, name, term };
        state.handle(now, ClusterEvent::Happened(elected, None));
        state.poll_nodes(now);
        state.apply_commands();
        state.schedule_wake(&myself, now);
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<SchedulerMsg>,
        message: SchedulerMsg,
        state: &mut SchedulerState,
    ) -> Result<(), ActorProcessingErr> {
        let now = state.clock.now();
        match message {
            SchedulerMsg::Message { from, term, message } => {
                state.log.node_message(&from, term, &message);
                state.leader.receive(now, &from, term, message);
                state.handle_deferred_requests();
            }
            SchedulerMsg::NodesChanged => state.poll_nodes(now),
            SchedulerMsg::ProcessGone(incarnation) => state.process_gone(now, &incarnation),
            SchedulerMsg::Durable(ticket) => {
                state.handle_event(ClusterEvent::Durable(ticket));
                // Send the commands first: a client that has its reply may stop the node.
                state.apply_commands();
                state.reply_up_to(ticket);
            }
            SchedulerMsg::Failed(error) => {
                // The next leader, if there is one, has everything that was durable.
                tracing::warn!(%error, "this node is no longer the leader");
                myself.stop(Some(error.to_string()));
                return Ok(());
            }
            SchedulerMsg::Request(request) => {
                if let Some(study) = request.study_to_change(state.leader.coordinator()) {
                    state.history.load(study, &state.journal).await?;
                    state.history.read(|catalog| state.leader.load_like(catalog));
                }
                state.handle_request(request);
            }
            // A stale timer, superseded by an earlier wake-up.
            SchedulerMsg::Wake(at) if state.next_wake != Some(at) => return Ok(()),
            SchedulerMsg::Wake(_) => {
                state.next_wake = None;
                if state.deferred.is_empty() {
                    state.history.read(|catalog| state.leader.load_like(catalog));
                }
                state.poll_nodes(now);
                state.retry_unsent();
                state.log.cluster_event(&ClusterEvent::Ticked);
                state.leader.tick(now);
                state.handle_deferred_requests();
            }
        }
        state.apply_commands();
        state.schedule_wake(&myself, now);
        Ok(())
    }
}

impl SchedulerState {
    fn handle_event(&mut self, event: ClusterEvent) {
        let event = match self.author.clone() {
            Some(by) => ClusterEvent::Asked { by, event: Box::new(event) },
            None => event,
        };
        let now = self.clock.now();
        self.handle(now, event);
    }

    fn handle(&mut self, now: Timestamp, event: ClusterEvent) {
        self.log.cluster_event(&event);
        self.leader.handle(now, event);
    }

    fn apply_commands(&mut self) {
        let violation = self.leader.coordinator().violation();
        assert!(violation.is_none(), "{violation:?}");
        while let Some(command) = self.leader.poll() {
            self.log.leader_command(&command);
            match command {
                LeaderCommand::Append { ticket, records } => {
                    // The appender exits after a failure, which it has already reported.
                    let _ = self.appender.batches.send(Batch { ticket, records });
                }
                LeaderCommand::Send(to, message) => {
                    // Preserve the order per recipient: queue behind an earlier unsent message.
                    let has_backlog = self.unsent.iter().any(|(other, _)| *other == to);
                    if has_backlog || !self.transport.send(&to, &message) {
                        self.unsent.push((to, message));
                    }
                }
            }
        }
    }

    /// Schedules the next wake-up: when the leader requests it, and in one second at the latest.
    fn schedule_wake(&mut self, myself: &ActorRef<SchedulerMsg>, now: Timestamp) {
        let latest = Timestamp(now.0 + POLL_INTERVAL_MILLIS);
        let wake_at = self.leader.wake_at().map_or(latest, |at| at.min(latest).max(now));
        if self.next_wake.is_none_or(|scheduled| wake_at < scheduled) {
            self.next_wake = Some(wake_at);
            // Timestamps are whole milliseconds; add one, so that the time has surely passed.
            let wait = Duration::from_millis(wake_at.millis_since(now) + 1);
            myself.send_after(wait, move || SchedulerMsg::Wake(wake_at));
        }
    }

    /// Retries the unsent messages, and drops those to nodes that have left.
    fn retry_unsent(&mut self) {
        let mut stuck: BTreeSet<Incarnation> = BTreeSet::new();
        for (to, message) in std::mem::take(&mut self.unsent) {
            let is_known = self.leader.reachability().node(&to).is_some();
            if is_known && (stuck.contains(&to) || !self.transport.send(&to, &message)) {
                stuck.insert(to.clone());
                self.unsent.push((to, message));
            }
        }
    }

    /// Passes the leader the nodes' state from gossip and sessions, and the voters from the
    /// journal.
    fn poll_nodes(&mut self, now: Timestamp) {
        if self.leadership.has_changed().unwrap_or(false) {
            let voters = self.leadership.borrow_and_update().voters.iter().copied().collect();
            self.handle(now, ClusterEvent::Voting(voters));
        }
        self.leader.set_outdated_nodes(
            now,
            self.directory.common_protocol() < Protocols::SUPPORTED.newest,
        );
        for listing in self.directory.all() {
            let Some(node) = listing.id() else { continue };
            let incarnation = listing.incarnation();
            let session = self.transport.is_reachable(&incarnation);
            self.log.peer_state(node, &incarnation, listing.liveness, session);
            if listing.liveness == NodeLiveness::Left && listing.has_handed_over() {
                self.leader.handed_over(now, node, &incarnation);
            }
            self.leader.observe_node(now, node, &incarnation, listing.liveness, session);
        }
    }

    fn process_gone(&mut self, now: Timestamp, incarnation: &Incarnation) {
        if let Some(listing) = self.directory.by_incarnation(incarnation)
            && let Some(node) = listing.id()
        {
            self.log.process_ended(incarnation);
            if listing.has_handed_over() {
                self.leader.handed_over(now, node, incarnation);
            }
            self.leader.process_ended(now, node, incarnation);
        }
    }

    fn reply_up_to(&mut self, ticket: Ticket) {
        let waiting = std::mem::take(&mut self.pending_replies);
        let (due, rest): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|(t, _)| *t <= ticket);
        self.pending_replies = rest;
        for (_, reply) in due {
            reply();
        }
    }
}
