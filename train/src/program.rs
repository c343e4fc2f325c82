//! The parameters that a study file may give users' programs: `command` and `function` here, `python`
//! and `worker` below.
//!
//! Studies run on the executors of `wallaby_programs`. The training methods here are thin wrappers
//! around the same code, for callers of [`Family`] such as [`crate::conformance`].

mod workers;

use crate::family::{Family, Metrics, Trained, Unit};
use crate::settings::Settings;
use crate::{SCHEDULE_EPOCHS, UnitError};
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::program::ProgramOutput;
use wallaby_data::{PartitionRows, Problem, Task};
use wallaby_programs::checkpoint::Checkpoint;
pub use wallaby_programs::template::quoted;
use wallaby_programs::{Error, Job, RESUMES, trial};
pub use wallaby_programs::{FOLDER, Hosting, is_about_program, is_inside};
pub(crate) use workers::worker_rows;
pub use workers::{Workers, described, described_with};

const COMMAND: &str =
    "The command to run; {learning_rate} is replaced by that hyperparameter's value.";
const FUNCTION: &str = "The file and name of a Python function, such as `train.py:objective`. It takes the \
     configuration and returns the metric.";
const WORKING_DIRECTORY: &str = "Working directory; default: the folder of the study file.";
const EPOCHS: &str = "Number of epochs in a full trial.";
const FROM_FILES: &str = "Whether a restarted program resumes from its checkpoint in `$WALLABY_FOLDER` instead of \
     starting from scratch.";
const OTHERS: &str = "Any other hyperparameter, passed to your code.";

/// A family whose trials are processes.
#[derive(Debug)]
pub struct Program {
    name: &'static str,
}

impl Program {
    /// The family `command`.
    pub fn command() -> Self {
        Self { name: "command" }
    }

    /// The family `function`.
    pub fn function() -> Self {
        Self { name: "function" }
    }
}

fn with_job<T>(
    unit: &Unit<'_>,
    run: impl FnOnce(&Job<'_>) -> Result<T, Error>,
) -> Result<T, UnitError> {
    let progress = unit.progress;
    let heartbeat =
        &|is_active| if is_active { progress.heartbeat() } else { progress.check_stop() }.is_ok();
    Ok(run(&Job { config: unit.config, seed: unit.trial_seed, hosting: unit.hosting, heartbeat })?)
}

impl Family for Program {
    fn name(&self) -> &'static str {
        self.name
    }

    fn about(&self) -> &'static str {
        match self.name {
            "command" => "any command that prints its metrics; loads its own data",
            _ => "a Python function; loads its own data",
        }
    }

    fn parameters(&self) -> Vec<Parameter> {
        let help = if self.name == "command" { COMMAND } else { FUNCTION };
        let epochs = Accepts::Int { low: 1, high: 1_000_000 };
        vec![
            Parameter::new(self.name, Accepts::Text, "", help),
            Parameter::new(FOLDER, Accepts::Text, ".", WORKING_DIRECTORY),
            Parameter::new(RESUMES, Accepts::Bool, false, FROM_FILES),
            Parameter::new(SCHEDULE_EPOCHS, epochs, 10, EPOCHS).of_whole_trial(),
            Parameter::others(OTHERS),
        ]
    }

    fn program(&self) -> Option<&'static str> {
        Some(self.name)
    }

    fn is_built_in_program(&self) -> bool {
        true
    }

    fn reads_own_data(&self) -> bool {
        true
    }

    fn takes(&self, problem: &Problem) -> Result<(), UnitError> {
        if problem.task == Task::Own {
            return Ok(());
        }
        let reason = "reads data of its own, expected a study without [data]".to_owned();
        Err(UnitError::UnfitInputs { family: self.name, reason })
    }

    fn train(&self, unit: &Unit<'_>, rows: &dyn PartitionRows) -> Result<Trained, UnitError> {
        self.train_with_output(unit, rows).map(|(trained, _)| trained)
    }

    fn train_with_output(
        &self,
        unit: &Unit<'_>,
        _: &dyn PartitionRows,
    ) -> Result<(Trained, Option<ProgramOutput>), UnitError> {
        let epochs =
            unit.hosting.epochs.unwrap_or(Settings(unit.config).number(SCHEDULE_EPOCHS)? as u32);
        let (state, output) =
            with_job(unit, |job| trial::run_epoch(job, self.name, unit.state, epochs))?;
        Ok((Trained { state, metrics: Metrics::new() }, Some(output)))
    }

    fn validate(&self, unit: &Unit<'_>, _: &dyn PartitionRows) -> Result<Metrics, UnitError> {
        Ok(unit.state.map(Checkpoint::header).transpose()?.unwrap_or_default().metrics)
    }
}
