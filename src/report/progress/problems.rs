//! Summarises a study's failures and warnings, for the closing lines, `status` and `show`.

use crate::format::text::truncated_list;
use crate::run::code::python_host::{HostKind, PythonHost};
use wallaby_actors::cluster::api_types::FailureGroup;
use wallaby_core::policy::Population;
use wallaby_core::record::{Conclusion, TrialEnd};
use wallaby_core::spec::PolicyKind;
use wallaby_core::study::{Phase, Study};
use wallaby_core::trial::{EpochResult, Trial};
use wallaby_core::unit::{Failure, RejectionKind};
use wallaby_data::diagnostic::counted;
use wallaby_programs::template::quoted;

const GROUPS_MAX: usize = 10;

/// Allows for intervals that are rounded to whole batches.
const EQUAL_PROGRESS_MIN: f64 = 0.9;

/// The number of failed trials, then a line per error. Empty if none has failed.
pub(crate) fn failure_lines(groups: &[FailureGroup], study: &str) -> Vec<String> {
    failure_lines_for(groups, study, None)
}

/// Like [`failure_lines`], with advice that suits the study's Python `host`.
fn failure_lines_for(
    groups: &[FailureGroup],
    study: &str,
    host: Option<&PythonHost>,
) -> Vec<String> {
    let failed: usize = groups.iter().map(|group| group.trials.len()).sum();
    let count = counted(failed as u64, "trial", "trials");
    let study = quoted(study);
    let retry = match host.map(|host| host.kind) {
        None => format!("`wallaby retry {study}`"),
        Some(HostKind::Call) => "`retry()` of the study that `wallaby.run` returns".to_owned(),
        Some(HostKind::Loop) => "`loop.study.retry()`, while the loop has trials left,".to_owned(),
        Some(HostKind::Optuna) => "`study.enqueue_trial(trial.params)` in Python".to_owned(),
    };
    let head = (failed > 0).then(|| format!("{count} failed; {retry} runs failed trials again"));
    let lines = groups.iter().take(GROUPS_MAX).map(|FailureGroup { error, trials }| {
        let noun = if trials.len() == 1 { "trial" } else { "trials" };
        format!("  {} × {error} [{noun} {}]", trials.len(), truncated_list(trials))
    });
    let more = (groups.len() > GROUPS_MAX)
        .then(|| format!("  and {} other errors", groups.len() - GROUPS_MAX));
    let has_timeouts = groups
        .iter()
        .any(|group| RejectionKind::decode(&group.error) == RejectionKind::TrialTimeout);
    let longer = has_timeouts.then(|| match host {
        None => format!("  `wallaby extend {study} --trial-timeout TIME` raises that limit first"),
        Some(_) => "  a higher limit in `settings` starts a new study".to_owned(),
    });
    head.into_iter().chain(lines).chain(more).chain(longer).collect()
}

/// Failures, warnings about the program, and repeated epochs.
pub(crate) fn problem_lines(study: &Study, title: &str, host: Option<&PythonHost>) -> Vec<String> {
    if study.phase == Phase::Ended(Conclusion::Misread) {
        return Vec::new();
    }
    let mut lines = failure_lines_for(&FailureGroup::all_of(study), title, host);
    lines.extend(files_of_failures(study, title));
    if study.gave_up() {
        lines.push(format!(
            "the study ended after {} of {} trials, as all failed with the same error",
            study.trials.len(),
            study.trials_max()
        ));
    }
    lines.extend(ambiguous_ranking(study));
    lines.extend(unequal_progress(study));
    lines.extend(released_files(study));
    lines.extend(crate::run::results::files_note(study).map(|note| format!("note: {note}")));
    lines.extend(exhausted_space(study));
    lines.extend(crate::report::winner::repeat_warnings(study, title));
    lines.extend(crate::report::ranking::mixed_revisions(study));
    for (_, error) in study.health.quarantined() {
        lines.push(format!("a node was quarantined, see `wallaby status`: {error}"));
    }
    for (warning, trials) in &study.warnings {
        lines.push(format!(
            "warning, {}: {warning}",
            counted(trials.len() as u64, "trial", "trials")
        ));
    }
    if study.repeated_epochs > 0 {
        lines.push(format!(
            "{} repeated after restarts",
            counted(study.repeated_epochs, "epoch", "epochs")
        ));
    }
    lines
}

