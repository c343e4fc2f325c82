//! `wallaby check --trial`: runs a study's first trial with the real units, in a temporary folder.

use super::resuming;
use crate::cli::{report, show};
use crate::error::Error;
use crate::report::hopping::Forecast;
use crate::run::launch::{InspectedStudy, THIS_NODE, local_execution};
use crate::run::recorded::metadata_of;
use crate::run::results::files_note;
use crate::system::scratch::ScratchDir;
use std::sync::Arc;
use std::time::{Duration, Instant};
use wallaby_actors::executor::StudyExecutor;
use wallaby_blobs::BlobStore;
use wallaby_core::engine::{Start, UnitAttempt, first_config};
use wallaby_core::ids::{Fence, SlotId, Term, Timestamp, TrialId};
use wallaby_core::program::Exit;
use wallaby_core::record::{Commit, Decision, JournalEntry, Record, TrialEnd};
use wallaby_core::study::Study;
use wallaby_core::unit::{Failure, Unit, UnitStep};
use wallaby_executor::Progress;
use wallaby_train::Registry;

const TRIAL: TrialId = TrialId(0);

/// How many lines of the log are shown after a failure.
const TAIL_LINES: usize = 30;

pub(super) fn run(
    analysis: InspectedStudy,
    interrupts: bool,
    registry: &Registry,
) -> Result<(), Error> {
    if interrupts && !analysis.spec.workload().keeps_slots() {
        return Err(Error::Usage(
            "--interrupt is for model.command and model.function; leave it out for this model"
                .to_owned(),
        ));
    }
    let forecast = Forecast::of(&analysis, None);
    let scratch = ScratchDir::new(&std::env::temp_dir())?;
    let prepared = analysis.prepare(scratch.path())?;
    let creation = &prepared.creation;
    let blobs = Arc::new(BlobStore::open(&scratch.join("blobs"))?);
    prepared.store(&blobs)?;
    let mut execution = local_execution(
        &Study::new(creation.clone()),
        &prepared.file,
        &metadata_of(creation)?,
        blobs,
        registry,
    )?;
    execution.log_folder = Some(scratch.path().to_owned());
    execution.hosting.trace = Some(|line| show(&format!("    {line}\n")));
    execution.hosting.folders = Some(scratch.join("trial"));
    let mut study = Study::new(creation.clone());
    let config = first_config(&study)
        .ok_or_else(|| Error::Unfit("search.space has no valid configuration".to_owned()))?;
    let searched =
        config.iter().filter(|(name, _)| creation.spec.search.space.domains.contains_key(*name));
    show(&format!("\n{TRIAL}: {}\n", assignments(searched)));
    record(
        &mut study,
        Record::TrialProposed { trial: TRIAL, config, from: None, origin: None, leg: None },
    );
    let (executor, proposed) = (execution.executor(), study);
    let mut whole = Rehearsal::new(proposed.clone(), &executor, interrupts);
    whole.finish().map_err(|failure| whole.error("failed", &failure))?;
    let study = &whole.study;
    for warning in study.warnings.keys() {
        report(&format!("warning: {warning}"));
    }
    if creation.spec.workload().keeps_slots()
        && creation.spec.budget.epochs == 1
        && creation.spec.progress().is_none()
    {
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
    if let Some(forecast) = forecast {
        show(&format!("{}\n", forecast.verdict(study.slot_time.checkpoint_bytes)));
    }
    if let Some(note) = files_note(study) {
        report(&format!("note: {note}"));
    }
    if interrupts {
        resuming::check(&whole, Rehearsal::new(proposed, &executor, true))?;
    }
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

/// One run of the trial, unit by unit.
pub(super) struct Rehearsal<'a> {
    pub(super) study: Study,
    pub(super) executor: &'a StudyExecutor,
    /// It takes snapshots, as a real run does.
    is_compared: bool,
    /// How long each training unit has taken.
    pub(super) times: Vec<Duration>,
}

impl<'a> Rehearsal<'a> {
    fn new(study: Study, executor: &'a StudyExecutor, is_compared: bool) -> Self {
        Self { study, executor, is_compared, times: Vec::new() }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.study.trials[0].end.is_some()
    }

    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        while !self.has_ended() {
            self.advance(&Arc::default())?;
        }
        Ok(())
    }

    /// Shows the end of the log.
    pub(super) fn error(&self, what: &str, failure: &Failure) -> Error {
        let log = self
            .executor
            .log_folder
            .as_ref()
            .and_then(|folder| std::fs::read(folder.join("trial-0.txt")).ok())
            .unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        for line in log.lines().skip(log.lines().count().saturating_sub(TAIL_LINES)) {
            show(&format!("  | {line}\n"));
        }
        Error::CheckFailed(format!("{TRIAL} {what}: {failure}"))
    }

    /// Runs a training unit, and the validation that is due after it.
    pub(super) fn advance(&mut self, progress: &Arc<Progress>) -> Result<(), Failure> {
        let start = Instant::now();
        let trained = self.run_unit(progress);
        self.times.push(start.elapsed());
        trained?;
        if !self.has_ended()
            && self.study.open_steps(&self.study.trials[0])[0] == UnitStep::Validate
        {
            self.run_unit(progress)?;
        }
        Ok(())
    }

    fn run_unit(&mut self, progress: &Arc<Progress>) -> Result<(), Failure> {
        let study = &mut self.study;
        let epochs = study.creation.spec.budget.epochs;
        let slot = SlotId { node: THIS_NODE, index: 0 };
        let fence = Fence { term: Term(0), attempt: 0 };
        let trial = &study.trials[0];
        let unit = Unit { trial: TRIAL, epoch: trial.epoch, step: study.open_steps(trial)[0] };
        let input = trial.last_state;
        let mut history = study.history(trial);
        if let Some(route) = study.local_route(trial, unit.step, None) {
            history.get_or_insert_default().route = Some(Box::new(route));
        }
        let start = Start {
            revision: None,
            attempt: UnitAttempt { slot, unit, fence, input },
            source: None,
            config: trial.config.clone(),
            closes_epoch: self.is_compared
                || study.creation.spec.trains_by_end_of_epoch() && study.closes_epoch(trial),
            epochs: Some(epochs),
            history,
        };
        let output = self.executor.execute(&start, progress)?;
        if let Some(failure) = output.failure() {
            return Err(failure.clone());
        }
        // Only saves space: the whole folder is removed at the end.
        if let Some(previous) = input.filter(|previous| *previous != output.state) {
            let _ = self.executor.blobs.remove(&previous);
        }
        let commit = Commit { unit, fence, slot, started: Timestamp(0), output, numerics: None };
        record(study, Record::UnitCommitted(commit));
        let trial = &study.trials[0];
        if let Some(result) = trial.results.last().filter(|_| trial.undecided) {
            show(&format!("  {}: {}\n", unit.epoch, assignments(result.metrics.iter())));
        }
        if trial.exit.as_ref().is_some_and(|exit| exit.early || trial.undecided)
            || trial.last_epoch().0 >= epochs && !trial.awaits_exit
        {
            let end = trial.exit.as_ref().map_or(TrialEnd::Completed, Exit::end);
            record(study, Record::TrialEnded { trial: TRIAL, end });
        } else if trial.undecided {
            record(
                study,
                Record::EpochDecided {
                    trial: TRIAL,
                    epoch: unit.epoch,
                    decision: Decision::Continue,
                    leg: None,
                },
            );
        }
        Ok(())
    }
}
