//! Drives the real [`Leader`] state machine and executes its commands in the simulation.

use super::world::{SimulationEvent, World};
use crate::cluster::{
    ClusterEvent, ClusterRecord, Incarnation, Leader, LeaderCommand, NodeLiveness, Ticket,
};
use crate::ids::{Term, Timestamp};
use std::collections::VecDeque;

/// How long a node is silent before gossip suspects it and, below, declares it dead.
const SUSPECTED_MILLIS: u64 = 1000;
const LEFT_MILLIS: u64 = 2000;

/// A process that is the leader, or believes that it is.
pub(super) struct LeaderProcess {
    pub(super) machine: usize,
    pub(super) incarnation: u64,
    pub(super) leader: Leader,
    /// Batches that are not durable yet.
    pub(super) batches: VecDeque<(Ticket, Vec<ClusterRecord>)>,
    /// When it is woken next.
    wakes: Option<Timestamp>,
}

impl LeaderProcess {
    pub(super) fn new(machine_index: usize, term: Term, world: &World) -> Self {
        let catalog = &world.catalog;
        let replicas = world.scenario.replicas;
        let mut leader = Leader::new(
            catalog,
            term,
            world.scenario.unequal.class_of(machine_index),
            replicas,
            world.now,
        );
        leader.keep_house(world.scenario.housekeeping, catalog);
        if world.scenario.maintenance.has_archive && machine_index == 0 {
            leader.archive_on(world.machines[machine_index].id);
        }
        let incarnation_number = world.machines[machine_index].incarnation_number;
        Self {
            machine: machine_index,
            incarnation: incarnation_number,
            leader,
            batches: VecDeque::new(),
            wakes: None,
        }
    }
}

impl World {
    /// Whether the process of this leader still runs.
    fn is_leading(&self, term: Term) -> bool {
        self.leaders.get(&term).is_some_and(|process| {
            self.machines[process.machine].runs_incarnation(process.incarnation)
        })
    }

    /// Calls a leader and executes the resulting commands.
    pub(super) fn with_leader(&mut self, term: Term, action: impl FnOnce(&mut Leader, Timestamp)) {
        if !self.is_leading(term) {
            return;
        }
        let now = self.now;
        if let Some(process) = self.leaders.get_mut(&term) {
            action(&mut process.leader, now);
        }
        self.apply_leader_commands(term);
    }

    /// Sends an event to a leader's coordinator, through [`World::with_leader`].
    pub(super) fn send_to_leader(&mut self, term: Term, event: ClusterEvent) {
        self.with_leader(term, |leader, now| leader.handle(now, event));
    }

    pub(super) fn apply_leader_commands(&mut self, term: Term) {
        while let Some(command) =
            self.leaders.get_mut(&term).and_then(|process| process.leader.poll())
        {
            self.audit_command(term, &command);
            self.trace(|| format!("{term} wants {}", super::oracle::describe_command(&command)));
            match command {
                LeaderCommand::Append { ticket, records } => {
                    if term == self.term {
                        if let Some(process) = self.leaders.get_mut(&term) {
                            process.batches.push_back((ticket, records));
                        }
                        self.schedule_commit(term);
                    }
                }
                LeaderCommand::Send(to, message) => {
                    let Some(from) = self.leaders.get(&term).map(|process| process.machine) else {
                        return;
                    };
                    let from = self.machines[from].incarnation();
                    self.send(&from, &to, message);
                }
            }
        }
        self.audit_leader(term);
        self.schedule_wake(term);
    }

    /// Schedules a leader's next wake-up: at its deadline, or at the poll interval if that is
    /// sooner.
    fn schedule_wake(&mut self, term: Term) {
        let latest = Timestamp(self.now.0 + self.scenario.look_millis);
        let Some(process) = self.leaders.get_mut(&term) else { return };
        let wake_at =
            process.leader.wake_at().map_or(latest, |deadline| deadline.min(latest).max(self.now));
        if process.wakes.is_none_or(|wakes| wake_at < wakes) {
            process.wakes = Some(wake_at);
            self.schedule(
                wake_at.millis_since(self.now) + 1,
                SimulationEvent::Woken(term, wake_at),
            );
        }
    }

    pub(super) fn wake(&mut self, term: Term, deadline: Timestamp) {
        let Some(process) = self.leaders.get_mut(&term) else { return };
        // Ignore a wake-up that an earlier one has superseded.
        if process.wakes.take_if(|wakes| *wakes == deadline).is_none() || !self.is_leading(term) {
            return;
        }
        self.observe_nodes(term);
        self.with_leader(term, Leader::tick);
    }

    /// A machine's liveness according to gossip, which routes around a partition between two
    /// machines.
    fn gossip_liveness(&self, machine_index: usize) -> NodeLiveness {
        let machine = &self.machines[machine_index];
        let now = self.now;
        let silent = machine.silent_since.map(|since| now.millis_since(since));
        let false_suspicion = machine.falsely_suspected.filter(|(until, _)| *until > now);
        match (silent, false_suspicion) {
            (Some(LEFT_MILLIS..), _) | (_, Some((_, true))) => NodeLiveness::Left,
            (Some(SUSPECTED_MILLIS..), _) | (_, Some((_, false))) => NodeLiveness::Suspected,
            _ => NodeLiveness::Alive,
        }
    }

    /// Passes every machine's gossip and session state to a leader.
    fn observe_nodes(&mut self, term: Term) {
        for machine_index in 0..self.machines.len() {
            let id = self.machines[machine_index].id;
            let incarnation = self.machines[machine_index].incarnation();
            let presence = self.gossip_liveness(machine_index);
            let Some(from) = self.leaders.get(&term).map(|process| process.machine) else { return };
            let session = self.has_session(from, machine_index);
            self.with_leader(term, |leader, now| {
                leader.observe_node(now, id, &incarnation, presence, session)
            });
        }
    }

    /// Tells the leaders that a process refuses connections.
    pub(super) fn report_process_exit(&mut self, incarnation: &Incarnation) {
        let machine = self.machines.iter().find(|machine| machine.has_name_of(incarnation));
        let ended = machine.filter(|machine| {
            !machine.is_up() && machine.incarnation_number == incarnation.incarnation_number
        });
        let Some(id) = ended.map(|machine| machine.id) else { return };
        let terms: Vec<Term> = self.leaders.keys().copied().collect();
        for term in terms {
            self.with_leader(term, |leader, now| leader.process_ended(now, id, incarnation));
        }
    }
}
