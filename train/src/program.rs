//! The only part of this crate that knows `wallaby_programs`.
//!
//! User code is declared by [`ProgramKind`], and runs on that crate's executors. [`Program`] and
//! [`Workers`] show it as a [`Family`], for the registry and for users' own
//! families that wrap one. `hosted` hands a study's data to those executors.

pub(crate) mod hosted;
mod workers;

use crate::family::{Family, Metrics, Trained, Unit};
use crate::settings::Settings;
use crate::{SCHEDULE_EPOCHS, UnitError};
use wallaby_core::parameter::Parameter;
use wallaby_core::program::ProgramOutput;
use wallaby_core::workload::ProgramKind;
use wallaby_data::{PartitionRows, Problem, Task};
use wallaby_programs::checkpoint::Checkpoint;
pub(crate) use wallaby_programs::executor::{CheckpointStream, UnitData};
pub use wallaby_programs::template::quoted;
pub(crate) use wallaby_programs::{Checkpoints, Error};
pub use wallaby_programs::{FOLDER, Hosting, is_about_program, is_inside};
use wallaby_programs::{Job, trial};
pub(crate) use workers::Workers;
pub use workers::{described, described_with};

/// A family whose trials are processes.
#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) kind: ProgramKind,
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
        self.kind.family()
    }

    fn about(&self) -> &'static str {
        self.kind.about()
    }

    fn parameters(&self) -> Vec<Parameter> {
        self.kind.parameters()
    }

    fn program(&self) -> Option<&'static str> {
        Some(self.kind.setting())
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
        Err(UnitError::UnfitInputs { family: self.name(), reason })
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
            with_job(unit, |job| trial::run_epoch(job, self.kind, unit.state, epochs))?;
        Ok((Trained { state, metrics: Metrics::new() }, Some(output)))
    }

    fn validate(&self, unit: &Unit<'_>, _: &dyn PartitionRows) -> Result<Metrics, UnitError> {
        Ok(unit.state.map(Checkpoint::header).transpose()?.unwrap_or_default().metrics)
    }
}
