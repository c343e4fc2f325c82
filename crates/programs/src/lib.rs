//! Runs users' training code. Knows neither burn nor the scheduler.
//!
//! A command or function is one process per [`trial`]; a class or worker is a long-lived [`worker`]
//! that trains any trial. Each has its [`executor`].
//! The node's [`Machine`] assigns GPUs and owns the processes between units.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod channel;
pub mod checkpoint;
mod environment;
pub mod executor;
mod fork_server;
mod gpu_health;
mod hopping_command;
mod hopping_folder;
mod job;
mod listing;
mod machine;
mod metrics_file;
mod package;
mod private_directory;
mod process;
pub mod project;
mod reads;
mod reports;
pub mod template;
pub mod trial;
mod visit;
pub mod worker;
mod workspace;

pub use job::{Hosting, Job, NESTED};
pub use job::{hyperparameters, is_about_program, own_name, stored_name, value_of_json};
pub use machine::Machine;
pub use metrics_file::{check_metrics_file, read_metrics_file};
pub use trial::annotations::{ATTRIBUTE_BYTES_MAX, SuggestRequest};
pub use wallaby_core::program::{FOLDER, RESUMES};
pub use workspace::{SET_ASIDE, is_inside, sweep_folders, workspace_parent};

use std::sync::{Mutex, MutexGuard, PoisonError};
use wallaby_contract::Fault;
use wallaby_core::ids::Digest;
use wallaby_core::unit::Failure;
use wallaby_executor::rejected;

/// Why a program gave no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// It was killed, stalled or could not start. Another attempt may succeed.
    #[error("{0}")]
    Interrupted(String),
    /// Its own error, which would recur.
    #[error("{0}")]
    Failed(String),
    /// Its output is ambiguous.
    #[error("{0}")]
    Misread(String),
    /// It reported NaN or infinity.
    #[error("{0}")]
    Diverged(String),
    /// A source file is not what the study started with.
    #[error("{0}")]
    CodeChanged(String),
    /// The checkpoint is not a program's.
    #[error("the checkpoint cannot be read: {0}")]
    BadCheckpoint(String),
    /// The unit was cancelled, or this node is terminating.
    #[error("the unit was stopped")]
    Stopped,
    /// A worker's checkpoint or scores break the protocol.
    #[error("the network of family {family} {reason}")]
    BadResult {
        /// The study's `model.family`.
        family: &'static str,
        /// What is wrong, as the rest of a sentence.
        reason: String,
    },
    /// A worker's validation lacks a metric that the study needs.
    #[error("the program exited without reporting {metric}; it reported: {reported}")]
    MissingMetric {
        /// The first one that is missing.
        metric: String,
        /// The names of those that are there.
        reported: String,
    },
    /// A metric of a worker's scores is NaN or infinite.
    #[error("the validation loss is not finite")]
    NonFiniteValidation,
    /// A checkpoint could not be read from the node's store, or written to it, or is discarded.
    #[error("{0}")]
    Storage(Failure),
}

impl Error {
    /// What it means for a unit that started from the checkpoint `input`.
    pub fn into_failure(self, input: Option<Digest>) -> Failure {
        let detail = self.to_string();
        match (self, input) {
            (Self::Interrupted(_), _) => Failure::Program(detail),
            (Self::Failed(_) | Self::MissingMetric { .. }, _) => Failure::Refused(detail),
            (Self::Misread(_), _) => Failure::Misread(detail),
            (Self::Diverged(_) | Self::NonFiniteValidation, _) => Failure::Diverged(detail),
            (Self::CodeChanged(_), _) => Failure::CodeChanged(detail),
            (Self::BadCheckpoint(_), Some(state)) => Failure::StateUnusable { state, detail },
            (Self::BadCheckpoint(_) | Self::BadResult { .. }, _) => rejected(detail),
            (Self::Stopped, _) => Failure::Stopped,
            (Self::Storage(failure), _) => failure,
        }
    }
}

impl Error {
    /// `None` for an error of the node or the project, which the trial contract does not cover.
    fn fault(&self) -> Option<Fault> {
        Some(match self.clone() {
            Self::Interrupted(why) => Fault::Interrupted(why),
            Self::Failed(why) => Fault::Failed(why),
            Self::Misread(why) => Fault::Misread(why),
            Self::Diverged(why) => Fault::Diverged(why),
            Self::Storage(Failure::SaveDiscarded(discard, why)) => Fault::Discarded(discard, why),
            Self::Stopped => Fault::Stopped,
            _ => return None,
        })
    }
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Interrupted(why) => Self::Interrupted(why),
            Fault::Failed(why) => Self::Failed(why),
            Fault::Misread(why) => Self::Misread(why),
            Fault::Diverged(why) => Self::Diverged(why),
            Fault::Missing(metric) => {
                Self::Failed(format!("the program exited without reporting {metric:?}"))
            }
            Fault::Discarded(discard, why) => Self::Storage(Failure::SaveDiscarded(discard, why)),
            Fault::Stopped => Self::Stopped,
        }
    }
}

fn interrupted(error: impl ToString) -> Error {
    Error::Interrupted(error.to_string())
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
