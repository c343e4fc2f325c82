//! Which of a trial's values ranks it: its best epoch, its last, or what its function returned. If its
//! program saves models, the best epoch is the best one whose model is kept.

use super::{EpochResult, Trial};
use crate::ids::{Digest, Epoch};
use crate::record::{Commit, TrialEnd};
use crate::spec::{Direction, Ranking, Spec};
use crate::unit::Metrics;
use std::cmp::Ordering;
use std::collections::BTreeSet;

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
    /// The study ranks by final values and this trial has not completed, or it lacks the model that others have.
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

/// What is known about the models in a trial's checkpoints.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Models {
    /// Its own program saves models.
    are_saved: bool,
    /// That of some trial of the study does.
    are_expected: bool,
    /// The epochs without one.
    lacking: BTreeSet<Epoch>,
    /// Its `best` has none.
    best_lacks: bool,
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

fn beats(new: Best, old: Best, spec: &Spec) -> bool {
    let new = Best { is_provisional: old.is_provisional, ..new };
    new.compare(&old, spec.objective.direction).is_lt()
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
        let improves = new.is_some_and(|new| self.peak.is_none_or(|old| beats(new, old, spec)));
        if improves {
            self.peak = new;
        }
        if self.ranks_by_last(spec) {
            return self.set_best(new, None, false, spec);
        }
        let lacks = self.models.lacking.contains(&self.epoch);
        let replaces = match new {
            Some(new) if self.models.are_saved => self.is_outranked_by(new, lacks, spec),
            _ => improves,
        };
        if replaces {
            self.set_best(new, None, lacks, spec);
        }
    }

    fn ranks_by_last(&self, spec: &Spec) -> bool {
        spec.ranking == Some(Ranking::Last) || self.ranks_last
    }

    /// An epoch with a model precedes all that lack one.
    fn is_outranked_by(&self, new: Best, lacks: bool, spec: &Spec) -> bool {
        self.best.is_none_or(|old| match lacks == self.models.best_lacks {
            true => beats(new, old, spec),
            false => !lacks,
        })
    }

    /// A checkpoint may have the model of an epoch that is ranked already, or show that only the last one counts.
    pub(super) fn rank_later_files(&mut self, commit: &Commit, spec: &Spec) {
        let Some(program) = &commit.output.program else { return };
        let is_exit = program.exit.as_ref().is_some_and(|exit| exit.early);
        let lacks = program.lacks_model.is_some();
        self.models.are_saved |= program.saves_models.is_some();
        if !is_exit && !commit.output.is_snapshot() {
            self.models.lacking.retain(|epoch| *epoch < self.epoch);
            self.models.lacking.extend(lacks.then_some(self.epoch));
        }
        let with_files =
            |result: &EpochResult| EpochResult { state: commit.output.state, ..result.clone() };
        let Some(last) = self.results.last().map(with_files) else { return };
        let completes = program.completes_epoch.is_some();
        let replaces = match self.best.is_some_and(|best| best.epoch == last.epoch) {
            true => completes,
            false => is_exit && self.ranks_last,
        };
        if replaces {
            let lacks = lacks && self.models.best_lacks;
            self.set_best(candidate(&last, spec, true), Some(last), lacks, spec);
        } else if completes && !lacks || program.has_previous_model.is_some() {
            self.offer_model(last, spec);
        }
        let peak = self.peak.filter(|_| program.has_final_best.is_some());
        if let Some(result) =
            peak.and_then(|peak| self.results.iter().find(|it| it.epoch == peak.epoch))
        {
            self.offer_model(with_files(result), spec);
        }
    }

    /// The checkpoint of `result` has turned out to hold its model.
    fn offer_model(&mut self, result: EpochResult, spec: &Spec) {
        let new = candidate(&result, spec, true);
        let new = new.filter(|new| self.is_outranked_by(*new, false, spec));
        if new.is_some() && self.models.are_saved && !self.ranks_by_last(spec) {
            self.set_best(new, Some(result), false, spec);
        }
    }

    /// Some trial of the study saves models, so this one ranks after those as long as it has none.
    pub(crate) fn expect_model(&mut self) {
        self.models.are_expected = true;
        self.best.iter_mut().for_each(|best| best.is_provisional |= self.models.best_lacks);
    }

    /// Whether the checkpoint of an epoch has a model of that epoch, as far as is known.
    pub(crate) fn has_model_at(&self, epoch: Epoch) -> bool {
        !self.models.lacking.contains(&epoch)
    }

    /// The trial has completed: its value is final.
    pub(crate) fn rank_completed(&mut self, spec: &Spec) {
        if let Some(result) = self.returned_result(spec) {
            self.set_best(candidate(&result, spec, true), Some(result), false, spec);
        }
        if let Some(best) = &mut self.best {
            best.is_provisional = self.models.are_expected && self.models.best_lacks;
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

    fn set_best(
        &mut self,
        best: Option<Best>,
        result: Option<EpochResult>,
        lacks_model: bool,
        spec: &Spec,
    ) {
        (self.best, self.best_override, self.models.best_lacks) = (best, result, lacks_model);
        if self.models.are_expected {
            self.expect_model();
        }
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
