//! Benchmarks samplers and policies without training: an engine drives one node in virtual time,
//! and each epoch's result is looked up. Also measures the idle time that waiting for results
//! causes.

mod curves;
mod forecast;
#[cfg(test)]
mod parallel_tests;

pub use curves::{Case, Curves};
pub use forecast::IdleForecast;

use crate::engine::{Command, Engine, Event, LEASE_MILLIS_MAX, Start, UnitAttempt};
use crate::ids::{Digest, NodeId, PartitionId, Seq, Term, Timestamp, TrialId};
use crate::membership::Offer;
use crate::program::{Exit, ProgramOutput, Resume};
use crate::record::{Blob, Creation, JournalEntry, Manifest, Record};
use crate::spec::Spec;
use crate::study::{Phase, Study};
use crate::unit::{Failure, Metrics, UnitOutput, UnitStep};
use crate::value::Config;
use std::collections::{BTreeMap, BTreeSet};

/// How long an epoch takes on average.
const EPOCH_MILLIS: f64 = 1_000.0;

const NODE: NodeId = NodeId(1);

/// A study to replay, and its simulated node.
pub struct Replay<'a> {
    /// The study; its objective is looked up. If its trials are processes that keep their slots,
    /// one that was parked repeats its epochs, unless it has `model.resumes`.
    pub spec: Spec,
    /// Slots of the only node.
    pub slots: u32,
    /// The total budget in epochs of average duration.
    pub epochs: u64,
    /// The ratio of the slowest trials' epoch time to the fastest trials'; 1 if all are equal.
    pub unevenness: f64,
    /// A configuration's learning curve. NaN, or a curve that ends early, means that training
    /// failed there.
    pub curve: &'a dyn Fn(&Config) -> &'a [f64],
}

/// The result of a replay.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Replayed {
    /// The best value of the objective that was seen; `None` if no epoch was trained.
    pub best: Option<f64>,
    /// How many trials were started.
    pub trials: u32,
    /// The fraction of slot time that was idle.
    pub idle: f64,
    /// The compute spent, in epochs of average duration.
    pub epochs: f64,
    /// The elapsed time, in the same unit.
    pub elapsed: f64,
    /// Whether a trial that was not trained to its end would have beaten `best`.
    pub missed_winner: bool,
    /// The sampler's initial lag; `None` if it waits for no result.
    pub lag: Option<u32>,
}

impl<'a> Replay<'a> {
    /// Runs the study until its epochs are spent.
    ///
    /// # Panics
    /// If the engine has broken an invariant.
    pub fn run(self) -> Replayed {
        self.play(&|_| None).outcome()
    }

    /// Runs the whole study for a program whose process takes this long to start, and also returns its journal.
    ///
    /// # Panics
    /// If the engine has broken an invariant.
    pub fn run_with_startup(
        self,
        duration: &'a dyn Fn(&Config) -> Option<f64>,
        length: u32,
        startup_millis: u64,
    ) -> (Replayed, Vec<JournalEntry>) {
        let record = Record::StudyCreated(creation(self.spec.clone()).into());
        let mut world = self.play_until_end(duration, Some(length), startup_millis);
        world.journal.insert(0, JournalEntry { at: Timestamp(0), record });
        (world.outcome(), world.journal)
    }

    /// `duration` gives a configuration's epoch time relative to the average, where that is known. A
    /// wall-clock budget replaces that in epochs; an average epoch takes a second.
    fn play(mut self, duration: &'a dyn Fn(&Config) -> Option<f64>) -> World<'a> {
        if self.spec.budget.wall_clock_seconds.is_none() {
            self.spec.budget.compute_seconds = Some(self.epochs * EPOCH_MILLIS as u64 / 1_000);
        }
        self.play_until_end(duration, None, 0)
    }

    fn play_until_end(
        self,
        duration: &'a dyn Fn(&Config) -> Option<f64>,
        length: Option<u32>,
        startup_millis: u64,
    ) -> World<'a> {
        let creation = creation(self.spec.clone());
        let numerics = Digest::of(b"replay");
        let engine = Engine::new(Study::new(creation), Seq(1), Term(1), numerics, Timestamp(0));
        let mut world = World {
            replay: self,
            duration,
            length,
            startup_millis,
            engine,
            now: Timestamp(0),
            event_queue: BTreeMap::new(),
            scheduled: 0,
            busy: 0,
            processes: BTreeSet::new(),
            journal: Vec::new(),
        };
        let offer = Offer {
            slots: world.replay.slots,
            partitions: [(PartitionId(0), 0)].into(),
            validation: true,
        };
        world.schedule(0, Event::NodeJoined { node: NODE, incarnation_number: 1, offer });
        while world.engine.study().phase == Phase::Running && world.step() {}
        world
    }

