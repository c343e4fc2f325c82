//! The rules of a repeated call, as `wallaby.run` makes it: whether the study of a name is started,
//! resumed or extended. They are the same for run folders and clusters.
//!
//! The name stands for the code and the settings, because only Python can hash a live function.
//! Whether the data is the same is decided here, by its contents.

use super::Service;
use super::budget::{check_extension, raised_budget, tighter_limits};
use super::handle::StudyHandle;
use super::training::Runnable;
use crate::api::requests::StudyRef;
use crate::api::roles::Operation;
use crate::error::{ClusterError, Error};
use crate::run::advice::study_warnings;
use crate::run::code::python_host;
use crate::run::folder::FolderError;
use crate::run::launch::{PreparedStudy, inspect_with_shards};
use crate::run::recorded::RecordedStudy;
use crate::run::same_study::match_data;
use crate::study_file::StudyFile;
use std::sync::Arc;
use wallaby_core::engine::Event;
use wallaby_core::record::Conclusion;
use wallaby_core::spec::Budget;
use wallaby_core::study::Phase;
use wallaby_journal::JournalError;

pub(crate) enum Ensured {
    /// The study file is to be run or submitted under this name.
    Start(StudyRef),
    /// The cluster study exists, and is to be submitted again for the data that it may have lost.
    Restore(StudyRef),
    /// The study exists, with the requested budget.
    Exists(StudyRef, Option<Runnable>),
}

impl Service {
    /// Finds the study for `file`: `first`, or `first` with a numeric suffix if the data has changed.
    pub(crate) fn ensure(&self, file: &StudyFile, first: &StudyRef) -> Result<Ensured, Error> {
        python_host::require_for_file(file)?;
        let mut data = None;
        let mut outdated = None;
        for number in 1_u64.. {
            let name = numbered(first, number);
            let handle = self.open(Operation::BeginStudy, &name)?;
            let recorded = match handle.read() {
                Err(error) if has_not_started(&error) => {
                    if let Some(old) = outdated {
                        self.warn(&format!(
                            "the data has changed since {old} started; that study is kept"
                        ));
                    }
                    return Ok(Ensured::Start(name));
                }
                recorded => recorded?,
            };
            let study = &recorded.study;
            if matches!(study.phase, Phase::Ended(_)) && !study.has_values() {
                // Whatever made every trial fail may have been fixed.
                self.delete(&name)?;
                self.warn(&format!("{name} had ended without a result, and starts over"));
                return Ok(Ensured::Start(name));
            }
            let data = data.get_or_insert_with(|| self.current_data(file, &*handle));
            if data.as_mut().is_none_or(|data| match_data(data, &study.creation)) {
                if self.accepts_changes
                    && let Some(ensured) = self.continue_with(file, &name)?
                {
                    return Ok(ensured);
                }
                return self.proceed(file, &*handle, name, &recorded);
            }
            if self.accepts_changes
                && self
                    .open(Operation::BeginStudy, &numbered(first, number + 1))?
                    .read()
                    .is_err_and(|error| has_not_started(&error))
            {
                return Err(Error::Unfit(format!(
                    "{name} cannot continue with these changes, and is left as it was: the data has changed"
                )));
            }
            outdated = Some(name);
        }
        unreachable!("some number is free")
    }

    /// `None` if the study has none, or it cannot be read now.
    fn current_data(&self, file: &StudyFile, handle: &dyn StudyHandle) -> Option<PreparedStudy> {
        let find_shards = |file: &StudyFile| handle.find_shards(self, file);
        let inspection = (!file.data.is_absent())
            .then(|| inspect_with_shards(file.clone(), Arc::new(|_| ()), &find_shards))?;
        let prepared = inspection.and_then(|inspection| inspection.prepare(&std::env::temp_dir()));
        let unreadable =
            |error| self.warn(&format!("cannot check whether the data has changed: {error}"));
        prepared.map_err(unreadable).ok()
    }

    /// Continues an existing study with the budget of `file`, where that is larger.
    pub(super) fn proceed(
        &self,
        file: &StudyFile,
        handle: &dyn StudyHandle,
        name: StudyRef,
        recorded: &RecordedStudy,
    ) -> Result<Ensured, Error> {
        let study = &recorded.study;
        let budget = raised_budget(file, study);
        let tighter = tighter_limits(file, &budget);
        if !tighter.is_empty() {
            self.warn(&format!(
                "{name} keeps its larger budget.{}: only `wallaby extend` lowers a budget",
                tighter.join(" and budget.")
            ));
        }
        let is_finished = matches!(study.phase, Phase::Ended(_));
        let extends = budget != study.creation.spec.budget
            && check_extension(recorded, &budget, |warning| self.warn(warning)).is_ok();
        if !extends && budget.repeats != study.creation.spec.budget.repeats {
            self.warn(&format!(
                "{name} has no trial left for more repeats: they are part of budget.trials, so raise that too"
            ));
        }
        let runnable = if extends {
            let outcome = handle.send(Event::BudgetRequested(budget))?;
            self.accept(handle, &name, outcome, String::new()).runnable
        } else {
            handle.claim()?
        };
        if recorded.run_folder().is_none() {
            self.warn(&match (extends, is_finished) {
                (true, _) => format!("extending {name} in the cluster"),
                (false, true) => format!("{name} in the cluster is already finished"),
                (false, false) => format!("{name} is already in the cluster, and not finished"),
            });
        }
        if handle.restores_data_on_submit() && (extends || !is_finished) && !file.data.is_absent() {
            return Ok(Ensured::Restore(name));
        }
        Ok(Ensured::Exists(name, runnable))
    }

    /// Continues the study `name` with the code, space and budget of `file`. `None` if it has not started.
    pub(crate) fn continue_with(
        &self,
        file: &StudyFile,
        name: &StudyRef,
    ) -> Result<Option<Ensured>, Error> {
        let handle = self.open(Operation::BeginStudy, name)?;
        let mut recorded = match handle.read() {
            Err(error) if has_not_started(&error) => return Ok(None),
            recorded => recorded?,
        };
        // It has no results to keep.
        if recorded.study.phase == Phase::Ended(Conclusion::Misread) {
            return Ok(None);
        }
        let find_shards = |file: &StudyFile| handle.find_shards(self, file);
        let inspection = self.analyse(file.clone(), None, Arc::new(|_| ()), &find_shards)?;
        for warning in study_warnings(&inspection) {
            self.warn(&warning);
        }
        let mut prepared = self.prepare_revision(&*handle, inspection)?;
        if self.plan_revision(&*handle, &mut recorded, &mut prepared)? {
            let current = recorded.study.creation.spec.budget;
            let trials = raised_budget(file, &recorded.study).trials;
            let lowered = (trials < current.trials).then_some(Budget { trials, ..current });
            self.record_revision(&*handle, Some(&prepared), lowered)?;
            recorded = handle.read()?;
        }
        self.proceed(file, &*handle, name.clone(), &recorded).map(Some)
    }
}

fn numbered(first: &StudyRef, number: u64) -> StudyRef {
    if number == 1 {
        return first.clone();
    }
    first.with_name(format!("{}-{number}", first.name()))
}

fn has_not_started(error: &Error) -> bool {
    matches!(
        error,
        Error::Folder(FolderError::NotARun { .. })
            | Error::NoResult { .. }
            | Error::Journal(JournalError::Missing { .. })
            | Error::Cluster(ClusterError::Refused { status: 404, .. })
    )
}
