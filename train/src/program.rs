//! The only part of this crate that knows `wallaby_programs`.
//!
//! User code runs on that crate's executors. [`Program`] declares its settings to the registry, and
//! [`Workers`] lets the conformance check train a worker. `hosted` hands a study's data to the executors.

pub(crate) mod hosted;
mod workers;

use crate::UnitError;
use crate::family::{Family, Metrics, Trained, Unit};
use wallaby_core::parameter::Parameter;
use wallaby_core::workload::ProgramKind;
use wallaby_data::{PartitionRows, Problem, Task};
pub(crate) use wallaby_programs::Error;
pub use wallaby_programs::Hosting;
pub(crate) use workers::Workers;
pub use workers::{described, described_with};

/// The declaration of one kind of user code.
#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) kind: ProgramKind,
}

impl Program {
    fn not_trained_here(&self) -> UnitError {
        Error::Failed(format!("a {} runs in a process of its own", self.kind.setting())).into()
    }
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

    fn reads_own_data(&self) -> bool {
        self.kind.is_process_per_trial()
    }

    fn takes(&self, problem: &Problem) -> Result<(), UnitError> {
        let reason = match (self.reads_own_data(), problem.task == Task::Own) {
            (true, false) => "reads data of its own, expected a study without [data]",
            (false, true) => "learns from the data of a study, expected [data]",
            _ => return Ok(()),
        };
        Err(UnitError::UnfitInputs { family: self.name(), reason: reason.to_owned() })
    }

    fn train(&self, _: &Unit<'_>, _: &dyn PartitionRows) -> Result<Trained, UnitError> {
        Err(self.not_trained_here())
    }

    fn validate(&self, _: &Unit<'_>, _: &dyn PartitionRows) -> Result<Metrics, UnitError> {
        Err(self.not_trained_here())
    }
}
