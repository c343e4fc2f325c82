//! A study in a cluster.

use super::cache::{Snapshot, Version};
use super::fetch::{FetchOptions, Fetched, fetch};
use super::handle::{ChangeOutcome, StudyHandle, VersionFuture};
use super::local::LOG_POLL;
use super::training::Runnable;
use super::{Service, StudyWatcher, Submission};
use crate::cluster::remote_blobs::fetch_blobs;
use crate::cluster::{Client, ClusterError, RemoteStudy, StaleReads, block_on};
use crate::error::Error;
use crate::run::code::python_host::PythonHost;
use crate::run::launch::{InspectedStudy, PreparedStudy};
use crate::run::recorded::RecordedStudy;
use crate::run::results::{final_checkpoint, is_opaque, remove_outdated_best, write_best};
use crate::run::shards::StudyShards;
use crate::study_file::StudyFile;
use crate::system::scratch::ScratchDir;
use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::{PriorityBody, StudyPhase, WantedPhase};
use wallaby_actors::cluster::operations;
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::label::{Label, LabelChange};
use wallaby_core::engine::Event;
use wallaby_core::ids::Digest;
use wallaby_core::spec::Budget;
use wallaby_train::Registry;
use wallaby_train::exported;

/// How long a deletion waits for the programs of a cancelled study to exit.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(60);

/// Packs the project for a cluster, without its secret.
pub(super) fn with_snapshot(
    inspection: InspectedStudy,
    client: &Client,
) -> Result<InspectedStudy, Error> {
    // A log of this very command would differ each time.
    inspection.with_snapshot(&[
        &client.config().secret_file,
        &client.config().secret_file.with_extension("members"),
        Path::new("/dev/stdout"),
        Path::new("/dev/stderr"),
    ])
}

pub(super) struct ClusterStudy {
    pub(super) client: Arc<Client>,
    pub(super) name: String,
}

impl StudyHandle for ClusterStudy {
    fn read(&self) -> Result<RecordedStudy, Error> {
        RecordedStudy::from_cluster(block_on(RemoteStudy::read(
            Arc::clone(&self.client),
            &self.name,
        ))?)
    }

    fn acquire(&self) -> Result<RecordedStudy, Error> {
        self.read()
    }

    fn refresh(&self, cached: &mut Option<Snapshot>) -> Result<(), Error> {
        let Self { client, name } = self;
        let info = block_on(client.study(name))?;
        let version = Version::from(&info);
        cached.take_if(|snapshot| {
            !snapshot.version.is_same_study(&version) || snapshot.records > info.records
        });
        while let Some(from) =
            cached.as_ref().map(|records| records.records).filter(|records| *records < info.records)
        {
            let entries = block_on(client.records(name, from, Duration::ZERO))?;
            let Some(mut snapshot) = cached.take_if(|_| !entries.is_empty()) else { break };
            snapshot.extend(entries)?;
            *cached = Some(snapshot);
        }
        match cached {
            Some(snapshot) => snapshot.recorded.update_info(info),
            None => *cached = Some(Snapshot::new(self.read()?, version)),
        }
        Ok(())
    }

