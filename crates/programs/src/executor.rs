//! The executors for user code: one for commands and functions, one for classes and workers.

mod streamed;
mod trial_executor;
mod worker_executor;

pub use streamed::CheckpointStream;
pub use trial_executor::TrialExecutor;
pub use worker_executor::{Dataset, UnitData, WorkerExecutor};

use crate::{Hosting, Job};
use wallaby_core::ids::TrialId;
use wallaby_core::seed::Seed;
use wallaby_core::value::Config;
use wallaby_executor::{Progress, UnitContext};

impl Hosting {
    /// The settings for one unit. Terminates a process of another trial that waits in the unit's slot.
    pub fn enter_slot(&self, context: &UnitContext<'_>) -> Self {
        let start = context.start;
        let hosting = Self {
            log: context.log.clone(),
            trial: start.attempt.unit.trial.0,
            slot: start.attempt.slot.index,
            epoch: start.attempt.unit.epoch.0,
            epochs: start.epochs,
            closes_epoch: start.closes_epoch,
            history: start.history.clone(),
            ..self.clone()
        };
        if let Some(machine) = &hosting.machine
            && !machine.has_resident(&hosting)
        {
            machine.vacate(hosting.slot);
        }
        hosting
    }

    /// Whether the process of this unit's trial waits in its slot.
    pub fn holds_slot(&self) -> bool {
        self.machine.as_ref().is_some_and(|machine| machine.has_resident(self))
    }
}

/// Calls `run` with a job whose heartbeat goes to `progress`.
fn with_job<T>(
    config: &Config,
    study_seed: u64,
    hosting: &Hosting,
    progress: &Progress,
    run: impl FnOnce(&Job<'_>) -> T,
) -> T {
    let heartbeat = |is_active| {
        if is_active {
            progress.heartbeat();
        }
        !progress.is_stopped()
    };
    let seed = Seed::of_trial(study_seed, TrialId(hosting.trial));
    run(&Job { config, seed, hosting, heartbeat: &heartbeat })
}
