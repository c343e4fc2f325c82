//! The blobs that a mirror needs for the studies to continue from it.

use std::collections::BTreeSet;
use wallaby_core::cluster::Catalog;
use wallaby_core::ids::Digest;
use wallaby_core::study::Study;

#[derive(Debug, Default)]
pub(super) struct Wanted {
    /// The best and last checkpoints, of which the first ones may soon be replaced.
    pub(super) best: Vec<Digest>,
    pub(super) lasting: Vec<Digest>,
    pub(super) data: Vec<Digest>,
    /// Of each list, one is needed, and the first is best: an active trial's checkpoints, and its ends
    /// of epochs. The others expire, or may be torn.
    pub(super) choices: Vec<Vec<Digest>>,
}

impl Wanted {
    pub(super) fn of(catalog: &Catalog) -> Self {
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
        let lasting = study.trials.iter().flat_map(|trial| trial.lasting()).map(|it| it.state);
        self.lasting.extend(lasting.chain(study.excluded_states()));
        for trial in study.trials.iter().filter(|trial| trial.end.is_none()) {
            let all = trial.resume_points();
            let ends = all.iter().filter(|it| it.visited >= study.visits_per_epoch());
            self.choices.extend([
                ends.map(|it| it.state).collect(),
                all.iter().map(|it| it.state).collect(),
            ]);
        }
    }

    /// What a mirror keeps, given what it has.
    pub(super) fn kept(&self, has: impl Fn(&Digest) -> bool) -> BTreeSet<Digest> {
        let chosen = self.choices.iter().filter_map(|all| all.iter().find(|it| has(it)));
        self.best.iter().chain(&self.lasting).chain(&self.data).chain(chosen).copied().collect()
    }
}
