//! The scheduler: the actor on the leader that drives core's [`Leader`]. It turns messages, gossip
//! and requests into events and executes the resulting commands; it decides nothing itself.

mod appender;
mod questions;

pub(crate) use questions::{Found, Lacking, Question, Submitted};

use crate::clock::Clock;
use crate::debug_log::DebugLog;
use crate::directory::Directory;
use crate::history::History;
use crate::mail::Mail;
use crate::origins;
use appender::{Appender, Appending, Batch};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use wallaby_core::cluster::diary::{Author, Happening};
use wallaby_core::cluster::{ClusterEvent, Leader, LeaderCommand, Letter, Life, News, Ticket};
use wallaby_core::ids::{Digest, Moment, Term};
use wallaby_journal::{Journal, JournalError, Leadership};

/// The longest time between two polls of the nodes. The leader requests earlier wake-ups itself.
const LOOK_MILLIS: u64 = 1_000;

/// The scheduler's mailbox messages.
pub(crate) enum SchedulerMsg {
    /// A message from a node.
    News { from: Life, term: Term, news: News },
    /// Gossip or sessions have new information about the nodes.
    Look,
    /// A node refuses connections, so its process has exited.
    Gone(Life),
    /// The journal is durable up to this batch.
    Durable(Ticket),
    /// The journal accepts no more of this leader's records.
    Failed(JournalError),
    /// A client request.
    Asked(Question),
    /// The timer that was set for this time has fired.
    Wake(Moment),
}

impl ractor::Message for SchedulerMsg {}

/// The arguments for starting a scheduler.
pub(crate) struct SchedulerArgs {
    pub(crate) term: Term,
    pub(crate) numerics: Digest,
    pub(crate) replicas: u32,
    pub(crate) is_archive: bool,
    pub(crate) journal: Journal,
    pub(crate) history: History,
    pub(crate) mail: Arc<dyn Mail>,
    pub(crate) directory: Directory,
}

/// A scheduler's state.
pub(crate) struct SchedulerState {
    leader: Leader,
    log: DebugLog,
    clock: Clock,
    /// When this node became the leader.
    began: Instant,
    appender: Appending,
    mail: Arc<dyn Mail>,
    directory: Directory,
    leadership: watch::Receiver<Leadership>,
    /// Messages that could not be sent yet.
    unsent: Vec<(Life, Letter)>,
    /// Requests deferred until all nodes have reported.
    early: Vec<Question>,
    /// The author of the request that is being handled.
    author: Option<Author>,
    /// Replies that wait until a batch is durable.
    waiting: Vec<(Ticket, Box<dyn FnOnce() + Send>)>,
    /// The time of the next scheduled wake-up.
    wakes: Option<Moment>,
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
            journal,
            history,
            mail,
            directory,
        } = args;
        let mut clock = Clock::start();
        let now = clock.now();
        let node = journal.node();
        let mut leadership = journal.leadership();
        leadership.mark_changed();
        let (mut leader, name) = history.read(|catalog| {
            let leader = Leader::new(catalog, term, numerics, replicas, now);
            (leader, catalog.node_name(node).unwrap_or_default().to_owned())
        });
        leader.find_origins_with(origins::find);
        if is_archive {
            leader.archive_on(node);
        }
        let log = DebugLog::scheduler(&name, term);
        let appender = Appender::start(journal, directory.clone(), term, myself.clone());
        let mut state = SchedulerState {
            leader,
            log,
            clock,
            began: Instant::now(),
            appender,
            mail,
            directory,
            leadership,
            unsent: Vec::new(),
            early: Vec::new(),
            author: None,
            waiting: Vec::new(),
            wakes: None,
        };
        let elected = Happening::LeaderElected { node, name, term };
        state.handle(now, ClusterEvent::Happened(elected, None));
        state.look_around(now);
        state.obey();
        state.set_alarm(&myself, now);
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
            SchedulerMsg::News { from, term, news } => {
                state.log.news(&from, term, &news);
                state.leader.hear(now, &from, term, news);
                state.answer_early_questions();
            }
            SchedulerMsg::Look => state.look_around(now),
            SchedulerMsg::Gone(life) => state.gone(now, &life),
            SchedulerMsg::Durable(ticket) => {
                state.take(ClusterEvent::Durable(ticket));
                // Send the commands first: a client that has its reply may stop the node.
                state.obey();
                state.answer_up_to(ticket);
            }
            SchedulerMsg::Failed(error) => {
                // The next leader, if there is one, has everything that was durable.
                tracing::warn!(%error, "this node is no longer the leader");
                myself.stop(Some(error.to_string()));
                return Ok(());
            }
            SchedulerMsg::Asked(question) => state.asked(question),
            // A stale timer, superseded by an earlier wake-up.
            SchedulerMsg::Wake(at) if state.wakes != Some(at) => return Ok(()),
            SchedulerMsg::Wake(_) => {
                state.wakes = None;
                state.look_around(now);
                state.send_again();
                state.log.cluster_event(&ClusterEvent::Ticked);
                state.leader.tick(now);
                state.answer_early_questions();
            }
        }
        state.obey();
        state.set_alarm(&myself, now);
        Ok(())
    }
}

