//! What a study does with the best checkpoint of a Python class: it adds the frozen weights that hops
//! leave out, and validates it in a new instance.

use crate::error::Error;
use crate::format::json;
use crate::run::folder::RunFolder;
use crate::run::launch::{Execution, THIS_NODE};
use crate::run::results::{MODEL_STATE, has_complete_model};
use serde_json::{Value as Json, json};
use std::io::Read;
use std::sync::Arc;
use wallaby_core::engine::{Start, UnitAttempt};
use wallaby_core::ids::{Digest, Fence, SlotId, Term};
use wallaby_core::study::Study;
use wallaby_core::trial::Trial;
use wallaby_core::unit::{Unit, UnitStep};
use wallaby_core::workload::{ProgramKind, Workload};
use wallaby_executor::TrainedModel;
use wallaby_train::described_with;

const RELOADED: &str = "best/reloaded.json";

/// Scores that differ by less than this share are equal: another device rounds differently.
const TOLERANCE: f64 = 1e-4;

/// How the safetensors header of a checkpoint without frozen weights starts.
const PARTIAL: &[u8] = br#"{"__metadata__": {"wallaby omits""#;

/// Whether the study trains a Python class.
pub(crate) fn applies(study: &Study) -> bool {
    study.creation.spec.workload() == Workload::Program(ProgramKind::Class)
}

/// Whether a checkpoint lacks weights that the class's `build` provides.
pub(crate) fn is_partial(mut checkpoint: impl Read) -> bool {
    let mut start = [0; size_of::<u64>() + PARTIAL.len()];
    checkpoint.read_exact(&mut start).is_ok() && start.ends_with(PARTIAL)
}

/// Completes and checks the winner, unless that is done. `execution` has the code of its revision.
pub(crate) fn finish(
    folder: &RunFolder,
    study: &Study,
    execution: &Execution,
    warn: impl Fn(&str),
) {
    let best = study.best().filter(|_| applies(study));
    let Some((trial, state)) = best.and_then(|(id, it)| Some((study.trial(id)?, it.state))) else {
        return;
    };
    let mut execution = Execution { log_folder: None, ..execution.clone() };
    if let Some(originals) = execution.hosting.project.as_ref().and_then(|it| it.originals()) {
        execution.hosting.project = Some(Arc::new(originals));
    }
    let winner = Winner { folder, study, trial, state, execution };
    if let Err(error) = winner.complete() {
        warn(&format!(
            "warning: {MODEL_STATE} lacks the frozen weights that build provides, so keep their source: {error}"
        ));
    }
    match winner.check() {
        Ok(None) => {}
        Ok(Some(difference)) => warn(&format!("warning: {difference}")),
        Err(error) => warn(&format!(
            "warning: the best checkpoint could not be loaded and validated here: {error}"
        )),
    }
}

/// The objective of this checkpoint in a new instance, if that was measured.
pub(crate) fn reloaded_objective(folder: &RunFolder, state: Digest) -> Option<f64> {
    let saved: Json = serde_json::from_slice(&std::fs::read(folder.join(RELOADED)).ok()?).ok()?;
    saved["objective"].as_f64().filter(|_| saved["state_blake3"] == state.to_string())
}

struct Winner<'a> {
    folder: &'a RunFolder,
    study: &'a Study,
    trial: &'a Trial,
    state: Digest,
    execution: Execution,
}

impl Winner<'_> {
    fn complete(&self) -> Result<(), Error> {
        let Execution { blobs, data, hosting, .. } = &self.execution;
        if !is_partial(blobs.reader(&self.state, 0)?.0) || has_complete_model(self.folder) {
            return Ok(());
        }
        let model =
            TrainedModel { trial: self.trial.id, config: &self.trial.config, state: self.state };
        let description = described_with(&data.problem, hosting.dataset.as_ref());
        let executor = self.execution.worker_executor(ProgramKind::Class, hosting.clone());
        let whole = executor
            .complete(model, &data.store, description)
            .map_err(|failure| Error::Unfit(failure.to_string()))?;
        self.folder.write_from(MODEL_STATE, &mut blobs.reader(&whole, 0)?.0)?;
        if whole != self.state {
            blobs.remove(&whole)?;
        }
        Ok(())
    }

    /// Repeats the validation unit that ranked the winner, and describes a difference.
    fn check(&self) -> Result<Option<String>, Error> {
        let Self { folder, study, trial, state, execution } = self;
        let metric = &study.creation.spec.objective.metric;
        let ranked = trial.best_result().and_then(|it| Some((it.epoch, *it.metrics.get(metric)?)));
        let Some((epoch, ranked)) = ranked else { return Ok(None) };
        if reloaded_objective(folder, *state).is_none() {
            let start = Start {
                attempt: UnitAttempt {
                    slot: SlotId { node: THIS_NODE, index: 0 },
                    unit: Unit { trial: trial.id, epoch, step: UnitStep::Validate },
                    fence: Fence { term: Term(0), attempt: 0 },
                    input: Some(*state),
                },
                source: None,
                config: trial.config.clone(),
                closes_epoch: false,
                epochs: Some(study.epochs_of(trial)),
                history: None,
                revision: None,
            };
            let output = execution.executor().execute_in(&execution.blobs, &start, &Arc::default());
            let metrics = output.map_err(|failure| Error::Unfit(failure.to_string()))?.metrics;
            let saved =
                json!({"state_blake3": state.to_string(), "objective": metrics.get(metric)});
            folder.write(RELOADED, json::text(saved).as_bytes())?;
        }
        let differs = |found: &f64| (found - ranked).abs() > TOLERANCE * ranked.abs();
        Ok(reloaded_objective(folder, *state).filter(differs).map(|found| {
            format!(
                "{} was ranked by {metric} {ranked}, but its checkpoint gives {found} in a new instance. \
                 Unless validation is random or ran on another device, the checkpoint lacks state: see \
                 save and load, self.transient, and global variables",
                trial.id
            )
        }))
    }
}
