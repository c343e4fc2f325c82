//! Drives the real node state machine and executes its commands in the simulation.

use super::machine::Job;
use super::states::output;
use super::transfers::Waiting;
use super::unequal::BROKEN;
use super::world::{Happening, World};
use crate::cluster::StudyId;
use crate::cluster::node::{NodeCommand, NodeEvent};
use crate::engine::{Event, Start, Try};
use crate::ids::{Digest, Moment, SlotId};
use crate::program::ProgramOutput;
use crate::unit::{Failure, Output, Step};

/// The interval of a node's heartbeat tick.
const BEAT_MILLIS: u64 = 1000;

/// The free space that every node reports.
const ROOM: u64 = 1 << 40;

/// The number of batches per unit.
const BATCHES: u64 = 10;

impl World {
    /// A process starts on a machine.
    pub(super) fn boot(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        if machine.is_up() || machine.gone {
            return;
        }
        machine.start(self.scenario.unequal.class_of(at));
        let boot = machine.boot;
        self.plan(BEAT_MILLIS, Happening::Beaten { machine: at, boot });
    }

    /// Sends an event to a node and executes the resulting commands.
    pub(super) fn tell(&mut self, at: usize, event: NodeEvent) {
        let now = self.now;
        if let Some(node) = &mut self.machines[at].node {
            node.handle(now, event);
        }
        while let Some(command) = self.machines[at].node.as_mut().and_then(|node| node.poll()) {
            self.do_for_node(at, command);
        }
    }

    /// Like [`World::tell`], but only if this incarnation is still running.
    pub(super) fn tell_life(&mut self, at: usize, boot: u64, event: NodeEvent) {
        if self.machines[at].lives(boot) {
            self.tell(at, event);
        }
    }

    fn do_for_node(&mut self, at: usize, command: NodeCommand) {
        let machine = &mut self.machines[at];
        match command {
            NodeCommand::Prepare { study, attempt, sources } => match attempt.input {
                None => self.tell(at, NodeEvent::Prepared(study, attempt, Ok(()))),
                Some(state) => self.fetch(at, state, sources, Waiting::Unit(study, attempt)),
            },
            NodeCommand::Run(study, start) => self.begin(at, study, start),
            NodeCommand::Stop(slot) => {
                if let Some(job) = machine.jobs.remove(&slot) {
                    self.count_work(at, &job);
                    let stopped = Event::UnitFailed(job.start.attempt, Failure::Stopped);
                    self.tell(at, NodeEvent::Ended(job.study, stopped, None));
                }
            }
            NodeCommand::Vacate(slot) => drop(machine.processes.remove(&slot)),
            NodeCommand::Abandon(slot) => {
                self.outcome.abandoned += 1;
                machine.jobs.remove(&slot);
            }
            NodeCommand::Copy { blob, sources, .. } => {
                self.fetch(at, blob, sources, Waiting::Copy);
            }
            NodeCommand::Download(..) => unreachable!("simulated data has no origin"),
            NodeCommand::Remove(blob, stamp) => {
                if machine.disk.release(&blob, stamp) {
                    self.outcome.released += 1;
                    self.audit_removal(at, blob);
                }
            }
            NodeCommand::List(term) => {
                let boot = machine.boot;
                let blobs = machine.disk.list();
                let delay = self.random.from(0..=30);
                let listed = NodeEvent::Listed(term, blobs, ROOM);
                self.plan(delay, Happening::Told { machine: at, boot, event: Box::new(listed) });
            }
            NodeCommand::Send(to, letter) => {
                let from = machine.life();
                self.send(&from, &to, letter);
            }
            NodeCommand::Leave => self.dismiss(at),
        }
    }

    /// Starts a unit on a trainer.
    fn begin(&mut self, at: usize, study: StudyId, start: Box<Start>) {
        self.jobs += 1;
        let began = self.now;
        let number = self.jobs;
        let attempt = start.attempt;
        let jitter = 0.97 + 0.06 * self.random.real();
        let Some(plan) = self.plan_of(study) else { return };
        let hangs = plan.hangs;
        let size = plan.size(attempt.unit.trial);
        let mut millis =
            (plan.unit_millis as f64 * size * self.machines[at].slowness * jitter) as u64;
        if self.is_broken_for(at, plan) || self.obstacle(at, study, &attempt).is_some() {
            millis = 1;
        }
        let hangs = self.random.chance(hangs);
        let machine = &mut self.machines[at];
        machine.jobs.insert(attempt.slot, Job { study, start, began, number, hangs });
        let boot = machine.boot;
        if !hangs {
            let slot = attempt.slot;
            self.plan(millis, Happening::Computed { machine: at, boot, slot, number });
        }
    }

    /// The failure of a unit whose input checkpoint or data is not on the machine.
    fn obstacle(&mut self, at: usize, study: StudyId, attempt: &Try) -> Option<Failure> {
        let disk = &self.machines[at].disk;
        if let Some(state) = attempt.input.filter(|state| !disk.contains(state)) {
            return Some(Failure::StateUnusable { state, detail: "missing".to_owned() });
        }
        let missing = !disk.contains(&self.data_of(study, attempt.unit.step)?);
        missing.then(|| Failure::DataUnusable("missing".to_owned()))
    }

