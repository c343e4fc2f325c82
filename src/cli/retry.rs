//! `wallaby retry STUDY [TRIAL…]`.

use super::foreground::ContinueArgs;
use super::{ChangedRun, CommandResult};
use crate::api::requests::RetryRequest;
use clap::Args;
use wallaby_train::Registry;

/// Run failed trials again
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby retry runs/train-1
  wallaby retry train 3 7 --cluster my-cluster

A trial keeps its number and hyperparameters, and its code unless --accept-changes takes a fix. With \
model.resumes it continues from its last checkpoint; otherwise it starts from scratch.")]
pub(super) struct RetryArgs {
    #[command(flatten)]
    path: ChangedRun,
    #[command(flatten)]
    request: RetryRequest,
    #[command(flatten)]
    continuation: ContinueArgs,
}

pub(super) fn retry(args: &RetryArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    let service = service.accepting_changes(args.continuation.changes.accept_changes);
    args.continuation.finish(service.retry(&study, &args.request)?, registry)
}
