//! The state of the best model: from the store, or, if it is damaged or gone there, trained again
//! from the journal. Never gives bytes of another digest.

use crate::error::Error;
use crate::run::launch::Execution;
use crate::run::open::OpenRun;
use crate::run::recorded::Recorded;
use crate::run::verify::Verifier;
use wallaby_blobs::{BlobError, BlobStore};
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::record::Entry;
use wallaby_core::study::Study;
use wallaby_core::trial::Best;

/// The trials of [`Study::ensemble`] with their states; none while no epoch is validated. `warn` is
/// told if one has to be trained again.
///
/// # Errors
/// One is in no store and cannot be trained again, for example for want of data.
pub(crate) async fn best_states(
    run: &OpenRun,
    study: &Study,
    warn: impl Fn(&str),
) -> Result<Vec<(TrialId, Digest)>, Error> {
    let mut states = Vec::new();
    for (trial, best) in study.ensemble() {
        if let Err(lost) = stored(&run.blobs, best)? {
            warn(&format!("{lost}; {trial} is trained again from the journal"));
            train_again(&run.execution()?, run.entries().await?, study, trial, lost)?;
        }
        states.push((trial, best.state));
    }
    Ok(states)
}

/// As [`best_states`], of a run that is not under way.
///
/// # Errors
/// Also if no trial has a result.
pub(crate) fn recorded_best_states(
    recorded: &Recorded,
    execution: &Execution,
    warn: impl Fn(&str),
) -> Result<Vec<(TrialId, Digest)>, Error> {
    let (run, why) = (recorded.title().into(), String::new());
    recorded.study.best().ok_or(Error::NoResult { run, why })?;
    let state = |(trial, _)| Ok((trial, recorded_state(recorded, execution, trial, &warn)?));
    recorded.study.ensemble().into_iter().map(state).collect()
}

/// The state of a trial at its best epoch, of a run that is not under way.
///
/// # Errors
/// As [`best_states`]; also if the trial has no result.
pub(crate) fn recorded_state(
    recorded: &Recorded,
    execution: &Execution,
    trial: TrialId,
    warn: impl Fn(&str),
) -> Result<Digest, Error> {
    let best = recorded.study.trial(trial).and_then(|trial| trial.best);
    let none = || Error::NoResult { run: recorded.title().into(), why: format!(" of {trial}") };
    let lost = match stored(&execution.blobs, best.ok_or_else(none)?)? {
        Ok(state) => return Ok(state),
        Err(lost) => lost,
    };
    recorded.bring_data()?;
    warn(&format!("{lost}; {trial} is trained again from the journal"));
    train_again(execution, recorded.entries.clone(), &recorded.study, trial, lost)
}

/// The state in the store; the inner error says what happened to it.
fn stored(blobs: &BlobStore, best: Best) -> Result<Result<Digest, BlobError>, Error> {
    match blobs.copy_to(&best.state, &mut std::io::sink(), blobs.folder()) {
        Err(lost @ (BlobError::Missing { .. } | BlobError::Damaged { .. })) => Ok(Err(lost)),
        verified => Ok(Ok(verified.map(|_| best.state)?)),
    }
}

/// The state of a trial of `study`, to which `entries` fold, trained and stored again.
fn train_again(
    execution: &Execution,
    entries: Vec<Entry>,
    study: &Study,
    trial: TrialId,
    lost: BlobError,
) -> Result<Digest, Error> {
    let best = study.trial(trial).and_then(|trial| trial.best).expect("what is lost was there");
    let verifier = Verifier::new(entries, study.clone(), execution);
    match verifier.restore(trial, best.state)? {
        Ok(()) => Ok(best.state),
        Err(why) => Err(Error::BestStateLost { trial, lost, why }),
    }
}
