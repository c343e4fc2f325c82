//! A test harness for studies of programs: one node whose slots hold processes.

use super::*;
use crate::program::{ProgramOutput, ProgramSpec};
use crate::random::Random;
use crate::seed::Seed;
use crate::space::{Domain, Scale, Space};
use crate::spec::{Inputs, PolicyKind, SamplerKind};
use crate::unit::Discard;
use std::collections::BTreeSet;

pub(super) fn range(low: f64, high: f64) -> Space {
    Space::from([("x", Domain::Float { low, high, scale: Scale::Linear, points: None })])
}

/// A study of a program with one hyperparameter, `x`.
pub(super) fn program_study(trials: u32, epochs: u32, policy: PolicyKind) -> Creation {
    let mut study = creation(trials, epochs, 1);
    study.spec.program = Some(ProgramSpec { keeps_slots: true, ..ProgramSpec::default() });
    let search = &mut study.spec.search;
    (search.space, search.sampler, search.policy) = (range(0.0, 1.0), SamplerKind::Random, policy);
    search.inputs = Inputs::Named { lag: 4 };
    study
}

pub(super) struct Processes {
    pub(super) leader: Leader,
    slots: u32,
    resumable: bool,
    rng: Random,
    running: Vec<Start>,
    /// The trial whose process is in each slot.
    pub(super) alive: BTreeMap<SlotId, TrialId>,
    /// The trials whose processes are suspended.
    pub(super) suspended: BTreeSet<TrialId>,
    /// Whether there is memory for any.
    pub(super) can_suspend: bool,
    /// The trial of each process that was started.
    pub(super) starts: Vec<TrialId>,
    /// The recorded epochs that new processes had to train again.
    pub(super) repeated_epochs: u32,
    /// The code on disk has been edited, so no process can start.
    pub(super) is_edited: bool,
}

impl Processes {
    /// `seed` decides the order in which units finish.
    pub(super) fn new(study: Creation, slots: u32, resumable: bool, seed: u64) -> Self {
        let mut processes = Self {
            leader: Leader::start(study).0,
            slots,
            resumable,
            rng: Seed::of_trial_number(seed, 0).into(),
            running: Vec::new(),
            alive: BTreeMap::new(),
            suspended: BTreeSet::new(),
            can_suspend: true,
            starts: Vec::new(),
            repeated_epochs: 0,
            is_edited: false,
        };
        processes.send(joined(1, 1, offer(slots, [0])));
        processes
    }

    pub(super) fn study(&self) -> &Study {
        self.leader.engine.study()
    }

    pub(super) fn send(&mut self, event: Event) {
        let mut commands = [self.leader.send(event), self.leader.persist()].concat();
        while !commands.is_empty() {
            for command in commands {
                match command {
                    Command::StartUnit(start) => self.running.push(start),
                    Command::StopUnit(attempt) => drop(self.alive.remove(&attempt.slot)),
                    Command::Suspend(last) => {
                        let trial = self.alive.remove(&last.slot);
                        self.suspended.extend(trial.filter(|_| self.can_suspend));
                    }
                    Command::EndSuspended(last) => drop(self.suspended.remove(&last.unit.trial)),
                    _ => {}
                }
            }
            commands = self.leader.persist();
        }
    }

    /// Finishes one of the running units; false if there is none.
    pub(super) fn step(&mut self) -> bool {
        if self.running.is_empty() {
            return false;
        }
        let index = (self.rng.uniform() * self.running.len() as f64) as usize;
        let Start { attempt, config, revision, history, .. } = self.running.remove(index);
        let Unit { trial, epoch, step } = attempt.unit;
        if step != UnitStep::Validate && self.suspended.remove(&trial) {
            self.alive.insert(attempt.slot, trial);
        }
        if step != UnitStep::Validate && self.alive.get(&attempt.slot) != Some(&trial) {
            if history.is_some_and(|it| it.needs_its_process.is_some()) {
                let failure = Failure::SaveDiscarded(Discard::All, "no memory".to_owned());
                self.send(Event::UnitFailed(attempt, failure));
                return true;
            }
            if self.is_edited {
                self.send(Event::UnitFailed(attempt, Failure::CodeChanged("train.py".to_owned())));
                return true;
            }
            self.alive.insert(attempt.slot, trial);
            self.starts.push(trial);
            self.repeated_epochs += if self.resumable { 0 } else { epoch.0 - 1 };
        }
        let holds_slot = self.alive.get(&attempt.slot) == Some(&trial);
        let program = ProgramOutput { holds_slot, resumable: self.resumable, ..Default::default() };
        // Each revision of the code adds 10 to the loss.
        let loss = config["x"].as_f64().unwrap() + 10.0 * f64::from(revision.unwrap_or(1) - 1);
        let output =
            UnitOutput { program: Some(program.into()), ..self.leader.output_of(attempt, loss) };
        self.send(Event::UnitFinished(attempt, output));
        true
    }

    pub(super) fn run(&mut self) {
        while self.step() {}
    }

    /// Ends all processes, and continues from the journal in a new one.
    pub(super) fn restart(&mut self) {
        self.alive.clear();
        self.suspended.clear();
        self.running.clear();
        self.leader = self.leader.successor().0;
        self.send(joined(1, 1, offer(self.slots, [0])));
        self.send(Event::ResumeRequested);
    }
}
