//! Operations that change an existing study.

use super::Service;
use super::budget::{check_extension, extended_budget, reparse, require_remaining_work};
use super::handle::{ChangeOutcome, StudyHandle};
use super::training::Runnable;
use crate::api::requests::{
    CancelRequest, CloneOptions, ExtendRequest, LabelRequest, RetryRequest, StudyRef,
};
use crate::api::responses::Ack;
use crate::api::roles::Operation;
use crate::error::Error;
use crate::format::text::truncated_list;
use crate::run::code::python_host::{PythonHost, resume_advice};
use crate::run::recorded::RecordedStudy;
use std::path::Path;
use wallaby_core::cluster::label::{Label, LabelChange};
use wallaby_core::engine::Event;
use wallaby_core::ids::TrialId;
use wallaby_core::record::Steering;
use wallaby_core::spec::PolicyKind;
use wallaby_core::study::{Phase, Study};
use wallaby_core::value::Config;

/// A change after which the study has work to do.
pub(crate) struct Accepted {
    pub(crate) ack: Ack,
    /// Set for a local study that no process runs: the caller must run it.
    pub(crate) runnable: Option<Runnable>,
}

impl From<Ack> for Accepted {
    fn from(ack: Ack) -> Self {
        Self { ack, runnable: None }
    }
}

impl Service {
    pub(crate) fn pause(&self, study: &StudyRef) -> Result<Ack, Error> {
        let handle = self.open(Operation::PauseStudy, study)?;
        handle.send(Event::PauseRequested)?;
        Ok(Ack::of(study, format!("{study} pauses; {} resumes it", resume_hint(&*handle, study))))
    }

    pub(crate) fn cancel(&self, study: &StudyRef, request: &CancelRequest) -> Result<Ack, Error> {
        if let Some(trial) = request.trial {
            return Ok(self.steer(study, TrialId(trial), Steering::Stop)?.ack);
        }
        self.open(Operation::CancelStudy, study)?.send(Event::CancelRequested)?;
        Ok(Ack::of(study, format!("{study} is cancelled")))
    }

    pub(crate) fn resume(&self, study: &StudyRef) -> Result<Accepted, Error> {
        let handle = self.open(Operation::ResumeStudy, study)?;
        if self.accepts_changes {
            let revision = self.plan_current_revision(&*handle, &mut handle.read()?)?;
            self.record_revision(&*handle, revision.as_ref(), None)?;
        }
        let delivery = handle.send(Event::ResumeRequested)?;
        Ok(self.accept(&*handle, study, delivery, format!("{study} resumes, unless it has ended")))
    }

    pub(crate) fn extend(
        &self,
        study: &StudyRef,
        request: &ExtendRequest,
    ) -> Result<Accepted, Error> {
        if let Some(trial) = request.trial {
            return self.extend_trial(study, TrialId(trial), request);
        }
        let handle = self.open(Operation::ExtendStudy, study)?;
        self.apply_once(&*handle, study, request, |mut recorded, key| {
            let revision = self.plan_current_revision(&*handle, &mut recorded)?;
            let budget = extended_budget(request, &recorded, &self.registry)?;
            check_extension(&recorded, &budget, |warning| self.warn(warning))?;
            drop(recorded);
            self.record_revision(&*handle, revision.as_ref(), None)?;
            let delivery = handle.send(Event::BudgetRequested(budget).once(key))?;
            Ok(self.accept(&*handle, study, delivery, format!("{study} has its new budget")))
        })
    }

    /// `assignments` are `NAME=VALUE`, in study-file syntax.
    pub(crate) fn enqueue(
        &self,
        study: &StudyRef,
        assignments: &[String],
        options: &CloneOptions,
    ) -> Result<Accepted, Error> {
        match options.from {
            Some(trial) => self.clone_trial(study, TrialId(trial), assignments, options),
            None if options.weights || options.epochs.is_some() => Err(Error::Usage(
                "weights and epochs: expected `from`, the trial to clone".to_owned(),
            )),
            None => self.enqueue_config(study, assignments).map(Accepted::from),
        }
    }