    /// A trial's epoch time: pseudo-random, and independent of its configuration.
    fn epoch_millis(&self, trial: u32) -> u64 {
        let uniform = f64::from(trial.wrapping_mul(0x9E37_79B9) >> 8) / f64::from(1 << 24);
        let least = 2.0 / (1.0 + self.unevenness);
        (EPOCH_MILLIS * least * (1.0 + uniform * (self.unevenness - 1.0))) as u64
    }
}

/// A study of one partition.
fn creation(spec: Spec) -> Creation {
    let blob = |name: &str| Blob { digest: Digest::of(name.as_bytes()), rows: 1, bytes: 1 };
    let manifest = Manifest {
        partitions: vec![blob("partition")],
        validation: blob("validation"),
        test: None,
        problem: String::new(),
        code: None,
        shards: None,
    };
    Creation {
        spec,
        manifest,
        document: String::new(),
        fingerprint: Digest::of(b"replay"),
        stated: None,
        revision: None,
    }
}

/// The simulated node and its engine.
struct World<'a> {
    replay: Replay<'a>,
    duration: &'a dyn Fn(&Config) -> Option<f64>,
    length: Option<u32>,
    startup_millis: u64,
    engine: Engine,
    now: Timestamp,
    event_queue: BTreeMap<(Timestamp, u64), Event>,
    scheduled: u64,
    /// The total compute time of all slots, in milliseconds.
    busy: u64,
    /// The trials whose process is alive.
    processes: BTreeSet<TrialId>,
    /// The records after the first.
    journal: Vec<JournalEntry>,
}

