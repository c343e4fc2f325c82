//! Revisions: a study's code or search space changes while its trials stay.
//!
//! A revision touches no trial. An unfinished trial moves to new code by a record of its own, when it
//! next needs a new process, so a running process always finishes with the code that it has loaded.

use super::{Contradiction, Phase, Study};
use crate::ids::{Epoch, Fence, TrialId};
use crate::record::{Conclusion, Creation, TrialEnd};
use crate::space::{Domain, Space};
use crate::spec::Spec;
use crate::trial::Trial;
use crate::value::{Config, Value};

/// What a study remembers of its revisions.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Revisions {
    /// The definitions before the current one, oldest first.
    earlier: Vec<Creation>,
    /// The newest revision that changed the code; 0 if none did.
    code_changed_in: u32,
    /// How many trials were proposed before the search space last changed.
    trials_before_space: usize,
    /// How many of those are no points of the current grid.
    pub(super) off_grid: u64,
    /// `None` while the space has not changed.
    overall_space: Option<Space>,
}

impl Study {
    /// The number of its current revision, from 1.
    pub fn revision(&self) -> u32 {
        self.creation.revision_number()
    }

    /// Its definitions, from the first revision to the current one.
    pub fn definitions(&self) -> impl Iterator<Item = &Creation> {
        self.revisions.earlier.iter().chain([&self.creation])
    }

    /// Its definition in a revision.
    pub fn definition(&self, revision: u32) -> Option<&Creation> {
        self.definitions().nth(revision.checked_sub(1)? as usize)
    }

    /// The definition that the best result came from, or else the current one.
    pub fn best_definition(&self) -> &Creation {
        let best = self.best().and_then(|(id, _)| self.trial(id)?.best_result());
        best.and_then(|result| self.definition(result.revision)).unwrap_or(&self.creation)
    }

    /// A space that covers the trials of all revisions, for showing them.
    pub fn overall_space(&self) -> &Space {
        self.revisions.overall_space.as_ref().unwrap_or(&self.creation.spec.search.space)
    }

    fn union_of_spaces(&self) -> Space {
        let mut overall = self.creation.spec.search.space.clone();
        for earlier in &self.revisions.earlier {
            let space = &earlier.spec.search.space;
            for (name, domain) in &space.domains {
                overall.widen(name, domain);
            }
            overall
                .conditions
                .retain(|name, conditions| space.conditions.get(name) == Some(conditions));
        }
        let fixed =
            self.definitions().flat_map(|definition| definition.spec.models.0.iter().flatten());
        for (name, value) in fixed {
            if overall.domains.contains_key(name) {
                overall.widen(name, &Domain::Choice(vec![value.clone()]));
            }
        }
        overall
    }

    /// Whether an ended trial would resume with a budget of `epochs`. A completed one does not if it
    /// would have to drop its results for new code.
    pub fn can_extend(&self, trial: &Trial, epochs: u32) -> bool {
        let is_final = trial.end == Some(TrialEnd::Completed) && self.must_restart(trial);
        trial.can_extend(epochs) && !is_final
    }

    /// Whether `revised` can be its next revision.
    ///
    /// # Errors
    /// Why it cannot.
    pub fn check_revision(&self, revised: &Creation) -> Result<(), String> {
        let current = &self.creation;
        match self.phase {
            Phase::Ended(Conclusion::Cancelled) => return Err("it was cancelled".to_owned()),
            Phase::Ended(Conclusion::Misread) => {
                return Err("it was stopped without results".to_owned());
            }
            _ => {}
        }
        if revised.revision_number() != self.revision() + 1 {
            return Err(format!("it is at revision {} by now", self.revision()));
        }
        if revised.fingerprint != current.fingerprint
            || revised.manifest.data_identity() != current.manifest.data_identity()
        {
            return Err("its data is different".to_owned());
        }
        let spec = current.spec.revised_by(&revised.spec);
        if spec.workload() != current.spec.workload()
            || spec.dynamic().is_some() != current.spec.dynamic().is_some()
        {
            return Err("it runs another kind of model or code".to_owned());
        }
        spec.check().map_err(|error| error.to_string())
    }

    /// Whether a trial's code has been replaced, or it has yet to start with values that are no
    /// longer allowed.
    pub(crate) fn is_outdated(&self, trial: &Trial) -> bool {
        let is_unstarted = trial.last_state.is_none() && trial.revision < self.revision();
        trial.revision < self.revisions.code_changed_in
            || is_unstarted && self.is_outside_space(trial)
    }

    /// A program that cannot resume would repeat its epochs with the new code anyway.
    pub(super) fn must_restart(&self, trial: &Trial) -> bool {
        let is_in_lineage = trial.from.is_some() || !trial.pinned.is_empty();
        trial.revision < self.revisions.code_changed_in
            && self.creation.spec.workload().keeps_slots()
            && !trial.resumable
            && !is_in_lineage
    }

    /// Whether a revision has excluded one of the trial's sampled values, by a range or by fixing it.
    pub(crate) fn is_outside_space(&self, trial: &Trial) -> bool {
        if !self.is_from_earlier_space(trial.id) {
            return false;
        }
        let spec = &self.creation.spec;
        let was_searched = |name: &String| {
            self.revisions
                .earlier
                .iter()
                .any(|earlier| earlier.spec.search.space.domains.contains_key(name))
        };
        trial.config.iter().any(|(name, value)| match spec.search.space.domains.get(name) {
            Some(domain) => domain.unit_of(value).is_none(),
            None => {
                let mut fixed = spec.models.0.iter().filter_map(|model| model.get(name)).peekable();
                was_searched(name) && fixed.peek().is_some() && fixed.all(|fixed| fixed != value)
            }
        })
    }

