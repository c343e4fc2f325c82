//! The end of a process: after its last epoch, by its own exit, by a failure, or on request.

use super::origin::FAILED_ON_LATER_SAVE;
use super::{Contract, State};
use crate::folder::Listing;
use crate::start::{LATER_SAVE, TORN_SAVE};
use crate::{Action, Ending, Fault, Files, Header, Occasion, Outcome, Readings, Report, Torn};
use wallaby_core::program::{Exit, ProgramOutput};
use wallaby_core::unit::{Discard, Metrics};

fn store(header: Header, output: ProgramOutput, fault: Option<Fault>) -> Action {
    Action::Store(Outcome { header, files: Files::Left, output, fault }.into())
}

impl Contract {
    /// A failure that is still to be reported, although the process is gone.
    pub fn pending_fault(&self) -> Option<Fault> {
        if let State::Failed(fault) = &self.state { Some(fault.clone()) } else { None }
    }

    pub(super) fn exited(&mut self, ending: Ending, readings: Readings) -> Result<Action, Fault> {
        self.origin.has_reported |= readings.has_any;
        self.points.flush();
        match ending {
            Ending::Success => self.succeeded(readings),
            Ending::Fault(fault, folder) => self.failed(fault, &folder, &readings),
            Ending::Stopped(torn, folder) => self.stopped(torn, &folder, &readings),
        }
    }

    /// After its last epoch a program may still save and return, but not train on.
    pub(super) fn reported_after_last(&mut self, report: &Report) -> Action {
        let is_further = self.marks.as_ref().is_none_or(|marks| marks.is_further(report));
        let State::Closing { epoch, has_extra_report } = &mut self.state else {
            unreachable!("the last epoch has been reported");
        };
        // One more printed value is often a final evaluation.
        let is_evaluation = self.marks.is_none()
            && !report.is_blocking
            && !std::mem::replace(has_extra_report, true);
        if is_evaluation || epoch.is_some() && !is_further {
            return Action::Continue;
        }
        let last = epoch.take();
        if self.marks.is_none() {
            self.warn_of_extra_reports("it was stopped while still reporting");
        }
        let Some(mut last) = last else {
            let exit = Some(Exit { early: true, ..Exit::default() });
            return store(self.final_header(0), ProgramOutput { exit, ..self.take_output() }, None);
        };
        if self.terms.is_dynamic {
            // Its reports must not compete with the values that other trials return.
            last.output.exit = Some(Exit { pruned: Some(true), ..Exit::default() });
        }
        Action::Store(last)
    }

    fn warn_of_extra_reports(&mut self, outcome: &str) {
        let epochs = self.unit.epochs;
        self.warn(format!(
            "the program reports more often than budget.epochs = {epochs}, and {outcome}; each report \
             counts as an epoch, as `wallaby check --trial` shows"
        ));
    }

    fn final_header(&self, calls: u32) -> Header {
        let before = self.unit.before.clone();
        let mut header = Header {
            has_ended: true,
            awaits_exit: false,
            occasion: None,
            pending: Metrics::new(),
            ahead: None,
            ..before
        };
        header.evaluations = self.evaluations(&header, calls);
        header
    }

