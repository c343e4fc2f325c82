//! Shows a study on the terminal while it runs.

use super::conclusion::{Traceback, conclude};
use super::{CommandResult, LOG_VARIABLE, OutputMode, acknowledge, report, show};
use crate::api::requests::StudyRef;
use crate::error::{Code, Error};
use crate::format::text::times_epochs;
use crate::report::progress::{
    CompositeReporter, JsonReporter, LiveReporter, PlainReporter, ProgressReporter, QuietReporter,
    SharedTerminal, SlotActivity, event_now,
};
use crate::report::request;
use crate::report::traceback::OnFirstFailure;
use crate::run::code::python_host::{PythonHost, resume_advice};
use crate::run::open::OpenRun;
use crate::run::{code, inbox};
use crate::service::training::{Frontend, Runnable, restart_if_hung, train};
use crate::service::{Accepted, Service};
use clap::Args;
use std::io::{stderr, stdout};
use std::path::PathBuf;
use std::sync::Arc;
use wallaby_core::engine::Event;
use wallaby_core::study::Study;
use wallaby_data::diagnostic::counted;
use wallaby_train::Registry;

/// The flags of commands that may continue a run.
#[derive(Debug, Args)]
pub(super) struct ContinueArgs {
    /// Number of trials that train at once [default: from the study file]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub(super) slots: Option<u32>,
    #[command(flatten)]
    pub(super) changes: AcceptChanges,
    #[command(flatten)]
    output_mode: OutputMode,
}

#[derive(Debug, Args)]
pub(super) struct AcceptChanges {
    /// Continue with edited code or changed ranges, as a new revision of the study; finished trials stay
    #[arg(long)]
    pub(super) accept_changes: bool,
}

impl ContinueArgs {
    /// Runs the study, unless another process or a cluster does.
    pub(super) fn finish(&self, accepted: Accepted, registry: &Registry) -> CommandResult {
        match accepted.runnable {
            Some(runnable) => foreground(runnable, self.slots, self.output_mode, registry),
            None if self.output_mode.json || self.output_mode.quiet => {
                report(&accepted.ack.message);
                Ok(Code::Done)
            }
            None => acknowledge(&accepted.ack),
        }
    }
}

/// Runs a study in this process. An error gets a hint on how to resume.
pub(super) fn foreground(
    mut runnable: Runnable,
    slots: Option<u32>,
    output_mode: OutputMode,
    registry: &Registry,
) -> CommandResult {
    runnable.slots = slots.or(runnable.slots);
    let path = runnable.folder.path().to_owned();
    let name = StudyRef::Local(path.clone());
    let traceback = Traceback::new(Service::new(None, None, registry), name, output_mode);
    let view =
        Arc::new(Terminal { traceback: Some(traceback.clone()), ..Terminal::new(output_mode) });
    let folder = runnable.folder.clone();
    let concluded = |run: &OpenRun, study: &Study| {
        traceback.show(study);
        conclude(run, study, output_mode)
    };
    train(runnable, registry, view, concluded).or_else(|error: Error| {
        let flags = [
            (output_mode.quiet, "--quiet"),
            (output_mode.json, "--json"),
            (output_mode.plain, "--plain"),
        ];
        let flags: Vec<_> = flags.into_iter().filter(|flag| flag.0).map(|flag| flag.1).collect();
        let error = restart_if_hung(error, &path, &flags);
        report(&error.to_string());
        let resume = resume_advice(PythonHost::for_run(&folder).as_ref(), &path);
        if let Some(hint) = error.hint_with(&resume) {
            report(&hint);
        }
        Ok(error.code())
    })
}

pub(super) struct Terminal {
    output_mode: OutputMode,
    /// Where the live view is drawn, if there is one.
    stage: Option<SharedTerminal>,
    /// Shown as soon as a trial fails.
    traceback: Option<Traceback>,
}

impl Terminal {
    pub(super) fn new(output_mode: OutputMode) -> Self {
        // Log lines and the live view would overwrite each other.
        let is_live = !(output_mode.plain || output_mode.quiet || output_mode.json)
            && std::env::var_os(LOG_VARIABLE).is_none();
        let stage = is_live.then(SharedTerminal::from_stdout).flatten();
        Self { output_mode, stage, traceback: None }
    }

    pub(super) fn is_live(&self) -> bool {
        self.stage.is_some()
    }
}

