//! Drives the real [`Leader`] state machine and executes its commands in the simulation.

use super::world::{Happening, World};
use crate::cluster::{ClusterEvent, ClusterRecord, Leader, LeaderCommand, Life, Presence, Ticket};
use crate::ids::{Moment, Term};
use std::collections::VecDeque;

/// How long a node is silent before gossip suspects it and, below, declares it dead.
const SUSPECTED_MILLIS: u64 = 1000;
const LEFT_MILLIS: u64 = 2000;

/// A process that is the leader, or believes that it is.
pub(super) struct Leading {
    pub(super) at: usize,
    pub(super) boot: u64,
    pub(super) leader: Leader,
    /// Batches that are not durable yet.
    pub(super) batches: VecDeque<(Ticket, Vec<ClusterRecord>)>,
    /// When it is woken next.
    wakes: Option<Moment>,
}

impl Leading {
    pub(super) fn new(at: usize, term: Term, world: &World) -> Self {
        let catalog = &world.catalog;
        let replicas = world.scenario.replicas;
        let leader =
            Leader::new(catalog, term, world.scenario.unequal.class_of(at), replicas, world.now);
        let boot = world.machines[at].boot;
        Self { at, boot, leader, batches: VecDeque::new(), wakes: None }
    }
}

impl World {
    /// Whether the process of this leader still runs.
    fn is_leading(&self, term: Term) -> bool {
        self.leaders.get(&term).is_some_and(|it| self.machines[it.at].lives(it.boot))
    }

    /// Calls a leader and executes the resulting commands.
    pub(super) fn lead_by(&mut self, term: Term, tell: impl FnOnce(&mut Leader, Moment)) {
        if !self.is_leading(term) {
            return;
        }
        let now = self.now;
        if let Some(leading) = self.leaders.get_mut(&term) {
            tell(&mut leading.leader, now);
        }
        self.obey(term);
    }

    /// Sends an event to a leader's coordinator, through [`World::lead_by`].
    pub(super) fn lead(&mut self, term: Term, event: ClusterEvent) {
        self.lead_by(term, |leader, now| leader.handle(now, event));
    }

    pub(super) fn obey(&mut self, term: Term) {
        while let Some(command) = self.leaders.get_mut(&term).and_then(|it| it.leader.poll()) {
            self.audit_command(term, &command);
            self.note(|| format!("{term} wants {}", super::oracle::command_words(&command)));
            match command {
                LeaderCommand::Append { ticket, records } => {
                    if term == self.term {
                        if let Some(leading) = self.leaders.get_mut(&term) {
                            leading.batches.push_back((ticket, records));
                        }
                        self.plan_commit(term);
                    }
                }
                LeaderCommand::Send(to, letter) => {
                    let Some(from) = self.leaders.get(&term).map(|it| it.at) else { return };
                    let from = self.machines[from].life();
                    self.send(&from, &to, letter);
                }
            }
        }
        self.audit_leader(term);
        self.set_alarm(term);
    }

    /// Schedules a leader's next wake-up: at its deadline, or at the poll interval if that is
    /// sooner.
    fn set_alarm(&mut self, term: Term) {
        let latest = Moment(self.now.0 + self.scenario.look_millis);
        let Some(leading) = self.leaders.get_mut(&term) else { return };
        let wanted = leading.leader.wake_at().map_or(latest, |at| at.min(latest).max(self.now));
        if leading.wakes.is_none_or(|wakes| wanted < wakes) {
            leading.wakes = Some(wanted);
            self.plan(wanted.millis_since(self.now) + 1, Happening::Woken(term, wanted));
        }
    }

    pub(super) fn wake(&mut self, term: Term, at: Moment) {
        let Some(leading) = self.leaders.get_mut(&term) else { return };
        // Ignore a wake-up that an earlier one has superseded.
        if leading.wakes.take_if(|wakes| *wakes == at).is_none() || !self.is_leading(term) {
            return;
        }
        self.look_around(term);
        self.lead_by(term, Leader::tick);
    }

    /// A machine's liveness according to gossip, which routes around a partition between two
    /// machines.
    fn presence(&self, at: usize) -> Presence {
        let machine = &self.machines[at];
        let now = self.now;
        let silent = machine.silent_since.map(|since| now.millis_since(since));
        let slander = machine.slandered.filter(|(until, _)| *until > now);
        match (silent, slander) {
            (Some(LEFT_MILLIS..), _) | (_, Some((_, true))) => Presence::Left,
            (Some(SUSPECTED_MILLIS..), _) | (_, Some((_, false))) => Presence::Suspected,
            _ => Presence::Alive,
        }
    }

    /// Passes every machine's gossip and session state to a leader.
    fn look_around(&mut self, term: Term) {
        for at in 0..self.machines.len() {
            let id = self.machines[at].id;
            let life = self.machines[at].life();
            let presence = self.presence(at);
            let Some(from) = self.leaders.get(&term).map(|it| it.at) else { return };
            let session = self.has_session(from, at);
            self.lead_by(term, |leader, now| leader.look(now, id, &life, presence, session));
        }
    }

    /// Tells the leaders that a process refuses connections.
    pub(super) fn gone(&mut self, life: &Life) {
        let machine = self.machines.iter().find(|machine| machine.is_called(life));
        let ended = machine.filter(|machine| !machine.is_up() && machine.boot == life.boot);
        let Some(id) = ended.map(|machine| machine.id) else { return };
        let terms: Vec<Term> = self.leaders.keys().copied().collect();
        for term in terms {
            self.lead_by(term, |leader, now| leader.process_ended(now, id, life));
        }
    }

    /// Asks the leader to drain a node.
    ///
    /// Does nothing if too few nodes would remain, because that would stop the cluster.
    pub(super) fn ask_to_drain(&mut self, at: usize) {
        let stays = |machine: &&super::machine::Machine| {
            machine.index != at && machine.is_up() && !machine.is_draining()
        };
        if self.machines.iter().filter(stays).count() >= 2 {
            let node = self.machines[at].id;
            self.lead_by(self.term, |leader, now| _ = leader.drain(now, node));
        }
    }
}
