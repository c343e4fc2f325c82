//! `wallaby clean`.

use super::{CommandResult, Force, connect, report, show};
use crate::cluster::ClusterArgs;
use crate::error::{Code, Error};
use crate::format::text::bytes_text;
use crate::format::timestamp;
use crate::run::clean::{CleanPlan, CleanScope, SkipReason};
use crate::run::folder::{FolderError, RUNS, RunFolder};
use crate::run::mirror::{MirrorCleaning, mirror_of, mirrors_under};
use crate::run::overview::runs_in;
use crate::service::Cleanable;
use clap::Args;
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use wallaby_core::spec::is_name;
use wallaby_mirror::Location;
use wallaby_train::Registry;

/// Delete files that finished studies no longer need; a dry run without --yes
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby clean
  wallaby clean --yes
  wallaby clean --all runs/digits-1 --yes
  wallaby clean --cluster my-cluster
  wallaby clean --mirror s3://bucket/runs

By default it deletes checkpoints and partitions, and keeps the best model, the journal and the \
result tables. With --all it deletes whole runs: all finished ones, or those you name. It never \
deletes files that Wallaby did not write, or touches a run that is in use. If any named run \
cannot be cleaned, nothing is deleted.

In a cluster or a mirror it deletes only checkpoints, and keeps those of the best and the top trials. \
A run's mirror is cleaned with the run. Without a folder of runs, it cleans the configured cluster.")]
pub(super) struct CleanArgs {
    /// The runs or cluster studies to clean [default: all]
    #[arg(value_name = "RUN")]
    runs: Vec<PathBuf>,
    /// The folder that holds the runs
    #[arg(long, value_name = "DIR", default_value = "runs", conflicts_with = "runs")]
    dir: PathBuf,
    /// Clean the runs in this mirror, even those whose folders are gone
    #[arg(long, value_name = "LOCATION", conflicts_with_all = ["runs", "dir", "all", "cluster"])]
    mirror: Option<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    force: Force,
    /// Delete whole runs; for a cluster study, see `wallaby delete`
    #[arg(long, conflicts_with = "cluster")]
    all: bool,
    /// Delete the files instead of listing them
    #[arg(long)]
    yes: bool,
    /// Print a JSON array of objects: run, files, bytes, removed, why, due
    #[arg(long)]
    json: bool,
}

/// The result of cleaning one run.
struct CleanResult {
    run: String,
    files: u64,
    bytes: u64,
    removed: bool,
    /// Why the run is kept, if it is.
    kept_because: Option<String>,
    /// When the cluster deletes these files unasked.
    due: Option<String>,
}

/// What to delete from a run, a mirror or a cluster study.
struct Planned {
    line: CleanResult,
    /// `None` if it stays.
    remove: Option<Box<dyn FnOnce() -> Result<(), Error>>>,
}

type Plans = Box<dyn Iterator<Item = Result<Planned, Error>>>;

pub(super) fn clean(args: &CleanArgs, registry: &Registry) -> CommandResult {
    let plans = match &args.mirror {
        Some(text) => {
            let invalid = || Error::Usage(format!("--mirror {text}: {}", Location::EXPECTED));
            let root = Location::parse(text, "".as_ref()).ok_or_else(invalid)?;
            Box::new(mirrors_under(&root)?.into_iter().map(|it| Ok(plan_mirror(&it))))
        }
        None if means_cluster(args)? => plan_cluster(args, registry)?,
        None => plan_runs(args)?,
    };
    let mut lines = Vec::new();
    let mut first_error = None;
    for planned in plans {
        let (line, failed) = execute(planned?, args.yes);
        if !args.json {
            show(&line.text(args.yes));
        }
        lines.push(line);
        first_error = first_error.or(failed);
    }
    if args.json {
        let lines: Json = lines.iter().map(CleanResult::json).collect();
        show(&format!("{lines:#}\n"));
    } else {
        print_total(&lines, args.yes);
    }
    first_error.map_or(Ok(Code::Done), Err)
}

/// A cluster that is only configured is meant if nothing on this machine is.
fn means_cluster(args: &CleanArgs) -> Result<bool, Error> {
    let is_study =
        |run: &PathBuf| run.to_str().is_some_and(is_name) && !run.join("run.json").exists();
    let is_local = match args.runs.is_empty() {
        true => args.dir.exists() || args.dir.as_os_str() != RUNS,
        false => !args.runs.iter().all(is_study),
    };
    let is_meant = args.cluster.is_named() || !is_local && args.cluster.config()?.is_some();
    if is_meant && args.all && !args.runs.is_empty() {
        let advice = "--all deletes run folders; `wallaby delete NAME` deletes a cluster study";
        return Err(Error::Usage(advice.to_owned()));
    }
    Ok(is_meant && !args.all)
}

fn plan_cluster(args: &CleanArgs, registry: &Registry) -> Result<Plans, Error> {
    let service = connect(&args.cluster, registry)?.forcing(args.force.force);
    let names: BTreeSet<String> = args.runs.iter().map(|run| run.display().to_string()).collect();
    let studies = service.cleanable(&Vec::from_iter(names))?;
    Ok(Box::new(studies.into_iter().map(move |Cleanable { study, amount, due }| {
        let (service, name) = (service.clone(), study.clone());
        let mut planned = Planned::new(study, amount.map(|it| (it, move || service.clean(&name))));
        planned.line.due = due.map(timestamp::iso);
        Ok(planned)
    })))
}

