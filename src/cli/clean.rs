//! `wallaby clean`.

use super::{CommandResult, report, show};
use crate::error::{Code, Error};
use crate::format::text::bytes_text;
use crate::run::clean::{CleanPlan, CleanScope, SkipReason};
use crate::run::folder::{FolderError, RunFolder};
use crate::run::overview::runs_in;
use clap::Args;
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Delete files that finished runs no longer need; a dry run without --yes
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby clean
  wallaby clean --yes
  wallaby clean --all runs/digits-1 --yes

By default it deletes checkpoints and partitions, and keeps the best model, the journal and the \
result tables. With --all it deletes whole runs: all finished ones, or those you name. It never \
deletes files that Wallaby did not write, or touches a run that is in use. If any named run \
cannot be cleaned, nothing is deleted.")]
pub(super) struct CleanArgs {
    /// The runs to clean [default: all runs in the folder]
    #[arg(value_name = "RUN")]
    runs: Vec<PathBuf>,
    /// The folder that holds the runs
    #[arg(long, value_name = "DIR", default_value = "runs", conflicts_with = "runs")]
    dir: PathBuf,
    /// Delete whole runs
    #[arg(long)]
    all: bool,
    /// Delete the files instead of listing them
    #[arg(long)]
    yes: bool,
    /// Print a JSON array of objects: run, files, bytes, removed, why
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
}

/// A run and its deletion plan, or the reason to keep it.
struct PlannedRun {
    run: String,
    plan: Result<CleanPlan, SkipReason>,
}

pub(super) fn clean(args: &CleanArgs) -> CommandResult {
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
    let plans = runs.into_iter().filter_map(move |run| plan_run(run, extent, named).transpose());
    // Plan all named runs first, so that an error in any of them prevents every deletion.
    let plans: Box<dyn Iterator<Item = Result<PlannedRun, Error>>> = match named {
        true => Box::new(plans.collect::<Result<Vec<_>, _>>()?.into_iter().map(Ok)),
        false => Box::new(plans),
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

/// The runs, without duplicates.
fn deduplicate(runs: &[PathBuf]) -> Vec<RunFolder> {
    let mut seen = BTreeSet::new();
    let is_new = |run: &&PathBuf| seen.insert(run.canonicalize().unwrap_or((*run).clone()));
    runs.iter().filter(is_new).map(|run| RunFolder::at(run)).collect()
}

/// Plans the cleaning of a run. Returns `None` for a folder that is not a run, unless the user
/// named it.
fn plan_run(run: RunFolder, extent: CleanScope, named: bool) -> Result<Option<PlannedRun>, Error> {
    let path = run.path().display().to_string();
    match CleanPlan::new(run, extent) {
        // A run that the user named must not be skipped silently.
        Err(SkipReason::Unusable(error)) if named => Err(error),
        Err(SkipReason::Unusable(error)) if is_not_a_run(&error) => Ok(None),
        plan => Ok(Some(PlannedRun { run: path, plan })),
    }
}

/// Executes the plan if `yes` is set. Also returns the error if the deletion failed.
fn execute(planned: PlannedRun, yes: bool) -> (CleanResult, Option<Error>) {
    let PlannedRun { run, plan } = planned;
    let plan = match plan {
        Ok(plan) => plan,
        Err(stays) => return (CleanResult::kept(run, stays.to_string()), None),
    };
    let files = plan.files;
    let bytes = plan.bytes;
    match if yes { plan.remove() } else { Ok(()) } {
        Ok(()) => (CleanResult { run, files, bytes, removed: yes, kept_because: None }, None),
        Err(error) => (CleanResult::kept(run, format!("in part, {error}")), Some(error)),
    }
}

fn is_not_a_run(error: &Error) -> bool {
    matches!(error, Error::Folder(FolderError::NotARun { .. }))
}

impl CleanResult {
    fn kept(run: String, reason: String) -> Self {
        Self { run, files: 0, bytes: 0, removed: false, kept_because: Some(reason) }
    }

    fn text(&self, done: bool) -> String {
        let CleanResult { run, files, bytes, kept_because: reason, .. } = self;
        let verb = if done { "removed" } else { "would remove" };
        match reason {
            Some(reason) => format!("{run}: stays, {reason}\n"),
            None => format!("{run}: {verb} {files} files, {}\n", bytes_text(*bytes)),
        }
    }

    fn json(&self) -> Json {
        json!({
            "run": self.run, "files": self.files, "bytes": self.bytes, "removed": self.removed,
            "why": self.kept_because,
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
