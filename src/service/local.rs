//! A study in a run folder, which another process may be running.

use super::cache::{Snapshot, Version};
use super::fetch::{self, Fetched};
use super::handle::{ChangeOutcome, StudyHandle, VersionFuture};
use super::training::Runnable;
use super::{Service, StudyWatcher};
use crate::error::Error;
use crate::run::clean::{CleanPlan, CleanScope, SkipReason};
use crate::run::code::python_host::{Purpose, PythonHost};
use crate::run::folder::{LOGS, RunFolder};
use crate::run::inbox::{self, Delivery};
use crate::run::recorded::{RecordedStudy, report_recovery};
use crate::run::results::weights_digest;
use crate::run::shards::StudyShards;
use crate::study_file::StudyFile;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::Duration;
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::label::{Label, LabelChange};
use wallaby_core::engine::Event;
use wallaby_core::ids::Digest;
use wallaby_train::Registry;

pub(super) const LOG_POLL: Duration = Duration::from_millis(250);

pub(super) struct LocalStudy(pub(super) RunFolder);

impl LocalStudy {
    /// The Python process that must run the study for this change to take effect, unless it has
    /// started this one.
    fn missing_host(&self, event: &Event) -> Option<PythonHost> {
        let needs_code = match event.bare() {
            // An ended study only writes its results again.
            Event::ResumeRequested => {
                let has_ended = matches!(self.0.metadata(), Ok(Some(metadata)) if metadata.ended);
                !has_ended || !inbox::pending(&self.0).is_empty()
            }
            // The configuration waits for the next process that runs the study.
            Event::ConfigWanted(_) => false,
            other => other.may_reopen_study(),
        };
        if !needs_code {
            return None;
        }
        self.python_host().filter(|host| !host.is_attached())
    }

    fn needs_host(&self, host: &PythonHost) -> Error {
        host.error(&self.0.path().to_string_lossy(), Purpose::RunTrials)
    }

    fn not_in_cluster(&self) -> Error {
        let path = self.0.path().display();
        Error::NotFound(format!("{path} is a local run, expected a cluster study"))
    }
}

impl StudyHandle for LocalStudy {
    fn read(&self) -> Result<RecordedStudy, Error> {
        RecordedStudy::read_snapshot(self.0.clone())
    }

    fn acquire(&self) -> Result<RecordedStudy, Error> {
        RecordedStudy::read(self.0.clone()).inspect(|recorded| report_recovery(&recorded.recovery))
    }

    fn refresh(&self, cached: &mut Option<Snapshot>) -> Result<(), Error> {
        let version = Version::of_run(&self.0);
        if let Some(mut snapshot) = cached.take() {
            let process = version.process().filter(|pid| snapshot.version.process() == Some(pid));
            let new = process.and_then(|pid| snapshot.tail.read(&self.0, pid, snapshot.records));
            if new.is_some() || snapshot.version.has_same_journal(&version) {
                snapshot.extend(new.unwrap_or_default())?;
                *cached = Some(snapshot);
                return Ok(());
            }
        }
        *cached = Some(Snapshot::new(self.read()?, version));
        Ok(())
    }

    fn version(&self) -> VersionFuture<'_> {
        Box::pin(async { Ok(Version::of_run(&self.0)) })
    }

    fn follow(&self) -> Result<StudyWatcher, Error> {
        let why = "--follow: expected a cluster study; `wallaby run` feeds these trackers itself";
        Err(Error::Usage(why.to_owned()))
    }

    fn require_default_output(&self, _: &str) -> Result<(), Error> {
        Ok(())
    }

    fn fetch(
        &self,
        _: &Path,
        _: fetch::FetchOptions,
        _: &Registry,
        _: &dyn Fn(&str),
    ) -> Result<Fetched, Error> {
        Err(self.not_in_cluster())
    }

    fn blob(&self, digest: Digest) -> Result<Option<Vec<u8>>, Error> {
        Ok(BlobStore::open_read_only(&self.0.blobs()).get(&digest).ok())
    }

    fn best_weights(&self, recorded: &RecordedStudy) -> Result<Option<Digest>, Error> {
        // While it runs, the file is that of its last pause.
        Ok(recorded.in_use.is_none().then(|| weights_digest(&self.0)).flatten())
    }

    /// The process that runs the study writes it.
    fn provide_best(&self, _: &RecordedStudy) -> Result<(), Error> {
        Ok(())
    }

    fn find_shards(&self, _: &Service, file: &StudyFile) -> Result<StudyShards, Error> {
        StudyShards::find_local(file)
    }

    fn python_host(&self) -> Option<PythonHost> {
        PythonHost::for_run(&self.0)
    }

    fn log(&self, trial: u32, follow: bool, out: &mut dyn FnMut(&str)) -> Result<bool, Error> {
        self.0.require()?;
        let path = self.0.join(LOGS).join(format!("trial-{trial}.txt"));
        let Ok(mut file) = File::open(&path) else { return Ok(false) };
        loop {
            // Checked first, so that the last read sees everything.
            let is_over = !follow || self.0.lock_shared().is_ok();
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes).map_err(|source| Error::file(&path, source))?;
            out(&String::from_utf8_lossy(&bytes));
            if is_over {
                return Ok(true);
            }
            std::thread::sleep(LOG_POLL);
        }
    }

    fn send(&self, event: Event) -> Result<ChangeOutcome, Error> {
        let folder = &self.0;
        folder.require()?;
        let missing_host = self.missing_host(&event);
        // A host that is running the study picks up the request itself.
        if let Some(host) = &missing_host
            && folder.lock_shared().is_ok()
        {
            return Err(self.needs_host(host));
        }
        let idle = |lock| ChangeOutcome::Idle(Runnable::new(folder.clone(), lock));
        if matches!(event, Event::ResumeRequested) {
            return Ok(idle(folder.lock()?));
        }
        let delivery = inbox::submit(folder, &event)?;
        // The host has exited in the meantime, or another process holds the lock.
        if let Some(host) = &missing_host
            && !matches!(delivery, Delivery::Delivered)
        {
            inbox::withdraw(folder, &event);
            return Err(self.needs_host(host));
        }
        match delivery {
            Delivery::Delivered => Ok(ChangeOutcome::Applied),
            _ if !event.may_reopen_study() => {
                inbox::withdraw(folder, &event);
                let path = folder.path().display();
                Err(Error::Usage(format!("{path} is not running, expected a running study")))
            }
            Delivery::Idle(lock) => Ok(idle(lock)),
            Delivery::Pending(process) => Ok(ChangeOutcome::Blocked(process)),
        }
    }

    fn claim(&self) -> Result<Option<Runnable>, Error> {
        match self.send(Event::ResumeRequested)? {
            ChangeOutcome::Idle(runnable) => Ok(Some(runnable)),
            ChangeOutcome::Applied | ChangeOutcome::Blocked(_) => Ok(None),
        }
    }

    fn restores_data_on_submit(&self) -> bool {
        false
    }

    fn retry_scope(&self) -> Option<String> {
        None
    }

    fn label(&self, change: LabelChange) -> Result<Label, Error> {
        self.0.require()?;
        Ok(self.0.change_label(change)?)
    }

    fn set_priority(&self, _: u32) -> Result<(), Error> {
        Err(self.not_in_cluster())
    }

    fn delete(&self) -> Result<(), Error> {
        match CleanPlan::new(self.0.clone(), CleanScope::AnyRun) {
            Ok(plan) => plan.remove(),
            Err(SkipReason::Unusable(error)) => Err(error),
            Err(reason) => Err(Error::Usage(reason.to_string())),
        }
    }
}
