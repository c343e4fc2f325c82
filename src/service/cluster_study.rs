//! A study in a cluster.

use super::cache::{Snapshot, Version};
use super::handle::{Delivery, StudyHandle};
use super::local::LOG_POLL;
use crate::cluster::{Client, ClusterError, RemoteStudy, block_on};
use crate::error::Error;
use crate::run::recorded::Recorded;
use crate::run::results::is_opaque;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::{StudyPhase, WantedPhase};
use wallaby_actors::cluster::operations;
use wallaby_core::cluster::label::{Label, LabelChange};
use wallaby_core::engine::Event;
use wallaby_core::ids::Digest;
use wallaby_train::exported;

/// How long a deletion waits for the programs of a cancelled study to exit.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(60);

/// Rejects `feature`, naming the outdated nodes, unless every node speaks `protocol`.
pub(super) fn require_protocol(client: &Client, feature: &str, protocol: u32) -> Result<(), Error> {
    match block_on(client.missing_upgrade(feature, protocol))? {
        Some(why) => Err(Error::Usage(why)),
        None => Ok(()),
    }
}

pub(super) struct ClusterStudy {
    pub(super) client: Arc<Client>,
    pub(super) name: String,
}

impl StudyHandle for ClusterStudy {
    fn read(&self) -> Result<Recorded, Error> {
        Recorded::of_cluster(block_on(RemoteStudy::read(Arc::clone(&self.client), &self.name))?)
    }

    fn acquire(&self) -> Result<Recorded, Error> {
        self.read()
    }

    fn refresh(&self, cached: &mut Option<Snapshot>) -> Result<(), Error> {
        let Self { client, name } = self;
        let info = block_on(client.study(name))?;
        let version = Version::from(&info);
        cached.take_if(|it| !it.version.is_same_study(&version) || it.records > info.records);
        while let Some(from) = cached.as_ref().map(|it| it.records).filter(|it| *it < info.records)
        {
            let entries = block_on(client.records(name, from, Duration::ZERO))?;
            let Some(mut snapshot) = cached.take_if(|_| !entries.is_empty()) else { break };
            snapshot.extend(entries)?;
            *cached = Some(snapshot);
        }
        match cached.as_mut().and_then(|it| it.recorded.distant.as_mut()) {
            Some(distant) => distant.info = info,
            None => *cached = Some(Snapshot::new(self.read()?, version)),
        }
        Ok(())
    }

    fn blob(&self, digest: Digest) -> Result<Option<Vec<u8>>, Error> {
        match block_on(self.client.blob(digest)) {
            Err(ClusterError::NoBlob { .. } | ClusterError::BlobDamaged { .. }) => Ok(None),
            bytes => Ok(Some(bytes?)),
        }
    }

    fn best_weights(&self, recorded: &Recorded) -> Result<Option<Digest>, Error> {
        let Some((_, best)) = recorded.study.best() else { return Ok(None) };
        if is_opaque(&recorded.study) {
            return Ok(Some(best.state));
        }
        Ok(self.blob(best.state)?.and_then(|state| Some(Digest::of(&exported(&state).ok()?.bytes))))
    }

    /// From all nodes: a trial may have run on several.
    fn log(&self, trial: u32, follow: bool, out: &mut dyn FnMut(&str)) -> Result<bool, Error> {
        let Self { client, name } = self;
        let (mut offsets, mut node) = (BTreeMap::new(), None);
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

    fn send(&self, event: Event) -> Result<Delivery, Error> {
        let Self { client, name } = self;
        // An earlier node would accept the budget and ignore its lag.
        if matches!(event.bare(), Event::BudgetWanted(budget) if budget.lag.is_some()) {
            require_protocol(client, "--lag", 3)?;
        }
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
        Ok(Delivery::Applied)
    }

    fn retry_scope(&self) -> Option<String> {
        let secret = std::path::absolute(&self.client.config().secret_file).unwrap_or_default();
        Some(format!("{secret:?} {}", self.name))
    }

    fn label(&self, change: LabelChange) -> Result<Label, Error> {
        block_on(self.client.call(operations::change_label(&self.name, &change)))?;
        Ok(block_on(self.client.study(&self.name))?.label)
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
