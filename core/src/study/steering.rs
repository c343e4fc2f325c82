//! Steering: a user stops, extends, clones or excludes one trial.

use super::{Contradiction, Phase, Study};
use crate::ids::{Digest, Epoch, TrialId};
use crate::record::{Conclusion, Steering, TrialEnd};
use crate::spec::{EPOCHS, PolicyKind};
use crate::trial::{Checkpoint, Trial};
use crate::value::Config;
use crate::workload::ProgramKind;

impl Study {
    /// Whether a trial can be steered in this way now.
    ///
    /// # Errors
    /// Why it cannot, as a sentence for the user.
    pub fn check_steering(&self, id: TrialId, steering: &Steering) -> Result<(), String> {
        let count = self.trials.len();
        let unknown = || format!("there is no {id}: the study has {count} trials, numbered from 0");
        let trial = self.trial(id).ok_or_else(unknown)?;
        if matches!(self.phase, Phase::Ended(Conclusion::Cancelled | Conclusion::Misread)) {
            return Err("the study was cancelled, and can no longer change".to_owned());
        }
        let is_population =
            matches!(self.creation.spec.search.policy, PolicyKind::Population { .. });
        let problem = match steering {
            Steering::Stop => trial.end.is_some().then(|| "has already ended".to_owned()),
            Steering::Exclude => {
                trial.end.is_none().then(|| "has not ended: stop it first".to_owned())
            }
            Steering::Include => {
                let original = trial.repeat_of().and_then(|original| self.trial(original));
                let excluded = original.filter(|original| original.is_excluded);
                excluded.map(|original| format!("repeats {}, which is excluded", original.id))
            }
            _ if is_population => {
                Some("is in a population, whose trials cannot be extended or cloned".to_owned())
            }
            Steering::Extend { epochs } => self.extension_problem(trial, *epochs),
            Steering::Clone { changes, with_weights: true, epochs } => {
                self.warm_start_problem(trial, changes, *epochs)
            }
            Steering::Clone { epochs, .. } => epochs_problem(*epochs, 1),
        };
        problem.map_or(Ok(()), |problem| Err(format!("{id} {problem}")))
    }

    /// Whether a new process may continue from the files of a program that has exited.
    fn can_restart(&self, trial: &Trial) -> bool {
        trial.resumable && self.creation.spec.workload().keeps_slots()
    }

    fn extension_problem(&self, trial: &Trial, epochs: u32) -> Option<String> {
        let is_averaged = trial.repeat_of().is_some()
            || self.trials.iter().any(|other| other.repeat_of() == Some(trial.id));
        let problem = match trial.end {
            _ if is_averaged && epochs != self.epochs_of(trial) => {
                "is part of a mean over seeds, whose trials have equal epochs: clone it with its weights"
            }
            _ if trial.is_excluded => "is excluded: include it first",
            Some(TrialEnd::Failed(_)) => "has failed: retry it instead",
            _ if trial.exit.is_some() && (trial.end.is_none() || !self.can_restart(trial)) => {
                "cannot continue, since its program has exited: clone it"
            }
            Some(_) if self.must_restart(trial) => "cannot resume with the revised code: clone it",
            Some(_) if !trial.keeps_newest() && trial.from.is_some() => {
                "has no checkpoint left, and cannot restart without its donor's"
            }
            _ => return epochs_problem(epochs, trial.last_epoch().0 + 1),
        };
        Some(problem.to_owned())
    }

    fn warm_start_problem(&self, trial: &Trial, changes: &Config, epochs: u32) -> Option<String> {
        let spec = &self.creation.spec;
        let can_load = match spec.workload().program_kind() {
            None
            | Some(
                ProgramKind::Class | ProgramKind::HoppingFunction | ProgramKind::HoppingCommand,
            ) => true,
            Some(ProgramKind::Function) => trial.resumable,
            Some(ProgramKind::Command) => self.can_restart(trial),
            Some(ProgramKind::Worker) => false,
        };
        if !can_load {
            return Some(
                "cannot pass on its weights: that needs a built-in model, a class, or a function \
                 or command that resumes"
                    .to_owned(),
            );
        }
        let changes_shape = |name: &&String| {
            changes.get(*name).is_some_and(|value| trial.config.get(*name) != Some(value))
        };
        if let Some(name) = spec.search.shaping.iter().find(changes_shape) {
            return Some(format!("cannot pass on its weights to a model with another {name}"));
        }
        match self.checkpoint_to_clone(trial.id) {
            Some(checkpoint) => epochs_problem(epochs, checkpoint.epoch.0 + 1),
            None => Some("has no stored checkpoint of a validated epoch".to_owned()),
        }
    }