    /// Validates hyperparameter values as `search.first` of the study's file.
    pub(super) fn parse_config(
        &self,
        recorded: &RecordedStudy,
        assignments: &[String],
    ) -> Result<Config, Error> {
        if assignments.is_empty() {
            return Ok(Config::new());
        }
        let overrides: Vec<_> =
            assignments.iter().map(|assignment| format!("search.first.{assignment}")).collect();
        let file = reparse(recorded, &overrides, &self.registry)
            .map_err(|error| Error::Usage(error.to_string().replace("--set search.first.", "")))?;
        Ok(file.search.first.into_iter().next().unwrap_or_default())
    }

    fn enqueue_config(&self, study: &StudyRef, assignments: &[String]) -> Result<Ack, Error> {
        let handle = self.open(Operation::TryConfiguration, study)?;
        if assignments.is_empty() {
            return Err(Error::Usage("config: expected at least one hyperparameter".to_owned()));
        }
        self.apply_once(&*handle, study, assignments, |recorded, key| {
            let config = self.parse_config(&recorded, assignments)?;
            let has_budget = allows_another_trial(&recorded)?;
            let host = PythonHost::for_recorded(&recorded);
            drop(recorded);
            match handle.send(Event::ConfigRequested(config).once(key))? {
                _ if !has_budget && host.is_some() => self.warn(&format!(
                    "its budget is spent: {} with more `trials` runs this trial",
                    resume_hint(&*handle, study)
                )),
                _ if !has_budget => self.warn(&format!(
                    "its budget is spent: `wallaby extend {study} --trials +1` runs this trial"
                )),
                ChangeOutcome::Applied => {}
                _ => self.warn(&format!("{} resumes the study", resume_hint(&*handle, study))),
            }
            Ok(Ack::of(study, "the configuration is queued as the next trial".to_owned()))
        })
    }

    pub(crate) fn retry(
        &self,
        study: &StudyRef,
        request: &RetryRequest,
    ) -> Result<Accepted, Error> {
        let handle = self.open(Operation::RetryTrials, study)?;
        let mut recorded = handle.read()?;
        let trials = failed_trials(&recorded.study, &request.trials)?;
        if trials.is_empty() {
            self.warn(&format!("{study} has no failed trial to retry"));
            return Ok(Ack::of(study, String::new()).into());
        }
        require_remaining_work(&recorded, &recorded.study.creation.spec.budget, true)?;
        let revision = self.plan_current_revision(&*handle, &mut recorded)?;
        if !self.accepts_changes && recorded.study.creation.manifest.code.is_some() {
            self.warn("they run from the study's snapshot of the code; --accept-changes takes the code as it is now");
        }
        drop(recorded);
        self.record_revision(&*handle, revision.as_ref(), None)?;
        let message = format!("queued again: {}", truncated_list(&trials));
        Ok(self.accept(&*handle, study, handle.send(Event::RetryRequested(trials))?, message))
    }

    pub(super) fn accept(
        &self,
        handle: &dyn StudyHandle,
        study: &StudyRef,
        delivery: ChangeOutcome,
        message: String,
    ) -> Accepted {
        let ack = Ack::of(study, message);
        match delivery {
            ChangeOutcome::Idle(runnable) => return Accepted { ack, runnable: Some(runnable) },
            ChangeOutcome::Blocked(process) => self.warn(&format!(
                "{study} is locked by process {process}, which does not run it: {} applies \
                 the change afterwards",
                resume_hint(handle, study)
            )),
            ChangeOutcome::Applied => {}
        }
        ack.into()
    }

