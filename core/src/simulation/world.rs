//! The discrete-event simulator: an event queue in virtual time, and all simulated state.

use super::faults::Fault;
use super::leader::Leading;
use super::machine::Machine;
use super::network::Link;
use super::transfers::Transfer;
use super::{Failed, Outcome, Random, Scenario, StudyPlan, Trace, oracle};
use crate::cluster::node::NodeEvent;
use crate::cluster::{Catalog, ClusterEvent, Letter, Life, News, Order, StudyId, Ticket};
use crate::engine::Event;
use crate::ids::{Digest, Fence, Moment, NodeId, SlotId, Term};
use crate::record::{Creation, Entry};
use crate::spec::Scheduling;
use std::collections::{BTreeMap, BTreeSet};

/// A simulation that takes more steps than this is considered stuck.
const STEPS_MAX: u64 = 3_000_000;

/// How long the simulation continues after the last study has ended, before the final checks.
const QUIET_MILLIS: u64 = 300_000;

/// A scheduled event.
#[derive(Debug, Clone)]
pub(super) enum Happening {
    /// A message arrives, if its session is still open.
    Delivered { from: Life, to: Life, session: u64, letter: Box<Letter> },
    /// The next batch of a leader's records becomes durable.
    Committed(Term),
    /// A leader learns that its records are durable.
    Durable(Term, Ticket),
    /// A leader's wake-up for this deadline.
    Woken(Term, Moment),
    /// The leaders learn that a process has exited.
    Gone(Life),
    /// A node's heartbeat tick.
    Beaten { machine: usize, boot: u64 },
    /// A delayed event for a node.
    Told { machine: usize, boot: u64, event: Box<NodeEvent> },
    /// A trainer finishes a unit.
    Computed { machine: usize, boot: u64, slot: SlotId, number: u64 },
    /// A transfer attempt ends.
    Pulled { machine: usize, blob: Digest },
    /// A process starts.
    Booted(usize),
    /// A frozen machine may resume.
    Thawed { machine: usize },
    /// A session is lost, and cannot be reopened before `until`.
    SessionLost { a: usize, b: usize, until: Moment },
    /// The voters check for a leader.
    Voted,
    /// Users check their studies.
    Visited,
    /// A fault is injected.
    Struck(Fault),
}

pub(super) struct World {
    pub(super) seed: u64,
    pub(super) scenario: Scenario,
    pub(super) random: Random,
    pub(super) now: Moment,
    agenda: BTreeMap<(Moment, u64), Happening>,
    planned: u64,
    pub(super) machines: Vec<Machine>,
    pub(super) links: BTreeMap<(usize, usize), Link>,
    pub(super) transfers: BTreeMap<(usize, Digest), Transfer>,
    /// The transfer time of each blob.
    pub(super) transfer_millis: BTreeMap<Digest, u64>,
    /// The number of units started.
    pub(super) jobs: u64,
    /// The number of nodes that restarted with an empty disk.
    pub(super) newborn: u64,
    /// The current leader, and deposed leaders that have not stepped down yet.
    pub(super) leaders: BTreeMap<Term, Leading>,
    pub(super) term: Term,
    /// Since when there has been no working leader.
    pub(super) leaderless: Option<Moment>,
    pub(super) voters: BTreeSet<NodeId>,
    /// The learners, and when each will have caught up.
    pub(super) learners: BTreeMap<NodeId, Moment>,
    /// The durable state.
    pub(super) catalog: Catalog,
    pub(super) journals: BTreeMap<StudyId, Vec<Entry>>,
    pub(super) committed_at: Moment,
    pub(super) creations: Vec<Creation>,
    pub(super) users: super::users::Users,
    /// Checkpoints of which a copy was corrupted, or the last copy was lost with its disk.
    pub(super) damaged: BTreeSet<Digest>,
    /// Studies that were at some time placed on a single node.
    pub(super) lonely: BTreeSet<StudyId>,
    /// Blobs of which any copy was corrupted or lost with its disk.
    pub(super) hurt: BTreeSet<Digest>,
    pub(super) outcome: Outcome,
    /// Since when all studies have been over.
    pub(super) quiet: Option<Moment>,
    pub(super) broken: Option<String>,
    lines: Option<Vec<String>>,
    /// The results that are already in the trace.
    told: BTreeSet<(Term, StudyId, Fence, SlotId)>,
}

