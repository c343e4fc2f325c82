//! Which of a trial's values ranks it: its best epoch, its last, or what its function returned.

use super::{EpochResult, Trial};
use crate::ids::{Digest, Epoch};
use crate::record::{Commit, TrialEnd};
use crate::spec::{Direction, Ranking, Spec};
use crate::unit::Metrics;
use std::cmp::Ordering;

/// The result that ranks a trial: by default its best epoch.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Best {
    /// The epoch; the earliest one if several tie.
    pub epoch: Epoch,
    /// The objective at that epoch.
    pub value: f64,
    /// The validation loss at that epoch, which breaks ties; infinite if none was reported.
    pub loss: f64,
    /// The checkpoint at that epoch.
    pub state: Digest,
    /// The study ranks by final values, and this trial has not completed.
    pub is_provisional: bool,
}

impl Best {
    /// Orders the better one first.
    pub fn compare(&self, other: &Self, direction: Direction) -> Ordering {
        self.is_provisional
            .cmp(&other.is_provisional)
            .then(direction.compare(self.value, other.value))
            .then(self.loss.total_cmp(&other.loss))
    }
}

pub(super) fn is_within_limits(metrics: &Metrics, spec: &Spec) -> bool {
    spec.limits
        .iter()
        .all(|limit| limit.holds(&|name| metrics.get(name).map(|value| (*value).into())))
}

fn candidate(result: &EpochResult, spec: &Spec, loss_breaks_ties: bool) -> Option<Best> {
    let metrics = &result.metrics;
    let value = *metrics.get(&spec.objective.metric).filter(|_| is_within_limits(metrics, spec))?;
    let loss = metrics.get("loss").copied().filter(|_| loss_breaks_ties).unwrap_or(f64::INFINITY);
    // With patience, good trials are expected to stop early.
    let is_provisional = spec.ranking.is_some() && spec.search.patience.is_none();
    Some(Best { epoch: result.epoch, value, loss, state: result.state, is_provisional })
}

impl Trial {
    /// It has completed, or `search.patience` has stopped it. A pruned trial might have improved further.
    pub(crate) fn has_trained_to_its_end(&self, spec: &Spec) -> bool {
        let since_best = self.last_epoch().0.saturating_sub(self.peak.map_or(0, |it| it.epoch.0));
        match self.end {
            Some(TrialEnd::Completed) => true,
            Some(TrialEnd::Stopped) => spec.search.patience.is_some_and(|it| since_best >= it),
            _ => false,
        }
    }

    /// Updates the ranking with the newest result.
    pub(super) fn rank_epoch(&mut self, spec: &Spec, loss_breaks_ties: bool) {
        let new = self.results.last().and_then(|result| candidate(result, spec, loss_breaks_ties));
        let beats = |new: Best, old: Best| {
            let new = Best { is_provisional: old.is_provisional, ..new };
            new.compare(&old, spec.objective.direction).is_lt()
        };
        let improves = new.is_some_and(|new| self.peak.is_none_or(|old| beats(new, old)));
        if improves {
            self.peak = new;
        }
        if improves || spec.ranking == Some(Ranking::Last) || self.ranks_last {
            self.set_best(new, None, spec);
        }
    }

    /// A snapshot or exit may have the last epoch's files, or show that only this epoch counts.
    pub(super) fn rank_later_files(&mut self, commit: &Commit, spec: &Spec) {
        let (Some(program), Some(last)) = (&commit.output.program, self.results.last()) else {
            return;
        };
        let is_exit = program.exit.as_ref().is_some_and(|exit| exit.early);
        let replaces = match self.best.is_some_and(|best| best.epoch == last.epoch) {
            true => program.completes_epoch.is_some(),
            false => is_exit && self.ranks_last,
        };
        if replaces {
            let result = EpochResult { state: commit.output.state, ..last.clone() };
            self.set_best(candidate(&result, spec, true), Some(result), spec);
        }
    }

    /// The trial has completed: its value is final.
    pub(crate) fn rank_completed(&mut self, spec: &Spec) {
        if let Some(result) = self.returned_result(spec) {
            self.set_best(candidate(&result, spec, true), Some(result), spec);
        }
        if let Some(best) = &mut self.best {
            best.is_provisional = false;
        }
    }

    /// The last epoch, with the returned metrics in place of the reported ones. `None` if the
    /// function returned its best epoch's values: that epoch and its files then stand.
    fn returned_result(&self, spec: &Spec) -> Option<EpochResult> {
        let returned = self.exit.as_ref()?.returned.as_ref()?;
        let repeats = |best: &EpochResult| {
            returned.iter().all(|(name, value)| best.metrics.get(name) == Some(value))
        };
        if spec.ranking != Some(Ranking::Returned) || self.best_result().is_some_and(repeats) {
            return None;
        }
        let mut result = EpochResult { state: self.last_state?, ..self.results.last()?.clone() };
        result.metrics.extend(returned.clone());
        Some(result)
    }

    fn set_best(&mut self, best: Option<Best>, result: Option<EpochResult>, spec: &Spec) {
        (self.best, self.best_override) = (best, result);
        // A repeat may stand for the winner whatever its value is.
        let may_be_needed = spec.keep.is_some() || self.repeat_of().is_some();
        self.kept_best = self.newest().copied().filter(|_| best.is_some() && may_be_needed);
    }

    /// None of its values count any more.
    pub(crate) fn discard_results(&mut self) {
        (self.best, self.peak, self.best_override, self.kept_best) = (None, None, None, None);
        (self.excluded_best, self.kept_for_undo) = (None, None);
        self.results.clear();
        self.curve = Default::default();
    }
}
