//! What follows from a trial's results and its end: the best trial, the top trials, retries,
//! warnings.

use super::{Contradiction, Phase, Study};
use crate::ids::{Digest, Epoch, Fence, TrialId};
use crate::program::Annotations;
use crate::record::{Commit, Conclusion, TrialEnd};
use crate::trial::{Best, Trial};
use crate::unit::{Failure, Unit};
use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

/// Further distinct warnings are only in the trials' logs.
const WARNINGS_MAX: usize = 16;

/// A study gives up after this many trials that all fail with the same error.
const SAME_ERROR_MIN: usize = 8;

impl Study {
    /// Whether its code seems to fail for every configuration, so that it proposes no more trials.
    pub(crate) fn fails_always(&self) -> bool {
        self.fails_always
    }

    /// Whether it has ended before its budget because [`Study::fails_always`].
    pub fn gave_up(&self) -> bool {
        self.fails_always
            && self.phase == Phase::Ended(Conclusion::TrialsSpent)
            && (self.trials.len() as u64) < self.trials_max()
    }

    /// No trial has a result, and enough have failed with one error, which no parameter explains: each
    /// has had several values. Trials from before a retry or an extension do not count.
    pub(super) fn has_only_one_error(&self) -> bool {
        if self.health.has_result() {
            return false;
        }
        let [(_, failed)] = &self.failures()[..] else { return false };
        let new = failed.iter().filter(|id| id.0 as usize >= self.ended_with);
        let new: Vec<&Trial> = new.filter_map(|id| self.trial(*id)).collect();
        let is_error = |trial: &&Trial| matches!(&trial.end, Some(TrialEnd::Failed(failure)) if failure.may_be_node_fault());
        let varies = |name: &String| {
            new.iter().any(|trial| trial.config.get(name) != new[0].config.get(name))
        };
        let domains = self.creation.spec.search.space.domains.iter();
        let mut searched = domains.filter(|(_, domain)| domain.values_len() != Some(1));
        new.len() >= SAME_ERROR_MIN
            && new.iter().all(is_error)
            && searched.all(|(name, _)| varies(name))
    }

    /// The failed trials, grouped by error, most frequent first. Errors that differ only in numbers
    /// are one group, shown by its first.
    pub fn failures(&self) -> Vec<(String, Vec<TrialId>)> {
        let mut groups: BTreeMap<String, (String, Vec<TrialId>)> = BTreeMap::new();
        for trial in &self.trials {
            let Some(TrialEnd::Failed(failure)) = &trial.end else { continue };
            let error = failure.to_string();
            let kind = error.replace(
                |character: char| character.is_ascii_digit() || "-.".contains(character),
                "",
            );
            groups.entry(kind).or_insert((error, Vec::new())).1.push(trial.id);
        }
        let mut groups: Vec<_> = groups.into_values().collect();
        groups.sort_by_key(|(_, trials)| (Reverse(trials.len()), trials[0]));
        groups
    }

    /// The best and the last checkpoints of the ended trials among [`crate::spec::Spec::keep`].
    pub fn top_states(&self) -> impl Iterator<Item = Digest> {
        self.top
            .iter()
            .chain(self.winner.iter().filter(|winner| !self.top.contains(winner)))
            .filter_map(|id| self.trial(*id))
            .flat_map(Trial::lasting)
            .map(|checkpoint| checkpoint.state)
    }

    pub(super) fn ranked(&self, id: TrialId) -> Option<(TrialId, Best)> {
        Some((id, self.trial(id)?.best?))
    }

    fn compare(&self, a: &(TrialId, Best), b: &(TrialId, Best)) -> Ordering {
        a.1.compare(&b.1, self.creation.spec.objective.direction).then(a.0.cmp(&b.0))
    }

    /// Keeps `best` up to date after one trial's value has changed.
    pub(super) fn update_best(&mut self, id: TrialId) {
        let new = self.ranked(id);
        if new.is_some_and(|new| self.best.is_none_or(|old| self.compare(&new, &old).is_le())) {
            self.best = new;
        } else if self.best.is_some_and(|(best_id, _)| best_id == id) {
            let all = self.trials.iter().filter_map(|trial| self.ranked(trial.id));
            self.best = all.min_by(|a, b| self.compare(a, b));
        }
    }

    /// From the first saved model on, the trials without one rank after the others.
    pub(super) fn note_models(&mut self, commit: &Commit) {
        let saves = commit.output.program.as_ref().is_some_and(|it| it.saves_models.is_some());
        if self.saves_models {
            self.trials[commit.unit.trial.0 as usize].expect_model();
        } else if saves {
            self.saves_models = true;
            self.trials.iter_mut().for_each(Trial::expect_model);
            let all = self.trials.iter().filter_map(|trial| self.ranked(trial.id));
            self.best = all.min_by(|a, b| self.compare(a, b));
        }
    }

