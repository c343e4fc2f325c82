//! Prints the summary of a run that has ended or paused, and chooses the exit code. Writes no
//! files.

use super::{CommandResult, OutputMode, report, show, terminal_width};
use crate::error::{Code, Error};
use crate::format::text::{duration, number, pause_reason};
use crate::report::progress::{event_now, problem_lines};
use crate::report::ranking::{self, no_best_reason};
use crate::report::{model_quality, winner};
use crate::run::best_model::saved_test_scores;
use crate::run::code::python_host::{PythonHost, resume_advice};
use crate::run::folder::RunFolder;
use crate::run::open::OpenRun;
use crate::run::{program_files, results};
use std::path::Path;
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
            Err(Error::StoodStill { why: data_lost(run, reason, &resume), code: Code::Damaged })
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
    if output_mode.quiet {
        show(&format!("{}\n", path.display()));
    } else if output_mode.json {
        let best = results::best_trial(folder, study, results::weights_digest(folder));
        let phase = if matches!(study.phase, Phase::Ended(_)) { "ended" } else { "paused" };
        let event = serde_json::json!({"event": "run_finished", "run": path.to_string_lossy(),
            "phase": phase, "seconds": study.active_millis as f64 / 1000.0, "best": best});
        show(&event_now(event));
    } else {
        show(&format!("\n{}\n", ranking::table(study, terminal_width())));
        show(&summary(folder, study));
    }
}

fn summary(folder: &RunFolder, study: &Study) -> String {
    let seconds = study.active_millis as f64 / 1000.0;
    let took = if seconds < 60.0 { format!("{seconds:.1}s") } else { duration(seconds) };
    let metric = &study.creation.spec.objective.metric;
    let best = match study.best() {
        Some((id, best)) => {
            let test = saved_test_scores(folder).and_then(|test| test.get(metric)?.as_f64());
            let test =
                test.map_or(String::new(), |score| format!(", {} on the test rows", number(score)));
            let end = study.trial(id).and_then(|trial| trial.end.as_ref());
            let failed =
                if matches!(end, Some(TrialEnd::Failed(_))) { ", before it failed" } else { "" };
            format!(
                "best: {id}, {metric} {} at {}{failed}{test}",
                number(best.value),
                best_place(study)
            )
        }
        None => no_best_reason(study),
    };
    let path = folder.path().display();
    let mut certainty = winner::certainty(study, Some(folder), &path.to_string());
    certainty.extend(crate::run::next_step::lines(study, Some(folder), &path.to_string()));
    let certainty: String = certainty.iter().map(|line| format!("{line}\n")).collect();
    let baseline = model_quality::baseline(study, Some(folder)).join("\n");
    let baseline = if baseline.is_empty() { baseline } else { format!("baseline: {baseline}\n") };
    let front = baseline
        + &certainty
        + &selection(study, folder).unwrap_or_default()
        + &ensemble(study, folder)
        + &front(study, folder)
        + &crate::report::hopping::slot_time_line(study);
    let best_result = study.best().and_then(|(id, _)| results::best_result(study.trial(id)?));
    let source = best_result.and_then(|result| result.source_line.as_ref());
    let source = source.map_or(String::new(), |line| format!("read from the line: {line}\n"));
    let command = program_files::best_command(folder, study, None);
    let files = program_files::best_files(folder, study);
    let source = source
        + &command.map_or(String::new(), |shown| format!("command: {}\n", shown.command))
        + &files.map_or(String::new(), |files| files_line(folder, &files));
    let curves = if study.creation.spec.workload().keeps_slots() { ", curves.csv" } else { "" };
    // The user of a command or function sees no units.
    let work = match (study.creation.spec.workload().keeps_slots(), study.trials.len()) {
        (true, 1) => "1 trial".to_owned(),
        (true, trials) => format!("{trials} trials"),
        (false, _) => format!("{} units", study.commits),
    };
    let model = if study.best().is_some() { "best/, " } else { "" };
    let parameters = ranking::best_parameters(study).map(|pairs| format!("with {pairs}\n"));
    let parameters = parameters.unwrap_or_default();
    format!(
        "{best}; {work} in {took}\n{parameters}{source}{front}results in {path}: {model}report.html, trials.csv, metrics.csv{curves}\n"
    )
}

fn files_line(folder: &RunFolder, files: &Path) -> String {
    let last = folder.join(results::FINAL);
    match last != files && last.exists() {
        true => format!("its files: {}, and as of its end {}\n", files.display(), last.display()),
        false => format!("its files: {}\n", files.display()),
    }
}

/// The best epoch, with the program's own counters if it numbers its epochs differently.
fn best_place(study: &Study) -> String {
    let Some((id, best)) = study.best() else { return String::new() };
    let position =
        study.trial(id).map(|trial| trial.curve.position_of(best.epoch)).unwrap_or_default();
    match position.is_known() && position.epoch != Some(best.epoch.0.into()) {
        true => format!("{} (the program's {position})", best.epoch),
        false => best.epoch.to_string(),
    }
}

/// Warns that the best of several validation scores overstates the model, unless there are test rows.
fn selection(study: &Study, folder: &RunFolder) -> Option<String> {
    let selection = results::selection(study, Some(folder))?;
    study.creation.manifest.test.is_none().then(|| {
        format!(
            "a selection score: {}\nit is optimistic; data.test holds out rows for an unbiased score\n",
            ranking::selection_text(&selection)
        )
    })
}

fn ensemble(study: &Study, folder: &RunFolder) -> String {
    let users = if study.creation.manifest.test.is_some() {
        "predict and the test score average"
    } else {
        "predict averages"
    };
    let members = model_quality::ensemble(study, Some(folder));
    members.map_or(String::new(), |members| format!("{users} {members}\n"))
}

/// With several objectives, points the user to the Pareto front.
fn front(study: &Study, folder: &RunFolder) -> String {
    if study.creation.spec.others.is_empty() || study.best().is_none() {
        return String::new();
    }
    let count = study.front().len();
    let path = folder.path().display();
    format!("trials on the Pareto front: {count}; `wallaby trials {path} --pareto` shows them\n")
}

fn data_lost(run: &OpenRun, reason: &str, resume: &str) -> String {
    let source = &run.file.data.spec.source.path;
    if run.study.began_in_format_1() {
        return format!(
            "{reason}, and partitions of format 1 cannot be rebuilt; restore blobs/, then {resume}"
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
