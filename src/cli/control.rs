//! Control commands that send one request and return: `wallaby pause`, `cancel`, `priority` and
//! `drain`.

use super::{ChangedRun, CommandResult, Force, acknowledge, connect};
use crate::api::requests::{CancelRequest, StudyRef};
use crate::cluster::ClusterArgs;
use clap::Args;
use wallaby_train::Registry;

/// Pause a study, after up to a minute for its running trials
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby pause runs/digits-1
  wallaby pause digits --cluster my-cluster")]
pub(super) struct PauseArgs {
    #[command(flatten)]
    path: ChangedRun,
}

pub(super) fn pause(args: &PauseArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    acknowledge(&service.pause(&study)?)
}

/// Cancel a running study or stop one trial, keeping the results
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby cancel runs/digits-1
  wallaby cancel runs/digits-1 --trial 3
  wallaby cancel digits --cluster my-cluster

A cancelled study cannot be resumed. To continue later, use `wallaby pause` instead.")]
pub(super) struct CancelArgs {
    #[command(flatten)]
    path: ChangedRun,
    #[command(flatten)]
    request: CancelRequest,
}

pub(super) fn cancel(args: &CancelArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    acknowledge(&service.cancel(&study, &args.request)?)
}

/// Set a study's share of a cluster's slots
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby priority digits 40

Studies share the slots in proportion to their priorities. The default is 10.")]
pub(super) struct PriorityArgs {
    /// The study
    #[arg(value_name = "STUDY")]
    study: String,
    /// The priority, from 1 to 100
    #[arg(value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    priority: u32,
    #[command(flatten)]
    force: Force,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) fn priority(args: &PriorityArgs, registry: &Registry) -> CommandResult {
    let study = StudyRef::Cluster(args.study.clone());
    acknowledge(
        &connect(&args.cluster, registry)?
            .forcing(args.force.force)
            .prioritise(&study, args.priority)?,
    )
}

/// Remove a node from a cluster once it has handed over its work
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby drain node3 --cluster my-cluster

The node hands over its data before it leaves. The command returns immediately; `wallaby nodes` \
shows the progress.")]
pub(super) struct DrainArgs {
    /// The node
    #[arg(value_name = "NODE")]
    node: String,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) fn drain(args: &DrainArgs, registry: &Registry) -> CommandResult {
    acknowledge(&connect(&args.cluster, registry)?.drain(&args.node)?)
}