impl World {
    pub(super) fn new(seed: u64, scenario: Scenario) -> Self {
        let machines = scenario.machines.iter().enumerate();
        let machines: Vec<Machine> = machines.map(|(at, spec)| Machine::new(at, spec)).collect();
        let studies = scenario.studies.iter().enumerate();
        let mut creations: Vec<Creation> = studies.map(|(at, plan)| plan.creation(at)).collect();
        for creation in creations.iter_mut().filter(|_| scenario.unequal.mixed_numerics) {
            creation.spec.scheduling =
                Some(Scheduling { mixed_numerics: true, ..Scheduling::default() });
        }
        let mut world = Self {
            seed,
            random: Random::new(seed),
            now: Moment(0),
            agenda: BTreeMap::new(),
            planned: 0,
            voters: machines[..scenario.voters].iter().map(|machine| machine.id).collect(),
            learners: BTreeMap::new(),
            machines,
            links: BTreeMap::new(),
            transfers: BTreeMap::new(),
            transfer_millis: BTreeMap::new(),
            jobs: 0,
            newborn: 0,
            leaders: BTreeMap::new(),
            term: Term(0),
            leaderless: Some(Moment(0)),
            catalog: Catalog::default(),
            journals: BTreeMap::new(),
            committed_at: Moment(0),
            users: super::users::Users::new(&scenario),
            outcome: Outcome::default(),
            quiet: None,
            broken: None,
            lines: None,
            told: BTreeSet::new(),
            damaged: BTreeSet::new(),
            lonely: BTreeSet::new(),
            hurt: BTreeSet::new(),
            creations,
            scenario,
        };
        for at in 0..world.machines.len() {
            let joins = world.scenario.machines[at].joins_at;
            world.plan(joins, Happening::Booted(at));
        }
        world.plan(1, Happening::Voted);
        world.plan(2, Happening::Visited);
        for _ in 0..world.scenario.faults {
            let stormy = world.scenario.stormy_millis;
            let fault = world.draw_fault();
            let delay = world.random.from(0..=stormy);
            world.plan(delay, Happening::Struck(fault));
        }
        if let Some((machine, at, millis)) = world.scenario.unequal.freeze {
            world.plan(at.0, Happening::Struck(Fault::FrozenFor(machine, millis)));
        }
        if let Some(kills) = world.scenario.kills {
            world.plan(kills.every_millis, Happening::Struck(Fault::KilledInTurn));
        }
        world
    }

    pub(super) fn run(mut self, mut trace: Option<&mut Trace>) -> Result<Outcome, Failed> {
        self.lines = trace.is_some().then(Vec::new);
        while let Some(((at, _), happening)) = self.agenda.pop_first() {
            self.now = at;
            self.outcome.steps += 1;
            if let Some(trace) = &mut trace
                && self.is_telling(&happening)
            {
                trace.push(format!("{:>8} ms  {}", at.0, super::oracle::words(&happening)));
            }
            self.happen(happening);
            if let (Some(trace), Some(lines)) = (&mut trace, &mut self.lines) {
                for line in lines.drain(..) {
                    trace.push(format!("{:>13}{line}", ""));
                }
            }
            if let Some(what) = self.broken.take() {
                return Err(self.failed(what));
            }
            self.check_time()?;
            let quiet = self.quiet.is_some_and(|since| at.millis_since(since) >= QUIET_MILLIS);
            if quiet {
                oracle::judge(&self).map_err(|what| self.failed(what))?;
                self.outcome.studies = u64::from(self.catalog.next_study().0);
                return Ok(self.outcome);
            }
        }
        Err(self.failed("nothing happens any more".to_owned()))
    }

    fn check_time(&self) -> Result<(), Failed> {
        let work: u64 = self.scenario.studies.iter().map(StudyPlan::work_millis).sum();
        let limit = self.scenario.stormy_millis + 60 * work + 3_600_000;
        if self.outcome.steps > STEPS_MAX || self.now.0 > limit {
            return Err(self.failed(format!("not done: {}", oracle::what_is_open(self))));
        }
        Ok(())
    }

    pub(super) fn failed(&self, what: String) -> Failed {
        Failed { seed: self.seed, step: self.outcome.steps, millis: self.now.0, what }
    }

