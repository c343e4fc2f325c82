//! `wallaby list`.

use super::{CommandResult, report, show};
use crate::api::requests::ListRequest;
use crate::api::responses::ListedStudy;
use crate::cluster::ClusterArgs;
use crate::error::Code;
use crate::format::table::aligned;
use crate::format::text::{bytes_text, number};
use crate::format::{json, timestamp};
use crate::run::folder::RUNS;
use crate::service::Service;
use clap::Args;
use std::path::PathBuf;
use wallaby_train::Registry;

/// List the runs in a folder, or the studies of a cluster
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby list
  wallaby list --dir /data/runs --json | jq '.[] | select(.state == \"interrupted\").run'

With --cluster it lists the cluster's studies. If WALLABY_CLUSTER is set and --dir is not, it \
lists both. An \"interrupted\" run was killed or crashed; continue it with `wallaby resume`.")]
pub(super) struct ListArgs {
    /// The folder that holds the runs [default: runs]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    request: ListRequest,
    /// Print a JSON array of objects: run, study, cluster, state, process, why, trials_ended,
    /// trials_failed, trials, done (0 to 1), seconds, best (trial, objective, metric), curve (pairs of trial count
    /// and best objective), label (by, note, tags, archived, trials), priority, slots (in use),
    /// began, last, owner, bytes
    #[arg(long)]
    json: bool,
}

pub(super) fn list(args: &ListArgs, registry: &Registry) -> CommandResult {
    let is_named = args.cluster.is_named();
    let dir = args.dir.clone().or_else(|| (!is_named).then(|| RUNS.into()));
    let cluster =
        if args.dir.is_some() && !is_named { Ok(None) } else { args.cluster.client_if_any() };
    // Local runs are listed even if the cluster fails.
    let (client, invalid) = match cluster {
        Err(error) if dir.is_some() => (None, Some(error)),
        client => (client?, None),
    };
    let (studies, unreachable) = Service::new(dir.clone(), client, registry).list(&args.request)?;
    if args.json {
        show(&json::text(&studies));
    } else if studies.is_empty() {
        show(&match dir {
            Some(dir) => format!("no runs in {}; `wallaby run FILE` starts one\n", dir.display()),
            None => "no studies in the cluster; `wallaby submit FILE` starts one\n".to_owned(),
        });
    } else {
        let head = ["run", "study", "state", "trials", "best", "trial", "last", "owner", "size"];
        // Only a cluster's studies have the last two.
        let columns = head.len() - if studies.iter().any(|study| study.cluster) { 0 } else { 2 };
        let rows = std::iter::once(head.map(str::to_owned).to_vec()).chain(studies.iter().map(row));
        show(&aligned(&rows.map(|row| row[..columns].to_vec()).collect::<Vec<_>>()));
        for study in &studies {
            match &study.why {
                Some(why) if study.state == "unreadable" => report(why),
                Some(why) if study.cluster && study.state != "ended" => {
                    report(&format!("{} waits: {why}", study.run))
                }
                _ => {}
            }
        }
    }
    invalid.or(unreachable).map_or(Ok(Code::Done), Err)
}

fn row(study: &ListedStudy) -> Vec<String> {
    let best = study.best.as_ref();
    let cells = [
        Some(study.run.clone()),
        Some(if study.cluster { "in the cluster".to_owned() } else { study.study.clone() }),
        Some(study.state.to_owned()),
        study.trials_ended.zip(study.trials).map(|(ended, all)| match study.trials_failed {
            Some(failed @ 1..) => format!("{ended}/{all}, {failed} failed"),
            _ => format!("{ended}/{all}"),
        }),
        best.map(|best| {
            format!("{} {}", best.metric, number(best.objective)).trim_start().to_owned()
        }),
        best.map(|best| best.trial.to_string()),
        study.last.as_deref().map(timestamp::minute_of_iso),
        study.owner.clone(),
        study.bytes.map(bytes_text),
    ];
    cells.map(|cell| cell.filter(|text| !text.is_empty()).unwrap_or_else(|| "-".to_owned())).into()
}
