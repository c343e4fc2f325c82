//! Finds the best model's checkpoints in the blob store. A corrupt or missing one is retrained from
//! the journal, and must then have the recorded digest.

use crate::error::Error;
use crate::run::launch::Execution;
use crate::run::open::OpenRun;
use crate::run::recorded::RecordedStudy;
use crate::run::verify::Verifier;
use wallaby_blobs::{BlobError, BlobStore};
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::record::JournalEntry;
use wallaby_core::study::Study;
use wallaby_core::trial::Best;

/// The trials of [`Study::ensemble`] with their checkpoints; empty until an epoch is validated.
/// Calls `warn` before retraining one.
///
/// # Errors
/// A checkpoint is lost and cannot be retrained, for example because the data is missing.
pub(crate) async fn best_checkpoints(
    run: &OpenRun,
    study: &Study,
    warn: impl Fn(&str),
) -> Result<Vec<(TrialId, Digest)>, Error> {
    let mut checkpoints = Vec::new();
    for (trial, best) in study.ensemble() {
        if let Err(lost) = verify_stored(&run.blobs, best)? {
            warn(&format!("{lost}; {trial} is trained again from the journal"));
            retrain(&run.execution()?, run.entries().await?, study, trial, lost)?;
        }
        checkpoints.push((trial, best.state));
    }
    Ok(checkpoints)
}

/// Like [`best_checkpoints`], for a study that is not running.
///
/// # Errors
/// Also if no trial has a result.
pub(crate) fn recorded_best_checkpoints(
    recorded: &RecordedStudy,
    execution: &Execution,
    warn: impl Fn(&str),
) -> Result<Vec<(TrialId, Digest)>, Error> {
    let run = recorded.title().into();
    let why = String::new();
    recorded.study.best().ok_or(Error::NoResult { run, why })?;
    let state = |(trial, _)| Ok((trial, recorded_checkpoint(recorded, execution, trial, &warn)?));
    recorded.study.ensemble().into_iter().map(state).collect()
}

/// A trial's best-epoch checkpoint, for a study that is not running.
///
/// # Errors
/// As [`best_checkpoints`]; also if the trial has no result.
pub(crate) fn recorded_checkpoint(
    recorded: &RecordedStudy,
    execution: &Execution,
    trial: TrialId,
    warn: impl Fn(&str),
) -> Result<Digest, Error> {
    let best = recorded.study.trial(trial).and_then(|trial| trial.best);
    let none = || Error::NoResult { run: recorded.title().into(), why: format!(" of {trial}") };
    let lost = match verify_stored(&execution.blobs, best.ok_or_else(none)?)? {
        Ok(state) => return Ok(state),
        Err(lost) => lost,
    };
    recorded.fetch_data()?;
    warn(&format!("{lost}; {trial} is trained again from the journal"));
    retrain(execution, recorded.entries.clone(), &recorded.study, trial, lost)
}

/// Verifies the stored checkpoint. The inner error means that it is missing or corrupt.
fn verify_stored(blobs: &BlobStore, best: Best) -> Result<Result<Digest, BlobError>, Error> {
    match blobs.copy_to(&best.state, &mut std::io::sink(), blobs.folder()) {
        Err(lost @ (BlobError::Missing { .. } | BlobError::Corrupt { .. })) => Ok(Err(lost)),
        verified => Ok(Ok(verified.map(|_| best.state)?)),
    }
}

/// Retrains a trial and stores its checkpoint. `study` is the result of replaying `entries`.
fn retrain(
    execution: &Execution,
    entries: Vec<JournalEntry>,
    study: &Study,
    trial: TrialId,
    lost: BlobError,
) -> Result<Digest, Error> {
    let best = study.trial(trial).and_then(|trial| trial.best).expect("the trial has a best epoch");
    let verifier = Verifier::new(entries, study.clone(), execution)?;
    match verifier.restore(trial, best.state)? {
        Ok(()) => Ok(best.state),
        Err(why) => Err(Error::BestStateLost { trial, lost, why }),
    }
}
