//! The discrete-event simulator: an event queue in virtual time, and all simulated state.

use super::faults::Fault;
use super::leader::LeaderProcess;
use super::machine::Machine;
use super::network::Link;
use super::transfers::Transfer;
use super::{Random, Scenario, SimulationFailure, SimulationStats, StudyPlan, Trace, oracle};
use crate::cluster::node::NodeEvent;
use crate::cluster::{
    Catalog, ClusterEvent, Incarnation, LeaderMessage, Message, NodeMessage, StudyId, Ticket,
};
use crate::engine::Event;
use crate::ids::{Digest, Fence, NodeId, SlotId, Term, Timestamp};
use crate::record::{Creation, JournalEntry};
use std::collections::{BTreeMap, BTreeSet};

/// A simulation that takes more steps than this is considered stuck.
const STEPS_MAX: u64 = 3_000_000;

/// How long the simulation continues after the last study has ended, before the final checks.
const QUIET_MILLIS: u64 = 300_000;

/// A scheduled event.
#[derive(Debug, Clone)]
pub(super) enum SimulationEvent {
    /// A message arrives, if its session is still open.
    Delivered { from: Incarnation, to: Incarnation, session: u64, message: Box<Message> },
    /// The next batch of a leader's records becomes durable.
    Committed(Term),
    /// A leader learns that its records are durable.
    Durable(Term, Ticket),
    /// A leader's wake-up for this deadline.
    Woken(Term, Timestamp),
    /// The leaders learn that a process has exited.
    Gone(Incarnation),
    /// A node's heartbeat tick.
    Heartbeat { machine: usize, incarnation_number: u64 },
    /// A delayed event for a node.
    DeliveredToNode { machine: usize, incarnation_number: u64, event: Box<NodeEvent> },
    /// A trainer finishes a unit.
    Computed { machine: usize, incarnation_number: u64, slot: SlotId, number: u64 },
    /// A transfer attempt ends.
    TransferAttemptEnded { machine: usize, blob: Digest },
    /// A process starts.
    Booted(usize),
    /// A frozen machine may resume.
    Thawed { machine: usize },
    /// A session is lost, and cannot be reopened before `until`.
    SessionLost { a: usize, b: usize, until: Timestamp },
    /// The voters check for a leader.
    LeadershipChecked,
    /// Users check their studies.
    UsersPolled,
    /// A fault is injected.
    FaultInjected(Fault),
}

pub(super) struct World {
    pub(super) seed: u64,
    pub(super) scenario: Scenario,
    pub(super) rng: Random,
    pub(super) now: Timestamp,
    event_queue: BTreeMap<(Timestamp, u64), SimulationEvent>,
    sequence: u64,
    pub(super) machines: Vec<Machine>,
    pub(super) links: BTreeMap<(usize, usize), Link>,
    pub(super) transfers: BTreeMap<(usize, Digest), Transfer>,
    /// The transfer time of each blob.
    pub(super) transfer_millis: BTreeMap<Digest, u64>,
    /// The number of units started.
    pub(super) jobs: u64,
    /// The number of nodes that restarted with an empty disk.
    pub(super) wiped_count: u64,
    /// The current leader, and deposed leaders that have not stepped down yet.
    pub(super) leaders: BTreeMap<Term, LeaderProcess>,
    pub(super) term: Term,
    /// Since when there has been no working leader.
    pub(super) leaderless: Option<Timestamp>,
    pub(super) voters: BTreeSet<NodeId>,
    /// The learners, and when each will have caught up.
    pub(super) learners: BTreeMap<NodeId, Timestamp>,
    /// The durable state.
    pub(super) catalog: Catalog,
    pub(super) journals: BTreeMap<StudyId, Vec<JournalEntry>>,
    pub(super) committed_at: Timestamp,
    pub(super) creations: Vec<Creation>,
    pub(super) users: super::users::Users,
    /// Checkpoints of which a copy was corrupted, or the last copy was lost with its disk.
    pub(super) corrupted: BTreeSet<Digest>,
    /// Studies that were at some time placed on a single node.
    pub(super) single_node_studies: BTreeSet<StudyId>,
    /// Blobs of which any copy was corrupted or lost with its disk.
    pub(super) degraded: BTreeSet<Digest>,
    /// Checkpoints that only a larger budget would need, and that were released after a disk was full.
    pub(super) evicted: BTreeSet<Digest>,
    /// When each blob was first released.
    pub(super) released_at: BTreeMap<Digest, Timestamp>,
    /// Blobs that a holder was told to verify.
    pub(super) verified: BTreeSet<Digest>,
    pub(super) stats: SimulationStats,
    /// Since when all studies have been over.
    pub(super) idle_since: Option<Timestamp>,
    /// Whether the maintenance after the last study is scheduled.
    pub(super) has_aftermath: bool,
    pub(super) violation: Option<String>,
    trace_lines: Option<Vec<String>>,
    /// The results that are already in the trace.
    traced_results: BTreeSet<(Term, StudyId, Fence, SlotId)>,
}

