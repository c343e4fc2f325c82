//! Exactly-once commits: no unit is lost or committed twice. Counts commits independently of the
//! product's own replay, and compares the two.

use std::collections::{BTreeMap, BTreeSet};
use wallaby::wallaby_core::ids::{Epoch, PartitionId, TrialId};
use wallaby::wallaby_core::record::{JournalEntry, Record, TrialEnd};
use wallaby::wallaby_core::study::Study;
use wallaby::wallaby_core::unit::UnitStep;

/// The numbers of rolled-back and failed units in a study's history.
pub(super) struct HistoryCounts {
    pub(super) repeated: usize,
    pub(super) failures: usize,
}

/// A trial's commits that have not been rolled back, in order, each with its record number.
#[derive(Default)]
struct LiveCommits(Vec<(Epoch, UnitStep, usize)>);

impl LiveCommits {
    fn commit(&mut self, epoch: Epoch, step: UnitStep, record: usize) -> Option<usize> {
        let before = self.0.iter().find(|(e, s, _)| (*e, *s) == (epoch, step));
        let before = before.map(|(_, _, record)| *record);
        self.0.push((epoch, step, record));
        before
    }

    /// Discards the commits after `visited` partitions of `epoch`, and returns their number.
    fn roll_back(&mut self, epoch: Epoch, visited: u32) -> usize {
        let mut seen = 0;
        let before = self.0.len();
        self.0.retain(|(e, step, _)| match step {
            UnitStep::Train(_) if *e == epoch => {
                seen += 1;
                seen <= visited
            }
            UnitStep::Train(_) | UnitStep::Validate => *e < epoch,
        });
        before - self.0.len()
    }

    fn count(&self, epoch: Epoch, step: UnitStep) -> usize {
        self.0.iter().filter(|(e, s, _)| (*e, *s) == (epoch, step)).count()
    }
}

pub(super) fn check(
    entries: &[JournalEntry],
    study: &Study,
    failing: &BTreeSet<u32>,
    violations: &mut Vec<String>,
) -> HistoryCounts {
    let mut trials: BTreeMap<TrialId, LiveCommits> = BTreeMap::new();
    let mut counts = HistoryCounts { repeated: 0, failures: 0 };
    for (record, entry) in entries.iter().enumerate() {
        match &entry.record {
            Record::UnitCommitted(commit) => {
                let unit = commit.unit;
                let counted = trials.entry(unit.trial).or_default();
                if let Some(before) = counted.commit(unit.epoch, unit.step, record) {
                    violations
                        .push(format!("{unit} is committed twice: records {before} and {record}"));
                }
            }
            Record::TrialRolledBack { trial, epoch, visited, .. } => {
                counts.repeated += trials.entry(*trial).or_default().roll_back(*epoch, *visited);
            }
            Record::UnitFailed { .. } => counts.failures += 1,
            _ => {}
        }
    }
    let spec = &study.creation.spec;
    let trials_max = spec.trials_max();
    if study.trials.len() as u64 != trials_max {
        violations.push(format!("it has {} trials, expected {trials_max}", study.trials.len()));
    }
    for trial in &study.trials {
        let counted = trials.remove(&trial.id).unwrap_or_default();
        match &trial.end {
            Some(TrialEnd::Completed) => {}
            Some(TrialEnd::Failed(_)) if failing.contains(&trial.id.0) => continue,
            end => {
                violations.push(format!("{} ended as {end:?}, expected Completed", trial.id));
                continue;
            }
        }
        let partitions = (0..study.partitions()).map(|p| UnitStep::Train(PartitionId(p)));
        let steps: Vec<UnitStep> = partitions.chain([UnitStep::Validate]).collect();
        for (epoch, step) in
            (1..=spec.budget.epochs).flat_map(|e| steps.iter().map(move |s| (e, s)))
        {
            let times = counted.count(Epoch(epoch), *step);
            if times != 1 {
                let id = trial.id;
                violations
                    .push(format!("{id}, epoch {epoch}, {step:?} counts {times} times, not once"));
            }
        }
        let expected = steps.len() * spec.budget.epochs as usize;
        if counted.0.len() != expected {
            let id = trial.id;
            let found = counted.0.len();
            violations.push(format!("{id}: {found} commits count, expected {expected}"));
        }
        if trial.results.len() != spec.budget.epochs as usize {
            let id = trial.id;
            let found = trial.results.len();
            violations.push(format!(
                "{id}: the fold has {found} epochs, expected {}",
                spec.budget.epochs
            ));
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rolled_back_commits_are_discarded_and_duplicates_detected() {
        let train = |partition| UnitStep::Train(PartitionId(partition));
        let mut counted = LiveCommits::default();
        assert_eq!(counted.commit(Epoch(1), train(1), 4), None);
        assert_eq!(counted.commit(Epoch(1), train(0), 5), None);
        assert_eq!(counted.commit(Epoch(1), UnitStep::Validate, 6), None);
        assert_eq!(counted.commit(Epoch(2), train(1), 7), None);
        assert_eq!(counted.roll_back(Epoch(1), 1), 3);
        assert_eq!(counted.commit(Epoch(1), train(0), 8), None);
        assert_eq!(counted.commit(Epoch(1), train(1), 9), Some(4));
        assert_eq!(counted.count(Epoch(1), train(1)), 2);
        assert_eq!(counted.count(Epoch(1), UnitStep::Validate), 0);
    }
}
