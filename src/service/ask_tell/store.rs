//! The run folder of an ask-and-tell study.

use crate::error::Error;
use crate::run::folder::RunFolder;
use crate::run::inbox::{self, ControlRequest};
use crate::run::launch::{PreparedStudy, THIS_NODE};
use crate::run::open::{LOCAL_STUDY, OpenRun};
use crate::run::recorded::report_recovery;
use crate::run::tail::TailWriter;
use crate::service::training::finalize;
use crate::system::stderr::report;
use std::fs::{File, TryLockError};
use std::path::Path;
use tokio::runtime::Runtime;
use wallaby_core::cluster::ClusterRecord;
use wallaby_core::engine::AskTell;
use wallaby_core::ids::Timestamp;
use wallaby_core::record::{JournalEntry, Record};
use wallaby_core::study::{Phase, Study};
use wallaby_journal::journal_of;
use wallaby_programs::checkpoint::Checkpoint;
use wallaby_train::Registry;

/// With a key, the name of a file in the run folder; see [`Store::is_worker_alive`].
const WORKER: &str = "run.worker-";

pub(super) struct Store {
    tail: TailWriter,
    run: OpenRun,
    /// The records of a new study that precede those of its session.
    preamble: Vec<Vec<u8>>,
    /// What `run.json` says.
    is_marked_ended: bool,
    has_unwritten_results: bool,
    /// Dropped after the journal.
    runtime: Runtime,
}

impl Store {
    /// Locks the folder, and creates the study unless it exists. Also returns its earlier records.
    pub(super) fn open(
        path: &Path,
        prepared: Option<PreparedStudy>,
        registry: &Registry,
        now: Timestamp,
    ) -> Result<(Self, AskTell, Vec<JournalEntry>), Error> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(|error| Error::Unexpected(error.to_string()))?;
        let folder = RunFolder::at(path);
        let metadata =
            if prepared.is_some() { folder.metadata()? } else { Some(folder.require()?) };
        let lock = folder.lock()?;
        // That of a killed server would make clients look for this one on another machine.
        let _ = std::fs::remove_file(path.join(super::ADDRESS));
        let run =
            runtime.block_on(OpenRun::open(folder, lock, prepared, Some(1), None, registry))?;
        if run.journal_lost {
            report(&format!("{} is missing: its trials are lost", run.folder.journal().display()));
        }
        report_recovery(&run.recovery);
        let entries = runtime.block_on(run.entries())?;
        let record = Record::StudyCreated(run.study.creation.clone().into());
        let preamble = match entries.is_empty() {
            true => journal_of(&[JournalEntry { at: now, record }], THIS_NODE),
            false => Vec::new(),
        };
        let empty = Checkpoint::default().encode();
        let empty = empty.map_err(|error| Error::Unexpected(error.to_string()))?;
        let checkpoint = (run.blobs.put_checkpoint_bytes(&empty, true)?, empty.len() as u64);
        let session =
            AskTell::new(run.study.clone(), run.journal.term(), THIS_NODE, checkpoint, now)
                .map_err(|why| Error::Unexpected(why.to_string()))?;
        let is_marked_ended = metadata.is_some_and(|metadata| metadata.ended);
        let store = Self {
            tail: TailWriter::new(&run.folder, entries.len().max(1) as u64),
            run,
            preamble,
            is_marked_ended,
            has_unwritten_results: !is_marked_ended,
            runtime,
        };
        Ok((store, session, entries))
    }

    /// Stores records durably. `study` is the state after them.
    pub(super) fn append(&mut self, entries: &[JournalEntry], study: &Study) -> Result<(), Error> {
        if entries.is_empty() {
            return Ok(());
        }
        if self.is_marked_ended && study.phase == Phase::Running {
            let mut metadata = self.run.folder.require()?;
            (metadata.ended, self.is_marked_ended) = (false, false);
            self.run.folder.set_metadata(&metadata)?;
        }
        let encode = |entry: &JournalEntry| {
            ClusterRecord::Study { study: LOCAL_STUDY, entry: entry.clone() }.encode()
        };
        let records = self.preamble.drain(..).chain(entries.iter().map(encode)).collect();
        self.runtime.block_on(self.run.journal.append(records))?;
        for entry in entries {
            self.tail.append(entry);
            self.has_unwritten_results |=
                !matches!(entry.record, Record::TermBegan { .. } | Record::CallerNoted(_));
        }
        Ok(())
    }

    /// A call of `optimize` holds a lock on its file for as long as it runs.
    pub(super) fn is_worker_alive(&self, key: &str) -> bool {
        File::open(self.run.folder.join(&format!("{WORKER}{key}")))
            .is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    pub(super) fn requests(&self) -> Vec<ControlRequest> {
        inbox::pending(&self.run.folder).into_iter().flatten().collect()
    }

    /// Writes the tables and the report, which follow from the journal. A deleted folder stays deleted.
    pub(super) fn write_results(&mut self, study: &Study) {
        if std::mem::take(&mut self.has_unwritten_results) && self.run.folder.journal().exists() {
            match self.runtime.block_on(finalize(&self.run, study)) {
                Ok(()) => self.is_marked_ended = matches!(study.phase, Phase::Ended(_)),
                Err(error) => report(&error.to_string()),
            }
        }
    }

    pub(super) fn close(mut self, study: &Study) -> Result<(), Error> {
        self.write_results(study);
        for file in std::fs::read_dir(self.run.folder.join("")).into_iter().flatten().flatten() {
            let name = file.file_name();
            let key = name.to_str().and_then(|name| name.strip_prefix(WORKER));
            if key.is_some_and(|key| !self.is_worker_alive(key)) {
                // That of a killed process is only litter.
                let _ = std::fs::remove_file(file.path());
            }
        }
        Ok(self.runtime.block_on(self.run.journal.clone().close())?)
    }
}
