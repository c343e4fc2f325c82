//! One-line notices of unusual events, shared by the live view and the plain output.

use crate::report::states::stopped_name;
use wallaby_core::ids::Epoch;
use wallaby_core::record::{JournalEntry, Record, TrialEnd};
use wallaby_core::study::Study;
use wallaby_core::unit::{Failure, Unit};

/// The notice for a new warning, a failure, a rollback or a trial that ends early.
pub(crate) fn notice(study: &Study, entry: &JournalEntry) -> Option<String> {
    // A command or function has no partitions.
    let place = |unit: &Unit| match study.creation.spec.workload().keeps_slots() {
        true if study.creation.spec.epochs().is_none() && unit.epoch.0 > 1 => {
            format!("{} after {}", unit.trial, Epoch(unit.epoch.0 - 1))
        }
        true => {
            // The unit after the last epoch only says how the program has ended.
            let last = study.trial(unit.trial).map_or(unit.epoch.0, |trial| study.epochs_of(trial));
            format!("{} {}", unit.trial, Epoch(unit.epoch.0.min(last)))
        }
        false => unit.to_string(),
    };
    match &entry.record {
        Record::UnitCommitted(commit) => {
            let (trial, program) = (commit.unit.trial, commit.output.program.as_ref()?);
            let is_new = |warning: &&String| {
                study.warnings.get(*warning).is_some_and(|trials| trials.len() == 1)
            };
            let warning = program
                .warnings
                .iter()
                .find(is_new)
                .map(|first| format!("{trial}: warning: {first}"));
            let restart = program.has_resumed.map(|has_resumed| match has_resumed {
                true => format!("{trial} has resumed from its own save"),
                false => format!("{trial} has started over, and is past its recorded epochs again"),
            });
            match (warning, restart) {
                (Some(warning), Some(restart)) => Some(format!("{restart}; {warning}")),
                (warning, restart) => warning.or(restart),
            }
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
        Record::TrialRestarted { trial, .. } => Some(format!("{trial} starts over")),
        Record::TrialEnded { trial, end: TrialEnd::Stopped } => {
            let epoch = study.trial(*trial).map_or(Epoch(0), |trial| trial.epoch);
            Some(format!("{trial} {} after {epoch}", stopped_name(&study.creation.spec)))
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
