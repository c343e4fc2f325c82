//! The scheduler: runs on the node that leads, as the hands of core's [`Leader`]. Turns letters,
//! gossip and questions into events and carries out the commands; decides nothing itself.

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

/// How often the leader looks at the nodes; it says itself when else it wants to be woken.
const LOOK_MILLIS: u64 = 1_000;

/// What the scheduler is told.
pub(crate) enum SchedulerMsg {
    /// A node writes.
    News { from: Life, term: Term, news: News },
    /// Something has changed about the nodes that gossip and sessions know of.
    Look,
    /// A node refuses connections: its process is gone.
    Gone(Life),
    /// The journal is durable up to this batch.
    Durable(Ticket),
    /// The journal takes no more of this leader's records.
    Failed(JournalError),
    /// Somebody asks.
    Asked(Question),
    /// It is this moment, at which the leader wanted to be woken.
    Wake(Moment),
}

impl ractor::Message for SchedulerMsg {}

/// What a scheduler is made from.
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
    /// When it began to lead.
    began: Instant,
    appender: Appending,
    mail: Arc<dyn Mail>,
    directory: Directory,
    leadership: watch::Receiver<Leadership>,
    /// Letters that could not be sent yet.
    unsent: Vec<(Life, Letter)>,
    /// Questions that wait until all nodes have reported.
    early: Vec<Question>,
    /// Who asks what is being answered.
    author: Option<Author>,
    /// Answers that wait until a batch is durable.
    waiting: Vec<(Ticket, Box<dyn FnOnce() + Send>)>,
    /// When it will be woken next.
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
        let (node, mut leadership) = (journal.node(), journal.leadership());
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
                // First the orders: whoever has the answer may end the node.
                state.obey();
                state.answer_up_to(ticket);
            }
            SchedulerMsg::Failed(error) => {
                // Somebody else leads, or nobody: whoever does has everything that was durable.
                tracing::warn!(%error, "this node is no longer the leader");
                myself.stop(Some(error.to_string()));
                return Ok(());
            }
            SchedulerMsg::Asked(question) => state.asked(question),
            // One that came before another was wanted sooner.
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
                    // The appender ends after a failure, which it has told.
                    let _ = self.appender.batches.send(Batch { ticket, records });
                }
                LeaderCommand::Send(to, letter) => {
                    // In order: what comes after one that could not be sent waits behind it.
                    let waits = self.unsent.iter().any(|(other, _)| *other == to);
                    if waits || !self.mail.send(&to, &letter) {
                        self.unsent.push((to, letter));
                    }
                }
            }
        }
    }

    /// Has the leader woken when it wants to be, and in a second at the latest.
    fn set_alarm(&mut self, myself: &ActorRef<SchedulerMsg>, now: Moment) {
        let latest = Moment(now.0 + LOOK_MILLIS);
        let wanted = self.leader.wake_at().map_or(latest, |at| at.min(latest).max(now));
        if self.wakes.is_none_or(|wakes| wanted < wakes) {
            self.wakes = Some(wanted);
            // A moment is a whole millisecond, which must have passed.
            let wait = Duration::from_millis(wanted.millis_since(now) + 1);
            myself.send_after(wait, move || SchedulerMsg::Wake(wanted));
        }
    }

    /// Sends what could not be sent before, unless its node has left.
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

    /// Shows the leader what gossip and sessions say of the nodes, and the journal of the voters.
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
        due.into_iter().for_each(|(_, answer)| answer());
    }
}
