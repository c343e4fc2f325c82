//! `wallaby run FILE`.

use super::foreground::{AcceptChanges, foreground};
use super::read_progress::progress_callback;
use super::ui::parent_folder;
use super::{CommandResult, OutputMode, Overrides, report, show};
use crate::api::requests::StudyRef;
use crate::error::Error;
use crate::run::choose::candidates;
use crate::run::folder::RUNS;
use crate::run::launch::read_study;
use crate::run::mirror::restore_runs;
use crate::service::{Ensured, RunPlacement, Service};
use crate::web::Server;
use clap::Args;
use std::path::{Path, PathBuf};
use wallaby_core::workload::ProgramKind;
use wallaby_train::Registry;

/// Run a study, or resume its unfinished run
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby run examples/digits.toml
  wallaby run examples/digits.toml --set search.policy=asha --set budget.trials=64 --run /tmp/asha

Ctrl-C pauses the study within seconds; a second Ctrl-C exits immediately. Rerun \
the same command to resume, also after a crash.")]
pub(super) struct RunArgs {
    /// The study file (TOML, or JSON if it ends in .json), or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    overrides: Overrides,
    /// The run folder [default: runs/<study>-<number>]
    #[arg(long, value_name = "DIR")]
    run: Option<PathBuf>,
    /// The folder that holds the runs [default: runs]
    #[arg(long, value_name = "DIR", conflicts_with = "run")]
    dir: Option<PathBuf>,
    /// Start a new run even if an unfinished one exists
    #[arg(long, conflicts_with = "accept_changes")]
    new: bool,
    #[command(flatten)]
    changes: AcceptChanges,
    /// For `wallaby.run`: start, resume or extend the study at --run, whose name identifies its
    /// code
    #[arg(long, hide = true, requires = "run", conflicts_with = "new")]
    ensure: bool,
    /// Open the dashboard in a browser while the study runs
    #[arg(long)]
    open: bool,
    #[command(flatten)]
    output_mode: OutputMode,
}

pub(super) fn run(args: &RunArgs, registry: &Registry) -> CommandResult {
    let file = read_study(&args.file, &args.overrides.to_list(), registry)?;
    let service = Service::new(args.dir.clone(), None, registry)
        .accepting_changes(args.changes.accept_changes);
    let runs = args.dir.as_deref().unwrap_or(Path::new(RUNS));
    let mut run = restore_runs(&file, args.run.as_deref(), runs, args.new)?.or(args.run.clone());
    let ensured = match run.clone() {
        Some(first) if args.ensure => Some(service.ensure(&file, &StudyRef::Local(first))?),
        _ if args.changes.accept_changes => {
            match candidates(&file.name, run.as_deref(), runs)?.first() {
                Some(newest) => {
                    service.continue_with(&file, &StudyRef::Local(newest.path().to_owned()))?
                }
                None => None,
            }
        }
        _ => None,
    };
    let runnable = match ensured {
        Some(Ensured::Exists(_, Some(mut runnable))) => {
            runnable.restate(&file);
            // `wallaby.run` compares the files of a function or class itself.
            runnable.has_checked_files = args.ensure
                && file.models.0.iter().all(|model| ProgramKind::Command.code(model).is_none());
            runnable
        }
        Some(Ensured::Exists(study, None)) => {
            return Err(Error::Usage(format!("{study} is extended, but another process runs it")));
        }
        other => {
            if let Some(Ensured::Start(study) | Ensured::Restore(study)) = other {
                let numbered = Some(study.to_string().into());
                if std::mem::replace(&mut run, numbered) != run {
                    restore_runs(&file, run.as_deref(), runs, false)?;
                }
            }
            let placement = RunPlacement { run: run.as_deref(), new: args.new };
            let (runnable, table) = service.start(file, &placement, progress_callback())?;
            if let Some(table) = table
                && !args.output_mode.quiet
                && !args.output_mode.json
            {
                show(&(table + "\n"));
            }
            runnable
        }
    };
    let page = args.open.then(|| open_dashboard(runnable.folder.path(), registry)).transpose()?;
    let outcome = foreground(runnable, None, args.output_mode, registry);
    if let Some(server) = page {
        server.finish();
    }
    outcome
}

/// Serves the dashboard until this process exits, and opens the run in a browser.
fn open_dashboard(run: &Path, registry: &Registry) -> Result<Server, Error> {
    let page = Server::start(&parent_folder(run), None, 0, registry)?;
    report(&page.address(Some(run)));
    page.open(Some(run));
    Ok(page)
}
