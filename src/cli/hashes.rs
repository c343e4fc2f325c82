//! `wallaby hashes RUN`.

use super::{Outcome, RunPath, look_at_run, show};
use crate::error::Code;
use crate::json;
use crate::printed::TrialHash;
use clap::Args;
use wallaby_core::trial::Trial;

/// Show the hash of each trial's final state, to compare runs
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby hashes runs/digits-1
  diff <(wallaby hashes runs/digits-1) <(wallaby hashes runs/digits-2)

Each line has the trial number, its epochs and the BLAKE3 hash.")]
pub(super) struct HashesArgs {
    #[command(flatten)]
    path: RunPath,
    /// Print a JSON array of objects: trial, epochs, state
    #[arg(long)]
    json: bool,
}

pub(super) fn hashes(args: &HashesArgs) -> Outcome {
    let recorded = look_at_run(&args.path)?;
    if args.json {
        let line = |trial: &Trial| {
            let state = trial.last_state.map(|state| state.to_string());
            TrialHash { trial: trial.id.0, epochs: trial.results.len(), state }
        };
        show(&json::text(recorded.study.trials.iter().map(line).collect::<Vec<_>>()));
        return Ok(Code::Done);
    }
    for trial in &recorded.study.trials {
        let state = trial.last_state.map_or_else(|| "-".to_owned(), |state| state.to_string());
        show(&format!("{} {} {state}\n", trial.id.0, trial.results.len()));
    }
    Ok(Code::Done)
}
