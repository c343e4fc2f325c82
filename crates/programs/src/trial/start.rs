//! Starts the process of a trial: its workspace, working directory, environment and command.

use super::TrialProcess;
use super::annotations::Annotator;
use super::capture::SaveHistory;
use super::fallback::Origin;
use super::marks::Marks;
use super::notice::{LATER_SAVE, TORN_SAVE};
use super::restart::Restart;
use super::snapshot::{Stored, takes_snapshots};
use super::storage::{Storage, Ticking};
use super::watch::Watch;
use crate::checkpoint::{Archive, Checkpoint, Moment};
use crate::environment::{self, Variables};
use crate::fork_server::{self, start_python};
use crate::listing::Listing;
use crate::metrics_file::MetricsFile;
use crate::private_directory::PrivateDirectory;
use crate::process::Process;
use crate::reports::Reports;
use crate::saves::Saves;
use crate::shared_files::TrialWrites;
use crate::workspace::{DurableFolder, Leftover, Workspace};
use crate::{Error, Job, interrupted, template};
use std::path::PathBuf;
use std::time::Instant;
use wallaby_core::compat::Rule;
use wallaby_core::workload::ProgramKind;

const DONOR_STATE: &str = "the command starts from the files of a trial with other hyperparameters; it must set its own \
    after loading, since an optimizer's state includes the learning rate";

/// Runs the command `$0`, and exits with 143 if the group got SIGTERM, even if the command handled it.
/// A pipeline (`$1`) needs `pipefail`, or `| tee` would hide a crash; SIGPIPE in it is no failure.
const WRAPPER: &str = r#"trap 'term=1' TERM
term=
if [ "$1" = true ] && command -v bash >/dev/null; then
  bash --posix -o pipefail -c "$0"; code=$?; [ $code != 141 ] || code=0
else
  sh -c "$0"; code=$?
fi
[ -z "$term" ] || code=143
exit $code"#;

/// The workspace of a new process, and what an earlier one has left in it.
pub(super) fn workspace(
    job: &Job<'_>,
    kind: ProgramKind,
    storage: &dyn Storage,
) -> Result<(Workspace, Leftover), Error> {
    let hosting = job.hosting;
    let mut workspace = Workspace::new(hosting)?;
    // An overlay would keep the writes to a folder within the project to itself.
    let is_overlaid = hosting.has_private_directory() && {
        let existing = hosting
            .folders
            .iter()
            .flat_map(|it| it.ancestors())
            .find_map(|it| it.canonicalize().ok());
        existing.unwrap_or_default().starts_with(working_directory(job, kind)?)
    };
    let is_durable = takes_snapshots(job, storage) && !is_overlaid;
    let Some(mut folder) = is_durable.then(|| DurableFolder::open(job)).flatten() else {
        return Ok((workspace, Leftover::Nothing));
    };
    let leftover = folder.leftover(storage.newest());
    let keeps_files = match leftover {
        Leftover::Checkpoint(_) => true,
        Leftover::Save => job.resumes_latest(),
        Leftover::Nothing | Leftover::Torn => false,
    };
    workspace.attach(folder, keeps_files).map_err(interrupted)?;
    Ok((workspace, leftover))
}

