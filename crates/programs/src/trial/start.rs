//! Starts the process of a trial: its workspace, working directory, environment and command.

use super::TrialProcess;
use super::annotations::Annotator;
use super::storage::{Storage, Ticking};
use crate::checkpoint::{Archive, Moment};
use crate::environment::{self, Variables};
use crate::fork_server::{self, start_python};
use crate::listing::list;
use crate::metrics_file::MetricsFile;
use crate::private_directory::PrivateDirectory;
use crate::process::Process;
use crate::reads::WatchedSaves;
use crate::reports::Reports;
use crate::workspace::{DurableFolder, Workspace};
use crate::{Error, Job, interrupted, template};
use rustix::process::Signal;
use std::path::PathBuf;
use std::time::Instant;
use wallaby_contract::folder::{Leftover, Listing, ModelSaves, PrintHistory, SaveDetector};
use wallaby_contract::{Contract, Fault, Report, Start, StartFolder, Terms, Unit};
use wallaby_core::spec::EPOCHS;
use wallaby_core::unit::Discard;
use wallaby_core::workload::ProgramKind;

const DONOR_STATE: &str = "the command starts from the files of a trial with other hyperparameters; it must set its own \
    after loading, since an optimizer's state includes the learning rate";

const UNREAD: &str = "Wallaby was killed before it had read the program's last values, and they cannot be \
    placed without earlier ones that have an epoch or step, so the program goes back and repeats them";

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

/// The workspace of a new process, and what it is to start with.
pub(super) struct Prepared {
    pub(super) workspace: Workspace,
    pub(super) leftover: Leftover,
    terms: Terms,
    unit: Unit,
    start: Start,
    /// Says where the files are that it does not get.
    set_aside: Option<String>,
    /// What the last process had printed, and Wallaby had not read when it died.
    unread: String,
}

pub(super) fn prepare(
    job: &Job<'_>,
    kind: ProgramKind,
    unit: Unit,
    storage: &dyn Storage,
) -> Result<Prepared, Error> {
    let (hosting, terms) = (job.hosting, job.terms(storage.is_durable()));
    let mut workspace = Workspace::new(hosting)?;
    let mut folder = terms.is_durable.then(|| DurableFolder::open(job)).flatten();
    let may_skip_epoch = terms.may_run_ahead(unit.epochs);
    let leftover = folder
        .as_mut()
        .map_or(Leftover::Nothing, |it| it.leftover(storage.newest(), may_skip_epoch));
    let unread = folder.as_ref().map(DurableFolder::take_unread_output).unwrap_or_default();
    if let Some(folder) = folder.as_mut().filter(|_| may_skip_epoch && kind == ProgramKind::Command)
    {
        let reports = Reports::in_unread_output(job, unit.epochs, &unread);
        let is_recovered = reports.is_ok_and(|it| folder.add_unread(&terms, &unit.before, it));
        if !is_recovered {
            repeat_unread(folder, &unit, &leftover)?;
        }
    }
    let start = Start::plan(&terms, &unit, &leftover);
    let mut set_aside = None;
    if let Some(mut folder) = folder {
        let keeps_files =
            matches!(leftover, Leftover::Checkpoint(_)) || start.folder == StartFolder::AsLeft;
        if start.sets_aside && !keeps_files {
            set_aside = folder.set_aside(false);
        }
        workspace.attach(folder, keeps_files).map_err(interrupted)?;
    }
    Ok(Prepared { workspace, leftover, terms, unit, start, set_aside, unread })
}

/// Gives up the saves that follow the last recorded epoch, since their reports cannot be recovered.
fn repeat_unread(
    folder: &mut DurableFolder,
    unit: &Unit,
    leftover: &Leftover,
) -> Result<(), Fault> {
    let discard = match leftover {
        Leftover::Save { .. } | Leftover::Stored { .. } if unit.before.occasion.is_some() => {
            Discard::Epoch
        }
        Leftover::Save { .. } => Discard::Unstored,
        _ => return Ok(()),
    };
    let why = [UNREAD.to_owned()].into_iter().chain(folder.set_aside(false));
    Err(Fault::Discarded(discard, why.collect::<Vec<_>>().join("; ")))
}

