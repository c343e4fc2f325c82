//! Drives the real node state machine and executes its commands in the simulation.

use super::checkpoints::{next_snapshot, origin, output, snapshot_number, train_onward};
use super::heterogeneity::BROKEN;
use super::machine::Job;
use super::situations::Situation;
use super::transfers::Waiter;
use super::world::{SimulationEvent, World};
use crate::cluster::StudyId;
use crate::cluster::node::{NodeCommand, NodeEvent};
use crate::engine::{Event, Start, UnitAttempt};
use crate::ids::{Digest, PartitionId, SlotId, Timestamp};
use crate::program::ProgramOutput;
use crate::unit::{Discard, Failure, UnitOutput, UnitStep};

/// The interval of a node's heartbeat tick.
const HEARTBEAT_MILLIS: u64 = 1000;

/// The free space that a node reports unless its disk is full.
const FREE_BYTES: u64 = 1 << 40;

/// The number of batches per unit.
const BATCHES: u64 = 10;

impl World {
    /// A process starts on a machine.
    pub(super) fn incarnation_number(&mut self, machine_index: usize) {
        let machine = &mut self.machines[machine_index];
        if machine.is_up() || machine.gone {
            return;
        }
        machine.start(self.scenario.unequal.class_of(machine_index));
        let incarnation_number = machine.incarnation_number;
        self.schedule(
            HEARTBEAT_MILLIS,
            SimulationEvent::Heartbeat { machine: machine_index, incarnation_number },
        );
    }

    /// Sends an event to a node and executes the resulting commands.
    pub(super) fn send_to_node(&mut self, machine_index: usize, event: NodeEvent) {
        let now = self.now;
        if let Some(node) = &mut self.machines[machine_index].node {
            node.handle(now, event);
        }
        while let Some(command) =
            self.machines[machine_index].node.as_mut().and_then(|node| node.poll())
        {
            self.apply_node_command(machine_index, command);
        }
    }

    /// Like [`World::send_to_node`], but only if this incarnation is still running.
    pub(super) fn send_to_incarnation(
        &mut self,
        machine_index: usize,
        incarnation_number: u64,
        event: NodeEvent,
    ) {
        if self.machines[machine_index].runs_incarnation(incarnation_number) {
            self.send_to_node(machine_index, event);
        }
    }

    fn apply_node_command(&mut self, machine_index: usize, command: NodeCommand) {
        let machine = &mut self.machines[machine_index];
        match command {
            NodeCommand::Prepare { study, attempt, sources, .. } => match attempt.input {
                None => {
                    self.send_to_node(machine_index, NodeEvent::Prepared(study, attempt, Ok(())))
                }
                Some(state) => {
                    self.fetch(machine_index, state, sources, Waiter::Unit(study, attempt))
                }
            },
            NodeCommand::Run(study, start) => self.start_unit(machine_index, study, start),
            NodeCommand::Stop(slot) => {
                if let Some(job) = machine.jobs.remove(&slot) {
                    self.count_work(machine_index, &job);
                    let stopped = Event::UnitFailed(job.start.attempt, Failure::Stopped);
                    self.send_to_node(machine_index, NodeEvent::Ended(job.study, stopped, None));
                }
            }
            NodeCommand::Shorten(slot) => {
                if let Some(job) = machine.jobs.get_mut(&slot) {
                    job.onward.iter_mut().for_each(Vec::clear);
                    job.start.history.get_or_insert_default().is_preempted = Some(true);
                }
            }
            NodeCommand::Vacate(slot) => drop(machine.processes.remove(&slot)),
            NodeCommand::Suspend(slot, ..) => {
                // Memory is sometimes short.
                let process = machine.processes.remove(&slot);
                machine.suspended.extend(process.filter(|_| self.rng.bernoulli(0.9)));
            }
            NodeCommand::EndSuspended(study, trial) => {
                machine.suspended.remove(&(study, trial));
            }
            NodeCommand::Abandon(slot) => {
                self.stats.abandoned += 1;
                machine.jobs.remove(&slot);
            }
            NodeCommand::Copy { blob, sources, .. } => {
                self.fetch(machine_index, blob, sources, Waiter::Copy);
            }
            NodeCommand::Download(..) => unreachable!("simulated data has no origin"),
            NodeCommand::Remove(blob, stamp) => {
                if machine.disk.release(&blob, stamp) {
                    self.stats.released += 1;
                    self.audit_removal(machine_index, blob);
                }
            }
            NodeCommand::List(term) => {
                let incarnation_number = machine.incarnation_number;
                let blobs = machine.disk.list();
                let free_bytes = if machine.full_until > self.now { 0 } else { FREE_BYTES };
                let delay = self.rng.from(0..=30);
                let listed = NodeEvent::Listed(term, blobs, free_bytes);
                self.schedule(
                    delay,
                    SimulationEvent::DeliveredToNode {
                        machine: machine_index,
                        incarnation_number,
                        event: Box::new(listed),
                    },
                );
            }
            NodeCommand::Send(to, message) => {
                let from = machine.incarnation();
                self.send(&from, &to, message);
            }
            NodeCommand::Leave => self.dismiss(machine_index),
        }
    }