    fn succeeded(&mut self, readings: Readings) -> Result<Action, Fault> {
        let has_objective = |metrics: &Metrics| self.terms.objective(metrics).is_some();
        let returned = readings.returned.clone().filter(has_objective);
        let mut exit = Exit {
            early: false,
            returned: returned.map(|metrics| self.finite(metrics)).transpose()?,
            pruned: readings.is_pruned.then_some(true),
        };
        if let State::Closing { epoch: Some(last), has_extra_report } =
            std::mem::take(&mut self.state)
        {
            if has_extra_report {
                self.warn_of_extra_reports("its last report was not recorded");
            }
            let header = Header { has_ended: true, ..last.header };
            return Ok(store(header, ProgramOutput { exit: Some(exit), ..last.output }, None));
        }
        self.check_caught_up()?;
        if self.may_have_skipped_last() {
            return Ok(self.start_over());
        }
        self.check_silent_exit()?;
        self.check_curve();
        self.observe_restart();
        let tail = self.tail().cloned();
        exit.early = tail.is_none() && (self.unit.before.reports > 0 || readings.is_pruned);
        let mut output = ProgramOutput { exit: Some(exit.clone()), ..self.take_output() };
        if exit.early {
            return Ok(store(self.final_header(readings.calls), output, None));
        }
        let metrics = match tail {
            Some(tail) => {
                output.position = Some(tail.position).filter(|position| position.is_known());
                output.source_line = tail.line;
                tail.metrics
            }
            None => {
                let mut metrics = readings.last;
                metrics.extend(readings.returned.unwrap_or_default());
                if let Some(name) = self.missing(&metrics) {
                    return Err(Fault::Missing(name.clone()));
                }
                output.source_line = readings.line;
                self.finite(metrics)?
            }
        };
        output.reported = Some(metrics.clone());
        let reports = self.unit.before.reports + 1;
        let mut header = Header { reports, has_ended: true, metrics, ..Header::default() };
        header.evaluations = self.evaluations(&header, readings.calls);
        Ok(store(header, output, None))
    }

    /// A trial that fails keeps what its program has reported and written.
    fn failed(
        &mut self,
        fault: Fault,
        folder: &Listing,
        readings: &Readings,
    ) -> Result<Action, Fault> {
        let fault = match fault {
            fault if self.pending_fault().is_some() => fault,
            Fault::Failed(reason) if self.was_held => Fault::Interrupted(format!(
                "it did not survive its wait for the policy, as ranks that time out do not: {reason}"
            )),
            Fault::Failed(reason) if self.may_start_over() => {
                self.warn(format!("{FAILED_ON_LATER_SAVE}: {reason}"));
                return Ok(self.start_over());
            }
            Fault::Failed(reason) => self.blame_save(reason),
            fault => fault,
        };
        let is_final = matches!(fault, Fault::Failed(_) | Fault::Diverged(_) | Fault::Misread(_));
        if !is_final {
            return Err(fault);
        }
        if let State::Closing { epoch: Some(mut last), .. } = std::mem::take(&mut self.state)
            && !matches!(fault, Fault::Misread(_))
        {
            (last.header.awaits_exit, last.output.awaits_exit) = (true, Some(true));
            self.state = State::Failed(fault);
            return Ok(Action::Store(last));
        }
        if self.is_single && self.points.is_empty() && self.missing(&readings.last).is_none() {
            self.add_point(&Report { metrics: readings.last.clone(), ..Report::default() });
        }
        if folder.0.is_empty() || !self.terms.is_durable {
            return Err(fault);
        }
        let output = ProgramOutput { has_left_files: Some(true), ..self.take_output() };
        Ok(store(self.snapshot_header(Occasion::Change, readings), output, Some(fault)))
    }

    /// What a program saves until it is gone counts if it resumes from its latest save.
    fn stopped(
        &mut self,
        torn: Torn,
        folder: &Listing,
        readings: &Readings,
    ) -> Result<Action, Fault> {
        let unused = |why: &str| Fault::Discarded(Discard::Unstored, why.to_owned());
        let has_changed = folder.digest() != self.stored.listing.digest();
        if !(self.terms.resumes_latest() && self.terms.takes_snapshots()) {
            let is_said = has_changed && self.terms.resumes();
            return Err(if is_said { unused(LATER_SAVE) } else { Fault::Stopped });
        }
        if torn == Torn::Yes || torn == Torn::Undone && !has_changed {
            return Err(unused(TORN_SAVE));
        }
        // Without a save of its own, a clone still has its donor's files.
        if !has_changed && (self.unit.is_clone || *folder == self.stored.listing) {
            return Err(Fault::Stopped);
        }
        if torn == Torn::Undone {
            self.warn(TORN_SAVE);
        }
        let header = self.snapshot_header(Occasion::Change, readings);
        Ok(store(header, self.take_output(), None))
    }
}