fn plan_mirror(location: &Location) -> Planned {
    let name = location.to_string();
    match MirrorCleaning::plan(location) {
        Ok(plan) => {
            let amount =
                |it: &MirrorCleaning| (it.checkpoints.len() as u64, it.checkpoints.values().sum());
            Planned::new(name, plan.map(|it| (amount(&it), || it.remove())).map_err(str::to_owned))
        }
        Err(error) => Planned {
            line: CleanResult::kept(name, error.to_string()),
            remove: Some(Box::new(|| Err(error))),
        },
    }
}

fn plan_runs(args: &CleanArgs) -> Result<Plans, Error> {
    let named = !args.runs.is_empty();
    let extent = match (args.all, named) {
        (false, _) => CleanScope::Blobs,
        (true, false) => CleanScope::EndedRun,
        (true, true) => CleanScope::AnyRun,
    };
    let runs = match named {
        true => deduplicate(&args.runs),
        false => runs_in(&args.dir)?,
    };
    let plans = runs.into_iter().flat_map(move |run| {
        let planned = plan_run(run.clone(), extent, named).transpose();
        let is_cleaned =
            extent == CleanScope::Blobs && matches!(&planned, Some(Ok(it)) if it.remove.is_some());
        let mirror = mirror_of(&run).filter(|_| is_cleaned);
        planned.into_iter().chain(mirror.map(|it| Ok(plan_mirror(&it))))
    });
    // Plan all named runs first, so that an error in any of them prevents every deletion.
    Ok(match named {
        true => Box::new(plans.collect::<Result<Vec<_>, _>>()?.into_iter().map(Ok)),
        false => Box::new(plans),
    })
}

impl Planned {
    /// `plan` has the number of files and their size, and deletes them; or it says why they stay.
    fn new(
        run: String,
        plan: Result<((u64, u64), impl FnOnce() -> Result<(), Error> + 'static), String>,
    ) -> Self {
        match plan {
            Ok(((files, bytes), remove)) => Self {
                line: CleanResult {
                    run,
                    files,
                    bytes,
                    removed: false,
                    kept_because: None,
                    due: None,
                },
                remove: Some(Box::new(remove)),
            },
            Err(why) => Self { line: CleanResult::kept(run, why), remove: None },
        }
    }
}

/// The runs, without duplicates.
fn deduplicate(runs: &[PathBuf]) -> Vec<RunFolder> {
    let mut seen = BTreeSet::new();
    let is_new = |run: &&PathBuf| seen.insert(run.canonicalize().unwrap_or((*run).clone()));
    runs.iter().filter(is_new).map(|run| RunFolder::at(run)).collect()
}

/// Plans the cleaning of a run. Returns `None` for a folder that is not a run, unless the user
/// named it.
fn plan_run(run: RunFolder, extent: CleanScope, named: bool) -> Result<Option<Planned>, Error> {
    let path = run.path().display().to_string();
    match CleanPlan::new(run, extent) {
        // A run that the user named must not be skipped silently.
        Err(SkipReason::Unusable(error)) if named => Err(error),
        Err(SkipReason::Unusable(error)) if is_not_a_run(&error) => Ok(None),
        plan => {
            let plan = plan.map(|it| ((it.files, it.bytes), || it.remove()));
            Ok(Some(Planned::new(path, plan.map_err(|why| why.to_string()))))
        }
    }
}

/// Executes the plan if `yes` is set. Also returns the error if the deletion failed.
fn execute(Planned { line, remove }: Planned, yes: bool) -> (CleanResult, Option<Error>) {
    match remove.filter(|_| yes).map(|remove| remove()) {
        None => (line, None),
        Some(Ok(())) => (CleanResult { removed: true, due: None, ..line }, None),
        Some(Err(error @ Error::File { .. })) => {
            (CleanResult::kept(line.run, format!("in part, {error}")), Some(error))
        }
        Some(Err(error)) => (CleanResult::kept(line.run, error.to_string()), Some(error)),
    }
}

fn is_not_a_run(error: &Error) -> bool {
    matches!(error, Error::Folder(FolderError::NotARun { .. }))
}

impl CleanResult {
    fn kept(run: String, reason: String) -> Self {
        Self { run, files: 0, bytes: 0, removed: false, kept_because: Some(reason), due: None }
    }

    fn text(&self, done: bool) -> String {
        let CleanResult { run, files, bytes, kept_because: reason, .. } = self;
        let due = self.due.as_deref().map(timestamp::minute_of_iso);
        let due = due
            .map_or(String::new(), |at| format!("; cluster.clean_after cleans it at {at} (UTC)"));
        let verb = if done { "removed" } else { "would remove" };
        match reason {
            Some(reason) => format!("{run}: stays, {reason}{due}\n"),
            None => format!("{run}: {verb} {files} files, {}{due}\n", bytes_text(*bytes)),
        }
    }

    fn json(&self) -> Json {
        json!({
            "run": self.run, "files": self.files, "bytes": self.bytes, "removed": self.removed,
            "why": self.kept_because, "due": self.due,
        })
    }
}

fn print_total(lines: &[CleanResult], done: bool) {
    let bytes: u64 = lines.iter().map(|line| line.bytes).sum();
    show(&format!("{} in all\n", bytes_text(bytes)));
    if !done && bytes > 0 {
        report("nothing is removed yet; add --yes to do it");
    }
}
