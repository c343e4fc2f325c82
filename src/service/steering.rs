//! Operations on one trial of a study: stop, extend, clone and exclude.

use super::Service;
use super::budget::{require_remaining_work, resolve_count};
use super::changes::Accepted;
use super::handle::StudyHandle;
use crate::api::requests::{CloneOptions, ExtendRequest, StudyRef};
use crate::api::roles::Operation;
use crate::cluster::ClusterError;
use crate::error::Error;
use crate::run::recorded::RecordedStudy;
use wallaby_core::engine::Event;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::models::{FAMILY, family_of};
use wallaby_core::record::{JournalEntry, Record, Steering};
use wallaby_core::study::Study;
use wallaby_core::trial::Trial;
use wallaby_core::value::{Config, Value};
use wallaby_train::SCHEDULE_EPOCHS;

impl Service {
    /// Stops, excludes or includes a trial.
    pub(super) fn steer(
        &self,
        study: &StudyRef,
        trial: TrialId,
        steering: Steering,
    ) -> Result<Accepted, Error> {
        let handle = self.open(Operation::SteerTrial, study)?;
        let recorded = handle.read()?;
        self.warn_of_missing_successor(&*handle, &recorded, trial, &steering)?;
        let message = match steering {
            Steering::Stop => {
                format!(
                    "{trial} is stopped; `wallaby extend {study} --trial {}` resumes it",
                    trial.0
                )
            }
            Steering::Exclude => format!("{trial} is excluded from the ranking"),
            _ => format!("{trial} is ranked again"),
        };
        self.send_steering(&*handle, study, recorded, (trial, steering), None, message)
    }

    /// Warns if the trial that an exclusion or inclusion makes the best has no stored checkpoint.
    fn warn_of_missing_successor(
        &self,
        handle: &dyn StudyHandle,
        recorded: &RecordedStudy,
        trial: TrialId,
        steering: &Steering,
    ) -> Result<(), Error> {
        let mut study = recorded.study.clone();
        let record = Record::TrialSteered { trial, steering: steering.clone(), key: None };
        let at = recorded.entries.last().map(|entry| entry.at).unwrap_or_default();
        if study.apply(&JournalEntry { at, record }).is_ok()
            && let Some((id, best)) = study.best().filter(|_| study.best() != recorded.study.best())
        {
            let problem = match handle.has_blob(best.state) {
                Ok(true) => return Ok(()),
                Ok(false) => "was not kept: its model must be trained again, which needs \
                             deterministic code; otherwise undo this change"
                    .to_owned(),
                Err(Error::Cluster(ClusterError::BlobAway { words, .. })) => {
                    format!("is on no live node: {words}")
                }
                Err(error) => return Err(error),
            };
            self.warn(&format!("{id} is now the best, but its checkpoint {problem}"));
        }
        Ok(())
    }

    pub(super) fn extend_trial(
        &self,
        study: &StudyRef,
        id: TrialId,
        request: &ExtendRequest,
    ) -> Result<Accepted, Error> {
        let ExtendRequest {
            trials,
            trainings,
            repeats,
            wall_clock,
            compute,
            trial_timeout,
            target,
            lag,
            ..
        } = request;
        let limits = [trials, trainings, repeats, wall_clock, compute, trial_timeout, target];
        if limits.iter().any(|limit| limit.is_some()) || lag.is_some() {
            let why = "--trial: expected only --epochs with it; the other limits are the study's";
            return Err(Error::Usage(why.to_owned()));
        }
        let handle = self.open(Operation::SteerTrial, study)?;
        self.apply_once(&*handle, study, request, |recorded, key| {
            let trial = find(&recorded.study, id)?;
            let limit = recorded.study.epochs_of(trial);
            let base = if trial.end.is_some() { trial.last_epoch().0 } else { limit };
            let epochs = last_epoch(request.epochs.as_deref(), base, limit, trial.last_epoch().0)?;
            let steering = Steering::Extend { epochs };
            recorded.study.check_steering(id, &steering).map_err(Error::Usage)?;
            let newest = trial.newest().filter(|_| trial.end.is_some());
            if let Some(newest) = newest
                && (!trial.keeps_newest() || !handle.has_blob(newest.state)?)
            {
                self.warn(&format!(
                    "the checkpoint of {id} was not kept: it restarts from epoch 1"
                ));
            }
            self.warn_of_spent_schedule(&trial.config, epochs);
            let message = format!("{id} trains on, and is not pruned");
            self.send_steering(&*handle, study, recorded, (id, steering), key, message)
        })
    }