    /// A finished local study is returned as runnable if a trial's exclusion changes its results.
    pub(crate) fn label(
        &self,
        study: &StudyRef,
        request: &LabelRequest,
    ) -> Result<Accepted, Error> {
        let Some(is_excluded) = request.excluded else {
            return self.change_label(study, request).map(Accepted::from);
        };
        let no_trial = || Error::Usage("excluded: expected a trial too".to_owned());
        let trial = TrialId(request.trial.ok_or_else(no_trial)?);
        let steering = if is_excluded { Steering::Exclude } else { Steering::Include };
        let accepted = self.steer(study, trial, steering)?;
        if request.note.is_some() || request.tags.is_some() || request.archived.is_some() {
            self.change_label(study, request)?;
        }
        Ok(accepted)
    }

    fn change_label(&self, study: &StudyRef, request: &LabelRequest) -> Result<Ack, Error> {
        let handle = self.open(Operation::LabelStudy, study)?;
        let tags = request.tags.as_ref().map(|tags| {
            tags.split(',')
                .map(str::trim)
                .filter(|tag| !tag.is_empty())
                .map(str::to_owned)
                .collect()
        });
        let mut change = LabelChange { tags, archived: request.archived, ..LabelChange::default() };
        match (request.trial, request.note.clone()) {
            (None, note) => change.note = note,
            (Some(_), None) if request.excluded.is_some() => {}
            (Some(_), None) => {
                return Err(Error::Usage("trial: expected a note too, or `excluded`".to_owned()));
            }
            (Some(trial), Some(note)) => {
                let count = handle.read()?.study.trials.len();
                if trial as usize >= count {
                    let why = format!("{study} has {count} trials, numbered from 0");
                    return Err(Error::Usage(format!("--trial {trial}: {why}")));
                }
                change.trials.insert(TrialId(trial), note);
            }
        }
        let Label { note, tags, archived, trials, .. } = handle.label(change)?;
        let tags = if tags.is_empty() { "none".to_owned() } else { tags.join(", ") };
        let archived = if archived { "; archived" } else { "" };
        let notes: String =
            trials.iter().map(|(trial, note)| format!("\n{trial}: {note}")).collect();
        Ok(Ack::of(study, format!("tags: {tags}{archived}\n{note}{notes}")))
    }

    pub(crate) fn delete(&self, study: &StudyRef) -> Result<Ack, Error> {
        self.open(Operation::DeleteStudy, study)?.delete()?;
        Ok(Ack::of(study, format!("{study} is removed")))
    }

    pub(crate) fn prioritise(&self, study: &StudyRef, priority: u32) -> Result<Ack, Error> {
        self.open_with_cluster(Operation::PrioritiseStudy, study)?.set_priority(priority)?;
        Ok(Ack::of(study, format!("{study} has priority {priority}")))
    }
}

fn resume_hint(handle: &dyn StudyHandle, study: &StudyRef) -> String {
    resume_advice(handle.python_host().as_ref(), Path::new(&study.to_string()))
}

/// Whether the budget allows another trial. A full population never does, which is an error.
fn allows_another_trial(recorded: &RecordedStudy) -> Result<bool, Error> {
    let study = &recorded.study;
    if let PolicyKind::Population { size, .. } = study.creation.spec.search.policy
        && study.trials.len() >= size as usize
    {
        let why =
            "trains a population: its new trials continue from others, expected another policy";
        return Err(Error::Usage(format!("{} {why}", recorded.title())));
    }
    Ok((study.trials.len() as u64) < study.search_end() && !matches!(study.phase, Phase::Ended(_)))
}

/// The `named` trials, which must have failed; by default all that have.
fn failed_trials(study: &Study, named: &[u32]) -> Result<Vec<TrialId>, Error> {
    let failed: Vec<u32> =
        study.trials.iter().filter(|trial| trial.can_retry()).map(|trial| trial.id.0).collect();
    if let Some(other) = named.iter().find(|trial| !failed.contains(trial)) {
        let choices =
            if failed.is_empty() { "there is none".to_owned() } else { truncated_list(&failed) };
        return Err(Error::Usage(format!(
            "trial {other} cannot be retried, expected a failed trial: {choices}"
        )));
    }
    Ok(if named.is_empty() { &failed } else { named }.iter().copied().map(TrialId).collect())
}
