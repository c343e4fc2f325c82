//! Operations on a study file that need this machine only: validating it, and starting a local run.

use super::Service;
use super::training::Runnable;
use crate::api::roles::Operation;
use crate::cluster::block_on;
use crate::error::Error;
use crate::report::data_table::data_table;
use crate::run::advice::doubts;
use crate::run::code::python_host;
use crate::run::folder::RUNS;
use crate::run::launch::{Site, Understood, confine, understand_by, understand_with};
use crate::run::open::choose_folder;
use crate::run::shards::StudyShards;
use crate::run::too_large::too_large;
use crate::study_file::StudyFile;
use std::path::Path;
use std::time::Duration;
use wallaby_actors::memory::granted;
use wallaby_core::record::Record;
use wallaby_data::Tell;

/// Which run folder a study gets. By default its unfinished run, or else a new numbered one.
#[derive(Default)]
pub(crate) struct Placement<'a> {
    pub(crate) run: Option<&'a Path>,
    /// Never resume.
    pub(crate) new: bool,
}

impl Service {
    /// Reads the study's data, or reuses that of the cluster study `data_of`. `tell` receives row
    /// counts.
    pub(super) fn analyse(
        &self,
        mut file: StudyFile,
        data_of: Option<&str>,
        tell: Tell,
        find_shards: &dyn Fn(&StudyFile) -> Result<StudyShards, Error>,
    ) -> Result<Understood, Error> {
        if let Some(uploads) = self.caller.confinement() {
            confine(&mut file, uploads)?;
        }
        python_host::require_for_file(&file)?;
        let understood = match data_of {
            None => understand_by(file, tell, find_shards)?,
            Some(other) => {
                let client = self.client(Operation::ShowStudy)?;
                let records = block_on(client.records(other, 0, Duration::ZERO))?;
                let Some(Record::StudyCreated(creation)) = records.first().map(|it| &it.record)
                else {
                    return Err(Error::Unexpected(format!("{other} has no creation record")));
                };
                understand_with(file, creation, &self.registry)?
            }
        };
        understood.with_fitting(&self.registry)?.with_known()
    }

    /// Also returns why some of its trials may not fit into memory.
    fn analyse_locally(
        &self,
        file: StudyFile,
        data_of: Option<&str>,
        tell: Tell,
    ) -> Result<(Understood, Option<String>), Error> {
        let site = Site::local(&file)?;
        site.require_resources(&file)?;
        let memory = file.run.memory.unwrap_or_else(granted);
        let understood = self.analyse(file, data_of, tell, &StudyShards::here)?.for_local_run()?;
        let too_large = too_large(&understood, memory, site.devices.kind(), &self.registry);
        Ok((understood, too_large))
    }

    pub(crate) fn check(
        &self,
        file: StudyFile,
        data_of: Option<&str>,
        tell: Tell,
    ) -> Result<Understood, Error> {
        self.caller.authorize(Operation::CheckStudy)?;
        let (understood, too_large) = self.analyse_locally(file, data_of, tell)?;
        too_large.map_or(Ok(()), |why| Err(Error::Unfit(why)))?;
        for doubt in doubts(&understood).iter() {
            self.warn(doubt);
        }
        Ok(understood)
    }

    /// Partitions the data and locks a run folder. For a new run, also describes the data.
    pub(crate) fn start(
        &self,
        file: StudyFile,
        placement: &Placement,
        tell: Tell,
    ) -> Result<(Runnable, Option<String>), Error> {
        self.caller.authorize(Operation::BeginStudy)?;
        let (understood, too_large) = self.analyse_locally(file, None, tell)?;
        // The trials that fit may still find the best model.
        for warning in doubts(&understood).iter().chain(&too_large) {
            self.warn(warning);
        }
        let table = data_table(&understood);
        let runs = self.runs().unwrap_or(Path::new(RUNS));
        let mut prepared =
            understood.prepare(placement.run.and_then(Path::parent).unwrap_or(runs))?;
        let (folder, lock) = choose_folder(&mut prepared, placement.run, runs, placement.new)?;
        let table = (!folder.journal().exists()).then_some(table);
        let slots = prepared.file.run.slots;
        Ok((Runnable { folder, lock, prepared: Some(Box::new(prepared)), slots }, table))
    }
}
