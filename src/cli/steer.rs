//! Commands that tell a study or a cluster something and are done: `wallaby pause`, `cancel`, `priority`
//! and `drain`.

use super::{Outcome, RunPath, show};
use crate::cluster::{ClusterArgs, Steer, block_on};
use crate::error::{Code, Error};
use crate::orders::{self, Given};
use crate::run_folder::RunFolder;
use clap::Args;
use wallaby_core::engine::Event;

/// Pause a study once its running units finish
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby pause runs/digits-1
  wallaby pause digits --cluster my-cluster")]
pub(super) struct PauseArgs {
    #[command(flatten)]
    path: RunPath,
}

pub(super) fn pause(args: &PauseArgs) -> Outcome {
    let name = tell(&args.path, Steer::Pause, Event::PauseRequested)?;
    show(&format!("{name} pauses; `wallaby resume {name}` resumes it\n"));
    Ok(Code::Done)
}

/// Tells a study that runs something; gives back what its user calls it.
fn tell(path: &RunPath, steer: Steer, event: Event) -> Result<String, Error> {
    if let Some((client, name)) = path.remote()? {
        block_on(async { Ok(client.steer(name, steer).await?) })?;
        return Ok(name.to_owned());
    }
    let folder = RunFolder::at(&path.run);
    folder.require()?;
    match orders::give(&folder, &event)? {
        Given::Taken => Ok(folder.path().display().to_string()),
        Given::Idle(_) | Given::Waits(_) => {
            orders::withdraw(&folder, &event);
            let title = folder.path().display();
            Err(Error::Usage(format!("{title} is not running, expected one that is")))
        }
    }
}

/// Cancel a running study, keeping its results
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby cancel runs/digits-1
  wallaby cancel digits --cluster my-cluster

A cancelled study cannot be resumed. To continue later, use `wallaby pause` instead.")]
pub(super) struct CancelArgs {
    #[command(flatten)]
    path: RunPath,
}

pub(super) fn cancel(args: &CancelArgs) -> Outcome {
    let name = tell(&args.path, Steer::Cancel, Event::CancelRequested)?;
    show(&format!("{name} is cancelled\n"));
    Ok(Code::Done)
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
    cluster: ClusterArgs,
}

pub(super) fn priority(args: &PriorityArgs) -> Outcome {
    let client = args.cluster.client()?;
    block_on(async { Ok(client.set_priority(&args.study, args.priority).await?) })?;
    show(&format!("{} has priority {}\n", args.study, args.priority));
    Ok(Code::Done)
}

/// Remove a node from a cluster once its running units finish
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

pub(super) fn drain(args: &DrainArgs) -> Outcome {
    let client = args.cluster.client()?;
    block_on(async { Ok(client.drain(&args.node).await?) })?;
    show(&format!("{} takes no more units, and leaves after those at hand\n", args.node));
    Ok(Code::Done)
}
