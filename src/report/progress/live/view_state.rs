//! The state behind the live view: a small summary of the study, and the units in flight. Updated
//! record by record. Never draws or reads a clock.

use crate::report::progress::RunningUnit;
use crate::report::progress::estimate::{ProgressEstimate, ProgressEstimator};
use crate::report::progress::notice::notice;
use std::collections::BTreeMap;
use wallaby_core::curve::Position;
use wallaby_core::ids::{Timestamp, TrialId};
use wallaby_core::record::{Commit, JournalEntry, Record, TrialEnd};
use wallaby_core::study::Study;
use wallaby_core::trial::Best;
use wallaby_core::unit::UnitStep;

/// Loss and throughput of a trial's last training unit.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct LastUnit {
    pub(crate) loss: f64,
    pub(crate) rows_per_second: f64,
}

/// The number of trials in each state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TrialCounts {
    pub(crate) expected: u64,
    /// The number of trials is not fixed, since pruning pays for further ones.
    pub(crate) is_estimate: bool,
    /// Includes stopped and failed trials.
    pub(crate) ended: u64,
    pub(crate) stopped: u64,
    pub(crate) failed: u64,
    /// They wait for the policy's decision.
    pub(crate) paused: u64,
    /// They run, or wait for a slot.
    pub(crate) ready: u64,
}

impl TrialCounts {
    fn of(study: &Study) -> Self {
        let (expected, is_estimate) = (study.trials_max(), study.creation.spec.reinvests());
        let mut counts = Self { expected, is_estimate, ..Self::default() };
        for trial in &study.trials {
            counts.ended += u64::from(trial.end.is_some());
            match trial.end {
                None if trial.undecided => counts.paused += 1,
                None => counts.ready += 1,
                Some(TrialEnd::Stopped) => counts.stopped += 1,
                Some(TrialEnd::Failed(_)) => counts.failed += 1,
                Some(_) => {}
            }
        }
        counts
    }
}

/// Everything that the live view shows.
#[derive(Debug, Default)]
pub(crate) struct ViewState {
    pub(crate) metric: String,
    pub(crate) epochs: u32,
    pub(crate) partitions: u32,
    /// Whether it runs a command or function, which has no partitions, training loss or throughput.
    pub(crate) is_script: bool,
    pub(crate) slots: u32,
    /// Slot names, if any. In a cluster they include the node.
    pub(crate) slot_names: Vec<String>,
    pub(crate) counts: TrialCounts,
    /// What it calls a trial that has ended as `stopped`.
    pub(crate) stopped_name: &'static str,
    pub(crate) estimate: ProgressEstimate,
    /// When the progress estimate was made.
    pub(crate) estimated_at: Timestamp,
    pub(crate) best: Option<(TrialId, Best)>,
    pub(crate) last_units: BTreeMap<TrialId, LastUnit>,
    /// The last report of each script that runs: its counters, and its objective.
    pub(crate) last_reports: BTreeMap<TrialId, (Position, f64)>,
    pub(crate) running: Vec<RunningUnit>,
    /// Whether a pause has been requested.
    pub(crate) pausing: bool,
    pub(super) estimator: ProgressEstimator,
    pub(super) notices: Vec<String>,
}

impl ViewState {
    /// Starts from the study's current state, which may be that of a resumed run.
    pub(crate) fn new(study: &Study, slots: u32) -> Self {
        let spec = &study.creation.spec;
        let mut state = Self {
            metric: spec.objective.metric.clone(),
            epochs: spec.budget.epochs,
            partitions: study.visits_per_epoch(),
            is_script: spec.workload().keeps_slots(),
            slots,
            stopped_name: crate::report::states::stopped_name(spec),
            ..Self::default()
        };
        state.refresh(study);
        state
    }

    /// Applies a durable record. `study` is the state after it.
    pub(crate) fn on_entry(&mut self, study: &Study, entry: &JournalEntry) {
        match &entry.record {
            Record::UnitCommitted(commit) => self.on_commit(commit),
            Record::CurveExtended { trial, part, .. } => {
                let last = part
                    .points
                    .last()
                    .and_then(|it| Some((it.position, *it.metrics.get(&self.metric)?)));
                self.last_reports.extend(last.map(|last| (*trial, last)));
            }
            Record::TrialEnded { trial, .. } => {
                self.last_units.remove(trial);
                self.last_reports.remove(trial);
            }
            _ => {}
        }
        self.notices.extend(notice(study, entry));
        self.refresh(study);
        self.estimated_at = entry.at;
    }

    /// The notices since the last call.
    pub(crate) fn take_notices(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notices)
    }

    fn on_commit(&mut self, commit: &Commit) {
        let metrics = &commit.output.metrics;
        if let Some(value) = metrics.get(&self.metric).filter(|_| self.is_script) {
            self.last_reports.insert(commit.unit.trial, (Position::default(), *value));
        }
        if let (UnitStep::Train(_), Some(loss)) = (commit.unit.step, metrics.get("loss")) {
            let seconds = commit.output.millis.max(1) as f64 / 1000.0;
            let onward = commit.output.onward().iter().filter_map(|pass| pass.metrics.get("rows"));
            let rows_per_second = onward.chain(metrics.get("rows")).sum::<f64>() / seconds;
            self.last_units.insert(commit.unit.trial, LastUnit { loss: *loss, rows_per_second });
        }
    }

    fn refresh(&mut self, study: &Study) {
        self.estimate = self.estimator.update(study);
        self.best = study.best();
        self.counts = TrialCounts::of(study);
    }
}

#[cfg(test)]
#[path = "view_state_tests.rs"]
mod tests;