impl World {
    pub(super) fn new(seed: u64, scenario: Scenario) -> Self {
        let machines = scenario.machines.iter().enumerate();
        let machines: Vec<Machine> =
            machines.map(|(machine_index, spec)| Machine::new(machine_index, spec)).collect();
        let studies = scenario.studies.iter().enumerate();
        let mut creations: Vec<Creation> =
            studies.map(|(plan_index, plan)| plan.creation(plan_index)).collect();
        for creation in creations.iter_mut().filter(|_| scenario.unequal.mixed_numerics) {
            creation.spec.scheduling.get_or_insert_default().mixed_numerics = true;
        }
        let mut world = Self {
            seed,
            rng: Random::new(seed),
            now: Timestamp(0),
            event_queue: BTreeMap::new(),
            sequence: 0,
            voters: machines[..scenario.voters].iter().map(|machine| machine.id).collect(),
            learners: BTreeMap::new(),
            machines,
            links: BTreeMap::new(),
            transfers: BTreeMap::new(),
            transfer_millis: BTreeMap::new(),
            jobs: 0,
            wiped_count: 0,
            leaders: BTreeMap::new(),
            term: Term(0),
            leaderless: Some(Timestamp(0)),
            catalog: Catalog::default(),
            journals: BTreeMap::new(),
            committed_at: Timestamp(0),
            users: super::users::Users::new(&scenario),
            stats: SimulationStats::default(),
            idle_since: None,
            has_aftermath: false,
            violation: None,
            trace_lines: None,
            traced_results: BTreeSet::new(),
            corrupted: BTreeSet::new(),
            single_node_studies: BTreeSet::new(),
            degraded: BTreeSet::new(),
            evicted: BTreeSet::new(),
            released_at: BTreeMap::new(),
            verified: BTreeSet::new(),
            creations,
            scenario,
        };
        for machine_index in 0..world.machines.len() {
            let joins = world.scenario.machines[machine_index].joins_at;
            world.schedule(joins, SimulationEvent::Booted(machine_index));
        }
        world.schedule(1, SimulationEvent::LeadershipChecked);
        world.schedule(2, SimulationEvent::UsersPolled);
        for _ in 0..world.scenario.faults {
            let fault_period_millis = world.scenario.stormy_millis;
            let fault = world.draw_fault();
            let delay = world.rng.from(0..=fault_period_millis);
            world.schedule(delay, SimulationEvent::FaultInjected(fault));
        }
        world.schedule_maintenance(world.scenario.stormy_millis);
        if let Some((machine, starts_at, millis)) = world.scenario.unequal.freeze {
            world.schedule(
                starts_at.0,
                SimulationEvent::FaultInjected(Fault::FrozenFor(machine, millis)),
            );
        }
        world.schedule_turnover();
        if let Some(kills) = world.scenario.kills {
            world.schedule(kills.every_millis, SimulationEvent::FaultInjected(Fault::KilledInTurn));
        }
        world
    }

    pub(super) fn run(
        mut self,
        mut trace: Option<&mut Trace>,
    ) -> Result<SimulationStats, SimulationFailure> {
        self.trace_lines = trace.is_some().then(Vec::new);
        while let Some(((time, _), scheduled)) = self.event_queue.pop_first() {
            self.now = time;
            self.stats.steps += 1;
            if let Some(trace) = &mut trace
                && self.should_trace(&scheduled)
            {
                trace.push(format!(
                    "{:>8} ms  {}",
                    time.0,
                    super::oracle::describe_event(&scheduled)
                ));
            }
            self.dispatch(scheduled);
            if let (Some(trace), Some(lines)) = (&mut trace, &mut self.trace_lines) {
                for line in lines.drain(..) {
                    trace.push(format!("{:>13}{line}", ""));
                }
            }
            if let Some(what) = self.violation.take() {
                return Err(self.failed(what));
            }
            self.check_time()?;
            let last_kill = Timestamp(self.scenario.kills.map_or(0, |kills| kills.until_millis));
            let quiet_since = self.idle_since.map(|since| since.max(last_kill));
            let quiet = quiet_since.is_some_and(|since| time.millis_since(since) >= QUIET_MILLIS);
            if quiet {
                oracle::check_final_state(&self).map_err(|what| self.failed(what))?;
                self.stats.studies = u64::from(self.catalog.next_study().0);
                return Ok(self.stats);
            }
        }
        Err(self.failed("nothing happens any more".to_owned()))
    }

    fn check_time(&self) -> Result<(), SimulationFailure> {
        let work: u64 = self.scenario.studies.iter().map(StudyPlan::work_millis).sum();
        let limit = self.scenario.stormy_millis + 60 * work + 3_600_000;
        if self.stats.steps > STEPS_MAX || self.now.0 > limit {
            return Err(self.failed(format!("not done: {}", oracle::describe_unfinished(self))));
        }
        Ok(())
    }

    pub(super) fn failed(&self, what: String) -> SimulationFailure {
        SimulationFailure { seed: self.seed, step: self.stats.steps, millis: self.now.0, what }
    }

    /// Records an invariant violation. Only the first is kept.
    pub(super) fn report_violation(&mut self, what: impl FnOnce() -> String) {
        if self.violation.is_none() {
            self.violation = Some(what());
        }
    }