/// What tells a program, and its framework's callback, how it is to report and resume.
fn resuming_variables(job: &Job<'_>, epochs: u32) -> Variables {
    let hosting = job.hosting;
    let mut all = Vec::new();
    all.extend(job.donor().map(|donor| ("WALLABY_DONOR", donor.to_string())));
    let resumes =
        if job.resumes_latest() { "latest".to_owned() } else { job.resumes().to_string() };
    let budget = hosting.progress().map_or(epochs.into(), |axis| axis.mark(epochs));
    let has_budget = epochs < *EPOCHS.end() || hosting.is_dynamic();
    all.push(("WALLABY_RESUMES", resumes));
    all.extend(has_budget.then(|| ("WALLABY_BUDGET", budget.to_string())));
    all.extend(hosting.progress().map(|axis| ("WALLABY_PROGRESS", axis.name.clone())));
    all.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

impl TrialProcess {
    pub(super) fn start(
        job: &Job<'_>,
        kind: ProgramKind,
        prepared: Prepared,
        storage: &dyn Storage,
    ) -> Result<Self, Error> {
        let Prepared { mut workspace, terms, unit, start, set_aside, unread, .. } = prepared;
        let hosting = job.hosting;
        let lease = hosting.machine().lease(job)?;
        if start.folder == StartFolder::Restored {
            let source = Ticking(storage.open_previous()?, || job.show_activity());
            let order = hosting.history.as_ref().and_then(|it| it.file_order.as_deref());
            workspace.restore(Archive::open(source, Moment::End)?, order.unwrap_or_default())?;
        }
        let is_resumed = start.is_resumed(&unit) || start.folder == StartFolder::AsLeft;
        let directory = working_directory(job, kind)?;
        if hosting.has_private_directory() && directory.is_dir() {
            let is_fresh = start.folder == StartFolder::Empty;
            workspace.private = Some(PrivateDirectory::new(job, &directory, &workspace, is_fresh)?);
        }
        let listing = workspace.list();
        let watched = (terms.resumes_latest() && unit.before.is_unnumbered()).then(|| {
            let paths = listing.0.keys().map(|it| workspace.locate(it).display().to_string());
            WatchedSaves::new(&workspace.files(), &Vec::from_iter(&paths.collect::<Vec<_>>()))
        });
        let (listener, path) = workspace.socket()?;
        let port = environment::free_port();
        let mut variables = environment::of_trial(job, &workspace, &lease);
        variables.insert("WALLABY_REPORT".into(), path.into());
        let (steps, path) = super::steps::OptimizerSteps::new(&workspace)?;
        variables.insert("WALLABY_STEP_TIMES".into(), path.into());
        variables.insert("WALLABY_EPOCH".into(), start.evaluations.to_string().into());
        if workspace.private.is_some() && !hosting.is_foreign {
            variables.extend(environment::own_temporary_folder(hosting, &workspace));
        }
        variables.extend(resuming_variables(job, unit.epochs));
        variables.extend(port.into_iter().flat_map(environment::rendezvous_variables));
        let mut reports = Reports::new(job, kind == ProgramKind::Command, unit.epochs)?;
        set_aside.into_iter().for_each(|place| reports.warn(place));

        let resumed = is_resumed.then_some(&unit.before);
        reports.prepare(resumed, MetricsFile::new(job, &workspace, &directory, resumed));
        if terms.may_run_ahead(unit.epochs) {
            let mut all: Vec<_> = unit.before.carried().filter(|_| !unit.is_clone).collect();
            let noted = workspace.durable.iter().flat_map(|it| it.unrecorded(storage.newest()));
            let is_new = |it: &Report| {
                all.iter().all(|other| other.position != it.position || other.metrics != it.metrics)
            };
            all.extend(noted.filter(is_new).collect::<Vec<_>>());
            reports.recover(all.into_iter());
        }
        if is_resumed && terms.is_open(unit.epochs) {
            reports.resume_headings(&unit.before);
        }
        if let Some(folder) = &mut workspace.durable {
            let stored = (!start.has_unstored_save).then_some(&listing);
            folder.note_stored(storage.newest(), stored, usize::MAX);
        }
        if kind == ProgramKind::Command
            && job.donor().is_some_and(|donor| donor != job.hyperparameters())
        {
            reports.warn(DONOR_STATE.to_owned());
        }
        let mut process = if kind == ProgramKind::Command {
            let folder = list(&workspace.files());
            start_command(job, workspace, &folder, None, variables)?
        } else {
            start_python(job.code(kind), job, workspace, None, variables, None)?
        };
        if reports.has_next() {
            // The reports that a crash has left unrecorded get the files as it has left them.
            process.signal(Signal::STOP);
        }
        if !unread.is_empty() {
            process
                .output
                .log(format!("wallaby: the last process had also printed:\n{unread}").as_bytes());
        }
        for (file, version) in &process.workspace.restored {
            if let Some(version) = version.get() {
                storage.name_part(file.offset..file.offset + file.bytes, version);
            }
        }
        process.grace = hosting.grace();
        process.workspace.keep_files(false);
        process.awaits_descendants = terms.resumes_latest() && terms.takes_snapshots();
        let started = Instant::now();
        let recorded = if start.has_unstored_save { Listing::default() } else { listing.clone() };
        Ok(Self {
            owner: (hosting.study(), hosting.trial),
            started,
            stored_epochs: unit.before.reports,
            cost: f64::INFINITY,
            models: ModelSaves::new(&recorded, unit.before.reports),
            is_exact: None,
            has_stored_large: false,
            contract: Contract::new(terms, unit, &start, listing.clone()),
            watched: watched.flatten(),
            at_report: None,
            prints: PrintHistory::new(listing.clone()),
            last_unreported: started,
            keeps_file_open: false,
            may_save: None,
            silent_at: None,
            held_since: None,
            last_hold: None,
            steps,
            detector: process.awaits_descendants.then(|| SaveDetector::new(started, &listing)),
            listing,
            preemption: super::Preemption::None,
            grace: None,
            dies_on_sigterm: false,
            at_signal: Listing::default(),
            terminating: Some(hosting.machine().termination_flag()),
            reports,
            annotator: Annotator::default(),
            unusable_result: None,
            listener,
            blocked: None,
            ranks: (port, None),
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

/// `shards` are the training and validation shards of a command that hops.
pub(crate) fn start_command(
    job: &Job<'_>,
    workspace: Workspace,
    folder: &Listing,
    shards: Option<&[Vec<PathBuf>; 2]>,
    mut variables: Variables,
) -> Result<Process, Error> {
    let filled = template::fill_for(job, &workspace, folder, shards).map_err(Error::Failed)?;
    variables.extend(filled.variables.into_iter().map(|(name, value)| (name.into(), value.into())));
    let (other_ranks, path) = workspace.append_file("ranks")?;
    variables.insert("WALLABY_RANK_OUTPUT".into(), path.into());
    let arguments = ["sh", "-c", WRAPPER, &filled.command, &filled.has_pipe.to_string()];
    let mut process = Process::spawn(&arguments.map(Into::into), job, workspace, None, variables)?;
    process.has_wrapper = true;
    for (name, path) in &filled.saves {
        process.output.log(format!("wallaby: {{{name}}} is {path}\n").as_bytes());
    }
    process.output.add_other_ranks(other_ranks);
    Ok(process)
}
