//! `wallaby logs RUN TRIAL`.

use super::{CommandResult, RunPath, show};
use crate::error::Code;
use clap::Args;
use wallaby_train::Registry;

/// Show a trial's output
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby logs runs/train-1 3
  wallaby logs runs/train-1 3 --follow
  wallaby logs train 3 --cluster my-cluster

Only your own code produces output, not the built-in models; see docs/training-code.md.")]
pub(super) struct LogsArgs {
    #[command(flatten)]
    path: RunPath,
    /// The trial number
    #[arg(value_name = "TRIAL")]
    trial: u32,
    /// Stream new output until the run ends
    #[arg(long)]
    follow: bool,
}

pub(super) fn logs(args: &LogsArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    service.log(&study, args.trial, args.follow, show)?;
    Ok(Code::Done)
}
