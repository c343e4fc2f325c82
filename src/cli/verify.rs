//! `wallaby verify RUN`.

use super::{CommandResult, RunPath, show};
use crate::error::Code;
use clap::Args;
use wallaby_train::Registry;

/// Replay a run's decisions and retrain its trials to check bitwise reproducibility
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby verify runs/digits-1 --trial 3")]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    path: RunPath,
    /// Verify only this trial
    #[arg(long, value_name = "N")]
    trial: Option<u32>,
}

pub(super) fn verify(args: &VerifyArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    service.verify(&study, args.trial, |line| show(&(line + "\n")))?;
    Ok(Code::Done)
}
