//! `wallaby extend RUN`: continues a study with a larger budget.

use super::foreground::ContinueArgs;
use super::{ChangedRun, CommandResult, Idempotency};
use crate::api::requests::ExtendRequest;
use clap::Args;
use wallaby_train::Registry;

/// Change the budget of a running study, or increase that of a finished one
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby extend runs/digits-1 --trials 32
  wallaby extend runs/digits-1 --trials +16 --epochs 10 --wall-clock +2h
  wallaby extend runs/digits-1 --trainings +20
  wallaby extend runs/digits-1 --repeats 15
  wallaby extend runs/digits-1 --trial 3 --epochs +5
  wallaby extend digits --target none --cluster my-cluster

A plain value is the new total; with + it is added to the current budget. Trials that completed \
the old number of epochs resume where they stopped.")]
pub(super) struct ExtendArgs {
    #[command(flatten)]
    path: ChangedRun,
    #[command(flatten)]
    request: ExtendRequest,
    #[command(flatten)]
    idempotency: Idempotency,
    #[command(flatten)]
    continuation: ContinueArgs,
}

pub(super) fn extend(args: &ExtendArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    let service = service.accepting_changes(args.continuation.changes.accept_changes);
    let service = service.with_idempotency_key(args.idempotency.idempotency_key.clone());
    args.continuation.finish(service.extend(&study, &args.request)?, registry)
}
