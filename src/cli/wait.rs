//! `wallaby wait STUDY`.

use super::{CommandResult, connect, report, watch};
use crate::cluster::{ClusterArgs, block_on};
use crate::error::{Code, Error};
use crate::format::text::pause_reason;
use crate::report::progress::CompositeReporter;
use clap::Args;
use std::time::Duration;
use wallaby_core::record::Pause;
use wallaby_core::study::Phase;
use wallaby_train::Registry;

/// Wait for a cluster study to end
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby submit examples/digits.toml && wallaby wait digits && wallaby fetch digits runs/digits

Exit codes:
  0   the study finished         12  it was paused
  9   no trial has a result      13  the cluster did not respond for a minute
  7   data is missing            15  the timeout expired
  8   out of disk space          16  it was cancelled")]
pub(super) struct WaitArgs {
    /// The study
    #[arg(value_name = "STUDY")]
    study: String,
    /// Timeout in seconds [default: no limit]
    #[arg(long, value_name = "S")]
    timeout: Option<u64>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) fn wait(args: &WaitArgs, registry: &Registry) -> CommandResult {
    let service = connect(&args.cluster, registry)?;
    let name = &args.study;
    let completion = async {
        let mut watching = service.watch(name).await?;
        let is_stopped = |phase: &Phase| *phase != Phase::Running;
        watching.follow(&mut CompositeReporter(Vec::new()), is_stopped, report).await?;
        match &watching.study().phase {
            Phase::Paused(cause) => paused(name, cause),
            _ => watch::exit_code(name, watching.study()),
        }
    };
    block_on(async {
        let Some(seconds) = args.timeout else { return completion.await };
        let timed_out = || Error::TimedOut(format!("{name} has not ended within {seconds} s"));
        let limit = tokio::time::timeout(Duration::from_secs(seconds), completion);
        limit.await.unwrap_or_else(|_| Err(timed_out()))
    })
}

fn paused(name: &str, cause: &Pause) -> CommandResult {
    let reason = pause_reason(cause);
    let advice = match cause {
        Pause::StorageFull(_) => "it resumes by itself once a node has space".to_owned(),
        _ => format!("`wallaby resume {name}` resumes it"),
    };
    report(&format!("{name} is paused ({reason}); {advice}"));
    Ok(match cause {
        Pause::Requested | Pause::CodeChanged(_) => Code::Paused,
        Pause::StorageFull(_) => Code::StorageFull,
        Pause::DataLost(_) => Code::Corrupt,
        Pause::StorageBroken(_) => Code::Unexpected,
    })
}
