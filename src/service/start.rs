//! Operations on a study file that need this machine only: validating it, and starting a local run.

use super::Service;
use super::training::Runnable;
use crate::api::roles::Operation;
use crate::cluster::{StaleReads, block_on};
use crate::error::Error;
use crate::report::data_table::data_table;
use crate::run::advice::study_warnings;
use crate::run::choose::choose_folder;
use crate::run::code::python_host;
use crate::run::folder::RUNS;
use crate::run::launch::{
    ExecutionHost, InspectedStudy, confine, inspect_reusing, inspect_with_shards,
};
use crate::run::memory_check::first_oversized_trial;
use crate::run::shards::StudyShards;
use crate::study_file::StudyFile;
use std::path::Path;
use std::time::Duration;
use wallaby_actors::memory::granted;
use wallaby_core::record::Record;
use wallaby_data::ProgressCallback;

/// Which run folder a study gets. By default its unfinished run, or else a new numbered one.
#[derive(Default)]
pub(crate) struct RunPlacement<'a> {
    pub(crate) run: Option<&'a Path>,
    /// Never resume.
    pub(crate) new: bool,
}

impl Service {
    /// Reads the study's data, or reuses that of the cluster study `data_of`. `on_rows` receives row
    /// counts.
    pub(super) fn analyse(
        &self,
        mut file: StudyFile,
        data_of: Option<&str>,
        on_rows: ProgressCallback,
        find_shards: &dyn Fn(&StudyFile) -> Result<StudyShards, Error>,
    ) -> Result<InspectedStudy, Error> {
        if let Some(uploads) = self.caller.confinement() {
            confine(&mut file, uploads)?;
        }
        python_host::require_for_file(&file)?;
        let inspection = match data_of {
            None => inspect_with_shards(file, on_rows, find_shards)?,
            Some(other) => {
                let client =
                    self.client(Operation::ShowStudy)?.with_stale_reads(StaleReads::Reject);
                let records = block_on(client.records(other, 0, Duration::ZERO))?;
                let Some(Record::StudyCreated(creation)) =
                    records.first().map(|entry| &entry.record)
                else {
                    return Err(Error::Unexpected(format!("{other} has no creation record")));
                };
                inspect_reusing(file, creation, &self.registry)?
            }
        };
        inspection.check_models(&self.registry)?.with_prior_results()?.check_spec()
    }

    /// Also returns why some of its trials may not fit into memory.
    fn analyse_locally(
        &self,
        file: StudyFile,
        data_of: Option<&str>,
        on_rows: ProgressCallback,
    ) -> Result<(InspectedStudy, Option<String>), Error> {
        let host = ExecutionHost::local(&file)?;
        host.require_resources(&file)?;
        let memory = file.run.memory.unwrap_or_else(granted);
        let inspection =
            self.analyse(file, data_of, on_rows, &StudyShards::find_local)?.for_local_run()?;
        let too_large =
            first_oversized_trial(&inspection, memory, host.devices.kind(), &self.registry);
        Ok((inspection, too_large))
    }

    pub(crate) fn check(
        &self,
        file: StudyFile,
        data_of: Option<&str>,
        on_rows: ProgressCallback,
    ) -> Result<InspectedStudy, Error> {
        self.caller.authorize(Operation::CheckStudy)?;
        let (inspection, too_large) = self.analyse_locally(file, data_of, on_rows)?;
        too_large.map_or(Ok(()), |why| Err(Error::Unfit(why)))?;
        for warning in study_warnings(&inspection).iter() {
            self.warn(warning);
        }
        Ok(inspection)
    }

    /// Partitions the data and locks a run folder. For a new run, also describes the data.
    pub(crate) fn start(
        &self,
        file: StudyFile,
        placement: &RunPlacement,
        on_rows: ProgressCallback,
    ) -> Result<(Runnable, Option<String>), Error> {
        self.caller.authorize(Operation::BeginStudy)?;
        let (inspection, too_large) = self.analyse_locally(file, None, on_rows)?;
        // The trials that fit may still find the best model.
        for warning in study_warnings(&inspection).iter().chain(&too_large) {
            self.warn(warning);
        }
        let table = data_table(&inspection);
        let runs = self.runs().unwrap_or(Path::new(RUNS));
        let mut prepared =
            inspection.prepare(placement.run.and_then(Path::parent).unwrap_or(runs))?;
        let (folder, lock) =
            choose_folder(&mut prepared, placement.run, runs, placement.new, &*self.warnings)?;
        let table = (!folder.journal().exists()).then_some(table);
        let mut runnable = Runnable::new(folder, lock);
        runnable.restate(&prepared.file);
        runnable.prepared = Some(Box::new(prepared));
        Ok((runnable, table))
    }
}
