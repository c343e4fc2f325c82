//! `wallaby enqueue RUN NAME=VALUE…`: a configuration to be tried next, or a clone of a trial.

use super::foreground::ContinueArgs;
use super::{ChangedRun, CommandResult, Idempotency, parse_override};
use crate::api::requests::CloneOptions;
use crate::error::Error;
use clap::Args;
use wallaby_train::Registry;

/// Queue a configuration as a study's next trial, or clone a trial
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby enqueue runs/digits-1 learning_rate=0.003 batch_size=64
  wallaby enqueue runs/digits-1 --from 3 --weights --epochs +5 learning_rate=0.0003
  wallaby enqueue digits learning_rate=0.003 --cluster my-cluster

A queued trial counts towards the study's trial budget, and hyperparameters that you omit are sampled. \
A clone starts at once and is not pruned; a local study that no process runs is resumed for it.")]
pub(super) struct EnqueueArgs {
    #[command(flatten)]
    path: ChangedRun,
    /// A hyperparameter and its value, in study-file syntax
    #[arg(value_name = "NAME=VALUE", required_unless_present = "from", value_parser = parse_override)]
    values: Vec<String>,
    #[command(flatten)]
    clone_options: CloneOptions,
    #[command(flatten)]
    idempotency: Idempotency,
    #[command(flatten)]
    continuation: ContinueArgs,
}

pub(super) fn enqueue(args: &EnqueueArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    let service = service.with_idempotency_key(args.idempotency.idempotency_key.clone());
    let accepts_changes = args.continuation.changes.accept_changes;
    if accepts_changes && args.clone_options.from.is_none() {
        return Err(Error::Usage("--accept-changes: expected it only with --from".to_owned()));
    }
    let service = service.accepting_changes(accepts_changes);
    args.continuation.finish(service.enqueue(&study, &args.values, &args.clone_options)?, registry)
}