    /// Records an invariant violation. Only the first is kept.
    pub(super) fn accuse(&mut self, what: impl FnOnce() -> String) {
        if self.broken.is_none() {
            self.broken = Some(what());
        }
    }

    /// Adds a line to the trace, if tracing is on.
    pub(super) fn note(&mut self, line: impl FnOnce() -> String) {
        if let Some(lines) = &mut self.lines {
            lines.push(line());
        }
    }

    /// Schedules an event `delay` milliseconds from now.
    pub(super) fn plan(&mut self, delay: u64, happening: Happening) {
        self.planned += 1;
        self.agenda.insert((Moment(self.now.0 + delay), self.planned), happening);
    }

    fn happen(&mut self, happening: Happening) {
        // Events for a frozen machine are deferred until it resumes, in order.
        let place = self.place_of(&happening);
        if let Some(until) = place.and_then(|at| self.thaws_at(at)) {
            return self.plan(until.millis_since(self.now), happening);
        }
        match happening {
            Happening::Delivered { from, to, session, letter } => {
                self.delivered(&from, &to, session, *letter);
            }
            Happening::Committed(term) => self.commit(term),
            Happening::Durable(term, ticket) => self.lead(term, ClusterEvent::Durable(ticket)),
            Happening::Woken(term, at) => self.wake(term, at),
            Happening::Gone(life) => self.gone(&life),
            Happening::Beaten { machine, boot } => self.beat(machine, boot),
            Happening::Told { machine, boot, event } => self.tell_life(machine, boot, *event),
            Happening::Computed { machine, boot, slot, number } => {
                self.computed(machine, boot, slot, number);
            }
            Happening::Pulled { machine, blob } => self.pulled(machine, blob),
            Happening::Booted(machine) => self.boot(machine),
            Happening::Thawed { machine } => self.thaw(machine),
            Happening::SessionLost { a, b, until } => {
                self.lose_session(a, b, until.millis_since(self.now));
            }
            Happening::Voted => self.vote(),
            Happening::Visited => self.visit_studies(),
            Happening::Struck(fault) => self.strike(fault),
        }
    }

    /// Whether an event belongs in the trace. Heartbeats and repeated results do not.
    fn is_telling(&mut self, happening: &Happening) -> bool {
        let Happening::Delivered { letter, .. } = happening else {
            use Happening::{Booted, Computed, Gone, SessionLost, Struck, Thawed};
            return matches!(
                happening,
                Struck(_)
                    | Booted(_)
                    | SessionLost { .. }
                    | Gone(_)
                    | Thawed { .. }
                    | Computed { .. }
            );
        };
        match &**letter {
            Letter::Order(_, Order::Report)
            | Letter::Beat(..)
            | Letter::News(_, News::Beat(_))
            | Letter::News(_, News::Told(_, Event::UnitRunning(_), _)) => false,
            Letter::News(term, News::Told(study, Event::UnitFinished(attempt, _), _)) => {
                self.told.insert((*term, *study, attempt.fence, attempt.slot))
            }
            _ => true,
        }
    }

    /// The machine that must not be frozen for an event to be processed.
    fn place_of(&self, happening: &Happening) -> Option<usize> {
        match happening {
            Happening::Delivered { to, .. } => self.place(to),
            Happening::Durable(term, _) | Happening::Woken(term, _) => {
                self.leaders.get(term).map(|leading| leading.at)
            }
            Happening::Beaten { machine, .. }
            | Happening::Told { machine, .. }
            | Happening::Computed { machine, .. }
            | Happening::Pulled { machine, .. } => Some(*machine),
            _ => None,
        }
    }

    /// The plan of a study of the catalog or of a leader.
    pub(super) fn plan_of(&self, study: StudyId) -> Option<&StudyPlan> {
        let at = self.place_of_study(study)?;
        self.scenario.studies.get(at)
    }

    pub(super) fn creation_of(&self, study: StudyId) -> Option<&Creation> {
        self.creations.get(self.place_of_study(study)?)
    }

    /// The index of a study's plan. Study ids follow the order of creation, which may differ.
    fn place_of_study(&self, study: StudyId) -> Option<usize> {
        let name = &self.catalog.study(study)?.study.creation.spec.name;
        self.creations.iter().position(|creation| creation.spec.name == *name)
    }

    /// The leader of the newest term, if there is one.
    pub(super) fn leader(&self) -> Option<&Leading> {
        self.leaders.get(&self.term)
    }
}
