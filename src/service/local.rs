//! A study in a run folder, which another process may be running.

use super::cache::{Snapshot, Version};
use super::fetch::{self, Fetched};
use super::handle::{ChangeOutcome, StudyHandle, VersionFuture};
use super::training::Runnable;
use super::{Service, StudyWatcher};
use crate::cluster::block_on;
use crate::error::Error;
use crate::format::text::truncated_list;
use crate::run::clean::{CleanPlan, CleanScope, SkipReason};
use crate::run::code;
use crate::run::code::python_host::{Purpose, PythonHost};
use crate::run::folder::{FolderError, LOGS, Lock, RunFolder};
use crate::run::inbox::{self, Delivery};
use crate::run::launch::{InspectedStudy, PreparedStudy, THIS_NODE};
use crate::run::open::LOCAL_STUDY;
use crate::run::recorded::{RecordedStudy, metadata_of, report_recovery};
use crate::run::results::{BEST, weights_digest};
use crate::run::shards::StudyShards;
use crate::study_file::StudyFile;
use std::fs::File;
use std::io::Read;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::ClusterRecord;
use wallaby_core::cluster::label::{Label, LabelChange};
use wallaby_core::engine::Event;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::record::{JournalEntry, Record, Steering, TrialEnd};
use wallaby_core::spec::Budget;
use wallaby_core::study::Phase;
use wallaby_journal::Journal;
use wallaby_train::Registry;

pub(super) const LOG_POLL: Duration = Duration::from_millis(250);

pub(super) struct LocalStudy(pub(super) RunFolder);

impl LocalStudy {
    /// Whether trials must run for this change to take effect.
    fn needs_code(&self, event: &Event) -> bool {
        match event.bare() {
            // An ended study only writes its results again.
            Event::ResumeRequested => {
                let has_ended = matches!(self.0.metadata(), Ok(Some(metadata)) if metadata.ended);
                !has_ended || !inbox::pending(&self.0).is_empty()
            }
            // The configuration waits for the next process that runs the study.
            Event::ConfigRequested(_) => false,
            Event::SteeringRequested(_, steering) => steering.trains(),
            other => other.may_reopen_study(),
        }
    }

    /// Records a steering that trains nothing, for a study that no process runs. That needs neither
    /// its code nor its data. A study that has ended is returned, so that its results are written again.
    fn steer_idle(
        &self,
        lock: Lock,
        trial: TrialId,
        steering: &Steering,
    ) -> Result<ChangeOutcome, Error> {
        let folder = &self.0;
        let mut recorded = RecordedStudy::read_locked(folder.clone(), &lock)?;
        recorded.study.check_steering(trial, steering).map_err(Error::Usage)?;
        let best_before = recorded.study.best();
        let steered = Record::TrialSteered { trial, steering: steering.clone(), key: None };
        let ended = (*steering == Steering::Stop)
            .then_some(Record::TrialEnded { trial, end: TrialEnd::Cancelled });
        let records = apply_all(&mut recorded, [steered].into_iter().chain(ended))?;
        let best = folder.join(BEST);
        if recorded.study.best() != best_before && best.exists() {
            std::fs::remove_dir_all(&best).map_err(|source| Error::file(&best, source))?;
        }
        self.append(records)?;
        Ok(match recorded.study.phase {
            Phase::Ended(_) => ChangeOutcome::Idle(Runnable::new(folder.clone(), lock)),
            _ => ChangeOutcome::Applied,
        })
    }

    /// Appends encoded records to the journal, whose lock the caller holds.
    fn append(&self, records: Vec<Vec<u8>>) -> Result<(), Error> {
        Ok(block_on(async {
            let (journal, _) = Journal::open(&self.0.journal(), THIS_NODE).await?;
            journal.append(records).await?;
            journal.close().await
        })?)
    }

    /// Fails if the study is idle and its code, which runs in place, has changed.
    fn require_unchanged_code(&self) -> Result<(), Error> {
        let folder = &self.0;
        if !folder.join(code::ORIGINALS).exists() && !folder.join(code::REVISIONS).exists() {
            return Ok(());
        }
        // Opening the run reports a journal that cannot be read.
        let Ok(RecordedStudy { study, in_use: None, .. }) = self.read() else { return Ok(()) };
        let Some(project) = code::folder_of(&study.creation.spec.models) else { return Ok(()) };
        let facts = metadata_of(&study.creation)?;
        let changed = facts.sources.changed(project);
        if changed.is_empty() {
            return Ok(());
        }
        let path = folder.path().display();
        code::require_project_folder(&study.creation, &path.to_string(), true)?;
        let choices = format!(
            "the code has changed since {path} started: {}; nothing was changed\n`--accept-changes` continues it \
             with the new code, and keeps its finished trials\nto continue with the old code, restore it from {path}/{}",
            truncated_list(changed),
            code::originals(&study.creation)
        );
        Err(FolderError::Changed { choices }.into())
    }

