//! `wallaby show RUN`.

use super::{Outcome, RunPath, look_at_run, show as print};
use crate::description::Description;
use crate::error::{Code, Error};
use crate::json;
use crate::recorded::Recorded;
use clap::Args;

/// Summarise a run: study, state, data, best result, timings and disk usage
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby show runs/digits-1
  wallaby show runs/digits-1 --json | jq .importance")]
pub(crate) struct ShowArgs {
    #[command(flatten)]
    path: RunPath,
    /// Print a JSON object: run, study, state, trials, data, best, importance, sizes and more
    #[arg(long)]
    json: bool,
}

pub(super) fn show(args: &ShowArgs) -> Outcome {
    print(&text(args, &look_at_run(&args.path)?)?);
    Ok(Code::Done)
}

pub(super) fn text(args: &ShowArgs, recorded: &Recorded) -> Result<String, Error> {
    let description = Description::of(recorded)?;
    Ok(if args.json { json::text(description.printed()) } else { description.text() })
}