    /// Starts a unit on a trainer.
    fn start_unit(&mut self, machine_index: usize, study: StudyId, start: Box<Start>) {
        self.jobs += 1;
        let started_at = self.now;
        let number = self.jobs;
        let attempt = start.attempt;
        let jitter = 0.97 + 0.06 * self.rng.uniform();
        let Some(plan) = self.plan_of(study) else {
            // The study has been deleted. A real trainer ends every unit that it is given.
            let stopped = Event::UnitFailed(attempt, Failure::Stopped);
            return self.send_to_node(machine_index, NodeEvent::Ended(study, stopped, None));
        };
        let hangs = plan.hangs;
        let size = plan.size(attempt.unit.trial);
        let route = start.history.as_ref().and_then(|it| it.route.as_ref());
        let unit_millis = plan.unit_millis;
        let is_broken = self.is_broken_for(machine_index, plan);
        // A node may save after any partition.
        let onward: Option<Vec<PartitionId>> = route.map(|route| {
            let length = self.rng.from(1..=2 * u64::from(route.placed)).min(route.placed.into());
            route.partitions().take(length as usize).skip(1).collect()
        });
        let size = size * (1 + onward.as_ref().map_or(0, Vec::len)) as f64;
        let mut millis =
            (unit_millis as f64 * size * self.machines[machine_index].slowness * jitter) as u64;
        if is_broken || self.missing_input(machine_index, study, &attempt).is_some() {
            millis = 1;
        }
        let hangs = self.rng.bernoulli(hangs);
        let machine = &mut self.machines[machine_index];
        machine.jobs.insert(attempt.slot, Job { study, start, started_at, number, hangs, onward });
        let incarnation_number = machine.incarnation_number;
        if !hangs {
            let slot = attempt.slot;
            self.schedule(
                millis,
                SimulationEvent::Computed {
                    machine: machine_index,
                    incarnation_number,
                    slot,
                    number,
                },
            );
        }
    }

    /// The failure of a unit whose input checkpoint or data is not on the machine.
    fn missing_input(
        &mut self,
        machine_index: usize,
        study: StudyId,
        attempt: &UnitAttempt,
    ) -> Option<Failure> {
        let disk = &self.machines[machine_index].disk;
        if let Some(state) = attempt.input.filter(|state| !disk.contains(state)) {
            return Some(Failure::StateUnusable { state, detail: "missing".to_owned() });
        }
        let missing = !disk.contains(&self.data_of(study, attempt.unit.step)?);
        missing.then(|| Failure::DataUnusable("missing".to_owned()))
    }