    fn version(&self) -> VersionFuture<'_> {
        Box::pin(async { Ok(Version::from(&self.client.study(&self.name).await?)) })
    }

    fn running_trials(&self) -> Vec<u32> {
        // Without a leader, no trial is known to run.
        let units = block_on(self.client.running(&self.name)).unwrap_or_default();
        units.iter().map(|running| running.unit.trial.0).collect()
    }

    fn follow(&self) -> Result<StudyWatcher, Error> {
        block_on(StudyWatcher::start(Arc::clone(&self.client), &self.name))
    }

    fn require_default_output(&self, value: &str) -> Result<(), Error> {
        let why = format!("expected --out {value} for a cluster study, which has no local folder");
        Err(Error::Usage(why))
    }

    fn fetch(
        &self,
        folder: &Path,
        options: FetchOptions,
        registry: &Registry,
        warn: &dyn Fn(&str),
    ) -> Result<Fetched, Error> {
        block_on(fetch(&self.client, &self.name, folder, options, registry, warn))
    }

    fn copy_blob(&self, digest: Digest, target: &mut dyn Write) -> Result<bool, Error> {
        let scratch = ScratchDir::new(&std::env::temp_dir())?;
        let store = Arc::new(BlobStore::open(scratch.path())?);
        block_on(fetch_blobs(&self.client, [digest].into_iter(), &store, None))?;
        super::handle::copy_from(&store, digest, target)
    }

    fn best_weights(&self, recorded: &RecordedStudy) -> Result<Option<Digest>, Error> {
        let Some((_, best)) = recorded.study.best() else { return Ok(None) };
        if is_opaque(&recorded.study) {
            return Ok(Some(best.state));
        }
        Ok(self.blob(best.state)?.and_then(|state| Some(Digest::of(&exported(&state).ok()?.bytes))))
    }

    fn provide_best(&self, recorded: &RecordedStudy) -> Result<(), Error> {
        let Some((_, best)) = recorded.study.best() else { return Ok(()) };
        recorded.fetch_best()?;
        recorded.fetch_blobs(final_checkpoint(&recorded.study).into_iter())?;
        let blobs = BlobStore::open(&recorded.folder.blobs())?;
        if !blobs.is_intact(&best.state)? {
            return Ok(());
        }
        remove_outdated_best(&recorded.folder, &recorded.study)?;
        write_best(&recorded.folder, &recorded.study, &recorded.facts()?, best.state, &blobs)
    }

    fn find_shards(&self, service: &Service, file: &StudyFile) -> Result<StudyShards, Error> {
        service.find_shards(file, Some(&self.read()?.study.creation.manifest))
    }

    fn python_host(&self) -> Option<PythonHost> {
        None
    }

    /// From all nodes: a trial may have run on several.
    fn log(&self, trial: u32, follow: bool, out: &mut dyn FnMut(&str)) -> Result<bool, Error> {
        let Self { client, name } = self;
        let mut offsets = BTreeMap::new();
        let mut node = None;
        loop {
            let is_over = !follow || block_on(client.study(name))?.phase == StudyPhase::Ended;
            let mut parts = block_on(client.log(name, trial, &offsets))?;
            parts.retain(|part| !part.text.is_empty());
            match parts.is_empty() {
                true if is_over => return Ok(!offsets.is_empty()),
                true => std::thread::sleep(LOG_POLL),
                false => {}
            }
            for part in parts {
                if node.as_ref() != Some(&part.node) {
                    out(&format!("-- {} --\n", part.node));
                }
                out(&part.text);
                offsets.insert(part.node.clone(), part.after);
                node = Some(part.node);
            }
        }
    }

    fn send(&self, event: Event) -> Result<ChangeOutcome, Error> {
        let Self { client, name } = self;
        let request = operations::event_request(name, &event)
            .ok_or_else(|| Error::Unexpected(format!("no endpoint takes {event:?}")))?;
        if let Err(error) = block_on(client.call(request)) {
            // An earlier attempt with an unknown outcome may have cancelled it.
            let is_done = matches!(event, Event::CancelRequested)
                && matches!(error, ClusterError::Refused { status: 409, .. })
                && block_on(client.study(name))?.wanted == WantedPhase::Cancelled;
            if !is_done {
                return Err(error.into());
            }
        }
        Ok(ChangeOutcome::Applied)
    }

    fn with_code(&self, inspection: InspectedStudy) -> Result<InspectedStudy, Error> {
        with_snapshot(inspection, &self.client)
    }

    fn revise(&self, prepared: &PreparedStudy, lowered: Option<Budget>) -> Result<(), Error> {
        let creation = &prepared.creation;
        if creation.spec.workload().is_user_code() && creation.manifest.code.is_none() {
            return Err(Error::Unfit(format!(
                "{} was stored by a release that cannot revise it",
                self.name
            )));
        }
        if let Some(budget) = lowered {
            self.send(Event::BudgetRequested(budget))?;
        }
        block_on(
            Submission::new(prepared, Some(self.name.clone()), None).send(&self.client, |_| ()),
        )
        .map(drop)
    }

    /// The cluster runs it, and a paused study stays paused.
    fn claim(&self) -> Result<Option<Runnable>, Error> {
        Ok(None)
    }

    fn restores_data_on_submit(&self) -> bool {
        true
    }

    fn retry_scope(&self) -> Option<String> {
        let secret = std::path::absolute(&self.client.config().secret_file).unwrap_or_default();
        Some(format!("{secret:?} {}", self.name))
    }

    fn is_foreign(&self) -> Result<bool, Error> {
        let is_foreign = block_on(self.client.study(&self.name))?.is_foreign;
        if is_foreign && !self.client.is_forcing() {
            // The cluster refuses any change, and says whose study it is.
            self.label(LabelChange::default())?;
        }
        Ok(is_foreign)
    }

    fn label(&self, change: LabelChange) -> Result<Label, Error> {
        block_on(self.client.call(operations::change_label(&self.name, &change)))?;
        // The change is durable, even if the leader is lost now.
        let client = self.client.with_stale_reads(StaleReads::Accept);
        Ok(block_on(client.study(&self.name))?.label)
    }

    fn set_priority(&self, priority: u32) -> Result<(), Error> {
        let body = PriorityBody { priority };
        Ok(block_on(self.client.call(operations::set_priority(&self.name, &body)))?)
    }

    fn delete(&self) -> Result<(), Error> {
        let started = Instant::now();
        loop {
            let info = block_on(self.client.study(&self.name))?;
            let is_ending =
                info.wanted == WantedPhase::Cancelled && info.phase != StudyPhase::Ended;
            if !is_ending || started.elapsed() > CANCEL_TIMEOUT {
                return Ok(block_on(self.client.call(operations::delete_study(&self.name)))?);
            }
            std::thread::sleep(LOG_POLL);
        }
    }
}
