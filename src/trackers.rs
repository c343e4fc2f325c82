//! Experiment trackers: TensorBoard through event files, MLflow and webhooks through HTTP. Their
//! failures never affect the study.

mod event_file;
mod mlflow;
mod tensorboard;
mod webhook;

pub(crate) use mlflow::{Mlflow, PATIENCE};
pub(crate) use tensorboard::TensorBoard;
pub(crate) use webhook::tell as tell_webhook;

use crate::error::Error;
use crate::report::progress::Progress;
use mlflow::TRACKING_URI;
use wallaby_core::record::{Entry, Record};
use wallaby_core::study::Study;
use wallaby_core::trial::{EpochResult, Trial};
use wallaby_core::unit::Step;

/// The MLflow tracking URI from the environment, if set.
pub(crate) fn mlflow_server() -> Option<String> {
    std::env::var(TRACKING_URI).ok().filter(|address| !address.is_empty())
}

/// Replays a journal into `listener`, as if the study were running now.
pub(crate) fn retell(entries: &[Entry], listener: &mut dyn Progress) -> Result<(), Error> {
    let Some((first, rest)) = entries.split_first() else { return Ok(()) };
    let contradiction = |why: String| Error::Unexpected(format!("the journal: {why}"));
    let study = Study::replay(std::slice::from_ref(first));
    let mut study = study.map_err(|(_, why)| contradiction(why.to_string()))?;
    for entry in rest {
        study.apply(entry).map_err(|why| contradiction(why.to_string()))?;
        listener.entry(&study, entry);
    }
    Ok(())
}

/// The trial and its epoch result, if `entry` commits a validation unit.
fn validated<'a>(study: &'a Study, entry: &Entry) -> Option<(&'a Trial, &'a EpochResult)> {
    let Record::UnitCommitted(commit) = &entry.record else { return None };
    let trial = study.trial(commit.unit.trial).filter(|_| commit.unit.step == Step::Validate)?;
    Some((trial, trial.results.last()?))
}