    /// The data of a step.
    fn data_of(&self, study: StudyId, step: UnitStep) -> Option<Digest> {
        let manifest = &self.creation_of(study)?.manifest;
        let data = match step {
            UnitStep::Train(partition) => manifest.partitions.get(partition.0 as usize)?,
            UnitStep::Validate => &manifest.validation,
        };
        Some(data.digest)
    }

    /// Completes a trainer's unit.
    pub(super) fn finish_unit(
        &mut self,
        machine_index: usize,
        incarnation_number: u64,
        slot: SlotId,
        number: u64,
    ) {
        if !self.machines[machine_index].runs_incarnation(incarnation_number) {
            return;
        }
        let jobs = &mut self.machines[machine_index].jobs;
        if jobs.get(&slot).is_none_or(|job| job.number != number) {
            return;
        }
        let Some(job) = jobs.remove(&slot) else { return };
        let study = job.study;
        let attempt = job.start.attempt;
        if self.plan_of(study).is_some_and(|plan| plan.kills_its_node(attempt.unit.trial)) {
            // Keep the job, so that the next process reports it as interrupted.
            self.machines[machine_index].jobs.insert(slot, job);
            self.stats.crashes += 1;
            return self.kill(machine_index);
        }
        self.count_work(machine_index, &job);
        let millis = self.now.millis_since(job.started_at);
        let event = match self.unit_result(machine_index, &job, millis) {
            Ok(output) => Event::UnitFinished(attempt, output),
            Err(failure) => Event::UnitFailed(attempt, failure),
        };
        let stamp = event
            .output_checkpoint()
            .and_then(|state| self.machines[machine_index].disk.stamp(&state));
        self.send_to_node(machine_index, NodeEvent::Ended(study, event, stamp));
    }

    /// The outcome of a unit, with injected failures.
    fn unit_result(
        &mut self,
        machine_index: usize,
        job: &Job,
        millis: u64,
    ) -> Result<UnitOutput, Failure> {
        let (study, attempt) = (job.study, &job.start.attempt);
        let history = job.start.history.clone().unwrap_or_default();
        let is_leaving = history.is_leaving.or(history.is_preempted).is_some();
        if let Some(failure) = self.missing_input(machine_index, study, attempt) {
            if matches!(failure, Failure::DataUnusable(_)) {
                self.stats.bare += 1;
            }
            return Err(failure);
        }
        let Some(plan) = self.plan_of(study).cloned() else {
            return Err(Failure::StorageBroken("no such study".to_owned()));
        };
        if self.is_broken_for(machine_index, &plan) {
            return Err(Failure::Refused(BROKEN.to_owned()));
        }
        let unit = attempt.unit;
        let panics = plan.always_panics(unit.trial) || self.rng.bernoulli(plan.panics);
        let is_here = |partition: &&PartitionId| {
            let data = self.data_of(study, UnitStep::Train(**partition));
            data.is_some_and(|data| self.machines[machine_index].disk.contains(&data))
        };
        let onward: Option<Vec<PartitionId>> =
            job.onward.as_ref().map(|all| all.iter().take_while(is_here).copied().collect());
        let machine = &mut self.machines[machine_index];
        let was_suspended =
            unit.step != UnitStep::Validate && machine.suspended.remove(&(study, unit.trial));
        if machine.full_until > self.now && unit.step != UnitStep::Validate {
            return Err(Failure::StorageFull("by chance".to_owned()));
        }
        if panics && unit.step != UnitStep::Validate {
            return Err(Failure::Panicked("by chance".to_owned()));
        }
        let diverges = plan.diverges(unit.trial) && unit.epoch.0 > 1;
        let input = attempt.input.unwrap_or(plan.untrained());
        let trains = unit.step != UnitStep::Validate;
        let mut output = output(
            unit,
            if trains { origin(&plan, attempt.input) } else { Some(input) },
            millis,
            diverges,
        );
        if let Some(onward) = onward {
            train_onward(&mut output, unit, &onward);
        }
        let is_snapshot =
            trains && snapshot_number(input) < plan.snapshots && self.rng.bernoulli(0.9);
        if is_snapshot {
            output.state = next_snapshot(input, unit.trial);
        }
        let waiting = machine.processes.remove(&attempt.slot);
        if plan.program.is_some() {
            let continues = waiting == Some((study, unit.trial)) || was_suspended;
            if history.needs_its_process.is_some() && trains && !continues {
                return Err(Failure::SaveDiscarded(Discard::All, "by chance".to_owned()));
            }
            let restarts = !continues && unit.step != UnitStep::Validate;
            let repeated_epochs =
                if restarts && plan.snapshots == 0 { unit.epoch.0 - 1 } else { 0 };
            self.stats.repeated_epochs += u64::from(repeated_epochs);
            if history.is_preempted.is_some() && trains {
                self.stats.situations |= 1 << Situation::Preempted as u32;
            }
            let holds_slot = (continues || restarts) && !(is_leaving && trains);
            machine.processes.extend(holds_slot.then_some((attempt.slot, (study, unit.trial))));
            output.program = Some(Box::new(ProgramOutput {
                holds_slot,
                repeated_epochs,
                has_resumed: (repeated_epochs > 0).then_some(false),
                resumable: plan.snapshots > 0,
                is_snapshot: is_snapshot.then_some(true),
                has_saves: (plan.snapshots > 0 && plan.preemptible.is_some()).then_some(true),
                ..ProgramOutput::default()
            }));
        }
        machine.disk.insert(output.state);
        self.transfer_millis.insert(output.state, plan.checkpoint_millis);
        Ok(output)
    }

