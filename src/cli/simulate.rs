//! `wallaby simulate`.

use super::{CommandResult, show};
use crate::error::{Code, Error};
use clap::Args;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;
use wallaby_core::simulation::{self, SimulationFailure, Trace, simulate_with_trace};

/// Test Wallaby's logic in simulated clusters with crashes and network faults
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby simulate --seeds 1000
  wallaby simulate --seeds 1 --first-seed 42")]
pub(super) struct SimulateArgs {
    /// Number of clusters to simulate, one per seed
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed
    #[arg(long, value_name = "S", default_value_t = 0)]
    first_seed: u64,
    /// No effect: every simulation is of a whole cluster
    #[arg(long = "cluster")]
    _cluster: bool,
}

pub(super) fn simulate(args: &SimulateArgs) -> CommandResult {
    let started = Instant::now();
    let mut total = simulation::SimulationStats::default();
    let (mut failed, mut restores) = (0u64, 0);
    let seeds = usize::try_from(args.seeds).unwrap_or(usize::MAX);
    for seed in (args.first_seed..=u64::MAX).take(seeds) {
        let both =
            || Ok((simulation::simulate(seed)?, wallaby_mirror::simulation::simulate(seed)?));
        match catch_unwind(both) {
            Ok(Ok((history, restored))) => {
                total += history;
                restores += restored;
            }
            failure => {
                failed += 1;
                print_failure(seed, failure.ok().and_then(Result::err));
            }
        }
    }
    show(&format!(
        "{} clusters: {} studies and {} of them deleted, {} steps, {} units committed, {} given up \
         and {} that took their nodes down, {} faults, {} messages lost and {} doubled, {} blobs \
         moved and {} removed, {} roll-backs, {} changes of leader, {restores} restores from a mirror, \
         {} h of virtual time in {:.1} s; \
         {failed} broke a promise\n",
        args.seeds,
        total.studies,
        total.deleted,
        total.steps,
        total.commits,
        total.abandoned,
        total.crashes,
        total.faults,
        total.lost,
        total.duplicates,
        total.moved,
        total.released,
        total.rollbacks,
        total.elections,
        total.millis / 3_600_000,
        started.elapsed().as_secs_f64(),
    ));
    if failed > 0 {
        let seeds = args.seeds;
        return Err(Error::CheckFailed(format!("{failed} of {seeds} seeds broke a promise")));
    }
    Ok(Code::Done)
}

/// Replays a failing seed with tracing, and prints its last steps.
fn print_failure(seed: u64, failed: Option<SimulationFailure>) {
    let mut trace = Trace::default();
    // The failure is already known; only the trace is needed.
    let _ = catch_unwind(AssertUnwindSafe(|| simulate_with_trace(seed, &mut trace)));
    let message =
        failed.map_or_else(|| format!("seed {seed}: it panicked"), |failure| failure.to_string());
    let steps: String = trace.lines().map(|line| format!("  {line}\n")).collect();
    show(&format!("{steps}{message}\n  replay: wallaby simulate --seeds 1 --first-seed {seed}\n"));
}
