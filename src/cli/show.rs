//! `wallaby show RUN`.

use super::{CommandResult, RunPath, show as print};
use crate::error::Code;
use crate::format::json;
use clap::Args;
use wallaby_train::Registry;

/// Summarise a run: study, state, data, best result, timings and disk usage
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby show runs/digits-1
  wallaby show runs/digits-1 --json | jq .importance")]
pub(super) struct ShowArgs {
    #[command(flatten)]
    path: RunPath,
    /// Print a JSON object: run, study, state, trials, data, best, importance, sizes and more
    #[arg(long)]
    json: bool,
}

pub(super) fn show(args: &ShowArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    print(&if args.json { json::text(service.show(&study)?) } else { service.summary(&study)? });
    Ok(Code::Done)
}