    pub(super) fn heartbeat(&mut self, machine_index: usize, incarnation_number: u64) {
        if !self.machines[machine_index].runs_incarnation(incarnation_number) {
            return;
        }
        let now = self.now;
        let plans = self.machines[machine_index].jobs.values().map(|job| self.plan_of(job.study));
        let unit_millis: Vec<u64> =
            plans.map(|plan| plan.map_or(1, |plan| plan.unit_millis)).collect();
        let jobs = self.machines[machine_index].jobs.iter().zip(unit_millis);
        let batches = jobs.map(|((slot, job), millis)| {
            let done = now.millis_since(job.started_at) * BATCHES / millis.max(1);
            (*slot, if job.hangs { 0 } else { done })
        });
        let batches = batches.collect();
        self.send_to_node(machine_index, NodeEvent::Heartbeat(batches));
        self.schedule(
            HEARTBEAT_MILLIS,
            SimulationEvent::Heartbeat { machine: machine_index, incarnation_number },
        );
    }

    /// Kills a trainer. Its replacement is idle.
    pub(super) fn kill_trainer(&mut self, slot: SlotId, machine_index: usize) {
        self.machines[machine_index].jobs.remove(&slot);
        self.machines[machine_index].processes.remove(&slot);
        self.send_to_node(machine_index, NodeEvent::TrainerLost(slot));
    }

    /// Ends the process of a drained node.
    fn dismiss(&mut self, machine_index: usize) {
        self.stop(machine_index);
        let back = self.rng.from(3_000..=30_000);
        // Some non-voters never return.
        if !self.voters.contains(&self.machines[machine_index].id)
            && self.rng.bernoulli(0.5)
            && !self.is_last_of_zone(machine_index)
        {
            self.audit_departure(machine_index);
            self.machines[machine_index].gone = true;
        } else {
            self.schedule(back, SimulationEvent::Booted(machine_index));
        }
    }

    /// When a frozen machine resumes; `None` if it is not frozen.
    pub(super) fn thaws_at(&self, machine_index: usize) -> Option<Timestamp> {
        let until = self.machines[machine_index].frozen_until;
        (until > self.now).then_some(until)
    }
}
