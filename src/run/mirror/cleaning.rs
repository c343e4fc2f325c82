//! Deletes from the mirror of an ended run the checkpoints that the run does not keep. Only the mirror's own
//! records say which those are, so its run folder may be gone.

use super::{Settings, failure};
use crate::error::Error;
use crate::run::folder::RunFolder;
use crate::run::open::LOCAL_STUDY;
use std::collections::BTreeMap;
use wallaby_actors::restore::Replay;
use wallaby_core::ids::Digest;
use wallaby_core::study::Phase;
use wallaby_mirror::lease::{self, Owner, random_id};
use wallaby_mirror::{Location, Mirror, MirrorError, Snapshot};

/// What is to be deleted from one commit of a mirror.
pub(crate) struct MirrorCleaning {
    location: Location,
    mark: String,
    records: Vec<Vec<u8>>,
    pub(crate) checkpoints: BTreeMap<Digest, u64>,
}

/// The mirror of a run folder, if it has one.
pub(crate) fn mirror_of(folder: &RunFolder) -> Option<Location> {
    Location::parse(&Settings::read(folder).ok()??.location, "".as_ref())
}

/// The mirrors of the runs under a `run.mirror`, or the one that is at this location.
pub(crate) fn mirrors_under(root: &Location) -> Result<Vec<Location>, Error> {
    let find = || -> Result<Vec<Location>, MirrorError> {
        root.require_volume()?;
        let inner = match lease::peek(root)? {
            Some(_) => return Ok(vec![root.clone()]),
            None => root.list()?.into_iter().map(|name| root.join(&name)),
        };
        Ok(inner.filter(|it| !matches!(lease::peek(it), Ok(None))).collect())
    };
    let found = find().map_err(|error| failure(root, error))?;
    if found.is_empty() {
        Err(failure(root, "it has no run, expected the value of run.mirror"))
    } else {
        Ok(found)
    }
}

impl MirrorCleaning {
    /// Changes nothing. The inner error says why the mirror stays as it is.
    pub(crate) fn plan(location: &Location) -> Result<Result<Self, &'static str>, Error> {
        let failed = |error: MirrorError| failure(location, error);
        location.require_volume().map_err(|error| failed(error.into()))?;
        let Some((_, state)) =
            lease::peek(location).map_err(failed)?.filter(|(_, it)| !it.mark.is_empty())
        else {
            return Ok(Err("it has no run with a result"));
        };
        if !state.mark.contains(' ') {
            return Ok(Err(
                "it is a cluster's, and loses what `wallaby clean --cluster` deletes there",
            ));
        }
        let snapshot = Snapshot::read(location, state).map_err(failed)?;
        let (records, mut replay) = (snapshot.records().map_err(failed)?, Replay::default());
        replay.extend(&records)?;
        let study = replay.catalog.study(LOCAL_STUDY).map(|listed| &listed.study);
        let Some(study) = study.filter(|it| matches!(it.phase, Phase::Ended(_))) else {
            return Ok(Err("its run has not ended there"));
        };
        let (cleanable, mut checkpoints) = (study.cleanable(), snapshot.blobs());
        if study.stored_best().is_some_and(|best| !checkpoints.contains_key(&best)) {
            return Ok(Err("it lacks the best model"));
        }
        checkpoints.retain(|blob, _| cleanable.contains_key(blob));
        Ok(Ok(Self {
            location: location.clone(),
            mark: snapshot.state.mark.clone(),
            records,
            checkpoints,
        }))
    }

    /// Fails if the mirror has changed since the plan, or is being written.
    pub(crate) fn remove(self) -> Result<(), Error> {
        if self.checkpoints.is_empty() {
            return Ok(());
        }
        let failed = |error: MirrorError| failure(&self.location, error);
        let owner = Owner {
            id: random_id(),
            description: "`wallaby clean`".to_owned(),
            ..Owner::default()
        };
        let mut mirror =
            Mirror::claim(&self.location, owner, &|mark| mark == self.mark).map_err(failed)?;
        mirror.add_records(self.records.iter().map(Vec::as_slice), true);
        mirror.retain(|blob| !self.checkpoints.contains_key(&blob), |_| true);
        let done = mirror.commit(&self.mark).and_then(|()| mirror.delete_garbage(&|| false));
        mirror.release();
        done.map(drop).map_err(failed)
    }
}
