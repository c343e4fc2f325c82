//! Operations on models: listing families and devices, and a study's weights, predictions and
//! verification.

use super::Service;
use super::weights::Weights;
use crate::api::requests::StudyRef;
use crate::api::responses::{Device, Model, Parameter};
use crate::api::roles::Operation;
use crate::error::Error;
use crate::format::nearest;
use crate::format::text::{class_name, domain_text, numerics_text};
use crate::run::best_checkpoint::recorded_checkpoint;
use crate::run::launch::local_execution;
use crate::run::predict::{PredictionInput, Predictions, predict, preprocess_rows};
use crate::run::results::{is_opaque, trial_description};
use crate::run::verify::{Verdict, Verifier};
use serde_json::Value as Json;
use std::sync::Arc;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::TrialId;
use wallaby_core::trial::Trial;
use wallaby_data::ColumnRef;
use wallaby_train::Family;
use wallaby_train::device::{DeviceError, DeviceKind, candidates};

/// How often a running trial may replace a checkpoint before it is read.
const ATTEMPTS_MAX: usize = 10;

impl Service {
    /// One model family, or all.
    pub(crate) fn models(&self, family: Option<&str>) -> Result<Vec<Model>, Error> {
        self.caller.authorize(Operation::ListModels)?;
        let Some(name) = family else {
            return Ok(self.registry.families().map(describe).collect());
        };
        self.registry.get(name).map(|family| vec![describe(family)]).ok_or_else(|| {
            let names = self.registry.names();
            let hint = nearest(name, names.iter().copied());
            let hint = hint.map_or(String::new(), |near| format!("; did you mean {near:?}?"));
            Error::Usage(format!("{name:?}: expected one of {}{hint}", names.join(", ")))
        })
    }

    pub(crate) fn devices(&self) -> Result<Vec<Device>, Error> {
        self.caller.authorize(Operation::ListDevices)?;
        let best = crate::run::device::open(None, None)?.kind();
        let device = |kind: DeviceKind, name: String, problem: Option<DeviceError>| Device {
            device: kind.to_string(),
            name,
            ready: problem.is_none(),
            auto: kind == best && problem.is_none(),
            problem: problem.map(|problem| problem.to_string()),
        };
        let of_kind = |kind| match candidates(kind) {
            Ok(all) => all
                .into_iter()
                .map(|candidate| device(kind, candidate.name, candidate.device.err()))
                .collect(),
            Err(problem) => vec![device(kind, "-".to_owned(), Some(problem))],
        };
        Ok(DeviceKind::ALL.into_iter().flat_map(of_kind).collect())
    }

    /// The checkpoint of a trial's best epoch, or its `last` one, if it is still stored.
    pub(crate) fn stored_weights(
        &self,
        study: &StudyRef,
        trial: u32,
        last: bool,
    ) -> Result<Weights, Error> {
        let handle = self.open(Operation::DownloadWeights, study)?;
        let mut tried = Vec::new();
        while tried.len() < ATTEMPTS_MAX {
            let (digest, is_opaque) = self.view(Operation::DownloadWeights, study, |snapshot| {
                let study = &snapshot.recorded.study;
                let state = |trial: &Trial| match last {
                    true if trial.is_cleaned => None,
                    true => trial.files_at_failure().or(trial.last_state),
                    false => Some(trial.best?.state),
                };
                Ok((study.trial(TrialId(trial)).and_then(state), is_opaque(study)))
            })?;
            let Some(digest) = digest.filter(|digest| !tried.contains(digest)) else { break };
            let mut weights = Weights::empty(trial, is_opaque)?;
            if handle.copy_blob(digest, &mut weights.checkpoint)? {
                return Ok(weights);
            }
            tried.push(digest);
        }
        let hint = format!("`wallaby weights {study} {trial}` retrains it if it has a result");
        Err(Error::Usage(format!("these weights of trial {trial} are not stored: {hint}")))
    }

    /// Whether the files of a trial's best epoch may hold another model than the one that was scored.
    pub(crate) fn has_unscored_best(&self, study: &StudyRef, trial: u32) -> Result<bool, Error> {
        self.view(Operation::DownloadWeights, study, |snapshot| {
            let trial = snapshot.recorded.study.trial(TrialId(trial));
            Ok(trial.is_some_and(Trial::has_unscored_best))
        })
    }

    /// The checkpoint of a trial's best epoch, retrained if it is gone.
    pub(crate) fn weights(&self, study: &StudyRef, trial: u32) -> Result<Weights, Error> {
        let recorded = self.open(Operation::VerifyTrial, study)?.acquire()?;
        let best = recorded.study.trial(TrialId(trial)).and_then(|trial| trial.best);
        recorded.fetch_blobs(best.map(|best| best.state).into_iter())?;
        let file = recorded.study_file(&self.registry)?;
        let facts = recorded.facts()?;
        let blobs = Arc::new(BlobStore::open(&recorded.folder.blobs())?);
        let execution = local_execution(&recorded.study, &file, &facts, blobs, &self.registry)?;
        let state = recorded_checkpoint(&recorded, &execution, TrialId(trial), &*self.warnings)?;
        let mut weights = Weights::empty(trial, is_opaque(&recorded.study))?;
        execution.blobs.copy_to(&state, &mut weights.checkpoint, &std::env::temp_dir())?;
        Ok(weights)
    }