    fn needs_host(&self, host: &PythonHost) -> Error {
        host.error(&self.0.path().to_string_lossy(), Purpose::RunTrials)
    }

    fn not_in_cluster(&self) -> Error {
        let path = self.0.path().display();
        Error::NotFound(format!("{path} is a local run, expected a cluster study"))
    }
}

/// Applies records to an idle study, and returns them encoded for its journal.
fn apply_all(
    recorded: &mut RecordedStudy,
    records: impl Iterator<Item = Record>,
) -> Result<Vec<Vec<u8>>, Error> {
    // The time while no process ran the study must not count.
    let at = recorded.entries.last().map(|entry| entry.at).unwrap_or_default();
    let apply = |record| {
        let entry = JournalEntry { at, record };
        recorded.apply(entry.clone())?;
        Ok(ClusterRecord::Study { study: LOCAL_STUDY, entry }.encode())
    };
    records.map(apply).collect()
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

    fn copy_blob(&self, digest: Digest, target: &mut dyn Write) -> Result<bool, Error> {
        super::handle::copy_from(&BlobStore::open_read_only(&self.0.blobs()), digest, target)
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

    fn running_trials(&self) -> Vec<u32> {
        let units = wallaby_actors::running_units(&self.0.join("running"));
        units.iter().map(|attempt| attempt.unit.trial.0).collect()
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
        let needs_code = self.needs_code(&event);
        let only_ranks = match event.bare() {
            Event::SteeringRequested(_, Steering::Exclude | Steering::Include) => true,
            Event::ResumeRequested => !needs_code,
            _ => false,
        };
        if let Some(host) = PythonHost::for_ask_and_tell(folder).filter(|_| !only_ranks) {
            return Err(self.needs_host(&host));
        }
        let host = if needs_code { self.python_host() } else { None };
        let missing_host = host.filter(|host| !host.is_attached());
        // A host that is running the study picks up the request itself.
        if let Some(host) = &missing_host
            && folder.lock_shared().is_ok()
        {
            return Err(self.needs_host(host));
        }
        if needs_code {
            self.require_unchanged_code()?;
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
        match (delivery, &event) {
            (Delivery::Delivered, _) => Ok(ChangeOutcome::Applied),
            (Delivery::Idle(lock), Event::SteeringRequested(trial, steering))
                if !steering.trains() =>
            {
                inbox::withdraw(folder, &event);
                self.steer_idle(lock, *trial, steering)
            }
            _ if !event.may_reopen_study() => {
                inbox::withdraw(folder, &event);
                let path = folder.path().display();
                Err(Error::Usage(format!("{path} is not running, expected a running study")))
            }
            (Delivery::Idle(lock), _) => Ok(idle(lock)),
            (Delivery::Pending(process), _) => Ok(ChangeOutcome::Blocked(process)),
        }
    }

    fn with_code(&self, inspection: InspectedStudy) -> Result<InspectedStudy, Error> {
        inspection.for_local_run()
    }

    /// Appends the record itself, so that the node starts with the new code. It comes last, because it
    /// commits the revision.
    fn revise(&self, prepared: &PreparedStudy, lowered: Option<Budget>) -> Result<(), Error> {
        let folder = &self.0;
        let creation = &prepared.creation;
        let lock = folder.lock()?;
        let mut recorded = RecordedStudy::read_locked(folder.clone(), &lock)?;
        let budget = lowered.map(|budget| Record::BudgetChanged { budget, key: None });
        let revised = Record::StudyRevised(creation.clone().into());
        let records = apply_all(&mut recorded, budget.into_iter().chain([revised]))?;

        let originals = folder.join(&code::originals(creation));
        let unwritable = |source| Error::file(&originals, source);
        std::fs::create_dir_all(&originals).map_err(unwritable)?;
        if let Some(project) = code::folder_of(&creation.spec.models) {
            metadata_of(creation)?.sources.save(project, &originals).map_err(unwritable)?;
        }
        prepared.store(&Arc::new(BlobStore::open(&folder.blobs())?))?;
        let mut metadata = folder.require()?;
        metadata.ended &= recorded.study.phase != Phase::Running;
        folder.set_metadata(&metadata)?;
        self.append(records)?;
        Ok(folder.write("study.json", creation.document.as_bytes())?)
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