    pub(super) fn rank_ended(&mut self, id: TrialId) {
        let trial = &mut self.trials[id.0 as usize];
        match trial.end {
            Some(TrialEnd::Completed) => trial.rank_completed(&self.creation.spec),
            Some(TrialEnd::Failed(Failure::Misread(_))) => {
                self.is_misread |=
                    self.trials.iter().all(|trial| trial.end != Some(TrialEnd::Completed));
                self.remove_standings(id, Epoch(1));
                self.trials[id.0 as usize].discard_results();
            }
            _ => {}
        }
        let trial = &self.trials[id.0 as usize];
        let definition = trial.definition.iter().filter(|_| trial.end == Some(TrialEnd::Completed));
        let ignored: Vec<String> = definition
            .flat_map(|definition| definition.ignored())
            .map(|(name, value)| format!("{name} = {value}"))
            .collect();
        if !ignored.is_empty() {
            let why = "not used: the function asked for other values, or not for this name";
            self.warn(&format!("enqueued {} was {why}", ignored.join(", ")), id);
        }
        let original = self.trials[id.0 as usize].repeat_of().and_then(|of| self.trial(of));
        if original.is_some_and(|original| original.is_excluded) {
            self.trials[id.0 as usize].set_excluded(true);
        }
        self.rank(id);
    }

    /// Updates the best and the top trials after an ended trial's rank has changed.
    pub(super) fn rank(&mut self, id: TrialId) {
        self.update_best(id);
        if self.trials[id.0 as usize].repeat_of().is_some() {
            self.update_winner();
        }
        let Some(keep) = self.creation.spec.keep else { return };
        // A retry or a larger budget may have reopened some.
        let others = self
            .top
            .iter()
            .filter(|other| **other != id && self.trials[other.0 as usize].end.is_some());
        let mut top: Vec<_> = others.chain([&id]).filter_map(|other| self.ranked(*other)).collect();
        top.sort_by(|a, b| self.compare(a, b));
        let mut front = Vec::new();
        if keep > 0 && self.keeps_front() {
            let trials = top.iter().map(|(id, _)| &self.trials[id.0 as usize]).collect();
            front.extend(self.front_among(trials).iter().map(|trial| trial.id));
        }
        let others = top.len().min(keep as usize)..;
        for (dropped, _) in top.extract_if(others, |(id, _)| !front.contains(id)) {
            let trial = &mut self.trials[dropped.0 as usize];
            if trial.repeat_of().is_none() {
                trial.kept_best = None;
            }
        }
        self.top = top.into_iter().map(|(id, _)| id).collect();
    }

    /// Whether all trials on the Pareto front are among the top trials. Earlier releases deleted their files.
    pub(crate) fn keeps_front(&self) -> bool {
        self.rules.is_some() && self.creation.spec.objectives().nth(1).is_some()
    }

    pub(super) fn discard_all_results(&mut self) {
        self.trials.iter_mut().for_each(Trial::discard_results);
        (self.best, self.top, self.standings) = (None, Vec::new(), Vec::new());
    }

    pub(super) fn retry(&mut self, id: TrialId) -> Result<(), Contradiction> {
        let trial = self.trial(id).ok_or(Contradiction::UnknownTrial(id))?;
        if !trial.can_retry() {
            let what = format!("retry of {id}");
            let why = "it has not failed".to_owned();
            return Err(Contradiction::Progress { what, why });
        }
        if !trial.resumes_on_retry() {
            self.remove_standings(id, Epoch(1));
        }
        self.trials[id.0 as usize].retry();
        self.health.trial_retried(id);
        self.update_best(id);
        if matches!(self.phase, Phase::Ended(_)) {
            (self.phase, self.fails_always) = (Phase::Running, false);
        }
        Ok(())
    }

    /// See [`crate::record::Record::TrialRestarted`].
    pub(super) fn start_over(&mut self, id: TrialId, fence: Fence) {
        self.remove_standings(id, Epoch(1));
        let trial = &mut self.trials[id.0 as usize];
        let (epochs, decided) = (trial.last_epoch().0, trial.decided);
        trial.restart();
        (trial.decided, trial.failed) = (decided, trial.failed.max(Some(fence)));
        self.repeated_epochs += u64::from(epochs);
        self.legs.note_restart(id, epochs);
        self.update_best(id);
    }

    /// Policies no longer compare others with this trial's epochs, starting at `from`.
    pub(super) fn remove_standings(&mut self, id: TrialId, from: Epoch) {
        let epochs = self.standings.iter_mut().zip((1..).map(Epoch));
        for (all, epoch) in epochs.skip_while(|(_, epoch)| *epoch < from) {
            if let Some(standing) = self.trials[id.0 as usize].standing_at(epoch) {
                all.remove(standing, self.creation.spec.objective.direction);
            }
        }
    }

    /// Widens a dynamic study's space with what the trial has asked for. This is only for display:
    /// it depends on timing, so no proposal uses it.
    pub(super) fn annotate(&mut self, unit: Unit, annotations: Option<&Annotations>) {
        let Some(annotations) = annotations else { return };
        self.trials[unit.trial.0 as usize].annotate(annotations, unit.epoch);
        for (name, suggestion) in &annotations.suggested {
            self.creation.spec.search.space.include(name, suggestion);
        }
    }

    pub(super) fn note_program_output(&mut self, commit: &Commit) {
        let Some(program) = &commit.output.program else { return };
        self.annotate(commit.unit, program.annotations.as_ref());
        self.repeated_epochs += u64::from(program.repeated_epochs);
        for warning in program.warnings.iter() {
            self.warn(warning, commit.unit.trial);
        }
    }

    pub(super) fn warn(&mut self, warning: &str, trial: TrialId) {
        if self.warnings.len() < WARNINGS_MAX || self.warnings.contains_key(warning) {
            self.warnings.entry(warning.to_owned()).or_default().insert(trial);
        }
    }
}
