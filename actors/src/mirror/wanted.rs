//! The blobs that the studies need in order to continue from a mirror or a backup.

use std::collections::BTreeSet;
use wallaby_core::cluster::Catalog;
use wallaby_core::ids::Digest;
use wallaby_core::study::Study;

/// How many of a trial's checkpoints are looked for.
pub const CANDIDATES_MAX: usize = 3;

/// The blobs of all studies, by what they are needed for.
#[derive(Debug, Default)]
pub struct Wanted {
    /// Data and code. Shards that are read in place are their owner's to keep.
    pub data: Vec<Digest>,
    /// The best checkpoints, which may soon be replaced.
    pub best: Vec<Digest>,
    /// The checkpoints of the trials that a user has excluded.
    pub excluded: Vec<Digest>,
    /// The other checkpoints that trials keep. A node need not have them any more.
    pub lasting: Vec<Digest>,
    /// For each active trial its checkpoints, newest first. One of them is needed.
    pub newest: Vec<Vec<Digest>>,
    /// The same for its ends of epochs. The others expire, or may be torn.
    pub epoch_ends: Vec<Vec<Digest>>,
}

impl Wanted {
    /// Those of a catalog's studies.
    pub fn of(catalog: &Catalog) -> Self {
        let mut wanted = Self::default();
        catalog.studies().for_each(|(_, listed)| wanted.add(&listed.study));
        wanted
    }

    fn add(&mut self, study: &Study) {
        let manifest = &study.creation.manifest;
        let data = manifest.data().filter(|_| !manifest.is_in_place()).chain(study.snapshots());
        self.data.extend(data.map(|blob| blob.digest));
        let donors = study.trials.iter().flat_map(|trial| &trial.pinned).map(|it| it.state);
        self.best.extend(study.stored_best().into_iter().chain(study.top_states()).chain(donors));
        self.excluded.extend(study.excluded_states());
        self.lasting
            .extend(study.trials.iter().flat_map(|trial| trial.lasting()).map(|it| it.state));
        for trial in study.trials.iter().filter(|trial| trial.end.is_none()) {
            let all = trial.resume_points();
            let ends = all.iter().filter(|it| it.visited >= study.visits_per_epoch());
            self.epoch_ends.push(ends.map(|it| it.state).collect());
            self.newest.push(all.iter().map(|it| it.state).collect());
        }
    }

    /// What a mirror keeps, given what it has.
    pub(super) fn kept(&self, has: impl Fn(&Digest) -> bool) -> BTreeSet<Digest> {
        let choices = self.newest.iter().chain(&self.epoch_ends);
        let chosen = choices.filter_map(|all| all.iter().find(|it| has(it)));
        let all = [&self.best, &self.excluded, &self.lasting, &self.data];
        all.into_iter().flatten().chain(chosen).copied().collect()
    }

    /// Whether a trial has a newer checkpoint than this one, which is neither a best one nor data.
    pub(super) fn is_superseded(&self, blob: &Digest) -> bool {
        let is_older = |all: &Vec<Digest>| all.first() != Some(blob) && all.contains(blob);
        !self.best.contains(blob) && self.newest.iter().any(is_older)
    }
}
