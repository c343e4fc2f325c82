//! `wallaby retry STUDY [TRIAL…]`.

use super::extend::expect_more;
use super::{Manner, Outcome, RunPath, look_at_run, report, run, show};
use crate::cluster::block_on;
use crate::code::listed;
use crate::error::{Code, Error};
use crate::orders::{self, Given};
use crate::run_folder::{RunFolder, resume_command};
use clap::Args;
use wallaby_core::engine::Event;
use wallaby_core::ids::TrialId;
use wallaby_core::study::Study;
use wallaby_train::Registry;

/// Run failed trials again
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby retry runs/train-1
  wallaby retry train 3 7 --cluster my-cluster

A trial keeps its number, hyperparameters and code. With model.resumes it continues from its last \
checkpoint; otherwise it starts from scratch.")]
pub(super) struct RetryArgs {
    #[command(flatten)]
    path: RunPath,
    /// The trials to retry [default: all that failed]
    #[arg(value_name = "TRIAL")]
    trials: Vec<u32>,
    /// Number of concurrent units [default: from the study file]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    slots: Option<u32>,
    #[command(flatten)]
    manner: Manner,
}

pub(super) fn retry(args: &RetryArgs, registry: &Registry) -> Outcome {
    let recorded = look_at_run(&args.path)?;
    let trials = select(&recorded.study, &args.trials)?;
    if trials.is_empty() {
        report(&format!("{} has no failed trial to retry", recorded.title()));
        return Ok(Code::Done);
    }
    expect_more(&recorded, &recorded.study.creation.spec.budget, true)?;
    drop(recorded);
    let queued = format!("queued again: {}\n", listed(&trials));
    if let Some((client, name)) = args.path.remote()? {
        block_on(async { Ok(client.retry(name, &trials).await?) })?;
    } else {
        let folder = RunFolder::at(&args.path.run);
        match orders::give(&folder, &Event::RetryWanted(trials))? {
            Given::Idle(lock) => {
                return run::go_on(folder, lock, args.slots, args.manner, registry);
            }
            Given::Taken => {}
            Given::Waits(process) => {
                report(&format!(
                    "process {process} has locked the run; `{}` starts the retries",
                    resume_command(folder.path())
                ));
            }
        }
    }
    if args.manner.json || args.manner.quiet {
        report(&queued)
    } else {
        show(&queued)
    }
    Ok(Code::Done)
}

fn select(study: &Study, named: &[u32]) -> Result<Vec<TrialId>, Error> {
    let failed: Vec<u32> =
        study.trials.iter().filter(|it| it.can_retry()).map(|it| it.id.0).collect();
    if let Some(other) = named.iter().find(|trial| !failed.contains(trial)) {
        let choices = if failed.is_empty() { "there is none".to_owned() } else { listed(&failed) };
        return Err(Error::Usage(format!(
            "trial {other} cannot be retried, expected a failed trial: {choices}"
        )));
    }
    Ok(if named.is_empty() { &failed } else { named }.iter().copied().map(TrialId).collect())
}
