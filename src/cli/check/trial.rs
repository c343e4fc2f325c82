//! `wallaby check --trial`: runs a study's first trial with the real units, in a temporary folder.

use crate::cli::{report, show};
use crate::error::Error;
use crate::run::launch::{InspectedStudy, THIS_NODE, local_execution};
use crate::run::recorded::metadata_of;
use crate::system::scratch::ScratchDir;
use std::sync::Arc;
use wallaby_actors::executor::StudyExecutor;
use wallaby_blobs::BlobStore;
use wallaby_core::engine::{Start, UnitAttempt, first_config};
use wallaby_core::ids::{Fence, SlotId, Term, Timestamp, TrialId};
use wallaby_core::program::Exit;
use wallaby_core::record::{Commit, Decision, JournalEntry, Record, TrialEnd};
use wallaby_core::study::Study;
use wallaby_core::unit::{Failure, Unit};
use wallaby_train::Registry;

const TRIAL: TrialId = TrialId(0);

/// How many lines of the log are shown after a failure.
const TAIL_LINES: usize = 30;

pub(super) fn run(analysis: InspectedStudy, registry: &Registry) -> Result<(), Error> {
    let scratch = ScratchDir::new(&std::env::temp_dir())?;
    let prepared = analysis.prepare(scratch.path())?;
    let creation = &prepared.creation;
    let blobs = Arc::new(BlobStore::open(&scratch.join("blobs"))?);
    prepared.store(&blobs)?;
    let mut execution =
        local_execution(creation, &prepared.file, &metadata_of(creation)?, blobs, registry)?;
    execution.log_folder = Some(scratch.path().to_owned());
    execution.hosting.trace = Some(|line| show(&format!("    {line}\n")));
    let mut study = Study::new(creation.clone());
    let config = first_config(&study)
        .ok_or_else(|| Error::Unfit("search.space has no valid configuration".to_owned()))?;
    let searched =
        config.iter().filter(|(name, _)| creation.spec.search.space.domains.contains_key(*name));
    show(&format!("\n{TRIAL}: {}\n", assignments(searched)));
    record(&mut study, Record::TrialProposed { trial: TRIAL, config, from: None, origin: None });
    if let Err(failure) = train(&mut study, &execution.executor()) {
        let log = std::fs::read(scratch.join("trial-0.txt")).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let tail = log.lines().skip(log.lines().count().saturating_sub(TAIL_LINES));
        for line in tail {
            show(&format!("  | {line}\n"));
        }
        return Err(Error::CheckFailed(format!("{TRIAL} failed: {failure}")));
    }
    for warning in study.warnings.keys() {
        report(&format!("warning: {warning}"));
    }
    if creation.spec.workload().keeps_slots() && creation.spec.budget.epochs == 1 {
        show("budget.epochs is 1, so the last value counts\n");
    }
    show(&match study.best() {
        Some((_, best)) => format!(
            "ranked by {} = {} ({})\n",
            creation.spec.objective.metric, best.value, best.epoch
        ),
        None if study.trials[0].results.is_empty() => "not ranked: it pruned itself\n".to_owned(),
        None => "not ranked: it breaks objective.limits\n".to_owned(),
    });
    Ok(())
}

fn assignments<'a>(pairs: impl Iterator<Item = (&'a String, impl std::fmt::Display)>) -> String {
    pairs.map(|(name, value)| format!("{name} = {value}")).collect::<Vec<_>>().join(", ")
}

fn record(study: &mut Study, record: Record) {
    study
        .apply(&JournalEntry { at: Timestamp(0), record })
        .expect("one trial's records are in order");
}

fn train(study: &mut Study, executor: &StudyExecutor) -> Result<(), Failure> {
    let epochs = study.creation.spec.budget.epochs;
    let slot = SlotId { node: THIS_NODE, index: 0 };
    let fence = Fence { term: Term(0), attempt: 0 };
    loop {
        let trial = &study.trials[0];
        let step = study.open_steps(trial)[0];
        let unit = Unit { trial: TRIAL, epoch: trial.epoch, step };
        let input = trial.last_state;
        let attempt = UnitAttempt { slot, unit, fence, input };
        let config = trial.config.clone();
        let history = study.history(trial);
        let start = Start {
            revision: None,
            attempt,
            source: None,
            config,
            closes_epoch: false,
            epochs: Some(epochs),
            history,
        };
        let output = executor.execute(&start, &Arc::default())?;
        if let Some(failure) = output.failure() {
            return Err(failure.clone());
        }
        // Only saves space: the whole folder is removed at the end.
        if let Some(previous) = input
            && previous != output.state
        {
            let _ = executor.blobs.remove(&previous);
        }
        record(
            study,
            Record::UnitCommitted(Commit {
                unit,
                fence,
                slot,
                started: Timestamp(0),
                output,
                numerics: None,
            }),
        );
        let trial = &study.trials[0];
        if let Some(result) = trial.results.last()
            && trial.undecided
        {
            show(&format!("  {}: {}\n", unit.epoch, assignments(result.metrics.iter())));
        }
        if trial.exit.as_ref().is_some_and(|exit| exit.early || trial.undecided)
            || trial.last_epoch().0 >= epochs
        {
            let end = trial.exit.as_ref().map_or(TrialEnd::Completed, Exit::end);
            record(study, Record::TrialEnded { trial: TRIAL, end });
            return Ok(());
        } else if trial.undecided {
            record(
                study,
                Record::EpochDecided {
                    trial: TRIAL,
                    epoch: unit.epoch,
                    decision: Decision::Continue,
                },
            );
        }
    }
}