    /// Whether the trial was proposed from an earlier search space.
    pub(crate) fn is_from_earlier_space(&self, id: TrialId) -> bool {
        (id.0 as usize) < self.revisions.trials_before_space
    }

    pub(super) fn revise(&mut self, revised: &Creation) -> Result<(), Contradiction> {
        self.check_revision(revised).map_err(|why| Contradiction::Progress {
            what: format!("revision {}", revised.revision_number()),
            why,
        })?;
        let spec = self.creation.spec.revised_by(&revised.spec);
        let changes_space = spec.search.space != self.creation.spec.search.space;
        if revised.revision.as_ref().is_some_and(|revision| revision.changes_code) {
            self.revisions.code_changed_in = revised.revision_number();
        }
        let earlier = std::mem::replace(&mut self.creation, Creation { spec, ..revised.clone() });
        self.revisions.earlier.push(earlier);
        if changes_space {
            self.revisions.overall_space = Some(self.union_of_spaces());
            self.revisions.trials_before_space = self.trials.len();
            let space = &self.creation.spec.search.space;
            let is_off_grid =
                |trial: &&Trial| self.is_outside_space(trial) || !is_on_grid(space, &trial.config);
            let sampled = self.trials.iter().filter(|trial| trial.origin.is_none());
            self.revisions.off_grid = sampled.filter(is_off_grid).count() as u64;
        }
        // Earlier failures say nothing about the new code.
        (self.ended_with, self.fails_always) = (self.trials.len(), false);
        let has_trials_left = (self.trials.len() as u64) < self.trials_max();
        if self.phase == Phase::Ended(Conclusion::TrialsSpent) && has_trials_left {
            self.phase = Phase::Running;
        }
        Ok(())
    }

    /// Moves an unfinished trial to the current revision.
    pub(super) fn revise_trial(&mut self, id: TrialId, fence: Fence) -> Result<(), Contradiction> {
        let trial = self.trial(id).ok_or(Contradiction::UnknownTrial(id))?;
        if trial.end.is_some() || !self.is_outdated(trial) {
            let why = "it has ended, or has the current code".to_owned();
            return Err(Contradiction::Progress { what: format!("revision of {id}"), why });
        }
        if self.must_restart(trial) {
            self.repeated_epochs += trial.results.len() as u64;
            self.remove_standings(id, Epoch(1));
            self.trials[id.0 as usize].restart();
            self.update_best(id);
        }
        let config = self.revised_config(&self.trials[id.0 as usize]);
        let revision = self.revision();
        let trial = &mut self.trials[id.0 as usize];
        (trial.config, trial.revision) = (config, revision);
        if trial.last_state.is_none() {
            trial.first_revision = revision;
        }
        (trial.failed, trial.lost) = (trial.failed.max(Some(fence)), None);
        Ok(())
    }

    /// The configuration of a new trial that repeats or clones this one.
    pub(crate) fn config_to_reuse(&self, trial: &Trial) -> Config {
        if trial.revision == self.revision() {
            trial.config.clone()
        } else {
            self.revised_config(trial)
        }
    }

    /// A trial's sampled values with the current fixed settings. A hyperparameter that is new in the
    /// space gets the middle of its range. A trial without progress also moves into the current space.
    fn revised_config(&self, trial: &Trial) -> Config {
        let spec = &self.creation.spec;
        let before = &self.definition(trial.revision).unwrap_or(&self.creation).spec;
        let space = &spec.search.space;
        let is_declared = spec.dynamic().is_none();
        let is_unstarted = trial.last_state.is_none();
        let was_fixed =
            |name: &String| before.models.0.iter().any(|fixed| fixed.contains_key(name));
        let mut values = trial.config.clone();
        values.retain(|name, _| {
            space.domains.contains_key(name) || !(was_fixed(name) || is_declared && is_unstarted)
        });
        if is_declared {
            for (name, domain) in &space.domains {
                let value = values.entry(name.clone()).or_insert_with(|| domain.at(0.5));
                if is_unstarted && domain.unit_of(value).is_none() {
                    *value = closest(domain, value);
                }
            }
            space.remove_inactive(&mut values);
        }
        spec.models.complete(values)
    }
}

/// A value of the domain that is close to `value`; its middle, unless both are numbers.
fn closest(domain: &Domain, value: &Value) -> Value {
    const STEPS: u32 = 1000;
    let distance = |other: Value| Some(((other.as_f64()? - value.as_f64()?).abs(), other));
    let candidates = (0..=STEPS).map(|step| domain.at(f64::from(step) / f64::from(STEPS)));
    let closest = candidates.filter_map(distance).min_by(|a, b| a.0.total_cmp(&b.0));
    closest.map_or_else(|| domain.at(0.5), |(_, other)| other)
}

impl Spec {
    /// This specification with those parts of `revised` that a revision may change.
    fn revised_by(&self, revised: &Spec) -> Spec {
        let mut spec = self.clone();
        spec.models = revised.models.clone();
        spec.program = revised.program.clone();
        if self.selector() != revised.selector() {
            spec.scheduling.get_or_insert_default().selector = revised.selector().cloned();
        }
        // A dynamic space is what the trials have asked for.
        if self.dynamic().is_none() {
            spec.search.space = revised.search.space.clone();
            spec.search.guess = revised.search.guess.clone();
            spec.search.shaping = revised.search.shaping.clone();
            spec.search.sampler = revised.search.sampler;
        }
        spec
    }
}

fn is_on_grid(space: &Space, config: &Config) -> bool {
    space.domains.iter().all(|(name, domain)| match config.get(name) {
        Some(value) => domain.grid().is_ok_and(|values| values.contains(value)),
        None => space.conditions.contains_key(name),
    })
}
