//! The rules of a repeated call, as `wallaby.run` makes it: whether the study of a name is started,
//! resumed or extended. They are the same for run folders and clusters.
//!
//! The name stands for the code and the settings, because only Python can hash a live function.
//! Whether the data is the same is decided here, by its contents.

use super::Service;
use super::handle::StudyHandle;
use super::training::Runnable;
use crate::api::requests::{ExtendRequest, StudyRef};
use crate::api::roles::Operation;
use crate::error::{ClusterError, Error};
use crate::run::code::python_host;
use crate::run::folder::FolderError;
use crate::run::launch::{PreparedStudy, inspect_with_shards};
use crate::run::same_study::match_data;
use crate::study_file::StudyFile;
use std::sync::Arc;
use wallaby_core::spec::SamplerKind;
use wallaby_core::study::{Phase, Study};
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
            let study = match handle.read() {
                Err(error) if has_not_started(&error) => {
                    if let Some(old) = outdated {
                        self.warn(&format!(
                            "the data has changed since {old} started; that study is kept"
                        ));
                    }
                    return Ok(Ensured::Start(name));
                }
                recorded => recorded?.study,
            };
            if matches!(study.phase, Phase::Ended(_)) && study.best().is_none() {
                // Whatever made every trial fail may have been fixed.
                self.delete(&name)?;
                return Ok(Ensured::Start(name));
            }
            let data = data.get_or_insert_with(|| self.current_data(file, &*handle));
            if data.as_mut().is_none_or(|data| match_data(data, &study.creation)) {
                return self.proceed(file, &*handle, name, &study);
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

    fn proceed(
        &self,
        file: &StudyFile,
        handle: &dyn StudyHandle,
        name: StudyRef,
        study: &Study,
    ) -> Result<Ensured, Error> {
        let larger = larger_budget(file, study);
        let continues = larger.is_some() || !matches!(study.phase, Phase::Ended(_));
        let runnable = match larger {
            Some(request) => self.extend(&name, &request)?.runnable,
            None => handle.claim()?,
        };
        if handle.restores_data_on_submit() && continues && !file.data.is_absent() {
            return Ok(Ensured::Restore(name));
        }
        Ok(Ensured::Exists(name, runnable))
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

/// The trials and epochs that `file` states beyond those of the study.
fn larger_budget(file: &StudyFile, study: &Study) -> Option<ExtendRequest> {
    let spec = &study.creation.spec;
    let trials = study.trials_max().max(study.trials.len() as u64);
    let grid = spec.search.space.grid_len().filter(|_| spec.search.sampler == SamplerKind::Grid);
    let larger = |key: &str, requested: Option<u32>, current: u64| {
        let requested =
            requested.filter(|count| file.stated.contains(key) && u64::from(*count) > current);
        requested.map(|count| count.to_string())
    };
    let request = ExtendRequest {
        // A grid may have fewer points than the budget has trials.
        trials: larger("budget.trials", file.budget.trials, trials)
            .filter(|_| grid.is_none_or(|points| trials < points)),
        epochs: larger("budget.epochs", Some(file.budget.epochs), spec.budget.epochs.into()),
        ..ExtendRequest::default()
    };
    (request.trials.is_some() || request.epochs.is_some()).then_some(request)
}