    /// The epoch, configuration and code that [`Service::weights`] belong to.
    pub(crate) fn describe_weights(&self, study: &StudyRef, trial: u32) -> Result<Json, Error> {
        self.view(Operation::DownloadWeights, study, |snapshot| {
            trial_description(&snapshot.recorded.study, TrialId(trial))
                .ok_or_else(|| Error::Usage(format!("trial {trial} has no result")))
        })
    }

    /// The best model's predictions, beside the input columns named in `keep`.
    pub(crate) fn predict(
        &self,
        study: &StudyRef,
        mut input: PredictionInput,
        keep: &[String],
    ) -> Result<Predictions, Error> {
        let recorded = self.open(Operation::Predict, study)?.acquire()?;
        input.source.confined_to = self.caller.confinement();
        let keep: Vec<ColumnRef> = keep.iter().map(|name| ColumnRef::from(&**name)).collect();
        predict(&recorded, &self.registry, &input, &keep, &*self.warnings)
    }

    /// The input as the best model sees it, as safetensors.
    pub(crate) fn preprocess(
        &self,
        study: &StudyRef,
        mut input: PredictionInput,
    ) -> Result<Vec<u8>, Error> {
        let recorded = self.open(Operation::Predict, study)?.acquire()?;
        input.source.confined_to = self.caller.confinement();
        preprocess_rows(&recorded, &self.registry, &input, &*self.warnings)
    }

    /// Retrains one trial, or all of them and replays the search. `out` gets a line for each.
    pub(crate) fn verify(
        &self,
        study: &StudyRef,
        only: Option<u32>,
        mut out: impl FnMut(String),
    ) -> Result<(), Error> {
        let recorded = self.open(Operation::VerifyTrial, study)?.acquire()?;
        let verifier = Verifier::for_run(recorded, &self.registry)?;
        let local_class = verifier.local_class()?;
        let study = verifier.study();
        let mut classes = study.numerics.iter().chain(&study.other_numerics);
        if classes.any(|class| *class != local_class) && !study.awaits_upgrade() {
            self.warn(&format!(
                "this run was computed, at least in part, in another numerics class: {}\n\
                 this machine has {}: each trial is checked up to the first unit of another class that differs here",
                numerics_text(study),
                class_name(local_class),
            ));
        }
        let mut trials = verifier.trials();
        match only {
            Some(trial)
                if trials.contains(&TrialId(trial)) && !study.is_replayable(TrialId(trial)) =>
            {
                return Err(Error::OtherNumerics(format!(
                    "trial {trial} cannot be checked: an earlier release has trained it under other rules"
                )));
            }
            Some(trial) if trials.contains(&TrialId(trial)) => trials = vec![TrialId(trial)],
            Some(trial) => {
                let last = trials.len().saturating_sub(1);
                return Err(Error::Usage(format!("--trial {trial}: expected 0 to {last}")));
            }
            None if trials.is_empty() => out("no trial yet: nothing to verify".to_owned()),
            None => {}
        }
        if let Some(first) = study.upgraded_from() {
            out(format!(
                "an earlier release ran this study under other rules: only what starts with {first} or later \
                 is checked"
            ));
            trials.retain(|trial| study.is_replayable(*trial));
        }
        let mut different = 0;
        let mut unchecked = 0;
        let count = trials.len();
        for trial in trials {
            out(match verifier.verify(trial, local_class)? {
                Verdict::Equal(units) => format!("{trial}: {units} units, every bit equal"),
                Verdict::Different(what) => {
                    different += 1;
                    format!("{trial}: DIFFERENT, {what}")
                }
                Verdict::OtherClass(equal, unit, class) => {
                    unchecked += 1;
                    let class = class_name(class);
                    format!(
                        "{trial}: {equal} units equal; not checked from {unit} on, computed in {class}"
                    )
                }
            });
        }
        if only.is_none() && !study.awaits_upgrade() {
            let differs = |what| Error::CheckFailed(format!("a replayed decision differs: {what}"));
            let decisions = verifier.check_decisions().map_err(differs)?;
            out(format!("{decisions} decisions, each follows from the results"));
        }
        match (different, unchecked) {
            (0, 0) => Ok(()),
            (1.., _) => Err(Error::CheckFailed(format!("{different} of {count} trials differ"))),
            _ => Err(Error::OtherNumerics(format!(
                "{unchecked} of {count} trials cannot be checked to their end: they ran in another numerics class"
            ))),
        }
    }
}

fn describe(family: &Arc<dyn Family>) -> Model {
    let parameter = |declared: wallaby_core::parameter::Parameter| Parameter {
        name: declared.name.to_owned(),
        default: declared.default.to_string(),
        searched: declared.search.as_ref().map_or(String::new(), domain_text),
        meaning: declared.help.trim_end_matches('.').to_owned(),
    };
    let parameters = family.parameters().into_iter().map(parameter).collect();
    Model { family: family.name().to_owned(), about: family.about().to_owned(), parameters }
}