/// What tells a program, and its framework's callback, how it is to report and resume.
fn resuming_variables(job: &Job<'_>, epochs: u32) -> Variables {
    let hosting = job.hosting;
    let mut all = Vec::new();
    all.extend(job.donor().map(|donor| ("WALLABY_DONOR", donor.to_string())));
    if job.resumes() && hosting.follows(Rule::ExactResume) {
        all.push(("WALLABY_EXACT_RESUME", "1".to_owned()));
    }
    if hosting.follows(Rule::Snapshots) {
        let resumes =
            if job.resumes_latest() { "latest".to_owned() } else { job.resumes().to_string() };
        let budget = hosting.progress().map_or(epochs.into(), |axis| axis.mark(epochs));
        all.extend([("WALLABY_RESUMES", resumes), ("WALLABY_BUDGET", budget.to_string())]);
        all.extend(hosting.progress().map(|axis| ("WALLABY_PROGRESS", axis.name.clone())));
    }
    all.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

impl TrialProcess {
    pub(super) fn start(
        job: &Job<'_>,
        kind: ProgramKind,
        (mut workspace, leftover): (Workspace, Leftover),
        before: &Checkpoint,
        storage: &dyn Storage,
        epochs: u32,
    ) -> Result<Self, Error> {
        let hosting = job.hosting;
        let lease = hosting.machine().lease(job)?;
        let is_leftover = job.resumes_latest() && matches!(leftover, Leftover::Save);
        let is_restored = job.resumes_latest() || job.resumes() && !before.is_inexact;
        if is_restored && !is_leftover && (before.reports > 0 || before.occasion.is_some()) {
            let source = Ticking(storage.open_previous()?, || job.show_activity());
            let order = hosting.history.as_ref().and_then(|it| it.file_order.as_deref());
            workspace.restore(Archive::open(source, Moment::End)?, order.unwrap_or_default())?;
        }
        let listing = Listing::of(&workspace.files());
        match &mut workspace.durable {
            Some(folder) if is_leftover => folder.write(),
            Some(folder) => folder.note_stored(storage.newest(), &listing),
            None => {}
        }
        let restart = Restart::new(before, is_restored);
        let (epoch, evaluations) =
            if is_restored { (before.reports, restart.evaluations) } else { (0, 0) };
        let history = SaveHistory::new(Saves::of(&workspace.files()));
        let (listener, path) = workspace.socket()?;
        let mut variables = environment::of_trial(job, &workspace, &lease);
        variables.insert("WALLABY_REPORT".into(), path.into());
        variables.insert("WALLABY_EPOCH".into(), evaluations.to_string().into());
        variables.extend(resuming_variables(job, epochs));
        variables.extend(environment::rendezvous_port());
        let mut reports = Reports::new(job, kind == ProgramKind::Command, epochs)?;

        let directory = working_directory(job, kind)?;
        if hosting.has_private_directory() {
            let (private, warning) = PrivateDirectory::new(job, &directory, &workspace)?;
            workspace.private = Some(private);
            if let Some(warning) = warning {
                reports.warn(warning);
            }
        }
        let resumed = Some(before)
            .filter(|it| is_restored && (is_leftover || it.reports > 0 || it.occasion.is_some()));
        reports.prepare(resumed, MetricsFile::new(job, &workspace, &directory, resumed));
        match leftover {
            Leftover::Save if !is_leftover => reports.warn(LATER_SAVE.to_owned()),
            Leftover::Torn => reports.warn(TORN_SAVE.to_owned()),
            _ => {}
        }
        if kind == ProgramKind::Command
            && job.donor().is_some_and(|donor| donor != job.hyperparameters())
        {
            reports.warn(DONOR_STATE.to_owned());
        }
        let writes = TrialWrites::begin(job, &directory, &workspace, &mut variables)?;
        let mut process = if kind == ProgramKind::Command {
            start_command(job, workspace, variables)?
        } else {
            start_python(job.code(kind), job, workspace, None, variables)?
        };
        for (file, version) in &process.workspace.restored {
            if let Some(version) = version.get() {
                storage.name_part(file.offset..file.offset + file.bytes, version);
            }
        }
        writes.set_process(process.id());
        process.grace = hosting.grace();
        process.workspace.keep_files(false);
        let is_watched = job.resumes_latest() && takes_snapshots(job, storage);
        process.awaits_descendants = is_watched;
        Ok(Self {
            owner: (hosting.study(), hosting.trial),
            epoch,
            restart,
            origin: Origin::new(job, before, is_leftover),
            marks: hosting.progress().map(|axis| Marks::new(axis, before)),
            watch: is_watched.then(|| Watch::new(&listing)),
            terminating: is_watched.then(|| hosting.machine().termination_flag()),
            notice: None,
            scoring: Default::default(),
            stored: Stored::new(
                before.reports,
                if is_leftover { Listing::default() } else { listing.clone() },
            ),
            captured: listing,
            started: Instant::now(),
            history,
            reports,
            annotator: Annotator::default(),
            unusable_result: None,
            listener,
            blocked: None,
            writes,
            process,
            lease,
        })
    }
}

/// A fork of the calling script has that script's directory, in which Wallaby was started.
fn working_directory(job: &Job<'_>, kind: ProgramKind) -> Result<PathBuf, Error> {
    if kind != ProgramKind::Command && fork_server::caller(job.hosting).is_some() {
        return std::env::current_dir().map_err(interrupted);
    }
    let folder = job.folder()?;
    // If it is missing, starting the process says so.
    Ok(folder.canonicalize().unwrap_or(folder))
}

fn start_command(
    job: &Job<'_>,
    workspace: Workspace,
    mut variables: Variables,
) -> Result<Process, Error> {
    let filled = template::fill_for(job).map_err(Error::Failed)?;
    variables.extend(filled.variables.into_iter().map(|(name, value)| (name.into(), value.into())));
    let (other_ranks, path) = workspace.append_file("ranks")?;
    variables.insert("WALLABY_RANK_OUTPUT".into(), path.into());
    let arguments = ["sh", "-c", WRAPPER, &filled.command, &filled.has_pipe.to_string()];
    let mut process = Process::spawn(&arguments.map(Into::into), job, workspace, None, variables)?;
    process.output.add_other_ranks(other_ranks);
    Ok(process)
}
