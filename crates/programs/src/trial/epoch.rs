//! Turns what a process does next into a checkpoint: the end of an epoch, a snapshot, or its exit.

use super::events::Event;
use super::{Storage, TrialProcess};
use crate::checkpoint::Checkpoint;
use crate::{Error, Job, metrics_file};
use wallaby_core::compat::Rule;
use wallaby_core::program::{Exit, ProgramOutput};
use wallaby_core::unit::Metrics;

impl TrialProcess {
    pub(super) fn train(
        &mut self,
        job: &Job<'_>,
        before: &Checkpoint,
        storage: &dyn Storage,
        epochs: u32,
        output: &mut ProgramOutput,
    ) -> Result<Checkpoint, Error> {
        let report = loop {
            match self.next_new_event(job, before, epochs, &mut output.repeated_epochs)? {
                Event::Report(metrics) => break Some(metrics),
                Event::Exit => break None,
                Event::Save(occasion) => {
                    if let Some(snapshot) = self.snapshot(job, before, storage, occasion)? {
                        return Ok(snapshot);
                    }
                }
            }
        };
        let first_number =
            self.reports.whole_number().and_then(|number| number.checked_sub(before.reports));
        let first_number = first_number.filter(|number| {
            *number <= 1 && (before.reports == 0 || before.first_number == Some(*number))
        });
        let tail = self.marks.as_ref().and_then(|marks| marks.tail.clone());
        let is_early =
            report.is_none() && tail.is_none() && (before.reports > 0 || self.reports.is_pruned);
        let mut checkpoint = match report {
            Some(metrics) => {
                let counters = self.counters(job, before, &metrics);
                Checkpoint { first_number, counters, ..self.capture(job, storage, metrics)? }
            }
            None if is_early => Checkpoint {
                has_ended: true,
                occasion: None,
                pending: Metrics::new(),
                ..before.clone()
            },
            None => {
                let metrics = tail.map_or_else(|| self.only_result(job), Ok)?;
                Checkpoint {
                    reports: before.reports + 1,
                    has_ended: true,
                    metrics,
                    ..Checkpoint::default()
                }
            }
        };
        checkpoint.evaluations = self.evaluations(job, &checkpoint);
        output.source_line = self.reports.take_source_line();
        output.is_unscored = (!is_early && self.is_unscored(job, &checkpoint)).then_some(true);
        if !checkpoint.has_ended && checkpoint.reports >= epochs {
            self.detach(job, storage, &mut checkpoint)?;
            checkpoint.has_ended = self.await_exit(job, epochs)?;
            if !checkpoint.has_ended && job.hosting.is_dynamic() {
                // Its reports must not compete with the values that other trials return.
                output.exit = Some(Exit { pruned: Some(true), ..Exit::default() });
            }
        }
        if checkpoint.has_ended {
            let returned = self.reports.returned()?;
            self.add_final_files(job, &mut checkpoint, returned.as_ref())?;
            let pruned = self.reports.is_pruned.then_some(true);
            output.exit = Some(Exit { early: is_early, returned, pruned });
            let is_short = self.marks.as_ref().is_some_and(|marks| marks.tail.is_some());
            if (checkpoint.reports < epochs || is_short) && !job.hosting.is_dynamic() {
                self.reports.warn(match job.hosting.progress() {
                    Some(axis) => format!(
                        "the program exited before {} {}, its budget",
                        axis.name,
                        axis.mark(epochs)
                    ),
                    None => format!(
                        "the program exited after fewer reports than budget.epochs = {epochs}"
                    ),
                });
            }
        }
        Ok(checkpoint)
    }

    fn only_result(&mut self, job: &Job<'_>) -> Result<Metrics, Error> {
        let reason = match self.reports.only_result() {
            Err(Error::Failed(reason)) => self.unusable_result.take().unwrap_or(reason),
            result => return result,
        };
        let written = self.writes.written();
        Err(match metrics_file::suggestion(job, &self.process.workspace, &written) {
            // Every trial would train to its end, and fail alike.
            Some(advice) => Error::Misread(format!("{advice}. Without it, {reason}")),
            None => Error::Failed(reason),
        })
    }

    /// Whether it reports further progress, instead of exiting.
    fn reports_again(&mut self, job: &Job<'_>) -> Result<bool, Error> {
        loop {
            match self.next_event(job)? {
                Event::Report(report) if self.is_further(&report) => return Ok(true),
                Event::Exit => return Ok(false),
                Event::Report(_) | Event::Save(_) => {}
            }
        }
    }

    /// After its last epoch a program may still save and return. Returns false if it keeps training
    /// instead.
    fn await_exit(&mut self, job: &Job<'_>, epochs: u32) -> Result<bool, Error> {
        if !self.reports_again(job)? {
            return Ok(true);
        }
        if self.marks.is_some() {
            return Ok(false);
        }
        // One more printed value is often a final evaluation.
        let has_exited = self.blocked.is_none() && !self.reports_again(job)?;
        let outcome = if has_exited {
            "its last report was not recorded"
        } else {
            "it was stopped while still reporting"
        };
        self.reports.warn(format!(
            "the program reports more often than budget.epochs = {epochs}, and {outcome}; each report \
             counts as an epoch, as `wallaby check --trial` shows"
        ));
        Ok(has_exited)
    }

    fn add_final_files(
        &mut self,
        job: &Job<'_>,
        checkpoint: &mut Checkpoint,
        returned: Option<&Metrics>,
    ) -> Result<(), Error> {
        let mut at_report = std::mem::take(&mut checkpoint.files);
        self.capture_files(job, checkpoint)?;
        // A different return value describes the final files, and a print is not synchronised with
        // any files.
        let matches_last_report = returned
            .into_iter()
            .flatten()
            .all(|(name, value)| checkpoint.metrics.get(name) == Some(value));
        if matches_last_report && self.reports.uses_channel() {
            at_report.retain(|path, then| {
                !checkpoint.files.get(path).is_some_and(|now| {
                    let by_stamp =
                        job.hosting.follows(Rule::Snapshots).then(|| then.is_untouched(now));
                    by_stamp.flatten().unwrap_or_else(|| now.equals(then))
                })
            });
            checkpoint.overwritten = at_report;
        }
        Ok(())
    }
}