    /// Adds a line to the trace, if tracing is on.
    pub(super) fn trace(&mut self, line: impl FnOnce() -> String) {
        if let Some(lines) = &mut self.trace_lines {
            lines.push(line());
        }
    }

    /// Schedules an event `delay` milliseconds from now.
    pub(super) fn schedule(&mut self, delay: u64, scheduled: SimulationEvent) {
        self.sequence += 1;
        self.event_queue.insert((Timestamp(self.now.0 + delay), self.sequence), scheduled);
    }

    fn dispatch(&mut self, scheduled: SimulationEvent) {
        // Events for a frozen machine are deferred until it resumes, in order.
        let target = self.target_machine(&scheduled);
        if let Some(until) = target.and_then(|machine_index| self.thaws_at(machine_index)) {
            return self.schedule(until.millis_since(self.now), scheduled);
        }
        match scheduled {
            SimulationEvent::Delivered { from, to, session, message } => {
                self.delivered(&from, &to, session, *message);
            }
            SimulationEvent::Committed(term) => self.commit(term),
            SimulationEvent::Durable(term, ticket) => {
                self.send_to_leader(term, ClusterEvent::Durable(ticket))
            }
            SimulationEvent::Woken(term, deadline) => self.wake(term, deadline),
            SimulationEvent::Gone(incarnation) => self.report_process_exit(&incarnation),
            SimulationEvent::Heartbeat { machine, incarnation_number } => {
                self.heartbeat(machine, incarnation_number)
            }
            SimulationEvent::DeliveredToNode { machine, incarnation_number, event } => {
                self.send_to_incarnation(machine, incarnation_number, *event)
            }
            SimulationEvent::Computed { machine, incarnation_number, slot, number } => {
                self.finish_unit(machine, incarnation_number, slot, number);
            }
            SimulationEvent::TransferAttemptEnded { machine, blob } => {
                self.finish_attempt(machine, blob)
            }
            SimulationEvent::Booted(machine) => self.incarnation_number(machine),
            SimulationEvent::Thawed { machine } => self.thaw(machine),
            SimulationEvent::SessionLost { a, b, until } => {
                self.lose_session(a, b, until.millis_since(self.now));
            }
            SimulationEvent::LeadershipChecked => self.check_leadership(),
            SimulationEvent::UsersPolled => self.poll_studies(),
            SimulationEvent::FaultInjected(fault) => self.inject(fault),
        }
    }

    /// Whether an event belongs in the trace. Heartbeats and repeated results do not.
    fn should_trace(&mut self, scheduled: &SimulationEvent) -> bool {
        let SimulationEvent::Delivered { message, .. } = scheduled else {
            use SimulationEvent::{Booted, Computed, FaultInjected, Gone, SessionLost, Thawed};
            return matches!(
                scheduled,
                FaultInjected(_)
                    | Booted(_)
                    | SessionLost { .. }
                    | Gone(_)
                    | Thawed { .. }
                    | Computed { .. }
            );
        };
        match &**message {
            Message::FromLeader(_, LeaderMessage::Report)
            | Message::Heartbeat(..)
            | Message::FromNode(_, NodeMessage::Heartbeat(_))
            | Message::FromNode(_, NodeMessage::Event(_, Event::UnitRunning(_), _)) => false,
            Message::FromNode(
                term,
                NodeMessage::Event(study, Event::UnitFinished(attempt, _), _),
            ) => self.traced_results.insert((*term, *study, attempt.fence, attempt.slot)),
            _ => true,
        }
    }

    /// The machine that must not be frozen for an event to be processed.
    fn target_machine(&self, scheduled: &SimulationEvent) -> Option<usize> {
        match scheduled {
            SimulationEvent::Delivered { to, .. } => self.machine_index_of(to),
            SimulationEvent::Durable(term, _) | SimulationEvent::Woken(term, _) => {
                self.leaders.get(term).map(|process| process.machine)
            }
            SimulationEvent::Heartbeat { machine, .. }
            | SimulationEvent::DeliveredToNode { machine, .. }
            | SimulationEvent::Computed { machine, .. }
            | SimulationEvent::TransferAttemptEnded { machine, .. } => Some(*machine),
            _ => None,
        }
    }

    /// The plan of a study of the catalog or of a leader.
    pub(super) fn plan_of(&self, study: StudyId) -> Option<&StudyPlan> {
        let plan_index = self.plan_index_of(study)?;
        self.scenario.studies.get(plan_index)
    }

    pub(super) fn creation_of(&self, study: StudyId) -> Option<&Creation> {
        self.creations.get(self.plan_index_of(study)?)
    }

    /// The index of a study's plan. Study ids follow the order of creation, which may differ.
    fn plan_index_of(&self, study: StudyId) -> Option<usize> {
        let name = &self.catalog.study(study)?.study.creation.spec.name;
        self.creations.iter().position(|creation| creation.spec.name == *name)
    }

    /// The leader of the newest term, if there is one.
    pub(super) fn leader(&self) -> Option<&LeaderProcess> {
        self.leaders.get(&self.term)
    }
}
