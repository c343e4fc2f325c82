//! One-line notices of unusual events, shared by the live view and the plain output.

use wallaby_core::ids::Epoch;
use wallaby_core::record::{JournalEntry, Record, TrialEnd};
use wallaby_core::study::Study;
use wallaby_core::unit::{Failure, Unit};

/// The notice for a new warning, a failure, a rollback or a trial that ends early.
pub(crate) fn notice(study: &Study, entry: &JournalEntry) -> Option<String> {
    // A command or function has no partitions.
    let place = |unit: &Unit| match study.creation.spec.workload().keeps_slots() {
        true => format!("{} {}", unit.trial, unit.epoch),
        false => unit.to_string(),
    };
    match &entry.record {
        Record::UnitCommitted(commit) => {
            let mut warnings = commit.output.program.as_ref()?.warnings.iter();
            let first = warnings.find(|warning| {
                study.warnings.get(*warning).is_some_and(|trials| trials.len() == 1)
            })?;
            Some(format!("{}: warning: {first}", commit.unit.trial))
        }
        // The closing lines quote it in full.
        Record::UnitFailed { unit, failure: Failure::Misread(_), .. } => {
            Some(format!("{}: its output is ambiguous", place(unit)))
        }
        Record::TrialEnded { end: TrialEnd::Failed(Failure::Misread(_)), .. } => None,
        Record::UnitFailed { unit, failure, .. } => Some(format!("{}: {failure}", place(unit))),
        Record::TrialRolledBack { trial, epoch, visited, snapshot, .. } => {
            let from = if snapshot.is_some() {
                format!("from an earlier save in {epoch}")
            } else if (*epoch, *visited) == (Epoch(1), 0) {
                "from its start".to_owned()
            } else if *visited == 0 {
                format!("from the start of {epoch}")
            } else {
                format!("from {epoch} after {visited} partitions")
            };
            Some(format!("{trial} continues {from}"))
        }
        Record::TrialEnded { trial, end: TrialEnd::Stopped } => {
            let epoch = study.trial(*trial).map_or(Epoch(0), |trial| trial.epoch);
            // The record does not say whether the policy or patience stopped it.
            let has_patience = study.creation.spec.search.patience.is_some();
            let how = if has_patience { "early" } else { "by the policy" };
            Some(format!("{trial} stopped {how} after {epoch}"))
        }
        Record::TrialEnded { trial, end: TrialEnd::Failed(failure) } => {
            let again = if matches!(failure, Failure::TrainerLost) {
                " too often (budget.node_failures)"
            } else {
                ""
            };
            Some(format!("{trial} failed{again}; the study continues"))
        }
        _ => None,
    }
}