/// Says how to get the folders that failed programs have left.
fn files_of_failures(study: &Study, title: &str) -> Option<String> {
    let mut failed = study.trials.iter().filter(|trial| trial.files_at_failure().is_some());
    let (trial, others) = (failed.next()?.id.0, failed.count());
    let whose = if others == 0 {
        format!("trial {trial}'s folder is")
    } else {
        "their folders are".to_owned()
    };
    Some(format!(
        "  {whose} kept: `wallaby weights {} {trial} --last --files DIR` copies it",
        quoted(title)
    ))
}

/// Names the rule by which the files of pruned trials have been deleted.
fn released_files(study: &Study) -> Option<String> {
    let released = || study.trials.iter().filter(|trial| trial.has_released_files());
    let count = released().count() as u64;
    let keep = study.creation.spec.keep.filter(|_| count > 0)?;
    let trials = match released().any(|trial| trial.is_cleaned) {
        true => counted(count, "cleaned trial", "cleaned trials"),
        false => counted(count, "pruned trial", "pruned trials"),
    };
    Some(format!(
        "the files of {trials} were deleted; objective.keep = {keep} keeps those of the top trials"
    ))
}

/// Output that is ambiguous in some trials may have passed in the others only by coincidence.
fn ambiguous_ranking(study: &Study) -> Option<String> {
    let mut ends = study.trials.iter().map(|trial| &trial.end);
    ends.any(|end| matches!(end, Some(TrialEnd::Failed(Failure::Misread(_))))).then(|| {
        "warning: the ranking may be wrong: it lacks the trials with ambiguous output, and the others \
         may have been read from the wrong line; set objective.pattern, and start a new run"
            .to_owned()
    })
}

/// Equal numbers of reports need not mean equal training. Only `auto` allows for that, unless a length is stated.
fn unequal_progress(study: &Study) -> Option<String> {
    let spec = &study.creation.spec;
    if !spec.workload().keeps_slots()
        || spec.search.policy == PolicyKind::None
        || matches!(spec.search.policy, PolicyKind::Auto { .. }) && spec.epochs().is_none()
        || spec.progress().is_some()
    {
        return None;
    }
    let progress = |result: &EpochResult| {
        let printed = result.source_line.as_deref().and_then(wallaby_printed::epoch_in);
        let reported = |name: &'static str| Some((name, *result.metrics.get(name)?));
        printed
            .map(|epoch| ("epoch", epoch))
            .or(["epoch", "global_step", "step"].into_iter().find_map(reported))
    };
    let best = study.trial(study.best()?.0)?;
    let describe = |pruned: &Trial| {
        let last = pruned.results.last()?;
        let (name, ours) = progress(last)?;
        let (other, theirs) = progress(best.results.iter().find(|it| it.epoch == last.epoch)?)?;
        (name == other && ours < theirs * EQUAL_PROGRESS_MIN).then(|| format!(
"warning: trials were compared at unequal progress: {} was pruned at {name} {ours}, where the \
                 best trial was at {theirs} after as many reports; set budget.progress to compare \
                 them at equal {name}, or set search.policy = \"none\"", pruned.id))
    };
    study.trials.iter().filter(|trial| trial.end == Some(TrialEnd::Stopped)).find_map(describe)
}

/// A study that had fewer configurations to try than the user asked for.
fn exhausted_space(study: &Study) -> Option<String> {
    let creation = &study.creation;
    let budget = creation.spec.budget.trials?;
    let is_stated = creation.stated.as_ref().is_some_and(|stated| stated.contains("budget.trials"));
    let tried = study.trials.len() - study.clones as usize;
    let is_exhausted = study.phase == Phase::Ended(Conclusion::TrialsSpent)
        && tried + (study.repeats_left() as usize) < budget as usize
        && !study.gave_up()
        && Population::of(&creation.spec).is_none();
    (is_stated && is_exhausted).then(|| {
        format!("the study ended after {tried} of {budget} trials: search.space has no other configuration")
    })
}
