//! Shows a study on the terminal while it runs.

use super::conclusion::conclude;
use super::{LOG, Manner, Outcome, acknowledge, report, show};
use crate::error::{Code, Error};
use crate::report::progress::{
    Events, Live, Plain, Progress, Stage, Surroundings, Warnings, event_now,
};
use crate::run::code::python_host::{PythonHost, resume_advice};
use crate::run::open::OpenRun;
use crate::service::Accepted;
use crate::service::training::{Runnable, View, restart_if_hung, train};
use clap::Args;
use std::io::{stderr, stdout};
use std::sync::Arc;
use wallaby_core::study::Study;
use wallaby_data::mistake::counted;
use wallaby_train::Registry;

/// The flags of commands that may continue a run.
#[derive(Debug, Args)]
pub(super) struct Continuation {
    /// Number of concurrent units [default: from the study file]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub(super) slots: Option<u32>,
    #[command(flatten)]
    manner: Manner,
}

impl Continuation {
    /// Runs the study, unless another process or a cluster does.
    pub(super) fn finish(&self, accepted: Accepted, registry: &Registry) -> Outcome {
        match accepted.runnable {
            Some(runnable) => foreground(runnable, self.slots, self.manner, registry),
            None if self.manner.json || self.manner.quiet => {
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
    manner: Manner,
    registry: &Registry,
) -> Outcome {
    runnable.slots = slots.or(runnable.slots);
    let path = runnable.folder.path().to_owned();
    let view = Arc::new(Terminal::new(manner));
    let folder = runnable.folder.clone();
    train(runnable, registry, view, |run, study| conclude(run, study, manner)).or_else(
        |error: Error| {
            let flags =
                [(manner.quiet, "--quiet"), (manner.json, "--json"), (manner.plain, "--plain")];
            let flags: Vec<_> = flags.into_iter().filter(|it| it.0).map(|it| it.1).collect();
            let error = restart_if_hung(error, &path, &flags);
            report(&error.to_string());
            let resume = resume_advice(PythonHost::of_run(&folder).as_ref(), &path);
            if let Some(hint) = error.hint_with(&resume) {
                report(&hint);
            }
            Ok(error.code())
        },
    )
}

pub(super) struct Terminal {
    manner: Manner,
    /// Where the live view is drawn, if there is one.
    stage: Option<Stage>,
}

impl Terminal {
    pub(super) fn new(manner: Manner) -> Self {
        // Log lines and the live view would overwrite each other.
        let is_live =
            !(manner.plain || manner.quiet || manner.json) && std::env::var_os(LOG).is_none();
        Self { manner, stage: is_live.then(Stage::of_stdout).flatten() }
    }

    pub(super) fn is_live(&self) -> bool {
        self.stage.is_some()
    }
}

impl View for Terminal {
    fn started(&self, run: &OpenRun, trials: u64, epochs: u32) {
        let path = run.folder.path().display();
        let name = &run.study.creation.spec.name;
        let resumed = run.recorded > 1;
        let partitions = run.study.partitions();
        let slots = run.site.slots;
        if self.manner.json {
            show(&event_now(serde_json::json!({
                "event": if resumed { "run_resumed" } else { "run_started" }, "run": path.to_string(),
                "study": name, "trials": trials, "epochs": epochs, "partitions": partitions, "slots": slots,
            })));
        } else if !self.manner.quiet {
            let verb = if resumed { "resuming" } else { "running" };
            let partitions = counted(partitions.into(), "partition", "partitions");
            let slots = counted(slots.into(), "slot", "slots");
            show(&format!(
                "{verb} {name} in {path}: {trials} trials × {epochs} epochs over {partitions} on {slots}\n"
            ));
        }
        self.stage.iter().for_each(Stage::make_way_for_panics);
    }

    fn progress(&self, study: &Study, slots: u32, around: Surroundings) -> Box<dyn Progress> {
        match &self.stage {
            Some(stage) => Box::new(Live::start(stage.clone(), study, slots, around)),
            None if self.manner.json => Box::new(Events(stdout())),
            None if self.manner.quiet => Box::new(Warnings(stderr())),
            None => Box::new(Plain::new(stdout())),
        }
    }

    fn aside(&self, action: &dyn Fn()) {
        match &self.stage {
            Some(stage) => stage.aside(action),
            None => action(),
        }
    }
}
