//! `wallaby enqueue RUN NAME=VALUE…`: a configuration to be tried next.

use super::{CommandResult, Idempotency, RunPath, acknowledge, parse_override};
use clap::Args;
use wallaby_train::Registry;

/// Queue a configuration as a study's next trial
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby enqueue runs/digits-1 learning_rate=0.003 batch_size=64
  wallaby enqueue digits learning_rate=0.003 --cluster my-cluster

It counts towards the study's trial budget. Hyperparameters that you omit are sampled.")]
pub(super) struct EnqueueArgs {
    #[command(flatten)]
    path: RunPath,
    /// A hyperparameter and its value, in study-file syntax
    #[arg(value_name = "NAME=VALUE", required = true, value_parser = parse_override)]
    values: Vec<String>,
    #[command(flatten)]
    idempotency: Idempotency,
}

pub(super) fn enqueue(args: &EnqueueArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    let service = service.with_idempotency_key(args.idempotency.idempotency_key.clone());
    acknowledge(&service.enqueue(&study, &args.values)?)
}
