//! Deterministic simulation of a whole cluster. The real leader, node and catalog state machines
//! run on simulated machines and disks, in virtual time, with seeded fault injection.
//!
//! The cluster first bootstraps and then runs studies. The same seed always gives the same history.
//! Consensus is idealised: only the leader of the newest term may append, but deposed leaders keep
//! deciding until they find out. An auditor checks every step, and an oracle checks the final
//! state.

mod auditor;
mod bootstrap;
mod checkpoints;
mod consensus;
mod disk;
mod faults;
mod heterogeneity;
mod leader;
mod machine;
mod maintenance;
mod network;
mod node;
mod oracle;
mod scenario;
mod situations;
mod study;
mod transfers;
mod turnover;
mod users;
mod world;

pub(crate) use crate::random::Random;
pub use heterogeneity::Heterogeneity;
pub use maintenance::Maintenance;
pub use scenario::{Kills, MachineSpec, Scenario};
pub use situations::Situation;
pub use study::StudyPlan;

use std::collections::VecDeque;
use thiserror::Error;

/// The default number of lines that a trace keeps.
const TRACE_LINES: usize = 60;

/// A simulation that violated an invariant.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("seed {seed}: {what} (step {step}, {millis} ms)")]
pub struct SimulationFailure {
    /// The seed that reproduces it.
    pub seed: u64,
    /// How many steps had been taken.
    pub step: u64,
    /// The virtual time.
    pub millis: u64,
    /// A description of the violation.
    pub what: String,
}

/// Statistics of a completed simulation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SimulationStats {
    /// Events, messages and faults that were processed.
    pub steps: u64,
    /// Studies that ended.
    pub studies: u64,
    /// Units committed, those rolled back and done again included.
    pub commits: u64,
    /// Faults injected.
    pub faults: u64,
    /// Machines that were lost permanently.
    pub vanished: u64,
    /// Nodes that replaced a voter.
    pub replaced: u64,
    /// Clusters that were bootstrapped.
    pub founded: u64,
    /// Messages that were lost.
    pub lost: u64,
    /// Messages that were delivered twice.
    pub duplicates: u64,
    /// Trials rolled back to an older checkpoint.
    pub rollbacks: u64,
    /// Leaders that took over from another.
    pub elections: u64,
    /// Blobs transferred between nodes.
    pub moved: u64,
    /// Blobs removed from nodes.
    pub released: u64,
    /// Studies deleted by their users.
    pub deleted: u64,
    /// Units whose data was missing when they started.
    pub bare: u64,
    /// Units that were abandoned because they made no progress.
    pub abandoned: u64,
    /// Processes that a unit crashed.
    pub crashes: u64,
    /// Epochs that restarted programs trained again.
    pub repeated_epochs: u64,
    /// Milliseconds of all attempts that ended or were stopped, at ordinary speed.
    pub computed_millis: u64,
    /// The part of them that was committed.
    pub useful_millis: u64,
    /// A bit for each [`Situation`] that has occurred.
    #[doc(hidden)]
    pub situations: u32,
    /// Virtual time until the end of the last study, in milliseconds.
    pub millis: u64,
}

impl std::ops::AddAssign for SimulationStats {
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
        self.situations |= other.situations;
        self.millis += other.millis;
    }
}

/// The last steps of a simulation, one per line.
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

/// Simulates the random scenario of `seed`.
///
/// # Errors
/// The first invariant violation.
pub fn simulate(seed: u64) -> Result<SimulationStats, SimulationFailure> {
    run(seed, Scenario::draw(seed), None)
}

/// Like [`simulate`], and records the last steps in `trace`.
///
/// # Errors
/// The first invariant violation.
pub fn simulate_with_trace(
    seed: u64,
    trace: &mut Trace,
) -> Result<SimulationStats, SimulationFailure> {
    run(seed, Scenario::draw(seed), Some(trace))
}

/// Runs a given scenario with the randomness of `seed`.
///
/// # Errors
/// The first invariant violation.
pub fn run(
    seed: u64,
    scenario: Scenario,
    mut trace: Option<&mut Trace>,
) -> Result<SimulationStats, SimulationFailure> {
    let founded = bootstrap::simulate(seed, trace.as_deref_mut())?;
    let outcome = world::World::new(seed, scenario).run(trace)?;
    Ok(SimulationStats { founded, ..outcome })
}

/// The output of a simulated unit. Like real training, it is a pure function of its input.
#[cfg(test)]
pub(crate) fn unit_output(
    unit: crate::unit::Unit,
    input: Option<crate::ids::Digest>,
) -> crate::unit::UnitOutput {
    checkpoints::output(unit, input, 10, false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bootstrap_succeeds_whatever_the_nodes_see() {
        bootstrap_succeeds(0..100);
    }

    #[test]
    fn bootstrap_succeeds_on_more_seeds() {
        bootstrap_succeeds(100..3_000);
    }

    fn bootstrap_succeeds(seeds: std::ops::Range<u64>) {
        let established: Vec<u64> = seeds
            .map(|seed| {
                let mut trace = Trace::default();
                bootstrap::simulate(seed, Some(&mut trace)).unwrap_or_else(|failed| {
                    panic!("{}\n{failed}", trace.lines().collect::<Vec<_>>().join("\n"))
                })
            })
            .collect();
        assert!(established.iter().all(|clusters| *clusters >= 1));
    }

    #[test]
    fn wiped_voters_that_are_partitioned_can_bootstrap_a_second_cluster() {
        for seed in [204_935_231_862_130, 204_935_231_890_374] {
            assert_eq!(bootstrap::simulate(seed, None), Ok(2));
        }
    }
}
