//! Experiment trackers: TensorBoard through event files, MLflow and webhooks through HTTP. Their
//! failures never affect the study.

mod event_file;
mod mlflow;
mod tensorboard;
mod webhook;

pub(crate) use mlflow::{FLUSH_TIMEOUT, Mlflow};
pub(crate) use tensorboard::TensorBoard;
pub(crate) use webhook::notify as tell_webhook;

use crate::error::Error;
use crate::report::progress::ProgressReporter;
use mlflow::TRACKING_URI;
use wallaby_core::record::{JournalEntry, Record};
use wallaby_core::study::Study;
use wallaby_core::trial::{EpochResult, Trial};
use wallaby_core::unit::UnitStep;

/// The MLflow tracking URI from the environment, if set.
pub(crate) fn mlflow_server() -> Option<String> {
    std::env::var(TRACKING_URI).ok().filter(|address| !address.is_empty())
}

/// Replays a journal into `listener`, as if the study were running now.
pub(crate) fn replay_into(
    entries: &[JournalEntry],
    listener: &mut dyn ProgressReporter,
) -> Result<(), Error> {
    let Some((first, rest)) = entries.split_first() else { return Ok(()) };
    let contradiction = |why: String| Error::Unexpected(format!("the journal: {why}"));
    let study = Study::replay(std::slice::from_ref(first));
    let mut study = study.map_err(|(_, why)| contradiction(why.to_string()))?;
    for entry in rest {
        study.apply(entry).map_err(|why| contradiction(why.to_string()))?;
        listener.on_entry(&study, entry);
    }
    Ok(())
}

/// The trial and its epoch result, if `entry` commits a validation unit.
fn validated_epoch<'a>(
    study: &'a Study,
    entry: &JournalEntry,
) -> Option<(&'a Trial, &'a EpochResult)> {
    let Record::UnitCommitted(commit) = &entry.record else { return None };
    let trial =
        study.trial(commit.unit.trial).filter(|_| commit.unit.step == UnitStep::Validate)?;
    Some((trial, trial.results.last()?))
}

/// The step under which a result is plotted. Trackers take only whole numbers.
fn step_of(study: &Study, result: &EpochResult) -> u64 {
    let axis = study.creation.spec.progress().filter(|axis| axis.every >= 1.0);
    let progress = axis.map(|axis| {
        result
            .metrics
            .get(&axis.name)
            .filter(|it| it.fract() == 0.0)
            .map_or(axis.mark(result.epoch.0), |it| *it)
    });
    progress.map_or(result.epoch.0.into(), |progress| progress as u64)
}
