//! `wallaby resume RUN`, for a run folder or a cluster study.

use super::foreground::ContinueArgs;
use super::{ChangedRun, CommandResult};
use crate::error::Error;
use clap::Args;
use wallaby_train::Registry;

/// Resume an unfinished run or a paused cluster study
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby resume runs/digits-1
  wallaby resume digits --cluster my-cluster")]
pub(super) struct ResumeArgs {
    #[command(flatten)]
    path: ChangedRun,
    #[command(flatten)]
    continuation: ContinueArgs,
}

pub(super) fn resume(args: &ResumeArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    let service = service.accepting_changes(args.continuation.changes.accept_changes);
    if args.continuation.slots.is_some() && service.has_cluster() {
        let why = "--slots is for a run folder: the nodes of a cluster have their own";
        return Err(Error::Usage(why.to_owned()));
    }
    args.continuation.finish(service.resume(&study)?, registry)
}
