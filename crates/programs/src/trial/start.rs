//! Starts the process of a trial: its workspace, working directory, environment and command.

use super::TrialProcess;
use super::annotations::Annotator;
use super::capture::SaveHistory;
use super::storage::{Storage, WithHeartbeat};
use crate::checkpoint::{Archive, Checkpoint, Moment};
use crate::environment::{self, Variables};
use crate::fork_server::{self, start_python};
use crate::private_directory::PrivateDirectory;
use crate::process::Process;
use crate::reports::Reports;
use crate::saves::Saves;
use crate::shared_files::TrialWrites;
use crate::workspace::Workspace;
use crate::{Error, Job, interrupted, template};
use std::path::PathBuf;
use std::time::Instant;
use wallaby_core::compat::Rule;
use wallaby_core::workload::ProgramKind;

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

impl TrialProcess {
    pub(super) fn start(
        job: &Job<'_>,
        kind: ProgramKind,
        before: &Checkpoint,
        storage: &dyn Storage,
        epochs: u32,
    ) -> Result<Self, Error> {
        let hosting = job.hosting;
        let lease = hosting.machine().lease(job)?;
        let mut workspace = Workspace::new(hosting)?;
        let epoch = if job.resumes() && !before.is_inexact { before.reports } else { 0 };
        if epoch > 0 {
            let source = WithHeartbeat(job, storage.open_previous()?);
            let order = hosting.history.as_ref().and_then(|it| it.file_order.as_deref());
            workspace.restore(Archive::open(source, Moment::End)?, order.unwrap_or_default())?;
        }
        let history = SaveHistory::new(Saves::of(&workspace.files()));
        let (listener, path) = workspace.socket()?;
        let mut variables = environment::of_trial(job, &workspace, &lease);
        variables.insert("WALLABY_REPORT".into(), path.into());
        variables.insert("WALLABY_EPOCH".into(), epoch.to_string().into());
        variables
            .extend(job.donor().map(|donor| ("WALLABY_DONOR".into(), donor.to_string().into())));
        if job.resumes() && hosting.follows(Rule::ExactResume) {
            variables.insert("WALLABY_EXACT_RESUME".into(), "1".into());
        }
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
        let writes = TrialWrites::begin(job, &directory, &workspace, &mut variables)?;
        let mut process = if kind == ProgramKind::Command {
            start_command(job, workspace, variables)?
        } else {
            start_python(job.code(kind), job, workspace, None, variables)?
        };
        writes.as_ref().inspect(|writes| writes.set_process(process.id()));
        process.grace = hosting.grace();
        Ok(Self {
            owner: (hosting.study(), hosting.trial),
            epoch,
            is_new: true,
            started: Instant::now(),
            history,
            reports,
            annotator: Annotator::default(),
            unusable_result: None,
            listener,
            blocked: None,
            writes,
            process,
            _lease: lease,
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
