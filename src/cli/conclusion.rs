//! Prints the summary of a run that has ended or paused, and chooses the exit code. Writes no
//! files.

use super::{CommandResult, OutputMode, report, show, terminal_width};
use crate::api::requests::StudyRef;
use crate::error::{Code, Error};
use crate::format::text::pause_reason;
use crate::report::progress::{event_now, problem_lines};
use crate::report::ranking::{self, no_best_reason};
use crate::report::summary::Summary;
use crate::report::{hopping, traceback};
use crate::run::code::python_host::{PythonHost, resume_advice};
use crate::run::folder::RunFolder;
use crate::run::open::OpenRun;
use crate::run::recorded::has_rebuildable_partitions;
use crate::run::{program_files, results};
use crate::service::Service;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use wallaby_core::record::{Conclusion, Pause, TrialEnd};
use wallaby_core::study::{Phase, Study};
use wallaby_core::trial::Trial;
use wallaby_core::unit::Failure;

/// Prints the run's result and problems, and returns its exit code.
pub(super) fn conclude(run: &OpenRun, study: &Study, output_mode: OutputMode) -> CommandResult {
    present(&run.folder, study, output_mode);
    let host = PythonHost::for_study(&study.creation, &run.folder.blobs());
    let resume = resume_advice(host.as_ref(), run.folder.path());
    let mut problems = problem_lines(study, &run.folder.path().to_string_lossy(), host.as_ref());
    problems.extend(program_files::kept_folders(&run.folder, study));
    report(&problems.join("\n"));
    match &study.phase {
        Phase::Ended(Conclusion::Cancelled) => {
            report(&format!("{} was cancelled", run.folder.path().display()));
            Ok(Code::Cancelled)
        }
        Phase::Ended(_) if study.best().is_none() => Err(no_result(&run.folder, study)),
        Phase::Ended(_) => Ok(code_with_result(study)),
        Phase::Paused(Pause::StorageBroken(reason)) => {
            Err(Error::StoodStill { why: reason.clone(), code: Code::Unexpected })
        }
        Phase::Paused(Pause::StorageFull(reason)) => {
            Err(Error::StoodStill { why: reason.clone(), code: Code::StorageFull })
        }
        Phase::Paused(Pause::CodeChanged(reason)) => {
            Err(Error::StoodStill { why: reason.clone(), code: Code::Paused })
        }
        Phase::Paused(Pause::DataLost(reason)) => {
            Err(Error::StoodStill { why: data_lost(run, reason, &resume), code: Code::Corrupt })
        }
        Phase::Paused(cause @ Pause::Requested) => {
            report(&format!("paused ({}); {resume} resumes it", pause_reason(cause)));
            Ok(Code::Paused)
        }
        Phase::Running => Ok(Code::Paused),
    }
}

/// A study whose trials have all failed has values only because it did not declare their length. It
/// fails, as it does with one epoch.
pub(super) fn code_with_result(study: &Study) -> Code {
    let spec = &study.creation.spec;
    let has_failed = |trial: &Trial| matches!(trial.end, Some(TrialEnd::Failed(_)));
    match spec.epochs().is_none() && spec.dynamic().is_none() && study.trials.iter().all(has_failed)
    {
        true => Code::NoResult,
        false => Code::Done,
    }
}

fn present(folder: &RunFolder, study: &Study, output_mode: OutputMode) {
    let path = folder.path();
    let summary = Summary::of(study, Some(folder), &path.to_string_lossy()).text();
    if output_mode.quiet {
        show(&format!("{}\n", path.display()));
    } else if output_mode.json {
        let best = results::best_trial(folder, study, results::weights_digest(folder));
        let phase = if matches!(study.phase, Phase::Ended(_)) { "ended" } else { "paused" };
        let event = serde_json::json!({"event": "run_finished", "run": path.to_string_lossy(),
            "phase": phase, "seconds": study.active_millis as f64 / 1000.0, "best": best,
            "summary": summary});
        show(&event_now(event));
    } else {
        show(&format!("\n{}\n", ranking::table(study, terminal_width())));
        show(&(summary + &hopping::slot_time_line(study)));
    }
}

/// Shows the traceback of a study's first failure, once.
#[derive(Clone)]
pub(super) struct Traceback {
    service: Arc<Service>,
    name: StudyRef,
    is_due: Arc<AtomicBool>,
}

impl Traceback {
    pub(super) fn new(service: Service, name: StudyRef, mode: OutputMode) -> Self {
        let is_due = Arc::new(AtomicBool::new(!mode.json && !mode.quiet));
        Self { service: Arc::new(service), name, is_due }
    }

    pub(super) fn show(&self, study: &Study) {
        let log = |trial| {
            let mut log = String::new();
            // Without a log, the error's own line remains.
            let _ = self.service.log(&self.name, trial, false, |text| log += text);
            log
        };
        if self.is_due.load(Relaxed)
            && let Some(text) = traceback::of_first_failure(study, log)
        {
            self.is_due.store(false, Relaxed);
            report(&text);
        }
    }
}

fn data_lost(run: &OpenRun, reason: &str, resume: &str) -> String {
    let source = &run.file.data.spec.source.path;
    if !has_rebuildable_partitions(&run.study) {
        return format!(
            "{reason}, and the partitions of an earlier release cannot be rebuilt; restore blobs/, then {resume}"
        );
    }
    format!(
        "{reason}, and {} is not the data that the study started with; once it is back, \
         {resume} resumes it",
        source
    )
}

fn no_result(folder: &RunFolder, study: &Study) -> Error {
    Error::NoResult { run: folder.path().to_owned(), why: no_result_reason(study) }
}

/// Explains why no trial has a result, if the cause is known.
pub(super) fn no_result_reason(study: &Study) -> String {
    let misread = study.trials.iter().find_map(|trial| match &trial.end {
        Some(TrialEnd::Failed(Failure::Misread(reason))) => {
            Some(format!("; it was stopped because {reason}"))
        }
        _ => None,
    });
    let failed = study.trials.iter().find_map(|trial| match &trial.end {
        Some(TrialEnd::Failed(failure)) => Some(format!("; {}: {failure}", trial.id)),
        _ => None,
    });
    let late = ": the wall-clock budget was spent before an epoch was validated";
    let late = (study.phase == Phase::Ended(Conclusion::WallClockSpent)).then(|| late.to_owned());
    let limits = !study.creation.spec.limits.is_empty();
    let limits = limits.then(|| format!(" that counts: {}", no_best_reason(study)));
    misread.or(failed).or(late).or(limits).unwrap_or_default()
}
