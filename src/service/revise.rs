//! `--accept-changes`: continues a study with edited code or another search space.

use super::Service;
use super::handle::StudyHandle;
use crate::error::Error;
use crate::format::text::truncated_list;
use crate::run::code::{self, python_host};
use crate::run::launch::{InspectedStudy, PreparedStudy, inspect, inspect_reusing, read_study};
use crate::run::recorded::{RecordedStudy, StudyMetadata};
use crate::run::revision::Differences;
use crate::study_file::StudyFile;
use std::path::Path;
use std::sync::Arc;
use wallaby_core::record::{JournalEntry, Record};
use wallaby_core::spec::Budget;

impl Service {
    /// The revision that gives a study the code and the study file as they are now, if the caller
    /// accepts changes and there are any. It is applied to `recorded` only; see [`Service::record_revision`].
    pub(super) fn plan_current_revision(
        &self,
        handle: &dyn StudyHandle,
        recorded: &mut RecordedStudy,
    ) -> Result<Option<PreparedStudy>, Error> {
        if !self.accepts_changes {
            return Ok(None);
        }
        let creation = &recorded.study.creation;
        let facts = recorded.facts()?;
        // The paths that it has stored are those of the submitter's machine.
        if recorded.run_folder().is_none()
            && facts.owner.as_ref().is_some_and(|id| *id != code::submitter_id())
        {
            return Err(Error::Usage(format!(
                "{} was submitted from another account or machine; run `wallaby submit FILE --accept-changes` \
                 where its code is",
                recorded.title()
            )));
        }
        code::require_project_folder(creation, &recorded.title(), recorded.run_folder().is_some())?;
        let file = self.current_file(recorded, &facts)?;
        let unchanged = unchanged_note(&file);
        python_host::require_for_file(&file)?;
        let inspection = match file.data.is_absent() {
            true => inspect(file, Arc::new(|_| ()))?,
            false => inspect_reusing(file, creation, &self.registry)?,
        };
        let mut prepared = self.prepare_revision(handle, inspection)?;
        if self.plan_revision(handle, recorded, &mut prepared)? {
            return Ok(Some(prepared));
        }
        self.warn(&unchanged);
        Ok(None)
    }

    /// The study file that a study was started from, as it is now; or else the stored one.
    fn current_file(
        &self,
        recorded: &RecordedStudy,
        facts: &StudyMetadata,
    ) -> Result<StudyFile, Error> {
        match &facts.origin {
            Some(origin) if origin.path.is_file() => {
                read_study(&origin.path, &origin.overrides, &self.registry)
            }
            _ => {
                self.warn(
                    "its study file is not known or has moved, so only the code is compared; `run` and `submit` \
                     with --accept-changes take a study file",
                );
                let mut file = recorded.study_file(&self.registry)?;
                file.stated = recorded.study.creation.stated.clone().unwrap_or_default();
                Ok(file)
            }
        }
    }

    pub(super) fn prepare_revision(
        &self,
        handle: &dyn StudyHandle,
        inspection: InspectedStudy,
    ) -> Result<PreparedStudy, Error> {
        let inspection = handle.with_code(inspection.check_models(&self.registry)?)?;
        self.add_variables(inspection.prepare(&std::env::temp_dir())?)
    }

    /// Turns `prepared` into the study's next revision, and applies that to `recorded` only. Returns
    /// false if it has the same code and space.
    pub(super) fn plan_revision(
        &self,
        handle: &dyn StudyHandle,
        recorded: &mut RecordedStudy,
        prepared: &mut PreparedStudy,
    ) -> Result<bool, Error> {
        let is_guest = handle.is_foreign()?;
        let study = &recorded.study;
        let title = recorded.title();
        let snapshot =
            study.creation.manifest.code.map(|blob| handle.blob(blob.digest)).transpose()?;
        let differences = Differences::of(study, prepared, snapshot.flatten().as_deref())
            .with_folder_change(&study.creation, &prepared.creation);
        differences.require_acceptable(study, &title)?;
        if !differences.needs_revision() {
            return Ok(false);
        }
        prepared.creation = differences.revision(study, prepared, &self.registry)?;
        self.pass_on_variables(&study.creation, &mut prepared.creation, is_guest)?;
        study.check_revision(&prepared.creation).map_err(|why| {
            Error::Unfit(format!(
                "{title} cannot continue with these changes: {why}; start a new study"
            ))
        })?;
        let at = recorded.entries.last().map(|entry| entry.at).unwrap_or_default();
        recorded.apply(JournalEntry {
            at,
            record: Record::StudyRevised(prepared.creation.clone().into()),
        })?;
        Ok(true)
    }

    /// Records a planned revision, after the caller has checked that its own request is valid.
    pub(super) fn record_revision(
        &self,
        handle: &dyn StudyHandle,
        planned: Option<&PreparedStudy>,
        lowered: Option<Budget>,
    ) -> Result<(), Error> {
        let Some(prepared) = planned else { return Ok(()) };
        handle.revise(prepared, lowered)?;
        if let Some(revision) = &prepared.creation.revision {
            let changes = truncated_list(&revision.changes);
            self.warn(&format!("revision {} is recorded: {changes}", revision.number));
        }
        Ok(())
    }
}

/// Says where no change was found, since the user may have edited another copy.
fn unchanged_note(file: &StudyFile) -> String {
    let origin = file.origin.as_ref().map(|origin| &*origin.path);
    if origin
        .and_then(Path::parent)
        .and_then(Path::extension)
        .is_some_and(|extension| extension == "study")
    {
        return "there is no change to accept: this study runs the copy of its code that `wallaby.run` has stored; \
                for an edit in your script or notebook, pass accept_changes=True there"
            .to_owned();
    }
    let places = origin.into_iter().chain(code::folder_of(&file.models));
    let places: Vec<String> = places.map(|path| path.display().to_string()).collect();
    format!(
        "there is no change to accept in {}; for a copy of the project, pass its study file to `run` or `submit` \
         with --accept-changes",
        if places.is_empty() { "the study".to_owned() } else { places.join(" or ") }
    )
}