    /// The data of a step.
    fn data_of(&self, study: StudyId, step: Step) -> Option<Digest> {
        let manifest = &self.creation_of(study)?.manifest;
        let data = match step {
            Step::Train(partition) => manifest.partitions.get(partition.0 as usize)?,
            Step::Validate => &manifest.validation,
        };
        Some(data.digest)
    }

    /// Completes a trainer's unit.
    pub(super) fn computed(&mut self, at: usize, boot: u64, slot: SlotId, number: u64) {
        if !self.machines[at].lives(boot) {
            return;
        }
        let jobs = &mut self.machines[at].jobs;
        if jobs.get(&slot).is_none_or(|job| job.number != number) {
            return;
        }
        let Some(job) = jobs.remove(&slot) else { return };
        let study = job.study;
        let attempt = job.start.attempt;
        if self.plan_of(study).is_some_and(|plan| plan.kills_its_node(attempt.unit.trial)) {
            // Keep the job, so that the next process reports it as interrupted.
            self.machines[at].jobs.insert(slot, job);
            self.outcome.crashes += 1;
            return self.kill(at);
        }
        self.count_work(at, &job);
        let millis = self.now.millis_since(job.began);
        let event = match self.result(at, study, &attempt, millis) {
            Ok(output) => Event::UnitFinished(attempt, output),
            Err(failure) => Event::UnitFailed(attempt, failure),
        };
        let stamp = event.made().and_then(|state| self.machines[at].disk.stamp(&state));
        self.tell(at, NodeEvent::Ended(study, event, stamp));
    }

    /// The outcome of a unit, with injected failures.
    fn result(
        &mut self,
        at: usize,
        study: StudyId,
        attempt: &Try,
        millis: u64,
    ) -> Result<Output, Failure> {
        if let Some(obstacle) = self.obstacle(at, study, attempt) {
            if matches!(obstacle, Failure::DataUnusable(_)) {
                self.outcome.bare += 1;
            }
            return Err(obstacle);
        }
        let Some(plan) = self.plan_of(study).cloned() else {
            return Err(Failure::StorageBroken("no such study".to_owned()));
        };
        if self.is_broken_for(at, &plan) {
            return Err(Failure::Refused(BROKEN.to_owned()));
        }
        let unit = attempt.unit;
        let panics = plan.always_panics(unit.trial) || self.random.chance(plan.panics);
        let machine = &mut self.machines[at];
        if machine.full_until > self.now && unit.step != Step::Validate {
            return Err(Failure::StorageFull("by chance".to_owned()));
        }
        if panics && unit.step != Step::Validate {
            return Err(Failure::Panicked("by chance".to_owned()));
        }
        let diverges = plan.diverges(unit.trial) && unit.epoch.0 > 1;
        let mut output = output(unit, attempt.input.or(Some(plan.untrained())), millis, diverges);
        let waiting = machine.processes.remove(&attempt.slot);
        if plan.program.is_some() {
            let continues = waiting == Some((study, unit.trial));
            let restarts = !continues && unit.step != Step::Validate;
            let repeated_epochs = if restarts { unit.epoch.0 - 1 } else { 0 };
            self.outcome.repeated_epochs += u64::from(repeated_epochs);
            let holds_slot = continues || restarts;
            machine.processes.extend(holds_slot.then_some((attempt.slot, (study, unit.trial))));
            output.program = Some(Box::new(ProgramOutput {
                holds_slot,
                repeated_epochs,
                ..ProgramOutput::default()
            }));
        }
        machine.disk.insert(output.state);
        self.transfer_millis.insert(output.state, plan.checkpoint_millis);
        Ok(output)
    }

    pub(super) fn beat(&mut self, at: usize, boot: u64) {
        if !self.machines[at].lives(boot) {
            return;
        }
        let now = self.now;
        let plans = self.machines[at].jobs.values().map(|job| self.plan_of(job.study));
        let unit_millis: Vec<u64> = plans.map(|plan| plan.map_or(1, |it| it.unit_millis)).collect();
        let jobs = self.machines[at].jobs.iter().zip(unit_millis);
        let batches = jobs.map(|((slot, job), millis)| {
            let done = now.millis_since(job.began) * BATCHES / millis.max(1);
            (*slot, if job.hangs { 0 } else { done })
        });
        let batches = batches.collect();
        self.tell(at, NodeEvent::Beat(batches));
        self.plan(BEAT_MILLIS, Happening::Beaten { machine: at, boot });
    }

    /// Kills a trainer. Its replacement is idle.
    pub(super) fn kill_trainer(&mut self, slot: SlotId, at: usize) {
        self.machines[at].jobs.remove(&slot);
        self.machines[at].processes.remove(&slot);
        self.tell(at, NodeEvent::TrainerLost(slot));
    }

    /// Ends the process of a drained node.
    fn dismiss(&mut self, at: usize) {
        self.stop(at);
        let back = self.random.from(3_000..=30_000);
        // Some non-voters never return.
        if !self.voters.contains(&self.machines[at].id) && self.random.chance(0.5) {
            self.machines[at].gone = true;
        } else {
            self.plan(back, Happening::Booted(at));
        }
    }

    /// When a frozen machine resumes; `None` if it is not frozen.
    pub(super) fn thaws_at(&self, at: usize) -> Option<Moment> {
        let until = self.machines[at].frozen_until;
        (until > self.now).then_some(until)
    }
}
