//! Two lines of a summary: why trials were pruned, and what to do next.

use crate::format::text::number;
use crate::run::code::python_host::PythonHost;
use crate::run::folder::RunFolder;
use crate::run::recorded::metadata_of;
use crate::study_file::StudyFile;
use std::collections::BTreeSet;
use wallaby_core::policy::Auto;
use wallaby_core::record::TrialEnd;
use wallaby_core::study::{Advice, Phase, Study};
use wallaby_programs::own_name;
use wallaby_programs::template::quoted;
use wallaby_train::Registry;

/// Starting processes is worth a mention from this share on, in a study with this much compute.
const STARTUP_SHARE_MIN: f64 = 0.33;
const STARTUP_MILLIS_MIN: u64 = 60_000;

/// Explains the pruned trials of a study with `auto` that has ended.
pub(crate) fn pruning(study: &Study) -> Option<String> {
    let search = &study.creation.spec.search;
    Auto::of(search.policy).filter(|_| matches!(study.phase, Phase::Ended(_)))?;
    let pruned = study.trials.iter().filter(|it| it.end == Some(TrialEnd::Stopped));
    let epochs: BTreeSet<u32> = pruned.clone().map(|it| it.last_epoch().0).collect();
    let at = match (epochs.first()?, epochs.last()?) {
        (first, last) if first == last => format!("epoch {first}"),
        (first, last) => format!("epochs {first} to {last}"),
    };
    let patience = if search.patience.is_some() { " or had stopped improving" } else { "" };
    let startup =
        study.unplanned_startup_share().filter(|_| study.compute_millis >= STARTUP_MILLIS_MIN);
    let startup = startup.filter(|share| *share >= STARTUP_SHARE_MIN).map_or(String::new(), |share| {
        let percent = (share * 20.0).round() * 5.0;
        format!(", but about {percent} % of its time started processes, which search.order = \"arrival\" would allow for")
    })
    ;
    let is_winner = |id| study.best().is_some_and(|(best, _)| best == id);
    let winner = match search.patience.is_none() && pruned.clone().any(|it| is_winner(it.id)) {
        true => {
            "; the winner is one of them, since the budget was too small to train it to its end"
        }
        false => "",
    };
    Some(format!(
        "{} of {} trials were pruned at {at}, where they were behind the others{patience}; the study \
         trained as much as {:.1} full trials{startup}{winner}",
        pruned.count(),
        study.trials.len(),
        study.trainings_spent()
    ))
}

/// The advice for a study that has ended, with its command. `title` names the study in commands, and
/// `folder` is `None` on a cluster.
pub(crate) fn advice(study: &Study, folder: Option<&RunFolder>, title: &str) -> Option<String> {
    let spec = &study.creation.spec;
    let can_follow = |advice: &Advice| match advice {
        // A built-in model has limits of its own.
        Advice::Widen { name, is_high, wider, .. } if !spec.workload().is_user_code() => {
            let overrides = [format!("search.space.{name}.{}={wider}", bound_key(*is_high))];
            let families = Registry::built_in().declared();
            StudyFile::parse_stored(&study.creation.document, &overrides, &families).is_ok()
        }
        Advice::Converged { .. } => spec.budget.repeats.is_none() && study.caller.is_none(),
        _ => true,
    };
    let is_python = is_from_python(study)
        || folder.is_some_and(|it| PythonHost::for_study(&study.creation, &it.blobs()).is_some());
    let title = quoted(title);
    let rerun = rerun(study, folder.is_some()).filter(|_| !is_python);
    Some(match study.advice(can_follow)? {
        Advice::Widen { name, is_high, bound, wider } => {
            let (end, key) = (if is_high { "upper" } else { "lower" }, bound_key(is_high));
            let (budget, size) = match (spec.budget.trainings, spec.budget.trials) {
                (Some(trainings), _) => ("trainings", u64::from(trainings)),
                _ => ("trials", study.trials.len() as u64),
            };
            let size = 2 * size;
            let is_plain_key =
                own_name(&name) == name && !name.contains('.') && spec.dynamic().is_none();
            let remedy = match rerun.filter(|_| is_plain_key) {
                _ if study.caller.is_some() => format!("ask for {key} = {wider} in further trials"),
                Some(command) => {
                    let flag = if folder.is_some() { "--run" } else { "--name" };
                    let range = quoted(&format!("search.space.{name}.{key}={wider}"));
                    format!(
                        "`{command} {flag} {title} --accept-changes --set {range} --set budget.{budget}={size}` \
                         continues with a wider range"
                    )
                }
                None if is_python => {
                    format!(
                        "set {key}={wider}, and call `wallaby.run` again with accept_changes=True, {budget}={size}"
                    )
                }
                None => format!(
                    "set {key} = {wider} and budget.{budget} = {size}, and run it with `--accept-changes`"
                ),
            };
            format!(
                "the best trials have {} at the {end} end of its range, {bound}; {remedy}",
                own_name(&name)
            )
        }
        Advice::TrainLonger { epochs } => {
            let has_exited = study.trials.iter().any(|it| it.exit.is_some());
            let remedy = match rerun {
                _ if !has_exited && is_python => {
                    format!("call `wallaby.run` again with epochs={}", 2 * epochs)
                }
                _ if !has_exited => {
                    format!("`wallaby extend {title} --epochs {}` trains them on", 2 * epochs)
                }
                Some(command) if folder.is_some() && spec.search.known.is_empty() => format!(
                    "raise the epochs in your code, and `{command} --new --set search.known={}` starts from this \
                     study's best",
                    quoted(&folder?.path().canonicalize().ok()?.to_string_lossy())
                ),
                _ => {
                    "raise the epochs in your code, and start a study with this one as search.known"
                        .to_owned()
                }
            };
            format!("the best trials still improve at epoch {epochs}, their last; {remedy}")
        }
        Advice::Converged { later_trials } => {
            let command = match is_python {
                true => "`study.repeat()`".to_owned(),
                false => format!("`wallaby extend {title} --repeats 12`"),
            };
            format!(
                "the search has converged near {}, and its last {later_trials} trials gained next to nothing; \
                 instead of more trials, {command} measures the winner over seeds",
                number(study.best()?.1.value)
            )
        }
    })
}

fn bound_key(is_high: bool) -> &'static str {
    if is_high { "high" } else { "low" }
}

/// The command that has started the study, if that is known.
fn rerun(study: &Study, is_local: bool) -> Option<String> {
    let origin = metadata_of(&study.creation).ok()?.origin?;
    let here = std::env::current_dir().unwrap_or_default();
    let path = origin.path.strip_prefix(here).unwrap_or(&origin.path).to_string_lossy();
    let overrides: String =
        origin.overrides.iter().map(|it| format!(" --set {}", quoted(it))).collect();
    Some(format!(
        "wallaby {} {}{overrides}",
        if is_local { "run" } else { "submit" },
        quoted(&path)
    ))
}

/// Whether `wallaby.run` or the like has started the study, so that advice should be in Python.
pub(crate) fn is_from_python(study: &Study) -> bool {
    let origin = metadata_of(&study.creation).ok().and_then(|facts| facts.origin);
    origin.is_some_and(|it| it.path.to_string_lossy().ends_with(".study/study.json"))
}
