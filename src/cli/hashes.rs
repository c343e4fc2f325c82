//! `wallaby hashes RUN`.

use super::{CommandResult, RunPath, show};
use crate::api::responses::TrialHash;
use crate::error::Code;
use crate::format::json;
use clap::Args;
use wallaby_train::Registry;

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

pub(super) fn hashes(args: &HashesArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    let hashes = service.hashes(&study)?;
    let line = |hash: &TrialHash| {
        format!("{} {} {}\n", hash.trial, hash.epochs, hash.state.as_deref().unwrap_or("-"))
    };
    show(&if args.json { json::text(&hashes) } else { hashes.iter().map(line).collect() });
    Ok(Code::Done)
}