/// What may have changed unnoticed since a study started, and where its code is if that is not here.
fn not_compared(study: &Study) -> String {
    let creation = &study.creation;
    let Some(project) = code::folder_of(&creation.spec.models) else { return String::new() };
    let is_here =
        |project: PathBuf| std::env::current_dir().is_ok_and(|here| project.starts_with(here));
    let place = match creation.manifest.code {
        Some(_) => "code from its snapshot; ".to_owned(),
        None if project.canonicalize().is_ok_and(is_here) => String::new(),
        None => format!("code in {}; ", project.display()),
    };
    format!(" ({place}not compared: installed packages, and data files that the code opens itself)")
}

impl Frontend for Terminal {
    fn started(&self, run: &OpenRun, trials: u64, epochs: u32) {
        let path = run.folder.path().display();
        let name = &run.study.creation.spec.name;
        let resumed = run.record_count > 1;
        let partitions = run.study.partitions();
        let slots = run.host.slots;
        let is_extended = inbox::pending(&run.folder).into_iter().flatten().any(|request| {
            matches!(request.event.bare(), Event::BudgetRequested(_) | Event::SteeringRequested(..))
        });
        let (start, verb) = match (resumed, is_extended) {
            (false, _) => ("new", "new study"),
            (true, false) => ("resumed", "resuming"),
            (true, true) => ("extended", "extending"),
        };
        let revision = match run.study.revision() {
            1 => String::new(),
            number => format!(", revision {number}"),
        };
        let caveat = if resumed { not_compared(&run.study) } else { String::new() };
        let creation = &run.study.creation;
        let stated = creation.stated.as_ref().filter(|_| !resumed);
        let request = stated.map(|stated| request::text(&creation.spec, &run.file, stated));
        if self.output_mode.json {
            report(&format!("{verb} {name} in {path}{revision}{caveat}"));
            show(&event_now(serde_json::json!({
                "event": if resumed { "run_resumed" } else { "run_started" }, "run": path.to_string(), "start": start,
                "study": name, "trials": trials, "epochs": epochs, "partitions": partitions, "slots": slots,
                "request": request,
            })));
        } else if !self.output_mode.quiet {
            let partitions = counted(partitions.into(), "partition", "partitions");
            let partitions = match run.study.visits_per_epoch() {
                visits if visits < run.study.partitions() => {
                    format!("{visits} of {partitions} each")
                }
                _ => partitions,
            };
            let is_script = run.study.creation.spec.workload().keeps_slots();
            let over = if is_script { String::new() } else { format!(" over {partitions}") };
            let epochs = times_epochs(epochs);
            let slots = counted(slots.into(), "slot", "slots");
            let size = match run.study.creation.spec.reinvests() && run.study.trials.is_empty() {
                true => crate::report::data_table::size_of(&run.study.creation.spec),
                false if run.study.creation.spec.reinvests() => format!("about {trials} trials"),
                false => counted(trials, "trial", "trials"),
            };
            show(&format!(
                "{verb} {name} in {path}{revision}: {size}{epochs}{over} on {slots}{caveat}\n{}",
                request.unwrap_or_default()
            ));
        }
        if let Some(terminal) = &self.stage {
            terminal.install_panic_hook();
        }
    }

    fn already_finished(&self, run: &OpenRun) {
        let name = &run.study.creation.spec.name;
        let path = run.folder.path().display();
        let caveat = not_compared(&run.study);
        let line =
            format!("{name} in {path} is already finished: these are its stored results{caveat}");
        if self.output_mode.json {
            report(&line);
        } else if !self.output_mode.quiet {
            show(&format!("{line}\n"));
        }
    }

    fn progress(
        &self,
        study: &Study,
        slots: u32,
        surroundings: SlotActivity,
    ) -> Box<dyn ProgressReporter> {
        let progress: Box<dyn ProgressReporter> = match &self.stage {
            Some(stage) => Box::new(LiveReporter::start(stage.clone(), study, slots, surroundings)),
            None if self.output_mode.json => Box::new(JsonReporter::new(stdout())),
            None if self.output_mode.quiet => Box::new(QuietReporter(stderr())),
            None => Box::new(PlainReporter::new(stdout())),
        };
        let stage = self.stage.clone();
        let show = self.traceback.clone().map(|traceback| {
            move |study: &Study| match stage {
                Some(stage) => stage.suspend(|| traceback.show(study)),
                None => traceback.show(study),
            }
        });
        Box::new(CompositeReporter(vec![progress, Box::new(OnFirstFailure(show))]))
    }

    fn suspend(&self, action: &dyn Fn()) {
        match &self.stage {
            Some(stage) => stage.suspend(action),
            None => action(),
        }
    }
}
