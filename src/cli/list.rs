//! `wallaby list`.

use super::{Outcome, show};
use crate::cluster::{ClusterArgs, block_on};
use crate::error::{Code, Error};
use crate::json;
use crate::moment;
use crate::overview::{Overview, State};
use crate::printed::{ListedBest, ListedStudy};
use crate::progress::number;
use crate::table::aligned;
use clap::Args;
use std::path::PathBuf;
use wallaby_actors::cluster::api_types::{StudyInfo, StudyPhase};
use wallaby_core::ids::Moment;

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
    /// Include archived studies, see `wallaby label`
    #[arg(long)]
    all: bool,
    /// Print a JSON array of objects: run, study, cluster, state, process, why, trials_ended,
    /// trials, done (0 to 1), seconds, best (trial, objective, metric), curve (pairs of trial count
    /// and best objective), label (by, note, tags, archived, trials), priority, slots (in use),
    /// began, last
    #[arg(long)]
    json: bool,
}

pub(super) fn list(args: &ListArgs) -> Outcome {
    let dir = args.dir.clone().unwrap_or_else(|| "runs".into());
    let only_cluster = args.dir.is_none() && args.cluster.is_named();
    let runs = if only_cluster { Vec::new() } else { Overview::all_in(&dir, args.all)? };
    let mut studies = studies(args);
    if !args.all {
        studies.iter_mut().for_each(|studies| studies.retain(|study| !study.label.archived));
    }
    let none = Vec::new();
    let known = studies.as_ref().unwrap_or(&none);
    if args.json {
        show(&json_of(&runs, known));
    } else if runs.is_empty() && known.is_empty() {
        let place = if only_cluster { "the cluster".to_owned() } else { dir.display().to_string() };
        let maker = if only_cluster { "submit" } else { "run" };
        show(&format!("no runs in {place}; `wallaby {maker} FILE` makes one\n"));
    } else {
        let head = ["run", "study", "state", "trials", "best", "trial", "last"];
        let head = head.map(str::to_owned).to_vec();
        let rows = runs.iter().map(row).chain(known.iter().map(study_row));
        show(&aligned(&std::iter::once(head).chain(rows).collect::<Vec<_>>()));
        runs.iter().for_each(explain);
        for study in known.iter().filter(|study| study.phase != StudyPhase::Ended) {
            why(study)
                .iter()
                .for_each(|why| super::report(&format!("{} waits: {why}", study.name)));
        }
    }
    // What there is here was shown all the same.
    studies.map(|_| Code::Done)
}

/// For scripts.
pub(crate) fn json_of(runs: &[Overview], studies: &[StudyInfo]) -> String {
    let all = runs.iter().map(Overview::printed).chain(studies.iter().map(printed));
    json::text(all.collect::<Vec<_>>())
}

/// The studies of the cluster, if one is meant.
fn studies(args: &ListArgs) -> Result<Vec<StudyInfo>, Error> {
    if args.dir.is_some() && !args.cluster.is_named() {
        return Ok(Vec::new());
    }
    match args.cluster.client_if_any()? {
        Some(client) => block_on(async { Ok(client.studies().await?) }),
        None => Ok(Vec::new()),
    }
}

/// With the fields of a run; `null` where the cluster does not tell.
fn printed(study: &StudyInfo) -> ListedStudy {
    let metric = study.metric.clone();
    ListedStudy {
        run: study.name.clone(),
        study: study.name.clone(),
        cluster: true,
        state: study.phase.word(),
        process: None,
        why: why(study),
        trials_ended: Some(study.trials_done),
        trials: Some(study.trials_max),
        done: Some(study.done),
        seconds: Some(study.seconds),
        best: study.best.map(|it| ListedBest { trial: it.trial, objective: it.objective, metric }),
        curve: Some(study.curve.clone()),
        label: study.label.clone(),
        priority: Some(study.priority),
        slots: Some(study.slots_in_use),
        began: Some(moment::iso(Moment(study.created_at))),
        last: None,
    }
}

/// Why a study stands still, or gets no further.
fn why(study: &StudyInfo) -> Option<String> {
    study.cause.clone().or_else(|| Some(study.causes.first()?.words.clone()))
}

fn study_row(study: &StudyInfo) -> Vec<String> {
    let dash = || "-".to_owned();
    vec![
        study.name.clone(),
        "in the cluster".to_owned(),
        study.phase.to_string(),
        format!("{}/{}", study.trials_done, study.trials_max),
        study.best.map_or_else(dash, |best| {
            format!("{} {}", study.metric, number(best.objective)).trim_start().to_owned()
        }),
        study.best.map_or_else(dash, |best| best.trial.to_string()),
        dash(),
    ]
}

fn row(run: &Overview) -> Vec<String> {
    let dash = || "-".to_owned();
    let progress = run.progress.as_ref();
    let best = progress.and_then(|progress| progress.best.map(|best| (&progress.metric, best)));
    vec![
        run.folder.path().display().to_string(),
        if run.study.is_empty() { dash() } else { run.study.clone() },
        run.state.word().to_owned(),
        progress.map_or_else(dash, |progress| format!("{}/{}", progress.ended, progress.trials)),
        best.map_or_else(dash, |(metric, (_, value))| format!("{metric} {}", number(value))),
        best.map_or_else(dash, |(_, (trial, _))| trial.to_string()),
        progress.map_or_else(dash, |progress| moment::minute(progress.last)),
    ]
}

/// A word in the table is not enough where something is wrong.
fn explain(run: &Overview) {
    if let State::Unreadable(why) = &run.state {
        super::report(why);
    }
}