impl SchedulerState {
    fn take(&mut self, event: ClusterEvent) {
        let event = match self.author.clone() {
            Some(by) => ClusterEvent::Asked { by, event: Box::new(event) },
            None => event,
        };
        let now = self.clock.now();
        self.handle(now, event);
    }

    fn handle(&mut self, now: Moment, event: ClusterEvent) {
        self.log.cluster_event(&event);
        self.leader.handle(now, event);
    }

    fn obey(&mut self) {
        let violation = self.leader.coordinator().violation();
        assert!(violation.is_none(), "{violation:?}");
        while let Some(command) = self.leader.poll() {
            self.log.leader_command(&command);
            match command {
                LeaderCommand::Append { ticket, records } => {
                    // The appender exits after a failure, which it has already reported.
                    let _ = self.appender.batches.send(Batch { ticket, records });
                }
                LeaderCommand::Send(to, letter) => {
                    // Preserve the order per recipient: queue behind an earlier unsent message.
                    let waits = self.unsent.iter().any(|(other, _)| *other == to);
                    if waits || !self.mail.send(&to, &letter) {
                        self.unsent.push((to, letter));
                    }
                }
            }
        }
    }

    /// Schedules the next wake-up: when the leader requests it, and in one second at the latest.
    fn set_alarm(&mut self, myself: &ActorRef<SchedulerMsg>, now: Moment) {
        let latest = Moment(now.0 + LOOK_MILLIS);
        let wanted = self.leader.wake_at().map_or(latest, |at| at.min(latest).max(now));
        if self.wakes.is_none_or(|wakes| wanted < wakes) {
            self.wakes = Some(wanted);
            // Timestamps are whole milliseconds; add one, so that the time has surely passed.
            let wait = Duration::from_millis(wanted.millis_since(now) + 1);
            myself.send_after(wait, move || SchedulerMsg::Wake(wanted));
        }
    }

    /// Retries the unsent messages, and drops those to nodes that have left.
    fn send_again(&mut self) {
        let mut stuck: BTreeSet<Life> = BTreeSet::new();
        for (to, letter) in std::mem::take(&mut self.unsent) {
            let there = self.leader.reachability().node(&to).is_some();
            if there && (stuck.contains(&to) || !self.mail.send(&to, &letter)) {
                stuck.insert(to.clone());
                self.unsent.push((to, letter));
            }
        }
    }

    /// Passes the leader the nodes' state from gossip and sessions, and the voters from the
    /// journal.
    fn look_around(&mut self, now: Moment) {
        if self.leadership.has_changed().unwrap_or(false) {
            let voters = self.leadership.borrow_and_update().voters.iter().copied().collect();
            self.handle(now, ClusterEvent::Voting(voters));
        }
        for listing in self.directory.all() {
            let Some(node) = listing.id() else { continue };
            let life = listing.life();
            let session = self.mail.reaches(&life);
            self.log.peer_state(node, &life, listing.presence, session);
            self.leader.look(now, node, &life, listing.presence, session);
        }
    }

    fn gone(&mut self, now: Moment, life: &Life) {
        if let Some(node) = self.directory.living(life).and_then(|listing| listing.id()) {
            self.log.process_ended(life);
            self.leader.process_ended(now, node, life);
        }
    }

    fn answer_up_to(&mut self, ticket: Ticket) {
        let waiting = std::mem::take(&mut self.waiting);
        let (due, rest): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|(t, _)| *t <= ticket);
        self.waiting = rest;
        for (_, answer) in due {
            answer();
        }
    }
}