    /// `assignments` are `NAME=VALUE`, in study-file syntax.
    pub(super) fn clone_trial(
        &self,
        study: &StudyRef,
        id: TrialId,
        assignments: &[String],
        options: &CloneOptions,
    ) -> Result<Accepted, Error> {
        let handle = self.open(Operation::SteerTrial, study)?;
        let with_weights = options.weights;
        let clone = format!("clone of {id}: {with_weights} {:?}", options.epochs);
        let request = [assignments, &[clone]].concat();
        self.apply_once(&*handle, study, request.as_slice(), |recorded, key| {
            let original = find(&recorded.study, id)?;
            let changes = self.parse_config(&recorded, assignments)?;
            let limit = recorded.study.epochs_of(original);
            let checkpoint = recorded.study.checkpoint_to_clone(id).filter(|_| with_weights);
            // That of a running trial may be replaced at any moment.
            if let Some(checkpoint) = checkpoint.filter(|_| original.end.is_some())
                && !handle.has_blob(checkpoint.state)?
            {
                return Err(Error::Usage(format!("the checkpoint of {id} is no longer stored")));
            }
            let start = checkpoint.map(|checkpoint| checkpoint.epoch.0);
            let epochs = last_epoch(
                options.epochs.as_deref(),
                start.unwrap_or(limit),
                limit,
                start.unwrap_or(0),
            )?;
            let config = recorded.study.config_of_clone(original, &changes);
            self.check_changes(&recorded.study, original, &config, &changes, with_weights)?;
            self.warn_of_spent_schedule(&config, epochs);
            let weights =
                start.map_or(String::new(), |epoch| format!(", from its weights of epoch {epoch}"));
            let steering = Steering::Clone { changes, with_weights, epochs };
            let message = format!("a clone of {id} starts{weights}");
            self.send_steering(&*handle, study, recorded, (id, steering), key, message)
        })
    }

    /// Rejects changes that the clone would not use, or that its checkpoint does not fit.
    fn check_changes(
        &self,
        study: &Study,
        original: &Trial,
        config: &Config,
        changes: &Config,
        with_weights: bool,
    ) -> Result<(), Error> {
        if let Some(name) = changes.keys().find(|name| !config.contains_key(*name)) {
            return Err(Error::Usage(format!(
                "{name} is not active in the clone: also change the hyperparameter that it depends on"
            )));
        }
        if !study.creation.spec.search.space.permits(config) {
            return Err(Error::Usage("the clone would violate search.constraints".to_owned()));
        }
        let families = self.registry.declared();
        let family = families.iter().filter(|family| family_of(config) == Some(family.name));
        let shaping =
            family.flat_map(|family| &family.parameters).filter(|parameter| parameter.shapes);
        let mut names = [FAMILY].into_iter().chain(shaping.map(|parameter| parameter.name));
        match names.find(|name| with_weights && config.get(*name) != original.config.get(*name)) {
            Some(name) => Err(Error::Usage(format!(
                "{} cannot pass on its weights to a model with another {name}",
                original.id
            ))),
            None => Ok(()),
        }
    }

    /// A built-in model's learning rate schedule keeps its length.
    fn warn_of_spent_schedule(&self, config: &Config, epochs: u32) {
        let shape = config.get("schedule").and_then(Value::as_text);
        let length = config.get(SCHEDULE_EPOCHS).and_then(Value::as_f64);
        let is_built_in = !config.contains_key(wallaby_programs::FOLDER);
        if let Some((shape, length)) = shape.zip(length)
            && is_built_in
            && shape != "constant"
            && length < f64::from(epochs)
        {
            self.warn(&format!(
                "its {shape} schedule ends at epoch {length}, and the learning rate then stays at its \
                 final value; a clone can have other {SCHEDULE_EPOCHS}"
            ));
        }
    }

    fn send_steering(
        &self,
        handle: &dyn StudyHandle,
        study: &StudyRef,
        mut recorded: RecordedStudy,
        (trial, steering): (TrialId, Steering),
        key: Option<Digest>,
        message: String,
    ) -> Result<Accepted, Error> {
        let mut revision = None;
        if steering.trains() {
            require_remaining_work(&recorded, &recorded.study.creation.spec.budget, true)?;
            revision = self.plan_current_revision(handle, &mut recorded)?;
        }
        recorded.study.check_steering(trial, &steering).map_err(Error::Usage)?;
        drop(recorded);
        self.record_revision(handle, revision.as_ref(), None)?;
        let outcome = handle.send(Event::SteeringRequested(trial, steering).once(key))?;
        Ok(self.accept(handle, study, outcome, message))
    }
}

fn find(study: &Study, id: TrialId) -> Result<&Trial, Error> {
    let count = study.trials.len();
    let unknown = || format!("there is no {id}: the study has {count} trials, numbered from 0");
    study.trial(id).ok_or_else(|| Error::Usage(unknown()))
}

/// The epoch that `--epochs` asks for. `+N` counts from `base`; without the flag it is `limit`, which
/// must be beyond the epochs that are `done`.
fn last_epoch(requested: Option<&str>, base: u32, limit: u32, done: u32) -> Result<u32, Error> {
    let Some(text) = requested else {
        let why = format!("its {done} epochs are done, expected --epochs +N for more");
        return if done < limit { Ok(limit) } else { Err(Error::Usage(why)) };
    };
    let invalid = |_| Error::Usage(format!("--epochs {text}: expected a number, such as 20 or +5"));
    resolve_count(text, base).parse().map_err(invalid)
}