    /// Whether it has a best trial, or could have one if no trial were excluded.
    pub fn has_values(&self) -> bool {
        self.best().is_some() || self.trials.iter().any(|trial| trial.is_excluded)
    }

    /// The best trial's checkpoint, unless that was released before steering made it the best.
    pub fn stored_best(&self) -> Option<Digest> {
        self.best().map(|(_, best)| best.state).filter(|state| self.released_best != Some(*state))
    }

    /// The checkpoints of excluded trials, which may be included again.
    pub fn excluded_states(&self) -> impl Iterator<Item = Digest> {
        self.trials.iter().filter(|trial| trial.is_excluded).flat_map(Trial::retained_states)
    }

    /// The checkpoint that a clone of this trial with its weights starts from.
    pub fn checkpoint_to_clone(&self, id: TrialId) -> Option<Checkpoint> {
        self.trial(id)?.checkpoint_to_clone(self.visits_per_epoch())
    }

    /// The complete configuration of a clone. Parameters that the changes activate are in the middle
    /// of their range.
    pub fn config_of_clone(&self, original: &Trial, changes: &Config) -> Config {
        let spec = &self.creation.spec;
        let mut config = self.config_to_reuse(original);
        // The family may change, and with it the fixed settings.
        config.retain(|name, value| {
            spec.models.0.iter().all(|model| model.get(name) != Some(value))
                || spec.search.space.domains.contains_key(name)
        });
        config.extend(changes.clone());
        if spec.dynamic().is_none() {
            for (name, domain) in &spec.search.space.domains {
                config.entry(name.clone()).or_insert_with(|| domain.at(0.5));
            }
            spec.search.space.remove_inactive(&mut config);
        }
        spec.models.complete(config)
    }

    pub(super) fn steer(&mut self, id: TrialId, steering: &Steering) -> Result<(), Contradiction> {
        self.check_steering(id, steering)
            .map_err(|why| Contradiction::Progress { what: format!("steering of {id}"), why })?;
        let best_before = self.best();
        match steering {
            Steering::Stop => self.trials[id.0 as usize].mark_stopped_by_user(),
            Steering::Exclude => {
                if best_before.is_some_and(|(best, _)| best == id) {
                    self.trials[id.0 as usize].kept_for_undo = self.stored_best();
                }
                self.set_excluded(id, true);
            }
            Steering::Include => self.set_excluded(id, false),
            Steering::Extend { epochs } => self.extend_trial(id, *epochs),
            Steering::Clone { .. } => {}
        }
        if let Some((id, best)) = self.best().filter(|_| self.best() != best_before) {
            let trial = &self.trials[id.0 as usize];
            let live = trial.needed().filter(|_| trial.end.is_none()).map(|live| live.state);
            let mut kept = trial.retained_states().chain(live);
            self.released_best = kept.all(|state| state != best.state).then_some(best.state);
        }
        if matches!(steering, Steering::Include) {
            self.trials[id.0 as usize].kept_for_undo = None;
        }
        if steering.trains() && matches!(self.phase, Phase::Ended(_)) {
            self.phase = Phase::Running;
        }
        Ok(())
    }

    fn extend_trial(&mut self, id: TrialId, epochs: u32) {
        let trial = &self.trials[id.0 as usize];
        if trial.end.is_some() && !trial.keeps_newest() {
            self.repeated_epochs += trial.results.len() as u64;
            self.remove_standings(id, Epoch(1));
        }
        self.trials[id.0 as usize].train_until(epochs);
        self.update_best(id);
    }

    /// Repeats that are still running follow their original when they end.
    fn set_excluded(&mut self, id: TrialId, is_excluded: bool) {
        let affected = self.trials.iter().filter(|trial| {
            trial.end.is_some() && (trial.id == id || trial.repeat_of() == Some(id))
        });
        for id in affected.map(|trial| trial.id).collect::<Vec<_>>() {
            self.trials[id.0 as usize].set_excluded(is_excluded);
            self.rank(id);
        }
    }
}

fn epochs_problem(epochs: u32, least: u32) -> Option<String> {
    let most = *EPOCHS.end();
    (!(least..=most).contains(&epochs))
        .then(|| format!("cannot train up to epoch {epochs}, expected {least} to {most}"))
}
