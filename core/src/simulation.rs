//! A whole cluster in a simulated world: the product's own leaders, nodes and catalog on machines
//! with disks, in virtual time and with seeded faults.
//!
//! First the cluster is founded, then studies run. One seed is one history, the same on every run. Authority is an oracle: only the leader of the
//! newest term may append, but earlier ones go on deciding until they hear of it. An auditor looks
//! at every step, an oracle at the end.

mod auditor;
mod authority;
mod disk;
mod faults;
mod founding;
mod leader;
mod machine;
mod network;
mod node;
mod oracle;
mod scenario;
mod states;
mod study;
mod transfers;
mod unequal;
mod users;
mod world;

pub(crate) use crate::random::Random;
pub use scenario::{Kills, MachineSpec, Scenario};
pub use study::StudyPlan;
pub use unequal::Unequal;

use std::collections::VecDeque;
use thiserror::Error;

/// How many lines a trace goes back unless told otherwise.
const TRACE_LINES: usize = 60;

/// A history that broke a promise.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("seed {seed}: {what} (step {step}, {millis} ms)")]
pub struct Failed {
    /// The seed that gives the same history again.
    pub seed: u64,
    /// How many steps had been taken.
    pub step: u64,
    /// The virtual time.
    pub millis: u64,
    /// Which promise, and how it was broken.
    pub what: String,
}

/// What one simulated history of a cluster came to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Events, letters and faults that took place.
    pub steps: u64,
    /// Studies that ended.
    pub studies: u64,
    /// Units committed, those rolled back and done again included.
    pub commits: u64,
    /// Faults injected.
    pub faults: u64,
    /// Machines that were lost for good.
    pub vanished: u64,
    /// Nodes that began to vote in place of others.
    pub replaced: u64,
    /// Clusters founded.
    pub founded: u64,
    /// Letters that were lost.
    pub lost: u64,
    /// Letters that were delivered twice.
    pub duplicates: u64,
    /// Trials rolled back to an older checkpoint.
    pub rollbacks: u64,
    /// Leaders that took over from another.
    pub elections: u64,
    /// Blobs that came to a node from another one.
    pub moved: u64,
    /// Blobs removed from nodes.
    pub released: u64,
    /// Studies deleted by their users.
    pub deleted: u64,
    /// Units that found their data gone when they began.
    pub bare: u64,
    /// Units that were given up because they made no progress.
    pub abandoned: u64,
    /// Processes that a unit has taken down.
    pub crashes: u64,
    /// Epochs that restarted programs trained again.
    pub repeated_epochs: u64,
    /// Milliseconds of all attempts that ended or were stopped, at ordinary speed.
    pub computed_millis: u64,
    /// The part of them that was committed.
    pub useful_millis: u64,
    /// Virtual time until the end of the last study, in milliseconds.
    pub millis: u64,
}

impl std::ops::AddAssign for Outcome {
    fn add_assign(&mut self, other: Self) {
        self.steps += other.steps;
        self.studies += other.studies;
        self.commits += other.commits;
        self.faults += other.faults;
        self.vanished += other.vanished;
        self.replaced += other.replaced;
        self.founded += other.founded;
        self.lost += other.lost;
        self.duplicates += other.duplicates;
        self.rollbacks += other.rollbacks;
        self.elections += other.elections;
        self.moved += other.moved;
        self.released += other.released;
        self.deleted += other.deleted;
        self.bare += other.bare;
        self.abandoned += other.abandoned;
        self.crashes += other.crashes;
        self.repeated_epochs += other.repeated_epochs;
        self.computed_millis += other.computed_millis;
        self.useful_millis += other.useful_millis;
        self.millis += other.millis;
    }
}

/// The last steps of a history, one a line.
#[derive(Debug, Clone)]
pub struct Trace {
    lines: VecDeque<String>,
    lines_max: usize,
}

impl Default for Trace {
    fn default() -> Self {
        Self::of(TRACE_LINES)
    }
}

impl Trace {
    /// A trace that keeps the last `lines_max` lines.
    pub fn of(lines_max: usize) -> Self {
        Self { lines: VecDeque::new(), lines_max }
    }

    fn push(&mut self, line: String) {
        if self.lines.len() >= self.lines_max {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    /// The lines, oldest first.
    pub fn lines(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().map(String::as_str)
    }
}

/// Runs the history of `seed` to its end.
///
/// # Errors
/// The first broken promise.
pub fn simulate(seed: u64) -> Result<Outcome, Failed> {
    run(seed, Scenario::draw(seed), None)
}

/// The same, and notes the last steps in `trace`.
///
/// # Errors
/// The first broken promise.
pub fn retrace(seed: u64, trace: &mut Trace) -> Result<Outcome, Failed> {
    run(seed, Scenario::draw(seed), Some(trace))
}

/// Runs a given scenario with the randomness of `seed`.
///
/// # Errors
/// The first broken promise.
pub fn run(
    seed: u64,
    scenario: Scenario,
    mut trace: Option<&mut Trace>,
) -> Result<Outcome, Failed> {
    let founded = founding::found(seed, trace.as_deref_mut())?;
    let outcome = world::World::new(seed, scenario).run(trace)?;
    Ok(Outcome { founded, ..outcome })
}

/// What a node computes from a state: a pure function, as the real one is.
#[cfg(test)]
pub(crate) fn computed(
    unit: crate::unit::Unit,
    input: Option<crate::ids::Digest>,
) -> crate::unit::Output {
    states::output(unit, input, 10, false)
}

#[cfg(test)]
#[path = "simulation_tests.rs"]
mod tests;
