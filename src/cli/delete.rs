//! `wallaby delete STUDY`.

use super::{Outcome, report, show};
use crate::cluster::{ClusterArgs, block_on};
use crate::error::Code;
use clap::Args;
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::{StudyPhase, WantedPhase};

/// Delete a finished study from a cluster; a dry run without --yes
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby delete digits
  wallaby delete digits --yes

Deletes its data, results and best model from all nodes. Fetched run folders are kept. Cancel an \
unfinished study first.")]
pub(super) struct DeleteArgs {
    /// The study
    #[arg(value_name = "STUDY")]
    study: String,
    /// Confirm the deletion
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) fn delete(args: &DeleteArgs) -> Outcome {
    let client = args.cluster.client()?;
    let name = &args.study;
    let found = block_on(async { Ok(client.study(name).await?) })?;
    if args.yes {
        block_on(async {
            // Cancelled programs have a grace period.
            let began = Instant::now();
            while found.wanted == WantedPhase::Cancelled
                && client.study(name).await?.phase != StudyPhase::Ended
                && began.elapsed() < Duration::from_secs(60)
            {
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            Ok(client.remove(name).await?)
        })?;
        show(&format!("{name} is removed\n"));
        return Ok(Code::Done);
    }
    let (trials, units) = (found.trials_done, found.units_done);
    show(&format!("{name}: would remove {trials} trials that took {units} units\n"));
    report("nothing is removed yet; the same with --yes does it");
    Ok(Code::Done)
}