impl World<'_> {
    fn schedule(&mut self, delay: u64, event: Event) {
        self.scheduled += 1;
        self.event_queue.insert((Timestamp(self.now.0 + delay), self.scheduled), event);
    }

    /// Delivers the next event and executes the engine's commands. Returns false if there are no
    /// more events.
    fn step(&mut self) -> bool {
        let next = self.event_queue.first_key_value().map(|((at, _), _)| *at);
        let wake = self.engine.wake_at().filter(|wake| next.is_none_or(|next| *wake < next));
        let event = match (wake, self.event_queue.pop_first()) {
            (Some(wake), event) => {
                self.event_queue.extend(event);
                self.now = self.now.max(wake);
                Event::Ticked
            }
            (None, Some(((at, _), event))) => {
                self.now = at;
                event
            }
            (None, None) => return false,
        };
        self.engine.handle(self.now, event);
        assert_eq!(self.engine.violation(), None);
        while let Some(command) = self.engine.poll() {
            self.execute(command);
        }
        true
    }

    fn execute(&mut self, command: Command) {
        match command {
            Command::Append { first, entries } => {
                self.schedule(0, Event::Appended(Seq(first.0 + entries.len() as u64 - 1)));
                self.journal.extend(entries);
            }
            Command::StartUnit(start) => self.start(&start),
            Command::StopUnit(attempt) => self.stop(attempt),
            Command::EndSuspended(last) => drop(self.processes.remove(&last.unit.trial)),
            Command::ShortenUnit(_) | Command::Suspend(_) => {}
            Command::ReleaseState(_) | Command::Rest => {}
        }
    }

    /// Validation takes no time.
    fn start(&mut self, start: &Start) {
        let attempt = start.attempt;
        let unit = start.attempt.unit;
        let holds_slot = self.replay.spec.workload().keeps_slots();
        let mut program = ProgramOutput { holds_slot, ..ProgramOutput::default() };
        let (millis, metrics, state) = match unit.step {
            UnitStep::Train(_) => {
                let checkpoint = Digest::of(format!("{unit} {:?}", attempt.input).as_bytes());
                let starts_process = holds_slot && self.processes.insert(unit.trial);
                program.resumable = Resume::of(&start.config) != Resume::Never;
                if starts_process && unit.epoch.0 > 1 {
                    program.has_resumed = Some(program.resumable);
                    program.repeated_epochs = if program.resumable { 0 } else { unit.epoch.0 - 1 };
                }
                let has_exited = self.length.is_some_and(|length| unit.epoch.0 > length);
                program.exit = has_exited.then(|| Exit { early: true, ..Exit::default() });
                program.holds_slot &= !has_exited;
                let epochs = u64::from(program.repeated_epochs + u32::from(!has_exited));
                let known =
                    (self.duration)(&start.config).map(|it| (it * EPOCH_MILLIS).max(1.0) as u64);
                (
                    epochs * known.unwrap_or(self.replay.epoch_millis(unit.trial.0))
                        + u64::from(starts_process) * self.startup_millis,
                    Metrics::new(),
                    checkpoint,
                )
            }
            UnitStep::Validate => {
                let curve = (self.replay.curve)(&start.config);
                let value = curve.get(unit.epoch.0 as usize - 1).copied().unwrap_or(f64::NAN);
                let objective = self.replay.spec.objective.metric.clone();
                (
                    0,
                    [(objective, value)].into(),
                    attempt.input.expect("what is validated was trained"),
                )
            }
        };
        self.busy += millis;
        let program = holds_slot.then(|| Box::new(program));
        let output = UnitOutput { state, bytes: 1, metrics, millis, program };
        for delay in (0..millis).step_by(LEASE_MILLIS_MAX as usize / 2).skip(1) {
            self.schedule(delay, Event::UnitRunning(attempt));
        }
        self.schedule(millis, Event::UnitFinished(attempt, output));
    }

    /// Stops a unit before its scheduled end, and its process.
    fn stop(&mut self, attempt: UnitAttempt) {
        self.processes.remove(&attempt.unit.trial);
        let finishes_attempt =
            |event: &Event| matches!(event, Event::UnitFinished(other, _) if *other == attempt);
        let planned =
            self.event_queue.iter().find(|(_, event)| finishes_attempt(event)).map(|(key, _)| *key);
        if let Some((end, place)) = planned {
            self.event_queue.remove(&(end, place));
            self.busy -= end.0 - self.now.0;
            self.schedule(0, Event::UnitFailed(attempt, Failure::Stopped));
        }
    }

    fn outcome(&self) -> Replayed {
        let study = self.engine.study();
        let available = self.now.0 * u64::from(self.replay.slots);
        let best = study.best().map(|(_, best)| best.value);
        let spec = &self.replay.spec;
        let curves = study.trials.iter().map(|trial| (self.replay.curve)(&trial.config));
        let mut values = curves.flat_map(|curve| curve.iter().take(spec.budget.epochs as usize));
        let is_better =
            |value: &f64| best.is_none_or(|best| spec.objective.direction.better(*value, best));
        Replayed {
            best,
            epochs: self.busy as f64 / EPOCH_MILLIS,
            elapsed: self.now.0 as f64 / EPOCH_MILLIS,
            missed_winner: values.any(is_better),
            lag: spec.search.lag_at(0),
            trials: study.trials.len() as u32,
            idle: 1.0 - self.busy as f64 / available.max(1) as f64,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::{Domain, Scale, Space};
    use crate::spec::PolicyKind;

    /// A hundred configurations, of which the first are the best from the third epoch on; the last ten
    /// diverge.
    fn replayed(policy: PolicyKind) -> Replayed {
        let curve = |row: i64| {
            let value = |epoch: u32| if epoch < 3 { 1.0 } else { row as f64 / 100.0 };
            let length = if row < 90 { 9 } else { 2 };
            (1..=length).map(value).collect::<Vec<f64>>()
        };
        let curves: Vec<Vec<f64>> = (0..100).map(curve).collect();
        let rows = Domain::Int { low: 0, high: 99, scale: Scale::Linear, points: None };
        let mut spec = Spec::new("replay", Space::from([("row", rows)]), 1_000, 9);
        spec.search.policy = policy;
        let row = |config: &Config| config["row"].as_i64().unwrap() as usize;
        let curve = |config: &Config| curves[row(config)].as_slice();
        Replay { spec, slots: 4, epochs: 180, unevenness: 1.0, curve: &curve }.run()
    }

    #[test]
    fn the_epoch_budget_is_used_fully() {
        let all = replayed(PolicyKind::None);
        assert!((20..40).contains(&all.trials), "{all:?}");
        assert!(all.idle.abs() < 1e-9, "{all:?}");
    }

    #[test]
    fn pruning_tries_more_trials() {
        let all = replayed(PolicyKind::None);
        let halved = replayed(PolicyKind::Halving { min_epochs: 3, eta: 3, cohort: 9 });
        assert!(halved.trials > all.trials && halved.best <= all.best, "{all:?} {halved:?}");
    }
}
